//! Generates the history of a node before its files are damaged: appends, transactions, new leaders, deletions, cleaning, moves and
//! restarts.

use bytes::Bytes;
use ottla_log::{AppendError, LogConfig, RemovalReason, RunStage};
use ottla_protocol::records::control;

use super::*;

pub(super) struct History {
    pub(super) is_synced: bool,
    pub(super) is_exported: bool,
    pub(super) is_compacted: bool,
    /// Whether the test may require that all missing records are reported. It may not after an export, because Kafka's files do not
    /// list the segments. Nor may it with `flush=none`, where no WAL entry refers to the newest records.
    pub(super) is_judged: bool,
    pub(super) direct_append_bytes_min: usize,
    /// The disk after the last stop.
    pub(super) disk: SimDisk,
    /// The disk after an earlier stop.
    pub(super) backup: SimDisk,
    pub(super) logs: KnownLogs,
}

impl History {
    pub(super) fn new(seed: u64) -> History {
        let mut random = Random::new(!seed);
        let mut history = History {
            is_synced: random.below(6) > 0,
            is_exported: false,
            is_compacted: false,
            is_judged: false,
            direct_append_bytes_min: [1, 400, usize::MAX][random.below(3) as usize],
            disk: SimDisk::new(1),
            backup: SimDisk::new(1),
            logs: KnownLogs::new(),
        };
        let mut writer = Writer {
            is_compacted: random.below(4) == 0,
            is_replicated: random.below(3) == 0,
            incarnation: 1,
            epoch: 0,
            producers: 0,
            open: None,
            random,
        };
        for boot in 0..3 {
            let node = open(&history.disk, &history, seed * 3 + boot).unwrap();
            node.dirs.note_run(5, RunStage::Running);
            for _ in 0..writer.random.below(16) {
                writer.step(&node);
            }
            let known = |log: Log| {
                (log.id().clone(), KnownLog { end: log.offsets().log_end, batches: served(&log) })
            };
            history.logs = node.dirs.partitions().into_iter().map(known).collect();
            let is_killed = boot > 0 && writer.random.below(2) == 0;
            history.disk = node.stop(if is_killed { Stop::Killed } else { Stop::InOrder });
            if boot == 0 || boot == 1 && !is_killed {
                history.backup = history.disk.after(&LossPlan::kill());
            }
        }
        if writer.random.below(8) == 0 {
            put_back::export(&history.disk);
            history.disk = put_back::adopt(&history.disk).stop(Stop::InOrder);
            history.is_exported = true;
        }
        history.is_compacted = writer.is_compacted;
        history.is_judged = history.is_synced && !history.is_exported;
        history
    }
}

struct Writer {
    random: Random,
    is_compacted: bool,
    is_replicated: bool,
    incarnation: u8,
    epoch: i32,
    producers: i64,
    /// The producer with an open transaction.
    open: Option<i64>,
}

impl Writer {
    fn step(&mut self, node: &Node) {
        let policy = if self.is_compacted { compacted() } else { config() };
        let config = LogConfig { segment_bytes: 1 << 10, ..policy };
        let name = id("t", self.incarnation, 0);
        let log = node.dirs.create_partition(&name, config.clone()).unwrap();
        log.set_replicated(self.is_replicated).unwrap();
        let offsets = log.offsets();
        let within = offsets.local_log_start_offset.get()
            + self.below(offsets.log_end - offsets.local_log_start_offset.get() + 1).cast_signed();
        match self.below(48) {
            0..5 => self.transact(node, &log),
            5 | 6 => self.epoch += 1,
            7 | 8 => drop(log.delete_records_before(within.min(offsets.last_stable))),
            9 if self.open.is_none() && !self.is_compacted && self.producers == 0 => {
                log.truncate_to(within).unwrap();
                self.epoch += 1;
            }
            10..13 => node.sim.advance(Duration::from_secs(3)),
            13..17 if self.is_compacted => {
                node.sim.advance(Duration::from_secs(3));
                clean(&log, &CleaningLimits { map_bytes: 1 << 12, map_load: 0.9 });
                node.sim.advance(Duration::from_secs(self.below(3) * 2));
            }
            17 if self.below(2) == 0 => self.end_log(node, &name),
            18 if self.incarnation == 1 && log.dir_index().is_first() && self.below(2) == 0 => {
                // The future replica fetches with leader epoch 1, so it would reject later epochs.
                if log.epoch_of_last_record() <= Some(1)
                    || offsets.local_log_start_offset.get() == offsets.log_end
                {
                    put_back::move_by_copy(node);
                }
            }
            19 if node.dirs.copies().is_empty() => {
                let other = node.dirs.create_partition(&id("u", 1, 0), config).unwrap();
                self.write(node, &other, BatchOptions::default());
            }
            _ => self.write(node, &log, BatchOptions::default()),
        }
        for dir in node.dirs.iter() {
            node.sim.block_on(dir.commit());
            node.sim.block_on(dir.wait_durable(dir.staged())).unwrap();
        }
    }

    fn below(&mut self, end: i64) -> u64 {
        self.random.below(end.cast_unsigned())
    }

    fn write(&mut self, node: &Node, log: &Log, options: BatchOptions) {
        let value = vec![self.below(256) as u8; [240, 400][self.below(2) as usize]];
        let records = keyed(options, &[(self.below(4) as u8, Some(&value))]);
        append(node, log, records, BatchOrigin::Client, self.epoch);
    }

    fn transact(&mut self, node: &Node, log: &Log) {
        let of = |producer_id| BatchOptions {
            producer_id,
            producer_epoch: 0,
            ..BatchOptions::default()
        };
        if let Some(producer_id) = self.open.take() {
            let marker = control::end_transaction(of(producer_id), 5, self.below(2) == 0, 0);
            return append(node, log, marker.unwrap(), BatchOrigin::Coordinator, self.epoch);
        }
        self.producers += 1;
        self.open = Some(self.producers);
        let options = BatchOptions { transactional: true, base_sequence: 0, ..of(self.producers) };
        self.write(node, log, options);
    }

    fn end_log(&mut self, node: &Node, name: &TopicIdPartition) {
        match self.below(2) {
            0 => node.dirs.set_aside(name.topic_id, 0, AsideReason::NotAssigned).unwrap(),
            _ => node.dirs.delete_partition(name.topic_id, 0, RemovalReason::TopicDeleted).unwrap(),
        }
        self.incarnation += self.below(2) as u8;
        self.open = None;
    }
}

pub(super) fn append(node: &Node, log: &Log, batch: Bytes, origin: BatchOrigin, epoch: i32) {
    let dir = node.dirs.iter().find(|dir| dir.directory_id() == log.directory_id()).unwrap();
    let options = AppendOptions { origin, ..AppendOptions::client(epoch, 5) };
    let appended = loop {
        match log.append(batch.clone(), &options) {
            Err(AppendError::Busy) => node.sim.block_on(dir.wait_for_space()),
            appended => break appended.unwrap(),
        }
    };
    node.sim.block_on(dir.wait_durable(appended.lsn)).unwrap();
    log.advance_high_watermark(appended.last_offset + 1);
}
