//! Goal: after a crash at any moment, recovery finds the state after some operation of the test. That state includes all
//! acknowledged operations, no matter which unsynced writes the disk has lost.
//!
//! Method: one scenario runs on a simulated disk that records every *effect* (write, sync, rename and so on). After each operation,
//! the test saves a fingerprint of the live state. Then it opens the disk as it was after each effect, with random losses of
//! unsynced writes. The fingerprint must be that of an operation that is possible at this moment. Recovery is also interrupted and
//! repeated.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ottla_env::Disk;
use ottla_env::sim::{LossPlan, Random, Recording, Sim, SimDisk, SimEnv};
use ottla_log::{
    AppendError, AppendOptions, DataDir, DataDirOptions, FlushMode, PartitionLog, TopicIdPartition,
};
use ottla_protocol::records::{BatchBuilder, BatchOptions, batches, control};

use crate::basic::values;
use crate::cleaner::{consume, table};
use crate::world::{batch, config, id, small};

mod cleaning;
mod expiry;
mod export;
mod flush_policy;
mod replay;

type Dir = DataDir<SimEnv>;

/// A readable description of the directory's state, for failure messages.
fn described(dir: &Dir) -> String {
    let each = dir.partitions().into_iter().map(|partition| {
        let aborted = partition.aborted_transactions(0, i64::MAX);
        let epochs: Vec<_> = (0..6).map(|epoch| partition.end_offset_for_epoch(epoch)).collect();
        let id = partition.id().to_string();
        let offsets = partition.offsets();
        format!("{id}: {offsets:?}, {:?}, {aborted:?}, {epochs:?}", partition.producers())
    });
    each.collect::<Vec<_>>().join("\n")
}

/// Hash of all that readers, producers and replicas can see of a directory.
pub(crate) fn fingerprint(dir: &Dir) -> u64 {
    let mut seen = BTreeMap::new();
    for partition in dir.partitions() {
        let offsets = partition.offsets();
        let mut hasher = DefaultHasher::new();
        (offsets.local_log_start_offset.get(), offsets.log_end).hash(&mut hasher);
        format!("{:?}", partition.producers()).hash(&mut hasher);
        if &*partition.id().topic == "latest" {
            // The cleaner removes older values at any time.
            table(&consume(&partition).0).hash(&mut hasher);
        } else {
            values(&partition).hash(&mut hasher);
            format!("{:?}", partition.aborted_transactions(0, i64::MAX)).hash(&mut hasher);
        }
        let epochs: Vec<_> = (0..6).map(|epoch| partition.end_offset_for_epoch(epoch)).collect();
        (partition.leader_epoch(), epochs).hash(&mut hasher);
        seen.insert(partition.id().clone(), hasher.finish());
    }
    let mut hasher = DefaultHasher::new();
    seen.hash(&mut hasher);
    hasher.finish()
}

/// One operation of the scenario.
struct Step {
    name: String,
    /// Number of disk effects before the operation began. It cannot be visible after an earlier crash.
    begun: usize,
    /// Number of disk effects when the operation was acknowledged. It must be visible after a later crash.
    acknowledged: usize,
    /// The fingerprint of the live state after the operation.
    fingerprint: u64,
}

struct Script {
    recording: Recording,
    steps: Vec<Step>,
    options: DataDirOptions,
}

struct Scenario {
    sim: Sim,
    dir: Option<Dir>,
    env: SimEnv,
    script: Script,
}

impl Scenario {
    fn new(seed: u64, flush: FlushMode, way: DiskWay) -> Scenario {
        let sim = Sim::new(seed);
        let env = sim.node("n");
        let recording = sim.disk("n").record();
        let flush_bytes = 2 << 10;
        let checkpoint_bytes = 5 << 10;
        let path = Path::new("/data");
        let options = DataDirOptions {
            flush,
            flush_bytes,
            checkpoint_bytes,
            direct_append_bytes_min: Some(way.direct_append_bytes_min),
            scarcity_period_bytes: way.scarcity_period_bytes,
            ..small(path)
        };
        let script = Script { recording, steps: Vec::new(), options };
        let mut scenario = Scenario { sim, dir: None, env, script };
        scenario.open();
        let fingerprint = fingerprint(scenario.dir());
        let empty = Step { name: "empty".into(), begun: 0, acknowledged: 0, fingerprint };
        scenario.script.steps.push(empty);
        scenario
    }

