//! Scenario: an operator restarts nodes and whole clusters cleanly, while a producer writes with acks=1. Nothing fails.
//!
//! The promise is that every acknowledged record is still at its offset afterwards. The operator may stop and start the brokers in
//! any order, and may wait for long between two of them. Separate controllers stop last.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::{
    Acks, Admin, Client, ClientOptions, Consumer, ConsumerOptions, NewTopic, OffsetSpec, Producer,
    ProducerOptions, ProducerRecord, TopicPartition,
};
use ottla_env::Env;
use ottla_env::sim::{Random, Sim, SimEnv};
use ottla_on_sim::{NodeProcess, ProcessRoles, SimCluster};

use super::ScenarioReport;
use crate::checkers::Violation;
use crate::log;
use crate::node::{CLIENT, Flush};

/// Limits for a whole run, which only an endless loop or an endless wait reaches.
const TIME_LIMIT: Duration = Duration::from_secs(900);
const STEP_LIMIT: u64 = 20_000_000;
/// Limit for the cluster to reach a state.
const WAIT_LIMIT: Duration = Duration::from_secs(90);
const POLL_PAUSE: Duration = Duration::from_millis(200);
const BROKERS: usize = 3;
const TOPIC: &str = "steady";
const PARTITIONS: i32 = 3;

/// The values of the acknowledged records, by partition and offset. A list has several only if a record was lost.
type AcknowledgedRecords = BTreeMap<(i32, i64), Vec<Bytes>>;

struct StopsRun<'a> {
    sim: &'a Sim,
    random: Random,
    /// The brokers come first, and separate controllers last.
    machines: SimCluster,
    processes: BTreeMap<usize, NodeProcess>,
    admin: Admin<SimEnv>,
    report: ScenarioReport,
}

/// Runs one seed.
pub fn run(seed: u64, flush: Flush) -> ScenarioReport {
    log::install(None);
    let sim = Sim::new(seed);
    sim.set_limits(TIME_LIMIT, STEP_LIMIT);
    let mut random = Random::new(seed.rotate_left(32) ^ 0x73_746f_7073);
    let controllers = [0, 0, 0, 1, 3][random.index(5)];
    let replication_factor = [3, 3, 2][random.index(3)];
    let min_isr = [1, 2, 2, 3][random.index(4)];
    let delay_ms = [0, 5, 40][random.index(3)];
    let roles = if controllers == 0 { ProcessRoles::Combined } else { ProcessRoles::Broker };
    let nodes = (0..BROKERS + controllers).map(|at| {
        (format!("n{}", at + 1), if at < BROKERS { roles } else { ProcessRoles::Controller })
    });
    let machines = SimCluster::new(&sim, nodes)
        .set("ottla.flush", flush.name())
        .set("default.replication.factor", replication_factor)
        .set("min.insync.replicas", min_isr)
        // An election of the preferred replica is no stop. It may truncate records with acks=1, as in Kafka.
        .set("auto.leader.rebalance.enable", false);
    // The longer the way between the brokers, the more acknowledged records a follower lacks at any moment.
    for (one, other) in [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)] {
        let delay = (Duration::ZERO, Duration::from_millis(delay_ms));
        sim.set_link_delay(machines[one].name(), machines[other].name(), Some(delay));
    }
    let choice = format!(
        "{controllers} separate controllers, {replication_factor} replicas, min.insync.replicas={min_isr}, \
         links of up to {delay_ms} ms"
    );
    let mut run = StopsRun {
        sim: &sim,
        random,
        admin: Admin::new(connect(&sim, &machines)),
        machines,
        processes: BTreeMap::new(),
        report: ScenarioReport { choice, ..ScenarioReport::default() },
    };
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

