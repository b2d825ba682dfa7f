//! Reads one frame. No length decides an allocation by itself: every count is checked against the remaining bytes,
//! Kafka's own limits and a memory budget for the whole frame.

use std::ops::RangeInclusive;

use bytes::{Buf, Bytes};

use crate::decode_error::{DecodeError, DecodeErrorKind as Kind};
use crate::str::Str;
use crate::uuid::Uuid;

/// The maximum number of elements in one array.
pub(crate) const ARRAY_ELEMENTS_MAX: usize = 1_000_000;
/// The maximum number of tagged fields in one structure.
pub(crate) const TAGS_MAX: usize = 10_000;
/// The maximum number of array elements for which memory is allocated before the first one is read.
const INITIAL_CAPACITY_MAX: usize = 1_000;
/// Bytes of memory that the decoded values of any frame may take, even of a short one.
const BUDGET_FLOOR: usize = 16 << 20;
/// Additional bytes of memory for each byte of the frame.
const BUDGET_PER_BYTE: usize = 16;

/// A tagged field that this version of Ottla does not know. It is kept, so that it can be passed on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RawTaggedField {
    pub tag: u32,
    pub data: Bytes,
}

#[derive(Debug)]
pub struct Decoder {
    frame: Bytes,
    at: usize,
    /// The end of the readable bytes, which is the end of the frame, or of the tagged field that is being read.
    end: usize,
    budget: usize,
    message: &'static str,
    version: i16,
}

/// Position of a tagged field, and the end of the structure around it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TagSpan {
    pub(crate) tag: u32,
    start: usize,
    outer_end: usize,
}

impl Decoder {
    pub fn new(frame: Bytes) -> Self {
        let budget = BUDGET_FLOOR.saturating_add(frame.len().saturating_mul(BUDGET_PER_BYTE));
        Self::with_budget(frame, budget)
    }

    /// `budget` limits the memory of decoded arrays in bytes. Slices of the frame do not count.
    pub fn with_budget(frame: Bytes, budget: usize) -> Self {
        let end = frame.len();
        Self { frame, at: 0, end, budget, message: "frame", version: 0 }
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
    ) -> Result<(), DecodeError> {
        self.enter(message, version);
        if versions.contains(&version) {
            return Ok(());
        }
        Err(self.error("version", Kind::UnsupportedVersion))
    }

    pub fn remaining(&self) -> usize {
        self.end - self.at
    }

    /// Goes back to the first byte of the frame.
    pub fn restart(&mut self) {
        self.at = 0;
    }

    /// The bytes that have not been read yet, as a slice of the frame.
    pub fn rest(&self) -> Bytes {
        self.frame.slice(self.at..self.end)
    }

    /// Like [`Decoder::rest`], without another reference to the frame.
    pub fn into_rest(mut self) -> Bytes {
        self.frame.truncate(self.end);
        self.frame.advance(self.at);
        self.frame
    }

    /// Checks that all bytes were read.
    pub fn finish(&self) -> Result<(), DecodeError> {
        match self.remaining() {
            0 => Ok(()),
            left => Err(self.error("end", Kind::TrailingBytes(left))),
        }
    }

    #[cold]
    pub fn error(&self, field: &'static str, kind: Kind) -> DecodeError {
        DecodeError::new(self.message, self.version, field, kind)
    }

    fn take<const N: usize>(&mut self, field: &'static str) -> Result<[u8; N], DecodeError> {
        match self.frame[self.at..self.end].first_chunk::<N>() {
            Some(chunk) => {
                self.at += N;
                Ok(*chunk)
            }
            None => Err(self.truncated(field, N)),
        }
    }

    #[cold]
    fn truncated(&self, field: &'static str, needed: usize) -> DecodeError {
        self.error(field, Kind::Truncated { needed, remaining: self.remaining() })
    }

    pub fn bool(&mut self, field: &'static str) -> Result<bool, DecodeError> {
        Ok(self.take::<1>(field)?[0] != 0)
    }

    pub fn i8(&mut self, field: &'static str) -> Result<i8, DecodeError> {
        Ok(i8::from_be_bytes(self.take(field)?))
    }

    pub fn i16(&mut self, field: &'static str) -> Result<i16, DecodeError> {
        Ok(i16::from_be_bytes(self.take(field)?))
    }

    pub fn u16(&mut self, field: &'static str) -> Result<u16, DecodeError> {
        Ok(u16::from_be_bytes(self.take(field)?))
    }

    pub fn i32(&mut self, field: &'static str) -> Result<i32, DecodeError> {
        Ok(i32::from_be_bytes(self.take(field)?))
    }

    pub fn u32(&mut self, field: &'static str) -> Result<u32, DecodeError> {
        Ok(u32::from_be_bytes(self.take(field)?))
    }

    pub fn i64(&mut self, field: &'static str) -> Result<i64, DecodeError> {
        Ok(i64::from_be_bytes(self.take(field)?))
    }

