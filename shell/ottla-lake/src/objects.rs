//! Reads and writes the objects of one table. A call waits for the end of an outage, so that the records in memory are kept.

use std::time::Duration;

use bytes::Bytes;
use ottla_env::Env;
use ottla_env::store::{
    ObjectPart, StoreCall, StoreError, StoreFault, StoredObject, create_once, list_page,
    with_retries, with_time_limit,
};
use ottla_protocol::Str;

use crate::context::{Lake, backoff};
use crate::error::{LakeError, LakeResult};

/// Names are relative to the table's folder.
pub(crate) struct TableObjects<'a, E: Env> {
    pub(crate) lake: &'a Lake<E>,
    pub(crate) topic: &'a Str,
}

impl<E: Env> TableObjects<'_, E> {
    pub(crate) fn location(&self) -> String {
        ottla_iceberg::names::location(self.lake.store.url(), self.topic)
    }

    pub(crate) fn path(&self, name: &str) -> String {
        if name.is_empty() { self.topic.to_string() } else { format!("{}/{name}", self.topic) }
    }

    /// The time limit is enough for about so many `bytes`.
    pub(crate) async fn get(&self, name: &str, bytes: usize) -> LakeResult<Option<Bytes>> {
        let Lake { env, store, .. } = self.lake;
        let path = self.path(name);
        match self
            .patiently("read", name, async || {
                with_retries(env, bytes, || store.get(&path, ObjectPart::Whole)).await
            })
            .await
        {
            Err(LakeError::Store(_, error)) if error.fault == StoreFault::Missing => Ok(None),
            found => found.map(Some),
        }
    }

    pub(crate) async fn put(&self, name: &str, bytes: Bytes) -> LakeResult {
        let Lake { env, store, .. } = self.lake;
        let path = self.path(name);
        self.write_patiently(name, async || {
            with_retries(env, bytes.len(), || store.put(&path, bytes.clone())).await
        })
        .await
    }

    /// Writes a data file or a manifest for the next version.
    pub(crate) async fn upload(&self, name: &str, bytes: Bytes) -> LakeResult {
        self.lake
            .uncommitted
            .borrow_mut()
            .entry(self.topic.clone())
            .or_default()
            .push(name.to_owned());
        self.put(name, bytes).await
    }

    /// Deletes the uploads of a commit that was abandoned. If that fails, they are deleted when their version has expired.
    pub(crate) async fn discard_uploads(&self) {
        let Some(names) = self.lake.uncommitted.borrow_mut().remove(self.topic) else { return };
        tokio::select! {
            biased;
            _ = self.delete(&names) => {}
            () = self.lake.env.sleep(DISCARD_MAX) => {}
        }
    }

    /// Unlike [`Self::put`], it does not wait for the end of an outage.
    pub(crate) async fn try_put(&self, name: &str, bytes: Bytes) -> LakeResult {
        let path = self.path(name);
        self.briefly("write", name, || self.lake.store.put(&path, bytes.clone())).await
    }

    /// Returns false if another writer has the name.
    ///
    /// A write that has failed may still take effect. So the uploads must never be discarded once this has begun, or the table could name missing files.
    pub(crate) async fn create_version(&self, name: &str, bytes: Bytes) -> LakeResult<bool> {
        self.lake.uncommitted.borrow_mut().remove(self.topic);
        let path = self.path(name);
        self.write_patiently(name, async || {
            create_once(&self.lake.env, &*self.lake.store, &path, bytes.clone()).await
        })
        .await
    }

    /// A page with fewer than [`PAGE_OBJECTS`] is the last.
    pub(crate) async fn page(
        &self,
        folder: &str,
        after: Option<&str>,
    ) -> LakeResult<Vec<StoredObject>> {
        let Lake { env, store, .. } = self.lake;
        let path = self.path(folder);
        let after = after.map(|name| self.path(name));
        let listing = async || {
            with_retries(env, 0, || list_page(&**store, &path, after.as_deref(), PAGE_OBJECTS))
                .await
        };
        let mut page = self.patiently("list", folder, listing).await?;
        for object in &mut page {
            object.name = object.name.get(self.topic.len() + 1..).unwrap_or_default().to_owned();
        }
        Ok(page)
    }

    /// Lists a whole folder, and keeps what `choose` returns.
    pub(crate) async fn list<T>(
        &self,
        folder: &str,
        after: Option<&str>,
        choose: impl Fn(StoredObject) -> Option<T>,
    ) -> LakeResult<Vec<T>> {
        let mut chosen = Vec::new();
        let mut after = after.map(str::to_owned);
        loop {
            let page = self.page(folder, after.as_deref()).await?;
            after = page.get(PAGE_OBJECTS - 1).map(|last| last.name.clone());
            chosen.extend(page.into_iter().filter_map(&choose));
            if after.is_none() {
                return Ok(chosen);
            }
        }
    }

    /// It does not wait for the end of an outage, because a store that cannot delete must not hold up new rows.
    pub(crate) async fn delete(&self, names: &[String]) -> LakeResult {
        for some in names.chunks(DELETES_AT_ONCE) {
            let paths = Vec::from_iter(some.iter().map(|name| self.path(name)));
            self.briefly("delete", &some[0], || self.lake.store.delete(&paths)).await?;
        }
        Ok(())
    }

    /// Repeats a small call only if it has failed quickly, because new rows wait meanwhile.
    async fn briefly<'c>(
        &self,
        verb: &str,
        name: &str,
        call: impl Fn() -> StoreCall<'c, ()>,
    ) -> LakeResult {
        let env = &self.lake.env;
        let last_retry_at = env.now() + BRIEF_RETRIES_MAX;
        loop {
            let attempt = with_time_limit(env, 0, call());
            match self.lake.waiting_for("the store", self.topic, attempt).await {
                Err(error) if error.fault == StoreFault::Failed && env.now() < last_retry_at => {
                    env.sleep(backoff(0)).await
                }
                outcome => return outcome.map_err(|error| self.failure(verb, name, error)),
            }
        }
    }

    async fn write_patiently<T>(
        &self,
        name: &str,
        call: impl AsyncFn() -> Result<T, StoreError>,
    ) -> LakeResult<T> {
        self.patiently("write", name, async || {
            let written = call().await;
            self.lake
                .progress
                .update(self.topic, |table| table.is_write_failing = written.is_err());
            written
        })
        .await
    }

    async fn patiently<T>(
        &self,
        verb: &str,
        name: &str,
        call: impl AsyncFn() -> Result<T, StoreError>,
    ) -> LakeResult<T> {
        let mut failures = 0;
        loop {
            let permit = self.lake.store_calls.acquire().await;
            match self
                .lake
                .waiting_for("the store", self.topic, call())
                .await
                .map_err(|error| self.failure(verb, name, error))
            {
                Err(error) if error.is_outage() => {
                    self.lake.progress.set_pause(self.topic, Some(error.to_string()))
                }
                outcome => return outcome,
            }
            drop(permit);
            self.lake.env.sleep(backoff(failures)).await;
            failures += 1;
        }
    }

    fn failure(&self, verb: &str, name: &str, error: StoreError) -> LakeError {
        LakeError::Store(format!("{verb} {}/{name}", self.location()), error)
    }

    /// `fault` is the rest of a sentence that begins with the object's URL.
    pub(crate) fn refusal(&self, name: &str, fault: &str) -> LakeError {
        LakeError::Refused(format!("{}/{name} {fault}", self.location()))
    }
}

/// The usual size of a version or a manifest is far below this.
pub(crate) const METADATA_BYTES: usize = 512 << 10;
const BRIEF_RETRIES_MAX: Duration = Duration::from_secs(1);
const DISCARD_MAX: Duration = Duration::from_secs(1);
const PAGE_OBJECTS: usize = 1000;
const DELETES_AT_ONCE: usize = 1000;
