//! The part of Kafka's protocol that these tasks need, written by hand. Tasks then build in seconds, and their results
//! do not depend on the code under test.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// Largest response that is accepted.
const FRAME_BYTES_MAX: usize = 64 << 20;
/// Size of a batch header.
const BATCH_HEADER: usize = 61;
const CLIENT_ID: &[u8] = b"ottla-xtask";
/// All requests use the same correlation id, because each has a connection of its own.
const CORRELATION_ID: i32 = 1;

/// Outcome of a request.
pub(crate) type WireResult<T> = Result<T, RequestFailure>;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum RequestFailure {
    /// Kafka's error code, and the message if the response has one.
    Refused(i16, String),
    /// No usable response came.
    Unanswered(String),
}

impl<E: std::fmt::Display> From<E> for RequestFailure {
    fn from(cause: E) -> RequestFailure {
        RequestFailure::Unanswered(cause.to_string())
    }
}

/// A request of a flexible version that is written from front to back.
pub(crate) struct WireRequest(Vec<u8>);

impl WireRequest {
    pub(crate) fn new((key, version): (i16, i16)) -> WireRequest {
        let mut request = WireRequest(Vec::new());
        request.i16(key).i16(version).i32(CORRELATION_ID);
        request.i16(CLIENT_ID.len() as i16).raw(CLIENT_ID).end();
        request
    }

    pub(crate) fn raw(&mut self, bytes: &[u8]) -> &mut Self {
        self.0.extend_from_slice(bytes);
        self
    }

    pub(crate) fn i8(&mut self, number: i8) -> &mut Self {
        self.raw(&number.to_be_bytes())
    }

    pub(crate) fn i16(&mut self, number: i16) -> &mut Self {
        self.raw(&number.to_be_bytes())
    }

    pub(crate) fn i32(&mut self, number: i32) -> &mut Self {
        self.raw(&number.to_be_bytes())
    }

    pub(crate) fn i64(&mut self, number: i64) -> &mut Self {
        self.raw(&number.to_be_bytes())
    }

    /// Begins an array.
    pub(crate) fn count(&mut self, count: usize) -> &mut Self {
        varint(&mut self.0, count as u64 + 1);
        self
    }

    pub(crate) fn string(&mut self, text: &str) -> &mut Self {
        self.count(text.len()).raw(text.as_bytes())
    }

    /// A null string or array.
    pub(crate) fn null(&mut self) -> &mut Self {
        self.i8(0)
    }

    /// Ends a structure, without tagged fields.
    pub(crate) fn end(&mut self) -> &mut Self {
        self.i8(0)
    }

    /// Ends the request, sends it, and reads the response up to the end of its header.
    pub(crate) fn send(&mut self, address: &str, limit: Duration) -> WireResult<ResponseReader> {
        self.end();
        let connected = TcpStream::connect_timeout(&address.parse::<SocketAddr>()?, limit);
        let mut stream = connected.map_err(harness::error_at(address))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(limit))?;
        stream.set_write_timeout(Some(limit))?;
        stream.write_all(&[&u32::try_from(self.0.len())?.to_be_bytes(), &self.0[..]].concat())?;
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        let length = u32::from_be_bytes(length) as usize;
        if length > FRAME_BYTES_MAX {
            return Err(format!("a response of {length} bytes").into());
        }
        let mut answer = ResponseReader { bytes: vec![0; length], at: 0 };
        stream.read_exact(&mut answer.bytes)?;
        match answer.i32()? {
            CORRELATION_ID => answer.tags().map(|()| answer),
            other => Err(format!("response {other} to request {CORRELATION_ID}").into()),
        }
    }
}

/// A response that is read from front to back.
pub(crate) struct ResponseReader {
    bytes: Vec<u8>,
    at: usize,
}

impl ResponseReader {
    fn take(&mut self, count: usize) -> WireResult<&[u8]> {
        let taken = self.bytes[self.at..].get(..count);
        let taken = taken.ok_or_else(|| format!("the response ends at {}", self.bytes.len()))?;
        self.at += count;
        Ok(taken)
    }

    pub(crate) fn raw<const N: usize>(&mut self) -> WireResult<[u8; N]> {
        Ok(self.take(N)?.try_into()?)
    }

    pub(crate) fn i16(&mut self) -> WireResult<i16> {
        self.raw().map(i16::from_be_bytes)
    }

    pub(crate) fn i32(&mut self) -> WireResult<i32> {
        self.raw().map(i32::from_be_bytes)
    }

