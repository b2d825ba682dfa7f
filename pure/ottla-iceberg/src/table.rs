//! The state that a writer has of its table, and the objects of its next commit.
//!
//! Each snapshot gets a new manifest with the newest files, which are the only ones that can be merged. Older files move to manifests
//! that never change again. So the cost of a commit hardly grows with the table, and no manifests need merging.

use std::ops::Range;

use crate::manifest::{DataFile, ManifestFile, ManifestWriter};
use crate::metadata::{Snapshot, SnapshotSummary, TableMetadata, zero};
use crate::names;
use crate::position::TopicPosition;
use crate::properties::TableProperties;
use crate::schema::TableSchema;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableState {
    pub metadata: TableMetadata,
    /// All manifests but the last.
    pub sealed_manifests: Vec<ManifestFile>,
    /// The files that no sealed manifest has, from the oldest rows to the newest.
    pub recent_files: Vec<DataFile>,
}

pub enum TableChange {
    /// Without files, it changes only the rest, and expires snapshots.
    Append {
        files: Vec<DataFile>,
        schema: TableSchema,
        position: TopicPosition,
        properties: Box<TableProperties>,
    },
    /// One file takes the place of some recent files.
    Replace { replaced: Range<usize>, merged: DataFile },
}

pub struct PreparedCommit {
    pub next: TableState,
    /// The manifests and their list. They must be in the store before the new version.
    pub objects: Vec<(String, Vec<u8>)>,
}

impl TableState {
    pub fn rows(&self) -> i64 {
        self.sealed_manifests
            .iter()
            .map(ManifestFile::live_rows)
            .chain(self.recent_files.iter().map(|file| file.rows))
            .sum()
    }

    /// A table whose `location` has changed must have all its files in `recent_files`, so that they get their new paths.
    pub fn prepare(
        &self,
        change: TableChange,
        location: &str,
        now_ms: i64,
        random: u64,
    ) -> PreparedCommit {
        let mut next = self.clone();
        let metadata = &mut next.metadata;
        metadata.version += 1;
        // Java's library rejects a table whose times go backwards.
        metadata.updated_ms = now_ms.max(metadata.updated_ms.saturating_add(1));
        if metadata.location != location {
            assert!(self.sealed_manifests.is_empty(), "sealed manifests would keep the old paths");
            if !names::is_same_place(&metadata.location, location) {
                metadata.snapshots.clear();
            }
            metadata.location = location.to_owned();
        }
        let (replaced, added) = match change {
            TableChange::Replace { replaced, merged } => (replaced, vec![merged]),
            TableChange::Append { files, schema, position, properties } => {
                metadata.position = position;
                metadata.properties = *properties;
                if schema != *metadata.schema() {
                    metadata.schemas.push(schema);
                }
                (self.recent_files.len()..self.recent_files.len(), files)
            }
        };
        // Some engines show the columns of the current snapshot.
        let snapshot_schema = metadata.snapshots.last().map(|snapshot| snapshot.schema_id);
        let needs_snapshot = std::mem::take(&mut metadata.has_format_1)
            || self.metadata.location != location
            || !added.is_empty()
            || snapshot_schema != Some(metadata.schema().schema_id);
        let objects =
            if needs_snapshot { next.add_snapshot(replaced, added, random) } else { Vec::new() };
        next.metadata.expire_snapshots(now_ms);
        PreparedCommit { next, objects }
    }

