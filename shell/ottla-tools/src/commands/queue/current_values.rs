//! Knows the current value of each key of a compacted topic, so that a redrive does not change the topic's state.
//!
//! A record that is sent back becomes the newest of its key. If the key has changed or was erased since, that would overwrite the
//! newer value or revive the key. Values are compared, and not offsets, because a restore or a mirror changes the offsets.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use ottla_client::{
    Admin, ConsumedRecord, Consumer, ConsumerOptions, Isolation, OffsetSpec, TopicPartition,
};
use ottla_env::os::OsEnv;
use ottla_env::{Env, MonoTime};
use ottla_protocol::Str;

use crate::commands::position::{self, Position};
use crate::commands::{CommandResult, Failure, consume};

pub(super) struct CurrentValues {
    topic: Str,
    consumer: Consumer<OsEnv>,
    partitions: Vec<TopicPartition>,
    /// For the hash of a key and a partition, the timestamp of the last record and the hash of its value.
    last_records: BTreeMap<(u64, i32), (i64, u64)>,
    caught_up_at: Option<MonoTime>,
}

impl CurrentValues {
    pub(super) fn new(admin: &Admin<OsEnv>, topic: &Str) -> CommandResult<CurrentValues> {
        let partitions = consume::partitions(admin.client(), std::slice::from_ref(topic), &[])?;
        let options = ConsumerOptions {
            reset: Some(OffsetSpec::Earliest),
            auto_commit: None,
            isolation: Isolation::ReadCommitted,
            ..ConsumerOptions::default()
        };
        let mut consumer = Consumer::new(admin.client().clone(), options);
        consumer.assign(partitions.clone());
        Ok(CurrentValues {
            topic: topic.clone(),
            consumer,
            partitions,
            last_records: BTreeMap::new(),
            caught_up_at: None,
        })
    }

    /// Whether the key has this value now. `None` stands for a key that is erased.
    pub(super) async fn contains(
        &mut self,
        admin: &Admin<OsEnv>,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> CommandResult<bool> {
        let env = admin.client().env();
        if self.caught_up_at.is_none() {
            // The first pass may take long, so the second reads what was written meanwhile.
            self.catch_up(admin).await?;
        }
        if self.caught_up_at.is_none_or(|at| env.now().since(at) >= AGE_MAX) {
            self.catch_up(admin).await?;
            self.caught_up_at = Some(env.now());
        }
        let key = hash(Some(key));
        let newest =
            self.last_records.range((key, 0)..=(key, i32::MAX)).map(|(_, last)| last).max();
        Ok(newest.map_or(value.is_none(), |(_, current)| *current == hash(value)))
    }

    /// Reads up to the high watermarks. It waits for open transactions, because they hide the records after them.
    async fn catch_up(&mut self, admin: &Admin<OsEnv>) -> CommandResult<()> {
        let env = admin.client().env();
        let limit = admin.client().options().api_timeout;
        let ends =
            position::find(admin, &self.partitions, Position::End, Isolation::ReadUncommitted, 0)
                .await?;
        let mut deadline = env.now() + limit;
        while !consume::is_at_end(&self.consumer, &ends) {
            if env.now() >= deadline {
                return Err(Failure::Other(format!(
                    "cannot read {} to its end to look for newer values: a transaction is open, or a leader is missing; try again later",
                    self.topic
                )));
            }
            for ConsumedRecord { topic, partition, offset, timestamp, key, value, .. } in
                self.consumer.poll(POLL).await?
            {
                self.last_records
                    .insert((hash(key.as_deref()), partition), (timestamp, hash(value.as_deref())));
                if offset < ends[&TopicPartition::new(topic, partition)] {
                    deadline = env.now() + limit;
                }
            }
        }
        Ok(())
    }
}

fn hash(bytes: Option<&[u8]>) -> u64 {
    let mut hasher = DefaultHasher::new();
    bytes.hash(&mut hasher);
    hasher.finish()
}

const POLL: Duration = Duration::from_millis(100);
/// The topic is read to its end again after this time.
const AGE_MAX: Duration = Duration::from_millis(20);
