//! A prefix in a cloud's bucket as a [`Store`].

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use object_store::path::Path;
use object_store::{
    GetOptions, GetRange, MultipartUpload, ObjectStore, ObjectStoreExt as _, PutMode,
};
use ottla_env::store::{
    ObjectPart, Store, StoreCall, StoreError, StoreFault, StoreUpload, StoredObject,
};

use crate::failure::{FailureWords, asks_for_checksum};

pub(crate) struct CloudBucket {
    pub(crate) url: String,
    pub(crate) clients: BucketClients,
    /// Clients that send a checksum with each write, if the cloud has that choice. Some servers of S3 reject a checksum, so they are
    /// used only once the store has asked for one.
    pub(crate) checksum_clients: Option<BucketClients>,
    pub(crate) needs_checksums: Arc<AtomicBool>,
    /// The prefix of all object names. It is empty, or ends with a slash.
    pub(crate) prefix: String,
    pub(crate) words: FailureWords,
    /// Whether the store can read the end of an object without knowing its size. Azure cannot.
    pub(crate) reads_tails: bool,
}

pub(crate) struct BucketClients {
    pub(crate) objects: Arc<dyn ObjectStore>,
    /// A client for the same bucket that retries for longer, for multipart uploads.
    pub(crate) uploads: Arc<dyn ObjectStore>,
}

impl CloudBucket {
    fn writers(&self) -> &BucketClients {
        match &self.checksum_clients {
            Some(clients) if self.needs_checksums.load(Ordering::Relaxed) => clients,
            _ => &self.clients,
        }
    }

    fn path(&self, name: &str) -> Result<Path, StoreError> {
        Path::parse(format!("{}{name}", self.prefix))
            .map_err(|error| StoreError::new(StoreFault::Unusable, error.to_string()))
    }

    fn write<'a>(&'a self, name: &'a str, bytes: Bytes, mode: PutMode) -> StoreCall<'a, ()> {
        Box::pin(async move {
            let path = self.path(name)?;
            let put = async || {
                let objects = &self.writers().objects;
                objects.put_opts(&path, bytes.clone().into(), mode.clone().into()).await
            };
            let mut written = put().await;
            if written.as_ref().is_err_and(asks_for_checksum) {
                self.needs_checksums.store(true, Ordering::Relaxed);
                written = put().await;
            }
            written.map(drop).map_err(|error| {
                let mut failure = self.words.of(&error);
                // Any other write gets the status 409 only from a conflict with a concurrent one, and may be repeated.
                if mode == PutMode::Create
                    && failure.fault == StoreFault::Failed
                    && matches!(error, object_store::Error::AlreadyExists { .. })
                {
                    failure.fault = StoreFault::Exists;
                }
                failure
            })
        })
    }

    async fn read(&self, path: &Path, part: ObjectPart) -> object_store::Result<Bytes> {
        let range = match part {
            ObjectPart::Whole => None,
            ObjectPart::Span(span) => Some(GetRange::Bounded(span)),
            ObjectPart::Tail(bytes) if self.reads_tails => Some(GetRange::Suffix(bytes)),
            ObjectPart::Tail(bytes) => {
                let start = self.clients.objects.head(path).await?.size.saturating_sub(bytes);
                (start > 0).then_some(GetRange::Offset(start))
            }
        };
        self.clients
            .objects
            .get_opts(path, GetOptions::new().with_range(range))
            .await?
            .bytes()
            .await
    }
}

