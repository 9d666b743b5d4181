//! The fast path for sending and receiving messages on a peer connection.
//!
//! Uncommon cases are delegated to the Python subclass in `server/peers/link.py`. No Rust borrow is held across a
//! call into Python, because a message handler may call back to send a message or to close the connection.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize};

use pyo3::prelude::*;
use pyo3::types::{PyString, PyTuple};
use pyo3::{PyTraverseError, PyVisit, intern};

use crate::peer_messages::{FrameReader, MessageCodec};

#[pyclass(subclass, frozen, module = "raftkeeper._engine")]
pub struct MessageStream {
    codec: Py<MessageCodec>,
    reader: Py<FrameReader>,
    transport: Py<PyAny>,
    handler: Py<PyAny>,
    metrics: Py<PyAny>,
    now_us: Py<PyAny>,
    /// The member IDs that incoming messages must carry, as (sender, receiver).
    route: (u64, u64),
    unsent_bytes_max: usize,
    /// The Python classes of the messages that are subject to flow control.
    bulk_types: Py<PyTuple>,
    /// Remaining flow control credit, in bytes. A bulk message that fits is written directly to the connection. A
    /// larger one goes to the Python subclass's send queue.
    credit_bytes: AtomicUsize,
    /// Bytes waiting in the Python subclass's send queue.
    queued_bytes: AtomicUsize,
    ended: AtomicBool,
    received_us: AtomicI64,
}

#[pymethods]
impl MessageStream {
    #[new]
    #[allow(clippy::too_many_arguments)] // Python passes these as keyword arguments
    fn new(
        py: Python<'_>,
        codec: Py<MessageCodec>,
        reader: Py<FrameReader>,
        transport: Py<PyAny>,
        handler: Py<PyAny>,
        metrics: Py<PyAny>,
        now_us: Py<PyAny>,
        route: (u64, u64),
        unsent_bytes_max: usize,
        bulk_types: Py<PyTuple>,
    ) -> PyResult<Self> {
        Ok(Self {
            received_us: AtomicI64::new(now_us.call0(py)?.extract(py)?),
            codec,
            reader,
            transport,
            handler,
            metrics,
            now_us,
            route,
            unsent_bytes_max,
            bulk_types,
            credit_bytes: AtomicUsize::new(0),
            queued_bytes: AtomicUsize::new(0),
            ended: AtomicBool::new(false),
        })
    }

    #[pyo3(signature = (message, may_drop = true))]
    fn send(slf: &Bound<'_, Self>, message: &Bound<'_, PyTuple>, may_drop: bool) -> PyResult<()> {
        let (py, stream) = (slf.py(), slf.get());
        if stream.ended() {
            return Ok(());
        }
        let class = message.get_type();
        let is_bulk = stream.bulk_types.bind(py).iter_borrowed().any(|bulk| bulk.is(&class));
        // If `may_drop` is set, drop the message when the send backlog exceeds the limit. Control messages skip the
        // bulk queue, so raise their limit by the size of that queue.
        let overtaken = if is_bulk { 0 } else { stream.queued_bytes() };
        if may_drop && stream.unsent_bytes(py)? > stream.unsent_bytes_max + overtaken {
            return stream.count(intern!(py, "messages_dropped"), 1);
        }
        let frame = stream.codec.get().frame(message)?;
        let length = frame.as_bytes().len();
        if is_bulk {
            let Some(credit) = stream.credit_bytes().checked_sub(length) else {
                return slf.call_method1(intern!(py, "_enqueue"), (frame,)).map(drop);
            };
            stream.set_credit_bytes(credit);
        }
        stream.transport.call_method1(py, intern!(py, "write"), (frame,))?;
        stream.count(intern!(py, "messages_sent"), 1)
    }

    fn data_received(slf: &Bound<'_, Self>, data: &[u8]) -> PyResult<()> {
        let (py, stream) = (slf.py(), slf.get());
        stream.received_us.store(stream.now_us.call0(py)?.extract(py)?, Relaxed);
        let codec = stream.codec.get();
        let read = codec.read(py, &mut stream.reader.borrow_mut(py), data);
        let messages = match read {
            Ok(messages) => messages,
            Err(error) if error.is_instance_of::<pyo3::exceptions::PyValueError>(py) => {
                return slf.call_method1("_on_malformed", (error.value(py).str()?,)).map(drop);
            }
            Err(error) => return Err(error),
        };
        stream.count(intern!(py, "messages_received"), messages.len())?;
        for message in messages {
            if codec.route_of(message.cast()?)? == Some(stream.route) {
                stream.handler.call_method1(py, intern!(py, "on_message"), (message,))?;
            } else {
                slf.call_method1(intern!(py, "_on_other_message"), (message,))?;
            }
            if stream.ended() {
                break;
            }
        }
        Ok(())
    }

    #[getter]
    fn unsent_bytes(&self, py: Python<'_>) -> PyResult<usize> {
        if self.ended() {
            return Ok(0);
        }
        let buffered = self.transport.call_method0(py, intern!(py, "get_write_buffer_size"))?;
        Ok(buffered.extract::<usize>(py)? + self.queued_bytes())
    }

    #[getter]
    fn credit_bytes(&self) -> usize {
        self.credit_bytes.load(Relaxed)
    }

    #[setter]
    fn set_credit_bytes(&self, bytes: usize) {
        self.credit_bytes.store(bytes, Relaxed);
    }

    #[getter]
    fn queued_bytes(&self) -> usize {
        self.queued_bytes.load(Relaxed)
    }

    #[setter]
    fn set_queued_bytes(&self, bytes: usize) {
        self.queued_bytes.store(bytes, Relaxed);
    }

    #[getter]
    fn ended(&self) -> bool {
        self.ended.load(Relaxed)
    }

    #[setter]
    fn set_ended(&self, ended: bool) {
        self.ended.store(ended, Relaxed);
    }

    #[getter]
    fn received_us(&self) -> i64 {
        self.received_us.load(Relaxed)
    }

    /// Lets Python's garbage collector find reference cycles through the transport, the clock and the handler.
    #[allow(clippy::needless_pass_by_value)] // signature required by PyO3
    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.transport)?;
        visit.call(&self.now_us)?;
        visit.call(&self.handler)
    }
}

impl MessageStream {
    fn count(&self, name: &Bound<'_, PyString>, more: usize) -> PyResult<()> {
        let metrics = self.metrics.bind(name.py());
        metrics.setattr(name, metrics.getattr(name)?.add(more)?)
    }
}
