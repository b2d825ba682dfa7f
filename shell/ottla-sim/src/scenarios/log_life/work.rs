//! The workload of one process run: opens the data directory, and appends, reads and deletes in its topics.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use ottla_env::Env;
use ottla_env::sim::Random;
use ottla_log::{
    AppendError, AppendOptions, BatchOrigin, DataDir, OpenError, PartitionLog, ReadError,
    ReadOptions, TopicIdPartition,
};
use ottla_protocol::records::{BATCH_HEADER_SIZE, BatchBuilder, BatchOptions, set_base_offset};
use ottla_protocol::{ErrorCode, Uuid};
use tokio::sync::{oneshot, watch};

use super::batches::unpack;
use super::model::{ReadLog, RecordNumber, TopicModel, violation};
use super::{LogLifeJob, files};

/// Maximum number of batches to append before waiting for the first one to be durable.
const AHEAD_MAX: usize = 5;
/// The pause after a disk error. If a power cut has caused the error, the machine is down before the pause ends.
const DYING: Duration = Duration::from_millis(1);
/// Pause before a retry on a failing disk.
const TRY_AGAIN: Duration = Duration::from_millis(5);

/// The operation was not carried out, because the log or the machine is shutting down.
struct Stopped;

type WorkTopic<E> = (usize, Arc<PartitionLog<E>>);

pub(super) fn new_id(random: &mut Random) -> Uuid {
    let mut id = [0; 16];
    random.fill(&mut id);
    Uuid(id)
}

/// One run of the process. Ends when the machine goes down, or after a clean shutdown.
#[allow(clippy::manual_async_fn)] // `async fn` cannot state the bound `Send`.
pub(super) fn run_process<E: Env>(
    env: E,
    job: Arc<LogLifeJob>,
    refused: oneshot::Sender<String>,
    mut closing: watch::Receiver<bool>,
    closed: oneshot::Sender<()>,
) -> impl Future<Output = ()> + Send {
    async move {
        let opened = match open(&env, &job) {
            Ok(data_dir) => begin(&env, &job, &data_dir).await.map(|topics| (data_dir, topics)),
            Err(text) => Err(text),
        };
        let (data_dir, topics) = match opened {
            Ok(opened) => opened,
            Err(text) => {
                // The disk may have failed because of a power cut. Then the machine is down by the end of this pause.
                env.sleep(DYING).await;
                let _ = refused.send(text);
                return;
            }
        };
        for topic in topics {
            let worker = Worker { env: env.clone(), data_dir: data_dir.clone(), job: job.clone() };
            env.spawn("worker", worker.work(topic));
        }
        let _ = closing.wait_for(|closing| *closing).await;
        data_dir.close().await;
        let _ = closed.send(());
    }
}

/// Opens the directory and reads everything back. Returns the number of records.
#[allow(clippy::manual_async_fn)] // As above.
pub(super) fn read_back<E: Env>(
    env: E,
    job: Arc<LogLifeJob>,
    sender: oneshot::Sender<Result<usize, String>>,
) -> impl Future<Output = ()> + Send {
    async move {
        let answer = match DataDir::open(env.clone(), job.options.clone()) {
            Ok((data_dir, _)) => {
                for log in data_dir.partitions().iter().filter(|_| !job.is_damaged()) {
                    job.wrong.lock().extend(files::judge(&env, &job.options.path, log));
                }
                inspect(&job, &data_dir)
            }
            Err(error) => Err(unopened(&error)),
        };
        let _ = sender.send(answer);
    }
}

fn open<E: Env>(env: &E, job: &LogLifeJob) -> Result<DataDir<E>, String> {
    Ok(DataDir::open(env.clone(), job.options.clone()).map_err(|error| unopened(&error))?.0)
}

fn unopened(error: &OpenError) -> String {
    format!("the data directory cannot be opened: {error}")
}