    fn open(&mut self) {
        let env = self.env.clone();
        let options = self.script.options.clone();
        let (dir, _) = self.sim.block_on(async move { DataDir::open(env, options) }).unwrap();
        self.dir = Some(dir);
    }

    fn dir(&self) -> &Dir {
        self.dir.as_ref().unwrap()
    }

    fn partition(&self, id: &TopicIdPartition) -> Arc<PartitionLog<SimEnv>> {
        self.dir().partition(id.topic_id, id.partition).unwrap()
    }

    /// Runs one operation. It returns the position that must become durable.
    fn step(&mut self, name: impl Into<String>, operation: impl FnOnce(&Dir) -> u64) {
        let begun = self.script.recording.len();
        let dir = self.dir().clone();
        let lsn = operation(&dir);
        let fingerprint = fingerprint(&dir);
        self.sim.block_on(async move { dir.wait_durable(lsn).await }).unwrap();
        let acknowledged = self.script.recording.len();
        let name = name.into();
        self.script.steps.push(Step { name, begun, acknowledged, fingerprint });
    }

    fn create(&mut self, id: &TopicIdPartition) {
        self.step(format!("create {id}"), |dir| {
            dir.create_partition(id, config()).unwrap();
            dir.staged()
        });
    }

    fn append(&mut self, id: &TopicIdPartition, epoch: i32, records: bytes::Bytes) {
        let partition = self.partition(id);
        let dir = self.dir().clone();
        let options = AppendOptions::client(epoch, 1_000_000);
        let begun = self.script.recording.len();
        let appended = self.sim.block_on(async {
            loop {
                match partition.append(records.clone(), &options) {
                    Err(AppendError::Busy) => dir.wait_for_space().await,
                    other => return other.unwrap(),
                }
            }
        });
        let name = format!("append {id} {}..={}", appended.base_offset, appended.last_offset);
        self.step(name, |_| appended.lsn);
        self.script.steps.last_mut().unwrap().begun = begun;
    }

    fn pass(&self, ms: u64) {
        self.sim.advance(std::time::Duration::from_millis(ms));
    }

    fn stop(&mut self, orderly: bool) {
        let dir = self.dir.take().unwrap();
        self.sim.block_on(async { if orderly { dir.close().await } else { dir.abandon().await } });
    }
}

fn producer(producer_id: i64) -> BatchOptions {
    BatchOptions { producer_id, producer_epoch: 3, ..BatchOptions::default() }
}

fn producer_batch(producer_id: i64, sequence: i32, transactional: bool) -> bytes::Bytes {
    let options = BatchOptions { base_sequence: sequence, transactional, ..producer(producer_id) };
    let mut builder = BatchBuilder::new(options);
    builder.push(5, None, Some(&[sequence as u8; 40]), &[]);
    builder.build()
}

