//! The list of brokers that are alive but slow (ADR 57). Partition leaders detect slow brokers and report them in every heartbeat,
//! so a new controller has the list again after one heartbeat interval. Elections, the balancer and the command-line tools all read
//! this one list.

use std::collections::BTreeMap;

use ottla_protocol::messages::BrokerHeartbeatRequest;
use ottla_protocol::private_fields::SlowBroker;

use crate::image::Brokers;

#[derive(Debug, Clone, Default)]
pub(super) struct SlowBrokerReports {
    /// For each reporting broker its epoch, and the brokers that it has found slow.
    by_reporter: BTreeMap<i32, (i64, Vec<SlowBroker>)>,
}

impl SlowBrokerReports {
    pub(super) fn note(&mut self, brokers: &Brokers, request: &BrokerHeartbeatRequest) {
        let mut slow = SlowBroker::among(&request.unknown_tagged_fields).unwrap_or_default();
        slow.retain(|one| brokers.get(one.node_id).is_some());
        if slow.is_empty() {
            self.by_reporter.remove(&request.broker_id);
        } else {
            self.by_reporter.insert(request.broker_id, (request.broker_epoch, slow));
        }
    }

    /// Notes a leader that transfers its leadership because its disk is slow. Waiting for its next heartbeat would be too late,
    /// because a preferred leader election may come first.
    pub(super) fn note_leadership_transfer(&mut self, id: i32, epoch: i64) {
        let (known_epoch, slow) = self.by_reporter.entry(id).or_default();
        *known_epoch = epoch;
        if slow.iter().all(|one| one.node_id != id) {
            slow.push(SlowBroker { node_id: id, has_slow_disk: true });
        }
    }

    pub(super) fn is_slow(&self, brokers: &Brokers, id: i32) -> bool {
        self.current(brokers).any(|one| one.node_id == id)
    }

    /// All slow brokers, without duplicates.
    pub(super) fn all(&self, brokers: &Brokers) -> Vec<SlowBroker> {
        let mut disks: BTreeMap<i32, bool> = BTreeMap::new();
        for one in self.current(brokers) {
            *disks.entry(one.node_id).or_default() |= one.has_slow_disk;
        }
        let slow = |(node_id, has_slow_disk)| SlowBroker { node_id, has_slow_disk };
        disks.into_iter().map(slow).collect()
    }

    /// The reports that still apply. A report is ignored while the reporting broker is fenced, and after it has restarted.
    fn current<'a>(&'a self, brokers: &'a Brokers) -> impl Iterator<Item = &'a SlowBroker> {
        let reports = self.by_reporter.iter().filter(|(id, (epoch, _))| {
            brokers.get(**id).is_some_and(|broker| broker.epoch == *epoch && !broker.fenced)
        });
        reports.flat_map(|(_, (_, slow))| slow)
    }
}
