//! `cargo xtask chaos` and `cargo xtask mixed`: run a cluster of real processes, and kill, pause and disconnect its nodes under the
//! load of real clients. At the end, the history checker (`ottla-judge`) compares the remaining records with the answers that
//! clients got, and the replicas are compared byte for byte. A seed determines the disturbances, but not their exact timing.
//!
//! A disturbance is one such fault, and each round has one. A control run destroys data on purpose, to show that the checks detect
//! the loss.

mod churn;
mod measure;
mod options;
mod plan;
mod upgrade;

use std::path::Path;
use std::time::{Duration, Instant, UNIX_EPOCH};

use churn::Churn;
pub(crate) use options::{ChaosOptions, MIXED_ACTS, MIXED_LAYOUTS};
use ottla_random::SplitMix;
use plan::{ChaosRound, Disturbance, DisturbanceTarget};

use crate::cluster::admin::{self, PlannedTopic};
use crate::cluster::disks::NodeDisk;
use crate::cluster::network::{self, TestNetwork};
use crate::cluster::{TestCluster, replicas};
use crate::files;
use crate::torture::drivers::{self, Drivers, PROGRESS_LIMIT};
use crate::torture::report::TortureReport;
use crate::torture::{CONTROL_LIFE, KEPT, damage};

/// Topics and their numbers of partitions.
const TOPICS: [(&str, i32); 3] = [("alpha", 4), ("beta", 3), (MOVED, 2)];
/// The topic whose replicas are reassigned. It has two replicas, and one in sync is enough.
const MOVED: &str = "gamma";
/// All replicas must be in sync after every so many rounds.
const IN_SYNC_EVERY: u64 = 10;

/// Builds and installs programs, then runs the task again in its own network namespace.
pub(crate) fn run(task: &str, mut options: ChaosOptions) -> Result<(), String> {
    if network::is_inside() {
        return all(task, &options);
    }
    options.install()?;
    let mut again: Vec<String> = std::env::args().skip(1).collect();
    if let Some(binary) = &options.run.binary {
        again.extend(["--binary".to_string(), binary.display().to_string()]);
    }
    if let Some(released) = &options.upgrade_from {
        again.extend(["--upgrade-from".to_string(), released.display().to_string()]);
    }
    match network::enter(&again) {
        Some(done) => done.map_err(|error| format!("{task}: {error}")),
        None => {
            println!("SKIPPED {task}, acts on the network: this machine has no network namespaces");
            all(task, &options)
        }
    }
}

fn all(task: &str, options: &ChaosOptions) -> Result<(), String> {
    let mut laid = None;
    for layout in &options.layouts {
        let node_specs = options.node_specs(layout)?;
        let nodes = node_specs.len() as u16;
        let network = match laid.take() {
            Some(network) => network,
            None if network::is_inside() => TestNetwork::namespaces(nodes)?,
            None => TestNetwork::loopback(nodes)?,
        };
        println!("== {layout}");
        // The directory's name contains the time, because process ids repeat from one PID namespace to the next.
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
        let folder = files::scratch(&format!("{task}-{}-{now}", options.run.seed))?;
        let own_disks =
            options.run.control || options.acts.iter().any(|disturbance| disturbance.is_of_power());
        let own_disks = own_disks && options.measure.is_none();
        let mut cluster =
            TestCluster::prepare(&node_specs, network, &folder, &options.settings(), own_disks)?;
        if let Some(released) = &options.upgrade_from {
            upgrade::install(&mut cluster, released);
        }
        if let Some(measure) = options.measure {
            measure::run(options, measure, &mut cluster, &folder)?;
            files::delete_unless(options.run.keep, &folder, "data and logs");
            continue;
        }
        let outcome = disturb(options, &mut cluster, &folder);
        cluster.kill_all();
        // Unmounting keeps the data: it is in the image files.
        cluster.disks.clear();
        if !options.run.conclude(outcome, &folder)? {
            let result = if options.run.control {
                "data was destroyed, but the judge did not notice".to_string()
            } else {
                format!("promises were broken with --seed {} --layout {layout}", options.run.seed)
            };
            return Err(format!("{task}: {result}"));
        }
        cluster.network.heal(nodes)?;
        laid = Some(cluster.network);
    }
    Ok(())
}

