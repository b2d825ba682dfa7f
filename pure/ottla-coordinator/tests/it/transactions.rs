//! Transactions as Kafka 4 decides them.

use ottla_coordinator::machine::CoordinatorMachine;
use ottla_coordinator::{
    CoordinatorRecord, DecisionOf, DueMarkers, Now, RequestToken, Transaction, TransactionCommand,
    TransactionPartitions, TransactionReply, TransactionSelection, TransactionSettings,
    TransactionShard, TransactionState, TransactionalProducer,
};
use ottla_protocol::{ErrorCode, Str};

const ID: &str = "t";
const TIMEOUT_MS: i32 = 60_000;
/// The client protocols: the producer keeps its epoch, or gets a new one with each commit or abort (KIP-890).
pub(crate) const KEEPS: i16 = 0;
pub(crate) const BUMPS: i16 = 2;

type Producer = Result<TransactionalProducer, ErrorCode>;

/// A shard with its log, and the markers that it has asked to be written.
pub(crate) struct TransactionWorld {
    shard: TransactionShard,
    soft: <TransactionShard as CoordinatorMachine>::Soft,
    now: Now,
    log: Vec<CoordinatorRecord>,
    pub(crate) due: Vec<DueMarkers>,
    next_producer_id: i64,
    /// Records with this key cannot be written.
    rejected_key: Option<bytes::Bytes>,
}

impl TransactionWorld {
    pub(crate) fn new() -> Self {
        let mut world = Self {
            shard: TransactionShard::create(TransactionSettings::default()),
            soft: Default::default(),
            now: Now { mono_ms: 1_000, wall_ms: 1_700_000_000_000 },
            log: Vec::new(),
            due: Vec::new(),
            next_producer_id: 100,
            rejected_key: None,
        };
        let decision = world.shard.begin(&mut world.soft, world.now);
        world.apply(decision);
        world
    }

    /// Checks that the shard loads the same state from a compacted log. Among the first `cleaned` records, the log cleaner may have
    /// removed superseded records and old tombstones.
    fn check_compaction(&self, cleaned: usize) {
        for keeps_tombstones in [false, true] {
            let mut shard = TransactionShard::create(TransactionSettings::default());
            for (at, record) in self.log.iter().enumerate() {
                let rest = &self.log[at + 1..cleaned.max(at + 1)];
                let is_last = rest.iter().all(|later| later.key != record.key);
                if at >= cleaned || (is_last && (record.value.is_some() || keeps_tombstones)) {
                    shard.replay(at as i64, -1, record).unwrap();
                }
            }
            assert_eq!(shard.transactions(), self.shard.transactions(), "{cleaned} are cleaned");
        }
    }

    /// Restores the shard from its log, as the next coordinator does.
    fn restart(&mut self) {
        (0..=self.log.len()).for_each(|cleaned| self.check_compaction(cleaned));
        self.reload();
    }

    pub(crate) fn reload(&mut self) {
        self.shard = TransactionShard::create(TransactionSettings::default());
        self.soft = Default::default();
        self.due.clear();
        for (offset, record) in self.log.iter().enumerate() {
            self.shard.replay(offset as i64, -1, record).unwrap();
        }
        let decision = self.shard.begin(&mut self.soft, self.now);
        self.apply(decision);
    }

    fn apply(&mut self, decision: DecisionOf<TransactionShard>) -> Option<TransactionReply> {
        for record in decision.records {
            self.shard.replay(self.log.len() as i64, -1, &record).unwrap();
            self.log.push(record);
        }
        self.due.extend(decision.effects);
        assert!(decision.completions.len() <= 1, "one command has at most one reply");
        decision.completions.into_iter().next().map(|completion| completion.reply)
    }

    pub(crate) fn run(&mut self, command: TransactionCommand) -> Option<TransactionReply> {
        self.check_failed_write(&command);
        let mut decision = self.shard.handle(&mut self.soft, self.now, command);
        if decision.records.iter().any(|record| Some(&record.key) == self.rejected_key.as_ref()) {
            let error = ErrorCode::UnknownServerError;
            decision = self.shard.revert(&mut self.soft, self.now, decision.undo, error);
        }
        self.apply(decision)
    }