/// The scenario: appends to several partitions, rolls, flushes, checkpoints, recycled files, DeleteRecords, deleting and recreating
/// a topic, truncation, transactions, clean shutdowns and kills.
fn script(seed: u64, flush: FlushMode, way: DiskWay) -> Script {
    let mut at = Scenario::new(seed, flush, way);
    let a = id("alpha", 1, 0);
    let b = id("beta", 1, 3);
    let c = id("alpha", 2, 0);
    at.create(&a);
    at.create(&b);
    for number in 0..14u8 {
        at.append(&a, 0, batch(&[&[number; 700], &[number; 30]], 100 + i64::from(number)));
        if number % 3 == 0 {
            at.append(&b, 1, batch(&[&[number; 90]], 200));
        }
        if number % 5 == 4 {
            at.pass(1500);
        }
    }
    at.append(&b, 1, producer_batch(7, 0, true));
    at.append(&b, 1, producer_batch(9, 0, false));
    let marker = control::end_transaction(producer(7), 0, false, 4).unwrap();
    let coordinator = AppendOptions::coordinator(1, 1_000_000);
    let abort = |dir: &Dir| {
        let partition = dir.partition(id("beta", 1, 3).topic_id, 3).unwrap();
        partition.append(marker.clone(), &coordinator).unwrap().lsn
    };
    at.step("append an abort marker", abort);
    let partition = at.partition(&a);
    at.step("delete records", |_| partition.delete_records_before(9).unwrap().lsn);
    at.pass(1500);
    at.step("truncate", |_| partition.truncate_to(21).unwrap());
    at.append(&a, 2, batch(&[&[77; 500]], 300));
    at.pass(2500);
    at.append(&a, 2, batch(&[&[78; 500]], 300));
    let partition = at.partition(&b);
    at.step("truncate in memory", |_| partition.truncate_to(6).unwrap());
    at.append(&b, 2, producer_batch(9, 1, false));
    drop(partition);
    at.stop(false);
    at.open();
    at.append(&a, 3, batch(&[&[79; 200]], 300));
    at.step("delete topic", |dir| {
        dir.delete_partition(a.topic_id, 0, ottla_log::RemovalReason::TopicDeleted)
            .unwrap()
            .unwrap()
    });
    at.create(&c);
    at.append(&c, 0, batch(&[&[80; 200], &[81; 10]], 300));
    at.pass(2500);
    at.append(&c, 0, batch(&[&[82; 200]], 300));
    at.stop(true);
    at.open();
    let partition = at.partition(&b);
    at.step("restart", |_| partition.restart_at(1000).unwrap());
    drop(partition);
    for number in 0..6u8 {
        at.append(&b, 3, batch(&[&[number; 1500]], 400));
        at.append(&c, 1, batch(&[&[number; 900]], 400));
    }
    at.pass(3000);
    at.append(&c, 1, batch(&[&[83; 900]], 400));
    // This partition is flushed, and truncated to nothing before the next checkpoint.
    let d = id("delta", 1, 0);
    at.create(&d);
    at.append(&d, 0, batch(&[&[84; 600]], 400));
    at.pass(1500);
    let partition = at.partition(&d);
    at.step("truncate to nothing", |_| partition.truncate_to(0).unwrap());
    drop(partition);
    at.stop(false);
    at.open();
    at.stop(false);
    at.script
}

fn open(disk: SimDisk, options: &DataDirOptions) -> Result<(Sim, Dir), String> {
    let sim = Sim::new(1);
    let env = sim.node_on("n", disk);
    let (dir, _) = DataDir::open(env, options.clone()).map_err(|error| error.to_string())?;
    Ok((sim, dir))
}

/// Checks that the segments on the disk have the log's batches and no others. Apache Kafka would read them without our
/// checkpoint.
fn check_files(dir: &Dir, disk: &SimDisk) -> Result<(), String> {
    for partition in dir.partitions() {
        let folder = Path::new("/data").join(partition.id().to_string());
        let Ok(entries) = disk.read_dir(&folder) else { continue };
        let mut logs: Vec<_> = entries.into_iter().map(|entry| entry.name).collect();
        logs.retain(|name| name.ends_with(".log"));
        logs.sort();
        let mut next = 0;
        for name in &logs {
            let wrong = |what: String| format!("{}/{name}: {what}", folder.display());
            let bytes = disk.read_file(&folder.join(name), 1 << 20).expect("the folder lists it");
            for batch in batches(&bytes::Bytes::from(bytes)) {
                let (header, _) = batch.map_err(|error| wrong(error.to_string()))?;
                if header.base_offset < next {
                    return Err(wrong(format!("offset {} follows {next}", header.base_offset)));
                }
                next = header.next_offset();
            }
        }
        let end = partition.offsets().log_end;
        if next > end {
            let name = folder.display();
            return Err(format!("{name}: the files {logs:?} end at {next}, but the log at {end}"));
        }
    }
    Ok(())
}

