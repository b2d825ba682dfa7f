//! Deletes what a backup no longer needs: it drops packs (objects with batches) from topics' chains, then deletes expired restore
//! points, and then the packs that no restore point uses.
//!
//! A chain is the sequence of packs of one topic. A restore point is one state of the cluster, and lists the chain of each topic.

use futures_util::future::join_all;
use ottla_archive::chain::TopicChain;
use ottla_archive::expiry::{self, ExpiryCheck};
use ottla_archive::names;
use ottla_archive::point::{BackupPoint, PointHead};
use ottla_env::Env;

use crate::error::{BackupError, BackupResult};
use crate::pins::pinned_points;
use crate::vault::{BackupVault, PAGE_OBJECTS, READS_AT_ONCE};

/// Drops packs from the front of a chain as long as the topic has deleted all of their records.
pub(crate) async fn trim<E: Env>(vault: &BackupVault<E>, chain: &mut TopicChain) -> BackupResult {
    let mut count = 1;
    while !chain.packs.is_empty() {
        let id = chain.id;
        let reads =
            Vec::from_iter(chain.numbers().take(count).map(|number| vault.index(id, number)));
        for index in join_all(reads).await {
            if !chain.drop_first(&index?) {
                return Ok(());
            }
        }
        count = (count * 2).min(READS_AT_ONCE);
    }
    Ok(())
}

/// Deletes the expired restore points that no pin keeps, and from time to time the packs that only they have used. With `needs_room`
/// it always looks for such packs. Returns the number of deleted objects.
pub(crate) async fn expire<E: Env>(
    vault: &BackupVault<E>,
    newest: &BackupPoint,
    check: ExpiryCheck,
    needs_room: bool,
) -> BackupResult<usize> {
    let Some(mut found) = find_expired(vault, &newest.head, check).await? else { return Ok(0) };
    if found.expired.is_empty() && !needs_room {
        return Ok(0);
    }
    let pinned = pinned_points(vault).await?;
    found.expired.retain(|(number, _)| !pinned.contains(number));
    let first = found.expired.iter().find_map(|(_, head)| head.clone());
    let is_due = |first: &PointHead| expiry::is_sweep_due(first, &found.oldest, check.keep_ms);
    let sweeps = needs_room || first.as_ref().is_some_and(is_due);
    let gone = match first {
        Some(first) if sweeps => vault.intact_point(first.number).await?,
        _ => None,
    };
    let names = Vec::from_iter(found.expired.iter().map(|(number, _)| names::point(*number)));
    vault.delete(&names).await?;
    if !sweeps {
        return Ok(names.len());
    }
    for number in found.oldest.number..=newest.head.number {
        if let Some(mut oldest) = vault.intact_point(number).await? {
            let mut older = Vec::new();
            for number in pinned.range(..number) {
                // A damaged one stops the sweep, because its packs may have the only copy of lost records, and nothing else tells which
                // they are.
                older.extend(vault.point(*number).await?);
            }
            // If its writer's clock was ahead, the packs of later topics would look older than this restore point.
            oldest.head.time_ms = oldest.head.time_ms.min(found.oldest_stored_ms);
            return Ok(names.len() + sweep(vault, gone.as_ref(), (&oldest, newest), &older).await?);
        }
    }
    Ok(names.len())
}

struct ExpiredPoints {
    /// The numbers and the heads. A damaged restore point has no head, and expires together with the next intact one.
    expired: Vec<(u64, Option<PointHead>)>,
    /// The first restore point that has not expired, and the time of its write by the store's clock.
    oldest: PointHead,
    oldest_stored_ms: i64,
}

/// Returns `None` if even the newest restore point is gone.
async fn find_expired<E: Env>(
    vault: &BackupVault<E>,
    newest: &PointHead,
    check: ExpiryCheck,
) -> BackupResult<Option<ExpiredPoints>> {
    let mut expired = Vec::new();
    let mut damaged = Vec::new();
    let mut after = None;
    loop {
        let page = vault.page(names::POINTS, after.as_deref()).await?;
        for object in &page {
            let Some(number) = names::parse_point(&object.name) else { continue };
            match vault.head(number).await {
                Ok(Some(head)) if check.is_expired(&head, newest) => {
                    expired.append(&mut damaged);
                    expired.push((number, Some(head)));
                }
                Ok(Some(oldest)) => {
                    let oldest_stored_ms = object.modified_ms;
                    return Ok(Some(ExpiredPoints { expired, oldest, oldest_stored_ms }));
                }
                Ok(None) | Err(BackupError::Damaged(_)) => damaged.push((number, None)),
                Err(error) => return Err(error),
            }
        }
        after = page.get(PAGE_OBJECTS - 1).map(|object| object.name.clone());
        if after.is_none() {
            return Ok(None);
        }
    }
}

/// Deletes the packs that neither the `kept` range of restore points nor a `pinned` older one uses. Returns their number.
async fn sweep<E: Env>(
    vault: &BackupVault<E>,
    gone: Option<&BackupPoint>,
    kept: (&BackupPoint, &BackupPoint),
    pinned: &[BackupPoint],
) -> BackupResult<usize> {
    let mut count = 0;
    let mut after = None;
    loop {
        let mut page = vault.page(names::PACKS, after.as_deref()).await?;
        after = page.get(PAGE_OBJECTS - 1).map(|object| object.name.clone());
        page.retain(|one| {
            expiry::is_unused((&one.name, one.modified_ms), gone, kept)
                && !pinned.iter().any(|point| point.has_pack(&one.name))
        });
        let unused = Vec::from_iter(page.into_iter().map(|object| object.name));
        vault.delete(&unused).await?;
        count += unused.len();
        if after.is_none() {
            return Ok(count);
        }
    }
}
