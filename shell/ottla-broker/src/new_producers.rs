//! Finds clients that make a new idempotent producer for each record, for `ottla cluster health`.
//!
//! Each replica keeps the state of a producer for `producer.id.expiration.ms` after its last batch, outside `ottla.memory.budget`.
//! Only the first batch of a producer in a partition comes here. The producers are counted by topic and not by client id, because
//! Java's producers number their default ids.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::time::Duration;

use ottla_env::MonoTime;
use ottla_protocol::Str;
use parking_lot::Mutex;

use crate::meters::shortened;

/// The memory of the state of a producer that has written one or two batches to a partition.
const STATE_BYTES: u64 = 100;
/// A topic's count goes on while each period brings at least `PERIOD_MIN` new producers. Otherwise it begins again.
const PERIOD: Duration = Duration::from_secs(120);
const PERIOD_MIN: u64 = 20;
/// The count of producers with a single batch from which a topic gets a note. `PROBLEM_MIN` applies while memory is short.
const NOTE_MIN: u64 = 1_000;
const PROBLEM_MIN: u64 = 100;
/// Memory is short once the states of all producers take the budget divided by this.
const BUDGET_PARTS: u64 = 4;
const TOPICS_MAX: usize = 1_000;
/// The number of a topic's last producers that are checked for a second batch.
const SAMPLES_MAX: usize = 16;
const RECENT_IDS: usize = 1_024;

#[derive(Default)]
pub(crate) struct NewProducers(Mutex<NewProducerTable>);

#[derive(Default)]
struct NewProducerTable {
    topics: BTreeMap<Str, TopicProducers>,
    /// The last producer id for each remainder of a division by [`RECENT_IDS`], so that a producer with many partitions counts once.
    recent_ids: BTreeMap<usize, i64>,
}

#[derive(Clone)]
struct TopicProducers {
    count: u64,
    period_began: MonoTime,
    in_period: u64,
    /// The client that has made most of the producers, or a recent one if none has a majority (Boyer and Moore's vote).
    client: String,
    /// The host of that client's last producer.
    host: IpAddr,
    votes: u64,
    samples: VecDeque<FirstBatch>,
}

/// The first batch of a producer in a partition.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FirstBatch {
    pub(crate) partition: i32,
    pub(crate) producer_id: i64,
    pub(crate) last_sequence: i32,
}

/// A topic whose producers do not last.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ProducerChurn {
    /// The client, the topic and the count.
    pub(crate) place: String,
    pub(crate) is_memory_short: bool,
}

/// The producer states of a node's replicas, and the memory that it has been given.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ProducerMemory {
    pub(crate) states: u64,
    pub(crate) budget_bytes: u64,
}

impl NewProducers {
    pub(crate) fn add(
        &self,
        now: MonoTime,
        topic: &Str,
        batch: FirstBatch,
        client_id: &str,
        user: &str,
        host: IpAddr,
    ) {
        let NewProducerTable { topics, recent_ids } = &mut *self.0.lock();
        let slot = batch.producer_id.unsigned_abs() as usize % RECENT_IDS;
        if recent_ids.insert(slot, batch.producer_id) == Some(batch.producer_id) {
            return;
        }
        if topics.get(topic).is_none_or(|known| known.has_ended(now)) {
            let rank = |(_, known): &(&Str, &TopicProducers)| (!known.has_ended(now), known.count);
            if topics.len() == TOPICS_MAX
                && let Some(name) = topics.iter().min_by_key(rank).map(|(name, _)| name.clone())
            {
                topics.remove(&name);
            }
            topics.insert(topic.clone(), TopicProducers::new(now));
        }
        let known = topics.get_mut(topic).expect("the topic was inserted above");
        let client = format!("client {} of user {}", shortened(client_id), shortened(user));
        known.add(now, batch, client, host);
    }