/// Opens the disk as it is after a crash at effect `prefix`. Returns the index of the operation whose state was found.
fn check(script: &Script, prefix: usize, plan: &LossPlan, seed: u64) -> Result<usize, String> {
    let least = script.steps.iter().rposition(|step| step.acknowledged <= prefix).unwrap_or(0);
    let most = script.steps.iter().rposition(|step| step.begun <= prefix).unwrap_or(0);
    let disk = script.recording.state_at(prefix, plan);
    // Record the recovery too, so that it can be interrupted and repeated.
    let again = disk.record();
    let files = disk.clone();
    let (_sim, dir) = open(disk, &script.options)?;
    check_files(&dir, &files)?;
    let found = fingerprint(&dir);
    let description = described(&dir);
    let matching = (least..=most).find(|step| script.steps[*step].fingerprint == found);
    let Some(step) = matching else {
        let names: Vec<&str> =
            script.steps[least..=most].iter().map(|step| step.name.as_str()).collect();
        let early = script.steps.iter().position(|step| step.fingerprint == found);
        let early = early.map(|step| script.steps[step].name.as_str());
        let partitions: Vec<_> =
            dir.partitions().iter().map(|p| (p.id().to_string(), p.offsets())).collect();
        return Err(format!("found the state of {early:?}, not of {names:?}: {partitions:?}"));
    };
    for partition in dir.partitions() {
        let offsets = partition.offsets();
        if offsets.high_watermark != offsets.log_end {
            return Err(format!("{}: {offsets:?}", partition.id()));
        }
    }
    let mut random = Random::new(seed);
    let second = random.index(again.len() + 1);
    let plan = match script.options.flush {
        FlushMode::Wal => LossPlan::seeded(random.next_u64()).in_flight(),
        FlushMode::None => LossPlan::kill(),
    };
    let (_sim, dir) = open(again.state_at(second, &plan), &script.options)
        .map_err(|error| format!("after recovery's effect {second}: {error}"))?;
    // Until recovery has synced what a killed process has left in the page cache, a power cut may still undo an unacknowledged
    // operation.
    let has_synced = |from| (from..second).any(|at| again.effect(at).starts_with("sync"));
    // Recovery also keeps intact batches in segments that no WAL entry refers to. Those are final only after its checkpoint.
    let renames_checkpoint = |at: &usize| again.effect(*at).contains("to ottla.checkpoint in");
    let is_final = match script.steps[step].name.starts_with("append") {
        true => (0..second).find(renames_checkpoint).is_some_and(has_synced),
        false => has_synced(0),
    };
    let allowed = if is_final { step..=step } else { least..=step };
    let repeated = fingerprint(&dir);
    if script.steps[allowed].iter().any(|step| step.fingerprint == repeated) {
        return Ok(step);
    }
    let other = described(&dir);
    Err(format!(
        "a recovery that was interrupted at its effect {second} gave another state:\n{other}\ninstead of\n{description}"
    ))
}

/// Checks a crash after each disk effect, with `seeds` random sets of lost writes each. Returns the number of recoveries.
fn sweep(script: &Script, plans: impl Fn(u64) -> LossPlan + Sync, seeds: u64) -> usize {
    let opened = AtomicUsize::new(0);
    let effects = script.recording.len();
    let next = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                loop {
                    let prefix = next.fetch_add(1, Ordering::Relaxed);
                    if prefix > effects {
                        return;
                    }
                    for seed in 0..seeds {
                        let seed = seed * 1_000_003 + prefix as u64;
                        let plan = plans(seed);
                        if let Err(error) = check(script, prefix, &plan, seed) {
                            let effect = script.recording.effect(prefix);
                            let effect: String = effect.chars().take(150).collect();
                            panic!("effect {prefix} of {effects} ({effect}), {plan:?}: {error}");
                        }
                        opened.fetch_add(2, Ordering::Relaxed);
                    }
                }
            });
        }
    });
    opened.into_inner()
}

