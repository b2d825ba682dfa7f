//! A pin is a small object that keeps one restore point from expiring: because later restore points lack some of its records, or
//! because a restore is reading it.

use std::fmt;

use bytes::Bytes;
use ottla_protocol::{Str, Uuid};
use ottla_trees::IndirectSort;

use crate::codec::{FieldReader, FieldWriter, Readable, check_format};
use crate::names::{PINS, is_coordinators};

/// The name of a pin, with the number of its restore point.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PointPin {
    /// The object has a [`RecordLoss`]. It stays until a person accepts the loss.
    Loss(u64),
    /// The object is empty. The id stands for the restore's target, because several machines may restore one restore point.
    Restore { point: u64, id: u64 },
}

/// Says that the cluster has lost records, which neither retention nor a deletion explains.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordLoss {
    /// The last restore point that has the records.
    pub point: u64,
    /// The topics that have lost records. Empty if the pin is damaged, and then any topic may be affected.
    pub topics: Vec<(Str, Uuid)>,
}

impl PointPin {
    pub fn parse(name: &str) -> Option<PointPin> {
        let (number, kind) = name.rsplit('/').next()?.split_once('.')?;
        let point = number.parse().ok()?;
        let pin = match kind.strip_prefix("restore-") {
            Some(id) => PointPin::Restore { point, id: u64::from_str_radix(id, 16).ok()? },
            None => PointPin::Loss(point),
        };
        (pin.name() == name).then_some(pin)
    }

    pub fn name(self) -> String {
        match self {
            PointPin::Loss(point) => format!("{PINS}/{point:012}.loss"),
            PointPin::Restore { point, id } => format!("{PINS}/{point:012}.restore-{id:016x}"),
        }
    }

    /// The restore point that a pin of this age keeps. A killed restore leaves its pin, so that it can be resumed for a day.
    pub fn kept_point(self, age_ms: i64) -> Option<u64> {
        match self {
            PointPin::Loss(point) => Some(point),
            PointPin::Restore { point, .. } => (age_ms < RESTORE_PIN_LIFE_MS).then_some(point),
        }
    }
}

impl RecordLoss {
    /// Whether restore point `number` lacks these records: of one topic, or with `None` of any.
    pub fn affects(&self, number: u64, topic_id: Option<Uuid>) -> bool {
        let has = |id| self.topics.is_empty() || self.topics.iter().any(|(_, own)| *own == id);
        self.point < number && topic_id.is_none_or(has)
    }

    pub fn encode(&self) -> Bytes {
        let mut out = FieldWriter(FORMAT.to_vec());
        out.list(&self.topics, |out, (name, id)| {
            out.bytes(name.as_bytes());
            out.id(*id);
        });
        out.checksum();
        out.0.into()
    }

    /// Never fails, because the name of the pin alone proves the loss.
    pub fn decode(point: u64, bytes: Bytes) -> RecordLoss {
        RecordLoss { point, topics: read_topics(bytes).unwrap_or_default() }
    }
}

impl fmt::Display for RecordLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut names = Vec::from_iter(self.topics.iter().map(|(name, _)| name.as_str()));
        names.indirect_sort_by_key(|name| (is_coordinators(name), *name));
        f.write_str("the cluster has lost records")?;
        for (at, name) in names.iter().take(NAMED_MAX).enumerate() {
            write!(f, "{} \"{name}\"", if at == 0 { " of" } else { "," })?;
        }
        if names.len() > NAMED_MAX {
            write!(f, " and {} more", names.len() - NAMED_MAX)?;
        }
        write!(f, ", and point {} is the last that has them", self.point)
    }
}

fn read_topics(bytes: Bytes) -> Readable<Vec<(Str, Uuid)>> {
    check_format(&bytes, FORMAT)?;
    let mut input = FieldReader::checked(bytes)?;
    input.take(FORMAT.len())?;
    input.list(|input| Ok((input.text()?, input.id()?)))
}

const FORMAT: &[u8; 6] = b"OTBL\0\x01";
const RESTORE_PIN_LIFE_MS: i64 = 24 * 3_600_000;
const NAMED_MAX: usize = 3;