    pub fn f64(&mut self, field: &'static str) -> Result<f64, DecodeError> {
        Ok(f64::from_be_bytes(self.take(field)?))
    }

    pub fn uuid(&mut self, field: &'static str) -> Result<Uuid, DecodeError> {
        Ok(Uuid(self.take(field)?))
    }

    /// Reads a base-128 number: least significant group first, at most five bytes.
    #[inline]
    pub fn unsigned_varint(&mut self, field: &'static str) -> Result<u32, DecodeError> {
        match self.frame[self.at..self.end].first() {
            // Most numbers take one byte.
            Some(byte) if *byte < 0x80 => {
                self.at += 1;
                Ok(u32::from(*byte))
            }
            _ => self.long_varint(field),
        }
    }

    fn long_varint(&mut self, field: &'static str) -> Result<u32, DecodeError> {
        let mut value = 0u32;
        for shift in [0, 7, 14, 21, 28] {
            let byte = self.take::<1>(field)?[0];
            value |= u32::from(byte & 0x7f).wrapping_shl(shift);
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(self.error(field, Kind::InvalidVarint))
    }

    /// Returns the next `length` bytes. They share the frame's memory.
    pub fn slice(&mut self, field: &'static str, length: usize) -> Result<Bytes, DecodeError> {
        if length > self.remaining() {
            return Err(self.truncated(field, length));
        }
        let slice = self.frame.slice(self.at..self.at + length);
        self.at += length;
        Ok(slice)
    }

    pub fn string(&mut self, field: &'static str, flexible: bool) -> Result<Str, DecodeError> {
        match self.nullable_string(field, flexible)? {
            Some(text) => Ok(text),
            None => Err(self.error(field, Kind::UnexpectedNull)),
        }
    }

    pub fn nullable_string(
        &mut self,
        field: &'static str,
        flexible: bool,
    ) -> Result<Option<Str>, DecodeError> {
        let length = if flexible {
            i64::from(self.unsigned_varint(field)? as i32) - 1
        } else {
            i64::from(self.i16(field)?)
        };
        match length {
            -1 => Ok(None),
            0..=0x7fff => Ok(Some(self.text(field, length as usize)?)),
            _ if !flexible && length < 0 => Ok(None),
            _ => Err(self.error(field, Kind::InvalidLength(length))),
        }
    }

    /// Reads UTF-8 text. Each invalid byte is replaced by U+FFFD, which takes three bytes. The result must still fit into a
    /// protocol string, because responses and records repeat it.
    fn text(&mut self, field: &'static str, length: usize) -> Result<Str, DecodeError> {
        let text = Str::from_utf8_lossy(self.slice(field, length)?);
        match text.len() {
            0..=Str::BYTES_MAX => Ok(text),
            length => Err(self.error(field, Kind::InvalidLength(length as i64))),
        }
    }

    pub fn bytes(&mut self, field: &'static str, flexible: bool) -> Result<Bytes, DecodeError> {
        match self.nullable_bytes(field, flexible)? {
            Some(bytes) => Ok(bytes),
            None => Err(self.error(field, Kind::UnexpectedNull)),
        }
    }

    pub fn nullable_bytes(
        &mut self,
        field: &'static str,
        flexible: bool,
    ) -> Result<Option<Bytes>, DecodeError> {
        match self.length(field, flexible)? {
            None => Ok(None),
            Some(length) => Ok(Some(self.slice(field, length)?)),
        }
    }

    /// Reads a length: four bytes, or a varint that is one larger than the length. `None` means null.
    #[inline]
    fn length(
        &mut self,
        field: &'static str,
        flexible: bool,
    ) -> Result<Option<usize>, DecodeError> {
        let length = if flexible {
            i64::from(self.unsigned_varint(field)? as i32) - 1
        } else {
            i64::from(self.i32(field)?)
        };
        match length {
            0.. => Ok(Some(length as usize)),
            -1 => Ok(None),
            _ if !flexible => Ok(None),
            _ => Err(self.error(field, Kind::InvalidLength(length))),
        }
    }

    /// Reads an array whose elements take at least `least` bytes each. `read` is a function pointer, so that all arrays
    /// with the same element type share one copy of this loop.
    pub(crate) fn array<T>(
        &mut self,
        field: &'static str,
        flexible: bool,
        least: usize,
        read: fn(&mut Decoder, i16) -> Result<T, DecodeError>,
        version: i16,
    ) -> Result<Vec<T>, DecodeError> {
        match self.nullable_array(field, flexible, least, read, version)? {
            Some(elements) => Ok(elements),
            None => Err(self.error(field, Kind::UnexpectedNull)),
        }
    }

    pub(crate) fn nullable_array<T>(
        &mut self,
        field: &'static str,
        flexible: bool,
        least: usize,
        read: fn(&mut Decoder, i16) -> Result<T, DecodeError>,
        version: i16,
    ) -> Result<Option<Vec<T>>, DecodeError> {
        let Some(length) = self.length(field, flexible)? else { return Ok(None) };
        self.admit(field, length, least, size_of::<T>())?;
        let mut elements = Vec::with_capacity(length.min(INITIAL_CAPACITY_MAX));
        for _ in 0..length {
            elements.push(read(self, version)?);
        }
        Ok(Some(elements))
    }

    /// Checks an array of `length` elements against all limits.
    fn admit(
        &mut self,
        field: &'static str,
        length: usize,
        least: usize,
        size: usize,
    ) -> Result<(), DecodeError> {
        if length > ARRAY_ELEMENTS_MAX {
            return Err(self.error(field, Kind::TooManyElements(length)));
        }
        if length.saturating_mul(least) > self.remaining() {
            return Err(self.truncated(field, length.saturating_mul(least)));
        }
        self.charge(field, length.saturating_mul(size))
    }

    fn charge(&mut self, field: &'static str, memory: usize) -> Result<(), DecodeError> {
        match self.budget.checked_sub(memory) {
            Some(left) => {
                self.budget = left;
                Ok(())
            }
            None => Err(self.error(field, Kind::BudgetExceeded)),
        }
    }

    /// Reads the marker before a structure that may be null.
    pub(crate) fn present(&mut self, field: &'static str) -> Result<bool, DecodeError> {
        Ok(self.i8(field)? >= 0)
    }

    /// Reads the marker before a tagged structure that may be null. Kafka writes null here as a single 0 byte.
    pub(crate) fn tag_present(&mut self, field: &'static str) -> Result<bool, DecodeError> {
        let present = self.present(field)?;
        Ok(present && self.remaining() > 0)
    }

    #[inline]
    pub(crate) fn tag_count(&mut self) -> Result<usize, DecodeError> {
        let count = self.unsigned_varint("tagged fields")? as usize;
        if count > TAGS_MAX {
            return Err(self.error("tagged fields", Kind::TooManyTags(count)));
        }
        Ok(count)
    }

    /// Begins a tagged field. Until [`Decoder::end_tag`], only its bytes can be read.
    pub(crate) fn tag(&mut self) -> Result<TagSpan, DecodeError> {
        let tag = self.unsigned_varint("tag")?;
        let size = self.unsigned_varint("tag size")? as usize;
        if size > self.remaining() {
            return Err(self.truncated("tagged field", size));
        }
        let span = TagSpan { tag, start: self.at, outer_end: self.end };
        self.end = self.at + size;
        Ok(span)
    }

    pub(crate) fn end_tag(&mut self, span: TagSpan) -> Result<(), DecodeError> {
        if self.at != self.end {
            let announced = self.end - span.start;
            let used = self.at - span.start;
            return Err(self.error("tagged field", Kind::TagSize { announced, used }));
        }
        self.end = span.outer_end;
        Ok(())
    }

    /// Keeps the current tagged field without decoding it.
    pub(crate) fn raw_tag(
        &mut self,
        span: TagSpan,
        kept: &mut Vec<RawTaggedField>,
    ) -> Result<(), DecodeError> {
        self.charge("tagged field", size_of::<RawTaggedField>())?;
        let length = self.remaining();
        kept.push(RawTaggedField { tag: span.tag, data: self.slice("tagged field", length)? });
        Ok(())
    }

    /// Reads the tagged fields of a structure that has no known ones.
    #[inline]
    pub(crate) fn unknown_tags(&mut self) -> Result<Vec<RawTaggedField>, DecodeError> {
        // Nearly every structure has no tagged fields, so that case has a fast path.
        if self.at < self.end && self.frame.get(self.at) == Some(&0) {
            self.at += 1;
            return Ok(Vec::new());
        }
        self.raw_tags()
    }

    #[cold]
    fn raw_tags(&mut self) -> Result<Vec<RawTaggedField>, DecodeError> {
        let mut kept = Vec::new();
        for _ in 0..self.tag_count()? {
            let span = self.tag()?;
            self.raw_tag(span, &mut kept)?;
            self.end_tag(span)?;
        }
        Ok(kept)
    }
}

/// Functions that read one element, with the signature that [`Decoder::array`] needs.
pub(crate) mod element {
    use super::{DecodeError, Decoder, Str, Uuid};

    macro_rules! elements {
        ($($name:ident: $type:ty = $call:ident $args:tt;)*) => {
            $(pub(crate) fn $name(d: &mut Decoder, _: i16) -> Result<$type, DecodeError> {
                d.$call $args
            })*
        };
    }

    elements! {
        i8: i8 = i8("element");
        i16: i16 = i16("element");
        i32: i32 = i32("element");
        i64: i64 = i64("element");
        uuid: Uuid = uuid("element");
        string: Str = string("element", false);
        compact_string: Str = string("element", true);
    }
}
