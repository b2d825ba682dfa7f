//! Merges a table's small files, and deletes the objects that no reader and no writer can need. `ottla_iceberg::upkeep` has the rules.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use ottla_env::Env;
use ottla_iceberg::table::TableChange;
use ottla_iceberg::upkeep::{is_unused, next_merge};
use ottla_iceberg::{data_file, manifest, names};
use ottla_protocol::Str;

use crate::context::Lake;
use crate::error::{LakeError, LakeResult};
use crate::objects::{METADATA_BYTES, TableObjects};
use crate::stored_table::{DAMAGED, StoredTable};

impl<E: Env> StoredTable<'_, E> {
    /// Makes at most `count` merges, each in a commit of its own. Returns whether there was one.
    pub(crate) async fn merge(&mut self, count: usize) -> LakeResult<bool> {
        let before = self.version();
        for _ in 0..count {
            let Some(replaced) = next_merge(&self.state.recent_files, self.state.rows()) else {
                break;
            };
            let files = &self.state.recent_files[replaced.clone()];
            let megabytes = files.iter().map(|file| file.bytes).sum::<i64>() >> 20;
            let permit = self.objects.lake.merging.acquire_many(1 + megabytes as u32).await;
            let reads = files.iter().map(async |file| {
                match self.need(self.version(), &file.name, file.bytes as usize).await? {
                    bytes if bytes.len() as i64 == file.bytes => Ok((file.clone(), bytes)),
                    _ => Err(self.objects.refusal(&file.name, DAMAGED)),
                }
            });
            let sources = try_join_all(reads).await?;
            let name = self.new_file_name(names::schema_of(&files[0].name).unwrap_or_default());
            let merged = ottla_env::contained(move || data_file::merge(name, &sources))
                .ok()
                .and_then(Result::ok);
            let (merged, bytes) = merged.ok_or_else(|| {
                self.objects.refusal(
                    &files[0].name,
                    &format!("or one of the next {} files {DAMAGED}", files.len() - 1),
                )
            })?;
            self.objects.upload(&merged.name, bytes).await?;
            drop(permit);
            self.commit(TableChange::Replace { replaced, merged }).await?;
            self.publish().await?;
        }
        Ok(self.version() > before)
    }

    /// A pass lists all files, so a large table has fewer passes.
    pub(crate) fn deletion_pause(&self) -> Duration {
        DELETION_PAUSE * (1 + self.state.sealed_manifests.len().min(100) as u32)
    }

    /// Runs the writer's pass of deletion.
    ///
    /// Deletions do not wait for the end of an outage, so a failed pass is repeated once, when the store takes a write again.
    pub(crate) async fn clean_up(&self) -> LakeResult {
        match self.try_clean_up(Duration::ZERO).await {
            Err(error) if error.is_outage() => {
                self.check_current().await?;
                self.publish().await?;
                self.try_clean_up(Duration::ZERO).await
            }
            outcome => outcome,
        }
    }

    /// Deletes the unused objects, and checks that no data file is missing. This version must have existed for at least `age`.
    async fn try_clean_up(&self, age: Duration) -> LakeResult {
        let data = self.list_data().await?;
        let deleted = self.delete_unused(&data, age).await;
        self.check_data_files(&data).await.and(deleted)
    }

    /// No version is deleted before the marker is written, so that a late writer notices the deletion. The versions go last, so that an interrupted pass is repeated.
    async fn delete_unused(&self, data: &BTreeMap<String, i64>, age: Duration) -> LakeResult {
        let mut versions = self.versions().await?;
        let mut markers = self.expiry_markers().await?;
        // The newest marker stays too, so that a listing during this pass cannot miss both.
        let expired_below = markers.pop().unwrap_or(0);
        let mut valid = versions.split_off(&expired_below);
        let oldest = self
            .state
            .metadata
            .oldest_needed_version(&valid, age.as_millis() as i64)
            .unwrap_or(expired_below);
        valid.retain(|version, _| *version < oldest);
        let expired =
            Vec::from_iter(versions.into_keys().chain(valid.into_keys()).map(names::version));
        if expired.is_empty() {
            return Ok(());
        }
        let (needed, list) = match self.state.metadata.snapshot_before(oldest) {
            Some((version, list)) => (version, list.to_owned()),
            None => (oldest, self.read_metadata(oldest).await?.0.manifest_list().to_owned()),
        };
        let Some(live) = self.live_objects(list).await? else {
            tracing::warn!(
                "the old version {needed} of {} lacks a manifest, so expired files stay until a later commit",
                self.objects.location()
            );
            return Ok(());
        };
        let mut unused = self
            .objects
            .list(names::METADATA, None, |object| {
                (is_unused(&object.name, needed, &live) || object.name == names::CLOCK_PROBE)
                    .then_some(object.name)
            })
            .await?;
        unused.extend(data.keys().filter(|name| is_unused(name, needed, &live)).cloned());
        unused.extend(markers.into_iter().map(names::expiry_marker));
        // The listings may be those of a new table in this place.
        self.check_current().await?;
        if let Some(file) =
            self.state.recent_files.iter().find(|file| is_unused(&file.name, needed, &live))
        {
            return Err(LakeError::Refused(format!(
                "version {needed} of {} lacks {}, so nothing is deleted",
                self.objects.location(),
                file.name
            )));
        }
        let mark = async || {
            self.objects.try_put(&names::expiry_marker(oldest), oldest.to_string().into()).await
        };
        let is_marked = match mark().await {
            // A full store takes the marker only after the deletion.
            Err(error) if error.is_outage() => false,
            marked => marked.map(|()| true)?,
        };
        self.objects.delete(&unused).await?;
        if !is_marked {
            mark().await?;
        }
        self.objects.delete(&expired).await
    }

    /// The age of this version by the store's clock. A full disk usually still takes an empty file; MinIO does not.
    async fn age_by_probe(&self) -> Option<Duration> {
        self.objects.try_put(names::CLOCK_PROBE, Bytes::new()).await.ok()?;
        let listed = self.objects.list(names::METADATA, Some(names::VERSION_PREFIX), Some).await;
        self.objects.delete(&[names::CLOCK_PROBE.to_owned()]).await.ok()?;
        let listed = listed.ok()?;
        let written_ms =
            |name: &str| Some(listed.iter().find(|object| object.name == name)?.modified_ms);
        let age_ms = written_ms(names::CLOCK_PROBE)? - written_ms(&names::version(self.version()))?;
        Some(Duration::from_millis(age_ms.try_into().ok()?))
    }

    /// The manifest list, the manifests and the data files of a snapshot.
    ///
    /// Returns `None` if a manifest is gone. An earlier pass may have deleted it, and then failed to write its marker. Nothing can be
    /// deleted until a later version is the oldest.
    async fn live_objects(&self, list: String) -> LakeResult<Option<BTreeSet<String>>> {
        let Some(manifests) = self.read_if_present(&list, manifest::decode_list).await? else {
            return Ok(None);
        };
        let mut live = BTreeSet::from([list]);
        for listed in manifests {
            let Some(files) = self.read_if_present(&listed.name, manifest::decode).await? else {
                return Ok(None);
            };
            live.extend(files.into_iter().map(|file| file.name));
            live.insert(listed.name);
        }
        Ok(Some(live))
    }

    async fn read_if_present<T>(
        &self,
        name: &str,
        decode: fn(&[u8]) -> Option<T>,
    ) -> LakeResult<Option<T>> {
        let stored = self.objects.get(name, METADATA_BYTES).await?;
        stored
            .map(|bytes| decode(&bytes).ok_or_else(|| self.objects.refusal(name, DAMAGED)))
            .transpose()
    }
}

/// Deletes the files that expire while a table's writes fail. Its store may be full of them, and then no commit would come to delete them.
pub(crate) async fn clean_up_while_writes_fail<E: Env>(lake: &Lake<E>, topic: &Str) -> Infallible {
    let is_failing = || lake.progress.update(topic, |table| table.is_write_failing);
    loop {
        lake.env.sleep(PAUSE_CHECK).await;
        if is_failing()
            && let Ok(table) = StoredTable::load(TableObjects { lake, topic }).await
            && table.version() > 0
        {
            let age = table.age_by_probe().await.unwrap_or_default();
            let loaded_at = lake.env.now();
            while is_failing() && table.check_current().await.is_ok() {
                // The writer reports the failures of the store.
                let _ = table.try_clean_up(age + lake.env.now().since(loaded_at)).await;
                lake.env.sleep(table.deletion_pause()).await;
            }
        }
    }
}

const DELETION_PAUSE: Duration = Duration::from_secs(600);
const PAUSE_CHECK: Duration = Duration::from_secs(20);
