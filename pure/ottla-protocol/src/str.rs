//! `Str`: a string that shares the memory of the frame it was decoded from. Cloning it copies no text.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;

use bytes::Bytes;
use bytestring::ByteString;

/// UTF-8 text in shared bytes. A decoded `Str` keeps its whole frame in memory: call [`Str::detach`] before storing one
/// for longer than the request.
#[derive(Clone, Default)]
pub struct Str(ByteString);

impl Str {
    /// The maximum number of bytes in a string of the protocol. A longer text can be sent only as an error message, which is
    /// shortened.
    pub const BYTES_MAX: usize = i16::MAX as usize;

    /// Wraps text known at compile time, without an allocation.
    pub const fn from_static(text: &'static str) -> Self {
        Self(ByteString::from_static(text))
    }

    /// Copies `text` into memory of its own.
    pub fn copy_from(text: &str) -> Self {
        Self(ByteString::from(text))
    }

    /// Wraps `bytes` without copying them. Invalid UTF-8 becomes U+FFFD, as in Kafka, so that a client with a wrong encoding gets a
    /// response instead of a closed connection.
    pub fn from_utf8_lossy(bytes: Bytes) -> Self {
        // `try_from` does not return the bytes after a failure. The check for ASCII is the cheaper one, and nearly always suffices.
        if bytes.is_ascii() || std::str::from_utf8(&bytes).is_ok() {
            return Self(ByteString::try_from(bytes).expect("the bytes have just been checked"));
        }
        Self::from(String::from_utf8_lossy(&bytes).into_owned())
    }

    #[inline]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The bytes of the text, in the same shared memory.
    pub fn to_bytes(&self) -> Bytes {
        self.0.as_bytes().clone()
    }

    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }

    /// Copies the text into memory of its own, so that the frame can be released.
    pub fn detach(&self) -> Self {
        Self::copy_from(self)
    }

    pub fn len(&self) -> usize {
        self.as_bytes().len()
    }

    pub fn is_empty(&self) -> bool {
        self.as_bytes().is_empty()
    }
}

impl Deref for Str {
    type Target = str;

    #[inline]
    fn deref(&self) -> &str {
        self.as_str()
    }
}

impl AsRef<str> for Str {
    fn as_ref(&self) -> &str {
        self.as_str()
    }
}

/// Allows lookups with a `&str` in maps with `Str` keys. Hash and order below match those of `str`.
impl Borrow<str> for Str {
    #[inline]
    fn borrow(&self) -> &str {
        self.as_str()
    }
}

impl From<&'static str> for Str {
    fn from(text: &'static str) -> Self {
        Self::from_static(text)
    }
}

impl From<String> for Str {
    fn from(text: String) -> Self {
        Self(ByteString::from(text))
    }
}

impl From<&String> for Str {
    fn from(text: &String) -> Self {
        Self::copy_from(text)
    }
}

impl From<&Str> for Str {
    fn from(text: &Str) -> Self {
        text.clone()
    }
}

impl From<Str> for String {
    fn from(text: Str) -> Self {
        text.as_str().to_owned()
    }
}

impl PartialEq for Str {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        self.as_bytes() == other.as_bytes()
    }
}

impl Eq for Str {}

impl PartialEq<str> for Str {
    fn eq(&self, other: &str) -> bool {
        self.as_bytes() == other.as_bytes()
    }
}

impl PartialEq<&str> for Str {
    fn eq(&self, other: &&str) -> bool {
        self.as_bytes() == other.as_bytes()
    }
}

impl PartialEq<String> for Str {
    fn eq(&self, other: &String) -> bool {
        self.as_bytes() == other.as_bytes()
    }
}

impl PartialOrd for Str {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Str {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        self.as_bytes().cmp(other.as_bytes())
    }
}

impl Hash for Str {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_str().hash(state);
    }
}

impl fmt::Display for Str {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl fmt::Debug for Str {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}
