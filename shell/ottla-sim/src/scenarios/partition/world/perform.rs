//! Carries out the actions of leaders and followers.

use ottla_judge::watch::LogEntry;
use ottla_replica::{follower, leader};

use super::super::controller::AlterIsrResult;
use super::super::node::SimRole;
use super::{LOST_MS, PartitionMessage, PartitionWorld, WAIT_MS};

impl PartitionWorld {
    pub(super) fn perform_leading(&mut self, id: i32, actions: Vec<leader::LeaderAction>) {
        for action in actions {
            match action {
                leader::LeaderAction::RaiseHighWatermark(mark) => {
                    self.node(id).disk.raise(mark);
                    self.settle(id);
                }
                leader::LeaderAction::AlterPartition(proposal) => {
                    let boot = self.nodes[&id].boot;
                    self.send(PartitionMessage::Alter {
                        from: id,
                        boot,
                        proposal: proposal.clone(),
                    });
                    // If no response arrives, the outcome is unknown.
                    let decision = AlterIsrResult::Unknown;
                    let lost = PartitionMessage::Altered { to: id, boot, proposal, decision };
                    self.post(lost, LOST_MS);
                }
                leader::LeaderAction::IsrChanged => {}
            }
        }
    }

    /// Reacts to a new high watermark: consumers can read up to it, and producers get their responses.
    pub(super) fn settle(&mut self, id: i32) {
        let node = &self.nodes[&id];
        let SimRole::Leader(leader) = &node.role else { return };
        let mark = leader.high_watermark();
        let epoch = leader.leader_epoch();
        let enough = leader.has_enough_in_sync();
        // A new leader does not answer consumers until it knows which records of earlier epochs are committed.
        if leader.knows_committed_end() {
            let term = u64::from(epoch.unsigned_abs()) << 32 | node.boot;
            let from = node.disk.stored_high_watermark.min(mark);
            self.watchers.commits(id, term, from, mark, &node.disk);
        }
        let node = self.node(id);
        let mut acknowledged = Vec::new();
        while let Some(first) = node.waiting.first_entry()
            && *first.key() < mark
        {
            let (last, (of, values)) = first.remove_entry();
            if of == epoch && enough {
                let base = last + 1 - values.len() as i64;
                let entry = |value| LogEntry { epoch, value };
                acknowledged.extend((base..).zip(values.into_iter().map(entry)));
            }
        }
        for (offset, entry) in acknowledged {
            self.watchers.acknowledges(offset, entry);
        }
        self.check_in_sync();
    }

    pub(super) fn perform_following(
        &mut self,
        id: i32,
        actions: &[follower::FollowerAction],
        log: &[LogEntry],
    ) {
        let mut changed = false;
        for action in actions {
            let node = self.node(id);
            match *action {
                follower::FollowerAction::Append => {
                    node.disk.entries.extend_from_slice(log);
                    changed = true;
                    self.sync_later(id);
                }
                follower::FollowerAction::Truncate { to, below_high_watermark } => {
                    node.log_generation += 1;
                    node.disk.truncate(to);
                    changed = true;
                    // Truncation does not change which entries are synced. But it invalidates the syncs in progress, so
                    // schedule a new one.
                    self.sync_later(id);
                    if below_high_watermark {
                        self.watchers.broken(format!(
                            "{id} truncates its log to {to}, below its high watermark"
                        ));
                    }
                    self.check_in_sync();
                }
                follower::FollowerAction::Restart { at } => {
                    node.log_generation += 1;
                    node.disk.truncate(at);
                    changed = true;
                    self.check_in_sync();
                }
                follower::FollowerAction::RaiseHighWatermark(mark) => {
                    node.disk.raise(mark);
                    let boot = node.boot;
                    let mark = node.disk.high_watermark;
                    let term = 1 << 62 | boot;
                    let from = node.disk.stored_high_watermark.min(mark);
                    let disk = node.disk.clone();
                    self.watchers.commits(id, term, from, mark, &disk);
                }
                follower::FollowerAction::RaiseLogStart(_)
                | follower::FollowerAction::AskBounds
                | follower::FollowerAction::BeginAtTierEnd => {}
            }
        }
        if changed {
            self.follow(id, follower::FollowerEvent::Done, &[]);
        }
        let boot = self.nodes[&id].boot;
        let empty = actions.is_empty();
        let delay_ms = if empty { self.random.between(1, WAIT_MS) } else { 0 };
        self.post(PartitionMessage::FetchDue { node: id, boot }, delay_ms);
    }
}
