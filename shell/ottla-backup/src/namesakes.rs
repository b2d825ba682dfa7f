//! Finds the topic to restore if several topics in a backup have had the same name.
//!
//! A running client creates a deleted topic again, and the next restore point has that one under the same name. A restore of "the
//! newest point with this name" would bring back the empty topic and report success. So a topic is chosen by its id, and the user
//! must choose if a name has several.

use futures_util::future::join_all;
use ottla_archive::point::{BackupPoint, StoredTopic};
use ottla_env::Env;
use ottla_protocol::Uuid;
use ottla_trees::IndirectSort;

use crate::error::{BackupError, BackupResult};
use crate::vault::{BackupVault, PointChoice, READS_AT_ONCE};

/// Returns the topics of this name in all readable restore points, ordered by the last restore point that has each.
///
/// # Errors
/// If the store fails, or has no restore point.
pub async fn topics_named<E: Env>(
    vault: &BackupVault<E>,
    name: &str,
) -> BackupResult<Vec<StoredTopic>> {
    let all = vault.all_points().await?;
    let mut unread = all.clone();
    let mut found = Vec::<StoredTopic>::new();
    let mut count = 1;
    while !unread.is_empty() {
        let latest = unread.split_off(unread.len().saturating_sub(count));
        let reads = Vec::from_iter(latest.iter().rev().map(|number| vault.point(*number)));
        for point in join_all(reads).await {
            let point = match point {
                Ok(Some(point)) => point,
                Ok(None) | Err(BackupError::Damaged(_)) => continue,
                Err(error) => return Err(error),
            };
            let own = point.topic(name).map(|topic| point.stored(topic));
            let deleted = point.deleted.iter().filter(|one| one.name == *name).cloned();
            for topic in own.into_iter().chain(deleted) {
                let is_stored = all.binary_search(&topic.last_point).is_ok();
                if is_stored && found.iter().all(|known| known.id != topic.id) {
                    found.push(topic);
                }
            }
            // The restore points of release 0.4.0 list no deleted topics, so each of them must be read.
            unread.retain(|number| point.deleted_since.is_none_or(|since| *number < since));
        }
        count = (count * 2).min(READS_AT_ONCE);
    }
    found.indirect_sort_by_key(|topic| topic.last_point);
    Ok(found)
}

/// The restore point from which to restore a topic, and the other topics of its name.
pub(crate) async fn choose<E: Env>(
    vault: &BackupVault<E>,
    (name, id): (&str, Option<Uuid>),
    choice: PointChoice,
) -> BackupResult<(BackupPoint, Vec<StoredTopic>)> {
    let mut point = vault.choose(choice).await?;
    let mut namesakes = topics_named(vault, name).await?;
    if id.is_none() && choice == PointChoice::Newest && namesakes.len() > 1 {
        return Err(BackupError::Ambiguous(namesakes));
    }
    let is_meant = |found: Uuid| id.is_none_or(|id| id == found);
    let has_topic = |point: &BackupPoint| point.topic(name).is_some_and(|topic| is_meant(topic.id));
    let earlier =
        namesakes.iter().rfind(|one| is_meant(one.id) && one.last_point < point.head.number);
    if let Some(earlier) =
        earlier.filter(|_| !has_topic(&point) && !matches!(choice, PointChoice::Number(_)))
    {
        point = vault.choose(PointChoice::Number(earlier.last_point)).await?;
    }
    if !has_topic(&point) {
        let with_id = id.map(|id| format!(" with the id {id}")).unwrap_or_default();
        return Err(BackupError::NotFound(format!(
            "no such point of {} has a topic {name:?}{with_id}; check its name, or see `ottla backup list --topic`",
            vault.url()
        )));
    }
    namesakes.retain(|one| point.topic_by_id(one.id).is_none());
    Ok((point, namesakes))
}
