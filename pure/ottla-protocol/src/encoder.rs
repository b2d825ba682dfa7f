//! Writes one frame. Small values are collected in one buffer; large byte slices become chunks of their own and are not
//! copied.

use std::ops::RangeInclusive;

use bytes::{BufMut, Bytes, BytesMut};

use crate::decoder::RawTaggedField;
use crate::encode_error::{EncodeError, EncodeErrorKind as Kind};
use crate::str::Str;
use crate::uuid::Uuid;

/// Default minimum size of a chunk. Copying fewer bytes is cheaper than sharing them.
const CHUNK_MIN: usize = 1024;
/// The number of bytes that the buffer reserves at a time for the small values between chunks.
const TAIL_BYTES: usize = 512;

#[derive(Debug)]
pub struct Encoder {
    /// Finished chunks, in order.
    chunks: Vec<Bytes>,
    chunks_len: usize,
    /// A `Bytes` of at least this size becomes a chunk of its own. Smaller ones are copied.
    chunk_min: usize,
    tail: BytesMut,
    message: &'static str,
    version: i16,
}

impl Default for Encoder {
    fn default() -> Self {
        Self::new()
    }
}

impl Encoder {
    pub fn new() -> Self {
        Self::with_capacity(0)
    }

    pub fn with_capacity(bytes: usize) -> Self {
        Self::with_tail(BytesMut::with_capacity(bytes), CHUNK_MIN)
    }

    /// Creates an encoder that appends to `buffer`. Copies everything, so that [`Encoder::into_buffer`] can return it.
    pub fn behind(buffer: BytesMut) -> Self {
        Self::with_tail(buffer, usize::MAX)
    }

    fn with_tail(tail: BytesMut, chunk_min: usize) -> Self {
        Self { chunks: Vec::new(), chunks_len: 0, chunk_min, tail, message: "frame", version: 0 }
    }

    /// Sets the message name and version that later errors report.
    pub fn enter(&mut self, message: &'static str, version: i16) {
        self.message = message;
        self.version = version;
    }

    /// Sets the message name and version that later errors report, and checks that the message has this version.
    pub(crate) fn begin(
        &mut self,
        message: &'static str,
        versions: RangeInclusive<i16>,
        version: i16,
    ) -> Result<(), EncodeError> {
        self.enter(message, version);
        if versions.contains(&version) {
            return Ok(());
        }
        Err(self.error("version", Kind::UnsupportedVersion))
    }

