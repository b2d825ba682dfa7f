//! Loads a table from the store, and commits its next version.
//!
//! A commit creates `vN.metadata.json`, which only one writer can do. That file has both the new files and the new offsets. A writer
//! that loses never repeats its commit on the newer version, which would double rows. It loads the table again, and reads from there.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_client::copying::walk::digest_of;
use ottla_env::Env;
use ottla_env::store::{StoredObject, with_retries};
use ottla_iceberg::manifest::DataFile;
use ottla_iceberg::metadata::TableMetadata;
use ottla_iceberg::position::TopicPosition;
use ottla_iceberg::table::{TableChange, TableState};
use ottla_iceberg::{manifest, names};

use crate::context::Lake;
use crate::error::{LakeError, LakeResult};
use crate::objects::{METADATA_BYTES, TableObjects};

pub(crate) struct StoredTable<'a, E: Env> {
    pub(crate) objects: TableObjects<'a, E>,
    pub(crate) state: TableState,
    /// A hash of the current version's file. `None` before the first commit.
    digest: Option<u64>,
}

impl<'a, E: Env> StoredTable<'a, E> {
    /// An empty place gives a table of version 0. Nothing is written.
    pub(crate) async fn load(objects: TableObjects<'a, E>) -> LakeResult<Self> {
        let mut random = [0; 16];
        objects.lake.env.fill_random(&mut random);
        let metadata = TableMetadata::new(objects.location(), TopicPosition::default(), random);
        let state = TableState { metadata, sealed_manifests: Vec::new(), recent_files: Vec::new() };
        let mut table = StoredTable { objects, state, digest: None };
        let expired_below = table.expired_below().await?;
        match table.versions().await?.into_keys().last() {
            Some(version) if version >= expired_below => table.read_version(version).await?,
            Some(_) => return Err(table.objects.refusal(&names::version(expired_below), MISSING)),
            None => table.check_empty().await?,
        }
        Ok(table)
    }

    async fn read_version(&mut self, version: i64) -> LakeResult {
        let (metadata, digest) = self.read_metadata(version).await?;
        self.state.sealed_manifests =
            self.read(version, metadata.manifest_list(), manifest::decode_list).await?;
        self.state.metadata = metadata;
        self.digest = Some(digest);
        let sealed =
            if self.has_moved() { 0 } else { self.state.sealed_manifests.len().saturating_sub(1) };
        for listed in self.state.sealed_manifests.split_off(sealed) {
            let files = self.read(version, &listed.name, manifest::decode).await?;
            self.state.recent_files.extend(files);
        }
        Ok(())
    }

    /// Only a first commit that has not finished may have left files. Those of a table that has lost its versions would be deleted later.
    async fn check_empty(&self) -> LakeResult {
        let is_harmless = |object: &StoredObject| {
            object.bytes == 0
                || object.name.ends_with(".DS_Store")
                || names::written_for(&object.name) == Some(1)
        };
        match self.objects.page("", None).await?.into_iter().find(|object| !is_harmless(object)) {
            None => Ok(()),
            Some(_) if !self.versions().await?.is_empty() => Err(LakeError::Overtaken),
            Some(other) => Err(self.objects.refusal(&other.name, "is not part of a table of `ottla lake`, and a new table needs an empty place; choose another with --to")),
        }
    }

    /// Whether the table was moved or copied here, so that its paths lead to the old place, or its paths lack their scheme.
    pub(crate) fn has_moved(&self) -> bool {
        self.state.metadata.location != self.objects.location()
    }

    pub(crate) async fn correct_paths(&mut self) -> LakeResult {
        self.check_data_files(&self.list_data().await?).await?;
        let TableMetadata { location, position, properties, .. } = self.state.metadata.clone();
        let snapshots = self.state.metadata.snapshot_count();
        self.commit(TableChange::Append {
            files: Vec::new(),
            schema: self.state.metadata.schema().clone(),
            position,
            properties: Box::new(properties),
        })
        .await?;
        if names::is_same_place(&location, &self.objects.location()) {
            return self.publish().await;
        }
        tracing::warn!(
            from = location,
            "the table in {} has been moved, and has its new paths now; it has all rows, but a new snapshot replaces the {snapshots} earlier \
             ones, so time travel and streaming reads begin here",
            self.objects.location()
        );
        self.publish().await
    }

    /// The size of each object in the folder of the data files.
    pub(crate) async fn list_data(&self) -> LakeResult<BTreeMap<String, i64>> {
        let listed = self
            .objects
            .list(names::DATA, None, |object| Some((object.name, object.bytes as i64)))
            .await?;
        Ok(listed.into_iter().collect())
    }

    /// A lifecycle rule of the bucket or an incomplete copy may have taken files, and every query would fail.
    pub(crate) async fn check_data_files(&self, stored: &BTreeMap<String, i64>) -> LakeResult {
        let find_wrong = |files: &[DataFile]| {
            files
                .iter()
                .find(|file| stored.get(&file.name) != Some(&file.bytes))
                .map(|file| file.name.clone())
        };
        let mut wrong = find_wrong(&self.state.recent_files);
        for listed in &self.state.sealed_manifests {
            wrong = wrong
                .or(find_wrong(&self.read(self.version(), &listed.name, manifest::decode).await?));
        }
        let Some(name) = wrong else { return Ok(()) };
        self.check_current().await?;
        Err(self.objects.refusal(&name, if stored.contains_key(&name) { DAMAGED } else { MISSING }))
    }

