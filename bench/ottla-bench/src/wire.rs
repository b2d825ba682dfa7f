//! A connection of the minimal benchmark client. It blocks, and handles one frame at a time.

use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use bytes::Bytes;
use ottla_protocol::{Encoder, Message, Request};

use crate::fault::{BenchError, BenchResult};

pub(crate) const CLIENT_ID: &str = "ottla-bench";
/// Time limit for a response. After it, the broker counts as gone.
pub(crate) const ANSWER_MAX: Duration = Duration::from_secs(120);
/// Largest accepted response.
const FRAME_BYTES_MAX: usize = 256 << 20;

pub(crate) struct BenchConnection {
    pub(crate) stream: TcpStream,
    correlation: i32,
}

impl BenchConnection {
    pub(crate) fn connect(address: &str) -> BenchResult<BenchConnection> {
        let stream = TcpStream::connect(first_address(address)?)
            .map_err(|error| BenchError::new(format!("cannot connect to {address}: {error}")))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(ANSWER_MAX))?;
        Ok(BenchConnection { stream, correlation: 0 })
    }

    /// Sends one request and waits for its response.
    pub(crate) fn call<R: Request>(
        &mut self,
        version: i16,
        request: &R,
    ) -> BenchResult<R::Response> {
        self.correlation += 1;
        let frame = frame(self.correlation, version, request)?;
        self.stream.write_all(&frame)?;
        let mut answer = Vec::new();
        read_frame(&mut self.stream, &mut answer)?;
        decode::<R>(Bytes::from(answer), version)
    }
}

/// Encodes the whole frame of a request, including its length.
pub(crate) fn frame<R: Request>(
    correlation: i32,
    version: i16,
    request: &R,
) -> BenchResult<Vec<u8>> {
    let mut e = Encoder::new();
    e.put_i16(R::KEY.code());
    e.put_i16(version);
    e.put_i32(correlation);
    e.put_i16(CLIENT_ID.len() as i16);
    e.put_slice(CLIENT_ID.as_bytes());
    if R::KEY.request_header_version(version) >= 2 {
        e.put_unsigned_varint(0);
    }
    request.encode(&mut e, version)?;
    let body = e.into_bytes();
    let mut frame = Vec::with_capacity(4 + body.len());
    frame.extend_from_slice(&(body.len() as i32).to_be_bytes());
    frame.extend_from_slice(&body);
    Ok(frame)
}

/// Position of the correlation id in a frame from [`frame`].
pub(crate) const CORRELATION_AT: usize = 8;

/// Decodes the body of a response. `answer` is a frame without its length.
pub(crate) fn decode<R: Request>(answer: Bytes, version: i16) -> BenchResult<R::Response> {
    let mut d = ottla_protocol::Decoder::new(answer);
    d.i32("correlation id")?;
    if R::KEY.response_header_version(version) >= 1 {
        d.unsigned_varint("header tags")?;
    }
    Ok(R::Response::decode(&mut d, version)?)
}

/// Reads one frame into `frame`, without its length.
pub(crate) fn read_frame(stream: &mut impl Read, frame: &mut Vec<u8>) -> BenchResult<()> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).map_err(closed)?;
    let length = frame_length(length)?;
    frame.resize(length, 0);
    stream.read_exact(frame).map_err(closed)
}

pub(crate) fn frame_length(bytes: [u8; 4]) -> BenchResult<usize> {
    let length = i32::from_be_bytes(bytes);
    match usize::try_from(length) {
        Ok(length) if (4..=FRAME_BYTES_MAX).contains(&length) => Ok(length),
        _ => Err(BenchError::new(format!(
            "the broker sent an answer with an invalid length of {length} bytes"
        ))),
    }
}

pub(crate) fn closed(error: io::Error) -> BenchError {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => BenchError::new("the broker closed the connection"),
        io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => {
            BenchError::new(format!("no answer within {} s", ANSWER_MAX.as_secs()))
        }
        _ => BenchError::from(error),
    }
}

pub(crate) fn first_address(address: &str) -> BenchResult<std::net::SocketAddr> {
    let found = address.to_socket_addrs();
    let found =
        found.map_err(|error| BenchError::new(format!("cannot resolve {address}: {error}")))?;
    let mut found: Vec<_> = found.collect();
    // Benchmarks listen on IPv4, but a name may have both kinds of addresses.
    found.sort_by_key(|address| !address.is_ipv4());
    found.first().copied().ok_or_else(|| BenchError::new(format!("{address} has no IP address")))
}
