//! The `raftkeeper._engine` extension module: Python bindings for the engine and client I/O crates, plus native helpers
//! such as the disk thread and the peer message codec.
mod certificates;
mod clients;
mod clock;
mod describe;
mod disk;
mod engine;
mod errors;
mod exclusive;
mod histogram;
mod inspector;
mod inspector_results;
mod load;
mod log;
mod log_writer;
mod message_stream;
mod peer_messages;
mod replay;
mod rows;
mod snapshots;
mod state_import;
mod views;

use pyo3::prelude::*;

#[pymodule(name = "_engine")]
fn initialize(module: &Bound<'_, PyModule>) -> PyResult<()> {
    module.add_function(wrap_pyfunction!(describe::describe_entry, module)?)?;
    module.add_function(wrap_pyfunction!(certificates::certificate_dates, module)?)?;
    module.add_function(wrap_pyfunction!(certificates::certificate_key, module)?)?;
    module.add_function(wrap_pyfunction!(certificates::first_certificate, module)?)?;
    module.add_function(wrap_pyfunction!(clock::monotonic_us, module)?)?;
    module.add_function(wrap_pyfunction!(clock::wall_ms, module)?)?;
    module.add_function(wrap_pyfunction!(disk::direct_alignment, module)?)?;
    module.add_function(wrap_pyfunction!(engine::is_ip_prefix, module)?)?;
    module.add_function(wrap_pyfunction!(engine::is_reserved_subject, module)?)?;
    module.add_function(wrap_pyfunction!(state_import::next_import_epoch, module)?)?;
    module.add_function(wrap_pyfunction!(state_import::zxid_after_source, module)?)?;
    module.add("IMPORT_EPOCH_BITS", raftkeeper_engine::machine::IMPORT_EPOCH_BITS)?;
    module.add_function(wrap_pyfunction!(log::crc32c, module)?)?;
    module.add_function(wrap_pyfunction!(log::decode_mark, module)?)?;
    module.add_function(wrap_pyfunction!(log::encode_mark, module)?)?;
    module.add_function(wrap_pyfunction!(log::scan_block, module)?)?;
    module.add_function(wrap_pyfunction!(log::block_overlap, module)?)?;
    module.add_function(wrap_pyfunction!(log::scan_run, module)?)?;
    module.add_function(wrap_pyfunction!(peer_messages::frame_body, module)?)?;
    module.add_function(wrap_pyfunction!(state_import::uncompress_snappy, module)?)?;
    module.add_function(wrap_pyfunction!(snapshots::replace_snapshot_secret, module)?)?;
    module.add_class::<clients::ClientServer>()?;
    module.add_class::<clients::TlsConfig>()?;
    module.add_class::<disk::DiskThread>()?;
    module.add_class::<disk::FdWakeup>()?;
    module.add_class::<engine::Engine>()?;
    module.add_class::<histogram::Histogram>()?;
    module.add_class::<inspector::Inspector>()?;
    module.add_class::<inspector::UsageScan>()?;
    module.add_class::<load::LoadConnection>()?;
    module.add_class::<load::LoadPlan>()?;
    module.add_class::<load::LoadRun>()?;
    module.add_class::<load::LoadTls>()?;
    module.add_class::<log_writer::LogWriter>()?;
    module.add_class::<message_stream::MessageStream>()?;
    module.add_class::<peer_messages::FrameReader>()?;
    module.add_class::<peer_messages::MessageCodec>()?;
    module.add_class::<replay::Replay>()?;
    module.add_class::<snapshots::SnapshotVerifier>()?;
    module.add_class::<state_import::StateImport>()?;
    module.add_class::<state_import::ZookeeperSnapshot>()?;
    module.add("EngineError", module.py().get_type::<errors::EngineError>())?;
    module.add("DigestMismatch", module.py().get_type::<errors::DigestMismatch>())?;
    module.add("DEBUG_BUILD", cfg!(debug_assertions))?;
    module.add("SECTOR_BYTES_MAX", raftkeeper_engine::wal::writer::SECTOR_BYTES_MAX)?;
    module.add("__version__", env!("CARGO_PKG_VERSION"))?;
    Ok(())
}
