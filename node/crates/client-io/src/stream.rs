//! Non-blocking reads and writes on one socket, with or without TLS.

use std::io::{self, ErrorKind, Read, Write};
use std::mem;

use mio::net::TcpStream;
use rustls::ServerConnection;

use crate::limits::{
    KERNEL_UNSENT_BYTES, SENT_PREFIX_BYTES_MAX, TLS_BUFFER_BYTES_MAX, TLS_BUFFER_STEP_BYTES,
    TLS_RECORD_BYTES_MAX, TLS_STATE_BYTES,
};

/// The content type of a TLS record that carries handshake messages.
const HANDSHAKE_RECORD: u8 = 22;

/// The result of one read from a socket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Input {
    pub bytes: usize,
    /// The socket has no more data until the next poll event.
    pub is_drained: bool,
    /// The peer has closed its end.
    pub is_closed: bool,
}

/// A socket's output buffer.
#[derive(Debug, Default)]
pub struct Output {
    bytes: Vec<u8>,
    sent: usize,
    /// The end offset of the frame that is being sent. It can exceed the length of `bytes` if the rest of a streamed
    /// response has not been queued yet.
    frame_end: usize,
}

impl Output {
    /// Appends bytes, and returns a spare buffer for reuse.
    pub fn push(&mut self, bytes: Vec<u8>) -> Vec<u8> {
        if self.bytes.is_empty() {
            return mem::replace(&mut self.bytes, bytes);
        }
        self.bytes.extend_from_slice(&bytes);
        bytes
    }

    pub const fn unsent(&self) -> usize {
        self.bytes.len() - self.sent
    }

    /// Frees the bytes that have been sent. Returns the buffer for reuse if it is fully sent, or an empty `Vec`
    /// otherwise.
    fn trim(&mut self) -> Vec<u8> {
        if self.unsent() == 0 {
            (self.sent, self.frame_end) = (0, self.frame_end.saturating_sub(self.sent));
            return mem::take(&mut self.bytes);
        }
        if self.sent >= SENT_PREFIX_BYTES_MAX && self.sent > self.unsent() {
            self.bytes.drain(..self.sent);
            self.frame_end = self.frame_end.saturating_sub(self.sent);
            self.sent = 0;
            self.bytes.shrink_to_fit();
        }
        Vec::new()
    }

    /// Returns the unsent part of the current frame. Moves on to the next frame if the current one is fully sent.
    fn next_frame(&mut self) -> &[u8] {
        let rest = &self.bytes[self.sent..];
        if self.sent >= self.frame_end {
            let length = rest.first_chunk().map_or(rest.len(), |head| {
                (u32::from_be_bytes(*head) as usize).saturating_add(head.len())
            });
            self.frame_end = self.sent.saturating_add(length);
        }
        &self.bytes[self.sent..self.frame_end.min(self.bytes.len())]
    }
}

/// Returns whether the first bytes on a socket start a TLS handshake. Every TLS version has the major number 3.
pub const fn starts_tls_handshake(first: &[u8]) -> bool {
    matches!(first, [HANDSHAKE_RECORD, 3, ..])
}

/// A connected, non-blocking socket, with its TLS state if it uses TLS.
#[derive(Debug)]
pub struct Stream {
    socket: TcpStream,
    tls: Option<Box<ServerConnection>>,
    /// The estimated size of rustls's receive buffer. rustls does not expose the actual size.
    tls_buffered_bytes: usize,
}

impl Stream {
    pub const fn new(socket: TcpStream) -> Self {
        Self { socket, tls: None, tls_buffered_bytes: 0 }
    }

    /// Switches to TLS. Call it before the first read.
    pub fn start_tls(&mut self, session: ServerConnection) {
        self.tls = Some(Box::new(session));
    }