    fn add_snapshot(
        &mut self,
        replaced: Range<usize>,
        added: Vec<DataFile>,
        random: u64,
    ) -> Vec<(String, Vec<u8>)> {
        let version = self.metadata.version;
        assert!(
            added.iter().all(|file| names::written_for(&file.name) == Some(version)),
            "a file of another version may be deleted at any time"
        );
        let snapshot_id = (random >> 1).cast_signed();
        let added_data_files = added.len().to_string();
        let added_records = added.iter().map(|file| file.rows).sum::<i64>().to_string();
        let added = added.into_iter().map(|file| DataFile {
            snapshot_id,
            sequence_number: version,
            ..file
        });
        let deleted = Vec::from_iter(self.recent_files.splice(replaced, added));
        let writer = ManifestWriter {
            location: &self.metadata.location,
            schema: self.metadata.schema(),
            snapshot_id,
            sequence_number: version,
        };
        let mut objects = Vec::new();
        let mut write = |live: &[DataFile], deleted: &[DataFile]| {
            let (listed, bytes) =
                writer.manifest(names::manifest(version, random, objects.len()), live, deleted);
            objects.push((listed.name.clone(), bytes));
            listed
        };
        while self.recent_files.len() >= SEALED_FILES + RECENT_FILES_MIN {
            self.sealed_manifests
                .push(write(self.recent_files.drain(..SEALED_FILES).as_slice(), &[]));
        }
        let mut manifests = self.sealed_manifests.clone();
        // Spark's streaming read numbers all files in the snapshot's own manifests, and takes only as many as the snapshot has added. So
        // the manifest with the added files must come first. After one that was just sealed, Spark would skip them without an error.
        if !self.recent_files.is_empty() {
            manifests.insert(0, write(&self.recent_files, &deleted));
        }
        let list = names::manifest_list(version, random);
        let snapshot = Snapshot {
            snapshot_id,
            parent_snapshot_id: self.metadata.snapshots.last().map(|parent| parent.snapshot_id),
            sequence_number: version,
            timestamp_ms: self.metadata.updated_ms,
            manifest_list: format!("{}/{list}", writer.location),
            schema_id: writer.schema.schema_id,
            summary: SnapshotSummary {
                operation: if deleted.is_empty() { "append" } else { "replace" }.to_owned(),
                added_data_files,
                added_records,
                total_data_files: manifests
                    .iter()
                    .map(ManifestFile::live_files)
                    .sum::<i64>()
                    .to_string(),
                total_records: self.rows().to_string(),
                total_position_deletes: zero(),
                total_equality_deletes: zero(),
            },
        };
        objects.push((list, writer.list(&manifests)));
        self.metadata.snapshots.push(snapshot);
        objects
    }
}

const SEALED_FILES: usize = 200;
const RECENT_FILES_MIN: usize = 100;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::manifest;

    #[test]
    fn the_stored_objects_give_the_live_state_and_damage_never_gives_another() {
        let metadata = TableMetadata::new("/t".to_owned(), TopicPosition::default(), [7; 16]);
        let mut state =
            TableState { metadata, sealed_manifests: Vec::new(), recent_files: Vec::new() };
        let mut stored = BTreeMap::new();
        for version in 1..=5 {
            let file = |random| DataFile {
                name: names::data_file(version, 0, random),
                rows: 1,
                metrics: manifest::encode_metrics(1, &[]),
                ..DataFile::default()
            };
            let change = match version {
                5 => {
                    TableChange::Replace { replaced: 3..5, merged: DataFile { rows: 2, ..file(0) } }
                }
                _ => TableChange::Append {
                    files: (0..130).map(file).collect(),
                    schema: TableSchema::default(),
                    position: TopicPosition::default(),
                    properties: Box::default(),
                },
            };
            let commit = state.prepare(change, "/t", 0, version as u64 * 2);
            let [.., (recent, _), (_, list)] = &commit.objects[..] else { panic!() };
            let place =
                |name: &str| list.windows(name.len()).position(|bytes| bytes == name.as_bytes());
            assert!(
                commit
                    .next
                    .sealed_manifests
                    .iter()
                    .all(|sealed| place(recent) < place(&sealed.name))
            );
            stored.extend(commit.objects);
            state = commit.next;
            let metadata = TableMetadata::decode(version, &state.metadata.encode()).unwrap();
            let mut sealed_manifests =
                manifest::decode_list(&stored[metadata.manifest_list()]).unwrap();
            let recent_files =
                manifest::decode(&stored[&sealed_manifests.pop().unwrap().name]).unwrap();
            assert_eq!(TableState { metadata, sealed_manifests, recent_files }, state);
        }
        assert_eq!((state.rows(), state.sealed_manifests.len()), (520, 2));
        let list = &stored[state.metadata.manifest_list()];
        for at in 0..list.len() {
            let mut damaged = list.clone();
            damaged[at] ^= 2;
            assert!(
                [None, manifest::decode_list(list)].contains(&manifest::decode_list(&damaged)),
                "byte {at}"
            );
            assert_eq!(manifest::decode_list(&list[..at]), None, "{at} bytes");
        }
    }
}
