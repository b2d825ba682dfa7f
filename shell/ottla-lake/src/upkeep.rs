//! Merges a table's small files, and deletes the objects that no reader and no writer can need. `ottla_iceberg::upkeep` has the rules.

use std::collections::BTreeSet;

use futures_util::future::try_join_all;
use ottla_env::Env;
use ottla_iceberg::table::TableChange;
use ottla_iceberg::upkeep::{is_unused, next_merge};
use ottla_iceberg::{data_file, manifest, names};

use crate::error::{LakeError, LakeResult};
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
            self.objects.put(&merged.name, bytes).await?;
            drop(permit);
            self.commit(TableChange::Replace { replaced, merged }).await?;
            self.publish().await?;
        }
        Ok(self.version() > before)
    }

    /// The marker is written first, so that a late writer notices the deletion. The versions go last, so that an interrupted pass is repeated.
    pub(crate) async fn delete_unused(&self) -> LakeResult {
        let mut versions = self.versions().await?;
        let mut markers = self.expiry_markers().await?;
        // The newest marker stays too, so that a listing during this pass cannot miss both.
        let expired_below = markers.pop().unwrap_or(0);
        let mut valid = versions.split_off(&expired_below);
        let oldest = self.state.metadata.oldest_needed_version(&valid).unwrap_or(expired_below);
        valid.retain(|version, _| *version < oldest);
        let expired =
            Vec::from_iter(versions.into_keys().chain(valid.into_keys()).map(names::version));
        if expired.is_empty() {
            return Ok(());
        }
        let live = self.live_objects(oldest).await?;
        let mut unused = Vec::from_iter(markers.into_iter().map(names::expiry_marker));
        for folder in [names::DATA, names::METADATA] {
            unused.extend(
                self.objects
                    .list(folder, None, |object| {
                        is_unused(&object.name, oldest, &live).then_some(object.name)
                    })
                    .await?,
            );
        }
        // The listings may be those of a new table in this place.
        self.check_current().await?;
        if let Some(file) =
            self.state.recent_files.iter().find(|file| is_unused(&file.name, oldest, &live))
        {
            return Err(LakeError::Refused(format!(
                "version {oldest} of {} lacks {}, so nothing is deleted",
                self.objects.location(),
                file.name
            )));
        }
        self.objects.put(&names::expiry_marker(oldest), oldest.to_string().into()).await?;
        self.objects.delete(&unused).await?;
        self.objects.delete(&expired).await
    }

    /// The manifest list, the manifests and the data files of a version's current snapshot.
    async fn live_objects(&self, version: i64) -> LakeResult<BTreeSet<String>> {
        let (metadata, _) = self.read_metadata(version).await?;
        let mut live = BTreeSet::from([metadata.manifest_list().to_owned()]);
        for listed in self.read(version, metadata.manifest_list(), manifest::decode_list).await? {
            live.extend(
                self.read(version, &listed.name, manifest::decode)
                    .await?
                    .into_iter()
                    .map(|file| file.name),
            );
            live.insert(listed.name);
        }
        Ok(live)
    }
}
