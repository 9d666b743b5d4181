//! Obtains DIGEST-MD5 responses from the launcher, which has the password and the project's SASL client.

use std::io::{self, BufRead as _, BufReader, ErrorKind, Write as _};
use std::os::unix::net::UnixStream;

/// A connection to the launcher, which answers each line that holds a challenge with a line that holds the response.
pub struct Prover(BufReader<UnixStream>);

impl Prover {
    pub fn connect(path: &str) -> io::Result<Self> {
        Ok(Self(BufReader::new(UnixStream::connect(path)?)))
    }

    /// Returns the response to a challenge. The whole fleet waits for it, which shows in `FleetStatus::longest_lag`.
    pub fn respond(&mut self, challenge: &[u8]) -> io::Result<Vec<u8>> {
        self.0.get_mut().write_all(&[challenge, b"\n"].concat())?;
        let mut response = Vec::new();
        self.0.read_until(b'\n', &mut response)?;
        response.pop().ok_or(ErrorKind::UnexpectedEof)?;
        Ok(response)
    }
}
