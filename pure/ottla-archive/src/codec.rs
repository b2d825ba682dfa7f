//! Encodes and decodes the fields of a backup's objects. Every number is an int64, and lists and byte strings have a length prefix.

use std::fmt;

use bytes::{Buf, Bytes};
use ottla_protocol::records::{BatchError, crc32c};
use ottla_protocol::{DecodeError, Str, Uuid};

/// The reason why stored bytes cannot be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ArchiveDamage(pub String);

pub(crate) type Readable<T> = Result<T, ArchiveDamage>;

#[derive(Default)]
pub(crate) struct FieldWriter(pub(crate) Vec<u8>);

pub(crate) struct FieldReader(pub(crate) Bytes);

impl FieldWriter {
    pub(crate) fn numbers(&mut self, numbers: &[i64]) {
        numbers.iter().for_each(|number| self.0.extend(number.to_be_bytes()));
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        self.numbers(&[bytes.len() as i64]);
        self.0.extend_from_slice(bytes);
    }

    pub(crate) fn id(&mut self, id: Uuid) {
        self.0.extend(id.0);
    }

    pub(crate) fn list<T>(&mut self, items: &[T], put: impl Fn(&mut Self, &T)) {
        self.numbers(&[items.len() as i64]);
        items.iter().for_each(|item| put(self, item));
    }

    /// Appends the CRC of all that is written.
    pub(crate) fn checksum(&mut self) {
        self.0.extend(crc32c(&self.0).to_be_bytes());
    }
}

impl FieldReader {
    /// Verifies the CRC at the end of `bytes`, and returns a reader for the fields before it.
    pub(crate) fn checked(mut bytes: Bytes) -> Readable<FieldReader> {
        let covered = bytes.split_to(bytes.len().saturating_sub(4));
        match bytes.try_get_u32() == Ok(crc32c(&covered)) {
            true => Ok(FieldReader(covered)),
            false => Err(damage("its CRC is wrong")),
        }
    }

    pub(crate) fn number<T: TryFrom<i64>>(&mut self) -> Readable<T> {
        let number = self.0.try_get_i64().map_err(|_| damage(CUT))?;
        T::try_from(number).map_err(|_| damage(format!("the number {number} is out of range")))
    }

    /// Reads a number for which -1 stands for none.
    pub(crate) fn optional(&mut self) -> Readable<Option<u32>> {
        Ok(u32::try_from(self.number::<i64>()?).ok())
    }

    pub(crate) fn flag(&mut self) -> Readable<bool> {
        Ok(self.number::<i64>()? != 0)
    }

    pub(crate) fn take(&mut self, len: usize) -> Readable<Bytes> {
        if len > self.0.len() { Err(damage(CUT)) } else { Ok(self.0.split_to(len)) }
    }

    pub(crate) fn bytes(&mut self) -> Readable<Bytes> {
        let len = self.number()?;
        self.take(len)
    }

    pub(crate) fn text(&mut self) -> Readable<Str> {
        Ok(Str::from_utf8_lossy(self.bytes()?).detach())
    }

    pub(crate) fn id(&mut self) -> Readable<Uuid> {
        Ok(Uuid::from_u128(self.0.try_get_u128().map_err(|_| damage(CUT))?))
    }

    pub(crate) fn list<T>(&mut self, read: impl Fn(&mut Self) -> Readable<T>) -> Readable<Vec<T>> {
        let mut items = Vec::new();
        for _ in 0..self.number::<usize>()? {
            items.push(read(self)?);
        }
        Ok(items)
    }
}

/// Checks the four letters and the version with which a format begins.
pub(crate) fn check_format(found: &[u8], own: &[u8; 6]) -> Readable<()> {
    match found.get(..own.len()) {
        Some(found) if found == own => Ok(()),
        Some(found) if found[..4] == own[..4] => Err(damage(format!(
            "it has version {} of its format; use a newer release of Ottla",
            u16::from_be_bytes([found[4], found[5]])
        ))),
        _ => Err(damage("it is cut off, or no object of a backup")),
    }
}

pub(crate) fn damage(text: impl Into<String>) -> ArchiveDamage {
    ArchiveDamage(text.into())
}

impl From<BatchError> for ArchiveDamage {
    fn from(error: BatchError) -> ArchiveDamage {
        damage(error.to_string())
    }
}

impl From<DecodeError> for ArchiveDamage {
    fn from(error: DecodeError) -> ArchiveDamage {
        damage(error.to_string())
    }
}

impl fmt::Display for ArchiveDamage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for ArchiveDamage {}

const CUT: &str = "it ends within a field";
