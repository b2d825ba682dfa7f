//! A model of a partition at its leader. It answers as Kafka does.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_cursor::FetchPoint;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::fetch_response::{AbortedTransaction, PartitionData};
use ottla_protocol::records::{BatchBuilder, BatchOptions, control};

#[derive(Debug, Clone, Default)]
pub(crate) struct ModelLog {
    pub(crate) batches: Vec<ModelBatch>,
    pub(crate) start: i64,
    pub(crate) end: i64,
    pub(crate) leader_epoch: i32,
    /// The leader's epoch cache: the first offset of each epoch.
    pub(crate) epochs: BTreeMap<i32, i64>,
}

#[derive(Debug, Clone)]
pub(crate) struct ModelBatch {
    pub(crate) first: i64,
    pub(crate) last: i64,
    pub(crate) epoch: i32,
    /// The offset and the id of each record that compaction has left. The id is also the record's value and timestamp.
    pub(crate) records: Vec<(i64, i64)>,
    pub(crate) kind: BatchKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BatchKind {
    Plain,
    /// Records of the transaction that the next batch ends, and whether that commits it.
    Transactional(bool),
    Marker(bool),
}

const PRODUCER: i64 = 7;

impl ModelLog {
    pub(crate) fn elect(&mut self, epoch: i32) {
        self.leader_epoch = epoch;
        self.epochs.retain(|_, start| *start < self.end);
        self.epochs.insert(epoch, self.end);
    }

    pub(crate) fn append(&mut self, ids: impl Iterator<Item = i64>, kind: BatchKind) {
        let records = Vec::from_iter((self.end..).zip(ids));
        let last = records.last().unwrap().0;
        self.batches.push(ModelBatch {
            first: self.end,
            last,
            epoch: self.leader_epoch,
            records,
            kind,
        });
        self.end = last + 1;
    }

    /// Keeps only the first batches, but never a transaction without its marker.
    pub(crate) fn truncate(&mut self, mut batches: usize) {
        if matches!(self.batches.get(batches), Some(ModelBatch { kind: BatchKind::Marker(_), .. }))
        {
            batches += 1;
        }
        if let Some(batch) = self.batches.get(batches) {
            self.end = batch.first.max(self.start);
            self.batches.truncate(batches);
        }
    }

    /// Replaces the leader by a new copy, which knows only the epochs of the batches that are left. With `begins_early`, an epoch begins
    /// at the end of the previous batch, and not at its own first batch.
    pub(crate) fn copy_to_new_leader(&mut self, epoch: i32, begins_early: bool) {
        self.epochs.clear();
        let mut end = self.start;
        for batch in &self.batches {
            self.epochs.entry(batch.epoch).or_insert(if begins_early {
                end.min(batch.first)
            } else {
                batch.first
            });
            end = batch.last + 1;
        }
        self.elect(epoch);
    }

    /// The offset and the id of each committed record.
    pub(crate) fn committed(&self) -> impl Iterator<Item = (i64, i64)> {
        let is_committed = |batch: &&ModelBatch| {
            matches!(batch.kind, BatchKind::Plain | BatchKind::Transactional(true))
        };
        let records =
            self.batches.iter().filter(is_committed).flat_map(|batch| batch.records.clone());
        records.filter(|(offset, _)| *offset >= self.start)
    }

    pub(crate) fn find_time(&self, timestamp: i64) -> i64 {
        let mut records = self.batches.iter().flat_map(|batch| &batch.records);
        records
            .find(|(offset, id)| *offset >= self.start && *id >= timestamp)
            .map_or(-1, |(offset, _)| *offset)
    }

    /// Answers with at most `count` batches, and the first bytes of the next.
    pub(crate) fn fetch(&self, point: FetchPoint, count: usize) -> PartitionData {
        let mut answer = PartitionData {
            high_watermark: self.end,
            last_stable_offset: self.end,
            log_start_offset: self.start,
            ..PartitionData::default()
        };
        let out_of_range =
            PartitionData { error_code: ErrorCode::OffsetOutOfRange.code(), ..Default::default() };
        if point.offset < self.start {
            return out_of_range;
        }
        if point.last_epoch >= 0 {
            let Some((epoch, end)) = self.end_of_epoch(point.last_epoch) else {
                return out_of_range;
            };
            if epoch < point.last_epoch || end < point.offset {
                answer.diverging_epoch.epoch = epoch;
                answer.diverging_epoch.end_offset = end;
                return answer;
            }
        }
        if point.offset > self.end {
            return out_of_range;
        }
        let mut later = self.batches.iter().filter(|batch| batch.last >= point.offset);
        let sent = Vec::from_iter(later.by_ref().take(count));
        let aborted = sent.iter().filter(|batch| batch.kind == BatchKind::Transactional(false));
        let aborted = aborted.map(|batch| AbortedTransaction {
            producer_id: PRODUCER,
            first_offset: batch.first,
            ..Default::default()
        });
        answer.aborted_transactions = Some(aborted.collect());
        let cut = later.next().map(|batch| batch.encode().slice(..20));
        answer.records = Some(
            Vec::from_iter(sent.iter().map(|batch| batch.encode()).chain(cut)).concat().into(),
        );
        answer
    }

    /// Kafka's `LeaderEpochFileCache.endOffsetFor`.
    fn end_of_epoch(&self, epoch: i32) -> Option<(i32, i64)> {
        if epoch == self.leader_epoch {
            return Some((epoch, self.end));
        }
        let (_, end) = self.epochs.range(epoch + 1..).next()?;
        Some((self.epochs.range(..=epoch).next_back().map_or(epoch, |(known, _)| *known), *end))
    }
}

impl ModelBatch {
    fn encode(&self) -> Bytes {
        let mut options = BatchOptions {
            base_offset: self.first,
            leader_epoch: self.epoch,
            ..Default::default()
        };
        if self.kind != BatchKind::Plain {
            options = BatchOptions {
                transactional: true,
                producer_id: PRODUCER,
                producer_epoch: 0,
                ..options
            };
        }
        options.control = matches!(self.kind, BatchKind::Marker(_));
        let mut builder = BatchBuilder::new(options);
        for (offset, id) in &self.records {
            let (key, value) = match self.kind {
                BatchKind::Marker(true) => {
                    control::ControlRecord::Commit(Default::default()).encode().unwrap()
                }
                BatchKind::Marker(false) => {
                    control::ControlRecord::Abort(Default::default()).encode().unwrap()
                }
                _ => (Bytes::new(), Bytes::from(id.to_string())),
            };
            builder.push_at(*offset, *id, Some(&key), Some(&value), std::iter::empty());
        }
        builder.keep_last_offset(self.last);
        builder.build()
    }
}