    /// Checks that a failed write of the command's records would change nothing. This runs for every request of every test.
    fn check_failed_write(&self, command: &TransactionCommand) {
        let mut soft = self.soft.clone();
        let decision = self.shard.handle(&mut soft, self.now, command.clone());
        if !decision.records.is_empty() && !matches!(command, TransactionCommand::Timeout) {
            let error = ErrorCode::CoordinatorNotAvailable;
            let reverted = self.shard.revert(&mut soft, self.now, decision.undo, error);
            assert_eq!(soft, self.soft, "{command:?}");
            let repeats_markers = matches!(command, TransactionCommand::MarkersWritten { .. });
            assert_eq!(reverted.effects.len(), usize::from(repeats_markers));
            // The partitions must not get a marker for each failed write.
            assert!(reverted.effects.iter().all(|due| due.is_repeat && due.partitions.is_empty()));
        }
    }

    /// Repeats the command with a new producer id if the shard needs one.
    fn producer(&mut self, command: impl Fn(Option<i64>) -> TransactionCommand) -> Producer {
        let mut reply = self.run(command(None));
        if reply == Some(TransactionReply::NeedsProducerId) {
            self.next_producer_id += 1;
            reply = self.run(command(Some(self.next_producer_id)));
        }
        match reply {
            Some(TransactionReply::Producer(producer)) => producer,
            other => panic!("not a producer: {other:?}"),
        }
    }

    pub(crate) fn init(&mut self, current: Option<TransactionalProducer>) -> Producer {
        self.producer(|fresh_producer_id| TransactionCommand::InitProducerId {
            token: RequestToken(0),
            id: Str::from(ID),
            timeout_ms: TIMEOUT_MS,
            current,
            fresh_producer_id,
        })
    }

    pub(crate) fn end(
        &mut self,
        producer: TransactionalProducer,
        commit: bool,
        client_version: i16,
    ) -> Producer {
        self.producer(|fresh_producer_id| TransactionCommand::EndTransaction {
            token: RequestToken(0),
            id: Str::from(ID),
            producer,
            commit,
            client_version,
            fresh_producer_id,
        })
    }

    pub(crate) fn add(
        &mut self,
        producer: TransactionalProducer,
        client_version: i16,
    ) -> ErrorCode {
        let reply = self.run(TransactionCommand::AddPartitions {
            token: RequestToken(0),
            id: Str::from(ID),
            producer,
            partitions: TransactionPartitions::from([(Str::from("topic"), vec![0])]),
            client_version,
        });
        first_error(reply)
    }

    fn verify(&mut self, producer: TransactionalProducer, partition: i32) -> ErrorCode {
        let reply = self.run(TransactionCommand::VerifyPartitions {
            token: RequestToken(0),
            id: Str::from(ID),
            producer,
            partitions: TransactionPartitions::from([(Str::from("topic"), vec![partition])]),
        });
        first_error(reply)
    }

    /// All markers are written.
    fn write_markers(&mut self) {
        for due in std::mem::take(&mut self.due) {
            let DueMarkers { id, producer, .. } = due;
            self.run(TransactionCommand::MarkersWritten { id, producer });
        }
    }

    pub(crate) fn advance(&mut self, ms: i64) {
        self.now.mono_ms += ms;
        self.now.wall_ms += ms;
        while TransactionShard::deadline(&self.soft).is_some_and(|at| at <= self.now.mono_ms) {
            self.run(TransactionShard::timeout(Default::default()));
        }
    }

    fn known(&self) -> &Transaction {
        &self.shard.transactions()[ID]
    }

    /// The current producer, if the id is known.
    pub(crate) fn shard_producer(&self) -> Option<TransactionalProducer> {
        self.shard.transactions().get(ID).map(Transaction::producer)
    }

    pub(crate) fn shard_state(&self) -> Option<TransactionState> {
        self.shard.transactions().get(ID).map(|known| known.state)
    }
}

fn first_error(reply: Option<TransactionReply>) -> ErrorCode {
    match reply {
        Some(TransactionReply::Partitions(outcomes)) => outcomes[0].2,
        other => panic!("no partitions: {other:?}"),
    }
}

fn next(producer: TransactionalProducer) -> TransactionalProducer {
    TransactionalProducer { epoch: producer.epoch + 1, ..producer }
}

/// A producer with the last epoch that clients may get.
fn with_last_epoch() -> (TransactionWorld, TransactionalProducer) {
    let mut world = TransactionWorld::new();
    let mut producer = world.init(None).unwrap();
    while producer.epoch < i16::MAX - 1 {
        producer = world.init(None).unwrap();
    }
    (world, producer)
}

