//! Keys of the log: directories, segments, retention and compaction.

use crate::check::{Check, at_least};
use crate::keys::reason::{
    CHECKPOINT, DIR_FAILURE, DUE_TIMES, GROWING_SEGMENTS, NO_DELETE_DELAY, ONE_MOVER, OWN_BUFFERS,
    RECOVERY,
};
use crate::keys::synonym::{FLUSH_INTERVAL, RETENTION, ROLL, ROLL_JITTER};

keys! {
    /// The log: directories, segments, retention and compaction.
    LogConfig in Broker for AllNodes;
    fields {
        /// The data directories, each best on its own disk: a disk that fails takes only its partitions offline. The
        /// first directory also has the metadata log.
        dirs: Vec<String> = "./ottla-data", Check::Any, "log.dirs", ReadOnly, High;
        /// The data directory, used if log.dirs is not set.
        dir: Vec<String> = "/tmp/kafka-logs", Check::Any, "log.dir", ReadOnly, High;
        /// The directory of the metadata log, if it is not the first of log.dirs. The node cannot run without it.
        metadata_dir: Option<String> = null, Check::Any, "metadata.log.dir", ReadOnly, High;
        /// `*` closes the node to new replicas, as `ottla cluster decommission` does. This version cannot close a
        /// single directory.
        cordoned_dirs: Vec<String> = "", Check::Any, "cordoned.log.dirs", PerBroker, Medium;
        /// How often the log looks for segments that retention allows to delete.
        retention_check_interval_ms: i64 = "300000", at_least(1),
            "log.retention.check.interval.ms", ReadOnly, Medium;
        /// How long the state of an idle producer is kept.
        producer_id_expiration_ms: i32 = "86400000", at_least(1), "producer.id.expiration.ms",
            ClusterWide, Low;
        /// How often the log looks for idle producers to forget.
        producer_check_interval_ms: i32 = "600000", at_least(1),
            "producer.id.expiration.check.interval.ms", ReadOnly, Low internal;
        /// Whether compaction runs. Kafka has deprecated turning it off.
        cleaner_enable: bool = "true", Check::Any, "log.cleaner.enable", ReadOnly, Medium;
        /// Number of logs that are compacted at the same time.
        cleaner_threads: i32 = "1", at_least(0), "log.cleaner.threads", ClusterWide, Medium;
        /// How long compaction sleeps when there is nothing to do.
        cleaner_backoff_ms: i64 = "15000", at_least(0), "log.cleaner.backoff.ms",
            ClusterWide, Medium;
        /// Memory that compaction may use for its maps of keys, but at most a quarter of `ottla.memory.budget`. A key takes 24 bytes.
        cleaner_dedupe_buffer_size: i64 = "134217728", Check::Any,
            "log.cleaner.dedupe.buffer.size", ClusterWide, Medium;
        /// How full compaction's map of keys may get.
        cleaner_io_buffer_load_factor: f64 = "0.9", Check::Any,
            "log.cleaner.io.buffer.load.factor", ClusterWide, Medium;
        /// Most bytes per second that compaction reads and writes.
        cleaner_io_max_bytes_per_second: f64 = "1.7976931348623157E308", Check::Any,
            "log.cleaner.io.max.bytes.per.second", ClusterWide, Medium;
    }
    shared {
        /// Size of a partition's local log once its segments are in remote storage.
        Long "log.local.retention.bytes" = "-2", at_least(-2), ClusterWide, Medium;
        /// Age of a partition's local segments once they are in remote storage.
        Long "log.local.retention.ms" = "-2", at_least(-2), ClusterWide, Medium;
        /// Distance from the log end, in bytes, at which a segment is copied to remote storage.
        Long "log.remote.copy.lag.bytes" = "-1", at_least(-1), ClusterWide, Medium;
        /// Age a segment must reach before it is copied to remote storage.
        Long "log.remote.copy.lag.ms" = "0", at_least(-1), ClusterWide, Medium;
        /// How long records are kept.
        Long "log.retention.ms" = null, Check::Any, ClusterWide, High, from RETENTION;
        /// How long records are kept, used if log.retention.ms is not set.
        Int "log.retention.minutes" = null, Check::Any, ReadOnly, High, from RETENTION;
        /// How long records are kept, used if neither milliseconds nor minutes are set.
        Int "log.retention.hours" = "168", Check::Any, ReadOnly, High, from RETENTION;
        /// Size a partition may reach before its oldest segments are deleted; -1 is no limit.
        Long "log.retention.bytes" = "-1", Check::Any, ClusterWide, High;
        /// Size a segment may reach before a new one is rolled.
        Int "log.segment.bytes" = "1073741824", at_least(1_048_576), ClusterWide, High;
        /// Age a segment may reach before a new one is rolled.
        Long "log.roll.ms" = null, Check::Any, ClusterWide, High, from ROLL;
        /// Age a segment may reach before a new one is rolled, used if log.roll.ms is not set.
        Int "log.roll.hours" = "168", at_least(1), ReadOnly, High, from ROLL;
        /// Largest random reduction of the age at which a segment is rolled.
        Long "log.roll.jitter.ms" = null, Check::Any, ClusterWide, High, from ROLL_JITTER;
        /// Largest random reduction of the age at which a segment is rolled, used if log.roll.jitter.ms is not set.
        Int "log.roll.jitter.hours" = "0", at_least(0), ReadOnly, High, from ROLL_JITTER;
        /// Bytes of records between two entries of the offset index.
        Int "log.index.interval.bytes" = "4096", at_least(0), ClusterWide, Medium;
        /// Largest size of an index file.
        Int "log.index.size.max.bytes" = "10485760", at_least(4), ClusterWide, Medium;
        /// Cleanup of old segments: delete, compact, or both.
        List "log.cleanup.policy" = "delete", Check::ListOf(&["compact", "delete"]),
            ClusterWide, Medium;
        /// How long a tombstone stays in a compacted topic.
        Long "log.cleaner.delete.retention.ms" = "86400000", at_least(0),
            ClusterWide, Medium;
        /// Age a record must reach before compaction may touch it.
        Long "log.cleaner.min.compaction.lag.ms" = "0", at_least(0),
            ClusterWide, Medium;
        /// Age at which compaction must have processed a record.
        Long "log.cleaner.max.compaction.lag.ms" = "9223372036854775807", at_least(1),
            ClusterWide, Medium;
        /// Share of a log that must be uncleaned before compaction starts.
        Double "log.cleaner.min.cleanable.ratio" = "0.5", Check::DoubleBetween(0.0, 1.0),
            ClusterWide, Medium;
        /// Whether a record's time is the producer's or the log's.
        String "log.message.timestamp.type" = "CreateTime",
            Check::OneOf(&["CreateTime", "LogAppendTime"]), ClusterWide, Medium;
        /// How far a record's time may lie in the past.
        Long "log.message.timestamp.before.max.ms" = "9223372036854775807", at_least(0),
            ClusterWide, Medium;
        /// How far a record's time may lie in the future.
        Long "log.message.timestamp.after.max.ms" = "3600000", at_least(0), ClusterWide, Medium;
        /// Records after which a partition is forced to disk. With ottla.flush=wal every
        /// acknowledged record is on disk already.
        Long "log.flush.interval.messages" = "9223372036854775807", at_least(1), ClusterWide, High;
        /// Time after which a partition is forced to disk. With ottla.flush=wal every
        /// acknowledged record is on disk already.
        Long "log.flush.interval.ms" = null, Check::Any, ClusterWide, High, from FLUSH_INTERVAL;
        /// How often Kafka looks for partitions to force to disk; the default of
        /// log.flush.interval.ms.
        Long "log.flush.scheduler.interval.ms" = "9223372036854775807", Check::Any,
            ReadOnly, High, from FLUSH_INTERVAL;
    }
    accepted {
        /// How long a deleted segment's file stays on the disk.
        Long "log.segment.delete.delay.ms" = "60000", at_least(0),
            ClusterWide, High => NO_DELETE_DELAY;
        /// Whether a new segment's file is allocated in full at once.
        Boolean "log.preallocate" = "false", Check::Any, ClusterWide, Medium => GROWING_SEGMENTS;
        /// Size of compaction's read and write buffers.
        Int "log.cleaner.io.buffer.size" = "524288", at_least(0),
            ClusterWide, Medium => OWN_BUFFERS;
        /// How often the recovery point is written.
        Int "log.flush.offset.checkpoint.interval.ms" = "60000", at_least(0),
            ReadOnly, High => CHECKPOINT;
        /// How often the log start offsets are written.
        Int "log.flush.start.offset.checkpoint.interval.ms" = "60000", at_least(0),
            ReadOnly, High => CHECKPOINT;
        /// Delay of the log's background tasks after a start.
        Long "log.initial.task.delay.ms" = "30000", at_least(0),
            ReadOnly, Low internal => DUE_TIMES;
        /// How long a broker with a failed directory waits until the controller knows about it.
        Long "log.dir.failure.timeout.ms" = "30000", at_least(1), ReadOnly, Low => DIR_FAILURE;
        /// Threads that load logs at start and flush them at stop.
        Int "num.recovery.threads.per.data.dir" = "2", at_least(1), ClusterWide, High => RECOVERY;
        /// Threads that move replicas between directories.
        Int "num.replica.alter.log.dirs.threads" = null, Check::Any, ReadOnly, High => ONE_MOVER;
    }
}
