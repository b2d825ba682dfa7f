//! The clients of a run. They use the real client library (`ottla-client`), and note all requests and responses in the history.

pub(super) mod admin;
pub(super) mod caller;
pub(super) mod consumer_member;
pub(super) mod copier;
mod ends;
mod member;
mod mover;
mod observer;
mod offsets;
mod producer;
mod reader;
mod fake_replica;
mod table;
mod transactional;
mod transactions;
pub(super) mod upgrader;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI16, AtomicI32, AtomicU64, Ordering};
use std::time::Duration;

use ottla_client::{Client, ClientOptions};
use ottla_env::sim::{Random, SimEnv};
use ottla_env::{Env, Task};
use ottla_judge::RecordPlace;
use ottla_judge::watch::LastValues;
use ottla_protocol::{Str, Uuid};
use parking_lot::Mutex;

pub(super) use observer::ObservedLogs;

use super::choice::{ClientWork, SwarmOptions};
use super::queue::QueueHistory;
use super::recorder::HistoryRecorder;
use super::tier::TierHistory;

/// A topic that all clients write and read.
pub(super) const STEADY: &str = "steady";
/// A topic whose beginning is deleted by DeleteRecords.
pub(super) const TRIMMED: &str = "trimmed";
/// A topic whose beginning is deleted by retention.
pub(super) const SHORT: &str = "short";
/// A topic that is deleted and created again.
pub(super) const FLEETING: &str = "fleeting";
/// A topic that gets more partitions.
pub(super) const GROWING: &str = "growing";
/// A topic that gets transactions. Read-process-write clients copy its committed records to the topic `COPIES`.
pub(super) const LEDGER: &str = "ledger";
pub(super) const COPIES: &str = "copies";
/// A compacted topic with one partition.
pub(super) const TABLE: &str = "table";
/// The group of the classic protocol.
pub(super) const GROUP: &str = "billing";
/// The group that copies `LEDGER`.
pub(super) const COPIERS: &str = "copiers";
/// The group of KIP-848.
pub(super) const CONSUMERS: &str = "shipping";

/// Bytes that retention keeps in `SHORT`.
pub(super) const KEPT_BYTES: u64 = 1 << 16;
/// Maximum number of partitions of `GROWING`.
pub(super) const GROWN_MAX: i32 = 4;
/// Maximum number of records of one producer in a run.
const SENDS_MAX: u64 = 1_500;
/// Pause before a retry.
const RETRY: Duration = Duration::from_millis(200);
/// Limit for one response. Shorter than in practice, because runs are short.
const REQUEST_LIMIT: Duration = Duration::from_secs(4);
/// Limit for a call with its retries, and for delivering a record.
const CALL_LIMIT: Duration = Duration::from_secs(20);

/// A topic's name, its partitions and its settings.
pub(super) type SwarmTopic = (&'static str, i32, Vec<(&'static str, String)>);

/// State shared by all clients of a run.
pub(super) struct SwarmSetup {
    pub(super) choice: SwarmOptions,
    pub(super) bootstrap: String,
    /// Addresses of the brokers.
    pub(super) nodes: Vec<SocketAddr>,
    pub(super) recorder: HistoryRecorder,
    pub(super) seen: Mutex<ObservedLogs>,
    /// The writes to `TABLE`.
    pub(super) table: Mutex<LastValues>,
    pub(super) queue: Mutex<QueueHistory>,
    pub(super) tier: Mutex<TierHistory>,
    /// Set at the end of the run: clients must begin no new work.
    pub(super) stopping: AtomicBool,
    /// Counts deletions and creations of `FLEETING`. It may be missing while the number is odd.
    pub(super) topic_generation: AtomicU64,
    /// All ids that `FLEETING` has had, the current one last.
    pub(super) fleeting_ids: Mutex<Vec<Uuid>>,
    /// The number of partitions that `GROWING` is known to have. It may have more.
    pub(super) grown: AtomicI32,
    /// The highest metadata version that a successful upgrade has set.
    pub(super) level: AtomicI16,
}

