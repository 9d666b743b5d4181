//! Wire format of peer messages. Each frame holds one msgpack array, `[message type, field, …]`.
//!
//! ```text
//! frame  = header, body
//! header = body length u32, crc32c of the body u32, crc32c of the preceding 8 bytes u32
//! ```
//!
//! The header is little-endian. The CRCs are needed because TCP's checksum is weak. Without the body's, a follower
//! could write data that was corrupted in transit to its log, where the data would get a new, valid checksum.
//!
//! The header has its own CRC, so that the length is verified before the reader waits for the body. A corrupt length
//! would otherwise make it take later frames for that body. Heartbeats need hours to fill a few megabytes, and the
//! link would deliver nothing meanwhile, although it looks healthy to TCP.
//!
//! The decoder checks the type and range of every field, so the Raft core only receives well-formed messages.

use std::collections::HashMap;
use std::io::{self, Write};

use pyo3::exceptions::{PyTypeError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyBytes, PyInt, PyString, PyTuple, PyType};
use raftkeeper_engine::wal::frame::crc32c;
use rmp::{decode, encode};

const HEADER_BYTES: usize = 12;
/// The offset of the header's own checksum, which covers everything before it.
const HEADER_CRC_AT: usize = 8;
/// Initial buffer capacity, enough for a frame with a few small writes.
const SHORT_FRAME_BYTES: usize = 512;
/// Size above which a message field is copied directly into the frame, bypassing the intermediate buffer. Copying a
/// large field twice would delay heartbeats.
const BUFFERED_FIELD_BYTES_MAX: usize = 256 * 1024;
/// Upper bound for indexes, terms and zxids, so that adding one cannot overflow a `u64`.
const COUNT_MAX: u64 = (1 << 63) - 1;

#[pyfunction]
pub fn frame_body<'py>(py: Python<'py>, body: &[u8]) -> PyResult<Bound<'py, PyBytes>> {
    build_frame(py, body, &[])
}

/// The fields that precede a frame's body.
struct Header {
    length: u32,
    body_crc: u32,
}

impl Header {
    fn encode(&self) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        let (fields, crc) = bytes.split_at_mut(HEADER_CRC_AT);
        fields[..4].copy_from_slice(&self.length.to_le_bytes());
        fields[4..].copy_from_slice(&self.body_crc.to_le_bytes());
        crc.copy_from_slice(&crc32c(fields, 0).to_le_bytes());
        bytes
    }

    /// Decodes a header. Fails if it does not match its checksum.
    fn decode(bytes: &[u8; HEADER_BYTES]) -> PyResult<Self> {
        let u32_at = |at| u32::from_le_bytes(std::array::from_fn(|byte| bytes[at + byte]));
        if crc32c(&bytes[..HEADER_CRC_AT], 0) != u32_at(HEADER_CRC_AT) {
            return Err(malformed("frame header checksum mismatch"));
        }
        Ok(Self { length: u32_at(0), body_crc: u32_at(4) })
    }
}

/// A message field that is too large for the intermediate encoding buffer, as (offset in the message body,
/// content).
type LongField<'py> = (usize, Bound<'py, PyBytes>);

/// Builds a frame from the encoded message in `buffered`, splicing in each of `long_fields` at its offset.
fn build_frame<'py>(
    py: Python<'py>,
    buffered: &[u8],
    long_fields: &[LongField<'py>],
) -> PyResult<Bound<'py, PyBytes>> {
    let long_bytes: usize = long_fields.iter().map(|(_, field)| field.as_bytes().len()).sum();
    let length = u32::try_from(buffered.len() + long_bytes)?;
    PyBytes::new_with(py, HEADER_BYTES + length as usize, |frame| {
        let (header, body) = frame.split_at_mut(HEADER_BYTES);
        let (mut rest, mut from) = (&mut *body, 0);
        for (offset, field) in long_fields {
            rest.write_all(&buffered[from..*offset])?;
            rest.write_all(field.as_bytes())?;
            from = *offset;
        }
        rest.write_all(&buffered[from..])?;
        header.copy_from_slice(&Header { length, body_crc: crc32c(body, 0) }.encode());
        Ok(())
    })
}

