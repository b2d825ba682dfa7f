//! The calls that the backup tool makes to a broker (ADR 56). They are sent in a tagged field of DescribeCluster, which Apache
//! Kafka ignores, and need CLUSTER_ACTION.
//!
//! A restore point is one state of the cluster in a backup. A writer is a backup process, which adds restore points to the object
//! store at a URL and reports its state to the brokers.

use std::time::Duration;

use bytes::Bytes;
use ottla_protocol::private_fields::BackupBytes;
use ottla_protocol::{DecodeError, Decoder, Encoder, RawTaggedField, Str, Uuid};

/// The longest time for which a broker delays transaction commits for a backup.
pub const BACKUP_HOLD_MAX: Duration = Duration::from_secs(1);

/// How long health checks report that a store has lost objects. The next restore point does not bring lost ones back, so an
/// operator must have time to see the report.
pub const BACKUP_LOSS_SHOWN_FOR: Duration = Duration::from_secs(24 * 3600);

/// The start of the health note in which a node reports the age of the newest restore point.
pub const BACKUP_NOTE: &str = "the newest backup is ";

/// One call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BackupCall {
    /// Delays new transaction commits for this time, and responds once the commits in progress are decided. A time of zero ends the
    /// delay.
    Hold(Duration),
    /// Asks for the metadata records that describe no node and no partition. Each has its length (int32) in front.
    Settings,
    /// Reports the state of a backup. The response is the byte 0 if another backup process already writes to the URL, and otherwise
    /// a [`BackupStatus`]. Release 0.4.0 answers with the byte 1 instead.
    Report(BackupReport),
    /// Asks for the ids of the data directories of all registered brokers. Each has 16 bytes.
    Directories,
    /// Asks the scheduled backup process of a URL for a full restore point with a number above `after`. The request expires unless
    /// it is repeated. The response is a [`BackupStatus`].
    FullPoint { url: Str, after: u64 },
    /// Asks for the [`BrokerProcesses`].
    Processes,
    /// Asks for the lineage of the metadata log below this offset, in the form that the header of a snapshot has.
    Lineage(i64),
    /// Asks for the offset (int64) from which on the broker's replica of a compacted partition has all tombstones and transaction
    /// markers. The response is empty if the broker has no such replica.
    PurgedEnd { topic_id: Uuid, partition: i32 },
    /// Asks whether (int8) the broker's replica lacks records whose loss nobody has accepted. If it has lost none and the cleaner
    /// has worked on it since the broker's start, the offset that it has reached and the milliseconds since then follow
    /// (int64 each, since 0.7.0). The response is empty without a replica.
    HasGap { topic_id: Uuid, partition: i32 },
}

/// The registered processes of all brokers, in one broker's metadata.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BrokerProcesses {
    /// The offset of the next record in the metadata log.
    pub next_offset: i64,
    pub all: Vec<BrokerProcess>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BrokerProcess {
    pub incarnation_id: Uuid,
    /// The broker epoch: the offset of the process's registration in the metadata log.
    pub epoch: i64,
    pub is_fenced: bool,
}

/// The state of a backup, for health checks and metrics.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BackupReport {
    pub url: Str,
    /// Identifies a process that makes restore points on a schedule. 0 for a process that made a single restore point.
    pub writer: i64,
    /// The first broker has accepted this process as the URL's only writer, so the other brokers do not decide again.
    pub is_chosen: bool,
    /// The time between two restore points. Zero once the writer has stopped.
    pub every: Duration,
    /// The age of the newest restore point.
    pub age: Option<Duration>,
    /// The reason why the last attempt has failed, or empty. A process that makes a single restore point uses it only to report
    /// objects that the store has lost.
    pub fault: Str,
    /// The bytes that this writer has copied, and the number of its attempts that have failed.
    pub copied_bytes: u64,
    pub failures: u64,
}

/// A broker's knowledge of one backup.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BackupStatus {
    /// A scheduled backup process has reported recently.
    pub has_writer: bool,
    /// A writer has reported a restore point since the broker's start.
    pub has_point: bool,
    /// A command waits for a full restore point with a number above this.
    pub full_after: Option<u64>,
    /// This field and the next two come from the backup process's last report.
    pub copied_bytes: u64,
    pub failures: u64,
    pub fault: Str,
}

impl BackupStatus {
    pub fn encode(&self) -> Bytes {
        let mut out = Encoder::new();
        out.put_i8(1);
        out.put_bool(self.has_writer);
        out.put_bool(self.has_point);
        out.put_i64(self.full_after.map_or(-1, u64::cast_signed));
        out.put_i64(self.copied_bytes.cast_signed());
        out.put_i64(self.failures.cast_signed());
        put_text(&mut out, &self.fault);
        out.into_bytes()
    }

    /// Decodes a broker's response. Returns `None` for a response of release 0.4.0.
    pub fn decode(answer: Bytes) -> Option<BackupStatus> {
        let mut input = Decoder::new(answer);
        input.i8("is chosen").ok()?;
        Some(BackupStatus {
            has_writer: input.bool("has writer").ok()?,
            has_point: input.bool("has point").ok()?,
            full_after: u64::try_from(input.i64("full after").ok()?).ok(),
            copied_bytes: input.i64("copied bytes").ok()?.cast_unsigned(),
            failures: input.i64("failures").ok()?.cast_unsigned(),
            fault: input.string("fault", false).ok()?.detach(),
        })
    }
}

