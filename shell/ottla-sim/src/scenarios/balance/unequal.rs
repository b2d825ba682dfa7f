//! Scenario: a cluster with automatic balancing, whose brokers have unequal disks and links.
//!
//! Producers write in bursts, and retention makes the sizes of partitions fluctuate. One thing happens at a time: a link
//! becomes permanently slow, a broker pauses, racks are set one by one, a broker joins, or one dies.
//!
//! There are two invariants. The balancer makes no partition unwritable: it adds no replica to a disk without room, and no
//! broker with replicas rejects records. And after each event the balancer stops moving replicas despite the load, with all replicas
//! on running brokers in sync.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use ottla_balance::BalanceReport;
use ottla_client::{Admin, Client, NewTopic, Producer, ProducerOptions, ProducerRecord};
use ottla_env::sim::{Random, Sim, SimEnv};
use ottla_env::{Disk, Env, File, OpenOptions};

use super::machines::{BROKERS, BalanceMachines, INTERVAL, name};
use super::{TopicLayout, check_nodes, connect, fetch_state};
use crate::checkers::Violation;
use crate::log;
use crate::node::Flush;
use crate::scenarios::ScenarioReport;

/// Limits for a whole run, which only an endless loop or an endless wait reaches.
const TIME_LIMIT: Duration = Duration::from_secs(1800);
const STEP_LIMIT: u64 = 40_000_000;
/// After an event, the balancer must stop moving replicas within `REST_WITHIN`, and move none for `REST_FOR`.
const REST_WITHIN: Duration = Duration::from_secs(240);
const REST_FOR: Duration = Duration::from_secs(8);
const TOPIC: &str = "bursts";
const PARTITIONS: i32 = 6;
const RETENTION_BYTES: &str = "65536";
/// The balancer must add no replica to a disk that is fuller than this. Its own limit is 80 %, and the extra percent allows for
/// slightly outdated figures.
const NO_ROOM_PERCENT: u64 = 81;

#[derive(Debug, Clone, Copy)]
enum UnequalEvent {
    SlowLink,
    Pause,
    Racks,
    Join,
    Death,
}

struct UnequalRun<'a> {
    sim: &'a Sim,
    random: Random,
    machines: BalanceMachines<'a>,
    admin: Admin<SimEnv>,
    running: Vec<i32>,
    /// The partition and the broker of each replica at the last check.
    replicas: BTreeSet<(i32, i32)>,
    report: ScenarioReport,
}

