//! Reads and writes pins, which are the objects that keep a restore point from expiring.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use ottla_archive::names;
use ottla_archive::pins::{PointPin, RecordLoss};
use ottla_env::Env;
use ottla_env::store::ObjectPart;
use ottla_protocol::records::crc32c;

use crate::error::{BackupError, BackupResult};
use crate::vault::{BackupVault, PAGE_OBJECTS};

/// The losses of records that nobody has accepted yet, the oldest first.
///
/// # Errors
/// If the store fails.
pub async fn record_losses<E: Env>(vault: &BackupVault<E>) -> BackupResult<Vec<RecordLoss>> {
    let mut losses = Vec::new();
    for (pin, _) in list(vault).await? {
        if let PointPin::Loss(point) = pin
            && let Some(bytes) = vault.get(&pin.name(), ObjectPart::Whole, 0).await?
        {
            losses.push(RecordLoss::decode(point, bytes));
        }
    }
    Ok(losses)
}

/// Lets the restore point that is kept for a loss expire like any other.
///
/// # Errors
/// If the store fails, or this restore point is not kept for a loss.
pub async fn accept_loss<E: Env>(vault: &BackupVault<E>, point: u64) -> BackupResult {
    if record_losses(vault).await?.iter().all(|loss| loss.point != point) {
        return Err(BackupError::NotFound(format!(
            "{} does not keep point {point} for a loss; see `ottla backup list`",
            vault.url()
        )));
    }
    vault.delete(&[PointPin::Loss(point).name()]).await
}

/// Returns the restore points that must not expire, and deletes the pins of restores that were given up.
pub(crate) async fn pinned_points<E: Env>(vault: &BackupVault<E>) -> BackupResult<BTreeSet<u64>> {
    let mut points = BTreeSet::new();
    let mut outdated = Vec::new();
    for (pin, modified_ms) in list(vault).await? {
        match pin.kept_point(vault.env.wall_ms().saturating_sub(modified_ms)) {
            Some(point) => _ = points.insert(point),
            None => outdated.push(pin.name()),
        }
    }
    vault.delete(&outdated).await?;
    Ok(points)
}

/// Keeps a restore point from expiring while `restore` runs. A user who may only read the store can still restore, without a pin.
/// `target` names the place that is restored, so that a repeated command takes over the pin of an interrupted one.
pub(crate) async fn while_pinned<E: Env, T>(
    vault: &BackupVault<E>,
    point: u64,
    target: &str,
    restore: impl Future<Output = BackupResult<T>>,
) -> BackupResult<T> {
    let name = PointPin::Restore { point, id: crc32c(target.as_bytes()).into() }.name();
    if let Err(error) = vault.put(&name, Bytes::new()).await {
        tracing::warn!("point {point} may expire during the restore: {error}");
        return restore.await;
    }
    let outcome = tokio::select! {
        biased;
        never = renew(vault, &name) => match never {},
        outcome = restore => outcome,
    };
    // After a failure the pin stays, because the user will probably repeat the command.
    if outcome.is_ok() {
        let _or_it_ends_after_a_day = vault.delete(std::slice::from_ref(&name)).await;
    }
    outcome
}

async fn renew<E: Env>(vault: &BackupVault<E>, name: &str) -> Infallible {
    loop {
        vault.env.sleep(RENEW_EVERY).await;
        if let Err(error) = vault.put(name, Bytes::new()).await {
            tracing::warn!("the restore point may expire during the restore: {error}");
        }
    }
}

/// All pins, each with the time of its last write.
async fn list<E: Env>(vault: &BackupVault<E>) -> BackupResult<Vec<(PointPin, i64)>> {
    let mut pins = Vec::new();
    let mut after = None;
    loop {
        let page = vault.page(names::PINS, after.as_deref()).await?;
        pins.extend(
            page.iter().filter_map(|one| Some((PointPin::parse(&one.name)?, one.modified_ms))),
        );
        after = page.get(PAGE_OBJECTS - 1).map(|last| last.name.clone());
        if after.is_none() {
            return Ok(pins);
        }
    }
}

const RENEW_EVERY: Duration = Duration::from_secs(3600);
