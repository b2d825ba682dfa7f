//! Confluent's framing, which ties a payload to its schema: a prefix with the id, or a record header with the guid.

use crate::error::PayloadError;
use crate::format::SchemaFormat;
use crate::limits::MAX_PAYLOAD_DEPTH;

/// Record header with the guid of the key's schema.
pub const KEY_HEADER: &str = "__key_schema_id";
/// Record header with the guid of the value's schema.
pub const VALUE_HEADER: &str = "__value_schema_id";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RecordPart {
    Key,
    Value,
}

impl RecordPart {
    pub fn name(self) -> &'static str {
        match self {
            RecordPart::Key => "key",
            RecordPart::Value => "value",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SchemaIdentifier {
    Id(i32),
    Guid([u8; 16]),
}

/// A key or a value that seems to name a schema.
#[derive(Clone, Copy)]
pub struct FramedPayload<'a> {
    pub identifier: SchemaIdentifier,
    /// The bytes after the id or the guid.
    rest: &'a [u8],
    whole: &'a [u8],
}

/// Like [`unframe_any_id`], for a reader that has to guess. Each small Java long would look as if it had the id 0.
#[inline(always)]
pub fn unframe<'a>(
    part: RecordPart,
    bytes: &'a [u8],
    headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
) -> Option<FramedPayload<'a>> {
    unframe_any_id(part, bytes, headers)
        .filter(|framed| !matches!(framed.identifier, SchemaIdentifier::Id(..=0)))
}

/// Finds the schema that the `bytes` of a key or value name. The record's last header for this part goes before a prefix.
#[inline(always)]
pub fn unframe_any_id<'a>(
    part: RecordPart,
    bytes: &'a [u8],
    headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
) -> Option<FramedPayload<'a>> {
    let name = if part == RecordPart::Key { KEY_HEADER } else { VALUE_HEADER };
    let header = headers.filter(|(own, _)| *own == name.as_bytes()).last();
    let (identifier, rest) =
        match (header.and_then(|(_, value)| header_guid(value?)), schema_id(bytes)) {
            (Some((guid, rest)), _) => (SchemaIdentifier::Guid(guid), rest),
            (None, Some((id, rest))) => (SchemaIdentifier::Id(id), rest),
            _ => return None,
        };
    Some(FramedPayload { identifier, rest, whole: bytes })
}

impl<'a> FramedPayload<'a> {
    /// Returns Protobuf's message path, and the payload.
    #[inline]
    pub fn split(&self, format: SchemaFormat) -> Result<(Vec<i32>, &'a [u8]), PayloadError> {
        let (path, rest) = message_path(format, self.rest)?;
        Ok((
            path,
            if matches!(self.identifier, SchemaIdentifier::Id(_)) { rest } else { self.whole },
        ))
    }
}

/// Splits a zero byte and four bytes of id from the rest. Other data can look like this too: an id proves nothing until
/// the registry knows it.
#[inline]
pub fn schema_id(bytes: &[u8]) -> Option<(i32, &[u8])> {
    let (id, rest) = bytes.strip_prefix(&[0])?.split_first_chunk()?;
    Some((i32::from_be_bytes(*id), rest))
}

/// Splits a header's value into the guid and the rest, which is the message path for Protobuf.
pub fn header_guid(header: &[u8]) -> Option<([u8; 16], &[u8])> {
    let (guid, rest) = header.strip_prefix(&[1])?.split_first_chunk()?;
    Some((*guid, rest))
}

/// Splits Protobuf's message path from the bytes after an id or a guid. The other formats have an empty path.
#[inline]
pub fn message_path(
    format: SchemaFormat,
    mut rest: &[u8],
) -> Result<(Vec<i32>, &[u8]), PayloadError> {
    if format != SchemaFormat::Protobuf {
        return Ok((Vec::new(), rest));
    }
    let mut next = || {
        let number = take_zigzag(&mut rest)
            .and_then(|number| i32::try_from(number).ok())
            .filter(|number| *number >= 0);
        number.ok_or_else(|| {
            PayloadError::new(
                "no valid message path follows the schema's id: use a Protobuf serializer",
            )
        })
    };
    let path = match next()? as usize {
        0 => vec![0],
        count if count <= MAX_PAYLOAD_DEPTH => {
            (0..count).map(|_| next()).collect::<Result<_, _>>()?
        }
        count => {
            return Err(PayloadError::new(format_args!(
                "the message path has {count} levels, over {MAX_PAYLOAD_DEPTH}"
            )));
        }
    };
    Ok((path, rest))
}

/// Puts the prefix before a payload. An empty path means Protobuf's first message.
pub fn frame(id: i32, format: SchemaFormat, path: &[i32], payload: &[u8]) -> Vec<u8> {
    let mut framed = Vec::with_capacity(payload.len() + 6 + path.len());
    framed.push(0);
    framed.extend_from_slice(&id.to_be_bytes());
    if format == SchemaFormat::Protobuf {
        let path = if path == [0] { &[] } else { path };
        put_zigzag(&mut framed, path.len() as i64);
        path.iter().for_each(|index| put_zigzag(&mut framed, i64::from(*index)));
    }
    framed.extend_from_slice(payload);
    framed
}

/// Takes a number of at most 64 bits in groups of seven.
#[inline]
pub(crate) fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for (index, byte) in bytes.iter().enumerate().take(10) {
        number |= u64::from(byte & 0x7f) << (7 * index);
        if *byte < 0x80 {
            *bytes = &bytes[index + 1..];
            return (index < 9 || *byte < 2).then_some(number);
        }
    }
    None
}

/// Takes one of Avro's ints or longs.
#[inline]
pub fn take_zigzag(bytes: &mut &[u8]) -> Option<i64> {
    take_varint(bytes).map(|number| (number >> 1) as i64 ^ -((number & 1) as i64))
}

#[inline]
pub fn put_zigzag(out: &mut Vec<u8>, number: i64) {
    let mut rest = ((number << 1) ^ (number >> 63)) as u64;
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}