/// Compares every log with its model.
fn inspect<E: Env>(job: &LogLifeJob, data_dir: &DataDir<E>) -> Result<usize, String> {
    let mut count = 0;
    for id in &*job.deleted.lock() {
        if data_dir.partition(*id, 0).is_some() {
            let text = "a topic exists again after its deletion was acknowledged".to_owned();
            job.wrong.lock().push(violation("deleted", text));
        }
    }
    for life in &job.models {
        let life = life.lock();
        match data_dir.partition(life.id, 0) {
            Some(partition) => match read_all(job, &partition) {
                Ok(found) => {
                    count += found.records.len();
                    job.wrong.lock().extend(life.judge(&found));
                }
                Err(ReadFault::Refused(_)) if job.is_damaged() => {}
                Err(fault) => return Err(fault.text()),
            },
            None if life.created && !life.delete_tried => {
                return Err("a topic is missing after its creation was acknowledged".to_owned());
            }
            None => {}
        }
    }
    Ok(count)
}

/// Checks the topics that the previous process left, and creates missing ones.
async fn begin<E: Env>(
    env: &E,
    job: &Arc<LogLifeJob>,
    data_dir: &DataDir<E>,
) -> Result<Vec<WorkTopic<E>>, String> {
    // Differences between the logs and their models do not count if the disk is failing because of a power cut.
    let so_far = job.wrong.lock().len();
    let inspected = inspect(job, data_dir);
    let new = job.wrong.lock().split_off(so_far);
    env.sleep(DYING).await;
    job.wrong.lock().extend(new);
    inspected?;
    let mut topics = Vec::new();
    for index in 0..job.models.len() {
        let id = job.models[index].lock().id;
        let is_there = data_dir.partition(id, 0).is_some();
        let delete_tried = std::mem::take(&mut job.models[index].lock().delete_tried);
        if delete_tried && !is_there {
            job.deleted.lock().push(id);
            let life = TopicModel::new(new_id(&mut job.random.lock()));
            *job.models[index].lock() = life;
        }
        let made = make(job, data_dir, index)?;
        if data_dir.wait_durable(data_dir.staged()).await.is_ok() {
            job.models[index].lock().created = true;
        }
        topics.push((index, made));
    }
    Ok(topics)
}

fn make<E: Env>(
    job: &LogLifeJob,
    data_dir: &DataDir<E>,
    index: usize,
) -> Result<Arc<PartitionLog<E>>, String> {
    let topic_id = job.models[index].lock().id;
    let id = TopicIdPartition { topic: format!("t{index}").into(), topic_id, partition: 0 };
    let made = data_dir.create_partition(&id, job.config.clone());
    made.map_err(|error| format!("cannot create topic {index}: {error}"))
}

/// Why a read returned no records to compare with the model.
enum ReadFault {
    /// The log returned an error.
    Refused(ReadError),
    /// The log returned invalid records.
    Wrong(String),
}

impl ReadFault {
    fn text(self) -> String {
        match self {
            ReadFault::Refused(error) => format!("a read failed: {error}"),
            ReadFault::Wrong(text) => text,
        }
    }
}

/// Reads records from the offset `from`, at which the first one must be.
fn read<E: Env>(
    partition: &Arc<PartitionLog<E>>,
    from: i64,
    options: &ReadOptions,
) -> Result<Vec<(i64, RecordNumber)>, ReadFault> {
    let slices = partition.read_blocking(from, options).map_err(ReadFault::Refused)?;
    let wrong = |text| ReadFault::Wrong(format!("a read at {from}: {text}"));
    let found = unpack(&slices.into_bytes(), from).map_err(wrong)?;
    let found: Vec<_> = found.into_iter().map(|(offset, _, record)| (offset, record)).collect();
    match found.first() {
        Some((first, _)) if *first != from => Err(wrong(format!("the first record is at {first}"))),
        None if options.min_one_batch => {
            Err(wrong(format!("no records, although the high watermark is {}", options.upper)))
        }
        _ => Ok(found),
    }
}

