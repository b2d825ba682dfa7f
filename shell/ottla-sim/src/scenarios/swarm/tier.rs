//! Tiered topics: their settings, an object store that fails, a client that reads old records, and the checks of the
//! bucket.

mod options;
mod store;
mod history;
mod archivist;
mod objects;
mod evicted;

use ottla_client::TopicPartition;
use ottla_client::admin::{ConfigChange, Resource};
use ottla_env::Task;
use ottla_env::sim::Random;

pub use history::TierCounts;
pub(super) use history::TierHistory;
pub(super) use options::TierWork;
pub(super) use store::TroubledStore;

use super::SwarmRun;
use super::work::{STEADY, spawn};

impl SwarmRun<'_> {
    /// Starts the client of the tier, if the run has one.
    pub(super) async fn begin_tier(&mut self) -> Result<Option<(&'static str, Task)>, String> {
        if self.store.is_none() {
            return Ok(None);
        }
        let first = self.first_offset();
        if first > 0 {
            // An aged cluster has the topic from before.
            let settings = self.setup.tier_settings().into_iter();
            let changes: Vec<_> =
                settings.map(|(key, value)| ConfigChange::Set(key, value)).collect();
            let changed =
                self.admin().alter_configs(&Resource::Topic(STEADY.into()), &changes, false).await;
            changed.map_err(|error| format!("{STEADY} cannot be tiered: {error}"))?;
        }
        // After a loss, no promise to a reader holds.
        if self.setup.choice.has_gamble() {
            return Ok(None);
        }
        let (env, random) = (&self.clients[1], Random::new(self.focused.next_u64()));
        let run = archivist::run(env.clone(), self.setup.clone(), first, random);
        Ok(Some(spawn(env, "archivist", run)))
    }

    /// Confirms that an aged topic has no records below its first offset, as `docs/known-limits.md` asks after a leader has failed
    /// just when the tier was turned on. This deletes nothing. A partition that needs it and refuses it fails the later checks.
    pub(super) async fn confirm_tier_start(&self) {
        let first = self.first_offset();
        if self.store.is_none() || first == 0 {
            return;
        }
        for index in 0..self.setup.choice.partitions {
            let partition = TopicPartition::new(STEADY, index);
            let start = self.admin().delete_records(&partition, first).await;
            tracing::info!(%partition, ?start, "the operator confirms the start");
        }
    }
}
