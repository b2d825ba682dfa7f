//! For each topic, assigns consecutive partitions to each member. The first members get one more if the numbers do not
//! divide evenly.

use std::collections::BTreeMap;

use ottla_protocol::Str;

use super::{Assignment, Member, in_order, wanted_topics};
use crate::topic_partition::TopicPartition;

pub(super) fn assign(members: &[Member], counts: &BTreeMap<Str, i32>) -> Assignment {
    let mut assignment = Assignment::new();
    for topic in wanted_topics(members, counts) {
        let subscribers = in_order(members.iter().filter(|member| member.topics.contains(&topic)));
        let count = usize::try_from(counts[&topic]).unwrap_or(0);
        let each = count / subscribers.len();
        let more = count % subscribers.len();
        let mut next = 0;
        for (index, member) in subscribers.iter().enumerate() {
            let share = each + usize::from(index < more);
            let partitions = (next..next + share)
                .map(|partition| TopicPartition::new(topic.clone(), partition as i32));
            assignment.entry(member.id.clone()).or_default().extend(partitions);
            next += share;
        }
    }
    assignment
}