/// Whether records go through the write-ahead log or straight to their segments; see [`DataDirOptions`].
#[derive(Clone, Copy)]
struct DiskWay {
    direct_append_bytes_min: usize,
    scarcity_period_bytes: Option<u64>,
}

/// The write-ahead log holds all records.
const IN_LOG: DiskWay =
    DiskWay { direct_append_bytes_min: usize::MAX, scarcity_period_bytes: None };
/// All records go straight to segments.
const IN_SEGMENTS: DiskWay = DiskWay { direct_append_bytes_min: 1, ..IN_LOG };
/// Large writes go straight to segments, and small ones through the write-ahead log.
const MIXED: DiskWay = DiskWay { direct_append_bytes_min: 600, ..IN_LOG };
/// The disk's bandwidth is scarce every few writes, which lowers the threshold to that of [`MIXED`].
const CHANGING: DiskWay =
    DiskWay { direct_append_bytes_min: 1800, scarcity_period_bytes: Some(3000) };

fn cut_power_everywhere(script: &Script) {
    let started = std::time::Instant::now();
    let mut opened = sweep(script, |_| LossPlan::lose_all(), 1);
    opened += sweep(script, |_| LossPlan::kill(), 1);
    opened += sweep(script, |seed| LossPlan::seeded(seed).in_flight(), seeds());
    let effects = script.recording.len();
    let steps = script.steps.len();
    println!("{opened} states, {effects} effects, {steps} steps, {:?}", started.elapsed());
}

#[test]
fn a_power_cut_at_any_moment_keeps_acknowledged_records() {
    cut_power_everywhere(&script(11, FlushMode::Wal, IN_LOG));
}

#[test]
fn a_power_cut_at_any_moment_keeps_records_that_only_segments_have() {
    cut_power_everywhere(&script(14, FlushMode::Wal, IN_SEGMENTS));
}

/// Goal: small and large appends of one partition take different paths to the disk, and recovery finds both.
#[test]
fn a_power_cut_at_any_moment_keeps_records_in_both_places() {
    cut_power_everywhere(&script(15, FlushMode::Wal, MIXED));
}

#[test]
fn a_power_cut_at_any_moment_keeps_records_while_the_way_of_writing_changes() {
    let changing = script(17, FlushMode::Wal, CHANGING);
    let steady = script(17, FlushMode::Wal, DiskWay { scarcity_period_bytes: None, ..CHANGING });
    let syncs = |Script { recording, .. }: &Script| {
        (0..recording.len()).filter(|at| recording.effect(*at).starts_with("sync file")).count()
    };
    assert!(syncs(&changing) > syncs(&steady), "more segments are synced");
    cut_power_everywhere(&changing);
}

/// Number of random sets of lost writes for each crash point. The long CI run sets 75, which gives more than 100,000 recoveries.
pub(crate) fn seeds() -> u64 {
    std::env::var("OTTLA_CRASH_SEEDS").map_or(2, |text| text.parse().unwrap())
}

#[test]
fn a_killed_process_keeps_acknowledged_records_without_flush() {
    sweep(&script(12, FlushMode::None, IN_LOG), |_| LossPlan::kill(), 1);
}

#[test]
fn a_killed_process_keeps_records_that_only_segments_have() {
    sweep(&script(16, FlushMode::None, IN_SEGMENTS), |_| LossPlan::kill(), 1);
}

/// Goal: with `flush=none`, a power cut does lose acknowledged records. This proves that the simulated disk loses data.
#[test]
fn a_power_cut_without_flush_loses_records() {
    for way in [IN_LOG, IN_SEGMENTS] {
        let script = script(13, FlushMode::None, way);
        let effects = script.recording.len();
        let lost = (0..=effects).filter(|prefix| {
            let least =
                script.steps.iter().rposition(|step| step.acknowledged <= *prefix).unwrap_or(0);
            let disk = script.recording.state_at(*prefix, &LossPlan::lose_all());
            let Ok((_sim, dir)) = open(disk, &script.options) else { return false };
            let found = fingerprint(&dir);
            !script.steps[least..].iter().any(|step| step.fingerprint == found)
        });
        assert!(lost.count() > 0);
    }
}