fn read_all<E: Env>(job: &LogLifeJob, log: &Arc<PartitionLog<E>>) -> Result<ReadLog, ReadFault> {
    let offsets = log.offsets();
    let log_start = offsets.local_log_start_offset.get();
    let high_watermark = offsets.high_watermark;
    // The log may have a gap only if a bit was flipped, and then only one.
    let gap = log.gaps().into_iter().find(|_| job.is_flipped.load(Ordering::Relaxed));
    job.has_gap.fetch_or(gap.is_some(), Ordering::Relaxed);
    let lost = gap.map_or(0..0, |gap| gap.offsets);
    let mut found = ReadLog { log_start, high_watermark, lost, records: Vec::new() };
    let mut from = found.past_lost(log_start);
    let options = ReadOptions { max_bytes: 50_000, min_one_batch: true, upper: high_watermark };
    while from < high_watermark {
        let records = read(log, from, &options)?;
        from = records.last().map_or(high_watermark, |(last, _)| found.past_lost(last + 1));
        found.records.extend(records);
    }
    Ok(found)
}

struct Worker<E: Env> {
    env: E,
    data_dir: DataDir<E>,
    job: Arc<LogLifeJob>,
}

impl<E: Env> Worker<E> {
    fn random<T>(&self, draw: impl FnOnce(&mut Random) -> T) -> T {
        draw(&mut self.job.random.lock())
    }

    /// Works until the log or the machine shuts down.
    async fn work(self, (index, mut partition): WorkTopic<E>) {
        while self.run((index, partition)).await.is_err()
            && self.job.is_damaged()
            && self.data_dir.failed().is_none()
        {
            // The call may succeed next time, so retry as a client would.
            self.env.sleep(TRY_AGAIN).await;
            let id = self.job.models[index].lock().id;
            let Some(found) = self.data_dir.partition(id, 0) else { break };
            partition = found;
        }
        let mut progress = self.job.progress.lock();
        progress[index].has_ended = true;
        progress[index].is_offline = self.data_dir.failed().is_some();
    }

    async fn run(&self, (index, mut partition): WorkTopic<E>) -> Result<(), Stopped> {
        // Batches that were pending before the restart are sent first.
        self.produce(index, &partition, 0).await?;
        loop {
            match self.random(|random| random.below(100)) {
                0..50 => {
                    let fresh = self.random(|random| 1 + random.index(AHEAD_MAX));
                    self.produce(index, &partition, fresh).await?;
                }
                50..58 => self.repeat(index, &partition).await?,
                58..61 => self.leave_gap(index, &partition).await?,
                61..66 => self.trim(index, &partition).await?,
                66..68 => partition = self.recreate_topic(index, &partition).await?,
                68..85 => self.read_some(index, &partition).await,
                85..90 => self.ask_time(&partition).await,
                90..94 => self.retain(index, &partition),
                94..96 => self.take_back(index, &partition).await?,
                96..97 => self.follow_corrupt(&partition),
                _ => {}
            }
            let pause = self.random(|random| random.below(4_000));
            self.env.sleep(Duration::from_micros(pause)).await;
        }
    }

    /// Reports a violation, unless the machine is going down or its disk is damaged.
    async fn report(&self, text: String) {
        self.env.sleep(DYING).await;
        if self.job.is_damaged() {
            tracing::info!(text, "excused because of a damaged disk");
        } else {
            self.job.note_unexpected(text);
        }
    }

