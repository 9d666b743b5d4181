//! A TCP connection with optional TLS. It blocks during the session handshake, and is non-blocking during a run.

use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::os::fd::{AsRawFd as _, RawFd};
use std::time::Duration;

use rustls::ClientConnection;

use crate::tls::Tls;

const CLOSED: &str = "the server closed the connection";

pub struct Channel {
    socket: TcpStream,
    tls: Option<Box<ClientConnection>>,
}

impl Channel {
    /// Wraps a connected socket. `tls` holds the configuration and the host name to verify.
    ///
    /// # Errors
    ///
    /// Fails if the socket cannot be configured or the host name is invalid.
    pub fn new(
        socket: TcpStream,
        tls: Option<(&Tls, &str)>,
        timeout: Duration,
    ) -> io::Result<Self> {
        socket.set_nonblocking(false)?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(timeout))?;
        socket.set_write_timeout(Some(timeout))?;
        let tls = tls.map(|(tls, host)| tls.connect(host).map(Box::new)).transpose()?;
        Ok(Self { socket, tls })
    }

    /// Sends all of `bytes`. The first call also performs the TLS handshake.
    ///
    /// # Errors
    ///
    /// Fails on a socket error, a TLS error or a timeout.
    pub fn send_blocking(&mut self, bytes: &[u8]) -> io::Result<()> {
        match &mut self.tls {
            None => self.socket.write_all(bytes),
            Some(tls) => rustls::Stream::new(&mut **tls, &mut self.socket).write_all(bytes),
        }
    }

    /// Waits for data and returns the number of bytes read, or 0 if the server closed the connection.
    ///
    /// # Errors
    ///
    /// Fails on a socket error, a TLS error or a timeout.
    pub fn receive_blocking(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let outcome = match &mut self.tls {
            None => self.socket.read(buffer),
            Some(tls) => rustls::Stream::new(&mut **tls, &mut self.socket).read(buffer),
        };
        match outcome {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(0),
            other => other,
        }
    }

    /// Switches to non-blocking mode and returns the descriptor to poll.
    ///
    /// # Errors
    ///
    /// Fails on a socket error.
    pub fn make_nonblocking(&self) -> io::Result<RawFd> {
        self.socket.set_nonblocking(true)?;
        Ok(self.socket.as_raw_fd())
    }

    /// Writes as much of `outgoing` as the socket accepts, and removes the written bytes from `outgoing`.
    ///
    /// # Errors
    ///
    /// Fails on a socket error or a TLS error.
    pub fn send(&mut self, outgoing: &mut Vec<u8>) -> io::Result<()> {
        let mut taken = 0;
        let outcome = self.send_until_blocked(outgoing, &mut taken);
        outgoing.drain(..taken);
        ignore_would_block(outcome)
    }

    /// Reads all available data into `buffer`, and passes each part to `on_data`.
    ///
    /// # Errors
    ///
    /// Fails on a socket error or a TLS error, or if the server closed the connection.
    pub fn receive(
        &mut self,
        buffer: &mut [u8],
        mut on_data: impl FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        ignore_would_block(match &mut self.tls {
            None => receive_plain(&mut self.socket, buffer, &mut on_data),
            Some(tls) => receive_encrypted(tls, &mut self.socket, buffer, &mut on_data),
        })
    }

    fn send_until_blocked(&mut self, outgoing: &[u8], taken: &mut usize) -> io::Result<()> {
        loop {
            match &mut self.tls {
                Some(tls) if tls.wants_write() => _ = tls.write_tls(&mut self.socket)?,
                _ if *taken == outgoing.len() => return Ok(()),
                Some(tls) => *taken += tls.writer().write(&outgoing[*taken..])?,
                None => *taken += self.socket.write(&outgoing[*taken..])?,
            }
        }
    }
}

fn receive_plain(
    socket: &mut TcpStream,
    buffer: &mut [u8],
    on_data: &mut impl FnMut(&[u8]) -> io::Result<()>,
) -> io::Result<()> {
    loop {
        let count = socket.read(buffer)?;
        if count == 0 {
            return Err(io::Error::other(CLOSED));
        }
        on_data(&buffer[..count])?;
        // A short read means that the socket is drained. The poller reports a new event when more data arrives.
        if count < buffer.len() {
            return Ok(());
        }
    }
}

fn receive_encrypted(
    tls: &mut ClientConnection,
    socket: &mut TcpStream,
    buffer: &mut [u8],
    on_data: &mut impl FnMut(&[u8]) -> io::Result<()>,
) -> io::Result<()> {
    while tls.read_tls(socket)? > 0 {
        let mut available =
            tls.process_new_packets().map_err(io::Error::other)?.plaintext_bytes_to_read();
        while available > 0 {
            let count = tls.reader().read(buffer)?;
            on_data(&buffer[..count])?;
            available -= count;
        }
    }
    Err(io::Error::other(CLOSED))
}

fn ignore_would_block(outcome: io::Result<()>) -> io::Result<()> {
    match outcome {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(()),
        other => other,
    }
}
