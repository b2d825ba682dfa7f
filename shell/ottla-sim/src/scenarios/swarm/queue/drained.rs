//! The final checks of the share group: its stored state survives a restart, a last worker finishes all records, and the
//! history is checked.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client::{
    Admin, ConsumedRecord, Consumer, ConsumerOptions, Isolation, OffsetSpec, ShareAck,
    TopicPartition,
};
use ottla_env::sim::SimEnv;
use ottla_env::{Env, MonoTime};
use ottla_protocol::Str;
use ottla_protocol::messages::read_share_group_state_request::{PartitionData, ReadStateData};
use ottla_protocol::messages::{ReadShareGroupStateRequest, ShareFetchRequest};

use super::super::SwarmRun;
use super::super::choice::SwarmFault;
use super::super::closing::CHECK_INTERVAL;
use super::super::recorder::name_of;
use super::super::work::caller::{CoordinatorType, RawClient};
use super::history::StoredJob;
use super::options::QueueWork;
use super::session::{JobAcks, QueueMember};
use super::{DEAD_LETTERS, DUE_HEADER, EXPIRY_HEADER, JOBS, WORKERS, invariants};

/// The state of a partition in the share coordinator.
#[derive(Debug, PartialEq, Eq)]
struct ReadBackState {
    state_epoch: i32,
    start: i64,
    /// The stored state batches, each with its first offset, last offset, delivery state and delivery count.
    ranges: Vec<(i64, i64, i8, i16)>,
    lag: Option<i64>,
}

impl ReadBackState {
    fn is_finished(&self, end: i64) -> bool {
        const FINISHED: [i8; 2] = [2, 4];
        let ranges = self.ranges.iter().filter(|range| FINISHED.contains(&range.2));
        let next =
            ranges.fold(
                self.start,
                |next, range| if range.0 <= next { next.max(range.1 + 1) } else { next },
            );
        next >= end && self.lag == Some(0)
    }
}

