//! Scenario: nodes are busy or slow, but not broken. Clients keep all threads of a node's data plane, and lookups take seconds.
//!
//! The nodes know each other by name. The constants at the end of this file state the promises.

use std::time::Duration;

use ottla_client::{Admin, Client, ClientOptions, NewTopic};
use ottla_env::sim::{Random, Sim, SimEnv};
use ottla_on_sim::{CLIENT_PORT, CONTROLLER_PORT, ProcessRoles, SimCluster};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::{MetadataRequest, ProduceRequest};
use ottla_protocol::records::{BatchBuilder, BatchOptions};

use super::ScenarioReport;
use crate::checkers::Violation;
use crate::log;
use crate::node::{CLIENT, Flush};
use crate::wire::{RawConnection, SentRequest};

struct OverloadRun<'a> {
    sim: &'a Sim,
    random: Random,
    /// The brokers come first, and separate controllers last.
    machines: SimCluster,
    report: ScenarioReport,
}

/// The cluster as one broker describes it. Nodes are named by their index.
struct BrokerView {
    live: Vec<usize>,
    leader: Option<usize>,
    in_sync: usize,
}

/// Runs one seed.
pub fn run(seed: u64, flush: Flush) -> ScenarioReport {
    log::install(None);
    let sim = Sim::new(seed);
    sim.set_limits(TIME_LIMIT, STEP_LIMIT);
    let mut random = Random::new(seed.rotate_left(32) ^ 0x6275_7379);
    let controllers = [0, 3][random.index(2)];
    let roles = if controllers == 0 { ProcessRoles::Combined } else { ProcessRoles::Broker };
    let nodes = (0..BROKERS + controllers).map(|at| {
        (format!("n{}", at + 1), if at < BROKERS { roles } else { ProcessRoles::Controller })
    });
    let voters =
        (controllers + 1..=controllers + 3).map(|id| format!("{id}@n{id}:{CONTROLLER_PORT}"));
    let machines = SimCluster::new(&sim, nodes)
        .set("ottla.flush", flush.name())
        .set("controller.quorum.voters", Vec::from_iter(voters).join(","))
        .set("default.replication.factor", BROKERS)
        .set("auto.leader.rebalance.enable", false);
    let choice = format!("{controllers} separate controllers");
    let report = ScenarioReport { choice, ..ScenarioReport::default() };
    let mut run = OverloadRun { sim: &sim, random, machines, report };
    if let Err(violation) = sim.block_on(run.run_all()) {
        run.report.violations.push(violation);
    }
    ScenarioReport {
        took_ms: sim.now().as_millis(),
        steps: sim.steps(),
        trace_hash: sim.trace_hash(),
        ..run.report
    }
}