/// Goal: a producer of the older protocol keeps its epoch, and a retried EndTxn gets the same response.
#[test]
fn a_transaction_of_the_older_protocol_ends_once() {
    let mut world = TransactionWorld::new();
    let producer = world.init(None).unwrap();
    assert_eq!(world.end(producer, true, KEEPS), Err(ErrorCode::InvalidTxnState));
    assert_eq!(world.verify(producer, 0), ErrorCode::TransactionAbortable);
    for commit in [true, false] {
        assert_eq!(world.add(producer, KEEPS), ErrorCode::None);
        assert_eq!(world.verify(producer, 0), ErrorCode::None);
        assert_eq!(world.verify(producer, 1), ErrorCode::TransactionAbortable);
        assert_eq!(world.end(producer, commit, KEEPS), Ok(producer));
        assert_eq!((world.due.len(), world.due[0].commit), (1, commit));
        assert_eq!(world.end(producer, commit, KEEPS), Err(ErrorCode::ConcurrentTransactions));
        assert_eq!(world.end(producer, !commit, KEEPS), Err(ErrorCode::ConcurrentTransactions));
        assert_eq!(world.add(producer, KEEPS), ErrorCode::ConcurrentTransactions);
        assert_eq!(world.init(None), Err(ErrorCode::ConcurrentTransactions));
        world.write_markers();
        assert_eq!(world.end(producer, commit, KEEPS), Ok(producer));
        assert_eq!(world.end(producer, !commit, KEEPS), Err(ErrorCode::InvalidTxnState));
    }
    let stranger = TransactionalProducer { id: 7, epoch: 0 };
    assert_eq!(world.end(stranger, true, KEEPS), Err(ErrorCode::InvalidProducerIdMapping));
    assert_eq!(world.end(next(producer), true, KEEPS), Err(ErrorCode::ProducerFenced));
}

/// Goal: EndTxn in the protocol of KIP-890 has the same results as in Kafka. A retry has the epoch before the current one.
#[test]
fn an_end_of_the_newer_protocol_raises_the_epoch() {
    let mut world = TransactionWorld::new();
    let first = world.init(None).unwrap();
    assert_eq!(world.end(first, true, BUMPS), Err(ErrorCode::InvalidTxnState));
    // An abort without partitions raises the epoch too.
    let mut producer = world.end(first, false, BUMPS).unwrap();
    assert_eq!(producer, next(first));
    world.write_markers();
    for commit in [true, false] {
        assert_eq!(world.add(producer, BUMPS), ErrorCode::None);
        let retried = producer;
        producer = world.end(retried, commit, BUMPS).unwrap();
        assert_eq!((producer, world.due[0].producer), (next(retried), next(retried)));
        // The producer may also end its next transaction before the markers are written (KAFKA-18660).
        for early in [retried, producer] {
            assert_eq!(world.end(early, commit, BUMPS), Err(ErrorCode::ConcurrentTransactions));
            assert_eq!(world.end(early, !commit, BUMPS), Err(ErrorCode::ConcurrentTransactions));
        }
        assert_eq!(world.add(producer, BUMPS), ErrorCode::ConcurrentTransactions);
        world.write_markers();
        assert_eq!(world.end(retried, commit, BUMPS), Ok(producer), "the answer was lost");
        assert_eq!(world.end(retried, !commit, BUMPS), Err(ErrorCode::InvalidTxnState));
        assert_eq!(world.end(producer, true, BUMPS), Err(ErrorCode::InvalidTxnState));
        assert_eq!(world.add(retried, BUMPS), ErrorCode::ProducerFenced);
    }
}

/// Goal: a new producer aborts the transaction of the one before it, and raises the epoch of the markers once
/// (KAFKA-19367).
#[test]
fn a_new_producer_fences_the_old_one() {
    for version in [KEEPS, BUMPS] {
        let mut world = TransactionWorld::new();
        let old = world.init(None).unwrap();
        assert_eq!(world.add(old, version), ErrorCode::None);
        assert_eq!(world.init(None), Err(ErrorCode::ConcurrentTransactions));
        assert_eq!((world.due[0].commit, world.due[0].producer), (false, next(old)));
        world.write_markers();
        let new = world.init(None).unwrap();
        assert_eq!(new, next(next(old)));
        assert_eq!(world.add(old, version), ErrorCode::ProducerFenced);
        assert_eq!(world.end(old, true, version), Err(ErrorCode::ProducerFenced));
    }
}