impl BrokerProcesses {
    pub fn encode(&self) -> Bytes {
        let mut out = Encoder::new();
        out.put_i64(self.next_offset);
        out.put_i64(self.all.len() as i64);
        for process in &self.all {
            out.put_slice(&process.incarnation_id.0);
            out.put_i64(process.epoch);
            out.put_bool(process.is_fenced);
        }
        out.into_bytes()
    }

    pub fn decode(answer: Bytes) -> Option<BrokerProcesses> {
        let mut input = Decoder::new(answer);
        let next_offset = input.i64("next offset").ok()?;
        let mut all = Vec::new();
        for _ in 0..input.i64("count").ok()? {
            all.push(BrokerProcess {
                incarnation_id: input.uuid("incarnation id").ok()?,
                epoch: input.i64("epoch").ok()?,
                is_fenced: input.bool("is fenced").ok()?,
            });
        }
        Some(BrokerProcesses { next_offset, all })
    }
}

impl BackupCall {
    pub fn field(&self) -> RawTaggedField {
        let mut out = Encoder::new();
        let ms = |time: &Duration| i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
        match self {
            BackupCall::Hold(time) => {
                out.put_i8(0);
                out.put_i64(ms(time));
            }
            BackupCall::Settings => out.put_i8(1),
            BackupCall::Report(report) => {
                out.put_i8(2);
                out.put_i64(report.writer);
                out.put_bool(report.is_chosen);
                out.put_i64(ms(&report.every));
                out.put_i64(report.age.as_ref().map_or(-1, ms));
                put_text(&mut out, &report.url);
                put_text(&mut out, &report.fault);
                out.put_i64(report.copied_bytes.cast_signed());
                out.put_i64(report.failures.cast_signed());
            }
            BackupCall::Directories => out.put_i8(3),
            BackupCall::Processes => out.put_i8(5),
            BackupCall::Lineage(end) => {
                out.put_i8(7);
                out.put_i64(*end);
            }
            BackupCall::PurgedEnd { topic_id, partition } => {
                out.put_i8(6);
                out.put_slice(&topic_id.0);
                out.put_i32(*partition);
            }
            BackupCall::HasGap { topic_id, partition } => {
                out.put_i8(8);
                out.put_slice(&topic_id.0);
                out.put_i32(*partition);
            }
            BackupCall::FullPoint { url, after } => {
                out.put_i8(4);
                put_text(&mut out, url);
                out.put_i64(after.cast_signed());
            }
        }
        Self::answer_field(out.into_bytes())
    }

    /// The call among the tagged fields of a request. `None` if it is missing, damaged or unknown.
    pub fn among(fields: &[RawTaggedField]) -> Option<BackupCall> {
        Self::read(&mut Decoder::new(Self::answer_among(fields)?)).ok()?
    }

    pub fn answer_field(data: Bytes) -> RawTaggedField {
        BackupBytes::field(data.into())
    }

    /// Finds the broker's reply among the tagged fields of a response. `None` if the broker does not know the call.
    pub fn answer_among(fields: &[RawTaggedField]) -> Option<Bytes> {
        BackupBytes::among(fields).map(Bytes::copy_from_slice)
    }

    fn read(input: &mut Decoder) -> Result<Option<BackupCall>, DecodeError> {
        let time = |input: &mut Decoder| {
            input.i64("time").map(|ms| u64::try_from(ms).ok().map(Duration::from_millis))
        };
        Ok(match input.i8("kind")? {
            0 => time(input)?.map(BackupCall::Hold),
            1 => Some(BackupCall::Settings),
            2 => Some(BackupCall::Report(BackupReport {
                writer: input.i64("writer")?,
                is_chosen: input.bool("is chosen")?,
                every: time(input)?.unwrap_or_default(),
                age: time(input)?,
                url: input.string("url", false)?.detach(),
                fault: input.string("fault", false)?.detach(),
                // A report from release 0.4.0 lacks these fields.
                copied_bytes: input.i64("copied bytes").unwrap_or(0).cast_unsigned(),
                failures: input.i64("failures").unwrap_or(0).cast_unsigned(),
            })),
            3 => Some(BackupCall::Directories),
            4 => Some(BackupCall::FullPoint {
                url: input.string("url", false)?.detach(),
                after: input.i64("after")?.cast_unsigned(),
            }),
            5 => Some(BackupCall::Processes),
            6 => Some(BackupCall::PurgedEnd {
                topic_id: input.uuid("topic id")?,
                partition: input.i32("partition")?,
            }),
            7 => Some(BackupCall::Lineage(input.i64("end")?)),
            8 => Some(BackupCall::HasGap {
                topic_id: input.uuid("topic id")?,
                partition: input.i32("partition")?,
            }),
            _ => None,
        })
    }
}

fn put_text(out: &mut Encoder, text: &str) {
    let text = &text[..text.floor_char_boundary(TEXT_BYTES_MAX)];
    out.put_i16(text.len() as i16);
    out.put_slice(text.as_bytes());
}

const TEXT_BYTES_MAX: usize = 1_000;