    /// The topics whose producers do not last. `is_only_batch` says whether a producer's state is still that of its first batch.
    ///
    /// Many producers also begin together when a large application starts. Those go on writing, so they are reported only if they
    /// alone take half of the memory that counts as short.
    pub(crate) fn churn(
        &self,
        now: MonoTime,
        memory: impl FnOnce() -> ProducerMemory,
        is_only_batch: impl Fn(&Str, FirstBatch) -> bool,
    ) -> Vec<ProducerChurn> {
        let mut topics = self.0.lock().topics.clone();
        topics.retain(|_, known| known.count >= PROBLEM_MIN && !known.has_ended(now));
        if topics.is_empty() {
            return Vec::new();
        }
        let ProducerMemory { states, budget_bytes } = memory();
        let states_max = budget_bytes / BUDGET_PARTS / STATE_BYTES;
        let is_memory_short = states >= states_max;
        let found = topics.iter().filter(|(topic, known)| {
            let single = known.samples.iter().filter(|batch| is_only_batch(topic, **batch)).count();
            let is_short_lived = 2 * single > known.samples.len();
            match is_memory_short {
                true => is_short_lived || known.count >= states_max / 2,
                false => is_short_lived && known.count >= NOTE_MIN,
            }
        });
        let churn = |(topic, known): (&Str, &TopicProducers)| ProducerChurn {
            place: format!(
                "{} on {} ({} new producers in {topic})",
                known.client, known.host, known.count
            ),
            is_memory_short,
        };
        found.map(churn).collect()
    }
}

impl TopicProducers {
    fn new(now: MonoTime) -> Self {
        Self {
            count: 0,
            period_began: now,
            in_period: 0,
            client: String::new(),
            host: [0; 4].into(),
            votes: 0,
            samples: VecDeque::new(),
        }
    }

    fn has_ended(&self, now: MonoTime) -> bool {
        let periods = if self.in_period >= PERIOD_MIN { 2 } else { 1 };
        now >= self.period_began + PERIOD * periods
    }

    fn add(&mut self, now: MonoTime, batch: FirstBatch, client: String, host: IpAddr) {
        if now >= self.period_began + PERIOD {
            self.period_began = self.period_began + PERIOD;
            self.in_period = 0;
        }
        self.count += 1;
        self.in_period += 1;
        if self.votes == 0 || self.client == client {
            self.client = client;
            self.host = host;
            // The cap lets the next client take over soon after this one has been fixed.
            self.votes = PROBLEM_MIN.min(self.votes + 1);
        } else {
            self.votes -= 1;
        }
        if self.samples.len() == SAMPLES_MAX {
            self.samples.pop_front();
        }
        self.samples.push_back(batch);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUDGET: u64 = 16 << 20;

    fn at(millis: i64) -> MonoTime {
        MonoTime::default() + Duration::from_millis(millis.unsigned_abs())
    }

    fn add(table: &NewProducers, millis: i64, topic: &str, producer_id: i64, client_id: &str) {
        let batch = FirstBatch { partition: 0, producer_id, last_sequence: 0 };
        table.add(
            at(millis),
            &Str::copy_from(topic),
            batch,
            client_id,
            "ann",
            [10, 0, 0, 1].into(),
        );
    }

    fn churn(
        table: &NewProducers,
        millis: i64,
        states: u64,
        is_single: bool,
    ) -> Vec<ProducerChurn> {
        table.churn(
            at(millis),
            || ProducerMemory { states, budget_bytes: BUDGET },
            |_, _| is_single,
        )
    }

    #[test]
    fn the_client_with_most_new_producers_is_named_until_it_stops() {
        let table = NewProducers::default();
        for id in 0..1200 {
            add(&table, id * 500, "t", id, if id % 10 == 9 { "innocent" } else { "function" });
        }
        let place =
            || "client function of user ann on 10.0.0.1 (1200 new producers in t)".to_owned();
        for (states, is_memory_short) in [(1200, false), (45_000, true)] {
            assert_eq!(
                churn(&table, 600_000, states, true),
                [ProducerChurn { place: place(), is_memory_short }]
            );
            assert_eq!(churn(&table, 600_000, states, false), []);
            assert_eq!(churn(&table, 720_000, states, true), []);
        }
    }

    #[test]
    fn rare_producers_and_one_with_many_partitions_are_ordinary_and_the_topics_are_bounded() {
        let table = NewProducers::default();
        for id in 1..2000 {
            add(&table, id * 10_000, "cron", id * 2, "cli");
            add(&table, 20_000_000, "wide", 1, "service");
        }
        assert_eq!(churn(&table, 20_000_000, 45_000, true), []);
        (0..1100).for_each(|id| add(&table, 20_000_000, &id.to_string(), 10_000 + id, "c"));
        assert_eq!(table.0.lock().topics.len(), TOPICS_MAX);
    }
}
