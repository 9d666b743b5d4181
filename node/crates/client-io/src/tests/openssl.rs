//! Certificates for tests, made with the `openssl` command.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

const NEW_KEY: [&str; 5] = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"];
pub const AUTHORITY: &str = "basicConstraints=critical,CA:TRUE\n";
pub const CLIENT: &str = "basicConstraints=CA:FALSE\n";

/// A certificate file, with its key in the same directory.
#[derive(Clone, Debug)]
pub struct TestCertificate {
    file: PathBuf,
}

impl TestCertificate {
    /// Creates a self-signed root CA.
    pub fn root(subject: &str) -> Self {
        let certificate = Self { file: new_file() };
        let config = certificate.sibling("cnf");
        let text =
            format!("[req]\ndistinguished_name=dn\nx509_extensions=ca\n[dn]\n[ca]\n{AUTHORITY}");
        assert!(fs::write(&config, text).is_ok());
        let key = certificate.sibling("key");
        let mut arguments =
            vec!["req", "-x509", "-utf8", "-multivalue-rdn", "-days", "2", "-config"];
        arguments.extend([text_of(&config), "-subj", subject, "-keyout", text_of(&key)]);
        arguments.extend(["-out", text_of(&certificate.file)]);
        arguments.extend(NEW_KEY);
        openssl(&arguments);
        certificate
    }

    /// Issues a certificate. Without `extensions`, it is an X.509 version 1 certificate.
    pub fn sign(&self, subject: &str, extensions: Option<&str>) -> Self {
        let certificate = Self { file: new_file() };
        let (request, key, list) =
            (certificate.sibling("csr"), certificate.sibling("key"), certificate.sibling("ext"));
        let mut arguments = vec!["req", "-subj", subject, "-out", text_of(&request)];
        arguments.extend(["-keyout", text_of(&key)]);
        arguments.extend(NEW_KEY);
        openssl(&arguments);
        let (own_key, serial) = (self.sibling("key"), certificate.sibling("srl"));
        let mut arguments = vec!["x509", "-req", "-in", text_of(&request), "-days", "2"];
        arguments.extend(["-CA", text_of(&self.file), "-CAkey", text_of(&own_key)]);
        arguments.extend(["-CAserial", text_of(&serial), "-CAcreateserial"]);
        arguments.extend(["-out", text_of(&certificate.file)]);
        if let Some(extensions) = extensions {
            assert!(fs::write(&list, extensions).is_ok());
            arguments.extend(["-extfile", text_of(&list)]);
        }
        openssl(&arguments);
        certificate
    }

    pub fn read(&self) -> CertificateDer<'static> {
        let pem = fs::read(&self.file).unwrap_or_default();
        CertificateDer::from_pem_slice(&pem).unwrap_or_else(|_| Vec::new().into())
    }

    /// Returns the certificate and its key in PEM format.
    pub fn pem(&self) -> (Vec<u8>, Vec<u8>) {
        (
            fs::read(&self.file).unwrap_or_default(),
            fs::read(self.sibling("key")).unwrap_or_default(),
        )
    }

    fn sibling(&self, extension: &str) -> PathBuf {
        self.file.with_extension(extension)
    }
}

fn new_file() -> PathBuf {
    static COUNT: AtomicUsize = AtomicUsize::new(0);
    let number = COUNT.fetch_add(1, Ordering::Relaxed);
    let directory =
        std::env::temp_dir().join(format!("raftkeeper-certificates-{}", std::process::id()));
    assert!(fs::create_dir_all(&directory).is_ok());
    directory.join(format!("{number}.pem"))
}

fn text_of(path: &Path) -> &str {
    path.to_str().unwrap_or_default()
}

fn openssl(arguments: &[&str]) {
    let done = Command::new("openssl").args(arguments).output();
    let done = done.map(|done| (done.status.success(), done.stderr));
    assert!(matches!(done, Ok((true, _))), "{arguments:?}: {done:?}");
}
