//! Scenario: the log alone, with all operations and faults: repeated and rejected batches, DeleteRecords, retention, lookups by
//! time, topics that are deleted and created again, clean shutdowns, power cuts, failing disks, flipped bits. After each start,
//! the log is compared with a model.

mod batches;
mod files;
mod model;
mod surviving_faults;
mod work;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_env::sim::{LossPlan, Op, Random, Sim, SimDisk, SimEnv};
use ottla_env::{Disk, Env, FileKind};
use ottla_judge::Violation;
use ottla_log::{DataDirOptions, FlushMode, LogConfig};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use crate::log;
use crate::node::BROKER;
use model::{TopicModel, violation};
use surviving_faults::WorkerProgress;

/// Minimum and maximum number of stops of the machine in a run.
const STOPS: (u64, u64) = (2, 7);
/// Maximum number of write operations on the disk before a power cut.
const EFFECTS_MAX: u64 = 300;
const UP_MS_MAX: u64 = 300;
/// The percentage of process runs in which the disk fails. The next constant is the percentage that end with a clean shutdown.
const FAULTY_PERCENT: u64 = 20;
const CLOSED_PERCENT: u64 = 20;
/// Percentage of runs in which a bit is flipped at the end.
const FLIPPED_PERCENT: u64 = 40;
/// Limit for a clean shutdown.
const CLOSE_LIMIT: Duration = Duration::from_secs(60);

/// Result of a run.
#[derive(Debug, Clone, Default)]
pub struct LogLifeOutcome {
    /// Violated invariants; empty if all held.
    pub violations: Vec<Violation>,
    /// Numbers of records that were acknowledged, read during the run, and read back at the end.
    pub acknowledged: usize,
    pub observed: usize,
    pub read_back: usize,
    pub cuts: u32,
    pub kills: u32,
    /// Whether the log has reported a gap for the flipped bit.
    pub has_gap: bool,
    /// Virtual time of the run.
    pub took_ms: u64,
    /// Hash of the run's events: equal for equal runs.
    pub trace_hash: u64,
}

/// State that survives the machine's crashes.
struct LogLifeJob {
    options: DataDirOptions,
    config: LogConfig,
    /// The model of each topic.
    models: Vec<Mutex<TopicModel>>,
    deleted: Mutex<Vec<ottla_protocol::Uuid>>,
    random: Mutex<Random>,
    wrong: Mutex<Vec<Violation>>,
    /// Whether the disk may return errors.
    is_faulty: AtomicBool,
    /// Whether a bit of a segment was flipped.
    is_flipped: AtomicBool,
    has_gap: AtomicBool,
    /// Progress on each topic since the process last started.
    progress: Mutex<Vec<WorkerProgress>>,
}

/// Runs one seed.
pub fn run(seed: u64) -> LogLifeOutcome {
    log::install(None);
    let sim = Sim::new(seed);
    let mut random = Random::new(seed.rotate_left(32) ^ 0x6c69_6665);
    sim.node(BROKER);
    let topics = random.between(1, 3) as usize;
    let job = Arc::new(LogLifeJob {
        options: options(&mut random),
        config: config(&mut random),
        models: (0..topics)
            .map(|_| Mutex::new(TopicModel::new(work::new_id(&mut random))))
            .collect(),
        deleted: Mutex::default(),
        random: Mutex::new(Random::new(random.next_u64())),
        wrong: Mutex::default(),
        is_faulty: AtomicBool::new(false),
        is_flipped: AtomicBool::new(false),
        has_gap: AtomicBool::new(false),
        progress: Mutex::new(vec![WorkerProgress::default(); topics]),
    });
    let mut outcome = LogLifeOutcome::default();
    let mut surviving_faults = surviving_faults::TemporaryFaultRandom::new(seed);
    let ended =
        sim.block_on(run_lives(&sim, &job, (&mut random, &mut surviving_faults), &mut outcome));
    if let Err(text) = ended {
        job.note_unexpected(text);
    }
    for life in &job.models {
        let life = life.lock();
        outcome.acknowledged += life.acknowledged.len();
        outcome.observed += life.observed.len();
    }
    outcome.violations = std::mem::take(&mut *job.wrong.lock());
    outcome.has_gap = job.has_gap.load(Ordering::Relaxed);
    outcome.took_ms = sim.now().as_millis();
    outcome.trace_hash = sim.trace_hash();
    outcome
}

impl LogLifeJob {
    fn note_unexpected(&self, text: String) {
        self.wrong.lock().push(violation("surprises", text));
    }

    fn is_damaged(&self) -> bool {
        self.is_faulty.load(Ordering::Relaxed) || self.is_flipped.load(Ordering::Relaxed)
    }
}

fn options(random: &mut Random) -> DataDirOptions {
    let options = DataDirOptions {
        flush: FlushMode::Wal,
        wal_file_bytes: random.between(1 << 14, 1 << 16),
        wal_cap_bytes: 1 << 18,
        group_bytes: 1 << 12,
        buffer_bytes: random.between(1 << 13, 1 << 15) as usize,
        buffer_budget_bytes: 1 << 16,
        flush_bytes: random.between(1 << 12, 1 << 16),
        flush_age_ms: random.between(5, 200),
        checkpoint_bytes: random.between(1 << 13, 1 << 16),
        handles_max: random.between(8, 40) as usize,
        // Retention runs only when the scenario calls it, so that its effects are known.
        retention_check_ms: 1 << 40,
        ..DataDirOptions::new(Path::new("/data"))
    };
    // Decides whether all, some or no appends are direct appends, which write to the segment instead of the write-ahead log.
    // The choice uses no random number, so that older seeds keep their runs.
    let direct_append_bytes_min =
        [1, 2_000, usize::MAX, usize::MAX][(options.flush_age_ms % 4) as usize];
    DataDirOptions { direct_append_bytes_min: Some(direct_append_bytes_min), ..options }
}

