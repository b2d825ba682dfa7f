//! `cargo xtask chaos` and `cargo xtask mixed`: run a cluster of real processes, and kill, pause and disconnect its
//! nodes under the load of real clients. At the end, the judge compares the remaining records with the answers that
//! clients got, and the replicas are compared byte for byte. A seed determines the disturbances, but not their exact
//! timing.

mod churn;
mod measure;
mod options;
mod plan;
mod upgrade;

use std::path::Path;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use churn::Churn;
use options::ChaosOptions;
use plan::{Act, ActTarget, ChaosRound, ChaosRounds};

use crate::cluster::disks::NodeDisk;
use crate::cluster::network::{self, TestNetwork};
use crate::cluster::{TestCluster, replicas};
use crate::torture::damage;
use crate::torture::drivers::{self, DriverLoad, Drivers};
use crate::torture::report::TortureReport;

/// Topics and their numbers of partitions.
const TOPICS: [(&str, u32); 3] = [("alpha", 4), ("beta", 3), (MOVED, 2)];
/// The topic whose replicas are reassigned. It has two replicas, and one in sync is enough.
const MOVED: &str = "gamma";
/// Settings of all topics: segments roll often, and nothing is ever deleted.
const KEPT: [(&str, &str); 3] =
    [("segment.bytes", "1048576"), ("retention.ms", "-1"), ("retention.bytes", "-1")];
/// Limit for writes to be acknowledged again after a disturbance, and for replicas to be in sync.
const PROGRESS_LIMIT: Duration = Duration::from_secs(90);
/// How long all nodes run before the control destroys data.
const CONTROL_LIFE: Duration = Duration::from_secs(5);
/// All replicas must be in sync after every so many rounds.
const IN_SYNC_EVERY: u64 = 10;

/// Runs chaos in a cluster of Ottla.
pub(crate) fn run(args: &[String]) -> Result<(), String> {
    begin("chaos", args, ChaosOptions::parse(args, false)?)
}

/// Runs chaos in clusters of Ottla and Apache Kafka.
pub(crate) fn run_mixed(args: &[String]) -> Result<(), String> {
    begin("mixed", args, ChaosOptions::parse(args, true)?)
}

