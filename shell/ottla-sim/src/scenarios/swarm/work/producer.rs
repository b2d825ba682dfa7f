//! Producers. Some are idempotent; others may duplicate records or, with fewer acknowledgements, lose them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_client::{Acks, Delivery, Producer, ProducerOptions, ProducerRecord};
use ottla_env::Env;
use ottla_env::sim::{Random, SimEnv};
use ottla_judge::What;
use ottla_protocol::records::Compression;

use super::super::choice::ClientWork;
use super::{
    CALL_LIMIT, FLEETING, GROWING, LEDGER, RETRY, SENDS_MAX, SHORT, STEADY, SwarmSetup, TRIMMED,
    connect, pause, place,
};

/// Maximum number of records to send at once.
const BURST_MAX: u64 = 12;
/// Maximum number of records without a known outcome.
const AHEAD_MAX: usize = 40;

/// A record whose outcome is not yet known.
struct SentRecord {
    delivery: Delivery,
    topic: &'static str,
    partition: i32,
    value: String,
    /// Value of `topic_generation` when the record was sent.
    generation_at_send: u64,
}

struct ProducerSession<E: Env> {
    env: E,
    setup: Arc<SwarmSetup>,
    random: Random,
    who: String,
    acks: Acks,
    sent: VecDeque<SentRecord>,
    next: u64,
}

/// Produces until the run stops. Continues as a new producer after a failure.
pub(super) async fn run(
    env: SimEnv,
    setup: Arc<SwarmSetup>,
    mut random: Random,
    name: String,
    idempotent: bool,
) {
    let mut left = SENDS_MAX;
    for number in 0.. {
        if setup.is_stopping() {
            return;
        }
        let acks = match random.below(4) {
            0 if !idempotent => Acks::Leader,
            1 if !idempotent => Acks::None,
            _ => Acks::All,
        };
        let session = ProducerSession {
            env: env.clone(),
            setup: setup.clone(),
            random: Random::new(random.next_u64()),
            who: format!("{name}.{number}"),
            acks,
            sent: VecDeque::new(),
            next: 0,
        };
        session.run(idempotent, &mut left).await;
        env.sleep(RETRY).await;
    }
}

impl<E: Env> ProducerSession<E> {
    async fn run(mut self, idempotent: bool, left: &mut u64) {
        let client = connect(&self.env, &self.setup.bootstrap);
        let mut codecs = [Compression::None; 8];
        codecs[6..].copy_from_slice(&[Compression::Lz4, Compression::Snappy]);
        let options = ProducerOptions {
            acks: self.acks,
            idempotent,
            linger: Duration::from_millis(self.random.below(20)),
            batch_bytes: 1 << self.random.between(8, 17),
            compression: codecs[self.random.index(codecs.len())],
            delivery_timeout: CALL_LIMIT,
            in_flight_max: self.random.between(1, 5) as usize,
            ..ProducerOptions::default()
        };
        let Ok(producer) = Producer::new(client, options) else { return };
        if idempotent {
            self.setup.recorder.note(self.env.now(), &self.who, What::Idempotent);
        }
        let mut is_fine = true;
        while is_fine && !self.setup.is_stopping() {
            if *left > 0 {
                for _ in 0..self.random.between(1, BURST_MAX).min(*left) {
                    *left -= 1;
                    is_fine &= self.send(&producer).await;
                }
            }
            while is_fine && (self.sent.len() > AHEAD_MAX || self.random.chance(30)) {
                is_fine &= self.settle_oldest().await;
            }
            // Sometimes a producer ends with records still in flight.
            if self.random.chance(1) {
                break;
            }
            let pace_ms = self.setup.choice.pace_ms;
            pause(&self.env, &mut self.random, pace_ms).await;
        }
        while !self.sent.is_empty() {
            self.settle_oldest().await;
        }
        producer.close().await;
    }

    async fn send(&mut self, producer: &Producer<E>) -> bool {
        let generation_at_send = self.setup.topic_generation.load(Ordering::Relaxed);
        let Some((topic, partition)) = self.target(generation_at_send) else { return true };
        let name = format!("{}:{}", self.who, self.next);
        self.next += 1;
        let padding = "x".repeat(self.random.index(self.setup.choice.padding));
        let value = format!("{name} {padding}");
        let what = What::Send { at: place(topic, partition), v: name.as_str() };
        self.setup.recorder.note(self.env.now(), &self.who, what);
        let record =
            ProducerRecord { partition: Some(partition), ..ProducerRecord::new(topic, value) };
        match producer.send(record).await {
            Ok(delivery) => {
                self.sent.push_back(SentRecord {
                    delivery,
                    topic,
                    partition,
                    value: name,
                    generation_at_send,
                });
                true
            }
            Err(_) => {
                let what = What::Fail { at: place(topic, partition), v: name.as_str() };
                self.setup.recorder.note(self.env.now(), &self.who, what);
                false
            }
        }
    }

    /// Waits for the outcome of the oldest record. Returns whether it was delivered.
    async fn settle_oldest(&mut self) -> bool {
        let Some(sent) = self.sent.pop_front() else { return true };
        let SentRecord { delivery, topic, partition, value, generation_at_send } = sent;
        let at = place(topic, partition);
        let outcome = delivery.timed().await;
        // If the topic was recreated meanwhile, the record may be in the old topic or in the new one.
        let same = topic != FLEETING
            || generation_at_send == self.setup.topic_generation.load(Ordering::Relaxed);
        // With acks=1, the record is safe only if no other replica can become the leader.
        let promised =
            self.acks == Acks::All || self.acks == Acks::Leader && self.setup.choice.nodes == 1;
        let v = value.as_str();
        match outcome {
            Ok((delivered, acknowledged_at)) if same && promised => {
                let what = What::Ack { at, o: delivered.offset, v };
                self.setup.recorder.note(acknowledged_at, &self.who, what);
                true
            }
            Ok(_) => true,
            Err(_) => {
                self.setup.recorder.note(self.env.now(), &self.who, What::Fail { at, v });
                false
            }
        }
    }

    /// Chooses a partition for the next record.
    fn target(&mut self, generation_at_send: u64) -> Option<(&'static str, i32)> {
        let choice = &self.setup.choice;
        Some(match self.random.below(8) {
            0 if choice.has(ClientWork::Trim) => (TRIMMED, 0),
            1 if choice.has(ClientWork::Retention) => (SHORT, 0),
            2 if choice.has(ClientWork::Fleeting) => {
                if generation_at_send % 2 == 1 {
                    return None;
                }
                (FLEETING, 0)
            }
            3 if choice.has(ClientWork::Growth) => {
                let grown = self.setup.grown.load(Ordering::Relaxed);
                (GROWING, self.random.below(grown as u64) as i32)
            }
            // Write non-transactional records to a topic that also gets transactional ones.
            4 if choice.transactions.is_some() => {
                (LEDGER, self.random.below(choice.partitions as u64) as i32)
            }
            _ => (STEADY, self.random.below(choice.partitions as u64) as i32),
        })
    }
}
