//! Checks transactions after the last fault. Every transaction must be committed or aborted, also those of clients that are gone.
//! The output topic of the read-process-write clients ("copiers") must have exactly the committed records of their input topic.

use ottla_client::{Admin, Isolation, OffsetSpec, TopicPartition};
use ottla_env::MonoTime;
use ottla_env::sim::{Random, SimEnv};
use ottla_judge::watch::Copied;

use super::SwarmRun;
use super::closing::CHECK_INTERVAL;
use super::work::caller::RawClient;
use super::work::{COPIES, LEDGER, TABLE, copier};

impl SwarmRun<'_> {
    /// Waits until consumers of committed records can read every partition to its end.
    pub(super) async fn until_decided(
        &self,
        admin: &Admin<SimEnv>,
        calm_since: MonoTime,
    ) -> Result<(), String> {
        if self.setup.choice.transactions.is_none() {
            return Ok(());
        }
        loop {
            let Some(text) = self.undecided(admin).await else { return Ok(()) };
            if self.left(calm_since).is_zero() {
                return Err(format!("liveness: {text}"));
            }
            self.sim.sleep(CHECK_INTERVAL).await;
        }
    }

    /// Describes a partition whose last stable offset is below its end.
    async fn undecided(&self, admin: &Admin<SimEnv>) -> Option<String> {
        let indexes = 0..self.setup.choice.partitions;
        let partitions = [LEDGER, COPIES].into_iter().flat_map(|topic| {
            indexes
                .clone()
                .map(move |index| (TopicPartition::new(topic, index), OffsetSpec::Latest))
        });
        let table = self.setup.choice.compaction.map(|_| TopicPartition::new(TABLE, 0));
        let asked: Vec<_> = partitions.chain(table.zip(Some(OffsetSpec::Latest))).collect();
        // List the high watermark first, because markers may arrive between the two requests.
        let ends = admin.list_offsets(&asked, Isolation::ReadUncommitted).await;
        let stable = admin.list_offsets(&asked, Isolation::ReadCommitted).await;
        let (Ok(ends), Ok(stable)) = (ends, stable) else {
            return Some("the ends of the partitions are unknown".to_owned());
        };
        asked.iter().find_map(|(partition, _)| {
            let end = ends.get(partition).map_or(-1, |found| found.offset);
            let stable = stable.get(partition).map_or(-1, |found| found.offset);
            let text = || {
                format!(
                    "{partition} ends at {end}, but a transaction is open since offset {stable}"
                )
            };
            (stable < end || stable < 0).then(text)
        })
    }

    /// Compares the records that the final read has found in the original topic and in its copy.
    pub(super) async fn compare_copies(&self, env: &SimEnv) -> Result<(), String> {
        if self.setup.choice.transactions.is_none_or(|transactions| transactions.copiers == 0) {
            return Ok(());
        }
        let mut caller = RawClient::new(env, &self.setup, &mut Random::new(0));
        for index in 0..self.setup.choice.partitions {
            let partition = TopicPartition::new(LEDGER, index);
            let deadline = self.sim.now() + super::RECOVERY_LIMIT;
            let committed = copier::until_stable(&mut caller, &partition, deadline).await;
            let committed = committed.ok_or_else(|| {
                format!("liveness: the copiers' offset of {partition} stays part of a transaction")
            })?;
            let originals = self.setup.recorder.final_records(LEDGER, index);
            let copies = self.setup.recorder.final_records(COPIES, index);
            let copies: Vec<String> = copies.into_iter().map(|(_, value)| value).collect();
            let wrong = Copied::holds(&partition.to_string(), &originals, &copies, committed);
            if let Some(wrong) = wrong {
                self.setup.recorder.wrong(self.sim.now(), "closing", &wrong.to_string());
            }
        }
        Ok(())
    }
}
