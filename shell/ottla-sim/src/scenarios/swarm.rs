//! The swarm scenario: whole clusters of one or more nodes, with real brokers, real clients and all kinds of faults. Each seed
//! enables a random subset of the faults ("swarm testing"). After the last fault, everything must recover: every call ends,
//! groups become stable, and replicas agree. Finally `ottla-judge` checks the history.
//!
//! A run has limits for virtual time and steps, so that endless loops and endless waits are detected.

mod aged;
mod choice;
mod closing;
mod cluster;
mod compacted;
mod dead_ends;
mod decided;
mod operator_actions;
mod recorder;
mod directories;
mod files;
mod operator;
mod owned;
mod queue;
mod rebuilt;
mod replicas;
mod bit_flips;
mod settled;
mod tier;
mod faults;
mod work;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI16, AtomicI32, AtomicU64, Ordering};
use std::time::Duration;

use ottla_client::admin::Election;
use ottla_client::{Admin, NewTopic};
use ottla_env::Env;
use ottla_env::sim::{Random, Sim, SimEnv, SpinLimits};
use ottla_judge::watch::Kept;
use ottla_judge::{Violation, What};
use parking_lot::Mutex;

use crate::log;
use crate::node::Flush;
pub use choice::Focus;
use choice::SwarmOptions;
use cluster::SwarmCluster;
use faults::SwarmFaults;
use recorder::HistoryRecorder;
use tier::FaultyStore;
pub use tier::TierCounts;
use work::{FLEETING, SHORT, STEADY, SwarmSetup};

/// Number of machines for clients.
const CLIENTS: usize = 2;
/// Limits for a whole run, which only an endless loop or an endless wait reaches.
const TIME_LIMIT: Duration = Duration::from_secs(900);
const STEP_LIMIT: u64 = 20_000_000;
const OPERATOR_STEP_LIMIT: u64 = 500_000;
/// The limits above which a task counts as spinning in a busy loop: these while clients work, and the next ones after the last
/// client has ended.
const BUSY: SpinLimits = SpinLimits { steps_per_second: 20_000, calls_per_step: 500_000 };
const IDLE: SpinLimits = SpinLimits { steps_per_second: 1_000, ..BUSY };
/// Time for which the idle cluster is watched.
const IDLE_TIME: Duration = Duration::from_secs(2);
/// Limit for everything to recover after the last fault.
const RECOVERY_LIMIT: Duration = Duration::from_secs(60);
/// Limit for the first start of all nodes.
const START_LIMIT: Duration = Duration::from_secs(30);

/// Result of a run.
#[derive(Debug, Clone, Default)]
pub struct SwarmOutcome {
    /// Violated invariants; empty if all held.
    pub violations: Vec<Violation>,
    /// Options that the seed chose.
    pub choice: String,
    /// Numbers of records that were acknowledged, read by consumers, and read back at the end.
    pub acknowledged: usize,
    pub observed: usize,
    pub read_back: usize,
    pub troubles: u32,
    pub cuts: u32,
    pub kills: u32,
    pub tiered: TierCounts,
    /// Virtual time of the run.
    pub took_ms: u64,
    /// Number of polls of all tasks.
    pub steps: u64,
    /// Hash of the run's events: equal for equal runs.
    pub trace_hash: u64,
}

struct SwarmRun<'a> {
    sim: &'a Sim,
    setup: Arc<SwarmSetup>,
    cluster: SwarmCluster<'a>,
    faults: SwarmFaults<'a>,
    clients: Vec<SimEnv>,
    random: Random,
    /// A separate random generator for newer options, so that adding an option does not change what existing seeds do.
    later: Random,
    /// The random generator for the clients that the run concentrates on; see [`Focus`].
    focused: Random,
    /// The object store, if the run has tiered topics.
    store: Option<FaultyStore<'a>>,
    /// The losses that the operator has caused, if any.
    losses: Option<Kept>,
    /// Number of times so far that a test record was written to every partition.
    probes: u32,
}

/// Runs one seed on this many nodes.
pub fn run(seed: u64, nodes: usize, flush: Flush) -> SwarmOutcome {
    run_with(seed, nodes, flush, Focus::Records)
}