/// Buffers received bytes until they form a complete frame.
#[pyclass(module = "raftkeeper._engine")]
pub struct FrameReader {
    #[pyo3(get, set)]
    bytes_max: usize,
    buffer: Vec<u8>,
}

#[pymethods]
impl FrameReader {
    #[new]
    const fn new(bytes_max: usize) -> Self {
        Self { bytes_max, buffer: Vec::new() }
    }

    fn add(&mut self, data: &[u8]) {
        self.buffer.extend_from_slice(data);
    }

    fn next_body<'py>(&mut self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyBytes>>> {
        let Some(body) = self.body_at(0)? else { return Ok(None) };
        let (end, body) = (HEADER_BYTES + body.len(), PyBytes::new(py, body));
        self.consume(end);
        Ok(Some(body))
    }

    fn take_rest<'py>(&mut self, py: Python<'py>) -> Bound<'py, PyBytes> {
        PyBytes::new(py, &std::mem::take(&mut self.buffer))
    }
}

impl FrameReader {
    /// Returns the body of the frame at offset `start` in the buffer, or `None` if the frame is incomplete.
    fn body_at(&self, start: usize) -> PyResult<Option<&[u8]>> {
        let Some((header, rest)) = self.buffer[start..].split_first_chunk() else {
            return Ok(None);
        };
        let header = Header::decode(header)?;
        let length = header.length as usize;
        if length > self.bytes_max {
            let limit = self.bytes_max;
            return Err(malformed(format!(
                "frame of {length} bytes exceeds the limit of {limit} bytes"
            )));
        }
        let Some(body) = rest.get(..length) else { return Ok(None) };
        if crc32c(body, 0) != header.body_crc {
            return Err(malformed("frame checksum mismatch"));
        }
        Ok(Some(body))
    }

    /// Discards the first `end` bytes of the buffer. The remainder is copied to a new buffer, to release the memory of
    /// a large frame.
    fn consume(&mut self, end: usize) {
        if end > 0 {
            self.buffer = self.buffer[end..].to_vec();
        }
    }
}

/// The type of a message field.
#[derive(Clone, Copy)]
enum Field {
    /// An integer up to `COUNT_MAX`.
    Count,
    /// The member ID of the sender or receiver, encoded like `Count`.
    Member,
    /// An opaque 64-bit value that is only compared, never used in arithmetic.
    Mark,
    Flag,
    Bytes,
    Text,
    /// A list of consecutive log entries. In a message, this field must directly follow the sender's term,
    /// the previous log index and the previous log term.
    Entries,
}

/// The field types of an encoded log entry: index, term, kind and payload.
const ENTRY: [Field; 4] = [Field::Count, Field::Count, Field::Count, Field::Bytes];

struct MessageSchema {
    number: u64,
    class: Py<PyType>,
    fields: Vec<Field>,
}

/// Converts between peer messages, which are Python named tuples, and wire frames.
#[pyclass(frozen, module = "raftkeeper._engine")]
pub struct MessageCodec {
    messages: Vec<MessageSchema>,
    entry: Py<PyType>,
    payload_checks: HashMap<u64, Option<Py<PyAny>>>,
    /// `tuple.__new__`, used to construct messages. It is faster than a named tuple's own `__new__` and
    /// `_make`, which are written in Python.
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
                    fields.iter().map(|name| parse_field_type(name)).collect::<PyResult<_>>()?;
                Ok(MessageSchema { number, class, fields })
            })
            .collect::<PyResult<_>>()?;
        let new_tuple = py.get_type::<PyTuple>().getattr("__new__")?.unbind();
        Ok(Self { messages, entry, payload_checks, new_tuple })
    }

    pub fn frame<'py>(&self, message: &Bound<'py, PyTuple>) -> PyResult<Bound<'py, PyBytes>> {
        let schema = self.schema_of(message)?;
        let (mut body, mut long_fields) = (Vec::with_capacity(SHORT_FRAME_BYTES), Vec::new());
        write_length(&mut body, 1 + schema.fields.len())?;
        encode::write_uint(&mut body, schema.number).map_err(io::Error::from)?;
        write_fields(&mut body, &mut long_fields, &schema.fields, message)?;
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
            end += HEADER_BYTES + body.len();
            messages.push(self.message(py, body)?);
        }
        reader.consume(end);
        Ok(messages)
    }
}

