//! Flips bits in segments, and waits until the cluster has repaired them. All flips in a partition hit the same replica, so all
//! invariants must still hold in a cluster. An operator helps only in the two states of `dead_ends.rs`. `docs/reference/storage.md`
//! says what crashes and damage in several replicas can do.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use ottla_client::Admin;
use ottla_env::Disk;
use ottla_env::sim::{Random, SimDisk};
use ottla_protocol::records::{BATCH_HEADER_SIZE, batches};

use super::closing::CHECK_INTERVAL;
use super::cluster::DATA;
use super::files::{SEGMENT_MAX, is_partition, segments};
use super::{RECOVERY_LIMIT, SwarmRun, work};

pub(super) const SCRUB_INTERVAL: Duration = Duration::from_secs(4);

/// For each partition, the node whose replica was damaged, and the bits that were flipped there.
#[derive(Default)]
pub(super) struct FlippedBatches(BTreeMap<String, (usize, Vec<FlippedBit>)>);

struct FlippedBit {
    path: PathBuf,
    byte: u64,
    bit: u8,
    /// The position of the damaged batch in its file, and the batch's bytes after the flip.
    batch: (usize, Vec<u8>),
}

impl FlippedBatches {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Flips a bit of a random batch of the partitions whose names have one of these prefixes. Half of the flips hit its header.
    pub(super) fn flip(
        &mut self,
        (node, disk): (usize, &SimDisk),
        prefixes: &[&str],
        random: &mut Random,
    ) {
        let mut found: Vec<(String, PathBuf)> = Vec::new();
        for folder in
            disk.read_dir(Path::new(DATA)).unwrap_or_default().into_iter().filter(is_partition)
        {
            if prefixes.iter().any(|prefix| folder.name.starts_with(prefix)) {
                let paths = segments(disk, &Path::new(DATA).join(&folder.name)).unwrap_or_default();
                found.extend(paths.into_iter().map(|path| (folder.name.clone(), path)));
            }
        }
        if found.is_empty() {
            return;
        }
        let (partition, path) = found.swap_remove(random.index(found.len()));
        let (bytes, mut start): (Bytes, _) =
            (disk.read_file(&path, SEGMENT_MAX).unwrap_or_default().into(), 0);
        let mut whole = Vec::new();
        for (header, batch) in batches(&bytes).map_while(Result::ok) {
            whole.push((header.base_offset, start, batch.len()));
            start += batch.len();
        }
        if whole.is_empty() {
            return;
        }
        let (offset, start, len) = whole[random.index(whole.len())];
        let reach = if random.chance(50) { BATCH_HEADER_SIZE } else { len };
        let byte = (start + random.index(reach)) as u64;
        let bit = random.below(8) as u8;
        let (hit, flips) = self.0.entry(partition).or_insert((node, Vec::new()));
        if *hit == node && disk.flip_bit(&path, byte, bit).is_ok() {
            tracing::info!(path = %path.display(), offset, byte, bit, "a bit is flipped");
            let mut batch = bytes[start..start + len].to_vec();
            batch[byte as usize - start] ^= 1 << bit;
            flips.push(FlippedBit { path, byte, bit, batch: (start, batch) });
        }
    }

    /// Undoes the flips that a partition still has, as restoring the file from a backup would.
    pub(super) fn put_back(&self, partition: &str, disk: &SimDisk) {
        let Some((_, flips)) = self.0.get(partition) else { return };
        for FlippedBit { path, byte, bit, batch: (start, batch) } in flips.iter().rev() {
            let bytes = disk.read_file(path, SEGMENT_MAX).unwrap_or_default();
            if bytes.get(*start..start + batch.len()) == Some(&batch[..])
                && disk.flip_bit(path, *byte, *bit).is_ok()
            {
                tracing::info!(path = %path.display(), byte, bit, "the operator puts a bit back");
            }
        }
    }
}

impl SwarmRun<'_> {
    /// Waits until each node's scrubber (the background CRC check) has read all segments, and no node reports damaged or missing
    /// records.
    pub(super) async fn until_repaired(&mut self) -> Result<(), String> {
        if self.faults.flipped.is_empty() || self.setup.choice.nodes == 1 {
            return Ok(());
        }
        self.until_all_serve(RECOVERY_LIMIT).await?;
        self.sim.sleep(3 * SCRUB_INTERVAL).await;
        let admin = Admin::new(work::connect(&self.clients[0], &self.setup.bootstrap));
        let mut began = self.sim.now();
        let mut has_operated = false;
        loop {
            let problems = admin.cluster_status().await.map(|status| status.problems());
            match problems {
                Ok(problems)
                    if problems.iter().all(|one| !one.problem.starts_with("replicas ")) =>
                {
                    return Ok(());
                }
                Ok(problems) if self.left(began).is_zero() && !has_operated => {
                    has_operated = true;
                    if self.leave_dead_ends(&admin, &problems).await? {
                        began = self.sim.now();
                    }
                }
                problems if self.left(began).is_zero() => {
                    return Err(format!("liveness: the damage is not repaired: {problems:?}"));
                }
                _ => self.sim.sleep(CHECK_INTERVAL).await,
            }
        }
    }
}