    pub fn len(&self) -> usize {
        self.chunks_len + self.tail.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the buffer of [`Encoder::behind`].
    ///
    /// # Panics
    /// If this encoder was made in another way and has shared a chunk.
    pub fn into_buffer(self) -> BytesMut {
        assert!(self.chunks.is_empty(), "an encoder behind a buffer copies all bytes");
        self.tail
    }

    /// Returns all chunks without joining them.
    pub fn into_chunks(mut self) -> Vec<Bytes> {
        self.seal();
        self.chunks
    }

    /// Returns everything as one piece of memory.
    pub fn into_bytes(mut self) -> Bytes {
        if self.chunks.is_empty() {
            return self.tail.freeze();
        }
        self.seal();
        let mut whole = BytesMut::with_capacity(self.chunks_len);
        for chunk in &self.chunks {
            whole.extend_from_slice(chunk);
        }
        whole.freeze()
    }

    fn seal(&mut self) {
        if !self.tail.is_empty() {
            let chunk = self.tail.split().freeze();
            self.chunks_len += chunk.len();
            self.chunks.push(chunk);
        }
    }

    #[cold]
    pub fn error(&self, field: &'static str, kind: Kind) -> EncodeError {
        EncodeError::new(self.message, self.version, field, kind)
    }

    /// Error for a field that this version lacks and whose value would be lost.
    #[cold]
    pub fn not_in_version(&self, field: &'static str) -> EncodeError {
        self.error(field, Kind::NotInVersion)
    }

    /// Error for a null that this version does not allow.
    #[cold]
    pub fn unexpected_null(&self, field: &'static str) -> EncodeError {
        self.error(field, Kind::UnexpectedNull)
    }

    pub fn put_bool(&mut self, value: bool) {
        self.tail.put_u8(u8::from(value));
    }

    pub fn put_i8(&mut self, value: i8) {
        self.tail.put_i8(value);
    }

    pub fn put_i16(&mut self, value: i16) {
        self.tail.put_i16(value);
    }

    pub fn put_u16(&mut self, value: u16) {
        self.tail.put_u16(value);
    }

    pub fn put_i32(&mut self, value: i32) {
        self.tail.put_i32(value);
    }

    pub fn put_u32(&mut self, value: u32) {
        self.tail.put_u32(value);
    }

    pub fn put_i64(&mut self, value: i64) {
        self.tail.put_i64(value);
    }

    pub fn put_f64(&mut self, value: f64) {
        self.tail.put_f64(value);
    }

    pub fn put_uuid(&mut self, value: Uuid) {
        self.tail.put_slice(&value.0);
    }

    pub fn put_slice(&mut self, bytes: &[u8]) {
        self.tail.put_slice(bytes);
    }

    /// Writes `bytes` without a length. Large ones are shared, small ones are copied.
    pub fn put_bytes(&mut self, bytes: &Bytes) {
        if bytes.len() < self.chunk_min {
            self.tail.put_slice(bytes);
        } else {
            self.seal();
            self.chunks_len += bytes.len();
            self.chunks.push(bytes.clone());
            // Reserve in one step, because the buffer would otherwise grow again a few bytes at a time.
            if self.tail.capacity() < TAIL_BYTES / 8 {
                self.tail.reserve(TAIL_BYTES);
            }
        }
    }

    #[inline]
    pub fn put_unsigned_varint(&mut self, mut value: u32) {
        while value >= 0x80 {
            self.tail.put_u8(value as u8 | 0x80);
            value >>= 7;
        }
        self.tail.put_u8(value as u8);
    }

    pub fn string(
        &mut self,
        field: &'static str,
        text: &[u8],
        flexible: bool,
    ) -> Result<(), EncodeError> {
        let text = match text.len() {
            0..=Str::BYTES_MAX => text,
            // An error message may quote a whole request. A shortened message is better than a closed connection.
            _ if field.ends_with("ErrorMessage") => truncated(text),
            length => return Err(self.error(field, Kind::TooLong(length))),
        };
        match flexible {
            true => self.put_unsigned_varint(text.len() as u32 + 1),
            false => self.put_i16(text.len() as i16),
        }
        self.put_slice(text);
        Ok(())
    }

    pub fn null_string(&mut self, flexible: bool) {
        match flexible {
            true => self.put_unsigned_varint(0),
            false => self.put_i16(-1),
        }
    }

    pub fn bytes(
        &mut self,
        field: &'static str,
        bytes: &Bytes,
        flexible: bool,
    ) -> Result<(), EncodeError> {
        self.length(field, bytes.len(), flexible)?;
        self.put_bytes(bytes);
        Ok(())
    }

    /// Writes the length of bytes or of an array.
    #[inline]
    pub fn length(
        &mut self,
        field: &'static str,
        length: usize,
        flexible: bool,
    ) -> Result<(), EncodeError> {
        if length >= i32::MAX as usize {
            return Err(self.error(field, Kind::TooLong(length)));
        }
        match flexible {
            true => self.put_unsigned_varint(length as u32 + 1),
            false => self.put_i32(length as i32),
        }
        Ok(())
    }

    /// Writes null in place of bytes or an array.
    pub fn null_length(&mut self, flexible: bool) {
        match flexible {
            true => self.put_unsigned_varint(0),
            false => self.put_i32(-1),
        }
    }

    /// Writes an array of 32-bit numbers. Kafka has no other long arrays of numbers.
    pub fn put_i32s(&mut self, values: &[i32]) {
        self.tail.reserve(values.len() * 4);
        for value in values {
            self.tail.put_i32(*value);
        }
    }

    /// Creates an encoder for the content of one tagged field, because the size must be written first.
    pub fn begin_tag(&self) -> Encoder {
        let mut inner = Encoder::with_capacity(size_of::<Uuid>());
        inner.enter(self.message, self.version);
        inner
    }

    pub fn end_tag(&mut self, tag: u32, mut content: Encoder) {
        self.put_unsigned_varint(tag);
        self.put_unsigned_varint(content.len() as u32);
        if content.chunks.is_empty() {
            self.tail.put_slice(&content.tail);
            return;
        }
        content.seal();
        for chunk in &content.chunks {
            self.put_bytes(chunk);
        }
    }

    /// Writes unknown tagged fields from index `from` on, up to the tag `next` of a known field. Returns the index of
    /// the first field that was not written.
    pub fn raw_tags(
        &mut self,
        fields: &[RawTaggedField],
        from: usize,
        next: u32,
    ) -> Result<usize, EncodeError> {
        let mut at = from;
        // The unknown fields are in the order in which the peer sent them, so the tag `next` may also come after a higher tag.
        if fields.get(from..).unwrap_or_default().iter().any(|field| field.tag == next) {
            return Err(self.error("unknown tagged fields", Kind::TagTaken(next)));
        }
        while let Some(field) = fields.get(at).filter(|field| field.tag < next) {
            self.put_raw_tag(field);
            at += 1;
        }
        Ok(at)
    }

    /// Writes the unknown tagged fields that come after all known ones.
    #[inline]
    pub fn rest_of_raw_tags(&mut self, fields: &[RawTaggedField], from: usize) {
        for field in fields.get(from..).unwrap_or_default() {
            self.put_raw_tag(field);
        }
    }

    fn put_raw_tag(&mut self, field: &RawTaggedField) {
        self.put_unsigned_varint(field.tag);
        self.put_unsigned_varint(field.data.len() as u32);
        self.put_bytes(&field.data);
    }
}

/// Shortens a text to the maximum length of a protocol string, without splitting a character.
fn truncated(text: &[u8]) -> &[u8] {
    let mut end = Str::BYTES_MAX;
    while end > 0 && text[end] & 0xC0 == 0x80 {
        end -= 1;
    }
    &text[..end]
}