/// Runs one seed on this many nodes, with the kind of clients that `focus` selects.
pub fn run_with(seed: u64, nodes: usize, flush: Flush, focus: Focus) -> SwarmOutcome {
    log::install(None);
    let _of_earlier_runs = log::take_restarts();
    let sim = Sim::new(seed);
    sim.set_spin_limits(BUSY);
    let mut random = Random::new(seed.rotate_left(32) ^ 0x7377_6172_6d00 ^ nodes as u64);
    let mut later = Random::new(seed.rotate_left(16) ^ 0x6d6f_7665 ^ nodes as u64);
    let mut temporary = Random::new(seed.rotate_left(48) ^ 0x7061_7373 ^ nodes as u64);
    let mut focused = Random::new(seed.rotate_left(8) ^ 0x666f_6375 ^ nodes as u64);
    let choice =
        SwarmOptions::new(nodes, &mut random, &mut later).and_temporary_faults(&mut temporary);
    let choice = choice.and_focus(focus, &mut focused);
    let steps = if choice.operator.is_some() { OPERATOR_STEP_LIMIT } else { STEP_LIMIT };
    sim.set_limits(TIME_LIMIT, steps);
    let mut cluster = SwarmCluster::new(&sim, flush, &choice);
    let clients: Vec<SimEnv> = (1..=CLIENTS).map(|n| cluster::client(&sim, n)).collect();
    let store = choice.tier.map(|tier| FaultyStore::new(&sim, tier, &mut focused));
    cluster.store = store.as_ref().map(|faulty| faulty.store.clone());
    let faulty = [Random::new(random.next_u64()), temporary];
    let faults = SwarmFaults::new(&sim, &choice, &cluster, CLIENTS, faulty);
    let setup = setup(&choice, &cluster);
    let mut run = SwarmRun {
        sim: &sim,
        setup,
        cluster,
        faults,
        clients,
        random,
        later,
        focused,
        store,
        losses: None,
        probes: 0,
    };
    if let Err(text) = sim.block_on(run.run_all()) {
        run.setup.recorder.wrong(sim.now(), "the end", &text);
    }
    let mut violations = std::mem::take(&mut run.setup.queue.lock().violations);
    violations.extend(run.setup.recorder.judge().violations);
    if nodes == 1 && !run.faults.flipped.is_empty() {
        // The flipped bit may have destroyed records. So only records that nobody sent, and two values at one offset, count as
        // violations.
        violations.retain(|violation| ["invented", "one_value"].contains(&violation.promise));
    }
    if run.losses.is_some() {
        // The operator has caused losses on purpose, so `Kept` checks them instead, record by record.
        violations.retain(|violation| !["lost", "one_value"].contains(&violation.promise));
    }
    if run.store.is_some() && run.has_destroyed() {
        violations.retain(|violation| violation.promise != "contiguous");
    }
    let records = run.setup.recorder.counts();
    let jobs = run.setup.queue.lock().counts();
    let [acknowledged, observed, read_back] = [0, 1, 2].map(|at| records[at] + jobs[at]);
    let tiered = run.setup.tier.lock().counts;
    SwarmOutcome {
        violations,
        tiered,
        choice: choice.to_string(),
        acknowledged,
        observed,
        read_back,
        troubles: run.faults.count,
        cuts: run.cluster.cuts,
        kills: run.cluster.kills,
        took_ms: sim.now().as_millis(),
        steps: sim.steps(),
        trace_hash: sim.trace_hash(),
    }
}

fn setup(choice: &SwarmOptions, cluster: &SwarmCluster<'_>) -> Arc<SwarmSetup> {
    Arc::new(SwarmSetup {
        choice: choice.clone(),
        bootstrap: cluster.bootstrap(),
        nodes: cluster.addresses().to_vec(),
        recorder: HistoryRecorder::default(),
        seen: Mutex::default(),
        table: Mutex::default(),
        queue: Mutex::default(),
        tier: Mutex::default(),
        stopping: AtomicBool::new(false),
        topic_generation: AtomicU64::new(0),
        fleeting_ids: Mutex::default(),
        grown: AtomicI32::new(1),
        level: AtomicI16::new(0),
    })
}

