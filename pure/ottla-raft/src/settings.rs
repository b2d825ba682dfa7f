//! Settings of the quorum. Names and defaults are those of Kafka's `controller.quorum.*` keys.

use ottla_config::BrokerConfig;

/// Size limit for a decompressed batch. Kafka's largest batch of metadata has 8 MiB.
pub const BATCH_BYTES_MAX: usize = 64 << 20;
/// Longest wait for records that a fetch asks the leader for. Kafka's followers use the same.
const FETCH_WAIT_MAX_MS: i64 = 500;

/// The timeouts and size limits of the quorum. Times are in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QuorumSettings {
    /// Time that an election may take. A random part of up to the same length is added.
    pub election_timeout_ms: i64,
    /// A voter that could not fetch for this long starts an election; a random part of up to a quarter is
    /// subtracted. A leader resigns if no majority has fetched for one and a half times as long
    /// (check-quorum).
    pub fetch_timeout_ms: i64,
    /// Longest time a voter waits to start an election after the leader has resigned.
    pub election_backoff_max_ms: i64,
    /// A request without a response for this long has failed.
    pub request_timeout_ms: i64,
    /// Pause before the next request to a peer that failed.
    pub retry_backoff_ms: i64,
    /// Longest time that the leader delays an empty response to a fetch.
    pub fetch_max_wait_ms: i64,
    /// Limit of the records in one response, in bytes.
    pub fetch_max_bytes: i32,
    /// Limit of a piece of a snapshot, in bytes.
    pub snapshot_max_bytes: i32,
}

impl Default for QuorumSettings {
    fn default() -> Self {
        Self {
            election_timeout_ms: 1_000,
            fetch_timeout_ms: 2_000,
            election_backoff_max_ms: 1_000,
            request_timeout_ms: 2_000,
            retry_backoff_ms: 20,
            fetch_max_wait_ms: FETCH_WAIT_MAX_MS,
            fetch_max_bytes: 1024 * 1024,
            snapshot_max_bytes: 1024 * 1024,
        }
    }
}

impl QuorumSettings {
    pub fn of(config: &BrokerConfig) -> Self {
        let quorum = &config.quorum;
        let ms = |value: i32| i64::from(value.max(1));
        Self {
            election_timeout_ms: ms(quorum.election_timeout_ms),
            fetch_timeout_ms: ms(quorum.fetch_timeout_ms),
            election_backoff_max_ms: ms(quorum.election_backoff_max_ms),
            request_timeout_ms: ms(quorum.request_timeout_ms),
            retry_backoff_ms: ms(quorum.retry_backoff_ms),
            fetch_max_wait_ms: FETCH_WAIT_MAX_MS,
            fetch_max_bytes: quorum.fetch_max_bytes,
            snapshot_max_bytes: quorum.fetch_snapshot_max_bytes,
        }
    }

    /// A leader resigns if no majority has fetched for this long (KIP-595).
    pub(crate) fn check_quorum_ms(&self) -> i64 {
        self.fetch_timeout_ms + self.fetch_timeout_ms / 2
    }

    /// Interval at which a leader announces itself to voters that do not fetch.
    pub(crate) fn begin_quorum_ms(&self) -> i64 {
        (self.fetch_timeout_ms / 2).max(1)
    }
}
