//! `cargo xtask chaos --measure leader|controller`: measures how long writes stop when a node is killed.
//!
//! Records are sent to one partition, one after the other, each on a new connection to the partition's current leader.
//! The gap is the time from the kill until the next record is acknowledged.

use std::path::Path;
use std::time::{Duration, Instant};

use harness::{poll, retry};

use super::options::{ChaosOptions, Measure};
use crate::cluster::TestCluster;
use crate::cluster::admin::{self, ListedPartition, PlannedTopic, TopicRef};
use crate::cluster::wire::WireResult;
use crate::torture::drivers::Drivers;

const TOPIC: &str = "probe";
const LOADED: (&str, i32) = ("load", 6);
/// Pause between two attempts.
const PAUSE: Duration = Duration::from_millis(5);
/// Limit for one response.
const TIME_LIMIT: Duration = Duration::from_millis(500);
const LIMIT: Duration = Duration::from_secs(60);
/// How long all nodes run before a kill, so that the previous restart does not influence the measurement.
const SETTLED: Duration = Duration::from_secs(2);

/// Kills one node per round, and prints the gaps.
pub(crate) fn run(
    options: &ChaosOptions,
    measure: Measure,
    cluster: &mut TestCluster,
    folder: &Path,
) -> Result<(), String> {
    println!("the cluster answers after {} ms", cluster.start()?.as_millis());
    let planned =
        |(name, partitions)| PlannedTopic { name, partitions, replicas: 3, settings: &[] };
    cluster.create_topic(planned(LOADED))?;
    let begin = Instant::now();
    cluster.create_topic(planned((TOPIC, options.partitions)))?;
    cluster.await_in_sync(LIMIT)?;
    println!("{} partitions after {} ms", options.partitions, begin.elapsed().as_millis());
    let mut drivers = Drivers::start(&options.run, &[LOADED], &cluster.bootstrap(), folder)?;
    drivers.await_acks(|| cluster.check())?;
    let mut writes = Vec::new();
    let mut leaders = Vec::new();
    for number in 1..=options.run.rounds {
        std::thread::sleep(SETTLED);
        let (write, led) = one_kill(measure, number as i32 % options.partitions, cluster)?;
        println!(
            "kill {number:>3}   writes flow again after {:>6} ms   all partitions led after {:>6} ms",
            write.as_millis(),
            led.as_millis()
        );
        writes.push(write);
        leaders.push(led);
        cluster.await_brokers(LIMIT)?;
        cluster.await_in_sync(LIMIT)?;
        drivers.check()?;
    }
    drivers.stop()?;
    cluster.stop();
    summarize("writes flow again after", &mut writes);
    summarize("all partitions led after", &mut leaders);
    Ok(())
}

fn summarize(name: &str, gaps: &mut [Duration]) {
    gaps.sort_unstable();
    let at = |index: usize| gaps.get(index).map_or(0, Duration::as_millis);
    println!(
        "{name}: p50 {} ms, worst of {} {} ms",
        at(gaps.len() / 2),
        gaps.len(),
        at(gaps.len().saturating_sub(1))
    );
}

/// Kills the leader of a partition or the controller, and starts it again. Returns the time until a record is
/// acknowledged, in that partition or in one that the killed controller led, and the time until every partition has a
/// live leader.
fn one_kill(
    measure: Measure,
    partition: i32,
    cluster: &mut TestCluster,
) -> Result<(Duration, Duration), String> {
    let topic = cluster.describe(TOPIC)?;
    let (victim, partition) = match measure {
        Measure::Leader => (topic.leader(partition)?, partition),
        Measure::Controller => {
            let victim = cluster.ask(admin::quorum_leader)?;
            let mine = topic.partitions.iter().find(|state| state.leader == i32::from(victim));
            (victim, mine.map_or(partition, |state| state.partition))
        }
    };
    let other =
        cluster.brokers().find(|node| node.id != victim).ok_or("there is only one broker")?;
    let (other, watched) = (other.address.clone(), other.address.clone());
    let killed = Instant::now();
    cluster.node(victim).kill();
    let led = std::thread::spawn(move || all_led(&watched, victim).map(|()| killed.elapsed()));
    let write = retry(LIMIT, PAUSE, || attempt(cluster, &other, partition))
        .map(|()| killed.elapsed())
        .map_err(|last| format!("no record is acknowledged {LIMIT:?} after the kill: {last:?}"));
    let led = led.join().map_err(|_| "the thread that watches the leaders panicked".to_string())?;
    cluster.spawn(victim)?;
    Ok((write?, led?))
}

/// Waits until no partition is led by the killed node, as another node reports it.
fn all_led(other: &str, dead: u16) -> Result<(), String> {
    let led = |state: &ListedPartition| state.leader >= 0 && state.leader != i32::from(dead);
    let look = || {
        let states = admin::describe(other, TopicRef::Name(TOPIC)).ok()?.partitions;
        (!states.is_empty() && states.iter().all(led)).then_some(())
    };
    let found = poll(LIMIT, PAUSE, look);
    found.ok_or_else(|| format!("not every partition has a leader {LIMIT:?} after the kill"))
}

/// Sends a record to the leader that the other node names.
fn attempt(cluster: &TestCluster, other: &str, partition: i32) -> WireResult<()> {
    let topic = TopicRef::Name(TOPIC);
    let id = admin::describe(other, topic)?.leader(partition)?;
    let leader = cluster.brokers().find(|node| node.id == id && node.is_running());
    admin::produce(&leader.ok_or("no leader")?.address, (topic, partition), "probe", TIME_LIMIT)
}
