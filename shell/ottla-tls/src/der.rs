//! Takes ASN.1 values apart and puts them together, without knowing their meaning.

use x509_parser::asn1_rs::{Any, FromBer as _};

pub(crate) const INTEGER: u8 = 0x02;
pub(crate) const OCTETS: u8 = 0x04;
pub(crate) const OID: u8 = 0x06;
pub(crate) const SEQUENCE: u8 = 0x30;
/// The field `[0]` of a sequence.
pub(crate) const FIELD_0: u8 = 0xa0;

#[derive(Clone, Copy)]
pub(crate) struct DerValue<'a> {
    pub(crate) tag: u8,
    pub(crate) content: &'a [u8],
    /// The whole encoded value, including its tag and length.
    pub(crate) whole: &'a [u8],
}

/// The values that follow each other in `bytes`. `None` if one is damaged.
pub(crate) fn values(mut bytes: &[u8]) -> Option<Vec<DerValue<'_>>> {
    let mut values = Vec::new();
    while let Some(&tag) = bytes.first() {
        let (rest, value) = Any::from_ber(bytes).ok()?;
        values.push(DerValue {
            tag,
            content: value.data,
            whole: &bytes[..bytes.len() - rest.len()],
        });
        bytes = rest;
    }
    Some(values)
}

/// The values inside the only value of `bytes`.
pub(crate) fn fields(bytes: &[u8]) -> Option<Vec<DerValue<'_>>> {
    let [only] = values(bytes)?[..] else { return None };
    values(only.content)
}

pub(crate) fn encode(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let digits = content.len().to_be_bytes();
    let digits = &digits[digits.iter().take_while(|digit| **digit == 0).count()..];
    let length = match content.len() {
        short @ 0..0x80 => vec![short as u8],
        _ => [&[0x80 | digits.len() as u8], digits].concat(),
    };
    [&[tag], &length[..], &content].concat()
}
