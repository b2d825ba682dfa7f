//! Finds the "cut" of a restore point: end offsets of all partitions from a moment at which no transaction is being committed.
//!
//! The transaction log proves that a cut is consistent (`ottla_archive::decisions`). Asking the brokers to delay commits (a "hold")
//! only makes such a moment likely. So correctness does not depend on the brokers honouring the hold, and a quiet cluster gets no
//! hold.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_archive::decisions::DecisionLog;
use ottla_archive::names::{OFFSETS_TOPIC, SCHEMAS_TOPIC, SHARE_TOPIC, TRANSACTIONS_TOPIC};
use ottla_archive::point::BackupPoint;
use ottla_client::backup_call::{BACKUP_HOLD_MAX, BackupCall};
use ottla_client::{Client, Lane};
use ottla_env::{Env, MonoTime};
use ottla_protocol::Uuid;
use ottla_trees::CollectTree;

use crate::error::{BackupError, BackupResult};
use crate::source::{self, EARLIEST, LATEST, PlaceOffsets, SourceLayout, SourcePlace};

pub(crate) struct PointCut {
    pub(crate) ends: PlaceOffsets,
    pub(crate) time_ms: i64,
    pub(crate) is_whole: bool,
    /// The longest time for which commits were held.
    pub(crate) pause: Duration,
}

/// Follows the transaction log from one restore point to the next.
#[derive(Default)]
pub(crate) struct CutFinder {
    logs: BTreeMap<(Uuid, usize), DecisionLog>,
}

/// The partitions, in the order in which their end offsets are read. The order ensures that no group's offset is ahead of its input
/// or its output, and that each record has its schema.
struct CutRounds {
    groups: Vec<SourcePlace>,
    records: Vec<SourcePlace>,
    schemas: Vec<SourcePlace>,
    transactions: Vec<SourcePlace>,
}

impl CutFinder {
    /// Continues after a restore point. If no commit was in progress at its end offsets, the transaction log before them need not
    /// be read.
    pub(crate) fn after(point: Option<&BackupPoint>) -> CutFinder {
        let whole = point.filter(|point| point.head.has_whole_transactions);
        let Some(topic) = whole.and_then(|point| point.topic(TRANSACTIONS_TOPIC)) else {
            return CutFinder::default();
        };
        let logs = topic.partitions.iter().enumerate();
        CutFinder {
            logs: logs
                .map(|(index, one)| ((topic.id, index), DecisionLog::at(one.end)))
                .collect_map(),
        }
    }

    /// Finds a cut. It may split a transaction only if some broker cannot delay commits.
    pub(crate) async fn find<E: Env>(
        &mut self,
        client: &Client<E>,
        layout: &SourceLayout,
    ) -> BackupResult<PointCut> {
        let env = client.env();
        let rounds = CutRounds::of(layout);
        self.prepare(client, &rounds.transactions).await?;
        let mut pause = Duration::ZERO;
        let mut can_hold = true;
        for turn in 0..TURNS {
            self.read_on(client, &rounds.transactions).await?;
            // The first attempt asks for no hold, and also opens the connections.
            let time = (HOLD_FIRST * turn).min(BACKUP_HOLD_MAX);
            let holds = turn > 0 && can_hold;
            let began = env.now();
            if holds {
                can_hold = hold(client, layout, time).await?;
            }
            let ends = self.read_ends(client, &rounds, began + time).await;
            if holds {
                let _or_it_runs_out = hold(client, layout, Duration::ZERO).await;
                pause = if can_hold { pause.max(env.now().since(began)) } else { pause };
            }
            if let Some(ends) = ends? {
                let time_ms = env.wall_ms();
                self.read_on(client, &rounds.transactions).await?;
                if self
                    .logs
                    .iter()
                    .all(|(key, log)| ends.get(key).is_some_and(|end| log.is_quiet_below(*end)))
                {
                    layout.confirm(client).await?;
                    return Ok(PointCut { ends, time_ms, is_whole: true, pause });
                }
            }
            env.sleep(if can_hold { time } else { POLL_PAUSE * turn }).await;
        }
        if can_hold {
            let reason = "the markers of a transaction take too long; see `ottla txn list`";
            return Err(BackupError::Unsettled(reason.to_owned()));
        }
        let ends = rounds.ends(client).await?;
        layout.confirm(client).await?;
        Ok(PointCut { ends, time_ms: env.wall_ms(), is_whole: false, pause })
    }

