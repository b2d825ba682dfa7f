//! Compares the replicas of stopped nodes byte for byte, as they are in the segments.
//!
//! Segments may begin at different offsets on different nodes, but the batches in them must be the same.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use harness::error_at;

use super::admin::ListedPartition;
use crate::files;

/// Bytes of a batch up to and including its length field.
const LOG_OVERHEAD: usize = 12;
/// The maximum number of differences to report.
const DIFFERENCES_MAX: usize = 10;

/// Batches of a replica, by base offset.
type ReplicaBatches = BTreeMap<i64, Vec<u8>>;

/// Size of the comparison, and its differences.
#[derive(Debug, Default)]
pub(crate) struct Comparison {
    pub(crate) partitions: usize,
    pub(crate) batches: usize,
    pub(crate) bytes: u64,
    pub(crate) differences: Vec<String>,
}

/// Compares the replicas of each of `partitions`, and the metadata log of all nodes. Replicas of the topics in `whole`
/// must also end at the same offset, because all writes to them have ended.
pub(crate) fn compare(
    nodes: &[(u16, PathBuf)],
    partitions: &[ListedPartition],
    whole: &[&str],
) -> Result<Comparison, String> {
    let mut found = Comparison::default();
    for state in partitions {
        let name = format!("{}-{}", state.topic, state.partition);
        let has = |id: u16| state.replicas.contains(&i32::from(id));
        let replicas: Vec<_> = nodes.iter().filter(|(id, _)| has(*id)).collect();
        one(&name, &replicas, whole.contains(&state.topic.as_str()), &mut found)?;
    }
    one("__cluster_metadata-0", &nodes.iter().collect::<Vec<_>>(), false, &mut found)?;
    found.differences.truncate(DIFFERENCES_MAX);
    Ok(found)
}

/// Compares the replicas of one partition.
fn one(
    name: &str,
    nodes: &[&(u16, PathBuf)],
    whole: bool,
    found: &mut Comparison,
) -> Result<(), String> {
    let mut replicas = Vec::new();
    for (id, data) in nodes {
        let folder = data.join(name);
        if folder.is_dir() {
            if replicas.iter().any(|(other, _)| other == id) {
                found
                    .differences
                    .push(format!("{name}: node {id} has the partition in two directories"));
                continue;
            }
            replicas.push((*id, read(&folder).map_err(|error| format!("node {id}: {error}"))?));
        }
    }
    if replicas.len() < 2 {
        return Ok(());
    }
    found.partitions += 1;
    found.batches += replicas[0].1.len();
    found.bytes += replicas[0].1.values().map(|bytes| bytes.len() as u64).sum::<u64>();
    if !whole {
        while let Some(index) = uncommitted(&replicas) {
            replicas.remove(index);
        }
    }
    let texts = differ(&replicas, whole).into_iter().map(|text| format!("{name}: {text}"));
    found.differences.extend(texts);
    Ok(())
}

fn read(folder: &Path) -> Result<ReplicaBatches, String> {
    let mut batches = ReplicaBatches::new();
    for path in files::list(folder, ".log")? {
        let bytes = fs::read(&path).map_err(error_at(&path))?;
        split(&bytes, &mut batches).map_err(error_at(&path))?;
    }
    Ok(batches)
}

/// Adds the batches of a segment.
fn split(mut bytes: &[u8], into: &mut ReplicaBatches) -> Result<(), String> {
    while bytes.len() >= LOG_OVERHEAD {
        let base = i64::from_be_bytes(bytes[..8].try_into().expect("eight bytes"));
        let length = i32::from_be_bytes(bytes[8..12].try_into().expect("four bytes"));
        // Nodes preallocate segment files with zeroes, so zeroes mark the end of the data.
        if length == 0 && bytes.iter().all(|byte| *byte == 0) {
            return Ok(());
        }
        let end = usize::try_from(length).unwrap_or(usize::MAX).saturating_add(LOG_OVERHEAD);
        let batch =
            bytes.get(..end).ok_or_else(|| format!("an incomplete batch at offset {base}"))?;
        if into.insert(base, batch.to_vec()).is_some() {
            return Err(format!("two batches at offset {base}"));
        }
        bytes = &bytes[end..];
    }
    Ok(())
}

/// Epoch of the leader that wrote a batch.
fn epoch_of(batch: &[u8]) -> i32 {
    let bytes = batch.get(LOG_OVERHEAD..LOG_OVERHEAD + 4).and_then(|bytes| bytes.try_into().ok());
    bytes.map_or(-1, i32::from_be_bytes)
}

/// Finds a replica that ends in uncommitted batches: it was stopped as a leader, and a majority has batches of a later
/// leader at those offsets. The node would truncate them at its next start.
fn uncommitted(replicas: &[(u16, ReplicaBatches)]) -> Option<usize> {
    let start = replicas.iter().filter_map(|(_, b)| b.keys().next()).max().copied()?;
    let offsets: BTreeSet<i64> =
        replicas.iter().flat_map(|(_, b)| b.range(start..).map(|(offset, _)| *offset)).collect();
    let at = |offset: i64, index: usize| replicas[index].1.get(&offset);
    let all = || 0..replicas.len();
    let apart =
        offsets.into_iter().find(|offset| all().any(|i| at(*offset, i) != at(*offset, 0)))?;
    let held_by = |batch: &Vec<u8>| all().filter(|i| at(apart, *i) == Some(batch)).count();
    let usual = all().filter_map(|i| at(apart, i)).find(|b| held_by(b) * 2 > replicas.len())?;
    all().find(|i| at(apart, *i).is_some_and(|own| own != usual && epoch_of(own) < epoch_of(usual)))
}

