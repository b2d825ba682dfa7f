//! `range`: each topic is cut into one range for each subscriber. Static members come first, so that a restarted member
//! gets the same range although its member id is new.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use ottla_protocol::Uuid;

use super::{Candidate, TopicPartitions};

pub(super) fn assign(
    candidates: &[Candidate],
    sizes: &BTreeMap<Uuid, i32>,
) -> Vec<TopicPartitions> {
    let mut order: Vec<usize> = (0..candidates.len()).collect();
    order.sort_by(|a, b| by_instance(&candidates[*a], &candidates[*b]));
    let mut subscribers: BTreeMap<Uuid, Vec<usize>> = BTreeMap::new();
    for at in order {
        for topic in candidates[at].topics.iter() {
            subscribers.entry(*topic).or_default().push(at);
        }
    }
    let mut shares = vec![TopicPartitions::new(); candidates.len()];
    for (topic, members) in subscribers {
        let size = sizes.get(&topic).copied().unwrap_or(0);
        let count = i32::try_from(members.len()).unwrap_or(i32::MAX);
        let least = size / count;
        let extra = size % count;
        let mut from = 0;
        for (place, at) in (0..).zip(members) {
            let to = from + least + i32::from(place < extra);
            if from < to {
                shares[at].insert(topic, (from..to).collect());
            }
            from = to;
        }
    }
    shares
}

fn by_instance(a: &Candidate, b: &Candidate) -> Ordering {
    match (&a.instance_id, &b.instance_id) {
        (Some(a), Some(b)) => a.cmp(b),
        (Some(_), None) => Ordering::Less,
        (None, Some(_)) => Ordering::Greater,
        (None, None) => a.member_id.cmp(&b.member_id),
    }
}