impl MessageCodec {
    /// Returns (sender, receiver) if the message has these fields, as Raft messages do.
    pub fn route_of(&self, message: &Bound<'_, PyTuple>) -> PyResult<Option<(u64, u64)>> {
        let [Field::Member, Field::Member, ..] = self.schema_of(message)?.fields[..] else {
            return Ok(None);
        };
        Ok(Some((message.get_item(0)?.extract()?, message.get_item(1)?.extract()?)))
    }

    fn schema_of(&self, message: &Bound<'_, PyTuple>) -> PyResult<&MessageSchema> {
        let class = message.get_type();
        let schema = self.messages.iter().find(|schema| class.is(&schema.class));
        schema.ok_or_else(|| {
            PyTypeError::new_err(format!("{class} is not a registered message class"))
        })
    }

    fn message<'py>(&self, py: Python<'py>, body: &[u8]) -> PyResult<Bound<'py, PyAny>> {
        let mut rest = body;
        let (Ok(length), Some(number)) = (decode::read_array_len(&mut rest), read_count(&mut rest))
        else {
            return Err(malformed("message is not an array that starts with a type number"));
        };
        let schema = self.messages.iter().find(|schema| schema.number == number);
        let schema = schema.ok_or_else(|| malformed(format!("unknown message type {number}")))?;
        if length as usize != 1 + schema.fields.len() {
            return Err(malformed(format!(
                "message type {number} has {length} elements, expected {}",
                1 + schema.fields.len()
            )));
        }
        let mut fields = Vec::with_capacity(schema.fields.len());
        for field in &schema.fields {
            let value = match field {
                Field::Entries => Some(self.read_entries(py, &fields, &mut rest)?.into_any()),
                field => read_field(py, *field, &mut rest),
            };
            fields.push(value.ok_or_else(|| {
                malformed(format!(
                    "field {} of message type {number} has the wrong type or is out of range",
                    1 + fields.len()
                ))
            })?);
        }
        if !rest.is_empty() {
            return Err(malformed(format!("trailing bytes after message type {number}")));
        }
        self.named_tuple(&schema.class, PyTuple::new(py, fields)?)
    }

    fn read_entries<'py>(
        &self,
        py: Python<'py>,
        before: &[Bound<'py, PyAny>],
        rest: &mut &[u8],
    ) -> PyResult<Bound<'py, PyTuple>> {
        let [.., term_max, index, term] = before else {
            return Err(PyTypeError::new_err(
                "invalid message schema: 'entries' must come after the term, previous index and previous term fields",
            ));
        };
        let (term_max, mut index, mut term): (u64, u64, u64) =
            (term_max.extract()?, index.extract()?, term.extract()?);
        let count = decode::read_array_len(rest)
            .map_err(|_| malformed("field 'entries' is not an array"))?;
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
                return Err(malformed("entry is not an array of index, term, kind and payload"));
            };
            index += 1;
            if entry_index != index || !(term..=term_max).contains(&entry_term) {
                return Err(malformed("the index or term of a log entry is out of sequence"));
            }
            term = entry_term;
            let payload = PyBytes::new(py, payload);
            match self.payload_checks.get(&kind) {
                None => return Err(malformed(format!("unknown entry kind {kind}"))),
                Some(None) => {}
                Some(Some(check)) => drop(check.call1(py, (&payload,))?),
            }
            entries.push(
                self.named_tuple(&self.entry, (index, term, kind, payload).into_pyobject(py)?)?,
            );
        }
        PyTuple::new(py, entries)
    }

    fn named_tuple<'py>(
        &self,
        class: &Py<PyType>,
        fields: Bound<'py, PyTuple>,
    ) -> PyResult<Bound<'py, PyAny>> {
        self.new_tuple.bind(fields.py()).call1((class, fields))
    }
}

fn parse_field_type(name: &str) -> PyResult<Field> {
    Ok(match name {
        "int" => Field::Count,
        "member" => Field::Member,
        "mark" => Field::Mark,
        "bool" => Field::Flag,
        "bytes" => Field::Bytes,
        "str" => Field::Text,
        "entries" => Field::Entries,
        _ => return Err(PyValueError::new_err(format!("unknown field type {name:?}"))),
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

/// Reads the next field. Returns `None` if it has the wrong type or is out of range.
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
