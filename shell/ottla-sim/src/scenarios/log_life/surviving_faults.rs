//! Runs the log with temporary faults: calls fail, the disk is full or a task panics, but the process continues. Afterwards the
//! log must work again, or must have reported that it failed.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_env::Env;
use ottla_env::sim::{Random, Sim, SimEnv};
use tokio::sync::{oneshot, watch};

use super::{LogLifeJob, LogLifeOutcome, fail, work};
use crate::node::BROKER;
use crate::temporary_faults::{TemporaryFault, is_chosen};

/// The percentage of seeds that have temporary faults. The next constant is the percentage of such a seed's process runs that get
/// one.
const RUNS_PERCENT: u64 = 40;
const LIVES_PERCENT: u64 = 60;
/// Longest duration of a fault.
const FAULT_MS_MAX: u64 = 400;
/// Longest time that a failed process still runs.
const DYING_US_MAX: u64 = 20_000;
/// After the fault, every topic must accept a batch within this time.
const RECOVERY_LIMIT: Duration = Duration::from_secs(60);
/// Pause between two checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(5);
/// Time without faults after the log works again. Any error in this time is a violation.
const FAULT_FREE_TIME: Duration = Duration::from_millis(100);

/// Progress of the worker on one topic since the process last started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct WorkerProgress {
    /// Number of acknowledged batches.
    pub(super) acknowledged: u64,
    pub(super) has_ended: bool,
    /// The data directory is offline permanently.
    pub(super) is_offline: bool,
}

/// Decides which process runs have temporary faults. It has its own random numbers, so that other decisions do not change.
pub(super) struct TemporaryFaultRandom(Option<Random>);

impl TemporaryFaultRandom {
    pub(super) fn new(seed: u64) -> TemporaryFaultRandom {
        let mut random = Random::new(seed.rotate_left(16) ^ 0x7061_7373);
        TemporaryFaultRandom(is_chosen(&mut random, RUNS_PERCENT).then_some(random))
    }

    /// The random numbers for the next process run, if that run has a temporary fault.
    pub(super) fn next_process_run(&mut self) -> Option<&mut Random> {
        let random = self.0.as_mut()?;
        random.chance(LIVES_PERCENT).then_some(random)
    }
}

/// How the process reacted to the fault.
enum ProcessEnd {
    /// The start failed, a directory is offline, or the node has failed.
    Ended,
    WorksOn,
}

/// Runs the process once, with a temporary fault.
pub(super) async fn run_with_temporary_fault(
    sim: &Sim,
    job: &Arc<LogLifeJob>,
    random: &mut Random,
    outcome: &mut LogLifeOutcome,
    env: &SimEnv,
) -> Result<(), String> {
    job.is_faulty.store(true, Ordering::Relaxed);
    *job.progress.lock() = vec![WorkerProgress::default(); job.models.len()];
    let kind = TemporaryFault::ALL[random.index(TemporaryFault::ALL.len())];
    let is_in_start = random.chance(40);
    let mut text = String::new();
    if is_in_start {
        text = kind.begin(sim, BROKER, random);
    }
    let (refused, mut refusal) = oneshot::channel();
    let (_close, closing) = watch::channel(false);
    let (closed, _never) = oneshot::channel();
    env.spawn("life", work::run_process(env.clone(), job.clone(), refused, closing, closed));
    if !is_in_start {
        sim.sleep(Duration::from_millis(random.below(100))).await;
        text = kind.begin(sim, BROKER, random);
    }
    tracing::info!(text, is_in_start, "fault begins");
    let lasts = Duration::from_millis(random.below(FAULT_MS_MAX));
    let has_failed = tokio::select! {
        biased;
        _reason = env.node_failed() => true,
        () = sim.sleep(lasts) => false,
    };
    if has_failed {
        // A failed process runs for another moment, in which it may still do damage.
        sim.sleep(Duration::from_micros(random.below(DYING_US_MAX))).await;
    }
    TemporaryFault::end_all(sim, BROKER);
    tracing::info!(has_failed, "fault ends");
    let end = until_it_works(sim, job, env, &mut refusal).await;
    let end = end.map_err(|error| format!("{error} after a temporary fault: {text}"))?;
    let is_offline = job.progress.lock().iter().any(|topic| topic.is_offline);
    if is_offline && matches!(kind, TemporaryFault::Full | TemporaryFault::FewFiles) {
        return Err(format!("liveness: the log went offline because of a temporary fault: {text}"));
    }
    if matches!(end, ProcessEnd::WorksOn) {
        job.is_faulty.store(false, Ordering::Relaxed);
        sim.sleep(FAULT_FREE_TIME).await;
    }
    fail(sim, random, outcome);
    Ok(())
}

async fn until_it_works(
    sim: &Sim,
    job: &LogLifeJob,
    env: &SimEnv,
    refusal: &mut oneshot::Receiver<String>,
) -> Result<ProcessEnd, String> {
    let began = sim.now();
    let before = job.progress.lock().clone();
    loop {
        let refuses = refusal.try_recv().is_ok();
        let now = job.progress.lock().clone();
        if refuses || env.is_node_failed() || now.iter().any(|topic| topic.has_ended) {
            return Ok(ProcessEnd::Ended);
        }
        if now.iter().zip(&before).all(|(now, before)| now.acknowledged > before.acknowledged) {
            return Ok(ProcessEnd::WorksOn);
        }
        if sim.now().since(began) > RECOVERY_LIMIT {
            return Err(format!("liveness: the log neither works nor reports a failure, {now:?}"));
        }
        sim.sleep(CHECK_INTERVAL).await;
    }
}
