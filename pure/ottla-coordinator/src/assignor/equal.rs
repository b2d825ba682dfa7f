//! The `uniform` assignor, for members with equal subscriptions. The members' numbers of partitions differ by at most one, and a
//! partition moves only if this balance requires it.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::Uuid;

use super::{Candidate, TopicPartitions, give};

pub(super) fn assign(
    candidates: &[Candidate],
    sizes: &BTreeMap<Uuid, i32>,
) -> Vec<TopicPartitions> {
    let topics = &candidates[0].topics;
    let all = || {
        let sizes = topics.iter().filter_map(|topic| sizes.get_key_value(topic));
        sizes.flat_map(|(topic, size)| (0..*size).map(|index| (*topic, index)))
    };
    let mut taken: BTreeSet<(Uuid, i32)> = BTreeSet::new();
    let kept: Vec<Vec<(Uuid, i32)>> = candidates
        .iter()
        .map(|candidate| {
            candidate.kept(sizes).filter(|partition| taken.insert(*partition)).collect()
        })
        .collect();
    let mut free: Vec<(Uuid, i32)> = all().filter(|partition| !taken.contains(partition)).collect();

    let total = all().count();
    let least = total / candidates.len();
    // Number of members that still may have one partition more than the others.
    let mut extra = total % candidates.len();
    let mut shares = vec![TopicPartitions::new(); candidates.len()];
    let mut wanted = vec![0; candidates.len()];
    for (at, kept) in kept.into_iter().enumerate() {
        let mut takes_extra = extra > 0;
        let mut quota = least + usize::from(takes_extra);
        for (topic, index) in kept {
            if quota > 0 {
                quota -= 1;
                give(&mut shares[at], topic, index);
            } else {
                free.push((topic, index));
            }
        }
        if quota > 0 && takes_extra && candidates.len() - at > extra {
            // Leave the extra partition to a later member, which may have one already.
            quota -= 1;
            takes_extra = false;
        }
        extra -= usize::from(takes_extra);
        wanted[at] = quota;
    }

    let mut free = free.into_iter();
    for (share, wanted) in shares.iter_mut().zip(wanted) {
        for (topic, index) in free.by_ref().take(wanted) {
            give(share, topic, index);
        }
    }
    assert!(free.next().is_none(), "the quotas add up to the number of partitions");
    shares
}
