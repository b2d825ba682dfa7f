//! Scenario: a cluster with automatic balancing, and no admin commands.
//!
//! While a producer writes, a broker joins, one dies permanently and a disk fills, in any order. In between, nodes crash and
//! links break. The cluster must become fully replicated and balanced by itself, never reduce a partition's replicas, and lose
//! no record. A rolling restart at the end must move nothing.

mod machines;
mod records;
mod unequal;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use ottla_balance::BalanceReport;
use ottla_client::cluster::Partition;
use ottla_client::{Admin, Client, ClientOptions, Lane, NewTopic, Target};
use ottla_env::sim::{Random, Sim, SimEnv};
use ottla_env::{Disk, Env, File, OpenOptions};
use ottla_protocol::messages::ListPartitionReassignmentsRequest;

use super::ScenarioReport;
use crate::checkers::Violation;
use crate::log;
use crate::node::{CLIENT, Flush};
use machines::{BROKERS, BalanceMachines, INTERVAL, name};
use records::TOPICS;
pub use unequal::run as run_unequal;

/// Limits for a whole run, which only an endless loop or an endless wait reaches.
const TIME_LIMIT: Duration = Duration::from_secs(900);
const STEP_LIMIT: u64 = 20_000_000;
/// Limit for the cluster to reach a state.
const WAIT_LIMIT: Duration = Duration::from_secs(90);
/// The broker whose disk fills up. It is never a voter, because a voter's metadata log would be on the full disk too.
const FILLED: i32 = 4;
const SMALL_BYTES: u64 = 128 << 20;
const ROOMY_BYTES: u64 = 1 << 40;

/// The partitions of each topic.
type TopicLayout = BTreeMap<String, Vec<Partition>>;

struct BalanceRun<'a> {
    sim: &'a Sim,
    random: Random,
    machines: BalanceMachines<'a>,
    admin: Admin<SimEnv>,
    /// The nodes that should be running.
    running: Vec<i32>,
    report: ScenarioReport,
}

/// Runs one seed.
pub fn run(seed: u64, flush: Flush) -> ScenarioReport {
    log::install(None);
    let sim = Sim::new(seed);
    sim.set_limits(TIME_LIMIT, STEP_LIMIT);
    let mut random = Random::new(seed.rotate_left(32) ^ 0x6261_6c61_6e63);
    let machines = BalanceMachines::new(&sim, flush, &mut random);
    let admin = Admin::new(connect(&sim, &machines));
    let report = ScenarioReport { choice: machines.choice(), ..ScenarioReport::default() };
    let running = machines.initial_brokers();
    let mut run = BalanceRun { sim: &sim, random, machines, admin, running, report };
    if let Err(text) = sim.block_on(run.run_all()) {
        run.report.violations.push(Violation { promise: "balance", text });
    }
    let took_ms = sim.now().as_millis();
    let steps = sim.steps();
    let trace_hash = sim.trace_hash();
    ScenarioReport { took_ms, steps, trace_hash, ..run.report }
}

fn connect(sim: &Sim, machines: &BalanceMachines<'_>) -> Client<SimEnv> {
    let options = ClientOptions {
        connect_timeout: Duration::from_secs(1),
        request_timeout: Duration::from_secs(5),
        metadata_max_age: Duration::from_secs(5),
        ..ClientOptions::new(&machines.bootstrap())
    };
    Client::new(sim.node(CLIENT), options)
}