impl SwarmSetup {
    pub(super) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }

    /// Topics that exist from the beginning, with their partitions and settings.
    pub(super) fn topics(&self) -> Vec<SwarmTopic> {
        let choice = &self.choice;
        let segment = ("internal.segment.bytes", choice.segment_bytes.to_string());
        let mut topics = vec![(STEADY, choice.partitions, vec![segment.clone()])];
        if choice.transactions.is_some() {
            topics.push((LEDGER, choice.partitions, vec![segment.clone()]));
            topics.push((COPIES, choice.partitions, vec![segment.clone()]));
        }
        if choice.compaction.is_some() {
            topics.push((TABLE, 1, vec![segment.clone(), ("cleanup.policy", "compact".into())]));
        }
        if choice.has(ClientWork::Trim) {
            topics.push((TRIMMED, 1, vec![segment]));
        }
        if choice.has(ClientWork::Retention) {
            let small = ("internal.segment.bytes", (KEPT_BYTES / 4).to_string());
            topics.push((SHORT, 1, vec![small, ("retention.bytes", KEPT_BYTES.to_string())]));
        }
        if choice.has(ClientWork::Fleeting) {
            topics.push((FLEETING, 1, Vec::new()));
        }
        if choice.has(ClientWork::Growth) {
            topics.push((GROWING, 1, Vec::new()));
        }
        for (.., settings) in &mut topics {
            settings.extend(choice.tier.iter().flat_map(|tier| tier.topic_settings()));
        }
        topics
    }

    /// Settings that tier a topic, if the run has a tier.
    pub(super) fn tier_settings(&self) -> Vec<(Str, Str)> {
        let settings = self.choice.tier.iter().flat_map(|tier| tier.topic_settings());
        settings.map(|(key, value)| (key.into(), value.into())).collect()
    }

    /// Names of topics that exist during the whole run. `FLEETING` is not among them.
    pub(super) fn names(&self) -> Vec<&'static str> {
        self.topics().into_iter().map(|(name, ..)| name).filter(|name| *name != FLEETING).collect()
    }

    /// Number of records at the end of `SHORT` that retention must keep.
    pub(super) fn kept_records(&self) -> i64 {
        // A record takes at most its padding, a batch header and the encoding of its fields.
        KEPT_BYTES.cast_signed() / (self.choice.padding as i64 + 200)
    }
}

/// Whether clients write to the topic in transactions.
pub(super) fn has_transactions(topic: &str) -> bool {
    [LEDGER, COPIES].contains(&topic)
}

/// Starts all clients. Each ends some time after `stopping` is set.
pub(super) fn begin(
    clients: &[SimEnv],
    setup: &Arc<SwarmSetup>,
    [random, later, focused]: [&mut Random; 3],
) -> Vec<(&'static str, Task)> {
    let choice = setup.choice.clone();
    let mut tasks = Vec::new();
    let mut turn = 0;
    let mut next = |random: &mut Random| {
        turn += 1;
        (clients[turn % clients.len()].clone(), setup.clone(), Random::new(random.next_u64()))
    };
    for number in 0..choice.producers as u32 {
        for (work, idempotent) in [(ClientWork::Idempotent, true), (ClientWork::Plain, false)] {
            if choice.has(work) {
                let (env, setup, random) = next(random);
                let name = format!("{}{number}", if idempotent { "p" } else { "q" });
                let run = producer::run(env.clone(), setup, random, name, idempotent);
                tasks.push(spawn(&env, "producer", run));
            }
        }
    }
    if choice.has(ClientWork::Group) {
        for number in 0..choice.members {
            let (env, setup, random) = next(random);
            tasks.push(spawn(&env, "member", member::run(env.clone(), setup, random, number)));
        }
    }
    if choice.has(ClientWork::Reader) {
        let (env, setup, random) = next(random);
        tasks.push(spawn(&env, "reader", reader::run(env.clone(), setup, random)));
    }
    if choice.has(ClientWork::Trim) {
        let (env, setup, random) = next(random);
        tasks.push(spawn(&env, "trimmer", admin::trim(env.clone(), setup, random)));
    }
    // In a run with an operator, the operator's actions recreate the topic instead.
    if choice.has(ClientWork::Fleeting) && choice.operator.is_none() {
        let (env, setup, random) = next(random);
        tasks.push(spawn(&env, "remaker", admin::recreate(env.clone(), setup, random)));
    }
    if choice.has(ClientWork::Growth) {
        let (env, setup, random) = next(random);
        tasks.push(spawn(&env, "grower", admin::grow(env.clone(), setup, random)));
    }
    if choice.nodes > 1 && !choice.may_lose_records() {
        let (env, setup, random) = next(random);
        tasks.push(spawn(&env, "ends", ends::run(env.clone(), setup, random)));
    }
    if choice.has_fake_replica {
        let (env, setup, random) = next(random);
        tasks.push(spawn(&env, "stranger", fake_replica::run(env.clone(), setup, random)));
    }
    if choice.begins_at.is_some() {
        let (env, setup, random) = next(random);
        tasks.push(spawn(&env, "upgrader", upgrader::run(env.clone(), setup, random)));
    }
    tasks.extend(begin_focused(clients, setup, focused));
    let (env, setup, random) = next(random);
    tasks.push(spawn(&env, "observer", observer::run(env.clone(), setup, random)));
    if let Some(moves) = choice.moves {
        let (env, setup, random) = next(later);
        tasks.push(spawn(&env, "mover", mover::run(env.clone(), setup, random, moves)));
    }
    tasks
}

