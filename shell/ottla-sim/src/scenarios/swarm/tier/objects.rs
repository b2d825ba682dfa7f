//! Reads the bucket directly, and compares it with the log that clients were served and with the files of stopped nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use ottla_client::TopicPartition;
use ottla_judge::watch::{Files, Stored};
use ottla_protocol::Uuid;
use ottla_protocol::records::{batches, records};
use ottla_tier::TierObject;

use super::super::recorder::name_of;
use super::super::replicas::BatchHashes;
use super::super::{SwarmRun, files};

/// A partition as its leader served it at the end.
pub(in super::super) struct ServedLog {
    pub(super) partition: TopicPartition,
    pub(super) id: Uuid,
    pub(super) replicas: Vec<i32>,
    pub(super) batches: BatchHashes,
    /// The range of offsets that retention cannot have deleted since the partition was read.
    pub(super) kept: Range<i64>,
}

impl SwarmRun<'_> {
    /// The objects of a topic, with the index of their partition and their bytes.
    pub(super) fn objects_of(&self, id: Uuid) -> Vec<(i32, TierObject, Bytes)> {
        let id = id.to_string();
        let all = self.store.iter().flat_map(|faulty| faulty.store.objects());
        let parsed =
            all.filter_map(|(name, bytes)| match name.split('/').collect::<Vec<_>>()[..] {
                [_, topic, index, file] if topic == id => {
                    Some((index.parse().ok()?, TierObject::parse(file)?, bytes))
                }
                _ => None,
            });
        parsed.collect()
    }

    /// The names of all values in the objects of a partition.
    pub(in super::super) fn tiered_values(
        &self,
        topic: &str,
        index: i32,
    ) -> io::Result<BTreeSet<String>> {
        let id = self.setup.tier.lock().ids.get(topic).copied().unwrap_or_default();
        let mut found = BTreeSet::new();
        for (_, object, bytes) in self.objects_of(id).into_iter().filter(|one| one.0 == index) {
            for (header, batch) in batches(&records_of(&object, &bytes)).map_while(Result::ok) {
                let read = records(&header, &batch, files::SEGMENT_MAX as usize);
                for record in read.map_err(io::Error::other)? {
                    let value = record.map_err(io::Error::other)?.value.unwrap_or_default();
                    found.insert(name_of(&value).to_owned());
                }
            }
        }
        Ok(found)
    }

    /// Each replica must have every served batch, in its files or in an object.
    pub(in super::super) fn compare_bucket(&self, served: &[ServedLog]) -> Result<(), String> {
        let mut local = BTreeMap::new();
        for (id, node) in (1..).zip(0..self.setup.choice.nodes) {
            for directory in self.cluster.directories(node) {
                let read = files::read(&self.cluster.disk(node), Path::new(directory))?;
                local.extend(read.into_iter().map(|(name, files)| ((id, name), files.batches)));
            }
        }
        for log in served {
            let name = log.partition.to_string();
            let tiered = self.tiered_batches(log)?;
            for id in &log.replicas {
                let own = local.get(&(*id, name.clone())).map_or(&[][..], Vec::as_slice);
                let own: BatchHashes = own.iter().map(|one| (one.base_offset, one.hash)).collect();
                let is_missing = |(base, hash): &(&i64, &u64)| match own.get(base) {
                    Some(own) => own != *hash,
                    None => !tiered.contains(base),
                };
                if let Some((base, _)) = log.batches.range(log.kept.clone()).find(is_missing) {
                    return Err(format!(
                        "tier: the served batch {base} of {name} is neither on n{id} nor in the bucket"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Whether the operator has destroyed records. With tiered storage the missing offsets come after the tiered records, so they
    /// are a gap in the middle of the log and not at its start.
    pub(in super::super) fn has_destroyed(&self) -> bool {
        self.losses.as_ref().is_some_and(|losses| !losses.destroyed.is_empty())
    }

    /// The base offsets in the objects that agree with the served log.
    fn tiered_batches(&self, log: &ServedLog) -> Result<BTreeSet<i64>, String> {
        let mut found = BTreeSet::new();
        for (index, object, bytes) in self.objects_of(log.id) {
            if index != log.partition.partition {
                continue;
            }
            let wrong = |text: &str| format!("tier: {object:?} of {} {text}", log.partition);
            let stored = whole_batches(&object, &bytes, self.has_destroyed())
                .map_err(|text| wrong(&text))?;
            let differs = |one: &&Stored| {
                log.kept.contains(&one.base_offset)
                    && log.batches.get(&one.base_offset) != Some(&one.hash)
            };
            match stored.iter().find(differs) {
                None => found.extend(stored.iter().map(|one| one.base_offset)),
                // An object may differ from the served log only after a loss of records, because the log then reuses committed
                // offsets.
                Some(_) if self.losses.is_some() => {}
                Some(one) => return Err(wrong(&format!("has {one:?}, which was not served"))),
            }
        }
        Ok(found)
    }
}

fn records_of(object: &TierObject, bytes: &Bytes) -> Bytes {
    bytes.slice(..bytes.len().min(object.bytes as usize))
}

/// The batches of an object. Fails unless they are intact, and are those that its name describes. The first one may begin
/// with deleted records.
fn whole_batches(
    object: &TierObject,
    bytes: &Bytes,
    may_have_gaps: bool,
) -> Result<Vec<Stored>, String> {
    let bytes = records_of(object, bytes);
    let mut files = Files::default();
    files::add_batches(&mut files, &bytes);
    let mut next = object.offsets.start;
    let mut has_gap = false;
    for (number, one) in files.batches.iter().enumerate() {
        if next > if number == 0 { one.last_offset } else { one.base_offset } {
            return Err(format!("has {one:?} out of order"));
        }
        has_gap |= one.base_offset > next;
        next = one.last_offset + 1;
    }
    has_gap |= next < object.offsets.end;
    if files.trailing > 0 || next > object.offsets.end || has_gap && !may_have_gaps {
        return Err(format!("has {files:?}"));
    }
    let headers: Vec<_> = batches(&bytes).map_while(Result::ok).map(|(header, _)| header).collect();
    let epoch = headers.last().map(|header| header.partition_leader_epoch);
    let newest_ms = headers.iter().map(|header| header.max_timestamp).max();
    if !has_gap && (epoch, newest_ms) != (Some(object.epoch), Some(object.newest_ms)) {
        return Err(format!("ends in the epoch {epoch:?}, and its newest time is {newest_ms:?}"));
    }
    Ok(files.batches)
}