/// Disturbs the cluster round by round, then reads everything, runs the judge and compares the replicas.
fn disturb(
    options: &ChaosOptions,
    cluster: &mut TestCluster,
    folder: &Path,
) -> Result<TortureReport, String> {
    let start = Instant::now();
    let mut report = TortureReport::new(options.run.seed);
    report.served(cluster.start()?);
    create_topics(cluster)?;
    let mut drivers = Drivers::start(&options.run, &TOPICS, &cluster.bootstrap(), folder)?;
    drivers.await_acks(|| cluster.check())?;
    if let (Some(_), Some(binary)) = (&options.upgrade_from, &options.run.binary) {
        upgrade::node_by_node(cluster, binary, &mut drivers, &mut report)?;
    }
    // A control run (deliberate data loss) destroys topics too, so it does not create and delete any.
    let churn = options.churns().then(|| Churn::start(cluster.addresses(), options.run.seed));
    let can_cut = cluster.network.can_be_cut();
    let has_power = !cluster.disks.is_empty();
    let mut acts = options.acts.clone();
    acts.retain(|disturbance| {
        (can_cut || !disturbance.is_of_network()) && (has_power || !disturbance.is_of_power())
    });
    let mut random = SplitMix::new(options.run.seed);
    for (number, control) in options.run.numbered_rounds(start) {
        if control {
            destroy(cluster, &mut report)?;
        }
        let round = ChaosRound::draw(&mut random, &acts);
        report.count_disturbance(&round.disturbance.name());
        let text = one_round(cluster, &round, &mut drivers)?;
        drivers.check()?;
        if number % IN_SYNC_EVERY == 0 {
            cluster.await_in_sync(PROGRESS_LIMIT)?;
        }
        report.round(number, options.run.rounds, &text, drivers.counts());
    }
    if options.acts.contains(&Disturbance::Shift) {
        report.figure("replicas sent to another directory", cluster.moved_between_dirs);
        if cluster.moved_between_dirs == 0 {
            report.wrong.push("no replica was moved to another log directory".to_string());
        }
    }
    end(cluster, drivers, churn, folder, &mut report)?;
    report.judge(folder, start.elapsed())?;
    Ok(report)
}

fn create_topics(cluster: &mut TestCluster) -> Result<(), String> {
    for (name, partitions) in TOPICS.into_iter().chain([drivers::LEDGER]) {
        let (replicas, in_sync) = if name == MOVED { (2, "1") } else { (3, "2") };
        let mut settings = KEPT.to_vec();
        settings.push(("min.insync.replicas", in_sync));
        cluster.create_topic(PlannedTopic { name, partitions, replicas, settings: &settings })?;
    }
    Ok(())
}

/// Lets the cluster run, disturbs it, ends the disturbance, and waits until writes are acknowledged again.
fn one_round(
    cluster: &mut TestCluster,
    round: &ChaosRound,
    drivers: &mut Drivers,
) -> Result<String, String> {
    std::thread::sleep(round.alive);
    cluster.check()?;
    let target = target(cluster, round.target);
    disturb_node(cluster, round, target)?;
    let healed = Instant::now();
    cluster.spawn_missing()?;
    if let Err(silent) = drivers.await_acks(|| cluster.check()) {
        let states = cluster.partitions();
        return Err(format!(
            "after {:?} of node {target}: {silent}\n{states:?}",
            round.disturbance
        ));
    }
    let alive = round.alive.as_millis();
    let held = round.held.as_millis();
    let flowed = healed.elapsed().as_millis();
    let name = round.disturbance.name();
    Ok(format!(
        "ran {alive:>4} ms   {name:<8} of {target} for {held:>4} ms   acknowledged {flowed:>5} ms after"
    ))
}

/// The id of the target node; 1 if it cannot be determined.
fn target(cluster: &TestCluster, target: DisturbanceTarget) -> u16 {
    let found = match target {
        DisturbanceTarget::Node(number) => Ok(number % cluster.len() + 1),
        DisturbanceTarget::Controller => cluster.ask(admin::quorum_leader),
        DisturbanceTarget::Leader(partition) => {
            cluster.describe(TOPICS[0].0).and_then(|t| t.leader(partition))
        }
    };
    found.unwrap_or(1)
}

