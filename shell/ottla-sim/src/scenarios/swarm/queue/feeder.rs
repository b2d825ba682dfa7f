//! Produces the records for the share group. Which of them were stored is read from the topic at the end.

use std::sync::Arc;
use std::time::Duration;

use ottla_client::{Producer, ProducerOptions, ProducerRecord};
use ottla_env::Env;
use ottla_env::sim::Random;
use ottla_protocol::records::Compression;

use super::super::work::{SwarmSetup, connect, pause};
use super::options::QueueWork;
use super::{DUE_HEADER, EXPIRY_HEADER, JOBS};

/// Approximate number of bursts of records, which are spread over the time of the faults.
const BURSTS: u64 = 50;
const BURST_MAX: u64 = 10;
const KEYS: u64 = 6;
/// Maximum distance into the future of a time in a record's header.
const AHEAD_MS_MAX: u64 = 5_000;

pub(super) async fn run<E: Env>(
    env: E,
    setup: Arc<SwarmSetup>,
    queue: QueueWork,
    mut random: Random,
) {
    let mut number = 0;
    while !setup.is_stopping() {
        let options = ProducerOptions {
            compression: [Compression::None, Compression::Lz4][random.index(2)],
            delivery_timeout: Duration::from_secs(10),
            ..ProducerOptions::default()
        };
        let Ok(producer) = Producer::new(connect(&env, &setup.bootstrap), options) else { return };
        let mut is_fine = true;
        while is_fine && !setup.is_stopping() {
            let mut deliveries = Vec::new();
            for _ in 0..random.between(1, BURST_MAX) {
                number += 1;
                let sent = producer.send(job(number, env.wall_ms(), queue, &mut random)).await;
                let Ok(delivery) = sent else { break };
                deliveries.push(delivery);
            }
            for delivery in deliveries {
                is_fine &= delivery.await.is_ok();
            }
            pause(&env, &mut random, 2 * setup.choice.faults_ms / BURSTS).await;
        }
        producer.close().await;
    }
}

/// Builds a record. It may have the headers of Ottla's extensions even if the group ignores them.
fn job(number: u64, now_ms: i64, queue: QueueWork, random: &mut Random) -> ProducerRecord {
    let mut record =
        ProducerRecord::new(JOBS, format!("job{number} {}", "x".repeat(random.index(60))));
    record.partition = Some(random.below(queue.partitions as u64) as i32);
    record.key = random.chance(80).then(|| random.below(KEYS).to_string().into());
    for (name, percent) in [(DUE_HEADER, 30), (EXPIRY_HEADER, 15)] {
        if random.chance(percent) {
            let time = now_ms + random.below(AHEAD_MS_MAX).cast_signed();
            // A job with an unreadable due time is never delivered.
            let is_unreadable = random.chance(5) && name == EXPIRY_HEADER;
            let text = if is_unreadable { "soon".to_owned() } else { time.to_string() };
            record.headers.push((name.into(), Some(text.into())));
        }
    }
    record
}
