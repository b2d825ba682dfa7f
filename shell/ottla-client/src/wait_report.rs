//! How long produce and fetch requests have waited in a broker, by cause (ADR 52). A broker sends it in a tagged field of
//! DescribeLogDirs if the request has that field. Brokers and clients share these definitions.

use std::collections::BTreeMap;

use ottla_protocol::RawTaggedField;
use ottla_protocol::private_fields::{WaitCount, WaitCounts};
use ottla_trees::CollectTree;

/// The kind of request that waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum WaitSide {
    Produce,
    /// Fetches of consumers. Time spent waiting for new records does not count.
    Fetch,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum WaitCause {
    /// The handler's own work.
    Processor,
    Quota,
    Memory,
    Disk,
    /// Waiting for the follower with this id, or with -1 for an unknown follower.
    Replica(i32),
    /// The client does not read the response from its socket fast enough.
    Socket,
    /// The consumer has received its response and more records are available, but it has not fetched again.
    Consumer,
    /// The leader slows producers so that the follower with this id can catch up.
    CatchUp(i32),
}

impl WaitCause {
    /// The follower for which the request waits.
    pub fn follower(self) -> Option<i32> {
        match self {
            WaitCause::Replica(id) | WaitCause::CatchUp(id) => Some(id),
            _ => None,
        }
    }
}

/// The counters of one broker at one moment. They only grow.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WaitReport {
    /// Microseconds on the broker's monotonic clock.
    pub clock_micros: u64,
    /// For produce and for fetch: the number of requests, the number of those that were timed, and the microseconds of work on the
    /// timed ones.
    pub requests: [[u64; 3]; 2],
    /// Microseconds, summed over all connections. A wait in progress counts up to the time of the report.
    pub waits: BTreeMap<(WaitSide, WaitCause), u64>,
}

impl WaitSide {
    pub const ALL: [WaitSide; 2] = [WaitSide::Produce, WaitSide::Fetch];
}

/// The causes in the order of their wire codes. A later release may append new ones.
fn causes(node: i32) -> [WaitCause; 8] {
    use WaitCause::{CatchUp, Consumer, Disk, Memory, Processor, Quota, Replica, Socket};
    [Processor, Quota, Memory, Disk, Replica(node), Socket, Consumer, CatchUp(node)]
}

impl WaitReport {
    /// The tagged field of the response.
    pub fn field(&self) -> RawTaggedField {
        let waits = self.waits.iter().filter_map(|(&(side, cause), &micros)| {
            let node = cause.follower().unwrap_or(-1);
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

    /// The report among the tagged fields of a response. `None` if it is missing or damaged.
    pub fn among(fields: &[RawTaggedField]) -> Option<WaitReport> {
        let WaitCounts { clock_micros, requests, waits } = WaitCounts::among(fields)?;
        let waits = waits.into_iter().filter_map(|wait| {
            let side = *WaitSide::ALL.get(usize::try_from(wait.side).ok()?)?;
            let cause = *causes(wait.node).get(usize::try_from(wait.cause).ok()?)?;
            Some(((side, cause), wait.micros))
        });
        Some(WaitReport { clock_micros, requests, waits: waits.collect_map() })
    }
}