    async fn append(
        &self,
        partition: &Arc<PartitionLog<E>>,
        bytes: Bytes,
    ) -> Result<AppendResult, Stopped> {
        loop {
            let options = AppendOptions::client(0, self.env.wall_ms());
            match partition.append(bytes.clone(), &options) {
                Ok(appended) => return Ok(Ok((appended.base_offset, appended.lsn))),
                Err(AppendError::Busy) => self.data_dir.wait_for_space().await,
                // The disk is full at the moment. Retry, as a client would.
                Err(AppendError::Refused { code: ErrorCode::KafkaStorageError, .. }) => {
                    self.env.sleep(TRY_AGAIN).await;
                }
                Err(AppendError::Failed(_)) => return Err(Stopped),
                Err(error) => return Ok(Err(error)),
            }
        }
    }

    /// Sends the pending batches and up to `fresh` new ones, a few at a time before waiting for them to be durable.
    async fn produce(
        &self,
        index: usize,
        partition: &Arc<PartitionLog<E>>,
        fresh: usize,
    ) -> Result<(), Stopped> {
        let batches: Vec<Bytes> = {
            let mut life = self.job.models[index].lock();
            let now_ms = self.env.wall_ms();
            while life.pending.len() < fresh {
                self.random(|random| life.send(now_ms, random));
            }
            life.pending.iter().map(|batch| batch.bytes.clone()).collect()
        };
        let mut answers = Vec::new();
        for bytes in batches {
            let mut answer = self.append(partition, bytes.clone()).await?;
            if self.random(|random| random.chance(10)) {
                // The client missed the response, and retries at once.
                answer = self.append(partition, bytes).await?;
            }
            if self.random(|random| random.chance(10)) {
                self.read_some(index, partition).await;
            }
            match answer {
                Ok(answer) => answers.push(answer),
                Err(error) => {
                    self.report(format!("topic {index} rejected a batch: {error}")).await;
                    return Err(Stopped);
                }
            }
        }
        for (base_offset, lsn) in answers {
            self.data_dir.wait_durable(lsn).await.map_err(|_| Stopped)?;
            self.job.models[index].lock().acknowledge(base_offset);
            self.job.progress.lock()[index].acknowledged += 1;
        }
        Ok(())
    }

    /// Sends an acknowledged batch again. The log must answer with the batch's original base offset.
    async fn repeat(&self, index: usize, partition: &Arc<PartitionLog<E>>) -> Result<(), Stopped> {
        let known = {
            let life = self.job.models[index].lock();
            if life.recent.is_empty() {
                return Ok(());
            }
            life.recent[self.random(|random| random.index(life.recent.len()))].clone()
        };
        match self.append(partition, known.bytes.clone()).await? {
            Ok((base_offset, _)) if Some(base_offset) == known.base_offset => {}
            answer => {
                let text = format!(
                    "a repeated batch, first appended at {:?}, got {answer:?}",
                    known.base_offset
                );
                self.report(text).await;
            }
        }
        Ok(())
    }

    /// Appends a batch and truncates it before it is committed, as a new leader may request. If the batch is sent again, it
    /// counts as new: the log must not remember anything about the first attempt.
    async fn take_back(
        &self,
        index: usize,
        partition: &Arc<PartitionLog<E>>,
    ) -> Result<(), Stopped> {
        let batch = {
            let mut life = self.job.models[index].lock();
            if !life.pending.is_empty() {
                return Ok(());
            }
            let now_ms = self.env.wall_ms();
            self.random(|random| life.send(now_ms, random))
        };
        if let Ok((base_offset, _)) = self.append(partition, batch.bytes).await?
            && partition.offsets().high_watermark <= base_offset
            && partition.truncate_to(base_offset).is_err()
        {
            return Err(Stopped);
        }
        self.produce(index, partition, 1).await
    }

    /// A replicated batch with a wrong checksum must be rejected.
    fn follow_corrupt(&self, partition: &Arc<PartitionLog<E>>) {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.push(self.env.wall_ms(), None, Some(b"999 corrupt"), &[]);
        let mut bytes = builder.build().to_vec();
        set_base_offset(&mut bytes, partition.offsets().log_end);
        let at =
            BATCH_HEADER_SIZE + self.random(|random| random.index(bytes.len() - BATCH_HEADER_SIZE));
        bytes[at] ^= 1 << self.random(|random| random.below(8));
        let options = AppendOptions { origin: BatchOrigin::Replica, ..AppendOptions::client(0, 0) };
        if partition.append(bytes.into(), &options).is_ok() {
            self.job.note_unexpected("a corrupt batch from a leader was appended".to_owned());
        }
    }

