//! The time for which a broker's producers and consumers have waited, by cause (ADR 52). A broker sends it in a tagged
//! field of DescribeLogDirs if the request has that field. Brokers and clients share these definitions.

use std::collections::BTreeMap;

use ottla_protocol::RawTaggedField;
use ottla_protocol::private_fields::{WaitCount, WaitCounts};

/// The requests that wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum WaitSide {
    Produce,
    /// Of consumers. The time until a partition gets records is no wait.
    Fetch,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum WaitCause {
    /// The handler's own work.
    Processor,
    Quota,
    Memory,
    Disk,
    /// The follower with this id, or with -1 one that is not known.
    Replica(i32),
    /// The client's socket does not take an answer.
    Socket,
    /// A consumer has had its answer, more records are there, and it does not ask for them.
    Consumer,
}

/// The counters of one broker at one moment. They only grow.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WaitReport {
    /// Microseconds on the broker's monotonic clock.
    pub clock_micros: u64,
    /// For each side: all requests, those that were timed, and the microseconds of work on those.
    pub requests: [[u64; 3]; 2],
    /// Microseconds, summed over all connections. Waits that go on count up to the report.
    pub waits: BTreeMap<(WaitSide, WaitCause), u64>,
}

impl WaitSide {
    pub const ALL: [WaitSide; 2] = [WaitSide::Produce, WaitSide::Fetch];
}

/// A later release may add to the end.
fn causes(node: i32) -> [WaitCause; 7] {
    use WaitCause::{Consumer, Disk, Memory, Processor, Quota, Replica, Socket};
    [Processor, Quota, Memory, Disk, Replica(node), Socket, Consumer]
}

impl WaitReport {
    /// The tagged field of the answer.
    pub fn field(&self) -> RawTaggedField {
        let waits = self.waits.iter().filter_map(|(&(side, cause), &micros)| {
            let node = if let WaitCause::Replica(id) = cause { id } else { -1 };
            let cause = causes(node).iter().position(|one| *one == cause)? as i8;
            Some(WaitCount { side: side as i8, cause, node, micros })
        });
        WaitCounts {
            clock_micros: self.clock_micros,
            requests: self.requests,
            waits: waits.collect(),
        }
        .field()
    }

    /// The report among the tagged fields of an answer. `None` if it is missing or damaged.
    pub fn among(fields: &[RawTaggedField]) -> Option<WaitReport> {
        let WaitCounts { clock_micros, requests, waits } = WaitCounts::among(fields)?;
        let waits = waits.into_iter().filter_map(|wait| {
            let side = *WaitSide::ALL.get(usize::try_from(wait.side).ok()?)?;
            let cause = *causes(wait.node).get(usize::try_from(wait.cause).ok()?)?;
            Some(((side, cause), wait.micros))
        });
        Some(WaitReport { clock_micros, requests, waits: waits.collect() })
    }
}