impl OverloadRun<'_> {
    async fn run_all(&mut self) -> Result<(), Violation> {
        let first_delay = [0, 5][self.random.index(2)];
        self.delay_lookups(Duration::from_secs(first_delay));
        (0..self.machines.len()).for_each(|at| self.start(at));
        self.until(0, "all brokers are live", |view| view.live.len() == BROKERS).await?;
        let options = ClientOptions::new(&self.machines.bootstrap_servers().join(","));
        let admin = Admin::new(Client::new(self.sim.node(CLIENT), options));
        admin.create_topic(&NewTopic::new(TOPIC).partitions(1), false).await.map_err(stuck)?;
        let mut acts = vec![0, 1, 2, 3];
        while !acts.is_empty() {
            let leader = self.until_normal().await?;
            self.delay_lookups(Duration::ZERO);
            match acts.remove(self.random.index(acts.len())) {
                0 => self.starve_all_but_one().await?,
                1 => self.replace_starved_leader(leader).await?,
                2 => self.restart_under_slow_lookups().await?,
                _ => self.silence_controllers(leader).await?,
            }
        }
        self.until_normal().await.map(drop)
    }

    async fn starve_all_but_one(&mut self) -> Result<(), Violation> {
        let witness = self.random.index(BROKERS);
        self.report.choice += &format!("; all but n{} starve", witness + 1);
        self.others(witness).for_each(|name| self.sim.starve(name));
        self.check_live(witness, None, STAYS_LIVE).await?;
        self.others(witness).for_each(|name| self.sim.end_starvation(name));
        Ok(())
    }

    /// The leader reads requests with acks=1. Their connection gets its next turn only after the leader has learned of its successor.
    async fn replace_starved_leader(&mut self, leader: usize) -> Result<(), Violation> {
        let name = self.machines[leader].name();
        self.report.choice += &format!("; {name} starves and is replaced");
        let mut producer = self.connect(leader).await?;
        self.others(leader).for_each(|other| self.sim.cut(name, other));
        self.sim.disk(name).set_latency(SLOW_SYNC, SLOW_SYNC);
        let mut sent = Vec::new();
        for _ in 0..=self.random.below(5) {
            sent.push(send_record(&mut producer, 1).await?);
            self.sim.sleep(Duration::from_millis(self.random.below(20))).await;
        }
        self.sim.starve(name);
        self.sim.disk(name).set_latency(Duration::from_micros(50), Duration::from_micros(500));
        let witness = (leader + 1) % BROKERS;
        let is_replaced = |view: &BrokerView| view.leader.is_some_and(|new| new != leader);
        self.until(witness, "another broker leads", is_replaced).await?;
        self.others(leader).for_each(|other| self.sim.heal(name, other));
        self.until(witness, "the old leader is back", |view| view.live.contains(&leader)).await?;
        self.sim.sleep(METADATA_DELAY_MAX).await;
        self.sim.end_starvation(name);
        for request in sent {
            if is_acknowledged(&mut producer, request).await? {
                return Err(Violation {
                    promise: DEPOSED_IS_SILENT,
                    text: format!("{name} has acknowledged a record"),
                });
            }
        }
        Ok(())
    }

    async fn restart_under_slow_lookups(&mut self) -> Result<(), Violation> {
        let delay = Duration::from_millis(self.random.between(2_000, 12_000));
        let voter = self.machines.len() - 1 - self.random.index(3);
        self.report.choice += &format!("; n{} restarts while lookups take {delay:?}", voter + 1);
        self.delay_lookups(delay);
        self.sim.kill(self.machines[voter].name());
        self.report.kills += 1;
        self.start(voter);
        self.check_live((voter + 1) % BROKERS, Some(voter), SLOW_IS_NOT_DOWN).await
    }

    async fn silence_controllers(&mut self, leader: usize) -> Result<(), Violation> {
        self.report.choice += "; the controllers are away";
        let mut producer = self.connect(leader).await?;
        self.others(leader).for_each(|name| self.sim.pause(name));
        self.sim.sleep(TWO_SESSIONS).await;
        let request = send_record(&mut producer, 1).await?;
        if !is_acknowledged(&mut producer, request).await? {
            return Err(Violation {
                promise: SILENCE_IS_NO_FENCE,
                text: "the leader has refused a record".to_owned(),
            });
        }
        self.others(leader).for_each(|name| self.sim.resume(name));
        self.sim.sleep(TWO_SESSIONS).await;
        Ok(())
    }

    /// Checks for two session timeouts that no broker is fenced, except perhaps `excused`.
    async fn check_live(
        &self,
        witness: usize,
        excused: Option<usize>,
        promise: &'static str,
    ) -> Result<(), Violation> {
        let end = self.sim.now() + TWO_SESSIONS;
        while self.sim.now() < end {
            let live = self.view(witness).await?.live;
            if let Some(at) = (0..BROKERS).find(|at| !live.contains(at) && Some(*at) != excused) {
                return Err(Violation { promise, text: format!("n{} is fenced", at + 1) });
            }
            self.sim.sleep(POLL_PAUSE).await;
        }
        Ok(())
    }

    /// Waits until all replicas are in sync, writes a record with acks=all, and returns the leader.
    async fn until_normal(&mut self) -> Result<usize, Violation> {
        for at in 0..BROKERS {
            self.until(at, "all replicas are in sync", |view| view.in_sync == BROKERS).await?;
        }
        let leader = self.view(0).await?.leader.ok_or_else(|| stuck("there is no leader"))?;
        let mut producer = self.connect(leader).await?;
        let request = send_record(&mut producer, -1).await?;
        // The followers of a new cluster may still be looking up their leader.
        self.sim.sleep(METADATA_DELAY_MAX).await;
        if !is_acknowledged(&mut producer, request).await? {
            return Err(stuck("the leader has refused a record"));
        }
        self.report.acknowledged += 1;
        self.until(leader, "all replicas are in sync", |view| view.in_sync == BROKERS).await?;
        Ok(leader)
    }

    async fn until(
        &self,
        witness: usize,
        state: &str,
        is_reached: impl Fn(&BrokerView) -> bool,
    ) -> Result<(), Violation> {
        let end = self.sim.now() + WAIT_LIMIT;
        while !self.view(witness).await.is_ok_and(|view| is_reached(&view)) {
            if self.sim.now() > end {
                return Err(stuck(format!("not within {WAIT_LIMIT:?}: {state}")));
            }
            self.sim.sleep(POLL_PAUSE).await;
        }
        Ok(())
    }

    async fn view(&self, broker: usize) -> Result<BrokerView, Violation> {
        let request = MetadataRequest { topics: None, ..MetadataRequest::default() };
        let response = self.connect(broker).await?.call(&request, 12).await.map_err(stuck)?;
        let index_of = |id: i32| usize::try_from(id - 1).ok();
        let partition = response.topics.first().and_then(|topic| topic.partitions.first());
        Ok(BrokerView {
            live: response.brokers.iter().filter_map(|broker| index_of(broker.node_id)).collect(),
            leader: partition.and_then(|partition| index_of(partition.leader_id)),
            in_sync: partition.map_or(0, |partition| partition.isr_nodes.len()),
        })
    }

    async fn connect(&self, broker: usize) -> Result<RawConnection<SimEnv>, Violation> {
        let address = self.machines[broker].client_address();
        RawConnection::open(&self.sim.node(CLIENT), address).await.map_err(stuck)
    }

    fn start(&self, at: usize) {
        let name = self.machines[at].name();
        let clients = format!("PLAINTEXT://{name}:{CLIENT_PORT}");
        let controllers = format!("CONTROLLER://{name}:{CONTROLLER_PORT}");
        let advertised = match self.machines[at].roles {
            ProcessRoles::Broker => clients,
            ProcessRoles::Controller => controllers,
            ProcessRoles::Combined => format!("{clients},{controllers}"),
        };
        drop(self.machines.launch(self.sim, at, &[("advertised.listeners", &advertised)]).spawn());
    }

    fn delay_lookups(&self, delay: Duration) {
        self.machines.iter().for_each(|machine| self.sim.set_lookup_delay(machine.name(), delay));
    }

    /// The names of all nodes but one.
    fn others(&self, at: usize) -> impl Iterator<Item = &str> {
        let others = self.machines.iter().enumerate().filter(move |(other, _)| *other != at);
        others.map(|(_, machine)| machine.name())
    }
}

