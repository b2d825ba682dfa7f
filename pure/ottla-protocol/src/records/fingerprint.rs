//! Tells records apart that have had the same offset (ADR 63).
//!
//! After a restore or an unclean election, new records get the offsets of lost ones, in a topic with the same id and perhaps in the
//! same leader epoch. So whatever refers to a record from outside its log must add the record's fingerprint to the offset.

use std::fmt;

use bytes::Bytes;

use super::crc::Crc32c;
use super::record::{Record, RecordRef};
use crate::Str;

/// A checksum of all that a copy of a record preserves: its timestamp, key, value and headers. Receivers and browsers store it, so its
/// definition must never change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordFingerprint(pub u32);

impl RecordFingerprint {
    pub fn new(
        timestamp: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[(Str, Option<Bytes>)],
    ) -> RecordFingerprint {
        let headers =
            headers.iter().flat_map(|(name, value)| [Some(name.as_bytes()), value.as_deref()]);
        Self::of_fields(timestamp, [key, value].into_iter().chain(headers))
    }

    fn of_fields<'a>(
        timestamp: i64,
        fields: impl Iterator<Item = Option<&'a [u8]>>,
    ) -> RecordFingerprint {
        let mut digest = Crc32c::default();
        digest.update(&timestamp.to_be_bytes());
        for field in fields {
            digest.update(&field.map_or(u64::MAX, |bytes| bytes.len() as u64).to_be_bytes());
            digest.update(field.unwrap_or_default());
        }
        RecordFingerprint(digest.finish())
    }
}

impl Record {
    pub fn fingerprint(&self) -> RecordFingerprint {
        RecordFingerprint::new(
            self.timestamp,
            self.key.as_deref(),
            self.value.as_deref(),
            &self.headers,
        )
    }
}

impl RecordRef<'_> {
    pub fn fingerprint(&self) -> RecordFingerprint {
        let headers = self.headers().flat_map(|(name, value)| [Some(name), value]);
        RecordFingerprint::of_fields(
            self.timestamp,
            [self.key, self.value].into_iter().chain(headers),
        )
    }
}

impl fmt::Display for RecordFingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::super::crc32c;
    use super::*;

    #[test]
    fn a_fingerprint_covers_the_time_and_each_field_with_its_length() {
        let number = i64::to_be_bytes;
        let bytes =
            [&number(5)[..], &number(-1), &number(1), b"v", &number(1), b"h", &number(0)].concat();
        let found =
            RecordFingerprint::new(5, None, Some(b"v"), &[("h".into(), Some(Bytes::new()))]);
        assert_eq!(found, RecordFingerprint(crc32c(&bytes)));
    }
}
