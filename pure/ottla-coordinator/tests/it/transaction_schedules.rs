//! Goal: a transaction has one outcome, the one that its producer was told. No transaction stays open, and epochs never fall.
//! Method: random schedules of producers of both protocols with one id. Responses get lost, old producers go on, markers arrive
//! late and twice, transactions time out, and the coordinator restarts.

use std::collections::BTreeMap;

use ottla_coordinator::{DueMarkers, TransactionCommand, TransactionState, TransactionalProducer};
use ottla_protocol::ErrorCode;
use ottla_random::SplitMix;

use crate::seeds::seeds;
use crate::transactions::{BUMPS, KEEPS, TransactionWorld};

const SEEDS: u64 = 200;
const STEPS: usize = 300;
const PRODUCERS_MAX: usize = 4;

/// The partition of the transactions, as its leader sees it.
#[derive(Default)]
struct MarkedPartition {
    /// The newest epoch of each producer id.
    epochs: BTreeMap<i64, i16>,
    /// The number of the transaction that is open, by producer id.
    open: BTreeMap<i64, usize>,
    outcomes: BTreeMap<usize, bool>,
}

impl MarkedPartition {
    fn append(&mut self, producer: TransactionalProducer, number: usize) -> bool {
        let epoch = self.epochs.entry(producer.id).or_insert(producer.epoch);
        if producer.epoch < *epoch {
            return false;
        }
        *epoch = producer.epoch;
        let open = *self.open.entry(producer.id).or_insert(number);
        assert_eq!(open, number, "records of a transaction are in the one before it");
        true
    }

    fn end(&mut self, due: &DueMarkers) {
        let DueMarkers { producer, commit, client_version, .. } = due;
        let epoch = self.epochs.entry(producer.id).or_insert(producer.epoch);
        let is_open = self.open.contains_key(&producer.id);
        let is_late = producer.epoch < *epoch
            || *client_version == BUMPS && producer.epoch == *epoch && is_open;
        if is_late {
            return;
        }
        *epoch = producer.epoch;
        if let Some(number) = self.open.remove(&producer.id) {
            self.outcomes.insert(number, *commit);
        }
    }
}

/// A producer that behaves like a client library.
struct ScheduledProducer {
    version: i16,
    producer: TransactionalProducer,
    /// The open transaction, and the outcome that the producer has asked for.
    open: Option<(usize, Option<bool>)>,
}

struct TransactionSchedule {
    world: TransactionWorld,
    random: SplitMix,
    partition: MarkedPartition,
    writers: Vec<ScheduledProducer>,
    transactions: usize,
    /// The outcomes that producers were told.
    told: BTreeMap<usize, bool>,
    /// Markers that were delivered and may arrive again.
    sent: Vec<DueMarkers>,
    newest: TransactionalProducer,
}

impl TransactionSchedule {
    fn new(seed: u64) -> Self {
        Self {
            world: TransactionWorld::new(),
            random: SplitMix::new(seed),
            partition: MarkedPartition::default(),
            writers: Vec::new(),
            transactions: 0,
            told: BTreeMap::new(),
            sent: Vec::new(),
            newest: TransactionalProducer { id: -1, epoch: -1 },
        }
    }

    fn step(&mut self) {
        match self.random.below(24) {
            0 => self.arrive(),
            1 if self.writers.len() > PRODUCERS_MAX => drop(self.writers.remove(0)),
            2 => {
                self.world.reload();
                self.sent.clear();
            }
            3 => self.world.advance([100, 20_000, 70_000][self.random.below(3)]),
            4..=9 => self.deliver(),
            _ if self.writers.is_empty() => self.arrive(),
            _ => {
                let at = self.random.below(self.writers.len());
                self.write(at);
            }
        }
        let known = self.world.shard_producer();
        if let Some(known) = known {
            let is_newer = known.id != self.newest.id || known.epoch >= self.newest.epoch;
            assert!(is_newer, "{known:?} follows {:?}", self.newest);
            self.newest = known;
        }
    }

    /// A new producer fences the others.
    fn arrive(&mut self) {
        let version = [KEEPS, BUMPS][self.random.below(2)];
        match self.world.init(None) {
            Ok(producer) => self.writers.push(ScheduledProducer { version, producer, open: None }),
            Err(error) => assert_eq!(error, ErrorCode::ConcurrentTransactions),
        }
    }

    /// Writes a marker. Sometimes its response is lost, or an older one arrives again.
    fn deliver(&mut self) {
        if !self.sent.is_empty() && self.random.below(4) == 0 {
            let again = self.sent.swap_remove(self.random.below(self.sent.len()));
            // In the older protocol, a late marker has the same epoch as the next transaction. It is never delivered late, because
            // the broker that sends it waits for all responses.
            if again.client_version == BUMPS {
                self.partition.end(&again);
            }
            return;
        }
        let Some(due) = self.world.due.first().cloned() else { return };
        self.partition.end(&due);
        if self.random.below(4) > 0 {
            self.world.due.remove(0);
            let DueMarkers { id, producer, .. } = due.clone();
            self.world.run(TransactionCommand::MarkersWritten { id, producer });
            self.sent.push(due);
        }
    }

    fn write(&mut self, at: usize) {
        let ScheduledProducer { version, producer, open } = self.writers[at];
        match open {
            None => match self.world.add(producer, version) {
                ErrorCode::None => {
                    self.transactions += 1;
                    if self.partition.append(producer, self.transactions) {
                        self.writers[at].open = Some((self.transactions, None));
                    }
                }
                ErrorCode::ConcurrentTransactions => {}
                _fenced => drop(self.writers.remove(at)),
            },
            Some((number, asked)) => {
                let commit = asked.unwrap_or(self.random.below(3) > 0);
                self.writers[at].open = Some((number, Some(commit)));
                match self.world.end(producer, commit, version) {
                    // The response is lost, and the producer asks again.
                    Ok(_) if self.random.below(3) == 0 => {}
                    Ok(next) => {
                        self.told.insert(number, commit);
                        self.writers[at] =
                            ScheduledProducer { version, producer: next, open: None };
                    }
                    Err(ErrorCode::ConcurrentTransactions) => {}
                    Err(_fenced) => drop(self.writers.remove(at)),
                }
            }
        }
    }

    fn finish(mut self) -> usize {
        self.world.advance(200_000);
        while !self.world.due.is_empty() {
            self.deliver();
        }
        assert!(self.partition.open.is_empty(), "open for ever: {:?}", self.partition.open);
        for (number, commit) in &self.told {
            let outcome = self.partition.outcomes.get(number);
            assert_eq!(outcome, Some(commit), "the outcome of transaction {number}");
        }
        let state = self.world.shard_state();
        let is_complete =
            state.is_none_or(|state| !state.is_prepared() && state != TransactionState::Ongoing);
        assert!(is_complete, "{state:?}");
        self.told.len()
    }
}

#[test]
fn a_transaction_has_the_outcome_that_its_producer_was_told() {
    let mut told = 0;
    for seed in seeds(SEEDS) {
        let mut schedule = TransactionSchedule::new(seed);
        let ran = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            (0..STEPS).for_each(|_| schedule.step());
            schedule.finish()
        }));
        told += ran.unwrap_or_else(|_| panic!("seed {seed}"));
    }
    assert!(told > 1000, "only {told} transactions ended");
}
