//! The task that fills a view, which is an in-memory table with the latest record of each key of a compacted topic. It reads the
//! topic's committed records from the beginning (the "load"), and then applies new ones as they arrive.
//!
//! A "fresh" read is a request that must see all writes that were acknowledged before it.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use hyper::StatusCode;
use ottla_broker::callers::HttpCaller;
use ottla_client::cursor::LogPosition;
use ottla_client::{
    Admin, Client, ConsumedRecord, Consumer, ConsumerOptions, Isolation, TopicPartition,
};
use ottla_env::os::OsEnv;
use ottla_env::{Env, MonoTime};
use ottla_http::error::HttpError;
use ottla_http::started::StartedNode;
use ottla_http::work::{self, WorkOwner};
use ottla_protocol::ErrorCode;
use ottla_view::NewRecord;

use super::key_decoder::{DecodedKey, KeyDecoder};
use super::leaders::{Interruption, LeaderWatch};
use super::registry::{FETCH_BYTES, ViewRegistry};
use super::topic_view::{TopicView, ViewState};
use crate::leadership::TopicLeaders;
use crate::reading::{self, PollFault};
use crate::topics;

pub(super) async fn run(node: Arc<StartedNode>, registry: Arc<ViewRegistry>, view: Arc<TopicView>) {
    let mut changed = view.changed.subscribe();
    let evicted = async {
        while view.state.read().end.is_none() {
            let _sender_is_in_the_view = changed.changed().await;
        }
    };
    let error = tokio::select! {
        biased;
        () = node.gateway.draining() => HttpError::new(503, "the node is stopping"),
        () = evicted => return,
        error = load_repeatedly(&node, &registry, &view) => error,
    };
    registry.end(&view, error, node.env.now());
}

async fn load_repeatedly(
    node: &StartedNode,
    registry: &ViewRegistry,
    view: &TopicView,
) -> HttpError {
    let mut decoder = KeyDecoder::new(node, &view.topic);
    loop {
        let known_leaders = TopicLeaders::new(node, &view.topic.name);
        let client = node.client(&HttpCaller::view_reader());
        client.forget(&view.topic.name);
        let has_reconnected = &AtomicBool::new(false);
        let mut leaders = LeaderWatch {
            node,
            registry,
            view,
            admin: Admin::new(client.clone()),
            has_reconnected,
        };
        let mut loader = Loader {
            node,
            registry,
            view,
            consumer: new_consumer(&client),
            client,
            leaders: known_leaders,
            decoder,
            first_pass_ends: Vec::new(),
            partitions: Vec::new(),
            reserved: (0, false),
            blocked_since: None,
        };
        let Err(interruption) = tokio::select! {
            biased;
            outcome = leaders.run() => outcome,
            outcome = loader.run(has_reconnected) => outcome,
        };
        match (interruption, topics::current(node, &view.topic)) {
            (_, Err(error)) | (Interruption::End(error), _) => return error,
            (Interruption::Reload(cause), _) => {
                tracing::info!("loading the keys of topic {} again: {cause}", view.topic.name);
            }
        }
        decoder = loader.decoder;
        view.clear();
        node.env.sleep(RELOAD_PAUSE).await;
    }
}

struct Loader<'a> {
    node: &'a StartedNode,
    registry: &'a ViewRegistry,
    view: &'a TopicView,
    client: Client<OsEnv>,
    consumer: Consumer<OsEnv>,
    leaders: TopicLeaders,
    decoder: KeyDecoder<'a>,
    /// The position in each partition at which the load began its second pass, if it needed one.
    first_pass_ends: Vec<i64>,
    partitions: Vec<TopicPartition>,
    /// The bytes of the view, and whether it was loaded, when the registry was last told.
    reserved: (usize, bool),
    /// The time since which the view has been unable to read its next records, or to get memory for them.
    blocked_since: Option<MonoTime>,
}

