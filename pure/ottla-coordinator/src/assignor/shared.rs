//! The assignor `simple` of share groups. With M members and P partitions, each partition gets ⌈M/P⌉ members, the loads
//! of the members differ by at most one, and members keep their partitions where that allows it. The rule holds for each
//! set of topics that have the same subscribers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ottla_protocol::Uuid;

use super::{Candidate, TopicPartitions, give};

/// Assigns the partitions in `ready`, whose share state is initialized, to the subscribers of their topics. Returns one assignment
/// for each candidate.
pub fn assign(candidates: &[Candidate], ready: &TopicPartitions) -> Vec<TopicPartitions> {
    let mut subscribers: BTreeMap<Uuid, Vec<usize>> = BTreeMap::new();
    for (member, candidate) in candidates.iter().enumerate() {
        for topic in candidate.topics.iter() {
            subscribers.entry(*topic).or_default().push(member);
        }
    }
    let mut classes: BTreeMap<Vec<usize>, Vec<(Uuid, i32)>> = BTreeMap::new();
    for (topic, members) in subscribers {
        if let Some(partitions) = ready.get(&topic) {
            classes
                .entry(members)
                .or_default()
                .extend(partitions.iter().map(|index| (topic, *index)));
        }
    }
    let mut shares = vec![TopicPartitions::new(); candidates.len()];
    for (members, partitions) in classes.iter().filter(|(_, partitions)| !partitions.is_empty()) {
        let former: Vec<_> = members.iter().map(|member| &*candidates[*member].current).collect();
        for (member, held) in members.iter().zip(spread(&former, partitions)) {
            for (topic, index) in held {
                give(&mut shares[*member], topic, index);
            }
        }
    }
    shares
}

/// Spreads partitions over members that are all subscribed to them.
fn spread(former: &[&TopicPartitions], partitions: &[(Uuid, i32)]) -> Vec<BTreeSet<(Uuid, i32)>> {
    let sharing = former.len().div_ceil(partitions.len());
    let seats = sharing * partitions.len();
    // Each member gets `least` partitions, and `extra` members get one more.
    let least = seats / former.len();
    let mut extra = seats % former.len();
    let mut free: BTreeMap<(Uuid, i32), usize> =
        partitions.iter().map(|one| (*one, sharing)).collect();
    let mut held = vec![BTreeSet::new(); former.len()];
    let topics: BTreeSet<Uuid> = partitions.iter().map(|(topic, _)| *topic).collect();
    for limit in [least, least + 1] {
        for (own, former) in held.iter_mut().zip(former) {
            let known = topics.iter().filter_map(|topic| former.get_key_value(topic));
            for partition in known.flat_map(|(topic, all)| all.iter().map(|index| (*topic, *index)))
            {
                if own.len() >= limit || own.len() == least && extra == 0 {
                    break;
                }
                if let Some(seats) = free.get_mut(&partition).filter(|seats| **seats > 0)
                    && own.insert(partition)
                {
                    *seats -= 1;
                    extra -= usize::from(own.len() > least);
                }
            }
        }
    }
    // Members take turns, so that each gets a part of every topic. Members that have `least` partitions wait until all others have
    // as many.
    let with = |fits: &dyn Fn(usize) -> bool| -> VecDeque<usize> {
        (0..held.len()).filter(|member| fits(held[*member].len())).collect()
    };
    let mut needy = with(&|load| load < least);
    let mut served = with(&|load| load == least);
    for (partition, seats) in free {
        for _ in 0..seats {
            let lacks = |member: &usize| !held[*member].contains(&partition);
            let next = needy.pop_front().or_else(|| served.remove(served.iter().position(lacks)?));
            let Some(member) = next else { break };
            held[member].insert(partition);
            if held[member].len() < least {
                needy.push_back(member);
            } else if held[member].len() == least {
                served.push_back(member);
            }
        }
    }
    held
}
