//! Logs the batches that this node refuses because of a fault of their client. Many clients drop such records without a word, so
//! this line may be their only trace.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use ottla_env::MonoTime;
use ottla_protocol::ErrorCode;
use parking_lot::Mutex;

use crate::line_limit::LineLimit;
use crate::meters::shortened;

/// The least time between two lines about one topic, client and error. So one busy client cannot use up the node's limit.
const PAUSE: Duration = Duration::from_secs(10);
/// Limit for the lines of all clients together. Ten times as many may come at once.
const LINES_PER_SECOND: u16 = 5;
/// A topic, client and error is forgotten this long after its last line. Only a line adds an entry, so the limit for the lines is
/// also one for the table: it has at most 350 entries.
const REMEMBERED: Duration = Duration::from_secs(60);

pub(crate) struct RefusalLog {
    limit: LineLimit,
    logged: Mutex<BTreeMap<RefusalKey, LoggedRefusal>>,
}

/// A refused batch.
pub(crate) struct RefusedBatch<'a> {
    pub(crate) topic: &'a str,
    pub(crate) partition: i32,
    pub(crate) user: &'a str,
    pub(crate) client_id: &'a str,
    pub(crate) peer: SocketAddr,
    pub(crate) code: ErrorCode,
    /// Empty if the error code says it all.
    pub(crate) cause: &'a str,
}

/// Topic, user, client id and error code.
type RefusalKey = ([String; 3], i16);

struct LoggedRefusal {
    at: MonoTime,
    /// The batches that were refused since the line.
    batches: u64,
}

impl Default for RefusalLog {
    fn default() -> Self {
        Self { limit: LineLimit::new(LINES_PER_SECOND), logged: Mutex::default() }
    }
}

impl RefusalLog {
    pub(crate) fn add(&self, now: MonoTime, refused: &RefusedBatch<'_>) {
        let Some((batches, left_out)) = self.admit(now, refused) else { return };
        tracing::warn!(
            topic = shortened(refused.topic),
            partition = refused.partition,
            client_id = shortened(refused.client_id),
            user = shortened(refused.user),
            peer = %refused.peer,
            error = refused.code.name(),
            cause = (!refused.cause.is_empty()).then(|| shortened(refused.cause)),
            batches,
            lines_left_out = (left_out > 0).then_some(left_out),
            "refused the records of a client"
        );
    }

    /// If a line is due, returns the number of batches that it stands for, and the number of lines that the node's limit has
    /// suppressed before it.
    fn admit(&self, now: MonoTime, refused: &RefusedBatch<'_>) -> Option<(u64, u64)> {
        if !is_clients_fault(refused.code) {
            return None;
        }
        let names = [refused.topic, refused.user, refused.client_id];
        let key = (names.map(|name| shortened(name).to_owned()), refused.code.code());
        let mut logged = self.logged.lock();
        let mut batches = 1;
        if let Some(known) = logged.get_mut(&key) {
            known.batches += 1;
            batches = known.batches;
            if now < known.at + PAUSE {
                return None;
            }
        }
        let left_out = self.limit.pass(now)?;
        logged.retain(|_, known| now < known.at + REMEMBERED);
        logged.insert(key, LoggedRefusal { at: now, batches: 0 });
        Some((batches, left_out))
    }
}

/// Retriable errors are routine: they follow from a new leader, a missing replica or a full disk. The exceptions are those that a
/// retry of the same batch rarely fixes.
fn is_clients_fault(code: ErrorCode) -> bool {
    !code.is_retriable()
        || matches!(
            code,
            ErrorCode::CorruptMessage
                | ErrorCode::UnknownTopicOrPartition
                | ErrorCode::UnknownTopicId
        )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admit(log: &RefusalLog, millis: u64, client_id: &str, code: ErrorCode) -> Option<u64> {
        let peer = ([127, 0, 0, 1], 1).into();
        let refused =
            RefusedBatch { topic: "t", partition: 0, user: "u", client_id, peer, code, cause: "" };
        log.admit(MonoTime::default() + Duration::from_millis(millis), &refused)
            .map(|(batches, _)| batches)
    }

    #[test]
    fn a_busy_client_gets_a_line_in_each_pause_and_hides_no_other() {
        let log = RefusalLog::default();
        let lines =
            (0..25_000).filter_map(|millis| admit(&log, millis, "busy", ErrorCode::InvalidRecord));
        assert_eq!(Vec::from_iter(lines), [1, 10_000, 10_000]);
        let codes = [
            ErrorCode::CorruptMessage,
            ErrorCode::NotLeaderOrFollower,
            ErrorCode::NotEnoughReplicas,
        ];
        assert_eq!(codes.map(|code| admit(&log, 25_000, "busy", code)), [Some(1), None, None]);
        assert_eq!(admit(&log, 25_000, "other", ErrorCode::InvalidRecord), Some(1));
    }

    #[test]
    fn invented_client_ids_take_bounded_lines_and_memory() {
        let log = RefusalLog::default();
        let ids = (0..200_000).step_by(10);
        let lines =
            ids.filter_map(|id| admit(&log, id, &id.to_string(), ErrorCode::InvalidRecord)).count();
        assert!((1000..1060).contains(&lines), "{lines}");
        assert!(log.logged.lock().len() <= 350);
    }
}