    /// Returns the start of the unread input without consuming it. Returns nothing if the socket has failed.
    pub fn peek<'a>(&self, scratch: &'a mut [u8]) -> &'a [u8] {
        let count = self.socket.peek(scratch).unwrap_or(0);
        &scratch[..count]
    }

    /// Peeks at the socket and returns whether the first TLS record is still incomplete. `scratch` must be large
    /// enough for a TLS record.
    ///
    /// Returns false on an I/O error or an invalid record, so that the handshake starts and reports the problem.
    pub fn awaits_first_record(&self, scratch: &mut [u8]) -> bool {
        match self.socket.peek(scratch).map(|count| &scratch[..count]) {
            Ok([HANDSHAKE_RECORD, _, _, high, low, payload @ ..]) => {
                let length = usize::from(u16::from_be_bytes([*high, *low]));
                length <= TLS_RECORD_BYTES_MAX && payload.len() < length
            }
            Ok([_, _, _, _, _, ..]) => false,
            Ok(_) => true,
            Err(error) => error.kind() == ErrorKind::WouldBlock,
        }
    }

    /// Estimates the memory used by this socket's TLS state and TLS receive buffer, in bytes.
    pub const fn tls_bytes(&self) -> usize {
        let steps = self.tls_buffered_bytes / TLS_BUFFER_STEP_BYTES;
        if self.tls.is_some() { TLS_STATE_BYTES + steps * TLS_BUFFER_STEP_BYTES } else { 0 }
    }

    /// Estimates the memory held by output that a `write` could not send.
    ///
    /// If any output is unsent, the kernel's send buffer must be full. The estimate then includes that
    /// buffer, because kernel socket memory also counts against the container's memory limit.
    pub fn buffered_bytes(&self, output: &Output) -> usize {
        let own = output.bytes.len() + if self.has_encrypted() { TLS_BUFFER_BYTES_MAX } else { 0 };
        if own == 0 { 0 } else { own + KERNEL_UNSENT_BYTES as usize }
    }

    pub const fn socket(&mut self) -> &mut TcpStream {
        &mut self.socket
    }

    pub fn tls(&self) -> Option<&ServerConnection> {
        self.tls.as_deref()
    }

    /// Reads at most `limit` bytes from the socket into the buffer `into`. `encrypted` is scratch space for
    /// TLS, and must be one TLS record shorter than `into`.
    pub fn read(
        &mut self,
        encrypted: &mut [u8],
        into: &mut [u8],
        limit: usize,
    ) -> io::Result<Input> {
        let Some(tls) = &mut self.tls else {
            return read_once(&mut self.socket, into, limit);
        };
        let mut input = read_once(&mut self.socket, encrypted, limit)?;
        // The version is unknown until the `ClientHello` has been processed, which costs a signature. The poll event
        // that reports a closed socket may still be waiting behind others, so ask the socket itself.
        if input.bytes > 0 && tls.protocol_version().is_none() && has_ended(&self.socket) {
            return Ok(Input { bytes: 0, is_drained: true, is_closed: true });
        }
        let mut rest = &encrypted[..input.bytes];
        let received = mem::take(&mut input.bytes);
        while !rest.is_empty() && !input.is_closed {
            tls.read_tls(&mut rest)?;
            let state = tls.process_new_packets().map_err(io::Error::other)?;
            let end = input.bytes + state.plaintext_bytes_to_read();
            let plaintext = into.get_mut(input.bytes..end).ok_or(ErrorKind::OutOfMemory)?;
            tls.reader().read_exact(plaintext)?;
            input.bytes = end;
            input.is_closed = state.peer_has_closed();
        }
        self.tls_buffered_bytes = match input.bytes {
            0 => (self.tls_buffered_bytes + received).min(TLS_BUFFER_BYTES_MAX),
            decrypted => decrypted.max(received).min(TLS_RECORD_BYTES_MAX),
        };
        Ok(input)
    }

    /// Writes as much as the kernel accepts. Returns whether any bytes were written, and a spare buffer for reuse.
    pub fn write(&mut self, output: &mut Output) -> io::Result<(bool, Vec<u8>)> {
        let made_progress = match &mut self.tls {
            None => write_plain(&mut self.socket, output)?,
            Some(tls) => write_tls(&mut self.socket, tls, output)?,
        };
        Ok((made_progress, output.trim()))
    }

    /// Returns whether rustls holds encrypted data that is not sent yet.
    pub fn has_encrypted(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.wants_write())
    }

    /// Sends a TLS `close_notify` alert, if the socket uses TLS.
    pub fn send_close_notify(&mut self) {
        if let Some(tls) = &mut self.tls {
            tls.send_close_notify();
            // Ignore errors, because the socket is about to be closed.
            let _ = tls.write_tls(&mut self.socket);
        }
    }
}

