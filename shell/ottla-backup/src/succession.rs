//! Decides whether a cluster may add restore points (saved states of the cluster) to an existing backup, and how long they are
//! retained.

use std::collections::btree_map::Entry;

use ottla_archive::chain::TopicChain;
use ottla_archive::expiry::{self, RetentionWish};
use ottla_archive::point::BackupPoint;
use ottla_client::Client;
use ottla_client::backup_call::{BrokerProcess, BrokerProcesses};
use ottla_client::cluster::Cluster;
use ottla_env::Env;
use ottla_protocol::Uuid;
use ottla_raft::history::HistoryVerdict;
use ottla_raft::lineage::{self, Lineage};

use crate::copier::{PackCopier, TopicCopy};
use crate::describe;
use crate::error::{BackupError, BackupResult};
use crate::source::{PlaceOffsets, SourceLayout};
use crate::vault::{BackupVault, READS_AT_ONCE};

/// Fails if the newest restore point is of another cluster.
///
/// Nodes that have lost their disks start an empty cluster with the same settings. Its restore points would hide the good ones, and
/// let them expire. If the settings name the cluster id, the id does not tell the two apart. But the empty cluster has none of the
/// topic ids, and none of the data directories.
pub(crate) fn check_cluster(
    url: &str,
    newest: Option<&BackupPoint>,
    cluster: &Cluster,
    directories: &[Uuid],
) -> BackupResult {
    let Some(newest) = newest else { return Ok(()) };
    let other = &newest.head.cluster_id;
    let advice = "give each cluster a URL of its own, also one that was restored from this backup. If this cluster has lost its \
                  disks and is empty, restore the backup first";
    if Some(other) != cluster.cluster_id.as_ref() {
        return Err(BackupError::Refused(format!(
            "{url} has the backup of cluster {other}, and this is cluster {}; {advice}",
            cluster.cluster_id.as_deref().unwrap_or("without an id")
        )));
    }
    let is_known = !directories.is_empty() && !newest.directories.is_empty();
    let has_topic = || cluster.topics.values().any(|topic| newest.topic_by_id(topic.id).is_some());
    let has_directory = || directories.iter().any(|id| newest.directories.contains(id));
    if is_known && !has_topic() && !has_directory() {
        return Err(BackupError::Refused(format!(
            "{url} has the backup of another cluster with the id {other}: this one has none of its topics and none of \
             its data directories; {advice}"
        )));
    }
    Ok(())
}

/// The facts that tell a cluster from its copies.
pub(crate) struct ClusterHistory {
    processes: BrokerProcesses,
    lineage: Lineage,
}

impl ClusterHistory {
    pub(crate) async fn read<E: Env>(
        client: &Client<E>,
        layout: &SourceLayout,
    ) -> BackupResult<Self> {
        let processes = describe::processes(client, layout).await?;
        let lineage = describe::lineage(client, layout, processes.next_offset).await?;
        Ok(ClusterHistory { processes, lineage })
    }

    /// Writes these facts to a new restore point. `previous` is this cluster's last one.
    pub(crate) fn describe(&self, point: &mut BackupPoint, previous: Option<&BackupPoint>) {
        point.incarnations = self.running().map(|one| one.incarnation_id).collect();
        point.metadata_offset = self.processes.next_offset;
        point.metadata_epoch = self.lineage.last().copied();
        let refused = previous.iter().flat_map(|one| &one.refused_epochs);
        point.refused_epochs =
            refused.filter(|one| !self.lineage.contains(one)).take(COPIES_MAX).copied().collect();
        let previous = previous.filter(|one| one.running_since > 0 && self.was_running_at(one));
        point.running_since = previous.map_or(point.head.number, |one| one.running_since);
    }

    fn running(&self) -> impl Iterator<Item = &BrokerProcess> {
        self.processes.all.iter().filter(|one| !one.is_fenced)
    }

    fn was_running_at(&self, point: &BackupPoint) -> bool {
        self.running().any(|one| point.incarnations.contains(&one.incarnation_id))
    }

    /// Whether a restore point is from this cluster's own past, as far as it tells.
    pub(crate) fn continues(&self, point: &BackupPoint) -> bool {
        if point.incarnations.is_empty() || self.was_running_at(point) {
            return true;
        }
        // The metadata log of a single node may stand still, so that all its later restore points fit a snapshot too.
        if point.refused_epochs.iter().any(|one| self.lineage.contains(one)) {
            return false;
        }
        let end = self.processes.next_offset;
        match lineage::compare(
            point.metadata_epoch.as_slice(),
            &self.lineage,
            end,
            point.metadata_offset,
        ) {
            HistoryVerdict::Same => true,
            HistoryVerdict::Other(_) => false,
            // In one history, a process that the restore point does not know has registered after it.
            HistoryVerdict::Unproven => {
                self.running().all(|one| one.epoch >= point.metadata_offset)
            }
        }
    }
}

