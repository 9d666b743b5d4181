//! What members say to each other as bytes: frames, and in each a msgpack row `[number, field, …]`.
//!
//! ```text
//! frame = length of the body u32, crc32c of the body u32, body
//! ```
//!
//! The numbers of a frame's head are little-endian. The checksum is there because TCP's own is weak, and a
//! follower would write what it got into its log with a fresh checksum over it.
//!
//! Every row is checked field by field: what Python gets has the right types and sane numbers, so that the core
//! never sees garbage. Whether it is true is Raft's matter. Nothing is decided here.

use std::collections::HashMap;
use std::io::{self, Write};

use pyo3::exceptions::{PyTypeError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyBytes, PyInt, PyString, PyTuple, PyType};
use raftkeeper_engine::wal::frame::crc32c;
use rmp::{decode, encode};

const HEAD_BYTES: usize = 8;
/// Room for a frame with a few small writes, so that its buffer need not grow.
const SHORT_FRAME_BYTES: usize = 512;
/// A longer field is copied straight into the frame. A second copy of a large write would delay heartbeats.
const BUFFERED_FIELD_BYTES_MAX: usize = 256 * 1024;
/// Of an index, a term, a zxid: one more still fits everywhere.
const COUNT_MAX: u64 = (1 << 63) - 1;

#[pyfunction]
pub fn frame_body<'py>(py: Python<'py>, body: &[u8]) -> PyResult<Bound<'py, PyBytes>> {
    build_frame(py, body, &[])
}

/// The content of a long field, and the offset in the buffered body at which it belongs.
type LongField<'py> = (usize, Bound<'py, PyBytes>);

/// Returns the frame whose body is `buffered` with the long fields inserted.
fn build_frame<'py>(
    py: Python<'py>,
    buffered: &[u8],
    long_fields: &[LongField<'py>],
) -> PyResult<Bound<'py, PyBytes>> {
    let long_bytes: usize = long_fields.iter().map(|(_, field)| field.as_bytes().len()).sum();
    let length = u32::try_from(buffered.len() + long_bytes)?;
    PyBytes::new_with(py, HEAD_BYTES + length as usize, |frame| {
        let (head, body) = frame.split_at_mut(HEAD_BYTES);
        let (mut rest, mut from) = (&mut *body, 0);
        for (offset, field) in long_fields {
            rest.write_all(&buffered[from..*offset])?;
            rest.write_all(field.as_bytes())?;
            from = *offset;
        }
        rest.write_all(&buffered[from..])?;
        head[..4].copy_from_slice(&length.to_le_bytes());
        head[4..].copy_from_slice(&crc32c(body, 0).to_le_bytes());
        Ok(())
    })
}

/// Keeps what came over a connection until it is a whole frame.
#[pyclass(module = "raftkeeper._engine")]
pub struct FrameReader {
    #[pyo3(get, set)]
    bytes_max: usize,
    kept: Vec<u8>,
}

#[pymethods]
impl FrameReader {
    #[new]
    const fn new(bytes_max: usize) -> Self {
        Self { bytes_max, kept: Vec::new() }
    }

    fn add(&mut self, data: &[u8]) {
        self.kept.extend_from_slice(data);
    }

    fn next_body<'py>(&mut self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyBytes>>> {
        let Some(body) = self.body_at(0)? else { return Ok(None) };
        let (end, body) = (HEAD_BYTES + body.len(), PyBytes::new(py, body));
        self.forget(end);
        Ok(Some(body))
    }

    fn take_rest<'py>(&mut self, py: Python<'py>) -> Bound<'py, PyBytes> {
        PyBytes::new(py, &std::mem::take(&mut self.kept))
    }
}

impl FrameReader {
    /// The body of the frame that begins there; `None` while the frame is not whole.
    fn body_at(&self, start: usize) -> PyResult<Option<&[u8]>> {
        let Some((length, rest)) = self.kept[start..].split_first_chunk() else { return Ok(None) };
        let Some((crc, rest)) = rest.split_first_chunk() else { return Ok(None) };
        let length = u32::from_le_bytes(*length) as usize;
        if length > self.bytes_max {
            let most = self.bytes_max;
            return Err(malformed(format!(
                "a frame of {length} bytes; at most {most} are allowed"
            )));
        }
        let Some(body) = rest.get(..length) else { return Ok(None) };
        if crc32c(body, 0) != u32::from_le_bytes(*crc) {
            return Err(malformed("a frame's checksum does not agree"));
        }
        Ok(Some(body))
    }

    /// What is left is copied, so that the memory of a long frame goes with the frame.
    fn forget(&mut self, end: usize) {
        if end > 0 {
            self.kept = self.kept[end..].to_vec();
        }
    }
}

/// What a field of a message holds.
#[derive(Clone, Copy)]
enum Field {
    /// A number that is counted with.
    Count,
    /// The id of the sender or the receiver; on the wire it is a count.
    Member,
    /// A number that is only compared: it has all 64 bits.
    Mark,
    Flag,
    Bytes,
    Text,
    /// Entries of the log that follow each other. The three fields before them are the term of who sends them,
    /// and index and term of the entry before the first.
    Entries,
}