impl StopsRun<'_> {
    async fn run_all(&mut self) -> Result<(), Violation> {
        (0..self.machines.len()).for_each(|at| self.start(at));
        self.until_serving().await?;
        let topic = NewTopic::new(TOPIC).partitions(PARTITIONS);
        let created = async || self.admin.create_topic(&topic, false).await.is_ok();
        self.until("the topic is created", created).await?;
        let client = connect(self.sim, &self.machines);
        let random = Random::new(self.random.next_u64());
        let is_over = Cell::new(false);
        let routines = async { self.run_routines().await.inspect(|()| is_over.set(true)) };
        let (acknowledged, ()) =
            tokio::try_join!(biased; write(client, random, &is_over), routines)?;
        self.report.acknowledged = acknowledged.values().map(Vec::len).sum();
        let client = connect(self.sim, &self.machines);
        self.report.read_back = read_back(client, acknowledged).await?;
        Ok(())
    }

    async fn run_routines(&mut self) -> Result<(), Violation> {
        for _ in 0..2 {
            self.pause(1_500).await;
            match self.random.below(4) {
                0 => self.restart_in_turn().await?,
                1 => self.restart_all(0).await?,
                2 => self.restart_all(60).await?,
                _ => self.restart_all(3_000).await?,
            }
        }
        Ok(())
    }

    async fn restart_in_turn(&mut self) -> Result<(), Violation> {
        self.report.choice += "; a rolling restart";
        for at in self.shuffled(0..BROKERS) {
            self.stop(&[at], 0).await?;
            self.pause(1_500).await;
            self.start(at);
            self.until_in_sync().await?;
        }
        Ok(())
    }

    /// Signals the brokers with pauses of up to `gap_ms` between them, and later starts all nodes again.
    async fn restart_all(&mut self, gap_ms: u64) -> Result<(), Violation> {
        let brokers = self.shuffled(0..BROKERS);
        self.report.choice += &format!("; a stop of {brokers:?} at most {gap_ms} ms apart");
        self.stop(&brokers, gap_ms).await?;
        self.stop(&Vec::from_iter(BROKERS..self.machines.len()), 0).await?;
        for at in self.shuffled(0..self.machines.len()) {
            // The longest pause outlasts the session of a broker whose stop was not recorded.
            let most_ms = [0, 1_000, 20_000][self.random.index(3)];
            self.pause(most_ms).await;
            self.start(at);
        }
        self.until_in_sync().await
    }

    fn start(&mut self, at: usize) {
        self.processes.insert(at, self.machines.launch(self.sim, at, &[]).spawn_stoppable());
    }

    /// Signals these nodes in turn, and waits until all of them have ended.
    async fn stop(&mut self, nodes: &[usize], gap_ms: u64) -> Result<(), Violation> {
        let mut ends = Vec::new();
        for at in nodes {
            let process = self.processes.remove(at).expect("only a running node is stopped");
            let _has_ended = process.stop.send(());
            ends.push((*at, process.stopped));
            self.pause(gap_ms).await;
        }
        for (at, stopped) in ends {
            stopped.await.map_err(|_| stuck(format!("node {} has not stopped cleanly", at + 1)))?;
            self.sim.kill(self.machines[at].name());
            self.report.kills += 1;
        }
        Ok(())
    }

    async fn until_serving(&mut self) -> Result<(), Violation> {
        for process in self.processes.values_mut().filter(|one| !one.started.is_terminated()) {
            (&mut process.started)
                .await
                .map_err(|error| stuck(error.to_string()))?
                .map_err(stuck)?;
        }
        Ok(())
    }

    async fn until_in_sync(&mut self) -> Result<(), Violation> {
        self.until_serving().await?;
        let is_healthy = async || {
            self.admin.cluster_status().await.is_ok_and(|status| status.problems().is_empty())
        };
        self.until("all replicas are in sync", is_healthy).await
    }

    async fn until(
        &self,
        state: &str,
        is_reached: impl AsyncFn() -> bool,
    ) -> Result<(), Violation> {
        let began = self.sim.now();
        while !is_reached().await {
            if self.sim.now().since(began) > WAIT_LIMIT {
                return Err(stuck(format!("not within {WAIT_LIMIT:?}: {state}")));
            }
            self.sim.sleep(POLL_PAUSE).await;
        }
        Ok(())
    }

    async fn pause(&mut self, most_ms: u64) {
        self.sim.sleep(Duration::from_millis(self.random.below(most_ms + 1))).await;
    }

    fn shuffled(&mut self, indexes: std::ops::Range<usize>) -> Vec<usize> {
        let mut left = Vec::from_iter(indexes);
        Vec::from_iter((0..left.len()).map(|_| left.remove(self.random.index(left.len()))))
    }
}