impl SwarmRun<'_> {
    /// Runs the final checks of the share group. Returns the time from which the time limits of the other checks count.
    pub(in super::super) async fn close_queue(
        &mut self,
        calm_since: MonoTime,
    ) -> Result<MonoTime, String> {
        let Some(queue) = self.setup.choice.queue else { return Ok(calm_since) };
        self.setup.queue.lock().agreed_since = Some(self.sim.now());
        let mut caller = RawClient::new(&self.clients[0], &self.setup, &mut self.focused);
        // Restart only in some runs, because a restart would release the locks of hung workers.
        if self.focused.chance(50) {
            let live = self.until_at_rest(&mut caller, queue).await?;
            self.cluster.stop_all().await;
            (0..self.cluster.len()).for_each(|node| self.cluster.start(node));
            self.until_healthy().await.map_err(|text| format!("after the last restart: {text}"))?;
            let rebuilt = self.until_at_rest(&mut caller, queue).await?;
            if live != rebuilt {
                return Err(format!(
                    "rebuilt: the share state {live:?}, and after a restart {rebuilt:?}"
                ));
            }
        }
        super::make_dead_letters(&self.admin(), &self.setup).await?;
        let drained = self.drain(&mut caller).await;
        self.read_jobs(queue).await?;
        let mut history = self.setup.queue.lock();
        history.violations = invariants::check(&history, queue, drained.is_ok());
        drained.map(|()| self.sim.now())
    }

    /// Waits until the stored state has not changed for longer than a lock lasts.
    async fn until_at_rest(
        &self,
        caller: &mut RawClient<SimEnv>,
        queue: QueueWork,
    ) -> Result<Vec<Option<ReadBackState>>, String> {
        let began = self.sim.now();
        let admin = self.admin();
        let mut before = Err(String::new());
        loop {
            let state = stored_states(caller, &admin).await;
            if state.is_ok() && state == before {
                return state;
            }
            if self.left(began).is_zero() {
                return Err(format!("liveness: the share state does not come to rest: {state:?}"));
            }
            before = state;
            self.sim.sleep(queue.lock() + Duration::from_secs(2)).await;
        }
    }

    /// Starts a new member of the share group, which must be assigned all partitions and must finish all remaining records.
    async fn drain(&mut self, caller: &mut RawClient<SimEnv>) -> Result<(), String> {
        let mut member = QueueMember::new(&self.clients[0], &self.setup, &mut self.focused);
        let began = self.sim.now();
        let admin = self.admin();
        let mut sessions = BTreeMap::new();
        let shape = ShareFetchRequest {
            max_wait_ms: 100,
            min_bytes: 1,
            max_records: 500,
            batch_size: 500,
            ..Default::default()
        };
        loop {
            member.beat().await;
            for partition in member.assigned.clone() {
                let session = match sessions.remove(&partition) {
                    None => member.connect(partition).await,
                    known => known,
                };
                let Some(mut session) = session else { continue };
                while !self.left(began).is_zero() {
                    let acks: JobAcks =
                        session.held.keys().map(|place| (*place, ShareAck::Accept)).collect();
                    if session.fetch(shape.clone(), &acks).await.is_none() {
                        break;
                    }
                    if session.held.is_empty() {
                        sessions.insert(partition, session);
                        break;
                    }
                }
            }
            let states = stored_states(caller, &admin).await;
            let ends = ends(&admin, JOBS).await?;
            let mut pairs = states.iter().flatten().zip(ends.values());
            if states.is_ok()
                && pairs
                    .all(|(state, end)| state.as_ref().is_some_and(|state| state.is_finished(*end)))
            {
                member.leave().await;
                return Ok(());
            }
            if self.left(began).is_zero() {
                let assigned = &member.assigned;
                return Err(format!(
                    "liveness: a worker with {assigned:?} does not finish the queue: {states:?}, ends {ends:?}"
                ));
            }
            self.sim.sleep(CHECK_INTERVAL).await;
        }
    }

    /// Notes the records of the topic, with their dead letters.
    async fn read_jobs(&self, queue: QueueWork) -> Result<(), String> {
        let admin = self.admin();
        let env = &self.clients[0];
        let faults = &self.setup.choice.faults;
        let has_true_clocks =
            !faults.contains(&SwarmFault::ClockJump) && !faults.contains(&SwarmFault::ClockDrift);
        let zero_ms = env.wall_ms() - env.now().as_millis().cast_signed();
        let time = |ms: i64| MonoTime((ms - zero_ms).max(0).cast_unsigned() * 1_000_000);
        let mut jobs = BTreeMap::new();
        for record in read_all(&admin, JOBS).await? {
            let due = number(&record, DUE_HEADER).filter(|_| queue.has_due_header);
            let due = due.unwrap_or(record.timestamp + queue.delay_ms.cast_signed());
            let expires = number(&record, EXPIRY_HEADER).filter(|_| queue.has_expiry_header);
            let job = StoredJob {
                name: name_of(record.value.as_deref().unwrap_or_default()).to_owned(),
                made: time(record.timestamp),
                due: has_true_clocks.then(|| time(due)),
                expires: expires.map(|ms| time(if has_true_clocks { ms } else { 0 })),
                dead_letter: None,
                key: record.key,
            };
            jobs.insert((record.partition, record.offset), job);
        }
        for letter in read_all(&admin, DEAD_LETTERS).await? {
            let place = number(&letter, "__dlq.errors.partition")
                .zip(number(&letter, "__dlq.errors.offset"));
            let job =
                place.and_then(|(partition, offset)| jobs.get_mut(&(partition as i32, offset)));
            let job = job.ok_or_else(|| format!("a dead letter names no record: {letter:?}"))?;
            job.dead_letter = Some(name_of(letter.value.as_deref().unwrap_or_default()).to_owned());
        }
        self.setup.queue.lock().jobs = jobs;
        Ok(())
    }
}