/// Builds and installs programs, then runs the task again in its own network namespace.
fn begin(task: &str, args: &[String], mut options: ChaosOptions) -> Result<(), String> {
    if network::is_inside() {
        return all(task, &options);
    }
    options.install()?;
    let mut again = vec![task.to_string()];
    again.extend_from_slice(args);
    if let Some(binary) = &options.binary {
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
        let seats = options.seats(layout)?;
        let nodes = seats.len() as u16;
        let network = match laid.take() {
            Some(network) => network,
            None if network::is_inside() => TestNetwork::namespaces(nodes)?,
            None => TestNetwork::loopback(nodes)?,
        };
        println!("== {layout}");
        // Process ids are small and repeat in a namespace, so the name has the time instead.
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let name = format!("ottla-{task}-{}-{}", options.seed, now.as_millis());
        let folder = std::env::temp_dir().join(name);
        std::fs::create_dir_all(&folder).map_err(|error| error.to_string())?;
        let own_disks = options.control || options.acts.iter().any(|act| act.is_of_power());
        let own_disks = own_disks && options.measure.is_none();
        let mut cluster =
            TestCluster::prepare(&seats, network, &folder, &options.settings, own_disks)?;
        if let Some(released) = &options.upgrade_from {
            upgrade::install(&mut cluster, released);
        }
        if let Some(measure) = options.measure {
            measure::run(options, measure, &mut cluster, &folder)?;
            if options.keep {
                println!("data and logs: {}", folder.display());
            } else {
                let _ = std::fs::remove_dir_all(&folder);
            }
            continue;
        }
        let outcome = disturb(options, &mut cluster, &folder);
        cluster.nodes.iter_mut().for_each(|node| node.kill());
        // Unmounting keeps the data: it is in the image files.
        cluster.disks.clear();
        let good = matches!(&outcome, Ok(report) if report.is_expected(options.control));
        if options.keep || !good {
            println!("data, logs and history: {}", folder.display());
        } else {
            let _ = std::fs::remove_dir_all(&folder);
        }
        outcome?.print(options.json);
        if !good {
            let result = if options.control {
                "data was destroyed, but the judge did not notice".to_string()
            } else {
                format!("promises were broken with --seed {} --layout {layout}", options.seed)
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
    let mut report = TortureReport::new(options.seed);
    report.served(cluster.start()?);
    create_topics(cluster)?;
    let load = DriverLoad {
        clients: options.clients.clone(),
        seed: options.seed,
        rate: options.rate,
        topics: TOPICS.to_vec(),
        bootstrap: cluster.bootstrap(),
    };
    let mut drivers = Drivers::start(&load, folder)?;
    drivers.await_acks(0, PROGRESS_LIMIT, || cluster.check())?;
    if let (Some(_), Some(binary)) = (&options.upgrade_from, &options.binary) {
        upgrade::node_by_node(cluster, binary, &mut drivers, &mut report)?;
    }
    // The control also destroys topics, so none are created and deleted then.
    let churn = options.churns().then(|| Churn::start(cluster.addresses(), options.seed));
    let (can_cut, has_power) = (cluster.network.can_be_cut(), !cluster.disks.is_empty());
    let acts = options.acts.iter().copied();
    let acts = acts.filter(|act| can_cut || !act.is_of_network());
    let acts = acts.filter(|act| has_power || !act.is_of_power());
    let mut plan = ChaosRounds::new(options.seed, acts.collect());
    for number in 1..=options.rounds {
        if options.limit.is_some_and(|limit| start.elapsed() >= limit) {
            break;
        }
        if options.control && number == options.rounds.div_ceil(2) {
            destroy(cluster, &mut report)?;
        }
        let text = one_round(cluster, &plan.round(), &mut drivers, &mut report)?;
        drivers.check()?;
        if number % IN_SYNC_EVERY == 0 {
            cluster.await_in_sync(PROGRESS_LIMIT)?;
        }
        report.round(number, options.rounds, &text, drivers.counts());
    }
    if options.acts.contains(&Act::Shift) {
        report.figures.push(("replicas sent to another directory", cluster.shifted.to_string()));
        if cluster.shifted == 0 {
            report.wrong("no replica was moved to another log directory".to_string());
        }
    }
    end(cluster, &load, drivers, churn, folder, &mut report)?;
    println!("judging");
    report.judge(folder, start.elapsed())?;
    Ok(report)
}

fn create_topics(cluster: &mut TestCluster) -> Result<(), String> {
    for (topic, partitions) in TOPICS.into_iter().chain([drivers::LEDGER]) {
        let (replicas, in_sync) = if topic == MOVED { (2, "1") } else { (3, "2") };
        let mut settings = KEPT.to_vec();
        settings.push(("min.insync.replicas", in_sync));
        cluster.create_topic(topic, partitions as i32, replicas, &settings)?;
    }
    Ok(())
}

/// Lets the cluster run, disturbs it, ends the disturbance, and waits until writes are acknowledged again.
fn one_round(
    cluster: &mut TestCluster,
    round: &ChaosRound,
    drivers: &mut Drivers,
    report: &mut TortureReport,
) -> Result<String, String> {
    std::thread::sleep(round.alive);
    cluster.check()?;
    let target = target(cluster, round.target);
    report.did(round.act.name());
    act(cluster, round, target)?;
    let healed = Instant::now();
    for id in 1..=cluster.len() {
        if !cluster.node(id).is_running() {
            cluster.spawn(id)?;
        }
    }
    let acks = drivers.counts().acks;
    let flowed = drivers.await_acks(acks, PROGRESS_LIMIT, || cluster.check());
    if let Err(silent) = flowed {
        let states = cluster.partitions(None);
        return Err(format!("after {:?} of node {target}: {silent}\n{states:?}", round.act));
    }
    let (alive, held) = (round.alive.as_millis(), round.held.as_millis());
    let flowed = healed.elapsed().as_millis();
    let name = round.act.name();
    Ok(format!(
        "ran {alive:>4} ms   {name:<8} of {target} for {held:>4} ms   acknowledged {flowed:>5} ms after"
    ))
}

/// The id of the target node; 1 if it cannot be determined.
fn target(cluster: &TestCluster, target: ActTarget) -> u16 {
    let count = cluster.len();
    match target {
        ActTarget::Node(number) => number % count + 1,
        ActTarget::Controller => cluster.controller().unwrap_or(1),
        ActTarget::Leader(partition) => {
            let found = cluster.partitions(Some(&[TOPICS[0].0])).unwrap_or_default();
            let leader = found.iter().find(|state| state.partition == partition);
            leader.and_then(|state| u16::try_from(state.leader).ok()).unwrap_or(1)
        }
    }
}

/// Disturbs a node for the length of the round, then ends the disturbance. The caller restarts killed nodes.
fn act(cluster: &mut TestCluster, round: &ChaosRound, target: u16) -> Result<(), String> {
    let count = cluster.len();
    let next = target % count + 1;
    let others: Vec<u16> = (1..=count).filter(|id| *id != target).collect();
    match round.act {
        Act::Kill => cluster.node(target).kill(),
        Act::KillTwo => [target, next].into_iter().for_each(|id| cluster.node(id).kill()),
        Act::KillAll => cluster.nodes.iter_mut().for_each(|node| node.kill()),
        Act::Power => cluster.lose_power(target)?,
        Act::PowerAll => {
            cluster.nodes.iter_mut().for_each(|node| node.kill());
            (1..=count).try_for_each(|id| cluster.lose_power(id))?;
        }
        Act::Restart => {
            cluster.node(target).stop()?;
        }
        Act::Pause => cluster.node(target).pause(),
        Act::Move => {
            // The next two, whoever they are; what is refused now is asked for again later.
            let mut replicas = cluster.broker_ids();
            let count = replicas.len();
            replicas.rotate_left(usize::from(target) % count.max(1));
            replicas.truncate(2);
            let partition = i32::from(next % 2);
            cluster.reassign(MOVED, partition, &replicas);
        }
        Act::Shift => cluster.shift(target, TOPICS[0].0, TOPICS[0].1),
        Act::Unplug => cluster.network.unplug(target)?,
        Act::Split => {
            for other in &others {
                cluster.network.mute(target, *other)?;
                cluster.network.mute(*other, target)?;
            }
        }
        Act::Mute => {
            for other in &others {
                cluster.network.mute(target, *other)?;
            }
        }
        Act::Ring => {
            for id in 1..=count {
                cluster.network.mute(id, id % count + 1)?;
            }
        }
        Act::Flap => {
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

/// The control: kills all nodes and loses all data that is not synced. Without disks of their own, it cuts off synced
/// bytes instead, as if the disks had lied.
fn destroy(cluster: &mut TestCluster, report: &mut TortureReport) -> Result<(), String> {
    // The system writes data at any time by itself. Sync now, so that only newer data can be lost.
    cluster.disks.iter().try_for_each(NodeDisk::sync)?;
    std::thread::sleep(CONTROL_LIFE);
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    if !cluster.disks.is_empty() {
        report.did("power cut on all nodes");
        (1..=cluster.len()).try_for_each(|id| cluster.lose_power(id))?;
        return (1..=cluster.len()).try_for_each(|id| cluster.spawn(id));
    }
    report.did("all nodes killed, bytes cut off");
    for (id, data) in cluster.data() {
        let cut = damage::cut_last_groups(&data)?;
        println!("  node {id}: {cut} groups of the write-ahead log wiped out");
    }
    (1..=cluster.len()).try_for_each(|id| cluster.spawn(id))
}

/// Stops clients and nodes in good order, reads everything back, and compares the replicas.
fn end(
    cluster: &mut TestCluster,
    load: &DriverLoad,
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
    let acks = drivers.counts().acks;
    if let Err(silent) = drivers.await_acks(acks, PROGRESS_LIMIT, || cluster.check()) {
        report.wrong(silent);
    }
    drivers.await_reads(PROGRESS_LIMIT).into_iter().for_each(|silent| report.wrong(silent));
    println!("stopping the clients");
    drivers.stop()?.into_iter().for_each(|late| report.wrong(late));
    match cluster.await_in_sync(PROGRESS_LIMIT) {
        Ok(took) => {
            report.figures.push(("in sync after the end, ms", took.as_millis().to_string()))
        }
        Err(behind) => report.wrong(behind),
    }
    println!("reading everything back");
    drivers::read_back(load, folder)?;
    let partitions = cluster.partitions(None)?;
    cluster.stop().into_iter().for_each(|late| report.wrong(late));
    if let Some(mut churned) = churned {
        churned.check_files(&cluster.data());
        report.figures.push(("topics created", churned.made.to_string()));
        report.figures.push(("topics deleted", churned.deleted.to_string()));
        report
            .figures
            .push(("topics that existed at the first attempt", churned.there_already.to_string()));
        churned.wrong.into_iter().for_each(|text| report.wrong(text));
    }
    let mut topics = TOPICS.map(|(name, _)| name).to_vec();
    topics.push(drivers::LEDGER.0);
    let compared = replicas::compare(&cluster.data(), &partitions, &topics)?;
    report.figures.push(("replicated partitions compared", compared.partitions.to_string()));
    report.figures.push(("batches compared", compared.batches.to_string()));
    report.figures.push(("bytes compared", compared.bytes.to_string()));
    compared.differences.into_iter().for_each(|text| report.wrong(text));
    Ok(())
}