/// Differences between the replicas of one partition.
fn differ(replicas: &[(u16, ReplicaBatches)], whole: bool) -> Vec<String> {
    let starts = replicas.iter().filter_map(|(_, batches)| batches.keys().next());
    let start = starts.max().copied().unwrap_or(0);
    let ends = replicas.iter().map(|(_, batches)| batches.keys().next_back().copied());
    let first = ends.clone().min().flatten();
    let last = ends.max().flatten();
    let mut texts = Vec::new();
    if whole && first != last {
        let ends: Vec<_> =
            replicas.iter().map(|(id, batches)| (id, batches.keys().next_back())).collect();
        texts.push(format!("replicas end at different offsets (node, last batch): {ends:?}"));
    }
    let end = first.unwrap_or(-1);
    let (id, model) = &replicas[0];
    for (other_id, other) in &replicas[1..] {
        let offsets: BTreeSet<i64> =
            [model, other].iter().flat_map(|b| b.keys()).copied().collect();
        let wrong = offsets.iter().find(|offset| {
            (start..=end).contains(*offset) && model.get(offset) != other.get(offset)
        });
        if let Some(offset) = wrong {
            let length = |b: &ReplicaBatches| b.get(offset).map(Vec::len);
            texts.push(format!(
                "the batches at offset {offset} differ on nodes {id} and {other_id} ({:?} and {:?} bytes)",
                length(model),
                length(other)
            ));
        }
    }
    texts
}

#[cfg(test)]
mod tests {
    use super::{ReplicaBatches, differ, split, uncommitted};

    fn batch(base: i64, body: &[u8]) -> Vec<u8> {
        let mut bytes = base.to_be_bytes().to_vec();
        bytes.extend_from_slice(&(body.len() as i32).to_be_bytes());
        bytes.extend_from_slice(body);
        bytes
    }

    fn replica(batches: &[(i64, &[u8])]) -> ReplicaBatches {
        let bytes: Vec<u8> = batches.iter().flat_map(|(base, body)| batch(*base, body)).collect();
        let mut found = ReplicaBatches::new();
        split(&bytes, &mut found).expect("complete batches");
        found
    }

    #[test]
    fn one_byte_is_a_difference_but_another_start_offset_is_none() {
        let whole = replica(&[(0, b"a"), (1, b"bb"), (5, b"c")]);
        let later = replica(&[(1, b"bb"), (5, b"c")]);
        assert_eq!(differ(&[(1, whole.clone()), (2, later)], true), [""; 0]);
        let other = replica(&[(0, b"a"), (1, b"bX"), (5, b"c")]);
        assert_eq!(differ(&[(1, whole.clone()), (2, other)], true).len(), 1);
        let longer = replica(&[(0, b"a"), (1, b"b"), (2, b"b"), (5, b"c")]);
        assert_eq!(differ(&[(1, whole.clone()), (2, longer)], true).len(), 1);
        let shorter = replica(&[(0, b"a"), (1, b"bb")]);
        assert_eq!(differ(&[(1, whole.clone()), (2, shorter.clone())], true).len(), 1);
        assert_eq!(differ(&[(1, whole), (2, shorter)], false), [""; 0]);
    }

    #[test]
    fn batches_that_only_an_old_leader_has_are_uncommitted() {
        let old: &[u8] = &[0, 0, 0, 4, 1];
        let new: &[u8] = &[0, 0, 0, 5, 2];
        let kept = replica(&[(0, old), (1, new), (2, new)]);
        let left = replica(&[(0, old), (1, old)]);
        let all = |first: &ReplicaBatches, other: &ReplicaBatches| {
            [(1, first.clone()), (2, other.clone()), (3, kept.clone())]
        };
        assert_eq!(uncommitted(&all(&left, &kept)), Some(0));
        assert_eq!(uncommitted(&all(&kept, &left)), Some(1));
        assert_eq!(uncommitted(&all(&left, &left)), None, "a majority has it");
        assert_eq!(uncommitted(&all(&kept, &kept)), None);
        let later = replica(&[(0, old), (1, &[0, 0, 0, 6, 3])]);
        assert_eq!(uncommitted(&all(&later, &kept)), None, "written by a later leader");
    }

    #[test]
    fn incomplete_batches_and_duplicate_offsets_are_reported() {
        let mut found = ReplicaBatches::new();
        assert!(split(&batch(3, b"abc")[..13], &mut found).is_err());
        let twice = [batch(3, b"a"), batch(3, b"a")].concat();
        assert!(split(&twice, &mut ReplicaBatches::new()).is_err());
    }
}