/// Produces until `is_over`, and returns the records that were acknowledged.
async fn write(
    client: Client<SimEnv>,
    mut random: Random,
    is_over: &Cell<bool>,
) -> Result<AcknowledgedRecords, Violation> {
    let env = client.env().clone();
    let options = ProducerOptions {
        acks: Acks::Leader,
        idempotent: false,
        linger: Duration::ZERO,
        delivery_timeout: Duration::from_secs(3),
        ..ProducerOptions::default()
    };
    let producer = Producer::new(client, options).map_err(|error| stuck(error.to_string()))?;
    let mut sent = Vec::new();
    while !is_over.get() {
        let partition = random.below(PARTITIONS as u64) as i32;
        let value = Bytes::from(sent.len().to_string());
        let record = ProducerRecord {
            partition: Some(partition),
            ..ProducerRecord::new(TOPIC, value.clone())
        };
        sent.push((partition, value, producer.send(record).await));
        env.sleep(Duration::from_millis(random.below(60))).await;
    }
    let mut acknowledged = AcknowledgedRecords::new();
    // A record fails while the cluster is down, and a failure promises nothing.
    for (partition, value, delivery) in sent {
        if let Ok(delivery) = delivery
            && let Ok((delivered, _)) = delivery.timed().await
        {
            acknowledged.entry((partition, delivered.offset)).or_default().push(value);
        }
    }
    Ok(acknowledged)
}

/// Reads until each acknowledged record was found at its offset. Returns the number of records that it has read.
async fn read_back(
    client: Client<SimEnv>,
    mut missing: AcknowledgedRecords,
) -> Result<usize, Violation> {
    let env = client.env().clone();
    let options =
        ConsumerOptions { reset: Some(OffsetSpec::Earliest), ..ConsumerOptions::default() };
    let mut consumer = Consumer::new(client, options);
    consumer.assign((0..PARTITIONS).map(|index| TopicPartition::new(TOPIC, index)));
    let deadline = env.now() + Duration::from_secs(10);
    let mut read = 0;
    while let Some(((partition, offset), _)) = missing.first_key_value() {
        if env.now() > deadline {
            let count = missing.values().map(Vec::len).sum::<usize>();
            let text = format!("{count} records are lost, first {TOPIC}-{partition} at {offset}");
            return Err(Violation { promise: "clean stops keep the records of acks=1", text });
        }
        for record in consumer.poll(POLL_PAUSE).await.map_err(|error| stuck(error.to_string()))? {
            read += 1;
            if let Some(values) = missing.get_mut(&(record.partition, record.offset)) {
                values.retain(|value| Some(value) != record.value.as_ref());
            }
        }
        missing.retain(|_, values| !values.is_empty());
    }
    Ok(read)
}

fn connect(sim: &Sim, machines: &SimCluster) -> Client<SimEnv> {
    let options = ClientOptions {
        connect_timeout: Duration::from_secs(1),
        request_timeout: Duration::from_secs(5),
        ..ClientOptions::new(&machines.bootstrap_servers().join(","))
    };
    Client::new(sim.node(CLIENT), options)
}

fn stuck(text: String) -> Violation {
    Violation { promise: "the cluster serves again after clean stops", text }
}
