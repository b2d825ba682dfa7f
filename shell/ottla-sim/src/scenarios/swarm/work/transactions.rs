//! Producers that write records to several partitions in transactions. They commit, abort, fall silent in the middle,
//! or go on although another client has taken over their transactional id.

use std::sync::Arc;
use std::time::Duration;

use ottla_env::sim::{Random, SimEnv};
use ottla_env::{Env, MonoTime};
use ottla_judge::What;

use super::transactional::{KnownOutcome, TransactionalClient};
use super::{CALL_LIMIT, LEDGER, SwarmSetup, pause, place};

/// Maximum number of batches of a transaction, and of records of a batch.
const BATCHES_MAX: u64 = 4;
const RECORDS_MAX: u64 = 3;
/// Maximum number of transactions of one producer session.
const TRANSACTIONS_MAX: u64 = 40;
/// Maximum number of records of one client in a run.
const SENDS_MAX: u64 = 800;
/// Additional time to end a transaction.
const END_LIMIT: Duration = Duration::from_secs(10);

/// A record of a transaction: its partition, its value and its offset, if the leader has acknowledged it.
pub(super) type SentPart = (&'static str, i32, String, Option<i64>);

struct TransactionSession<E: Env> {
    client: TransactionalClient<E>,
    env: E,
    setup: Arc<SwarmSetup>,
    random: Random,
    who: String,
    sent: u64,
}

/// Produces until the run stops. Clients with the same `id` fence each other.
pub(super) async fn run(
    env: SimEnv,
    setup: Arc<SwarmSetup>,
    mut random: Random,
    (id, name): (String, String),
) {
    let mut left = SENDS_MAX;
    for number in 0.. {
        if setup.is_stopping() || left == 0 {
            return;
        }
        let timeout = Duration::from_millis(random.between(1_500, 8_000));
        // Some applications choose a new id for each start, so that only the timeout ends their open transactions.
        let id = if random.chance(20) { format!("{name}-{number}") } else { id.clone() };
        let session = TransactionSession {
            client: TransactionalClient::new(&env, &setup, &mut random, &id, timeout),
            env: env.clone(),
            setup: setup.clone(),
            random: Random::new(random.next_u64()),
            who: format!("{name}.{number}"),
            sent: 0,
        };
        left = left.saturating_sub(session.run().await);
        pause(&env, &mut random, 2_000).await;
    }
}

impl<E: Env> TransactionSession<E> {
    /// Runs the transactions of one producer session, and returns the number of records that it has sent.
    async fn run(mut self) -> u64 {
        self.setup.recorder.note(self.env.now(), &self.who, What::Idempotent);
        for number in 0..self.random.between(1, TRANSACTIONS_MAX) {
            if self.setup.is_stopping() || !self.transact(number).await {
                break;
            }
            let pace_ms = self.setup.choice.pace_ms;
            pause(&self.env, &mut self.random, pace_ms).await;
        }
        self.sent
    }

    /// One transaction. Returns false if the client falls silent and leaves it open.
    async fn transact(&mut self, number: u64) -> bool {
        let deadline = self.env.now() + CALL_LIMIT;
        let wants_newer =
            self.setup.choice.transactions.is_some_and(|t| t.is_newer(&mut self.random));
        if !self.client.begin(wants_newer, deadline).await {
            return true;
        }
        let txn = format!("{}.{number}", self.who);
        let mut parts: Vec<SentPart> = Vec::new();
        let mut is_sent = true;
        for _ in 0..self.random.between(1, BATCHES_MAX) {
            let partition = self.random.below(self.setup.choice.partitions as u64) as i32;
            let mut names = Vec::new();
            let mut values = Vec::new();
            for _ in 0..self.random.between(1, RECORDS_MAX) {
                let v = format!("{}:{}", self.who, self.sent);
                self.sent += 1;
                let now = self.env.now();
                let at = place(LEDGER, partition);
                self.setup.recorder.note(now, &self.who, What::Send { at, v: &v });
                self.setup.recorder.note(now, &self.who, What::Part { txn: &txn, v: &v });
                let padding = self.random.index(self.setup.choice.padding);
                values.push(format!("{v} {}", "x".repeat(padding)));
                names.push(v);
            }
            let sent = self.client.send((LEDGER, partition), &values, deadline).await;
            let first = sent.ok();
            let parted = (0..).zip(names);
            parts.extend(parted.map(|(i, v)| (LEDGER, partition, v, first.map(|first| first + i))));
            is_sent &= first.is_some();
            if !is_sent {
                break;
            }
            if self.random.chance(20) && !self.setup.is_stopping() {
                // Pause for long enough that the transaction may time out, or that another client with this id may take over.
                pause(&self.env, &mut self.random, 4_000).await;
            }
        }
        let falls_silent = self.random.chance(4);
        let ended = match falls_silent {
            true => KnownOutcome::Aborted,
            false => {
                let commit = is_sent && !self.random.chance(20);
                self.client.end(commit, self.env.now() + END_LIMIT).await
            }
        };
        note_end(&self.setup, self.env.now(), &self.who, ended, &parts);
        !falls_silent
    }
}

/// Notes the outcome of a transaction for each of its records.
pub(super) fn note_end(
    setup: &SwarmSetup,
    now: MonoTime,
    who: &str,
    ended: KnownOutcome,
    parts: &[SentPart],
) {
    for (topic, partition, v, o) in parts {
        let at = place(topic, *partition);
        let what = match (ended, o) {
            (KnownOutcome::Committed, Some(o)) => What::Ack { at, o: *o, v },
            (KnownOutcome::Aborted, _) => What::Refused { at, v },
            _ => What::Fail { at, v },
        };
        setup.recorder.note(now, who, what);
    }
}
