//! A reader that keeps all records, and goes back after a divergence.

use std::collections::BTreeMap;

use ottla_cursor::{
    CursorEvent, CursorOptions, CursorStep, Divergence, FetchedBatch, FetchedBatches, Fingerprint,
    LeaderView, LogPosition, PartitionCursor,
};
use ottla_protocol::records::records;

use crate::log::ModelLog;

pub(crate) struct ModelReader {
    pub(crate) cursor: PartitionCursor,
    pub(crate) fingerprints: Fingerprints,
    /// The id of the committed record at each offset.
    pub(crate) records: BTreeMap<i64, i64>,
    pub(crate) divergences: Vec<Divergence>,
    pub(crate) unproven: Vec<(i64, bool)>,
    pub(crate) now_ms: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fingerprints {
    None,
    OfRecords,
    OfBatches,
}

impl Fingerprints {
    pub(crate) fn of_seed(seed: u64) -> Fingerprints {
        [Fingerprints::None, Fingerprints::OfRecords, Fingerprints::OfBatches][seed as usize % 3]
    }
}

impl ModelReader {
    pub(crate) fn new(options: CursorOptions) -> ModelReader {
        ModelReader {
            cursor: PartitionCursor::new(LogPosition::at(0), options),
            fingerprints: Fingerprints::None,
            records: BTreeMap::new(),
            divergences: Vec::new(),
            unproven: Vec::new(),
            now_ms: 0,
        }
    }

    /// Sends one request, which takes a second. Returns whether the reader has reached the end of the log.
    pub(crate) fn step(&mut self, log: &ModelLog, batches: usize) -> bool {
        self.now_ms += 1000;
        let leader =
            LeaderView { epoch: log.leader_epoch, may_be_deposed: true, now_ms: self.now_ms };
        let offset = self.cursor.position().offset;
        let event = match self.cursor.next_step(leader.epoch) {
            CursorStep::Fetch(point) => {
                self.cursor.accept(point, &log.fetch(point, batches), leader)
            }
            CursorStep::FindBounds => self.cursor.accept_bounds(log.start..log.end, leader),
            CursorStep::FindTime(timestamp) => {
                self.cursor.accept_time(log.find_time(timestamp));
                CursorEvent::Checking
            }
        };
        assert_eq!(self.cursor.position().offset, offset);
        match event {
            CursorEvent::Batches(batches) => {
                self.take(batches);
                return self.cursor.position().offset == log.end;
            }
            CursorEvent::Gap(gap) => {
                assert_eq!(gap, offset..log.start);
                self.cursor.move_to(gap.end);
            }
            CursorEvent::Divergence(divergence) => {
                let common = match divergence {
                    Divergence::From(common) => common,
                    Divergence::OtherRecord(_) => log.start,
                };
                assert!(common < offset && self.cursor.is_doubted());
                self.records.split_off(&common);
                self.divergences.push(divergence);
                self.cursor.move_to(common);
            }
            CursorEvent::Unproven { from, is_shorter } => {
                assert!(
                    !log.batches.iter().any(|batch| batch.last >= from && batch.first < offset)
                );
                self.unproven.push((from, is_shorter));
            }
            CursorEvent::Checking | CursorEvent::Doubt => {}
            other => panic!("{other:?}"),
        }
        false
    }

    pub(crate) fn catch_up(&mut self, log: &ModelLog) {
        assert!(
            (0..200).any(|_| self.step(log, 1000)),
            "no progress: {:?} in {log:?}",
            self.cursor
        );
    }

    fn take(&mut self, batches: FetchedBatches) {
        for batch in batches {
            let FetchedBatch::Batch { header, bytes, is_committed } = batch.unwrap() else {
                panic!("the model has no old messages")
            };
            let mut position = *self.cursor.position();
            for record in records(&header, &bytes, 1 << 20).unwrap().map(Result::unwrap) {
                if record.offset < position.offset {
                    continue;
                }
                if is_committed {
                    assert_eq!(self.records.insert(record.offset, record.timestamp), None);
                }
                if self.fingerprints == Fingerprints::OfRecords {
                    position.last_record =
                        Some((record.offset, Fingerprint::Record(record.fingerprint())));
                }
            }
            if self.fingerprints == Fingerprints::OfBatches
                && header.next_offset() > position.offset
            {
                let fingerprint = Fingerprint::Batch {
                    leader_epoch: header.partition_leader_epoch,
                    crc: header.crc,
                };
                position.last_record = Some((header.last_offset(), fingerprint));
            }
            self.cursor.advance_to(position);
            self.cursor.advance(&header, header.next_offset());
        }
    }
}
