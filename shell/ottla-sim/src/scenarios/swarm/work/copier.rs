//! Copies the committed records of one topic to another exactly once: each transaction has the copies and the offsets
//! of their originals. Several copiers share the work as members of a group.
//!
//! Source: KIP-447.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::{
    ConsumedRecord, Consumer, ConsumerOptions, Isolation, OffsetSpec, TopicPartition,
};
use ottla_env::sim::{Random, SimEnv};
use ottla_env::{Env, MonoTime};
use ottla_judge::What;
use ottla_judge::watch::COPY_SIGN;
use ottla_protocol::Str;

use super::super::recorder::name_of;
use super::caller::{CoordinatorType, RawClient};
use super::offsets::committed;
use super::transactional::{CommittingMember, KnownOutcome, TransactionalClient};
use super::transactions::{SentPart, note_end};
use super::{CALL_LIMIT, COPIERS, COPIES, LEDGER, RETRY, SwarmSetup, connect, pause, place};

const POLL: Duration = Duration::from_millis(300);
const SESSION: Duration = Duration::from_secs(6);
const TRANSACTION: Duration = Duration::from_secs(5);
/// Additional time to end a transaction.
const END_LIMIT: Duration = Duration::from_secs(10);
/// Maximum number of polls of one session.
const POLLS_MAX: u64 = 60;

struct CopySession<E: Env> {
    env: E,
    setup: Arc<SwarmSetup>,
    random: Random,
    who: String,
    consumer: Consumer<E>,
    client: TransactionalClient<E>,
    /// The group's generation in which the positions were set.
    generation: i32,
    number: u64,
}

/// Copies until the run stops. Starts again after a failed transaction, to continue at the committed offsets.
pub(super) async fn run(env: SimEnv, setup: Arc<SwarmSetup>, mut random: Random, copier: u64) {
    for session in 0.. {
        if setup.is_stopping() {
            return;
        }
        let options = ConsumerOptions {
            group: Some(COPIERS.into()),
            reset: Some(OffsetSpec::Earliest),
            isolation: Isolation::ReadCommitted,
            auto_commit: None,
            session_timeout: SESSION,
            heartbeat_interval: Duration::from_secs(1),
            rebalance_timeout: Duration::from_secs(10),
            poll_records_max: random.between(1, 60) as usize,
            ..ConsumerOptions::default()
        };
        let id = format!("copier-{copier}");
        let session = CopySession {
            consumer: Consumer::new(connect(&env, &setup.bootstrap), options),
            client: TransactionalClient::new(&env, &setup, &mut random, &id, TRANSACTION),
            env: env.clone(),
            setup: setup.clone(),
            random: Random::new(random.next_u64()),
            who: format!("k{copier}.{session}"),
            generation: -1,
            number: 0,
        };
        session.run().await;
        pause(&env, &mut random, 1_000).await;
    }
}

impl<E: Env> CopySession<E> {
    async fn run(mut self) {
        if self.consumer.subscribe([LEDGER.into()]).is_err() {
            return;
        }
        self.setup.recorder.note(self.env.now(), &self.who, What::Idempotent);
        for _ in 0..self.random.between(3, POLLS_MAX) {
            if self.setup.is_stopping() {
                break;
            }
            let polled = self.consumer.poll(POLL).await;
            let (_, generation) = self.consumer.membership();
            if std::mem::replace(&mut self.generation, generation) != generation {
                // The group has rebalanced. Discard this poll's records, because an open transaction may still move the
                // committed offsets.
                if !self.continue_at_committed().await {
                    return;
                }
                continue;
            }
            match polled {
                Ok(records) if records.is_empty() => {}
                Ok(records) => {
                    if !self.copy(records).await {
                        return;
                    }
                }
                Err(_) => self.env.sleep(RETRY).await,
            }
        }
        if self.random.chance(50) {
            let _ = self.consumer.close().await;
        }
    }

    /// Sets the positions to the group's committed offsets, once no transaction can change them.
    async fn continue_at_committed(&mut self) -> bool {
        let owned: Vec<TopicPartition> = self.consumer.assignment().cloned().collect();
        let deadline = self.env.now() + CALL_LIMIT;
        for partition in &owned {
            let found = until_stable(&mut self.client.caller, partition, deadline).await;
            let Some(offset) = found else { return false };
            if self.consumer.seek(partition, offset.max(0)).is_err() {
                return false;
            }
        }
        true
    }

    /// Copies records in one transaction. Returns whether it was committed.
    async fn copy(&mut self, records: Vec<ConsumedRecord>) -> bool {
        let deadline = self.env.now() + CALL_LIMIT;
        let wants_newer =
            self.setup.choice.transactions.is_some_and(|t| t.is_newer(&mut self.random));
        if !self.client.begin(wants_newer, deadline).await {
            return false;
        }
        let txn = format!("{}.{}", self.who, self.number);
        self.number += 1;
        let (member_id, generation) = self.consumer.membership();
        let member = CommittingMember { group: COPIERS.into(), member_id, generation };
        let mut offsets = BTreeMap::new();
        let mut by_partition: BTreeMap<i32, Vec<String>> = BTreeMap::new();
        for record in records {
            let value = record.value.unwrap_or_default();
            // A producer without idempotence may have written the input record twice. So each copy gets a unique name that includes
            // the input offset.
            let copy = format!("{txn}.{}{COPY_SIGN}{}", record.offset, name_of(&value));
            by_partition.entry(record.partition).or_default().push(copy);
            let partition = TopicPartition::new(record.topic, record.partition);
            offsets.insert(partition, record.offset + 1);
        }
        let mut parts: Vec<SentPart> = Vec::new();
        let mut is_sent = true;
        for (partition, copies) in by_partition {
            for v in &copies {
                let now = self.env.now();
                let at = place(COPIES, partition);
                self.setup.recorder.note(now, &self.who, What::Send { at, v });
                self.setup.recorder.note(now, &self.who, What::Part { txn: &txn, v });
            }
            let first = match is_sent {
                true => self.client.send((COPIES, partition), &copies, deadline).await.ok(),
                false => None,
            };
            is_sent &= first.is_some();
            let copies = (0..).zip(copies);
            parts.extend(copies.map(|(i, v)| (COPIES, partition, v, first.map(|first| first + i))));
        }
        if self.random.chance(10) {
            pause(&self.env, &mut self.random, 7_000).await;
        }
        let has_offsets =
            is_sent && self.client.commit_offsets(&member, &offsets, deadline).await.is_ok();
        // Sometimes the application aborts, and then the offsets must not be committed either.
        let commit = has_offsets && !self.random.chance(15);
        let ended = self.client.end(commit, self.env.now() + END_LIMIT).await;
        note_end(&self.setup, self.env.now(), &self.who, ended, &parts);
        ended == KnownOutcome::Committed
    }
}

/// The offset that the copiers have committed, once no open transaction can change it. -1 if there is none.
pub(in super::super) async fn until_stable<E: Env>(
    caller: &mut RawClient<E>,
    partition: &TopicPartition,
    deadline: MonoTime,
) -> Option<i64> {
    let group = Str::from(COPIERS);
    while caller.env.now() < deadline {
        if let Some(node) = caller.coordinator(CoordinatorType::Group, &group).await
            && let Some(offset) = committed(caller, node, &group, partition).await
        {
            return Some(offset);
        }
        caller.pause().await;
    }
    None
}
