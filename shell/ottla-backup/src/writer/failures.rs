//! Clears the way after a restore point has failed, so that neither a full store nor an unfinished full copy stops all later ones.

use ottla_archive::names;
use ottla_env::Env;

use super::{BackupWriter, WriterSession};
use crate::copier::TopicCopy;
use crate::error::{BackupError, BackupResult};
use crate::retire;

impl<E: Env> BackupWriter<E> {
    /// Returns whether another attempt may succeed at once.
    pub(super) async fn prepare_retry(
        &mut self,
        session: &WriterSession<E>,
        error: &BackupError,
    ) -> bool {
        match error {
            // The write of a killed process, or one that timed out, may arrive late.
            BackupError::Overtaken => true,
            _ if error.is_failed_write() => self.make_room(session).await.unwrap_or_else(|error| {
                tracing::warn!("the backup cannot make room in its store: {error}");
                false
            }),
            BackupError::Store(..) => false,
            // The cluster may be unable to read old records. Then no full copy can be finished, but the chains that it should replace
            // need only new records.
            _ if self.options.is_full => {
                self.resumes_full_copies = false;
                false
            }
            _ => {
                let has_resumed = new_copies(session).any(|topic| topic.resumed_from_ms.is_some());
                has_resumed && std::mem::take(&mut self.resumes_full_copies)
            }
        }
    }

    /// Deletes what has expired. If that is nothing, a full copy cannot be finished, and its packs are deleted, because they would keep
    /// the store full for a whole retention period. Returns whether another attempt may succeed.
    async fn make_room(&self, session: &WriterSession<E>) -> BackupResult<bool> {
        let Some(newest) = &session.newest else { return Ok(false) };
        let check = self.expiry_check(Some(newest)).await?;
        if retire::expire(&self.vault, newest, check, true).await? > 0 {
            return Ok(true);
        }
        if newest.head.number > 1 {
            tracing::warn!(
                "no restore point has expired. If the store is full, enlarge it, or lower the retention with \
                 `ottla backup create URL --keep TIME --shorten`"
            );
        }
        let mut unused = Vec::new();
        for TopicCopy { chain, resumed_from_ms, .. } in new_copies(session) {
            if self.options.is_full || resumed_from_ms.is_some() {
                unused.extend(chain.numbers().map(|number| names::pack(chain.id, number)));
            }
        }
        // No restore point may have these packs: not this writer's, not a damaged one, and not one of a writer that has adopted them.
        if unused.is_empty()
            || session.is_point_sent
            || newest.head.number != session.last_number
            || !self.has_last_points(session.last_number, session.last_number).await?
        {
            return Ok(false);
        }
        self.vault.delete(&unused).await?;
        Ok(!self.options.is_full)
    }
}

/// The topics of the newest restore point that are being copied whole again.
fn new_copies<E: Env>(session: &WriterSession<E>) -> impl Iterator<Item = &TopicCopy> {
    session.copier.topics.values().filter(|topic| {
        let old = session.newest.as_ref().and_then(|point| point.topic_by_id(topic.chain.id));
        old.is_some_and(|old| old.based_ms != topic.chain.based_ms)
    })
}
