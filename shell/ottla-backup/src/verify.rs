//! Verifies a backup: reads each pack (object with record batches) that any restore point (saved state of the cluster) uses, once.

use std::collections::{BTreeMap, VecDeque};

use ottla_archive::chain::TopicChain;
use ottla_env::Env;
use ottla_protocol::Uuid;

use crate::error::{BackupError, BackupResult};
use crate::progress::BackupProgress;
use crate::reader::{DOWNLOADS_MAX, broken_chain};
use crate::vault::BackupVault;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VerifiedBackup {
    /// The restore points that can be restored.
    pub whole: Vec<u64>,
    /// The restore points that cannot be restored.
    pub broken: Vec<u64>,
    /// The damaged and the missing objects.
    pub faults: Vec<String>,
}

/// The packs of one topic that were read.
#[derive(Default)]
struct CheckedPacks {
    prints: BTreeMap<u64, u32>,
    faults: BTreeMap<u64, String>,
    next: u64,
}

/// # Errors
/// If the store fails. Damage is no error.
pub async fn verify<E: Env>(
    vault: &BackupVault<E>,
    progress: &BackupProgress,
) -> BackupResult<VerifiedBackup> {
    let (mut report, mut topics) =
        (VerifiedBackup::default(), BTreeMap::<Uuid, CheckedPacks>::new());
    let heads = vault.heads().await?;
    let sizes = heads.iter().flatten().enumerate();
    progress
        .begin(sizes.map(|(at, head)| if at == 0 { head.bytes } else { head.added_bytes }).sum());
    for number in vault.all_points().await? {
        let faults = match vault.point(number).await {
            Ok(None) => continue,
            Ok(Some(point)) => {
                let mut faults = Vec::new();
                for chain in &point.topics {
                    faults.extend(
                        topics.entry(chain.id).or_default().check(vault, chain, progress).await?,
                    );
                }
                faults
            }
            Err(BackupError::Damaged(fault)) => vec![fault],
            Err(error) => return Err(error),
        };
        if faults.is_empty() {
            report.whole.push(number);
        // A writer may have deleted the restore point and its packs meanwhile.
        } else if vault.head(number).await != Ok(None) {
            report.broken.push(number);
            report.faults.extend(faults);
            report.faults.sort_unstable();
            report.faults.dedup();
        }
    }
    Ok(report)
}

impl CheckedPacks {
    /// Reads the topic's packs that were not read for an earlier restore point, and returns the faults of all its packs.
    async fn check<E: Env>(
        &mut self,
        vault: &BackupVault<E>,
        chain: &TopicChain,
        progress: &BackupProgress,
    ) -> BackupResult<Vec<String>> {
        let ranges = chain.packs.iter().map(|range| range.start.max(self.next)..range.end);
        let mut numbers = Vec::from_iter(ranges).into_iter().flatten();
        let mut downloads = VecDeque::new();
        let mut before = chain
            .packs
            .iter()
            .rev()
            .find(|range| range.start < self.next)
            .map(|range| range.end.min(self.next) - 1);
        loop {
            let more = numbers.by_ref().take(DOWNLOADS_MAX - downloads.len());
            downloads.extend(more.map(|number| (number, vault.download(chain.id, number))));
            let Some((number, download)) = downloads.pop_front() else { break };
            let expected =
                before.replace(number).and_then(|before| self.prints.get(&before).copied());
            match download.outcome().await {
                Ok((index, _))
                    if index.topic_id != chain.id
                        || expected.is_some_and(|print| Some(print) != index.follows) =>
                {
                    self.faults.insert(number, broken_chain(vault, chain, number).to_string());
                }
                Ok((index, _)) => {
                    progress.add(index.bytes, index.bytes);
                    self.prints.insert(number, index.print);
                }
                Err(BackupError::Damaged(fault)) => {
                    self.faults.insert(number, format!("topic \"{}\": {fault}", chain.name));
                }
                Err(error) => return Err(error),
            }
            self.next = number + 1;
        }
        let named = chain
            .packs
            .iter()
            .filter(|range| !range.is_empty())
            .flat_map(|range| self.faults.range(range.clone()));
        let mut faults = Vec::from_iter(named.map(|(_, fault)| fault.clone()));
        let is_other =
            |last: &u64| self.prints.get(last).is_some_and(|print| Some(*print) != chain.tip);
        faults.extend(
            before.filter(is_other).map(|last| broken_chain(vault, chain, last).to_string()),
        );
        Ok(faults)
    }
}