    fn varint(&mut self) -> WireResult<usize> {
        let mut value = 0;
        for shift in (0..35).step_by(7) {
            let [byte] = self.raw()?;
            value |= usize::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err("a varint of more than five bytes".into())
    }

    /// Length of an array or a string; 0 if it is null.
    fn count(&mut self) -> WireResult<usize> {
        Ok(self.varint()?.saturating_sub(1))
    }

    pub(crate) fn string(&mut self) -> WireResult<String> {
        let length = self.count()?;
        Ok(String::from_utf8_lossy(self.take(length)?).into_owned())
    }

    pub(crate) fn numbers(&mut self) -> WireResult<Vec<i32>> {
        (0..self.count()?).map(|_| self.i32()).collect()
    }

    /// Reads an array of structures, and skips their tagged fields.
    pub(crate) fn each<T>(
        &mut self,
        one: impl Fn(&mut Self) -> WireResult<T>,
    ) -> WireResult<Vec<T>> {
        (0..self.count()?).map(|_| one(self).and_then(|read| self.tags().map(|()| read))).collect()
    }

    /// Goes to the first element of an array.
    pub(crate) fn first(&mut self) -> WireResult<&mut Self> {
        if self.count()? == 0 { Err("the response has no result".into()) } else { Ok(self) }
    }

    /// Reads an error code, and fails unless it is 0.
    pub(crate) fn check_code(&mut self) -> WireResult<()> {
        refusal(self.i16()?, String::new())
    }

    /// Reads an error code and its message, and fails unless the code is 0.
    pub(crate) fn check_code_and_message(&mut self) -> WireResult<()> {
        refusal(self.i16()?, self.string()?)
    }

    /// The unread bytes.
    pub(crate) fn rest(self) -> Vec<u8> {
        self.bytes[self.at..].to_vec()
    }

    /// Skips tagged fields.
    fn tags(&mut self) -> WireResult<()> {
        for _ in 0..self.varint()? {
            let _tag = self.varint()?;
            let length = self.varint()?;
            self.take(length)?;
        }
        Ok(())
    }
}

/// Fails unless the error code is 0.
pub(crate) fn refusal(code: i16, message: String) -> WireResult<()> {
    if code == 0 { Ok(()) } else { Err(RequestFailure::Refused(code, message)) }
}

/// A batch of one record with this value.
pub(crate) fn batch(value: &[u8], timestamp_ms: i64) -> Vec<u8> {
    let mut record = vec![0, 0, 0, 1];
    // Lengths in records are signed: the lowest bit is the sign.
    varint(&mut record, 2 * value.len() as u64);
    record.extend_from_slice(value);
    record.push(0);
    let mut bytes = vec![0; BATCH_HEADER];
    bytes[16] = 2;
    bytes[27..35].copy_from_slice(&timestamp_ms.to_be_bytes());
    bytes[35..43].copy_from_slice(&timestamp_ms.to_be_bytes());
    bytes[43..51].copy_from_slice(&(-1i64).to_be_bytes());
    bytes[51..53].copy_from_slice(&(-1i16).to_be_bytes());
    bytes[53..57].copy_from_slice(&(-1i32).to_be_bytes());
    bytes[57..61].copy_from_slice(&1i32.to_be_bytes());
    varint(&mut bytes, 2 * record.len() as u64);
    bytes.extend_from_slice(&record);
    let length = bytes.len() as i32 - 12;
    bytes[8..12].copy_from_slice(&length.to_be_bytes());
    let crc = crc32c(&bytes[21..]);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    bytes
}

fn varint(into: &mut Vec<u8>, mut left: u64) {
    while left >= 0x80 {
        into.push(left as u8 | 0x80);
        left >>= 7;
    }
    into.push(left as u8);
}

fn crc32c(bytes: &[u8]) -> u32 {
    let mut crc = u32::MAX;
    for byte in bytes {
        crc ^= u32::from(*byte);
        for _ in 0..8 {
            crc = (crc >> 1) ^ (0x82f6_3b78 & (crc & 1).wrapping_neg());
        }
    }
    !crc
}

#[cfg(test)]
mod tests {
    use super::{ResponseReader, batch, crc32c};

    #[test]
    fn a_batch_has_kafkas_format() {
        assert_eq!(crc32c(b"123456789"), 0xe306_9283);
        let bytes = batch(b"v", 5);
        // One record: attributes, two deltas, no key, the value, no headers.
        assert_eq!(bytes[61..], [14, 0, 0, 0, 1, 2, b'v', 0]);
        assert_eq!(bytes[8..12], 57i32.to_be_bytes());
    }

    #[test]
    fn a_truncated_response_is_an_error() {
        let mut answer = ResponseReader { bytes: vec![3, 0, 1, 0], at: 0 };
        assert!(answer.each(ResponseReader::i16).is_err());
        let mut answer = ResponseReader { bytes: vec![2, 0, 1, 0], at: 0 };
        assert_eq!(answer.each(ResponseReader::i16), Ok(vec![1]));
    }
}