    /// Starts reading a partition of the transaction log afresh if it no longer has the offset that was reached.
    async fn prepare<E: Env>(
        &mut self,
        client: &Client<E>,
        places: &[SourcePlace],
    ) -> BackupResult {
        let starts = source::offsets(client, places, EARLIEST).await?;
        let ends = source::offsets(client, places, LATEST).await?;
        let mut known = std::mem::take(&mut self.logs);
        for (key, start) in starts {
            let log = known.remove(&key).filter(|log| (start..=ends[&key]).contains(&log.next()));
            self.logs.insert(key, log.unwrap_or_else(|| DecisionLog::at(start)));
        }
        Ok(())
    }

    /// Waits for the markers of decided commits. `None` if they are not written by `deadline`.
    async fn read_ends<E: Env>(
        &mut self,
        client: &Client<E>,
        rounds: &CutRounds,
        deadline: MonoTime,
    ) -> BackupResult<Option<PlaceOffsets>> {
        loop {
            self.read_on(client, &rounds.transactions).await?;
            if !self.logs.values().any(DecisionLog::is_committing) {
                self.logs.values_mut().for_each(DecisionLog::mark);
                return Ok(Some(rounds.ends(client).await?));
            }
            if client.env().now() >= deadline {
                return Ok(None);
            }
            client.env().sleep(POLL_PAUSE).await;
        }
    }

    /// Reads each partition of the transaction log up to the high watermark in the first fetch response from its leader.
    async fn read_on<E: Env>(
        &mut self,
        client: &Client<E>,
        places: &[SourcePlace],
    ) -> BackupResult {
        let mut behind = places.to_vec();
        let mut goals = PlaceOffsets::new();
        while !behind.is_empty() {
            let mut calls = Vec::new();
            for places in source::by_leader(&behind).into_values() {
                let from =
                    places.into_iter().map(|place| (place.clone(), self.logs[&place.key()].next()));
                calls.push(source::fetch(client, from.collect(), FETCH_BYTES));
            }
            let mut has_moved = false;
            for answers in join_all(calls).await {
                for (place, answer) in answers? {
                    let answer = answer?;
                    let log = self.logs.entry(place.key()).or_default();
                    let before = log.next();
                    goals.entry(place.key()).or_insert(answer.high_watermark);
                    let read = log.read(&answer.records.unwrap_or_default());
                    read.map_err(|why| {
                        BackupError::Refused(format!(
                            "cannot read {place} at offset {before}: {why}"
                        ))
                    })?;
                    has_moved |= log.next() > before;
                }
            }
            behind.retain(|place| self.logs[&place.key()].next() < goals[&place.key()]);
            if let Some(place) = behind.first().filter(|_| !has_moved) {
                return Err(source::silence(place, self.logs[&place.key()].next()));
            }
        }
        Ok(())
    }
}

impl CutRounds {
    fn of(layout: &SourceLayout) -> CutRounds {
        let apart = [OFFSETS_TOPIC, SHARE_TOPIC, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC];
        CutRounds {
            groups: layout.select(|topic| topic == OFFSETS_TOPIC || topic == SHARE_TOPIC),
            records: layout.select(|topic| !apart.contains(&topic)),
            schemas: layout.select(|topic| topic == SCHEMAS_TOPIC),
            transactions: layout.select(|topic| topic == TRANSACTIONS_TOPIC),
        }
    }

    async fn ends<E: Env>(&self, client: &Client<E>) -> BackupResult<PlaceOffsets> {
        let mut ends = source::offsets(client, &self.groups, LATEST).await?;
        ends.extend(source::offsets(client, &self.records, LATEST).await?);
        ends.extend(source::offsets(client, &self.schemas, LATEST).await?);
        ends.extend(source::offsets(client, &self.transactions, LATEST).await?);
        Ok(ends)
    }
}

/// Asks all brokers to hold commits for `time`. Returns whether all can.
pub(crate) async fn hold<E: Env>(
    client: &Client<E>,
    layout: &SourceLayout,
    time: Duration,
) -> BackupResult<bool> {
    let call = BackupCall::Hold(time);
    let mut calls = Vec::new();
    for id in layout.cluster.brokers.keys() {
        calls.push(source::call(client, (*id, Lane::default()), &call));
    }
    let answers: Result<Vec<_>, _> = join_all(calls).await.into_iter().collect();
    Ok(answers?.iter().all(Option::is_some))
}

const TURNS: u32 = 10;
/// Each attempt asks the brokers to delay commits for this much longer. The delay usually ends long before.
const HOLD_FIRST: Duration = Duration::from_millis(200);
const POLL_PAUSE: Duration = Duration::from_millis(1);
const FETCH_BYTES: usize = 1 << 20;
