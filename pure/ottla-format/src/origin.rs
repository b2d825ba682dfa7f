//! Where a batch comes from, like Kafka's `AppendOrigin`.

use ottla_plant::{Plant, planted};

/// The sender of the batches. It decides which checks they need.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BatchOrigin {
    /// A client, in a produce request.
    Client,
    /// A coordinator of this broker. It may write control batches, and its bytes are trusted.
    Coordinator,
    /// The log of a leader. Offsets and timestamps stay as they are.
    Replica,
}

impl BatchOrigin {
    /// Whether the CRCs of its batches are not checked.
    pub fn is_trusted(self) -> bool {
        self == BatchOrigin::Coordinator
            || self == BatchOrigin::Replica && planted(Plant::CorruptBatchFollowed)
    }
}