/// The state of each partition, if it has one.
async fn stored_states(
    caller: &mut RawClient<SimEnv>,
    admin: &Admin<SimEnv>,
) -> Result<Vec<Option<ReadBackState>>, String> {
    let group = Str::from(WORKERS);
    let offsets = admin.share_group_offsets(&group).await.map_err(|error| error.to_string())?;
    let topic = admin.describe_topic(&JOBS.into()).await.map_err(|error| error.to_string())?;
    let mut states = Vec::new();
    for one in &topic.partitions {
        let Some(offset) = offsets.get(&TopicPartition::new(JOBS, one.index)) else {
            states.push(None);
            continue;
        };
        let partitions = vec![PartitionData {
            partition: one.index,
            leader_epoch: one.leader_epoch,
            ..Default::default()
        }];
        let topics = vec![ReadStateData { topic_id: topic.id, partitions, ..Default::default() }];
        let request =
            ReadShareGroupStateRequest { group_id: group.clone(), topics, ..Default::default() };
        let key = Str::from(format!("{WORKERS}:{}:{}", topic.id, one.index));
        let coordinator =
            caller.coordinator(CoordinatorType::Share, &key).await.ok_or("no share coordinator")?;
        let answer =
            caller.call(coordinator, &request, 0).await.ok_or("the share coordinator is silent")?;
        let found = answer
            .results
            .into_iter()
            .flat_map(|topic| topic.partitions)
            .next()
            .unwrap_or_default();
        if found.error_code != 0 {
            return Err(format!(
                "the state of partition {}: error {}",
                one.index, found.error_code
            ));
        }
        let ranges = found
            .state_batches
            .iter()
            .map(|one| (one.first_offset, one.last_offset, one.delivery_state, one.delivery_count));
        let state_epoch = found.state_epoch;
        let start = found.start_offset;
        states.push(Some(ReadBackState {
            state_epoch,
            start,
            ranges: ranges.collect(),
            lag: offset.lag,
        }));
    }
    Ok(states)
}

async fn ends(
    admin: &Admin<SimEnv>,
    topic: &'static str,
) -> Result<BTreeMap<TopicPartition, i64>, String> {
    let failed = |error| format!("liveness: the ends of {topic}: {error}");
    let partitions = admin.describe_topic(&topic.into()).await.map_err(failed)?.partitions;
    let asked = Vec::from_iter(
        partitions.iter().map(|one| (TopicPartition::new(topic, one.index), OffsetSpec::Latest)),
    );
    let found = admin.list_offsets(&asked, Isolation::ReadUncommitted).await.map_err(failed)?;
    Ok(found.into_iter().map(|(partition, found)| (partition, found.offset)).collect())
}

async fn read_all(
    admin: &Admin<SimEnv>,
    topic: &'static str,
) -> Result<Vec<ConsumedRecord>, String> {
    const POLLS_MAX: usize = 200;
    let ends = ends(admin, topic).await?;
    let options =
        ConsumerOptions { reset: Some(OffsetSpec::Earliest), ..ConsumerOptions::default() };
    let mut consumer = Consumer::new(admin.client().clone(), options);
    let mut all = Vec::new();
    consumer.assign(ends.keys().cloned());
    for _ in 0..POLLS_MAX {
        if ends.iter().all(|(partition, end)| consumer.position(partition).unwrap_or(0) >= *end) {
            return Ok(all);
        }
        all.extend(consumer.poll(CHECK_INTERVAL).await.unwrap_or_default());
    }
    Err(format!("liveness: {topic} cannot be read to {ends:?}"))
}

/// A header as a number. One that cannot be read counts as absent.
fn number(record: &ConsumedRecord, name: &str) -> Option<i64> {
    let (_, value) = record.headers.iter().find(|(key, _)| *key == name)?;
    std::str::from_utf8(value.as_deref()?).ok()?.parse().ok()
}