impl BalanceRun<'_> {
    async fn run_all(&mut self) -> Result<(), String> {
        self.sim.node(&name(FILLED)).disk().set_capacity(SMALL_BYTES);
        self.running.iter().for_each(|id| self.machines.start(*id));
        self.make_topics().await?;
        let client = connect(self.sim, &self.machines);
        let random = Random::new(self.random.next_u64());
        let is_over = Cell::new(false);
        let events = async { self.make_events().await.inspect(|()| is_over.set(true)) };
        let (acknowledged, ()) =
            tokio::try_join!(biased; records::write(client, random, &is_over), events)?;
        self.report.acknowledged = acknowledged.len();
        self.sim.disk(&name(FILLED)).set_capacity(ROOMY_BYTES);
        let is_used = |_: &Self, layout: &TopicLayout, _: &BalanceReport| {
            layout.values().flatten().any(|one| one.replicas.contains(&FILLED))
        };
        self.until("the enlarged disk gets replicas", is_used).await?;
        // Wait for a new round of the balancer, so that its report reflects the new size.
        self.sim.sleep(INTERVAL * 3).await;
        self.until("the topics are even", Self::is_even).await?;
        self.restart_in_turn().await?;
        let client = connect(self.sim, &self.machines);
        self.report.read_back = records::read_back(client, &acknowledged).await?;
        Ok(())
    }

    async fn make_topics(&mut self) -> Result<(), String> {
        let brokers =
            async || self.admin.describe_cluster().await.map_or(0, |all| all.brokers.len());
        while brokers().await + 1 < BROKERS as usize {
            check_nodes(self.sim, &self.running).await?;
            self.sim.sleep(INTERVAL).await;
        }
        for (topic, partitions, factor) in TOPICS {
            let new = NewTopic {
                replication_factor: Some(factor),
                ..NewTopic::new(topic).partitions(partitions)
            };
            self.admin
                .create_topic(&new, false)
                .await
                .map_err(|error| format!("topic {topic}: {error}"))?;
        }
        Ok(())
    }

    /// Causes the three events (a broker joins, one dies, a disk fills) with faults in between, and waits until the balancer has
    /// dealt with all of them.
    async fn make_events(&mut self) -> Result<(), String> {
        let mut events = vec![0, 1, 2];
        while !events.is_empty() {
            self.pause(3_000).await;
            match events.remove(self.random.index(events.len())) {
                0 => {
                    self.running.push(BROKERS);
                    self.machines.start(BROKERS);
                }
                1 => self.kill_for_good().await?,
                _ => self.fill_disk().map_err(|error| format!("the ballast: {error}"))?,
            }
            for _ in 0..self.random.below(3) {
                self.pause(4_000).await;
                self.inject_fault().await;
            }
        }
        self.until("the dead broker is replaced, and the full disk relieved", Self::is_healed)
            .await?;
        Ok(())
    }

    async fn pause(&mut self, most_ms: u64) {
        self.sim.sleep(Duration::from_millis(self.random.below(most_ms))).await;
    }

    /// Fills a disk, but stays below the level at which the broker rejects records and asks to be fenced. If it were fenced in
    /// addition to the dead broker, over a third of the brokers would be missing, and the balancer would pause.
    fn fill_disk(&mut self) -> std::io::Result<()> {
        let disk = self.sim.disk(&name(FILLED));
        let wanted = SMALL_BYTES / 100 * self.random.between(81, 83);
        let ballast = disk.open(Path::new("/ballast"), &OpenOptions::read_write_create())?;
        ballast.reserve(wanted.saturating_sub(disk.used_bytes()))
    }

    /// Kills a broker permanently. Each partition must first have another in-sync replica, because the only one could not be
    /// replaced.
    async fn kill_for_good(&mut self) -> Result<(), String> {
        let id = 1 + self.random.below(3) as i32;
        let has_others = |_: &Self, layout: &TopicLayout, _: &BalanceReport| {
            layout
                .values()
                .flatten()
                .all(|one| one.leader >= 0 && one.isr.iter().any(|other| *other != id))
        };
        self.until("no partition depends on one broker", has_others).await?;
        self.running.retain(|other| *other != id);
        self.sim.power_cut(&name(id));
        self.report.cuts += 1;
        Ok(())
    }

    /// Crashes a node or breaks a link, for less than `ottla.balance.absent.ms`.
    async fn inject_fault(&mut self) {
        let [id, other] = [(); 2].map(|()| self.running[self.random.index(self.running.len())]);
        if id != other && self.random.chance(30) {
            self.sim.cut(&name(id), &name(other));
            self.pause(3_000).await;
            return self.sim.heal(&name(id), &name(other));
        }
        if self.random.chance(50) {
            self.sim.kill(&name(id));
            self.report.kills += 1;
        } else {
            self.sim.power_cut(&name(id));
            self.report.cuts += 1;
        }
        self.pause(3_000).await;
        self.machines.start(id);
    }

    async fn restart_in_turn(&mut self) -> Result<(), String> {
        let replicas = |layout: TopicLayout| {
            Vec::from_iter(layout.into_values().flatten().map(|one| one.replicas))
        };
        let before = replicas(self.until("the balancer rests", Self::is_even).await?);
        for id in self.running.clone() {
            self.sim.kill(&name(id));
            self.report.kills += 1;
            self.pause(2_000).await;
            self.machines.start(id);
            self.sim.sleep(INTERVAL * 3).await;
            let after =
                replicas(self.until("leaders return after a restart", Self::is_even).await?);
            if after != before {
                return Err(format!("the restart of node {id} changed {before:?} to {after:?}"));
            }
        }
        Ok(())
    }

    /// All replicas are in sync on brokers that run, and the balancer has nothing left to do.
    fn is_whole(&self, layout: &TopicLayout, report: &BalanceReport) -> bool {
        let is_whole = |one: &Partition| {
            one.replicas.iter().all(|id| self.running.contains(id) && one.isr.contains(id))
                && one.replicas.first() == Some(&one.leader)
        };
        let is_settled = report.has_planned && report.moves_total == 0 && report.waits.is_empty();
        is_settled && layout.values().flatten().all(is_whole)
    }

    /// Like `is_whole`, and the balancer has also relieved the full disk. Unrelated files take up most of that disk, so it may
    /// still be full after all replicas have left it.
    fn is_healed(&self, layout: &TopicLayout, report: &BalanceReport) -> bool {
        let holds = layout.values().flatten().any(|one| one.replicas.contains(&FILLED));
        self.is_whole(layout, report) && (report.hindrances.is_empty() || !holds)
    }

    fn is_even(&self, layout: &TopicLayout, report: &BalanceReport) -> bool {
        let brokers = || self.running.iter().filter(|id| **id <= BROKERS);
        let is_even = |topic: &Vec<Partition>| {
            let counts =
                || brokers().map(|id| topic.iter().filter(|one| one.replicas.contains(id)).count());
            counts().max() <= counts().min().map(|least| least + 1)
        };
        let spans_racks =
            |one: &Partition| one.replicas.iter().any(|id| id % 2 != one.replicas[0] % 2);
        self.is_whole(layout, report)
            && report.hindrances.is_empty()
            && match self.machines.has_racks() {
                true => layout.values().flatten().all(spans_racks),
                false => layout.values().all(is_even),
            }
    }

    /// Waits for a state. Meanwhile no node may fail, and no partition may have too few replicas.
    async fn until(
        &self,
        state: &str,
        is_reached: impl Fn(&Self, &TopicLayout, &BalanceReport) -> bool,
    ) -> Result<TopicLayout, String> {
        let began = self.sim.now();
        let mut last = None;
        while self.sim.now().since(began) < WAIT_LIMIT {
            check_nodes(self.sim, &self.running).await?;
            let is_known = |layout: &TopicLayout, &(topic, count, _): &(&str, i32, i16)| {
                layout.get(topic).map(Vec::len) == Some(count as usize)
            };
            if let Some((layout, report)) = fetch_state(self.admin.client()).await
                && TOPICS.iter().all(|topic| is_known(&layout, topic))
            {
                for (topic, _, factor) in TOPICS {
                    if let Some(one) =
                        layout[topic].iter().find(|one| one.replicas.len() < factor as usize)
                    {
                        return Err(format!("topic {topic} has lost a replica: {one:?}"));
                    }
                }
                if is_reached(self, &layout, &report) {
                    return Ok(layout);
                }
                last = Some((report, layout));
            }
            self.sim.sleep(INTERVAL).await;
        }
        Err(format!("liveness: not within {WAIT_LIMIT:?}: {state}; last seen {last:?}"))
    }
}

async fn check_nodes(sim: &Sim, running: &[i32]) -> Result<(), String> {
    for id in running {
        let env = sim.node(&name(*id));
        if env.is_node_failed() {
            return Err(format!("node {id} has failed: {}", env.node_failed().await));
        }
    }
    Ok(())
}

/// Fetches the partitions and the balancer's report. `None` if the cluster does not respond.
async fn fetch_state(client: &Client<SimEnv>) -> Option<(TopicLayout, BalanceReport)> {
    let topics = client.metadata(None).await.ok()?;
    let layout = topics.topics.values().map(|one| (one.name.to_string(), one.partitions.clone()));
    let layout: TopicLayout = layout.collect();
    let unknown_tagged_fields = vec![BalanceReport::question()];
    let request = ListPartitionReassignmentsRequest { unknown_tagged_fields, ..Default::default() };
    let answer = client.call(Target::Any, Lane::default(), &request, Duration::ZERO).await.ok()?;
    Some((layout, BalanceReport::among(&answer.unknown_tagged_fields)?))
}