    async fn leave_gap(
        &self,
        index: usize,
        partition: &Arc<PartitionLog<E>>,
    ) -> Result<(), Stopped> {
        if self.job.models[index].lock().recent.is_empty() {
            return Ok(());
        }
        let bytes = self.job.models[index].lock().with_gap(self.env.wall_ms());
        match self.append(partition, bytes).await? {
            Err(AppendError::Refused { code: ErrorCode::OutOfOrderSequenceNumber, .. }) => {}
            answer => {
                self.report(format!("a batch with a gap in its sequence got {answer:?}")).await
            }
        }
        Ok(())
    }

    /// DeleteRecords. Offsets above the high watermark must be rejected.
    async fn trim(&self, index: usize, partition: &Arc<PartitionLog<E>>) -> Result<(), Stopped> {
        let batch = {
            let mut life = self.job.models[index].lock();
            let now_ms = self.env.wall_ms();
            match life.pending.is_empty() {
                true => Some(self.random(|random| life.send(now_ms, random))),
                false => None,
            }
        };
        if let Some(batch) = batch {
            let answer = self.append(partition, batch.bytes).await?;
            let offsets = partition.offsets();
            let beyond = partition.delete_records_before(offsets.log_end);
            if offsets.high_watermark < offsets.log_end && beyond.is_ok() {
                self.job.note_unexpected("uncommitted records were deleted".to_owned());
            }
            if let Ok((base_offset, lsn)) = answer {
                self.data_dir.wait_durable(lsn).await.map_err(|_| Stopped)?;
                self.job.models[index].lock().acknowledge(base_offset);
            }
        }
        let offsets = partition.offsets();
        let span = (offsets.high_watermark - offsets.local_log_start_offset.get()).unsigned_abs();
        let to = offsets.local_log_start_offset.get()
            + self.random(|random| random.below(span + 1)) as i64;
        let start_tried = {
            let mut life = self.job.models[index].lock();
            life.start_tried = life.start_tried.max(to).max(offsets.local_log_start_offset.get());
            life.start_tried
        };
        let Ok(deleted) = partition.delete_records_before(to) else { return Err(Stopped) };
        self.data_dir.wait_durable(deleted.lsn).await.map_err(|_| Stopped)?;
        let mut life = self.job.models[index].lock();
        life.start_acked = life.start_acked.max(deleted.log_start_offset.min(start_tried));
        Ok(())
    }

    /// Deletes the topic, and creates another one with the same name.
    async fn recreate_topic(
        &self,
        index: usize,
        partition: &Arc<PartitionLog<E>>,
    ) -> Result<Arc<PartitionLog<E>>, Stopped> {
        let topic_id = partition.id().topic_id;
        self.job.models[index].lock().delete_tried = true;
        let Ok(Some(lsn)) =
            self.data_dir.delete_partition(topic_id, 0, ottla_log::RemovalReason::TopicDeleted)
        else {
            return Err(Stopped);
        };
        self.data_dir.wait_durable(lsn).await.map_err(|_| Stopped)?;
        self.job.deleted.lock().push(topic_id);
        *self.job.models[index].lock() = TopicModel::new(self.random(new_id));
        let Ok(made) = make(&self.job, &self.data_dir, index) else { return Err(Stopped) };
        let staged = self.data_dir.staged();
        self.data_dir.wait_durable(staged).await.map_err(|_| Stopped)?;
        self.job.models[index].lock().created = true;
        let found = made.offsets();
        if (found.local_log_start_offset.get(), found.log_end) != (0, 0) {
            self.job.note_unexpected(format!("a new topic is not empty: {found:?}"));
        }
        Ok(made)
    }