/// Starts the clients of the run's focus.
fn begin_focused(
    clients: &[SimEnv],
    setup: &Arc<SwarmSetup>,
    random: &mut Random,
) -> Vec<(&'static str, Task)> {
    let choice = &setup.choice;
    let mut tasks = Vec::new();
    let mut next = || {
        let env = clients[random.index(clients.len())].clone();
        (env, setup.clone(), Random::new(random.next_u64()))
    };
    for number in 0..choice.transactions.map_or(0, |transactions| transactions.producers) {
        for client in ["a", "b"] {
            let (env, setup, random) = next();
            let names = (format!("t{number}"), format!("t{number}{client}"));
            let run = transactions::run(env.clone(), setup, random, names);
            tasks.push(spawn(&env, "transactional producer", run));
        }
    }
    for number in 0..choice.transactions.map_or(0, |transactions| transactions.copiers) {
        let (env, setup, random) = next();
        tasks.push(spawn(&env, "copier", copier::run(env.clone(), setup, random, number)));
    }
    for number in 0..choice.consumers {
        let (env, setup, random) = next();
        let run = consumer_member::run(env.clone(), setup, random, number);
        tasks.push(spawn(&env, "consumer", run));
    }
    if choice.compaction.is_some() {
        let (env, setup, random) = next();
        tasks.push(spawn(&env, "table writer", table::write(env.clone(), setup, random)));
        for id in ["table-a", "table-b"] {
            let (env, setup, random) = next();
            let run = table::transact(env.clone(), setup, random, id.to_owned());
            tasks.push(spawn(&env, "table writer", run));
        }
    }
    tasks
}

/// A client with connections of its own.
pub(super) fn connect<E: Env>(env: &E, bootstrap: &str) -> Client<E> {
    let options = ClientOptions {
        connect_timeout: Duration::from_secs(2),
        request_timeout: REQUEST_LIMIT,
        api_timeout: CALL_LIMIT,
        metadata_max_age: Duration::from_secs(5),
        ..ClientOptions::new(bootstrap)
    };
    Client::new(env.clone(), options)
}

/// A partition, named without its topic id.
pub(super) fn place(topic: &str, partition: i32) -> RecordPlace<&str> {
    RecordPlace::named(topic, partition)
}

/// Spawns a task. This function is generic because the compiler can prove that the future is `Send` only for an unknown environment
/// type.
pub(super) fn spawn<E: Env>(
    env: &E,
    name: &'static str,
    future: impl Future<Output = ()> + Send + 'static,
) -> (&'static str, Task) {
    (name, env.spawn(name, future))
}

/// Waits for a random time.
pub(super) async fn pause<E: Env>(env: &E, random: &mut Random, most_ms: u64) {
    let nanos = random.below(most_ms * 1_000_000);
    env.sleep(Duration::from_nanos(nanos)).await;
}
