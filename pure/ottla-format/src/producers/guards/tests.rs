//! Tests transaction verification for each event that may happen between asking the coordinator and the append.

use ottla_protocol::records::BatchHeader;

use super::*;

const PRODUCER: i64 = 7;
const TRANSACTIONAL: i16 = 1 << 4;
const CONTROL: i16 = 1 << 5;

fn batch(epoch: i16, attributes: i16) -> BatchHeader {
    BatchHeader {
        base_offset: 0,
        batch_length: 100,
        partition_leader_epoch: 0,
        magic: 2,
        crc: 0,
        attributes,
        last_offset_delta: 0,
        base_timestamp: 1000,
        max_timestamp: 1000,
        producer_id: PRODUCER,
        producer_epoch: epoch,
        base_sequence: 0,
        records_count: 1,
    }
}

/// A partition's producers and guards, as the log keeps them.
#[derive(Default)]
struct GuardedLog {
    producers: Producers,
    guards: VerificationGuards,
}

impl GuardedLog {
    fn append(&mut self, epoch: i16) {
        self.producers.apply(&batch(epoch, TRANSACTIONAL), None);
        self.guards.end(PRODUCER);
    }

    fn end(&mut self, epoch: i16) {
        let marker = EndMarker { commit: true, coordinator_epoch: 0 };
        self.producers.apply(&batch(epoch, TRANSACTIONAL | CONTROL), Some(marker));
        self.guards.end(PRODUCER);
    }

    fn check(&self, epoch: i16, guard: Option<VerificationGuard>) -> Result<(), ErrorCode> {
        let batch = batch(epoch, TRANSACTIONAL);
        let rule = TransactionRule::Open(guard);
        let checked = self.guards.check(&self.producers, &batch, None, rule);
        checked.map_err(|error| error.code)
    }
}

/// Goal: a transaction's first records need a verification guard that is still valid. If it is not, the producer retries.
#[test]
fn first_records_need_their_own_guard() {
    let mut log = GuardedLog::default();
    assert_eq!(log.check(0, None), Err(ErrorCode::InvalidTxnState));
    let guard = log.guards.begin(PRODUCER);
    assert_eq!(log.check(0, Some(guard)), Ok(()));

    // The marker of the last transaction arrives late.
    log.end(0);
    assert_eq!(log.check(0, Some(guard)), Err(ErrorCode::NotEnoughReplicas));

    // A new verification does not make the guard of an older one valid again (the ABA problem).
    let newer = log.guards.begin(PRODUCER);
    assert_eq!(log.check(0, Some(guard)), Err(ErrorCode::NotEnoughReplicas));
    assert_eq!(log.check(0, Some(newer)), Ok(()));

    // Another request has opened the transaction meanwhile.
    log.append(0);
    assert_eq!(log.check(0, Some(newer)), Ok(()));
    assert_eq!(log.check(0, None), Ok(()));
    log.end(0);
    assert_eq!(log.check(0, None), Err(ErrorCode::InvalidTxnState));
}

/// Goal: with transaction version 2, a marker that arrives twice does not end the next transaction (KAFKA-19999).
#[test]
fn a_repeated_marker_ends_nothing() {
    let mut log = GuardedLog::default();
    let marker = Some(EndMarker { commit: true, coordinator_epoch: 0 });
    let check = |log: &GuardedLog, epoch| {
        let batch = batch(epoch, TRANSACTIONAL | CONTROL);
        let checked =
            log.guards.check(&log.producers, &batch, marker, TransactionRule::NewerMarker);
        checked.map_err(|error| error.code)
    };
    log.append(0);
    assert_eq!(check(&log, 0), Err(ErrorCode::InvalidProducerEpoch));
    assert_eq!(check(&log, 1), Ok(()));
    log.end(1);
    assert_eq!(check(&log, 1), Ok(()), "the answer was lost, and nothing is open");
    log.append(1);
    assert_eq!(check(&log, 1), Err(ErrorCode::InvalidProducerEpoch));
    assert_eq!(check(&log, 2), Ok(()));
}
