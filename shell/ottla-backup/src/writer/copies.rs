//! Applies the rules of `succession` to a writer's session, if a copy of the cluster has used the same URL.

use ottla_archive::pins::PointPin;
use ottla_env::Env;

use super::{BackupWriter, WriterSession};
use crate::cut::CutFinder;
use crate::describe;
use crate::error::{BackupError, BackupResult};
use crate::source::{self, LATEST, SourceLayout};
use crate::succession::{self, ClusterHistory};

impl<E: Env> BackupWriter<E> {
    /// Fails if the URL belongs to another copy of this cluster. If it belongs to this one, goes on from its own last restore point.
    pub(super) async fn check_history(
        &self,
        session: &mut WriterSession<E>,
        history: &ClusterHistory,
        layout: &SourceLayout,
    ) -> BackupResult {
        match succession::check_history(&self.vault, session.newest.as_ref(), history).await {
            Ok(None) => {}
            Ok(Some(own)) => {
                tracing::warn!(
                    "points {} to {} of {} are from a copy of this cluster; give a copy for tests a URL of its own",
                    own.head.number + 1,
                    session.last_number,
                    self.vault.url()
                );
                // In a compacted topic, the cleaner may have removed the batch that would show the copy's records.
                let settings = describe::retentions(&self.client, layout).await?;
                let comparable = layout.select(|topic| {
                    settings.get(topic).is_some_and(|one| !one.has_policy("compact"))
                });
                let ends = source::offsets(&self.client, &comparable, LATEST).await?;
                succession::resume_after_copy(
                    &mut session.copier,
                    &own,
                    &ends,
                    self.vault.env.wall_ms(),
                );
                session.finder = CutFinder::after(Some(&own));
                // These losses are the copy's. This run finds any of its own again.
                let of_copy =
                    session.record_losses.extract_if(.., |loss| loss.point >= own.head.number);
                let pins = Vec::from_iter(of_copy.map(|loss| PointPin::Loss(loss.point).name()));
                self.vault.delete(&pins).await?;
                session.newest = Some(own);
            }
            // A full restore point shares no pack with earlier ones, and is the operator's way to choose this cluster.
            Err(BackupError::Refused(_)) if self.options.is_full => {
                session.finder = CutFinder::after(None)
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }
}
