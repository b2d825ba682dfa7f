//! Passes the events of a partition to the invariant checkers ("watchers") of `ottla-judge`.

use std::collections::BTreeMap;

use ottla_judge::Violation;
use ottla_judge::watch::{
    Equal, HighWatermark, InSync, LogEntry, LogId, NodeNumber, OneHistory, OneLeader, Stable,
};

use super::disk::ReplicaDisk;

/// Id of the only partition.
const LOG: LogId = 0;

#[derive(Default)]
pub(super) struct PartitionInvariants {
    pub(super) found: Vec<Violation>,
    leaders: OneLeader,
    marks: HighWatermark,
    history: OneHistory,
    acknowledged: Vec<(i64, LogEntry)>,
}

impl PartitionInvariants {
    pub(super) fn has_no_violations(&self) -> bool {
        self.found.is_empty()
    }

    pub(super) fn acknowledged(&self) -> usize {
        self.acknowledged.len()
    }

    pub(super) fn liveness(&mut self, text: String) {
        self.found.push(Violation { promise: "liveness", text });
    }

    pub(super) fn broken(&mut self, text: String) {
        self.found.push(Violation { promise: "replica", text });
    }

    pub(super) fn leads(&mut self, node: NodeNumber, epoch: i32) {
        self.found.extend(self.leaders.leads(LOG, epoch, node));
    }

    /// Reports that `node` lets consumers read up to the high watermark `mark`.
    pub(super) fn commits(
        &mut self,
        node: NodeNumber,
        term: u64,
        from: i64,
        mark: i64,
        disk: &ReplicaDisk,
    ) {
        self.found.extend(self.marks.says(LOG, node, term, mark));
        let known = self.history.committed(LOG).len();
        let from = usize::try_from(from).unwrap_or(0).min(known);
        let to = usize::try_from(mark).unwrap_or(0).min(disk.entries.len());
        if from < to {
            let entries = &disk.entries[from..to];
            self.found.extend(self.history.commits(LOG, node, from, entries));
        }
    }

    pub(super) fn acknowledges(&mut self, offset: i64, entry: LogEntry) {
        self.acknowledged.push((offset, entry));
    }

    /// Checks that every in-sync replica has all committed records, and that `enough` replicas have them on stable
    /// storage.
    pub(super) fn in_sync<'a>(
        &mut self,
        isr: &[NodeNumber],
        all: impl Iterator<Item = (NodeNumber, &'a ReplicaDisk)>,
        enough: usize,
    ) {
        let committed = self.history.committed(LOG);
        let count = committed.len() as i64;
        let mut holders: Vec<NodeNumber> = Vec::new();
        let mut found = Vec::new();
        for (id, disk) in all {
            let both = disk.entries.iter().zip(committed).take_while(|(one, other)| one == other);
            let same = both.count() as i64;
            if isr.contains(&id) {
                found.extend(InSync::is_in(LOG, id, same, count));
            }
            if same.min(disk.synced) >= count {
                holders.push(id);
            }
        }
        found.extend(Stable::holds(LOG, committed.len(), &holders, enough));
        self.found.extend(found);
    }

    /// Checks the end of the run: all logs are equal and contain every acknowledged record.
    pub(super) fn end(&mut self, logs: &BTreeMap<NodeNumber, Vec<LogEntry>>) {
        self.found.extend(Equal::all("the partition", logs));
        let Some(log) = logs.values().next() else { return };
        for (offset, entry) in &self.acknowledged {
            let there = usize::try_from(*offset).ok().and_then(|at| log.get(at));
            if there != Some(entry) {
                let text = format!(
                    "{entry:?} was acknowledged at {offset}, but the log has {there:?} there"
                );
                self.found.push(Violation { promise: "lost", text });
                return;
            }
        }
    }
}