impl Loader<'_> {
    async fn run(&mut self, has_reconnected: &AtomicBool) -> Result<Infallible, Interruption> {
        self.wait_for_first_round().await;
        loop {
            if has_reconnected.swap(false, SeqCst) {
                self.client = self.node.client(&HttpCaller::view_reader());
                self.consumer = new_consumer(&self.client);
                self.partitions.clear();
            }
            self.assign_new_partitions().map_err(interruption_of)?;
            self.leaders.redirect(self.node, &self.client, &mut self.consumer);
            if self.decoder.has_new_schema().await {
                return Err(Interruption::Reload(
                    "the registry has got a schema of its keys".to_owned(),
                ));
            }
            let mut fault = match self.poll().await {
                Ok(records) => {
                    let keys = self.decode_keys(&records).await?;
                    work::aside(records.len() > QUICK_RECORDS_MAX, || self.apply(&records, &keys))?;
                    reading::check_readable(&self.consumer).err()
                }
                Err(PollFault::Client(error))
                    if error.is_retriable() && !is_out_of_range(&error) =>
                {
                    Some(error.into())
                }
                Err(PollFault::Client(error)) => return Err(interruption_of(error)),
                Err(PollFault::Node(error)) => Some(error),
            };
            fault = self.reserve_memory()?.or(fault);
            self.note_fault(fault).await?;
        }
    }

    fn assign_new_partitions(&mut self) -> ottla_client::Result<()> {
        let state = self.view.state.read();
        let known = &state.progress.partitions;
        let assigned = self.partitions.len();
        if known.len() > assigned {
            let partition = |index| TopicPartition::new(&self.view.topic.name, index as i32);
            self.partitions = (0..known.len()).map(partition).collect();
            self.consumer.assign(self.partitions.iter().cloned());
            for (partition, own) in self.partitions.iter().zip(known).skip(assigned) {
                self.consumer.seek_to_position(partition, own.position)?;
            }
        }
        Ok(())
    }

    /// Polls for records. It also returns if a fetch has brought only transaction markers, because a fresh read may be waiting for
    /// the position after them.
    async fn poll(&mut self) -> Result<Vec<ConsumedRecord>, PollFault> {
        let deadline = self.node.env.now() + POLL_MAX;
        if !self.consumer.wait_for_batches(deadline).await.map_err(PollFault::Client)? {
            return Ok(Vec::new());
        }
        let owner = WorkOwner::Topic(self.view.topic.id);
        reading::poll(&mut self.consumer, (self.node, &owner), Duration::ZERO).await
    }

    /// The wait has no limit of its own: the view ends if the leaders do not answer.
    async fn wait_for_first_round(&self) {
        let mut progressed = self.view.progressed.subscribe();
        while self.view.state.read().progress.partitions.is_empty() {
            let _sender_is_in_the_view = progressed.changed().await;
        }
    }

    async fn decode_keys(
        &mut self,
        records: &[ConsumedRecord],
    ) -> Result<Vec<DecodedKey>, Interruption> {
        loop {
            match self.decoder.decode(records).await {
                Ok(keys) => {
                    *self.view.key_kind.lock() = self.decoder.kind;
                    return keys.ok_or_else(|| {
                        Interruption::Reload(
                            "its keys are of another kind than the first ones seemed".to_owned(),
                        )
                    });
                }
                Err(error) => self.note_fault(Some(HttpError::new(503, error.message))).await?,
            }
        }
    }

    /// Continues the load with a pass over the tombstones, if [`ottla_view::KeyView::has_forgotten`] asks for one.
    fn begin_second_pass(&mut self, state: &mut ViewState) -> ottla_client::Result<()> {
        if self.first_pass_ends.is_empty()
            && self.partitions.len() > 1
            && state.keys.has_forgotten()
        {
            for (partition, own) in self.partitions.iter().zip(&mut state.progress.partitions) {
                self.first_pass_ends.push(own.position.offset);
                own.load_end = own.position.offset;
                own.position = LogPosition::at(own.log_start_offset);
                self.consumer.seek_to_position(partition, own.position)?;
            }
        }
        Ok(())
    }

    fn apply(
        &mut self,
        records: &[ConsumedRecord],
        keys: &[DecodedKey],
    ) -> Result<(), Interruption> {
        let mut guard = self.view.state.write();
        let state = &mut *guard;
        if let Some(error) = &state.end {
            return Err(error.clone().into());
        }
        let last_change = state.keys.last_change();
        let before = (state.progress.is_loaded(), state.progress.completed_round);
        let mut counts = vec![0; self.partitions.len()];
        for (record, decoded) in records.iter().zip(keys) {
            let &ConsumedRecord { partition, offset, timestamp, .. } = record;
            let own = &state.progress.partitions[partition as usize];
            counts[partition as usize] += 1;
            // Skip records without a key. A topic may have them from the time before it was compacted, and the log cleaner drops
            // them too.
            let Some(key) = &record.key else { continue };
            let headers =
                record.headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref()));
            let headers = &Vec::from_iter(headers);
            // Retention may have removed the record since it was fetched.
            let value = if offset < own.log_start_offset { None } else { record.value.as_deref() };
            let record = NewRecord {
                partition,
                offset,
                timestamp,
                key,
                key_text: decoded.text.as_deref(),
                is_identified_by_text: decoded.has_own_schema,
                value,
                headers,
            };
            if self.first_pass_ends.get(partition as usize).is_none_or(|end| offset >= *end) {
                state.keys.apply(&record);
            } else if value.is_none() {
                state.keys.reapply_tombstone(&record);
            }
        }
        self.view.subscribers.announce(&state.keys, last_change);
        for (index, partition) in self.partitions.iter().enumerate() {
            if let Some(position) = self.consumer.log_position(partition) {
                state.progress.advance(index, position, counts[index]);
            }
            state.progress.partitions[index].open_transaction_offset =
                self.consumer.open_transaction_offset(partition);
        }
        if state.progress.skipping_since().is_some_and(|since| self.is_past_tombstones(since)) {
            // The view may have missed a tombstone. Mark it as not loaded while the lock is held, so that no request sees its keys.
            state.progress = Default::default();
            return Err(Interruption::Reload(
                "it has lagged for longer than delete.retention.ms".to_owned(),
            ));
        }
        if !before.0 && state.progress.is_loaded() {
            self.begin_second_pass(state).map_err(interruption_of)?;
        }
        state.progress.complete_rounds();
        let has_progressed = before != (state.progress.is_loaded(), state.progress.completed_round);
        drop(guard);
        if has_progressed {
            self.view.progressed.send_replace(());
        }
        Ok(())
    }

    fn is_past_tombstones(&self, since: MonoTime) -> bool {
        let lag = self.node.env.now().since(since);
        let retention = || super::topic_setting(self.node, &self.view.topic, "delete.retention.ms");
        lag > LAG_MIN && lag.as_millis() > retention().trim().parse().unwrap_or(0)
    }

    /// Reserves the memory for the view's current size. Returns `Ok(Some(error))` if other requests are using up the memory budget
    /// for HTTP at the moment, so that the caller can try again.
    fn reserve_memory(&mut self) -> Result<Option<HttpError>, Interruption> {
        let bytes = FETCH_BYTES + self.view.state.read().keys.memory_bytes();
        let is_loaded = self.view.state.read().progress.is_loaded();
        if (bytes, is_loaded) == self.reserved {
            return Ok(None);
        }
        self.registry.reserve(self.view, bytes, self.node.env.now())?;
        let resized = self.view.state.write().memory.as_mut().map(|memory| memory.resize(bytes));
        let refusal = resized.and_then(Result::err);
        if refusal.is_none() {
            self.reserved = (bytes, is_loaded);
        }
        Ok(refusal)
    }

    /// Tells waiting requests why the view stands still, and ends the view if that lasts.
    async fn note_fault(&mut self, mut fault: Option<HttpError>) -> Result<(), Interruption> {
        if fault.is_none() && self.blocked_since.take().is_some() {
            self.view.state.write().read_fault = None;
        }
        while let Some(error) = fault {
            let now = self.node.env.now();
            let is_too_long = now.since(*self.blocked_since.get_or_insert(now)) >= BLOCKED_MAX;
            if is_too_long || error.status != StatusCode::SERVICE_UNAVAILABLE {
                return Err(error.into());
            }
            self.view.state.write().read_fault = Some(error.message);
            self.node.env.sleep(FAULT_PAUSE).await;
            // Retry the memory reservation before reading on, because the view must not grow while it has no memory.
            fault = self.reserve_memory()?;
        }
        Ok(())
    }
}

