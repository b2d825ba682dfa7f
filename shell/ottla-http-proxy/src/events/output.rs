//! Writes the response of one server-sent event stream. If the stream has several topics, they all share this writer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::{Env, MonoTime};
use ottla_http::answer::ChunkSender;
use ottla_http::started::StartedNode;
use ottla_protocol::Str;
use tokio::sync::{Mutex, MutexGuard};

use super::event::RecordEvent;
use super::position::StreamPosition;
use super::reader::MEMORY_PAUSE;

/// A chunk is sent once it has reached this size.
pub(super) const PIECE_BYTES: usize = 32 << 10;
/// A silent stream sends a comment after this time, so that proxies keep it and a lost client is noticed.
const SILENCE_MAX: Duration = Duration::from_secs(15);
const TIME_INTERVAL: Duration = Duration::from_secs(1);

/// The shared writer of a stream. Only one topic at a time may write, because an event's id holds the positions in all topics, and
/// a client that resumes from it must lose nothing. So the id may cover only events that were written before it.
pub(super) struct StreamOutput(Mutex<EventWriter>);

pub(super) struct EventWriter {
    node: Arc<StartedNode>,
    sender: ChunkSender,
    /// The position in each topic, as text. It is empty for a compacted topic whose current keys are sent instead of its log
    /// (`from=state`).
    positions: Vec<String>,
    piece: String,
    sent_at: MonoTime,
    opened_at: MonoTime,
    told_time: Option<MonoTime>,
    /// For each topic whose state lags, the time of the changes that the client has.
    lagging: BTreeMap<Str, MonoTime>,
}

impl StreamOutput {
    pub(super) fn new(node: Arc<StartedNode>, sender: ChunkSender, topics: usize) -> StreamOutput {
        let sent_at = node.env.now();
        let positions = vec![String::new(); topics];
        StreamOutput(Mutex::new(EventWriter {
            node,
            sender,
            positions,
            piece: String::new(),
            sent_at,
            opened_at: sent_at,
            told_time: None,
            lagging: BTreeMap::new(),
        }))
    }

    /// The caller must flush before it drops the writer.
    pub(super) async fn lock(&self) -> MutexGuard<'_, EventWriter> {
        self.0.lock().await
    }
}

impl EventWriter {
    pub(super) fn set_position(
        &mut self,
        topic_index: usize,
        topic_id: &str,
        position: &StreamPosition,
    ) {
        let text = &mut self.positions[topic_index];
        text.clear();
        position.write(text, topic_id);
    }

    /// Adds the line `id:` with the stream's position. There is no such line if all topics use `from=state`, which has no position.
    pub(super) fn push_id(&mut self) {
        let mut separator = "id: ";
        for position in self.positions.iter().filter(|position| !position.is_empty()) {
            self.piece.extend([separator, position]);
            separator = ";";
        }
        if separator == ";" {
            self.piece.push('\n');
        }
    }

    pub(super) fn push(&mut self, text: &str) {
        self.piece.push_str(text);
    }

    /// `None` says that the next events make the topic's state current.
    pub(super) fn set_lag(&mut self, topic: &Str, current_at: Option<MonoTime>) {
        match current_at {
            Some(time) => self.lagging.insert(topic.clone(), time),
            None => self.lagging.remove(topic),
        };
    }

    /// Adds a comment with the time up to which the client's state is current, in milliseconds since the stream began. A client
    /// compares it with its own clock, and so also learns how long the events have waited in proxies and sockets.
    pub(super) fn push_time(&mut self) {
        let time = self.state_time();
        self.told_time = Some(time);
        self.push(&format!(": {}\n\n", time.since(self.opened_at).as_millis()));
    }

    pub(super) fn push_time_if_due(&mut self) {
        let is_due = match self.told_time {
            Some(told) => self.state_time() >= told + TIME_INTERVAL,
            None => self.node.env.now() >= self.opened_at + TIME_INTERVAL,
        };
        if is_due {
            self.push_time();
        }
    }

    fn state_time(&self) -> MonoTime {
        self.lagging.values().copied().min().unwrap_or_else(|| self.node.env.now())
    }

    /// Adds the data of an event, and sends the piece if it is full. A large event is not copied for each stream.
    pub(super) async fn push_event(&mut self, event: &RecordEvent) {
        if event.text.len() >= PIECE_BYTES {
            self.flush().await;
            return self.send(SharedText(event.clone())).await;
        }
        self.piece.push_str(&event.text);
        if self.piece.len() >= PIECE_BYTES {
            self.flush().await;
        }
    }

    pub(super) async fn flush(&mut self) {
        if !self.piece.is_empty() {
            let piece = std::mem::take(&mut self.piece);
            self.send(piece).await;
        }
    }

    /// Sends the rest without counting its memory, because the first and the last event must not wait for that.
    pub(super) async fn flush_uncounted(&mut self) {
        self.sender.send(std::mem::take(&mut self.piece)).await;
    }

    pub(super) fn is_silent(&self) -> bool {
        self.node.env.now() >= self.sent_at + SILENCE_MAX
    }

    /// The chunk's memory stays reserved until it is written to the socket.
    async fn send(&mut self, piece: impl AsRef<[u8]> + Send + 'static) {
        let bytes = piece.as_ref().len().min(2 * PIECE_BYTES);
        loop {
            match self.node.memory.hold(bytes) {
                Ok(memory) => break self.sender.send(memory.with(piece)).await,
                Err(_) => self.node.env.sleep(MEMORY_PAUSE).await,
            }
        }
        self.sent_at = self.node.env.now();
    }
}

struct SharedText(RecordEvent);

impl AsRef<[u8]> for SharedText {
    fn as_ref(&self) -> &[u8] {
        self.0.text.as_bytes()
    }
}
