//! A minimal ZooKeeper client for tests.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};

pub const CLOSE_SESSION: i32 = -11;
pub const CREATE: i32 = 1;
pub const GET_DATA: i32 = 4;
pub const SET_DATA: i32 = 5;
pub const ADD_WATCH: i32 = 106;
pub const EVENT_XID: i32 = -1;

/// Timeout for reading a response.
const DEADLINE: Duration = Duration::from_secs(20);

/// A socket, or TLS on top of one.
trait Transport: Read + Write + Send {}

impl Transport for TcpStream {}
impl Transport for StreamOwned<ClientConnection, TcpStream> {}

/// A minimal ZooKeeper client that has one connection and one session.
pub struct Client(Box<dyn Transport>);

/// A response, or a watch event if its xid is `EVENT_XID`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    pub xid: i32,
    pub zxid: i64,
    pub error: i32,
    pub body: Vec<u8>,
}

impl Reply {
    /// Returns the data and mzxid from a getData response.
    pub fn data(&self) -> (&[u8], i64) {
        let (data, rest) = split_buffer(&self.body);
        (
            data,
            rest.get(8..16).and_then(|mzxid| mzxid.try_into().ok()).map_or(0, i64::from_be_bytes),
        )
    }

    /// Returns the path of a watch event.
    pub fn path(&self) -> &[u8] {
        split_buffer(self.body.get(8..).unwrap_or_default()).0
    }
}

fn split_buffer(bytes: &[u8]) -> (&[u8], &[u8]) {
    let Some((length, rest)) = bytes.split_first_chunk() else { return (&[], &[]) };
    rest.split_at((u32::from_be_bytes(*length) as usize).min(rest.len()))
}

impl Client {
    pub fn connect(address: SocketAddr) -> io::Result<Self> {
        Self::begin(Box::new(open(address)?))
    }

    /// Connects over TLS, verifying the server's certificate against `name`.
    pub fn connect_tls(
        address: SocketAddr,
        config: Arc<ClientConfig>,
        name: &'static str,
    ) -> io::Result<Self> {
        let name = ServerName::try_from(name).map_err(io::Error::other)?;
        let session = ClientConnection::new(config, name).map_err(io::Error::other)?;
        Self::begin(Box::new(StreamOwned::new(session, open(address)?)))
    }

    fn begin(transport: Box<dyn Transport>) -> io::Result<Self> {
        let mut client = Self(transport);
        client.send(&connect_request())?;
        client.read_frame()?;
        Ok(client)
    }

    pub fn send(&mut self, frames: &[u8]) -> io::Result<()> {
        self.0.write_all(frames)
    }

    pub fn read(&mut self) -> io::Result<Reply> {
        let frame = self.read_frame()?;
        let short = || io::Error::other("truncated response");
        let (xid, rest) = frame.split_first_chunk().ok_or_else(short)?;
        let (zxid, rest) = rest.split_first_chunk().ok_or_else(short)?;
        let (error, body) = rest.split_first_chunk().ok_or_else(short)?;
        Ok(Reply {
            xid: i32::from_be_bytes(*xid),
            zxid: i64::from_be_bytes(*zxid),
            error: i32::from_be_bytes(*error),
            body: body.into(),
        })
    }

    fn read_frame(&mut self) -> io::Result<Vec<u8>> {
        let mut length = [0; 4];
        self.0.read_exact(&mut length)?;
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        self.0.read_exact(&mut frame)?;
        Ok(frame)
    }
}

/// Encodes the handshake that requests a new session.
pub fn connect_request() -> Vec<u8> {
    let mut request = Vec::new();
    request.extend([0; 4 + 8]);
    request.extend(30_000_i32.to_be_bytes());
    request.extend([0; 8]);
    put_buffer(&mut request, &[0; 16]);
    framed(&request)
}

pub fn open(address: SocketAddr) -> io::Result<TcpStream> {
    let socket = TcpStream::connect(address)?;
    socket.set_read_timeout(Some(DEADLINE))?;
    socket.set_nodelay(true)?;
    Ok(socket)
}

fn framed(body: &[u8]) -> Vec<u8> {
    let mut frame = Vec::new();
    put_buffer(&mut frame, body);
    frame
}

fn put_buffer(out: &mut Vec<u8>, data: &[u8]) {
    out.extend((data.len() as i32).to_be_bytes());
    out.extend_from_slice(data);
}

/// Encodes a framed request. `data` applies to writes, and `watch` to reads.
pub fn request(xid: i32, op: i32, path: &str, data: &[u8], watch: bool) -> Vec<u8> {
    let mut body = Vec::new();
    body.extend(xid.to_be_bytes());
    body.extend(op.to_be_bytes());
    if op == CLOSE_SESSION {
        return framed(&body);
    }
    put_buffer(&mut body, path.as_bytes());
    match op {
        // Watch mode 1 is PERSISTENT_RECURSIVE.
        ADD_WATCH => body.extend(1_i32.to_be_bytes()),
        CREATE => {
            put_buffer(&mut body, data);
            body.extend([0, 0, 0, 1, 0, 0, 0, 31]);
            put_buffer(&mut body, b"world");
            put_buffer(&mut body, b"anyone");
            body.extend([0; 4]);
        }
        SET_DATA => {
            put_buffer(&mut body, data);
            body.extend((-1_i32).to_be_bytes());
        }
        _ => body.push(watch.into()),
    }
    framed(&body)
}