/// Goal: after an error a producer continues with the next epoch, also if the first response was lost (KIP-360). One that was
/// replaced cannot.
#[test]
fn a_producer_continues_after_an_error() {
    let mut world = TransactionWorld::new();
    let producer = world.init(None).unwrap();
    let continued = world.init(Some(producer)).unwrap();
    assert_eq!(continued, next(producer));
    assert_eq!(world.init(Some(producer)), Ok(continued));
    let other = world.init(None).unwrap();
    assert_eq!(world.init(Some(continued)), Err(ErrorCode::ProducerFenced));
    assert_eq!(world.init(Some(other)), Ok(next(other)));
}

/// Goal: when all epochs are used, the producer gets a new id. Clients never see the last epoch.
#[test]
fn epochs_run_out_into_a_new_producer_id() {
    let (mut world, mut producer) = with_last_epoch();
    let first_id = producer.id;
    assert_eq!(world.add(producer, BUMPS), ErrorCode::None);
    let retried = producer;
    producer = world.end(retried, true, BUMPS).unwrap();
    assert!(producer.id != first_id && producer.epoch == 0);
    let last = TransactionalProducer { id: first_id, epoch: i16::MAX };
    assert_eq!(world.due[0].producer, last, "the markers have the old id");
    assert_eq!(world.add(producer, BUMPS), ErrorCode::ConcurrentTransactions);
    world.write_markers();
    assert_eq!(world.known().producer(), producer);
    assert_eq!(world.end(retried, true, BUMPS), Ok(producer), "the answer was lost");
    assert_eq!(world.add(producer, BUMPS), ErrorCode::None);
}

/// Goal: a producer with the last epoch of an id continues with a new id, also if the first response was lost. It cannot if another
/// producer has replaced it.
#[test]
fn a_replaced_producer_with_the_last_epoch_is_fenced() {
    let (mut world, last) = with_last_epoch();
    let continued = world.init(Some(last)).unwrap();
    assert!(continued.id != last.id && continued.epoch == 0);
    assert_eq!(world.init(Some(last)), Ok(continued), "the answer was lost");

    let (mut world, last) = with_last_epoch();
    let other = world.init(None).unwrap();
    assert!(other.id != last.id && other.epoch == 0);
    assert_eq!(world.init(Some(last)), Err(ErrorCode::ProducerFenced));
    assert_eq!(world.add(other, KEEPS), ErrorCode::None, "it is still the current producer");
}

/// Goal: a transaction that takes too long is aborted, and its producer cannot commit it. The timeout keeps running across a
/// coordinator failover.
#[test]
fn an_overdue_transaction_is_aborted() {
    for version in [KEEPS, BUMPS] {
        let mut world = TransactionWorld::new();
        let producer = world.init(None).unwrap();
        assert_eq!(world.add(producer, version), ErrorCode::None);
        world.advance(i64::from(TIMEOUT_MS) / 2);
        world.restart();
        assert_eq!((world.known().state, world.due.len()), (TransactionState::Ongoing, 0));
        world.advance(i64::from(TIMEOUT_MS) / 2 + 10_000);
        assert_eq!(world.known().state, TransactionState::PrepareAbort);
        world.write_markers();
        let late = world.end(producer, true, version);
        let expected =
            if version == KEEPS { ErrorCode::ProducerFenced } else { ErrorCode::InvalidTxnState };
        assert_eq!(late, Err(expected));
        assert_eq!(world.add(producer, version), ErrorCode::ProducerFenced);
    }
}