/// Index, term, kind, payload.
const ENTRY: [Field; 4] = [Field::Count, Field::Count, Field::Count, Field::Bytes];

struct Message {
    number: u64,
    class: Py<PyType>,
    fields: Vec<Field>,
}

/// Named tuples as frames, and back.
#[pyclass(frozen, module = "raftkeeper._engine")]
pub struct MessageCodec {
    messages: Vec<Message>,
    entry: Py<PyType>,
    payload_checks: HashMap<u64, Option<Py<PyAny>>>,
    /// Python's `tuple.__new__`. A named tuple's own `__new__` and `_make` are functions in Python.
    new_tuple: Py<PyAny>,
}

#[pymethods]
impl MessageCodec {
    #[new]
    fn new(
        py: Python<'_>,
        messages: Vec<(u64, Py<PyType>, Vec<String>)>,
        entry: Py<PyType>,
        payload_checks: HashMap<u64, Option<Py<PyAny>>>,
    ) -> PyResult<Self> {
        let messages = messages
            .into_iter()
            .map(|(number, class, fields)| {
                let fields =
                    fields.iter().map(|name| field_named(name)).collect::<PyResult<_>>()?;
                Ok(Message { number, class, fields })
            })
            .collect::<PyResult<_>>()?;
        let new_tuple = py.get_type::<PyTuple>().getattr("__new__")?.unbind();
        Ok(Self { messages, entry, payload_checks, new_tuple })
    }

    pub fn frame<'py>(&self, message: &Bound<'py, PyTuple>) -> PyResult<Bound<'py, PyBytes>> {
        let known = self.kind_of(message)?;
        let (mut body, mut long_fields) = (Vec::with_capacity(SHORT_FRAME_BYTES), Vec::new());
        write_length(&mut body, 1 + known.fields.len())?;
        encode::write_uint(&mut body, known.number).map_err(io::Error::from)?;
        write_fields(&mut body, &mut long_fields, &known.fields, message)?;
        build_frame(message.py(), &body, &long_fields)
    }

    pub fn read<'py>(
        &self,
        py: Python<'py>,
        reader: &mut FrameReader,
        data: &[u8],
    ) -> PyResult<Vec<Bound<'py, PyAny>>> {
        reader.add(data);
        let (mut messages, mut end) = (Vec::new(), 0);
        while let Some(body) = reader.body_at(end)? {
            end += HEAD_BYTES + body.len();
            messages.push(self.message(py, body)?);
        }
        reader.forget(end);
        Ok(messages)
    }
}

impl MessageCodec {
    /// Sender and receiver, if the message names them. Those of Raft do.
    pub fn route_of(&self, message: &Bound<'_, PyTuple>) -> PyResult<Option<(u64, u64)>> {
        let [Field::Member, Field::Member, ..] = self.kind_of(message)?.fields[..] else {
            return Ok(None);
        };
        Ok(Some((message.get_item(0)?.extract()?, message.get_item(1)?.extract()?)))
    }

    fn kind_of(&self, message: &Bound<'_, PyTuple>) -> PyResult<&Message> {
        let class = message.get_type();
        let known = self.messages.iter().find(|known| class.is(&known.class));
        known.ok_or_else(|| PyTypeError::new_err(format!("{class} is no message")))
    }