async fn send_record(
    producer: &mut RawConnection<SimEnv>,
    acks: i16,
) -> Result<SentRequest, Violation> {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.push(-1, None, Some(b"record"), &[]);
    let partition = PartitionProduceData { records: Some(builder.build()), ..Default::default() };
    let topic = TopicProduceData {
        name: TOPIC.into(),
        partition_data: vec![partition],
        ..Default::default()
    };
    let request = ProduceRequest {
        transactional_id: None,
        acks,
        timeout_ms: i32::MAX,
        topic_data: vec![topic],
        ..ProduceRequest::default()
    };
    producer.send(&request, 9).await.map_err(stuck)
}

/// `false` stands for NOT_LEADER_OR_FOLLOWER.
async fn is_acknowledged(
    producer: &mut RawConnection<SimEnv>,
    request: SentRequest,
) -> Result<bool, Violation> {
    let response = producer.receive::<ProduceRequest>(request).await.map_err(stuck)?;
    match ErrorCode::from_code_or_unknown(response.responses[0].partition_responses[0].error_code) {
        ErrorCode::None => Ok(true),
        ErrorCode::NotLeaderOrFollower => Ok(false),
        other => Err(stuck(format!("a record got {other}"))),
    }
}

fn stuck(text: impl ToString) -> Violation {
    Violation { promise: "the cluster serves during and after an overload", text: text.to_string() }
}

const STAYS_LIVE: &str = "no load of clients has a node fenced";
const DEPOSED_IS_SILENT: &str = "a leader that knows of its successor acknowledges nothing more";
const SILENCE_IS_NO_FENCE: &str = "acks=1 goes on while the controllers are away";
const SLOW_IS_NOT_DOWN: &str = "slow lookups have no running node fenced";

/// Limits for a whole run, which only an endless loop or an endless wait reaches.
const TIME_LIMIT: Duration = Duration::from_secs(900);
const STEP_LIMIT: u64 = 20_000_000;
/// Limit for the cluster to reach a state.
const WAIT_LIMIT: Duration = Duration::from_secs(90);
const POLL_PAUSE: Duration = Duration::from_millis(500);
const TWO_SESSIONS: Duration = Duration::from_secs(18);
/// A node that reaches the controller again has its metadata within this time.
const METADATA_DELAY_MAX: Duration = Duration::from_secs(6);
/// Longer than the producer takes to send its requests.
const SLOW_SYNC: Duration = Duration::from_millis(300);
const BROKERS: usize = 3;
const TOPIC: &str = "steady";