/// Runs one seed.
pub fn run(seed: u64, flush: Flush) -> ScenarioReport {
    log::install(None);
    let sim = Sim::new(seed);
    sim.set_limits(TIME_LIMIT, STEP_LIMIT);
    let mut random = Random::new(seed.rotate_left(32) ^ 0x756e_6571_7561);
    let mut machines = BalanceMachines::new(&sim, flush, &mut random);
    machines.racks_up_to = 0;
    let mut run = UnequalRun {
        sim: &sim,
        random,
        admin: Admin::new(connect(&sim, &machines)),
        running: machines.initial_brokers(),
        replicas: BTreeSet::new(),
        report: ScenarioReport { choice: machines.choice(), ..ScenarioReport::default() },
        machines,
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

fn unwritable(text: String) -> Violation {
    Violation { promise: "the balancer leaves partitions writable", text }
}

fn not_settled(text: String) -> Violation {
    Violation { promise: "the cluster comes to rest in sync", text }
}

impl UnequalRun<'_> {
    async fn run_all(&mut self) -> Result<(), Violation> {
        for id in 1..=BROKERS {
            let mebibytes = [128, 192, 512, 4096][self.random.index(4)];
            self.sim.node(&name(id)).disk().set_capacity(mebibytes << 20);
        }
        self.running.iter().for_each(|id| self.machines.start(*id));
        self.make_topic().await.map_err(not_settled)?;
        let client = connect(self.sim, &self.machines);
        let random = Random::new(self.random.next_u64());
        let is_over = Cell::new(false);
        let events = async { self.make_events().await.inspect(|()| is_over.set(true)) };
        let (acknowledged, ()) = tokio::try_join!(biased; write(client, random, &is_over), events)?;
        self.report.acknowledged = acknowledged;
        Ok(())
    }

    async fn make_topic(&self) -> Result<(), String> {
        let brokers =
            async || self.admin.describe_cluster().await.map_or(0, |all| all.brokers.len());
        while brokers().await + 1 < BROKERS as usize {
            check_nodes(self.sim, &self.running).await?;
            self.sim.sleep(INTERVAL).await;
        }
        let topic = NewTopic {
            replication_factor: Some(3),
            configs: vec![("retention.bytes".into(), RETENTION_BYTES.into())],
            ..NewTopic::new(TOPIC).partitions(PARTITIONS)
        };
        self.admin.create_topic(&topic, false).await.map(drop).map_err(|error| error.to_string())
    }

    async fn make_events(&mut self) -> Result<(), Violation> {
        use UnequalEvent::{Death, Join, Pause, Racks, SlowLink};
        self.until_at_rest("the start").await?;
        self.fill_disks().map_err(|error| not_settled(format!("the ballast: {error}")))?;
        // Wait until the balancer's reports reflect the filled disks.
        self.sim.sleep(INTERVAL * 10).await;
        self.replicas.clear();
        self.until_at_rest("the ballast").await?;
        let mut events = vec![SlowLink, Pause, Racks, Join, Death];
        for _ in 0..3 {
            let event = events.remove(self.random.index(events.len()));
            self.report.choice.push_str(&format!(", {event:?}"));
            self.make(event).await?;
            self.until_at_rest(&format!("{event:?}")).await?;
        }
        Ok(())
    }

    /// Fills some disks with other files, to just below or above the balancer's limit.
    fn fill_disks(&mut self) -> std::io::Result<()> {
        for id in 1..=BROKERS {
            let disk = self.sim.disk(&name(id));
            let (_, total) = disk.space(Path::new("/"))?;
            if total <= 512 << 20 && self.random.chance(60) {
                let wanted = total / 100 * self.random.between(60, 82);
                let ballast =
                    disk.open(Path::new("/ballast"), &OpenOptions::read_write_create())?;
                ballast.reserve(wanted.saturating_sub(disk.used_bytes()))?;
                ballast.sync_data()?;
            }
        }
        Ok(())
    }

    async fn make(&mut self, event: UnequalEvent) -> Result<(), Violation> {
        let brokers = Vec::from_iter(self.running.iter().copied().filter(|id| *id <= BROKERS));
        let id = brokers[self.random.index(brokers.len())];
        match event {
            UnequalEvent::SlowLink => {
                let delay = Duration::from_millis(self.random.between(20, 250));
                for other in (1..=BROKERS).filter(|other| *other != id) {
                    self.sim.node(&name(other));
                    self.sim.set_link_delay(&name(other), &name(id), Some((delay, delay)));
                }
            }
            UnequalEvent::Pause => {
                self.sim.pause(&name(id));
                self.sim.sleep(Duration::from_millis(self.random.between(300, 12_000))).await;
                self.sim.resume(&name(id));
            }
            UnequalEvent::Racks => {
                for id in brokers {
                    self.machines.racks_up_to = id;
                    self.sim.kill(&name(id));
                    self.report.kills += 1;
                    self.machines.start(id);
                    self.sim.sleep(INTERVAL * 10).await;
                    self.until(&format!("the rack of broker {id}"), Duration::ZERO).await?;
                }
                self.machines.racks_up_to = BROKERS;
            }
            UnequalEvent::Join => {
                self.running.push(BROKERS);
                self.machines.start(BROKERS);
            }
            UnequalEvent::Death => {
                self.running.retain(|other| *other != id);
                self.sim.power_cut(&name(id));
                self.report.cuts += 1;
            }
        }
        Ok(())
    }

    async fn until_at_rest(&mut self, after: &str) -> Result<(), Violation> {
        self.until(after, REST_FOR).await
    }

    async fn until(&mut self, after: &str, rest_for: Duration) -> Result<(), Violation> {
        let began = self.sim.now();
        let mut resting_since = None;
        let mut last = None;
        while resting_since.is_some() || self.sim.now().since(began) < REST_WITHIN {
            check_nodes(self.sim, &self.running).await.map_err(not_settled)?;
            let seen = fetch_state(self.admin.client()).await;
            if let Some((layout, _)) = &seen {
                self.check_room(layout).await?;
            }
            let is_settled =
                seen.as_ref().is_some_and(|(layout, report)| self.is_settled(layout, report));
            resting_since = if is_settled { resting_since.or(Some(self.sim.now())) } else { None };
            if resting_since.is_some_and(|since| self.sim.now().since(since) >= rest_for) {
                return Ok(());
            }
            last = if is_settled { last } else { seen.or(last) };
            self.sim.sleep(INTERVAL * 3).await;
        }
        Err(not_settled(format!("not within {REST_WITHIN:?} after {after}; last seen {last:?}")))
    }

    /// Whether all replicas are in sync and the balancer has no moves left. A replica may stay on the dead broker only if the
    /// balancer's report gives a reason.
    fn is_settled(&self, layout: &TopicLayout, report: &BalanceReport) -> bool {
        let is_explained = |index: i32| {
            let partition = Some((TOPIC.to_owned(), index));
            report.hindrances.iter().any(|one| one.partition == partition)
                || report.waits.iter().any(|wait| wait.contains("no replicas are replaced"))
        };
        let is_in_sync = layout.get(TOPIC).into_iter().flatten().all(|partition| {
            let has_all = partition.replicas.iter().all(|id| match self.running.contains(id) {
                true => partition.isr.contains(id),
                false => is_explained(partition.index),
            });
            has_all && partition.replicas.len() == 3 && self.running.contains(&partition.leader)
        });
        is_in_sync && report.has_planned && report.moves_total == 0
    }

    async fn check_room(&mut self, layout: &TopicLayout) -> Result<(), Violation> {
        let partitions = layout.get(TOPIC).into_iter().flatten();
        let replicas = partitions.flat_map(|one| one.replicas.iter().map(|id| (one.index, *id)));
        let before = std::mem::replace(&mut self.replicas, replicas.collect());
        let added =
            if before.is_empty() { Vec::new() } else { Vec::from_iter(&self.replicas - &before) };
        for (index, id) in added.into_iter().filter(|(_, id)| self.running.contains(id)) {
            let (free, total) = self.sim.disk(&name(id)).space(Path::new("/")).unwrap_or((1, 1));
            let percent = (total - free) * 100 / total;
            if percent >= NO_ROOM_PERCENT {
                return Err(unwritable(format!(
                    "partition {index} is copied to broker {id}, which is {percent} % full"
                )));
            }
        }
        let problems = self.admin.cluster_status().await.map(|status| status.problems());
        // Other files can leave a small disk no room for the write-ahead log. That harms no partition as long as the balancer
        // keeps replicas off that broker.
        let has_replicas = |place: &String| {
            self.replicas.iter().any(|(_, id)| place.starts_with(&format!("{id}:")))
        };
        match problems.unwrap_or_default().into_iter().find(|one| {
            one.problem.contains("reject records") && one.places.iter().any(has_replicas)
        }) {
            Some(problem) => Err(unwritable(format!("{problem:?}"))),
            None => Ok(()),
        }
    }
}

/// Writes a burst, waits for all of it, and pauses, until `is_over`. Returns the number of records.
async fn write(
    client: Client<SimEnv>,
    mut random: Random,
    is_over: &Cell<bool>,
) -> Result<usize, Violation> {
    let env = client.env().clone();
    let delivery_timeout = Duration::from_secs(120);
    let options = ProducerOptions { delivery_timeout, ..ProducerOptions::default() };
    let failed = |error| unwritable(format!("a record was not acknowledged: {error}"));
    let producer = Producer::new(client, options).map_err(failed)?;
    let value = Bytes::from(vec![b'x'; 3_000]);
    let pause_max_ms = [500, 1_500, 4_000][random.index(3)];
    let mut acknowledged = 0;
    while !is_over.get() {
        let mut deliveries = Vec::new();
        for _ in 0..random.between(1, pause_max_ms / 100) {
            let partition = Some(random.below(PARTITIONS as u64) as i32);
            let record = ProducerRecord { partition, ..ProducerRecord::new(TOPIC, value.clone()) };
            deliveries.push(producer.send(record).await.map_err(failed)?);
        }
        for delivery in deliveries {
            delivery.timed().await.map_err(failed)?;
            acknowledged += 1;
        }
        env.sleep(Duration::from_millis(random.below(pause_max_ms))).await;
    }
    Ok(acknowledged)
}