fn config(random: &mut Random) -> LogConfig {
    let retention_bytes = if random.chance(50) { random.between(1 << 13, 1 << 16) } else { 0 };
    LogConfig {
        segment_bytes: random.between(1 << 13, 1 << 15) as u32,
        index_interval_bytes: random.between(256, 4096) as u32,
        retention_ms: -1,
        retention_bytes: if retention_bytes > 0 { retention_bytes as i64 } else { -1 },
        ..LogConfig::default()
    }
}

async fn run_lives(
    sim: &Sim,
    job: &Arc<LogLifeJob>,
    (random, surviving_faults): (&mut Random, &mut surviving_faults::TemporaryFaultRandom),
    outcome: &mut LogLifeOutcome,
) -> Result<(), String> {
    let mut env = SimEnv::clone(&sim.node(BROKER));
    for _ in 0..random.between(STOPS.0, STOPS.1) {
        if let Some(random) = surviving_faults.next_process_run() {
            surviving_faults::run_with_temporary_fault(sim, job, random, outcome, &env).await?;
            job.is_faulty.store(false, Ordering::Relaxed);
            env = sim.restart(BROKER);
            continue;
        }
        let is_faulty = random.chance(FAULTY_PERCENT);
        job.is_faulty.store(is_faulty, Ordering::Relaxed);
        if is_faulty {
            plan_faults(&sim.disk(BROKER), random);
        }
        stop_once(sim, job, random, outcome, &env).await?;
        sim.disk(BROKER).clear_faults();
        sim.disk(BROKER).set_capacity(u64::MAX);
        job.is_faulty.store(false, Ordering::Relaxed);
        let pause = random.below(50);
        sim.sleep(Duration::from_millis(pause)).await;
        env = sim.restart(BROKER);
    }
    if random.chance(FLIPPED_PERCENT) && flip(&env, sim, random) {
        job.is_flipped.store(true, Ordering::Relaxed);
    }
    let (sender, read) = oneshot::channel();
    env.spawn("reading", work::read_back(env.clone(), job.clone(), sender));
    outcome.read_back = read.await.map_err(|_| "reading back was interrupted".to_owned())??;
    Ok(())
}

/// Runs the process once, until it is stopped or killed.
async fn stop_once(
    sim: &Sim,
    job: &Arc<LogLifeJob>,
    random: &mut Random,
    outcome: &mut LogLifeOutcome,
    env: &SimEnv,
) -> Result<(), String> {
    let (refused, refusal) = oneshot::channel();
    let (close, closing) = watch::channel(false);
    let (closed, is_closed) = oneshot::channel();
    let run_process = work::run_process(env.clone(), job.clone(), refused, closing, closed);
    env.spawn("life", run_process);
    let up = Duration::from_millis(random.below(UP_MS_MAX));
    let in_order = random.chance(CLOSED_PERCENT);
    if !in_order && random.chance(70) {
        sim.cut_power_at_effect(BROKER, random.below(EFFECTS_MAX));
    }
    let mut refusal = std::pin::pin!(refusal);
    tokio::select! {
        biased;
        () = sim.until_down(BROKER) => {
            outcome.cuts += 1;
            return Ok(());
        }
        Ok(text) = &mut refusal => {
            if !job.is_damaged() {
                return Err(text);
            }
        }
        () = sim.sleep(up) => {}
    }
    if in_order {
        close.send_replace(true);
        let ended = env.timeout(CLOSE_LIMIT, is_closed).await;
        if ended.is_err() && !job.is_damaged() {
            return Err("closing the data directory took too long".to_owned());
        }
    }
    fail(sim, random, outcome);
    Ok(())
}

fn fail(sim: &Sim, random: &mut Random, outcome: &mut LogLifeOutcome) {
    match random.below(4) {
        0 => {
            outcome.kills += 1;
            sim.kill(BROKER);
        }
        1 => {
            outcome.cuts += 1;
            sim.power_cut_with(BROKER, &LossPlan::lose_all());
        }
        _ => {
            outcome.cuts += 1;
            sim.power_cut(BROKER);
        }
    }
}

/// Makes the disk fail or fill up after some calls. The log may then stop, but it must not lose records.
fn plan_faults(disk: &SimDisk, random: &mut Random) {
    let ops = [Op::Write, Op::Write, Op::Sync, Op::Sync, Op::Name, Op::Read];
    if random.chance(80) {
        let op = ops[random.index(ops.len())];
        disk.fail_after(op, random.below(100), random.between(1, 3));
    } else {
        disk.set_capacity(random.between(1 << 16, 1 << 20));
    }
}

/// Flips a bit of a random segment. Returns false if there is no segment.
fn flip(env: &SimEnv, sim: &Sim, random: &mut Random) -> bool {
    let mut found: Vec<(PathBuf, u64)> = Vec::new();
    let root = Path::new("/data");
    for folder in env.disk().read_dir(root).unwrap_or_default() {
        let path = root.join(&folder.name);
        if folder.kind != FileKind::Dir || folder.name == "wal" {
            continue;
        }
        for file in env.disk().read_dir(&path).unwrap_or_default() {
            let path = path.join(&file.name);
            let length = env.disk().metadata(&path).map_or(0, |metadata| metadata.len);
            if file.name.ends_with(".log") && length > 0 {
                found.push((path, length));
            }
        }
    }
    if found.is_empty() {
        return false;
    }
    let (path, length) = &found[random.index(found.len())];
    sim.disk(BROKER).flip_bit(path, random.below(*length), random.below(8) as u8).is_ok()
}