impl SwarmRun<'_> {
    async fn run_all(&mut self) -> Result<(), String> {
        self.age_disks().map_err(|error| format!("the disks cannot be prepared: {error}"))?;
        for index in 0..self.cluster.len() {
            self.cluster.start(index);
        }
        self.until_all_serve(START_LIMIT).await.map_err(|text| format!("first start: {text}"))?;
        self.make_topics().await?;
        self.make_queue().await?;
        let randoms = [&mut self.random, &mut self.later, &mut self.focused];
        let mut tasks = work::begin(&self.clients, &self.setup, randoms);
        tasks.extend(queue::begin(&self.clients, &self.setup, &mut self.focused));
        tasks.extend(self.begin_tier().await?);
        self.warm_up_tier().await;
        let store = self.store.clone();
        FaultyStore::during(store.as_ref(), self.faults.make(&mut self.cluster)).await;
        self.faults.end_all_faults(&mut self.cluster);
        self.confirm_tier_start().await;
        self.until_repaired().await?;
        FaultyStore::during(store.as_ref(), self.operate()).await?;
        // Clients begin nothing new, and finish their current calls.
        self.setup.stopping.store(true, Ordering::Relaxed);
        if let Some(store) = &store {
            store.until_no_call_hangs().await;
        }
        let calm_since = self.sim.now();
        self.until_all_serve(RECOVERY_LIMIT).await?;
        self.check_served_metadata().await?;
        for (worker, task) in tasks {
            let left = RECOVERY_LIMIT.saturating_sub(self.sim.now().since(calm_since));
            let ended = self.clients[0].timeout(left, task).await;
            let _stopped =
                ended.map_err(|_| format!("liveness: a call of a {worker} did not end"))?;
        }
        match self.setup.choice.operator {
            Some(_) => self.close_after_operator().await,
            None => self.close(calm_since).await,
        }
    }

    /// Checks that no task spins in a cluster that has nothing to do.
    async fn watch_idle(&self) {
        self.sim.set_spin_limits(IDLE);
        self.sim.sleep(IDLE_TIME).await;
        self.sim.set_spin_limits(BUSY);
    }

    /// Waits until every node serves clients. Restarts machines that went down meanwhile.
    async fn until_all_serve(&mut self, limit: Duration) -> Result<(), String> {
        let began = self.sim.now();
        loop {
            let mut all = true;
            for index in 0..self.cluster.len() {
                let name = self.cluster.name(index).to_owned();
                // A planned fault may take the machine down only now.
                if !self.cluster.is_up(index) {
                    self.cluster.down(index);
                    self.cluster.start(index);
                } else if self.cluster.has_failed(index) {
                    self.cluster.restart(index);
                }
                all &= self
                    .cluster
                    .serves(index)
                    .map_err(|text| format!("{name} refuses to start on an intact disk: {text}"))?;
            }
            if all {
                return Ok(());
            }
            if self.sim.now().since(began) > limit {
                return Err(format!("liveness: not all nodes serve after {limit:?}"));
            }
            self.sim.sleep(Duration::from_millis(20)).await;
        }
    }

    async fn make_topics(&mut self) -> Result<(), String> {
        let env = self.clients[0].clone();
        let admin = Admin::new(work::connect(&env, &self.setup.bootstrap));
        if self.first_offset() > 0 {
            // The disks were prepared by the test and no broker has run on them, so only an unclean election gives the
            // partitions leaders.
            let elected = admin.elect_leaders(Election::Unclean, None).await;
            elected.map_err(|error| format!("the first leaders: {error}"))?;
        }
        for (topic, partitions, configs) in self.setup.topics() {
            let configs = configs.into_iter().map(|(key, value)| (key.into(), value.into()));
            let new = NewTopic {
                configs: configs.collect(),
                ..NewTopic::new(topic).partitions(partitions)
            };
            let made = match topic == STEADY && self.first_offset() > 0 {
                true => Ok(aged::STEADY_ID),
                false => admin.create_topic(&new, false).await,
            };
            let id = made.map_err(|error| format!("topic {topic}: {error}"))?;
            if topic == FLEETING {
                self.setup.fleeting_ids.lock().push(id);
            }
            let id = format!("{id:?}");
            self.setup.recorder.note(
                self.sim.now(),
                "begin",
                What::TopicCreated { topic, id: &id },
            );
            if work::has_transactions(topic) {
                self.setup.recorder.note(self.sim.now(), "begin", What::Transactional { topic });
            }
            if topic == SHORT {
                let keep = self.setup.kept_records();
                self.setup.recorder.note(self.sim.now(), "begin", What::Retention { topic, keep });
            }
        }
        Ok(())
    }
}