/// Disturbs a node for the length of the round, then ends the disturbance. The caller restarts killed nodes.
fn disturb_node(cluster: &mut TestCluster, round: &ChaosRound, target: u16) -> Result<(), String> {
    let count = cluster.len();
    let next = target % count + 1;
    let others: Vec<u16> = (1..=count).filter(|id| *id != target).collect();
    match round.disturbance {
        Disturbance::Kill => cluster.node(target).kill(),
        Disturbance::KillTwo => [target, next].into_iter().for_each(|id| cluster.node(id).kill()),
        Disturbance::KillAll => cluster.kill_all(),
        Disturbance::Power => cluster.lose_power(target)?,
        Disturbance::PowerAll => {
            cluster.kill_all();
            (1..=count).try_for_each(|id| cluster.lose_power(id))?;
        }
        Disturbance::Restart => {
            cluster.node(target).stop()?;
        }
        Disturbance::Pause => cluster.node(target).pause(),
        Disturbance::Move => {
            // Reassign to the next two brokers, whatever their state. A request that is rejected now is repeated later.
            let mut replicas = cluster.broker_ids();
            let count = replicas.len();
            replicas.rotate_left(usize::from(target) % count.max(1));
            replicas.truncate(2);
            let partition = i32::from(next % 2);
            let _ = cluster.ask(|address| admin::reassign(address, MOVED, partition, &replicas));
        }
        Disturbance::Shift => cluster.move_between_dirs(target, TOPICS[0].0, TOPICS[0].1),
        Disturbance::Unplug => cluster.network.unplug(target)?,
        Disturbance::Split => {
            for other in &others {
                cluster.network.mute(target, *other)?;
                cluster.network.mute(*other, target)?;
            }
        }
        Disturbance::Mute => {
            for other in &others {
                cluster.network.mute(target, *other)?;
            }
        }
        Disturbance::Ring => {
            for id in 1..=count {
                cluster.network.mute(id, id % count + 1)?;
            }
        }
        Disturbance::Flap => {
            for _ in 0..2 {
                cluster.network.unplug(target)?;
                std::thread::sleep(round.held / 3);
                cluster.network.heal(count)?;
                std::thread::sleep(Duration::from_millis(100));
            }
            cluster.network.unplug(target)?;
            cluster.node(target).kill();
        }
    }
    std::thread::sleep(round.held);
    cluster.node(target).resume();
    cluster.network.heal(count)
}

/// The control run, which shows that the checks detect data loss: kills all nodes and discards their unsynced data. If the nodes
/// have no disks of their own, it truncates synced bytes instead, as if the disks had ignored fsync.
fn destroy(cluster: &mut TestCluster, report: &mut TortureReport) -> Result<(), String> {
    // The system writes data at any time by itself. Sync now, so that only newer data can be lost.
    cluster.disks.iter().try_for_each(NodeDisk::sync)?;
    std::thread::sleep(CONTROL_LIFE);
    cluster.kill_all();
    if !cluster.disks.is_empty() {
        report.count_disturbance("power cut on all nodes");
        (1..=cluster.len()).try_for_each(|id| cluster.lose_power(id))?;
        return cluster.spawn_missing();
    }
    report.count_disturbance("all nodes killed, bytes cut off");
    for (id, data) in cluster.data() {
        let cut = damage::cut_last_groups(&data)?;
        println!("  node {id}: {cut} groups of the write-ahead log wiped out");
    }
    cluster.spawn_missing()
}

/// Stops clients and nodes gracefully, reads everything back, and compares the replicas.
fn end(
    cluster: &mut TestCluster,
    mut drivers: Drivers,
    churn: Option<Churn>,
    folder: &Path,
    report: &mut TortureReport,
) -> Result<(), String> {
    cluster.await_brokers(PROGRESS_LIMIT)?;
    let mut churned = churn.map(Churn::stop).transpose()?;
    if let Some(churned) = &mut churned {
        churned.check(&cluster.addresses());
    }
    report.wrong.extend(drivers.finish(|| cluster.check())?);
    match cluster.await_in_sync(PROGRESS_LIMIT) {
        Ok(took) => report.figure("in sync after the end, ms", took.as_millis()),
        Err(behind) => report.wrong.push(behind),
    }
    drivers.read_back(folder)?;
    let partitions = cluster.partitions()?;
    report.wrong.extend(cluster.stop());
    if let Some(mut churned) = churned {
        churned.check_files(&cluster.data());
        report.figure("topics created", churned.made);
        report.figure("topics deleted", churned.deleted);
        report.figure("topics that existed at the first attempt", churned.there_already);
        report.wrong.extend(churned.wrong);
    }
    let mut topics = TOPICS.map(|(name, _)| name).to_vec();
    topics.push(drivers::LEDGER.0);
    let compared = replicas::compare(&cluster.data(), &partitions, &topics)?;
    report.figure("replicated partitions compared", compared.partitions);
    report.figure("batches compared", compared.batches);
    report.figure("bytes compared", compared.bytes);
    report.wrong.extend(compared.differences);
    Ok(())
}
