//! Producers that set and delete the keys of a compacted topic, with and without transactions.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::{Producer, ProducerOptions, ProducerRecord};
use ottla_env::Env;
use ottla_env::sim::{Random, SimEnv};
use ottla_judge::watch::KeyedValue;
use ottla_protocol::records::Compression;

use super::transactional::{KeyAndValue, KnownOutcome, TransactionalClient};
use super::{CALL_LIMIT, SwarmSetup, TABLE, connect, pause};

/// Maximum number of bursts or transactions of one producer in a run.
const ROUNDS_MAX: u64 = 300;
/// Maximum number of records of a burst or batch.
const RECORDS_MAX: u64 = 6;
/// Longest pause between two rounds.
const PACE_MS: u64 = 250;
const TOMBSTONE_PERCENT: u64 = 15;
const ABORT_PERCENT: u64 = 30;

/// Writes with an idempotent producer until the run stops.
pub(super) async fn write(env: SimEnv, setup: Arc<SwarmSetup>, mut random: Random) {
    let options = ProducerOptions {
        idempotent: true,
        compression: [Compression::None, Compression::Lz4][random.index(2)],
        delivery_timeout: CALL_LIMIT,
        ..ProducerOptions::default()
    };
    let Ok(producer) = Producer::new(connect(&env, &setup.bootstrap), options) else { return };
    for round in (0..ROUNDS_MAX).take_while(|_| !setup.is_stopping()) {
        let mut sent = Vec::new();
        for (record, (key, value)) in draw(&setup, &mut random, round) {
            let key = key.map(Bytes::from);
            let value = value.map(Bytes::from);
            let whole = ProducerRecord { key, value, ..ProducerRecord::new(TABLE, "") };
            let Ok(delivery) = producer.send(whole).await else { break };
            sent.push((record, delivery));
        }
        for (record, delivery) in sent {
            match delivery.await {
                Ok(delivered) => setup.table.lock().committed(delivered.offset, record),
                Err(_) => setup.table.lock().doubtful(record),
            }
        }
        pause(&env, &mut random, PACE_MS).await;
    }
    producer.close().await;
}

/// Writes in transactions until the run stops. Some stay open for several rounds of the cleaner.
pub(super) async fn transact(env: SimEnv, setup: Arc<SwarmSetup>, mut random: Random, id: String) {
    let timeout = Duration::from_secs(5);
    let mut client = TransactionalClient::new(&env, &setup, &mut random, &id, timeout);
    for round in (0..ROUNDS_MAX).take_while(|_| !setup.is_stopping()) {
        let deadline = env.now() + CALL_LIMIT;
        pause(&env, &mut random, PACE_MS).await;
        if !client.begin(random.chance(50), deadline).await {
            continue;
        }
        let mut sent = Vec::new();
        let mut commit = !random.chance(ABORT_PERCENT);
        for _ in 0..random.between(1, 2) {
            let (records, whole): (Vec<_>, Vec<_>) =
                draw(&setup, &mut random, round).into_iter().unzip();
            let Ok(first) = client.send_keyed((TABLE, 0), &whole, deadline).await else {
                commit = false;
                break;
            };
            sent.extend((first..).zip(records));
            if random.chance(10) {
                pause(&env, &mut random, 4_000).await;
            }
        }
        let outcome = client.end(commit, env.now() + timeout).await;
        for (offset, record) in sent {
            match outcome {
                KnownOutcome::Committed => setup.table.lock().committed(offset, record),
                KnownOutcome::Unknown => setup.table.lock().doubtful(record),
                KnownOutcome::Aborted => {}
            }
        }
    }
}

/// Generates a few random records, each in the form for the checker and in the form that is sent. The range of keys moves on with
/// each round, so that a lost value is not hidden by a later value of the same key.
fn draw(setup: &SwarmSetup, random: &mut Random, round: u64) -> Vec<(KeyedValue, KeyAndValue)> {
    let count = random.between(1, RECORDS_MAX);
    let one = |_| {
        let key = format!("k{}", round / 2 + random.below(12));
        let name = (!random.chance(TOMBSTONE_PERCENT)).then(|| format!("{:x}", random.next_u64()));
        let padding = "x".repeat(random.index(setup.choice.padding));
        let whole = (Some(key.clone()), name.as_ref().map(|name| format!("{name} {padding}")));
        (KeyedValue { key, value: name }, whole)
    };
    (0..count).map(one).collect()
}
