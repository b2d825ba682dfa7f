//! Asks the scheduled backup process ("writer") of a backup URL for a full restore point, which copies every topic again, and waits
//! for it.
//!
//! A full copy takes many backup intervals. A second writer would keep losing the race for the next object name to the scheduled
//! writer, and never finish. So the request goes to the broker that chooses the writer, and the writer receives it in the response
//! to its next status report.

use std::time::Duration;

use ottla_archive::point::PointHead;
use ottla_client::Lane;
use ottla_client::backup_call::{BackupCall, BackupStatus};
use ottla_env::Env;
use ottla_protocol::Str;

use crate::error::{BackupError, BackupResult};
use crate::source;
use crate::writer::BackupWriter;

/// Requests a full restore point and waits for it. Returns `None` if the URL has no scheduled writer, or if that writer has
/// stopped.
pub(crate) async fn request<E: Env>(writer: &BackupWriter<E>) -> BackupResult<Option<PointHead>> {
    let vault = &writer.vault;
    let env = &vault.env;
    let numbers = vault.points_after(0).await?;
    let earlier = writer.newest_of(&numbers).await?.unwrap_or_default();
    let after = numbers.last().copied().unwrap_or(0);
    let call = BackupCall::FullPoint { url: Str::copy_from(vault.url()), after };
    let Some(first) = ask(writer, &call).await.filter(|status| status.has_writer) else {
        return Ok(None);
    };
    tracing::info!("a regular writer backs up to {}, and was asked for a full point", vault.url());
    let limit = writer.options.patience.max(STANDSTILL_MAX);
    let mut last = first.clone();
    let mut moved_at = env.now();
    let mut seen = after;
    let known_by = env.now() + REQUEST_KNOWN_AFTER;
    let mut other_points = 0;
    loop {
        env.sleep(ASK_EVERY).await;
        for number in vault.points_after(seen).await? {
            seen = number;
            if let Some(point) =
                vault.intact_point(number).await?.filter(|point| point.is_full_since(&earlier))
            {
                return Ok(Some(point.head));
            }
            other_points += u32::from(env.now() > known_by);
        }
        if let Some(status) = ask(writer, &call).await {
            if !status.has_writer {
                return Ok(None);
            }
            // Unless the writer says otherwise, the first failure may be that of an attempt from before the request.
            let own = status.fault.strip_prefix(FULL_POINT_FAILED);
            if status.failures >= first.failures + if own.is_some() { 1 } else { 2 } {
                return Err(BackupError::Refused(format!(
                    "the regular writer {FULL_POINT_FAILED}{}",
                    own.unwrap_or(&status.fault)
                )));
            }
            if status.copied_bytes != last.copied_bytes {
                writer.progress().add(status.copied_bytes.saturating_sub(last.copied_bytes), 0);
                moved_at = env.now();
            }
            last = status;
        }
        // One incremental restore point may have been in progress already. More of them mean that the writer ignores the request.
        if other_points > 1 || env.now().since(moved_at) > limit {
            return Err(BackupError::Refused(format!(
                "the regular writer of {} makes no progress with the full point; see `ottla cluster health`. A writer of \
                 release 0.4.0 takes no such request, so stop it first",
                vault.url()
            )));
        }
    }
}

/// Asks the first broker that answers, as the writer's reports do. `None` if none does, or if it does not know the call.
async fn ask<E: Env>(writer: &BackupWriter<E>, call: &BackupCall) -> Option<BackupStatus> {
    let client = &writer.client;
    let env = client.env();
    let _or_the_known_brokers = env.timeout(ANSWER_MAX, client.metadata(Some(&[]))).await;
    for id in Vec::from_iter(client.cluster().brokers.keys().copied()) {
        let asking = source::call(client, (id, Lane::default()), call);
        if let Ok(Ok(answer)) = env.timeout(ANSWER_MAX, asking).await {
            return BackupStatus::decode(answer?);
        }
    }
    None
}

/// The start of the fault that a scheduled writer reports for a full restore point.
pub(crate) const FULL_POINT_FAILED: &str = "cannot make the full point: ";
const ASK_EVERY: Duration = Duration::from_secs(1);
/// A scheduled writer sends several status reports within this time, so by then it has learned of the request.
const REQUEST_KNOWN_AFTER: Duration = Duration::from_secs(30);
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// Time limit without progress. It must exceed the 30 s for which a writer waits after a failure.
const STANDSTILL_MAX: Duration = Duration::from_secs(120);
