//! Avro's object container file, with one block and without compression.
//!
//! The sync marker holds a checksum of the block. Avro has none, and a damaged name in a manifest would make a live file look unused.

use ottla_protocol::records::crc32c;
use ottla_schema::framing::{put_zigzag, take_zigzag};

use crate::pending::take_field;

pub(crate) fn encode(
    schema: &str,
    properties: &[(&str, &str)],
    count: usize,
    block: &[u8],
) -> Vec<u8> {
    let mut out = MAGIC.to_vec();
    put_zigzag(&mut out, 2 + properties.len() as i64);
    for (key, value) in [("avro.schema", schema), ("avro.codec", "null")].iter().chain(properties) {
        put_bytes(&mut out, key.as_bytes());
        put_bytes(&mut out, value.as_bytes());
    }
    put_zigzag(&mut out, 0);
    let marker = sync_marker(block);
    out.extend_from_slice(&marker);
    if count > 0 {
        put_zigzag(&mut out, count as i64);
        put_bytes(&mut out, block);
        out.extend_from_slice(&marker);
    }
    out
}

/// `None` if the file is damaged, or another program has written it. `take` must consume at least one byte.
pub(crate) fn decode<T>(file: &[u8], take: impl Fn(&mut &[u8]) -> Option<T>) -> Option<Vec<T>> {
    let mut rest = file.strip_prefix(MAGIC)?;
    take_array(&mut rest, |rest| take_field(rest).and(take_field(rest)).map(drop))?;
    let marker = rest.split_off(..16)?;
    let count = take_zigzag(&mut rest).unwrap_or(0);
    let mut block = take_field(&mut rest).unwrap_or_default();
    if marker != sync_marker(block) || count > 0 && rest != marker {
        return None;
    }
    let items = (0..count).map(|_| take(&mut block)).collect();
    block.is_empty().then_some(items)?
}

/// The Avro schema of a file that [`encode`] has written.
pub(crate) fn schema_of(file: &[u8]) -> Option<&[u8]> {
    let mut rest = file.strip_prefix(MAGIC)?;
    take_zigzag(&mut rest)?;
    take_field(&mut rest).and(take_field(&mut rest))
}

pub(crate) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_zigzag(out, bytes.len() as i64);
    out.extend_from_slice(bytes);
}

pub(crate) fn put_longs(out: &mut Vec<u8>, numbers: &[i64]) {
    numbers.iter().for_each(|number| put_zigzag(out, *number));
}

pub(crate) fn take_longs<const N: usize>(rest: &mut &[u8]) -> Option<[i64; N]> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        *number = take_zigzag(rest)?;
    }
    Some(numbers)
}

/// Takes an array or a map that has at most one block.
fn take_array(rest: &mut &[u8], take: impl Fn(&mut &[u8]) -> Option<()>) -> Option<()> {
    let count = take_zigzag(rest)?;
    (0..count).try_for_each(|_| take(rest))?;
    (count == 0 || take_zigzag(rest)? == 0).then_some(())
}

/// Skips an optional array of pairs, whose first part is an int.
pub(crate) fn skip_pairs(
    rest: &mut &[u8],
    skip_value: impl Fn(&mut &[u8]) -> Option<()>,
) -> Option<()> {
    take_zigzag(rest)?;
    take_array(rest, |rest| take_zigzag(rest).and(skip_value(rest)))
}

fn sync_marker(block: &[u8]) -> Vec<u8> {
    [&b"\xffottla.lake\xff"[..], &crc32c(block).to_be_bytes()].concat()
}

const MAGIC: &[u8] = b"Obj\x01";