fn is_out_of_range(error: &ottla_client::Error) -> bool {
    error.code() == Some(ErrorCode::OffsetOutOfRange)
}

fn interruption_of(error: ottla_client::Error) -> Interruption {
    if is_out_of_range(&error) {
        return Interruption::Reload(error.to_string());
    }
    HttpError::new(503, format!("cannot read all keys: {error}")).into()
}

fn new_consumer<E: Env>(client: &Client<E>) -> Consumer<E> {
    let options = ConsumerOptions {
        reset: None,
        isolation: Isolation::ReadCommitted,
        auto_commit: None,
        fetch_max_bytes: FETCH_BYTES as i32,
        partition_max_bytes: FETCH_BYTES as i32,
        poll_records_max: 4096,
        ..ConsumerOptions::default()
    };
    Consumer::new(client.clone(), options).with_unproven_divergences()
}

/// Applying more records than this takes so long that another thread must take over the network tasks meanwhile.
const QUICK_RECORDS_MAX: usize = 500;
const POLL_MAX: Duration = Duration::from_millis(500);
const FAULT_PAUSE: Duration = Duration::from_millis(100);
const RELOAD_PAUSE: Duration = Duration::from_millis(200);
const BLOCKED_MAX: Duration = Duration::from_secs(30);
/// A view is rebuilt for lagging only if it lags longer than this, even with a shorter `delete.retention.ms`. A view that keeps up
/// is confirmed only once a second, and would otherwise be rebuilt all the time.
const LAG_MIN: Duration = Duration::from_secs(5);