/// Goal: after a timeout, or an abort that its own InitProducerId has caused, a producer continues with a new epoch. It never gets
/// `EPOCH_MAX`.
#[test]
fn a_producer_continues_after_its_transaction_was_aborted() {
    for (version, times_out, is_last) in [
        (KEEPS, true, false),
        (KEEPS, false, false),
        (BUMPS, true, false),
        (BUMPS, false, false),
        (KEEPS, true, true),
    ] {
        let mut world = TransactionWorld::new();
        let mut producer = world.init(None).unwrap();
        if is_last {
            (world, producer) = with_last_epoch();
        }
        assert_eq!(world.add(producer, version), ErrorCode::None);
        match times_out {
            true => world.advance(2 * i64::from(TIMEOUT_MS)),
            false => assert_eq!(world.init(Some(producer)), Err(ErrorCode::ConcurrentTransactions)),
        }
        world.write_markers();
        if version == BUMPS {
            world.restart();
        }
        let continued = world.init(Some(producer)).unwrap();
        let new_id = TransactionalProducer { id: producer.id + 1, epoch: 0 };
        assert_eq!(continued, if is_last { new_id } else { next(producer) });
        assert_eq!(world.init(Some(producer)), Ok(continued), "the answer was lost");
        assert_eq!(world.add(continued, version), ErrorCode::None);
    }
}

/// Goal: an abort that cannot be written does not block other aborts, and is retried.
#[test]
fn an_abort_that_fails_holds_up_no_other() {
    let mut world = TransactionWorld::new();
    for (producer_id, id) in (1..).zip(["a", "b", "c"].map(Str::from)) {
        let token = RequestToken(0);
        let producer = TransactionalProducer { id: producer_id, epoch: 0 };
        world.run(TransactionCommand::InitProducerId {
            token,
            id: id.clone(),
            timeout_ms: TIMEOUT_MS,
            current: None,
            fresh_producer_id: Some(producer_id),
        });
        let partitions = TransactionPartitions::from([(Str::from("topic"), vec![0])]);
        world.run(TransactionCommand::AddPartitions {
            token,
            id,
            producer,
            partitions,
            client_version: KEEPS,
        });
    }
    let aborted = |world: &TransactionWorld| {
        world.due.iter().map(|due| due.id.to_string()).collect::<Vec<_>>()
    };
    world.rejected_key = Some(world.log[2].key.clone());
    world.advance(2 * i64::from(TIMEOUT_MS));
    assert_eq!(aborted(&world), ["c", "a"]);
    world.rejected_key = None;
    world.advance(10_000);
    assert_eq!(aborted(&world), ["c", "a", "b"]);
}

/// Goal: a wall clock that was ahead when the transaction began does not keep it open, and one that jumps does not end
/// it early.
#[test]
fn a_timeout_does_not_depend_on_the_wall_clock() {
    const HOUR_MS: i64 = 3_600_000;
    let mut world = TransactionWorld::new();
    let producer = world.init(None).unwrap();
    for jump_ms in [-HOUR_MS, HOUR_MS] {
        let producer = if jump_ms < 0 { producer } else { world.init(None).unwrap() };
        assert_eq!(world.add(producer, KEEPS), ErrorCode::None);
        world.advance(i64::from(TIMEOUT_MS) / 2);
        world.now.wall_ms += jump_ms;
        world.advance(i64::from(TIMEOUT_MS) / 4);
        assert_eq!(world.known().state, TransactionState::Ongoing, "{jump_ms}");
        world.advance(i64::from(TIMEOUT_MS));
        assert_eq!(world.known().state, TransactionState::PrepareAbort, "{jump_ms}");
        world.write_markers();
    }
}

/// Goal: a decided transaction is completed by the next coordinator, whatever the last one has done.
#[test]
fn the_next_coordinator_repeats_the_markers() {
    let mut world = TransactionWorld::new();
    let producer = world.init(None).unwrap();
    assert_eq!(world.add(producer, KEEPS), ErrorCode::None);
    assert_eq!(world.end(producer, true, KEEPS), Ok(producer));
    let due = world.due.clone();
    world.restart();
    assert_eq!(world.due, due);
    world.write_markers();
    assert_eq!(world.known().state, TransactionState::CompleteCommit);
    world.restart();
    assert_eq!(world.due, []);
    assert_eq!(world.end(producer, true, KEEPS), Ok(producer));
}

/// Goal: an id that nobody uses is forgotten. Its old producer then gets a final error (KAFKA-18019).
#[test]
fn an_unused_id_expires() {
    let mut world = TransactionWorld::new();
    let producer = world.init(None).unwrap();
    world.advance(6 * 24 * 3_600_000);
    assert_eq!(world.shard.transactions().len(), 1);
    // A wall clock that is days ahead for a moment changes nothing.
    world.now.wall_ms += 10 * 24 * 3_600_000;
    world.advance(3_600_000);
    world.now.wall_ms -= 10 * 24 * 3_600_000;
    assert_eq!(world.shard.transactions().len(), 1);
    world.advance(2 * 24 * 3_600_000);
    assert_eq!(world.shard.transactions().len(), 0);
    assert_eq!(world.add(producer, KEEPS), ErrorCode::InvalidProducerIdMapping);
    assert!(world.init(None).unwrap().id != producer.id);
    world.restart();
}

