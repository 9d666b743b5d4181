//! Reads the parts of a certificate that Python's `ssl` module does not report.

use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::PyBytes;
use raftkeeper_client_io::Certificate;

/// Returns the start and end of a DER certificate's validity period, in Unix seconds.
#[pyfunction]
pub fn certificate_dates(certificate: &[u8]) -> PyResult<(i64, i64)> {
    Ok(parse(certificate)?.validity)
}

/// Returns the DER-encoded `SubjectPublicKeyInfo` of a DER certificate.
#[pyfunction]
pub fn certificate_key<'py>(py: Python<'py>, certificate: &[u8]) -> PyResult<Bound<'py, PyBytes>> {
    Ok(PyBytes::new(py, &parse(certificate)?.public_key))
}

/// Returns the DER certificate at the start of `encoded`, without what follows it.
#[pyfunction]
pub fn first_certificate<'py>(py: Python<'py>, encoded: &[u8]) -> Bound<'py, PyBytes> {
    PyBytes::new(py, Certificate::first_in(encoded))
}

fn parse(certificate: &[u8]) -> PyResult<Certificate> {
    Certificate::parse(certificate)
        .map_err(|_| PyValueError::new_err("not a valid X.509 certificate"))
}