    pub(crate) fn version(&self) -> i64 {
        self.state.metadata.version
    }

    /// The name for a data file of the next commit.
    pub(crate) fn new_file_name(&self, schema_id: i32) -> String {
        names::data_file(self.version() + 1, schema_id, self.objects.lake.env.random_u64())
    }

    /// The data files of the change must be in the store. Readers see it after [`Self::publish`].
    pub(crate) async fn commit(&mut self, change: TableChange) -> LakeResult {
        let Lake { env, store, .. } = self.objects.lake;
        let commit =
            self.state.prepare(change, &self.objects.location(), env.wall_ms(), env.random_u64());
        for (name, bytes) in commit.objects {
            self.objects.upload(&name, bytes.into()).await?;
        }
        let version = commit.next.metadata.version;
        let name = names::version(version);
        let bytes = Bytes::from(commit.next.metadata.encode());
        self.check_unchanged().await?;
        // A writer that has slept for hours can create a version that has existed, and has been deleted. No reader would see it.
        if !self.objects.create_version(&name, bytes.clone()).await?
            || version < self.expired_below().await?
        {
            return Err(LakeError::Overtaken);
        }
        let path = self.objects.path(&name);
        if version == 1
            && with_retries(env, bytes.len(), || store.create(&path, bytes.clone())).await.is_ok()
        {
            tracing::warn!(
                "{} ignores conditional writes, so two writers at once would damage a table",
                store.url()
            );
        }
        self.digest = Some(digest_of(&bytes));
        self.state = commit.next;
        Ok(())
    }

    /// Fails if the table has a later version, or if somebody has deleted or replaced it. A commit would then name missing files.
    pub(crate) async fn check_current(&self) -> LakeResult {
        self.check_unchanged().await?;
        self.check_newest().await
    }

    async fn check_unchanged(&self) -> LakeResult {
        let stored = self.objects.get(&names::version(self.version()), METADATA_BYTES).await?;
        if stored.as_ref().map(digest_of) == self.digest {
            Ok(())
        } else {
            Err(LakeError::Overtaken)
        }
    }

    /// The next version may be missing because it has expired already.
    async fn check_newest(&self) -> LakeResult {
        let next = self.objects.get(&names::version(self.version() + 1), METADATA_BYTES).await?;
        if next.is_none() && self.version() >= self.expired_below().await? {
            Ok(())
        } else {
            Err(LakeError::Overtaken)
        }
    }

    /// Writes the version hint. That may replace a later one of another writer, which the check after it finds.
    pub(crate) async fn publish(&self) -> LakeResult {
        self.objects.put(names::VERSION_HINT, self.version().to_string().into()).await?;
        self.check_newest().await
    }

    /// A writer may have died before it wrote the hint, or an old write of it may have arrived late.
    pub(crate) async fn repair_hint(&self) -> LakeResult {
        if self.version() == 0
            || self
                .objects
                .get(names::VERSION_HINT, 0)
                .await?
                .is_some_and(|hint| hint == self.version().to_string())
        {
            return Ok(());
        }
        self.check_current().await?;
        self.publish().await
    }

    /// The time of each version, by the store's clock.
    pub(crate) async fn versions(&self) -> LakeResult<BTreeMap<i64, i64>> {
        let version =
            |object: StoredObject| Some((names::parse_version(&object.name)?, object.modified_ms));
        Ok(self
            .objects
            .list(names::METADATA, Some(names::VERSION_PREFIX), version)
            .await?
            .into_iter()
            .collect())
    }

    pub(crate) async fn expiry_markers(&self) -> LakeResult<Vec<i64>> {
        self.objects
            .list(names::EXPIRED, None, |object| names::parse_expiry_marker(&object.name))
            .await
    }

    /// No version from this one on has been deleted.
    async fn expired_below(&self) -> LakeResult<i64> {
        Ok(self.expiry_markers().await?.into_iter().max().unwrap_or(0))
    }

    pub(crate) async fn read_metadata(&self, version: i64) -> LakeResult<(TableMetadata, u64)> {
        let name = names::version(version);
        let bytes = self.need(version, &name, METADATA_BYTES).await?;
        let metadata = TableMetadata::decode(version, &bytes)
            .map_err(|fault| self.objects.refusal(&name, fault))?;
        Ok((metadata, digest_of(&bytes)))
    }

    /// Reads a manifest or a manifest list of this version.
    pub(crate) async fn read<T>(
        &self,
        version: i64,
        name: &str,
        decode: fn(&[u8]) -> Option<T>,
    ) -> LakeResult<T> {
        decode(&self.need(version, name, METADATA_BYTES).await?)
            .ok_or_else(|| self.objects.refusal(name, DAMAGED))
    }

    pub(crate) async fn need(&self, version: i64, name: &str, bytes: usize) -> LakeResult<Bytes> {
        match self.objects.get(name, bytes).await? {
            Some(found) => Ok(found),
            None if version < self.expired_below().await? => Err(LakeError::Overtaken),
            None => Err(self.objects.refusal(name, MISSING)),
        }
    }
}

const MISSING: &str = "is missing; put it back, or begin a new table with another --to";
pub(crate) const DAMAGED: &str =
    "is damaged; put a good copy in its place, or begin a new table with another --to";