/// Fails if the newest restore point is not from this cluster's own past.
///
/// A copy of a cluster's files, and a second restore of one restore point, have all ids of their original. Their restore points
/// would mix with the original's, and a restore could bring back the records of a test. The metadata log tells them apart.
///
/// A snapshot of a running cluster looks like that cluster after a crash, so it may add restore points. But the cluster that has been
/// running all along keeps the URL. In that case this returns its own last restore point, with the copy among the refused ones.
pub(crate) async fn check_history<E: Env>(
    vault: &BackupVault<E>,
    newest: Option<&BackupPoint>,
    history: &ClusterHistory,
) -> BackupResult<Option<BackupPoint>> {
    let Some(newest) = newest.filter(|point| !history.continues(point)) else { return Ok(None) };
    let mut since = newest.running_since;
    for _ in 0..RESTARTS_MAX {
        let before = if since > 1 { vault.intact_point(since - 1).await? } else { None };
        let Some(mut before) = before else { break };
        if history.was_running_at(&before) {
            before.refused_epochs.splice(..0, newest.metadata_epoch);
            return Ok(Some(before));
        }
        since = before.running_since;
    }
    let url = vault.url();
    Err(BackupError::Refused(format!(
        "the newest point of {url} is from another copy of this cluster: one of the two was started on copied or restored files. \
         Give a copy for tests a URL of its own. If this cluster is the one to back up, stop the other's backup, and run \
         `ottla backup create --full` once"
    )))
}

/// Prepares the chains of a cluster whose copy has added the restore points after `own`. A topic in which the copy may have written or
/// removed records is copied whole again. `ends` are this cluster's end offsets in the topics that are not compacted.
pub(crate) fn resume_after_copy<E: Env>(
    copier: &mut PackCopier<E>,
    own: &BackupPoint,
    ends: &PlaceOffsets,
    now_ms: i64,
) {
    let is_same = |old: &TopicChain, new: &TopicChain| {
        let mut pairs = old.partitions.iter().zip(&new.partitions).enumerate();
        old.based_ms == new.based_ms
            && old.partitions.len() == new.partitions.len()
            && pairs.all(|(index, (before, after))| {
                // The fetch of further records compares the last batch, and so finds the copy's own records.
                let is_compared = ends.get(&(old.id, index)) > Some(&after.end);
                before.start == after.start && (before.end == after.end || is_compared)
            })
    };
    for (id, topic) in &mut copier.topics {
        if own.topic_by_id(*id).is_none_or(|chain| !is_same(chain, &topic.chain)) {
            topic.chain.partitions.clear();
            topic.begin_anew(now_ms, CHANGED_BY_COPY);
        }
    }
    for chain in &own.topics {
        if let Entry::Vacant(entry) = copier.topics.entry(chain.id) {
            entry.insert(TopicCopy::new(chain.clone())).begin_anew(now_ms, CHANGED_BY_COPY);
        }
    }
}

/// The retention for the next restore point, in milliseconds.
pub(crate) async fn retention_ms<E: Env>(
    vault: &BackupVault<E>,
    newest: Option<&BackupPoint>,
    wish: RetentionWish,
) -> BackupResult<i64> {
    let stored_ms = newest.and_then(|point| point.head.keep_ms);
    let mut history_ms = 0;
    if let Some(newest) = newest.filter(|_| stored_ms.is_none()) {
        for number in vault.points_after(0).await?.into_iter().take(READS_AT_ONCE) {
            match vault.head(number).await {
                Ok(Some(oldest)) => {
                    history_ms = newest.head.time_ms.saturating_sub(oldest.time_ms);
                    break;
                }
                Ok(None) | Err(BackupError::Damaged(_)) => {}
                Err(error) => return Err(error),
            }
        }
    }
    Ok(expiry::retention_ms(wish, stored_ms, history_ms))
}

/// A running cluster looks for its own restore points across so many restarts of its copy.
const RESTARTS_MAX: usize = 8;
const COPIES_MAX: usize = 16;
const CHANGED_BY_COPY: &str = "a copy of the cluster has changed it in the backup";
