//! Decides whether a leader may acknowledge records that its followers do not have yet (acks=1), and reports it if such records
//! are lost.
//!
//! Between an append and its response lie a sync and the connection's next turn, and the leadership may end meanwhile. So it is
//! checked again for the response. Otherwise a broker would acknowledge records although it knows that it must truncate them. Only
//! what the controller has said counts. Its silence does not, so acks=1 goes on while the controllers are away.

use std::sync::atomic::Ordering;

use ottla_env::Env;
use ottla_protocol::ErrorCode;

use super::hosted::HostedPartition;

impl<E: Env> HostedPartition<E> {
    /// Call this right before the response for a batch that was appended in `epoch`, and ends at `last_offset`.
    ///
    /// # Errors
    /// NOT_LEADER_OR_FOLLOWER if this broker is fenced, or has not been the leader all the time since. A batch that is committed
    /// is acknowledged all the same, as with acks=all, because its retry would only be a duplicate.
    pub fn confirm_early_ack(&self, epoch: i32, last_offset: i64) -> Result<(), ErrorCode> {
        let replica = &*self.replica;
        let has_led_since =
            self.is_leader() && replica.first_led_epoch.load(Ordering::SeqCst) <= epoch;
        if !has_led_since || replica.node_wide.is_fenced() {
            let high_watermark = self.log.offsets().high_watermark;
            let (found_epoch, epoch_end) = self.log.end_offset_for_epoch(epoch);
            if found_epoch != epoch || last_offset >= high_watermark.min(epoch_end) {
                return Err(ErrorCode::NotLeaderOrFollower);
            }
        }
        replica.confirmed_end.fetch_max(last_offset + 1, Ordering::SeqCst);
        Ok(())
    }

    /// Warns if a move has removed this replica while it had acknowledged records that were not committed. It no longer fetches
    /// from the new leader, so it cannot find out which of them are lost.
    pub(crate) fn report_removal(&self) {
        let from = self.log.offsets().high_watermark;
        let records = self.replica.confirmed_end.swap(0, Ordering::SeqCst) - from;
        if records > 0 {
            tracing::warn!(
                partition = %self.log.id(),
                "up to {records} acknowledged records from offset {from} on may be lost: this broker took them with acks=1, \
                 and a reassignment removed it before they were committed; producers with acks=all lose nothing"
            );
        }
    }

    /// Logs and counts a truncation to `to` of a log that had these offsets before.
    pub(super) fn report_truncation(&self, to: i64, high_watermark: i64, log_end: i64) {
        let partition = self.log.id();
        let node_wide = &self.replica.node_wide;
        let confirmed_end = self.replica.confirmed_end.fetch_min(to, Ordering::SeqCst);
        let count_up_to = |end: i64| usize::try_from(end.min(log_end) - to).unwrap_or(0);
        let records = count_up_to(log_end);
        let acknowledged = count_up_to(confirmed_end.max(high_watermark));
        node_wide.truncated_records.add(records);
        node_wide.truncated_acknowledged_records.add(acknowledged);
        if acknowledged > 0 && confirmed_end > high_watermark {
            tracing::warn!(
                %partition,
                "up to {acknowledged} acknowledged records from offset {to} on are lost: this broker took them with acks=1, \
                 and lost the leadership before the new leader had them; producers with acks=all lose nothing"
            );
        } else if records > acknowledged {
            tracing::info!(
                %partition,
                "truncated {records} records from offset {to} on, which the new leader does not have; producers with \
                 acks=all send them again, but if any was acknowledged with acks=1, it is lost"
            );
        }
    }
}
