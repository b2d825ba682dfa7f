//! Tiered topics: their settings, an object store that fails, a client that reads old records, and the checks of the
//! bucket.

mod options;
mod store;
mod history;
mod tier_reader;
mod objects;
mod evicted;

use ottla_client::TopicPartition;
use ottla_client::admin::{ConfigChange, Resource};
use ottla_env::Task;
use ottla_env::sim::Random;

pub use history::TierCounts;
pub(super) use history::TierHistory;
pub(super) use options::TierWork;
pub(super) use store::FaultyStore;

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
            // In a cluster with prepared disks (`aged.rs`) the topic already exists, so turn on tiering for it.
            let settings = self.setup.tier_settings().into_iter();
            let changes: Vec<_> =
                settings.map(|(key, value)| ConfigChange::Set(key, value)).collect();
            let changed =
                self.admin().alter_configs(&Resource::Topic(STEADY.into()), &changes, false).await;
            changed.map_err(|error| format!("{STEADY} cannot be tiered: {error}"))?;
        }
        // If the operator may lose records, the invariants of a reader do not hold.
        if self.setup.choice.may_lose_records() {
            return Ok(None);
        }
        let env = &self.clients[1];
        let random = Random::new(self.focused.next_u64());
        let run = tier_reader::run(env.clone(), self.setup.clone(), first, random);
        Ok(Some(spawn(env, "archivist", run)))
    }

    /// Sends DeleteRecords up to the first offset of the topic on prepared disks (`aged.rs`). This deletes nothing, but confirms
    /// that no earlier records exist in the tier. `docs/reference/tiered-storage.md` asks an operator to do that if a leader has
    /// failed just when tiering was turned on. If a partition needs this confirmation and rejects it, the later checks fail.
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
