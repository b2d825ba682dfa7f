//! Reads and writes the content of Ottla's own tagged fields, for the code that is generated from `schema/ottla.fields`.
//!
//! A field that cannot be read is treated as absent, and never makes its message invalid. Any client may use the same tag for
//! something else, and Kafka skips such a field, so otherwise that client's requests would fail only with Ottla.

use bytes::{Buf, Bytes};

use crate::decoder::RawTaggedField;
use crate::encoder::Encoder;
use crate::str::Str;
use crate::uuid::Uuid;

/// A value inside one of Ottla's tagged fields. Each value takes at least one byte, so a list never has more entries than its field
/// has bytes.
pub(crate) trait FieldContent: Sized {
    fn put(&self, out: &mut Encoder);
    /// Takes the value off the front of `rest`. `None` if it is cut off.
    fn take(rest: &mut &[u8]) -> Option<Self>;
}

/// The content of the first field with this tag.
#[inline]
pub(crate) fn find(fields: &[RawTaggedField], tag: u32) -> Option<&[u8]> {
    fields.iter().find(|field| field.tag == tag).map(|field| &field.data[..])
}

pub(crate) fn field<T: FieldContent>(tag: u32, entries: &[T]) -> RawTaggedField {
    let mut out = Encoder::new();
    put_all(entries, &mut out);
    RawTaggedField { tag, data: out.into_bytes() }
}

/// Writes tag, size and content into a message.
pub(crate) fn write<T: FieldContent>(tag: u32, entries: &[T], message: &mut Encoder) {
    let mut out = message.begin_tag();
    put_all(entries, &mut out);
    message.end_tag(tag, out);
}

fn put_all<T: FieldContent>(entries: &[T], out: &mut Encoder) {
    entries.iter().for_each(|entry| entry.put(out));
}

/// Writes `true` before each entry, and `false` after the last.
pub(crate) fn put_marked<T: FieldContent>(entries: &[T], out: &mut Encoder) {
    for entry in entries {
        out.put_bool(true);
        entry.put(out);
    }
    out.put_bool(false);
}

pub(crate) fn take_marked<T: FieldContent>(rest: &mut &[u8]) -> Option<Vec<T>> {
    let mut entries = Vec::new();
    while bool::take(rest)? {
        entries.push(T::take(rest)?);
    }
    Some(entries)
}

/// Builds a tagged field with one line of tab-separated texts for each entry. Control characters become spaces, so that a text
/// cannot end its column or its line.
pub(crate) fn lines_field<'a, const N: usize>(
    tag: u32,
    entries: impl Iterator<Item = [&'a str; N]>,
) -> RawTaggedField {
    let plain = |text: &str| text.replace(char::is_control, " ");
    let lines: String = entries.map(|texts| texts.map(plain).join("\t") + "\n").collect();
    RawTaggedField { tag, data: lines.into() }
}

/// Skips lines with too few columns.
pub(crate) fn take_lines<const N: usize>(content: &[u8]) -> Vec<[String; N]> {
    let columns = |line: &str| Vec::from_iter(line.splitn(N, '\t').map(str::to_owned)).try_into();
    String::from_utf8_lossy(content).lines().flat_map(columns).collect()
}

macro_rules! numbers {
    ($($type:ty),*) => {
        $(impl FieldContent for $type {
            fn put(&self, out: &mut Encoder) {
                out.put_slice(&self.to_be_bytes());
            }

            fn take(rest: &mut &[u8]) -> Option<Self> {
                rest.split_off(..size_of::<Self>())?.try_into().ok().map(Self::from_be_bytes)
            }
        })*
    };
}

numbers!(i8, i16, i32, i64, u32, u64);

impl FieldContent for bool {
    fn put(&self, out: &mut Encoder) {
        out.put_bool(*self);
    }

    fn take(rest: &mut &[u8]) -> Option<Self> {
        Some(i8::take(rest)? != 0)
    }
}

impl FieldContent for Uuid {
    fn put(&self, out: &mut Encoder) {
        out.put_uuid(*self);
    }

    fn take(rest: &mut &[u8]) -> Option<Self> {
        rest.try_get_u128().ok().map(Uuid::from_u128)
    }
}

/// Encodes the type `text` of `schema/ottla.fields`.
impl FieldContent for String {
    fn put(&self, out: &mut Encoder) {
        out.put_u32(self.len() as u32);
        out.put_slice(self.as_bytes());
    }

    fn take(rest: &mut &[u8]) -> Option<Self> {
        let length = u32::take(rest)? as usize;
        Some(String::from_utf8_lossy(rest.split_off(..length)?).into_owned())
    }
}

/// Encodes the type `string` of `schema/ottla.fields`, which is Kafka's compact string.
impl FieldContent for Str {
    fn put(&self, out: &mut Encoder) {
        out.put_unsigned_varint(self.len() as u32 + 1);
        out.put_slice(self.as_bytes());
    }

    fn take(rest: &mut &[u8]) -> Option<Self> {
        // The length is a varint, and three bytes are enough for the longest string.
        let last = rest.iter().take(3).position(|byte| *byte < 0x80)?;
        let groups = rest.split_off(..=last)?.iter().rev();
        let number = groups.fold(0, |high, byte| (high << 7) | usize::from(byte & 0x7f));
        let bytes = rest.split_off(..number.checked_sub(1)?)?;
        let text = Str::from_utf8_lossy(Bytes::copy_from_slice(bytes));
        (text.len() <= Str::BYTES_MAX).then_some(text)
    }
}

impl<T: FieldContent + Copy + Default, const N: usize> FieldContent for [T; N] {
    fn put(&self, out: &mut Encoder) {
        put_all(self, out);
    }

    fn take(rest: &mut &[u8]) -> Option<Self> {
        let mut entries = [T::default(); N];
        for entry in &mut entries {
            *entry = T::take(rest)?;
        }
        Some(entries)
    }
}

/// A list has no count: its entries continue to the end of the tagged field.
impl<T: FieldContent> FieldContent for Vec<T> {
    fn put(&self, out: &mut Encoder) {
        put_all(self, out);
    }

    fn take(rest: &mut &[u8]) -> Option<Self> {
        let mut entries = Vec::new();
        while !rest.is_empty() {
            entries.push(T::take(rest)?);
        }
        Some(entries)
    }
}
