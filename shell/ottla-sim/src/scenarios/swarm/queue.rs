//! The share group workload: the group's members ("workers") accept, release, reject and renew records ("jobs"), stall and die,
//! with and without Ottla's extensions of share groups.
//!
//! The workers record every request in a history of their own, which is checked against the topic and its dead letters.

mod options;
mod history;
mod invariants;
mod feeder;
mod session;
mod worker;
mod drained;

use std::sync::Arc;
use std::time::Duration;

use ottla_client::admin::{ConfigChange, Resource};
use ottla_client::{Admin, NewTopic};
use ottla_env::sim::{Random, SimEnv};
use ottla_env::{Env, Task};
use ottla_protocol::ErrorCode;

pub(super) use history::QueueHistory;
pub(super) use options::QueueWork;

use super::SwarmRun;
use super::work::caller::RawClient;
use super::work::{SwarmSetup, spawn};

/// The topic, and the topic of its dead letters.
pub(super) const JOBS: &str = "jobs";
pub(super) const DEAD_LETTERS: &str = "dlq.jobs";
/// The share group.
const WORKERS: &str = "workers";
/// Headers with the time at which a record is due, and at which it expires.
const DUE_HEADER: &str = "deliver-at";
const EXPIRY_HEADER: &str = "expires-at";

impl SwarmRun<'_> {
    pub(super) async fn make_queue(&self) -> Result<(), String> {
        let Some(queue) = self.setup.choice.queue else { return Ok(()) };
        let admin = self.admin();
        let failed = |error| format!("the queue cannot be made: {error}");
        let jobs = NewTopic::new(JOBS).partitions(queue.partitions);
        let jobs = NewTopic { configs: self.setup.tier_settings(), ..jobs };
        admin.create_topic(&jobs, false).await.map_err(failed)?;
        if !queue.has_late_dead_letters {
            make_dead_letters(&admin, &self.setup).await?;
        }
        let settings = queue.group_settings().into_iter();
        let changes = Vec::from_iter(
            settings.map(|(key, value)| ConfigChange::Set(key.into(), value.into())),
        );
        admin.alter_configs(&Resource::Group(WORKERS.into()), &changes, false).await.map_err(failed)
    }
}

async fn make_dead_letters(admin: &Admin<SimEnv>, setup: &SwarmSetup) -> Result<(), String> {
    let mut configs = setup.tier_settings();
    configs.push(("errors.deadletterqueue.group.enable".into(), "true".into()));
    match admin
        .create_topic(&NewTopic { configs, ..NewTopic::new(DEAD_LETTERS).partitions(1) }, false)
        .await
    {
        Err(error) if error.code() != Some(ErrorCode::TopicAlreadyExists) => {
            Err(format!("topic {DEAD_LETTERS}: {error}"))
        }
        _ => Ok(()),
    }
}

/// Starts the clients of the share group, if the run has one.
pub(super) fn begin(
    clients: &[SimEnv],
    setup: &Arc<SwarmSetup>,
    random: &mut Random,
) -> Vec<(&'static str, Task)> {
    let Some(queue) = setup.choice.queue else { return Vec::new() };
    let mut next =
        || (clients[random.index(clients.len())].clone(), Random::new(random.next_u64()));
    let (env, random) = next();
    let mut tasks =
        vec![spawn(&env, "feeder", feeder::run(env.clone(), setup.clone(), queue, random))];
    for _ in 0..queue.workers {
        let (env, random) = next();
        tasks.push(spawn(&env, "worker", worker::run(env.clone(), setup.clone(), queue, random)));
    }
    for node in (1..).take(setup.nodes.len()).filter(|_| setup.nodes.len() > 1) {
        let (env, random) = next();
        tasks.push(spawn(
            &env,
            "leader watcher",
            watch_role(env.clone(), setup.clone(), node, random),
        ));
    }
    tasks
}

/// Polls a broker's metadata, and records the times at which it knows that it does not lead a partition. If it leads the partition
/// later, it must have reloaded the share partition's state.
async fn watch_role<E: Env>(env: E, setup: Arc<SwarmSetup>, node: i32, mut random: Random) {
    const PAUSE: Duration = Duration::from_millis(300);
    let mut caller = RawClient::new(&env, &setup, &mut random);
    while !setup.is_stopping() {
        let asked = env.now();
        let leaders = caller.topic_at(node, JOBS).await.map(|(_, leaders)| leaders);
        for (partition, _) in
            (0..).zip(leaders.unwrap_or_default()).filter(|(_, leader)| *leader != node)
        {
            setup
                .queue
                .lock()
                .followed
                .entry((node, partition))
                .or_default()
                .push((asked, env.now()));
        }
        env.sleep(PAUSE).await;
    }
}