    /// Reads a few records from a random offset, with random limits.
    async fn read_some(&self, index: usize, partition: &Arc<PartitionLog<E>>) {
        let offsets = partition.offsets();
        let span = (offsets.high_watermark - offsets.local_log_start_offset.get()).unsigned_abs();
        if span == 0 {
            return;
        }
        let near_end = self.random(|random| random.chance(30));
        let back = self.random(|random| random.below(if near_end { span.min(20) } else { span }));
        let options = ReadOptions {
            max_bytes: self.random(|random| random.between(60, 9_000)) as usize,
            min_one_batch: self.random(|random| random.chance(50)),
            upper: offsets.high_watermark,
        };
        match read(partition, offsets.high_watermark - 1 - back as i64, &options) {
            Ok(found) => {
                let wrong = self.job.models[index].lock().observe(&found);
                self.job.wrong.lock().extend(wrong);
            }
            Err(ReadFault::Wrong(text)) => self.job.note_unexpected(text),
            Err(fault) => self.report(fault.text()).await,
        }
    }

    /// Compares ListOffsets by time with a scan of all records.
    async fn ask_time(&self, partition: &Arc<PartitionLog<E>>) {
        let offsets = partition.offsets();
        let options =
            ReadOptions { max_bytes: 1 << 20, min_one_batch: true, upper: offsets.high_watermark };
        let mut times = Vec::new();
        let mut from = offsets.local_log_start_offset.get();
        while from < offsets.high_watermark {
            let Ok(slices) = partition.read_blocking(from, &options) else { return };
            let Ok(found) = unpack(&slices.into_bytes(), from) else { return };
            let before = times.len();
            times.extend(found.into_iter().map(|(offset, time, _)| (offset, time)));
            let Some((last, _)) = times.get(before..).and_then(|new| new.last()) else { return };
            from = last + 1;
        }
        if times.is_empty() {
            return;
        }
        let asked = times[self.random(|random| random.index(times.len()))].1;
        let expected = times.iter().find(|(_, time)| *time >= asked).map(|(offset, _)| *offset);
        match partition.offset_for_timestamp(asked, offsets.high_watermark) {
            Ok(found) if found.map(|found| found.offset) == expected => {}
            Ok(found) => {
                let text = format!(
                    "the first record at time {asked} is at {expected:?}, but the log answered {found:?}"
                );
                self.job.wrong.lock().push(violation("time", text));
            }
            Err(error) => self.report(format!("a lookup by time failed: {error}")).await,
        }
    }

    /// Retention by size must keep at least the configured number of bytes.
    fn retain(&self, index: usize, partition: &Arc<PartitionLog<E>>) {
        let keep = self.job.config.retention_bytes;
        if keep < 0 {
            return;
        }
        let starts = |job: &LogLifeJob| {
            let offsets = job.models.iter().map(|life| {
                self.data_dir
                    .partition(life.lock().id, 0)
                    .map_or(0, |found| found.offsets().local_log_start_offset.get())
            });
            offsets.collect::<Vec<_>>()
        };
        let before = starts(&self.job);
        self.data_dir.run_maintenance(self.env.wall_ms());
        for (life, start) in self.job.models.iter().zip(starts(&self.job)) {
            let mut life = life.lock();
            life.start_tried = life.start_tried.max(start);
        }
        let left = partition.size_in_bytes();
        if partition.offsets().local_log_start_offset.get() > before[index]
            && left < keep.unsigned_abs()
        {
            let text = format!("retention left {left} bytes, but must keep {keep}");
            self.job.wrong.lock().push(violation("retention", text));
        }
    }
}

/// The result of an append: the batch's base offset and its position in the write-ahead log, or the error.
type AppendResult = Result<(i64, u64), AppendError>;