/// Goal: the records are those of Kafka 4.4 (`kafka-dump-log --transaction-log-decoder`).
#[test]
fn records_are_versioned_like_kafkas() {
    let mut world = TransactionWorld::new();
    let producer = world.init(None).unwrap();
    assert_eq!(world.log[0].key[..], [0, 0, 0, 1, b't']);
    assert_eq!(world.log[0].value.as_ref().unwrap()[..2], [0, 0]);
    assert_eq!(world.add(producer, BUMPS), ErrorCode::None);
    assert_eq!(world.log[1].value.as_ref().unwrap()[..2], [0, 1]);
}

/// Goal: whichever records are missing at the end of the log, no producer gets an epoch of the old producer id. That
/// also holds if the next coordinator only finishes the last transaction.
#[test]
fn no_epoch_is_given_twice_after_missing_records() {
    for (version, kept) in [KEEPS, BUMPS].into_iter().flat_map(|v| (1..=4).map(move |k| (v, k))) {
        let mut world = TransactionWorld::new();
        let first = world.init(None).unwrap();
        assert_eq!(world.add(first, version), ErrorCode::None);
        let marker = world.end(first, true, version).unwrap();
        world.write_markers();
        world.log.truncate(kept);
        world.reload();
        world.shard.skip_missing();
        assert!(world.due.iter().all(|due| due.producer == marker && due.commit));
        world.advance(2 * i64::from(TIMEOUT_MS));
        world.advance(2 * i64::from(TIMEOUT_MS));
        world.write_markers();
        if world.log.len() > kept {
            world.reload();
        }
        assert_eq!(world.add(marker, version), ErrorCode::ProducerFenced, "{version} {kept}");
        assert_ne!(world.init(None).unwrap().id, first.id, "{version} {kept}");
    }
}

/// Goal: if records were lost after a PrepareCommit, its markers are not written again. They could commit the next transaction,
/// which has the same epoch in the older protocol.
#[test]
fn no_commit_is_repeated_in_the_same_epoch_after_missing_records() {
    for (version, is_repeated) in [(KEEPS, false), (BUMPS, true)] {
        let mut world = TransactionWorld::new();
        let first = world.init(None).unwrap();
        assert_eq!(world.add(first, version), ErrorCode::None);
        world.end(first, true, version).unwrap();
        world.shard.skip_missing();
        let due = world.shard.begin(&mut world.soft, world.now).effects;
        assert_eq!(
            due.iter().map(|due| !due.partitions.is_empty()).collect::<Vec<_>>(),
            [is_repeated]
        );
    }
}

#[test]
fn a_duration_selects_transactions_in_every_state() {
    let is_listed = |world: &TransactionWorld, limit_ms| {
        let selection =
            TransactionSelection { older_than_ms: Some(limit_ms), ..Default::default() };
        selection.includes(ID, world.known(), world.now.wall_ms)
    };
    let mut world = TransactionWorld::new();
    let producer = world.init(None).unwrap();
    assert!(is_listed(&world, 3_600_000), "no transaction has begun");
    world.add(producer, KEEPS);
    world.advance(1_000);
    let check = |world: &TransactionWorld, state| {
        let found = (world.known().state, is_listed(world, 999), is_listed(world, 1_000));
        assert_eq!(found, (state, true, false));
    };
    check(&world, TransactionState::Ongoing);
    world.end(producer, true, KEEPS).unwrap();
    check(&world, TransactionState::PrepareCommit);
    world.write_markers();
    check(&world, TransactionState::CompleteCommit);
}

#[test]
fn a_topic_without_partitions_is_not_stored() {
    let mut world = TransactionWorld::new();
    let producer = world.init(None).unwrap();
    world.add(producer, KEEPS);
    let before = world.log.clone();
    world.run(TransactionCommand::AddPartitions {
        token: RequestToken(0),
        id: Str::from(ID),
        producer,
        partitions: TransactionPartitions::from([(Str::from("unknown"), Vec::new())]),
        client_version: KEEPS,
    });
    assert_eq!(world.log, before);
}
