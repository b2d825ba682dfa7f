//! Decides whether a cluster may add restore points (saved states of the cluster) to an existing backup, and how long they are
//! retained.

use ottla_archive::expiry::{self, RetentionWish};
use ottla_archive::point::BackupPoint;
use ottla_client::backup_call::BrokerProcesses;
use ottla_client::cluster::Cluster;
use ottla_env::Env;
use ottla_protocol::Uuid;

use crate::error::{BackupError, BackupResult};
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
    let advice = "give each cluster a URL of its own, or restore the backup if this cluster has lost its disks";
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

/// Fails if the newest restore point is not from this cluster's own past.
///
/// A copy of a cluster's files, and a second restore of one restore point, have all ids of their original. Their restore points
/// would mix with the original's, and a restore could bring back the records of a test. In one history, a broker's process either
/// was registered at the newest restore point, or has registered later in the metadata log. A process that has registered earlier,
/// and that the restore point does not know, belongs to another history.
pub(crate) fn check_history(
    url: &str,
    newest: Option<&BackupPoint>,
    processes: &BrokerProcesses,
) -> BackupResult {
    let Some(newest) = newest.filter(|point| !point.incarnations.is_empty()) else { return Ok(()) };
    let mut running = processes.all.iter().filter(|one| !one.is_fenced);
    if running.clone().any(|one| newest.incarnations.contains(&one.incarnation_id))
        || running.all(|one| one.epoch >= newest.metadata_offset)
    {
        return Ok(());
    }
    Err(BackupError::Refused(format!(
        "the newest point of {url} is from another copy of this cluster: one of the two was started on copied or restored files. \
         Give a copy for tests a URL of its own. If this cluster is the one to back up, stop the other's backup, and run \
         `ottla backup create --full` once"
    )))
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
