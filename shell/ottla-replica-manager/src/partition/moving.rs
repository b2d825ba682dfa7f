//! Replaces the log of a replica by its copy in another data directory, at the end of a move between directories (KIP-113). Kafka
//! calls that copy the future replica.

use std::sync::Arc;

use ottla_env::Env;
use ottla_log::{LogError, PartitionLog, ProgressListener};
use ottla_replica::Follower;
use ottla_replica::leader;

use super::hosted::HostedPartition;
use super::replica::ReplicaRole;

impl<E: Env> HostedPartition<E> {
    /// Makes this partition, which is the future replica of a move, follow the current replica on this node.
    pub(crate) fn follow_here(&self, me: i32, epoch: i32) -> Result<(), LogError> {
        self.follow(me, epoch).map(|_is_new| ())
    }

    /// The id of the leader, if this replica is a follower.
    pub(crate) fn followed(&self) -> Option<i32> {
        match &*self.replica.role.lock() {
            ReplicaRole::Follower(follower) => Some(follower.leader()),
            _ => None,
        }
    }

    /// Returns the same replica with `copy` as its log. The replica keeps its role and its waiting requests. Also returns a
    /// position in the write-ahead log: once that is durable, a restarted node uses the copy.
    pub(super) fn moved_to(
        &self,
        copy: &Arc<PartitionLog<E>>,
    ) -> Result<(Arc<HostedPartition<E>>, u64), LogError> {
        let replica = &self.replica;
        let mut role = replica.role.lock();
        let epoch = replica.role_and_epoch().epoch;
        copy.advance_high_watermark(self.log.offsets().high_watermark);
        let lsn = copy.become_replica(&self.log)?;
        copy.set_config(self.log.config());
        let moved =
            Arc::new(HostedPartition { log: Arc::clone(copy), replica: Arc::clone(replica) });
        copy.on_progress(Arc::clone(replica) as Arc<dyn ProgressListener>);
        match &mut *role {
            ReplicaRole::Nothing => {}
            ReplicaRole::Alone => {
                copy.set_replicated(false)?;
                copy.lead(epoch)?;
            }
            ReplicaRole::Leader(leader) => {
                copy.lead(epoch)?;
                let offsets = copy.offsets();
                let durable_end = offsets.durable_end;
                let log_end = offsets.log_end;
                moved.step(leader, leader::LeaderEvent::Durable { durable_end, log_end });
            }
            ReplicaRole::Follower(follower) => {
                copy.follow(epoch);
                // A fetch in progress was for the old log.
                **follower =
                    Follower::new(follower.leader(), epoch, replica.node_wide.backoff_ms());
            }
        }
        replica.unlock_changed(role);
        moved.watchers().wake_all();
        Ok((moved, lsn))
    }
}
