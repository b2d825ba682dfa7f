//! An object store: whole objects under names, as in a bucket.
//!
//! A name is a path with `/`. An object appears whole or not at all, and is durable once its call has succeeded. Any call
//! may fail or hang, so callers set time limits. A write that has failed may still take effect, also later.

use std::fmt;
use std::ops::Range;
use std::pin::Pin;

use bytes::Bytes;

mod retries;

pub use retries::{create_once, with_retries, with_time_limit};

/// Smallest part of an upload, except for its last. Some stores also want all other parts to be of one size.
pub const UPLOAD_PART_BYTES_MIN: usize = 5 << 20;

/// A call that is under way.
pub type StoreCall<'a, T> = Pin<Box<dyn Future<Output = Result<T, StoreError>> + Send + 'a>>;

/// An object store, with the objects below one URL. It is used through dynamic dispatch, because boxing a future costs nothing
/// compared to a request.
pub trait Store: Send + Sync + 'static {
    /// The store's URL, for messages. It contains no credentials.
    fn url(&self) -> &str;
    /// Writes an object, and replaces any that has the name.
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> StoreCall<'a, ()>;
    /// Writes an object unless the name is taken. [`StoreFault::Exists`] may be the caller's own earlier attempt.
    fn create<'a>(&'a self, name: &'a str, bytes: Bytes) -> StoreCall<'a, ()>;
    /// Reads a part of an object, or fails with [`StoreFault::Missing`].
    fn get<'a>(&'a self, name: &'a str, part: ObjectPart) -> StoreCall<'a, Bytes>;
    /// The first `limit` objects at any depth below `folder` whose whole names come after `after`, in the order of their
    /// names.
    fn list<'a>(
        &'a self,
        folder: &'a str,
        after: Option<&'a str>,
        limit: usize,
    ) -> StoreCall<'a, Vec<StoredObject>>;
    /// The names of the folders at the top of the store, without a slash and in any order.
    fn list_folders(&self) -> StoreCall<'_, Vec<String>> {
        let error = StoreError::new(StoreFault::Unusable, "this store cannot list its folders");
        Box::pin(std::future::ready(Err(error)))
    }
    /// Deletes objects. A missing one is no error.
    fn delete<'a>(&'a self, names: &'a [String]) -> StoreCall<'a, ()>;
    /// Begins an object that is too large for memory.
    fn begin_upload<'a>(&'a self, name: &'a str) -> StoreCall<'a, Box<dyn StoreUpload>>;
}

/// Calls [`Store::list`], and fails if the returned page does not advance past `after`. So a loop that continues after each page's
/// last name always ends, even with a store or a gateway that ignores `after`.
pub fn list_page<'a>(
    store: &'a dyn Store,
    folder: &'a str,
    after: Option<&'a str>,
    limit: usize,
) -> StoreCall<'a, Vec<StoredObject>> {
    Box::pin(async move {
        let page = store.list(folder, after, limit).await?;
        match (page.first(), after) {
            (Some(first), Some(after)) if first.name.as_str() <= after => Err(StoreError::new(
                StoreFault::Unusable,
                format!(
                    "the store lists {} when it is asked for the names after {after}",
                    first.name
                ),
            )),
            _ => Ok(page),
        }
    })
}

/// An object that is written in parts. A dropped upload may keep its space, so callers abort it.
pub trait StoreUpload: Send {
    /// Adds the next part. Several calls may be under way.
    fn put_part(&mut self, bytes: Bytes) -> StoreCall<'static, ()>;
    /// Makes the object appear, once all parts have succeeded. It replaces any that has the name.
    fn complete(self: Box<Self>) -> StoreCall<'static, ()>;
    /// Drops the parts.
    fn abort(self: Box<Self>) -> StoreCall<'static, ()>;
}

/// The bytes of an object that a read wants. It gets fewer if the object ends first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ObjectPart {
    Whole,
    /// The range must not be empty, and must begin within the object.
    Span(Range<u64>),
    /// This many bytes at the end of the object.
    Tail(u64),
}

impl ObjectPart {
    /// The range in an object of `len` bytes.
    ///
    /// # Errors
    /// If a span is empty or begins after the end of the object.
    pub fn within(&self, len: u64) -> Result<Range<u64>, StoreError> {
        match self {
            ObjectPart::Whole => Ok(0..len),
            ObjectPart::Tail(bytes) => Ok(len.saturating_sub(*bytes)..len),
            ObjectPart::Span(span) if span.start < span.end.min(len) => {
                Ok(span.start..span.end.min(len))
            }
            ObjectPart::Span(span) => Err(StoreError::new(
                StoreFault::Failed,
                format!("the object has {len} bytes, and none of {span:?}"),
            )),
        }
    }
}

/// An entry of a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredObject {
    pub name: String,
    pub bytes: u64,
    /// Time of the write by the store's clock, in milliseconds since 1970.
    pub modified_ms: i64,
}

/// A failed call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreError {
    pub fault: StoreFault,
    /// The cause, without any secret.
    pub text: String,
}

/// The kinds of failure that callers tell apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoreFault {
    /// The store says that it has no such object.
    Missing,
    /// The name is taken.
    Exists,
    /// The credentials are wrong or lack a permission.
    Denied,
    /// The bucket is missing, or the store cannot serve at all. A retry does not help.
    Unusable,
    /// A retry may help.
    Failed,
}

impl StoreError {
    pub fn new(fault: StoreFault, text: impl Into<String>) -> StoreError {
        StoreError { fault, text: text.into() }
    }
}

impl fmt::Display for StoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for StoreError {}
