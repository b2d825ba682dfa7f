//! Deletes what a backup no longer needs: it drops packs (objects with batches) from topics' chains, then deletes expired restore
//! points, and then the packs that no restore point uses.
//!
//! A chain is the sequence of packs of one topic. A restore point is one state of the cluster, and lists the chain of each topic.

use futures_util::future::join_all;
use ottla_archive::chain::TopicChain;
use ottla_archive::point::BackupPoint;
use ottla_archive::{expiry, names};
use ottla_env::Env;

use crate::error::{BackupError, BackupResult};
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

/// Deletes at most a page of expired restore points. Returns their number.
pub(crate) async fn expire<E: Env>(
    vault: &BackupVault<E>,
    newest: &BackupPoint,
    keep_ms: i64,
) -> BackupResult<usize> {
    let page = vault.page(names::POINTS, None).await?;
    let numbers = Vec::from_iter(page.iter().filter_map(|object| names::parse_point(&object.name)));
    let mut first_expired = None;
    let mut count = 0;
    let mut oldest = None;
    for (at, number) in numbers.iter().enumerate() {
        match vault.head(*number).await {
            Ok(Some(head)) if expiry::is_expired(&head, &newest.head, keep_ms) => {
                first_expired.get_or_insert(head);
                count = at + 1;
            }
            Ok(Some(head)) => {
                oldest = Some(head);
                break;
            }
            // A missing or damaged restore point is deleted together with the next one that expires.
            Ok(None) | Err(BackupError::Damaged(_)) => {}
            Err(error) => return Err(error),
        }
    }
    let Some(expired) = first_expired else { return Ok(0) };
    let oldest = oldest.filter(|oldest| expiry::is_sweep_due(&expired, oldest, keep_ms));
    let gone =
        if oldest.is_some() { vault.point(expired.number).await.ok().flatten() } else { None };
    vault
        .delete(&Vec::from_iter(numbers[..count].iter().map(|number| names::point(*number))))
        .await?;
    if let Some(oldest) = oldest
        && let Some(oldest) = vault.point(oldest.number).await?
    {
        sweep(vault, gone.as_ref(), (&oldest, newest)).await?;
    }
    Ok(count)
}

async fn sweep<E: Env>(
    vault: &BackupVault<E>,
    gone: Option<&BackupPoint>,
    kept: (&BackupPoint, &BackupPoint),
) -> BackupResult {
    let mut after = None;
    loop {
        let page = vault.page(names::PACKS, after.as_deref()).await?;
        after = page.get(PAGE_OBJECTS - 1).map(|object| object.name.clone());
        let unused = page
            .into_iter()
            .filter(|one| expiry::is_unused((&one.name, one.modified_ms), gone, kept));
        let unused = Vec::from_iter(unused.map(|object| object.name));
        vault.delete(&unused).await?;
        if after.is_none() {
            return Ok(());
        }
    }
}
