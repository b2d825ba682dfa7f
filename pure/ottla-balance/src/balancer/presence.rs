//! Tracks how long each broker has been up or down. A restart must not move any replica, but the replicas of a broker that stays
//! down must be replaced.

use std::collections::{BTreeMap, BTreeSet};

use ottla_trees::CollectTree;

use super::{BalancerSettings, SETTLE_INTERVALS};
use crate::view::{BalanceView, BrokerFuture};

#[derive(Debug, Default)]
pub(super) struct BrokerPresence(BTreeMap<i32, PresencePeriod>);

#[derive(Debug, Clone, Copy)]
struct PresencePeriod {
    /// The epoch in which the broker is unfenced. `None` while it is down, even if it registers again and again.
    epoch: Option<i64>,
    since_ms: i64,
    /// The time from which `ottla.balance.absent.ms` counts: when the broker went down, or when an outage of many brokers ended.
    /// The brokers of a zone return one after the other, and the first one must not get the replicas of the others.
    absent_since_ms: i64,
}

impl PresencePeriod {
    fn new(epoch: Option<i64>, now_ms: i64) -> PresencePeriod {
        PresencePeriod { epoch, since_ms: now_ms, absent_since_ms: now_ms }
    }
}

impl BrokerPresence {
    pub(super) fn observe(&mut self, now_ms: i64, brokers: impl Iterator<Item = (i32, i64, bool)>) {
        let mut epochs: BTreeMap<i32, Option<i64>> =
            self.0.keys().map(|id| (*id, None)).collect_map();
        epochs.extend(brokers.map(|(id, epoch, is_active)| (id, is_active.then_some(epoch))));
        for (id, epoch) in epochs {
            if self.0.get(&id).is_none_or(|period| period.epoch != epoch) {
                self.0.insert(id, PresencePeriod::new(epoch, now_ms));
            }
        }
    }

    /// The time for which a broker has been down; `None` if it is up.
    pub(super) fn down_ms(&self, id: i32, now_ms: i64) -> Option<i64> {
        self.0
            .get(&id)
            .filter(|period| period.epoch.is_none())
            .map(|period| now_ms - period.since_ms)
    }

    /// Marks the brokers that have been down for too long as absent. Returns whether the cluster is stable enough to spread
    /// replicas, and the reasons to wait.
    pub(super) fn judge(
        &mut self,
        now_ms: i64,
        pace: BalancerSettings,
        view: &mut BalanceView,
    ) -> (bool, Vec<String>) {
        let mut holders = BTreeSet::new();
        for replica in view.topics.values().flatten().flat_map(|partition| &partition.replicas) {
            holders.insert(replica.broker);
        }
        for id in &holders {
            // A broker may be unregistered while it has replicas.
            view.brokers.entry(*id).or_default();
            self.0.entry(*id).or_insert(PresencePeriod::new(None, now_ms));
        }
        self.0.retain(|id, _| view.brokers.contains_key(id));
        let up = view.brokers.values().filter(|broker| broker.is_up).count();
        let missing = holders.iter().filter(|id| !view.brokers[id].is_up).count();
        // If more than a third of the brokers are missing, a network partition is more likely than their loss, and the remaining
        // brokers could not hold all replicas.
        let is_outage = missing * 3 > up + missing;
        let in_lost_rack = brokers_of_lost_racks(view);
        for (id, period) in &mut self.0 {
            if is_outage || in_lost_rack.contains(id) {
                period.absent_since_ms = now_ms;
            }
        }
        let mut waits = Vec::new();
        for (id, broker) in &mut view.brokers {
            if broker.future != BrokerFuture::Stays {
                continue;
            }
            let Some(period) = self.0.get(id) else {
                continue;
            };
            let lasted_ms = now_ms - period.since_ms;
            let cause = match period.epoch {
                None if !holders.contains(id) => continue,
                None if in_lost_rack.contains(id) => {
                    "is down, and no replicas are replaced while all brokers of its rack are"
                }
                None if now_ms - period.absent_since_ms >= pace.absent_ms && !is_outage => {
                    broker.future = BrokerFuture::Absent;
                    continue;
                }
                None if is_outage => {
                    "is down, and no replicas are replaced while over a third of the brokers are missing"
                }
                None => "is down; its replicas are replaced after ottla.balance.absent.ms",
                Some(_) if !broker.is_up => "has not reported its load",
                Some(_) if lasted_ms < pace.intervals(SETTLE_INTERVALS) => {
                    "has been seen running for less than five intervals"
                }
                Some(_) => continue,
            };
            waits.push((cause, *id));
        }
        (waits.is_empty(), sentences(waits))
    }
}

/// The brokers of racks in which no broker is up. Such a zone usually returns, and replacing its replicas would put two replicas
/// into one of the other racks. Racks with a single broker are excluded, because their outage cannot be told from the loss of that
/// broker.
fn brokers_of_lost_racks(view: &BalanceView) -> BTreeSet<i32> {
    let mut racks: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (id, broker) in &view.brokers {
        if let Some(rack) = &broker.rack {
            racks.entry(rack).or_default().push(*id);
        }
    }
    let is_lost = |ids: &Vec<i32>| ids.len() > 1 && ids.iter().all(|id| !view.brokers[id].is_up);
    racks.into_values().filter(is_lost).flatten().collect_set()
}

/// Turns pairs of a cause and a broker id into one sentence for each cause, for the balancer's report.
fn sentences(mut waits: Vec<(&str, i32)>) -> Vec<String> {
    waits.sort_unstable();
    let sentence = |same: &[(&str, i32)]| {
        let (cause, id) = same[0];
        let more = same.len() - 1;
        let others = if more > 0 { format!(", like {more} more,") } else { String::new() };
        format!("Spreading waits: broker {id}{others} {cause}.")
    };
    waits.chunk_by(|one, next| one.0 == next.0).map(sentence).collect()
}
