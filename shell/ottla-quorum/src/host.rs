//! The interface through which the quorum's driver uses its node: connections to other controllers, and metrics.

use std::ops::Range;
use std::pin::Pin;

use ottla_client::{ClientOptions, Connection, Error};
use ottla_env::Env;

/// The node that runs a [`crate::RaftDriver`].
pub trait QuorumHost<E: Env>: Send + Sync {
    /// Connects to the controller listener at `address`, with the node's current certificates and login.
    fn connect<'a>(
        &'a self,
        env: &'a E,
        address: &'a str,
        options: &'a ClientOptions,
    ) -> OpeningLink<'a, E>;

    /// Counts an event for the metrics. The driver may hold its lock, so this must not call the driver.
    fn measure(&self, event: QuorumMeasure);
}

/// A connection that is being opened.
pub type OpeningLink<'a, E> =
    Pin<Box<dyn Future<Output = Result<Connection<E>, Error>> + Send + 'a>>;

/// An event that the metrics count or time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QuorumMeasure {
    /// This node has appended records: its own if it `leads`, or else fetched ones.
    Appended {
        offsets: Range<i64>,
        leads: bool,
    },
    Committed {
        high_watermark: i64,
    },
    LeaderChanged {
        has_leader: bool,
    },
    /// A request to another replica begins.
    Requested,
    /// A request to another replica has ended, with this many bytes sent and received.
    Exchanged {
        sent: usize,
        received: usize,
        is_answered: bool,
    },
}