    fn message<'py>(&self, py: Python<'py>, body: &[u8]) -> PyResult<Bound<'py, PyAny>> {
        let mut rest = body;
        let (Ok(length), Some(number)) = (decode::read_array_len(&mut rest), read_count(&mut rest))
        else {
            return Err(malformed("not a row with a number"));
        };
        let known = self.messages.iter().find(|known| known.number == number);
        let known =
            known.ok_or_else(|| malformed(format!("a message of the unknown number {number}")))?;
        if length as usize != 1 + known.fields.len() {
            return Err(malformed(format!("message {number} with {length} fields")));
        }
        let mut fields = Vec::with_capacity(known.fields.len());
        for field in &known.fields {
            let value = match field {
                Field::Entries => Some(self.read_entries(py, &fields, &mut rest)?.into_any()),
                field => read_field(py, *field, &mut rest),
            };
            fields.push(value.ok_or_else(|| {
                malformed(format!(
                    "field {} of message {number} has another type or is out of range",
                    1 + fields.len()
                ))
            })?);
        }
        if !rest.is_empty() {
            return Err(malformed(format!("something behind message {number}")));
        }
        self.named(&known.class, PyTuple::new(py, fields)?)
    }

    fn read_entries<'py>(
        &self,
        py: Python<'py>,
        before: &[Bound<'py, PyAny>],
        rest: &mut &[u8],
    ) -> PyResult<Bound<'py, PyTuple>> {
        let [.., term_max, index, term] = before else {
            return Err(PyTypeError::new_err("entries need three numbers before them"));
        };
        let (term_max, mut index, mut term): (u64, u64, u64) =
            (term_max.extract()?, index.extract()?, term.extract()?);
        let count =
            decode::read_array_len(rest).map_err(|_| malformed("entries that are no list"))?;
        let mut entries = Vec::new();
        for _ in 0..count {
            let row = (
                decode::read_array_len(rest).ok().filter(|length| *length as usize == ENTRY.len()),
                read_count(rest),
                read_count(rest),
                read_count(rest),
                read_bytes(rest),
            );
            let (Some(_), Some(entry_index), Some(entry_term), Some(kind), Some(payload)) = row
            else {
                return Err(malformed("an entry whose fields have other types"));
            };
            index += 1;
            if entry_index != index || !(term..=term_max).contains(&entry_term) {
                return Err(malformed("entries that do not follow each other"));
            }
            term = entry_term;
            let payload = PyBytes::new(py, payload);
            match self.payload_checks.get(&kind) {
                None => return Err(malformed(format!("an entry of the unknown kind {kind}"))),
                Some(None) => {}
                Some(Some(check)) => drop(check.call1(py, (&payload,))?),
            }
            entries.push(self.named(&self.entry, (index, term, kind, payload).into_pyobject(py)?)?);
        }
        PyTuple::new(py, entries)
    }

    fn named<'py>(
        &self,
        class: &Py<PyType>,
        fields: Bound<'py, PyTuple>,
    ) -> PyResult<Bound<'py, PyAny>> {
        self.new_tuple.bind(fields.py()).call1((class, fields))
    }
}

fn field_named(name: &str) -> PyResult<Field> {
    Ok(match name {
        "int" => Field::Count,
        "member" => Field::Member,
        "mark" => Field::Mark,
        "bool" => Field::Flag,
        "bytes" => Field::Bytes,
        "str" => Field::Text,
        "entries" => Field::Entries,
        _ => return Err(PyValueError::new_err(format!("no message has a field of {name:?}"))),
    })
}

fn write_fields<'py>(
    out: &mut Vec<u8>,
    long_fields: &mut Vec<LongField<'py>>,
    fields: &[Field],
    row: &Bound<'py, PyTuple>,
) -> PyResult<()> {
    for (field, value) in fields.iter().zip(row) {
        match field {
            Field::Count | Field::Member | Field::Mark => {
                encode::write_uint(out, value.extract()?).map_err(io::Error::from)?;
            }
            Field::Flag => encode::write_bool(out, value.extract()?)?,
            Field::Bytes => {
                let field = value.cast::<PyBytes>()?;
                let bytes = field.as_bytes();
                encode::write_bin_len(out, u32::try_from(bytes.len())?).map_err(io::Error::from)?;
                if bytes.len() > BUFFERED_FIELD_BYTES_MAX {
                    long_fields.push((out.len(), field.clone()));
                } else {
                    out.extend_from_slice(bytes);
                }
            }
            Field::Text => {
                let text = value.cast::<PyString>()?;
                encode::write_str(out, text.to_str()?).map_err(io::Error::from)?;
            }
            Field::Entries => {
                let entries = value.cast::<PyTuple>()?;
                write_length(out, entries.len())?;
                for entry in entries {
                    write_length(out, ENTRY.len())?;
                    write_fields(out, long_fields, &ENTRY, entry.cast()?)?;
                }
            }
        }
    }
    Ok(())
}

fn write_length(out: &mut Vec<u8>, length: usize) -> PyResult<()> {
    encode::write_array_len(out, u32::try_from(length)?).map_err(io::Error::from)?;
    Ok(())
}

/// The next field, if it is what it must be.
fn read_field<'py>(py: Python<'py>, field: Field, rest: &mut &[u8]) -> Option<Bound<'py, PyAny>> {
    Some(match field {
        Field::Count | Field::Member => PyInt::new(py, read_count(rest)?).into_any(),
        Field::Mark => PyInt::new(py, decode::read_int::<u64, _>(rest).ok()?).into_any(),
        Field::Flag => PyBool::new(py, decode::read_bool(rest).ok()?).to_owned().into_any(),
        Field::Bytes => PyBytes::new(py, read_bytes(rest)?).into_any(),
        Field::Text => {
            let length = decode::read_str_len(rest).ok()?;
            PyString::new(py, std::str::from_utf8(take(rest, length)?).ok()?).into_any()
        }
        Field::Entries => return None,
    })
}

fn read_count(rest: &mut &[u8]) -> Option<u64> {
    decode::read_int(rest).ok().filter(|count| *count <= COUNT_MAX)
}

fn read_bytes<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = decode::read_bin_len(rest).ok()?;
    take(rest, length)
}

fn take<'a>(rest: &mut &'a [u8], length: u32) -> Option<&'a [u8]> {
    rest.split_off(..length as usize)
}

fn malformed(reason: impl Into<String>) -> PyErr {
    PyValueError::new_err(reason.into())
}