impl Store for CloudBucket {
    fn url(&self) -> &str {
        &self.url
    }

    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> StoreCall<'a, ()> {
        self.write(name, bytes, PutMode::Overwrite)
    }

    fn create<'a>(&'a self, name: &'a str, bytes: Bytes) -> StoreCall<'a, ()> {
        self.write(name, bytes, PutMode::Create)
    }

    fn get<'a>(&'a self, name: &'a str, part: ObjectPart) -> StoreCall<'a, Bytes> {
        Box::pin(async move {
            self.read(&self.path(name)?, part).await.map_err(|error| self.words.of(&error))
        })
    }

    fn list<'a>(
        &'a self,
        folder: &'a str,
        after: Option<&'a str>,
        limit: usize,
    ) -> StoreCall<'a, Vec<StoredObject>> {
        Box::pin(async move {
            let folder = self.path(folder)?;
            let listing = match after {
                Some(after) => {
                    self.clients.objects.list_with_offset(Some(&folder), &self.path(after)?)
                }
                None => self.clients.objects.list(Some(&folder)),
            };
            // Filter the listing here too. `object_store` strips the slash from a folder marker, whose name may then equal the last
            // name of the previous page. And some stores, such as Azurite, ignore the start offset.
            let offset = after.map(|after| self.path(after)).transpose()?;
            let listing =
                listing.try_filter(|one| std::future::ready(Some(&one.location) > offset.as_ref()));
            let found = listing.take(limit).map_ok(|object| StoredObject {
                name: object.location.as_ref().get(self.prefix.len()..).unwrap_or("").to_owned(),
                bytes: object.size,
                modified_ms: object.last_modified.timestamp_millis(),
            });
            let found: Vec<_> = found.try_collect().await.map_err(|error| self.words.of(&error))?;
            if !found.is_sorted_by_key(|object| object.name.clone()) {
                let text =
                    "the store does not list names in order, as S3's directory buckets don't";
                return Err(StoreError::new(StoreFault::Unusable, text));
            }
            Ok(found)
        })
    }

    fn list_folders(&self) -> StoreCall<'_, Vec<String>> {
        Box::pin(async move {
            let listed = self.clients.objects.list_with_delimiter(Some(&self.path("")?)).await;
            let folders = listed.map_err(|error| self.words.of(&error))?.common_prefixes;
            Ok(folders.iter().filter_map(Path::filename).map(str::to_owned).collect())
        })
    }

    fn delete<'a>(&'a self, names: &'a [String]) -> StoreCall<'a, ()> {
        Box::pin(async move {
            let paths: Result<Vec<Path>, _> = names.iter().map(|name| self.path(name)).collect();
            let mut outcomes =
                self.clients.objects.delete_stream(stream::iter(paths?).map(Ok).boxed());
            while let Some(outcome) = outcomes.next().await {
                match outcome {
                    Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                    Err(error) => return Err(self.words.of(&error)),
                }
            }
            Ok(())
        })
    }

    fn begin_upload<'a>(&'a self, name: &'a str) -> StoreCall<'a, Box<dyn StoreUpload>> {
        Box::pin(async move {
            let begun = self.writers().uploads.put_multipart(&self.path(name)?).await;
            let parts = begun.map_err(|error| self.words.of(&error))?;
            let needs_checksums = Arc::clone(&self.needs_checksums);
            let upload = CloudUpload { parts, words: self.words.clone(), needs_checksums };
            Ok(Box::new(upload) as Box<dyn StoreUpload>)
        })
    }
}

struct CloudUpload {
    parts: Box<dyn MultipartUpload>,
    words: FailureWords,
    /// An upload cannot begin to send checksums, so this is for the caller's next attempt.
    needs_checksums: Arc<AtomicBool>,
}

impl StoreUpload for CloudUpload {
    fn put_part(&mut self, bytes: Bytes) -> StoreCall<'static, ()> {
        let part = self.parts.put_part(bytes.into());
        let words = self.words.clone();
        let needs_checksums = Arc::clone(&self.needs_checksums);
        Box::pin(async move {
            part.await.map_err(|error| {
                needs_checksums.fetch_or(asks_for_checksum(&error), Ordering::Relaxed);
                words.of(&error)
            })
        })
    }

    fn complete(mut self: Box<Self>) -> StoreCall<'static, ()> {
        Box::pin(async move {
            let completed = self.parts.complete().await;
            if completed.is_err() {
                // The caller no longer has the upload, whose parts would keep their space.
                let _first_error_counts = self.parts.abort().await;
            }
            completed.map(drop).map_err(|error| self.words.of(&error))
        })
    }

    fn abort(mut self: Box<Self>) -> StoreCall<'static, ()> {
        Box::pin(async move {
            let aborted = self.parts.abort().await;
            aborted.map_err(|error| self.words.of(&error))
        })
    }
}