fn read_once(socket: &mut TcpStream, into: &mut [u8], limit: usize) -> io::Result<Input> {
    let limit = limit.min(into.len());
    let into = &mut into[..limit];
    match socket.read(into) {
        Ok(0) => Ok(Input { is_closed: true, is_drained: true, ..Input::default() }),
        // A short read means that the socket is drained.
        Ok(bytes) => Ok(Input { bytes, is_drained: bytes < into.len(), is_closed: false }),
        Err(error) if error.kind() == ErrorKind::WouldBlock => {
            Ok(Input { is_drained: true, ..Input::default() })
        }
        Err(error) if error.kind() == ErrorKind::Interrupted => Ok(Input::default()),
        Err(error) => Err(error),
    }
}

/// Returns whether the peer has closed or reset the connection, and left no unread data.
fn has_ended(socket: &TcpStream) -> bool {
    match socket.peek(&mut [0]) {
        Ok(count) => count == 0,
        Err(error) => error.kind() == ErrorKind::ConnectionReset,
    }
}

fn write_plain(socket: &mut TcpStream, output: &mut Output) -> io::Result<bool> {
    let before = output.sent;
    while output.unsent() > 0 {
        match unless_full(socket.write(&output.bytes[output.sent..]))? {
            None => break,
            Some(count) => output.sent += count,
        }
    }
    Ok(output.sent > before)
}

/// Encrypts and writes pending output, starting a new TLS record for each frame, as ZooKeeper does.
///
/// kazoo and ZooKeeper's C client read one frame and then wait for the socket to become readable. If a record held
/// two frames, the client's TLS library would consume both, and the client would keep waiting for the second.
fn write_tls(
    socket: &mut TcpStream,
    tls: &mut ServerConnection,
    output: &mut Output,
) -> io::Result<bool> {
    let mut made_progress = false;
    loop {
        while tls.wants_write() {
            match unless_full(tls.write_tls(socket))? {
                None => return Ok(made_progress),
                Some(count) => made_progress |= count > 0,
            }
        }
        if output.unsent() == 0 {
            return Ok(made_progress);
        }
        // Pass plaintext to rustls until its buffer of about 64 KiB is full. The next iteration of the outer loop
        // flushes that buffer to the socket.
        while output.unsent() > 0 {
            match tls.writer().write(output.next_frame())? {
                0 => break,
                count => output.sent += count,
            }
        }
    }
}

/// Converts the result of a socket write: `None` if the write would block, and `Some(0)` if it was interrupted.
fn unless_full(written: io::Result<usize>) -> io::Result<Option<usize>> {
    match written {
        Ok(count) => Ok(Some(count)),
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
        Err(error) if error.kind() == ErrorKind::Interrupted => Ok(Some(0)),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(length: usize) -> Vec<u8> {
        let mut frame = (length as u32).to_be_bytes().to_vec();
        frame.resize(4 + length, 7);
        frame
    }

    #[test]
    fn output_chunks_never_span_two_frames() {
        for step in [1, 3, 50, 1000] {
            let mut output = Output::default();
            output.push([frame(10), frame(0), frame(200)].concat());
            output.push(frame(5));
            let (mut ends, mut at) = (Vec::new(), 0);
            while output.unsent() > 0 {
                let taken = output.next_frame().len().min(step);
                output.sent += taken;
                at += taken;
                if output.sent == output.frame_end {
                    ends.push(at);
                }
            }
            assert_eq!(ends, [14, 18, 222, 231], "step {step}");
        }
    }

    #[test]
    fn frame_boundaries_are_tracked_when_a_frame_is_queued_in_several_parts() {
        let (mut output, mut chunks) = (Output::default(), Vec::new());
        for part in [frame(100), frame(5)].concat().chunks(60) {
            output.push(part.to_vec());
            while output.unsent() > 0 {
                let length = output.next_frame().len();
                output.sent += length;
                chunks.push(length);
            }
            output.trim();
        }
        assert_eq!(chunks, [60, 44, 9]);
    }

    #[test]
    fn trim_drops_sent_bytes_and_keeps_frame_boundaries() {
        let mut output = Output::default();
        output.push(frame(3 * SENT_PREFIX_BYTES_MAX));
        output.push(frame(9));
        output.sent = output.next_frame().len() - 1;
        assert_eq!(output.trim().capacity(), 0);
        assert_eq!((output.bytes.len(), output.next_frame().len()), (14, 1));
        output.sent += 1;
        assert_eq!(output.next_frame().len(), 13);
        output.sent += 13;
        assert!(output.trim().capacity() > 0);
        assert_eq!(output.unsent(), 0);
    }
}
