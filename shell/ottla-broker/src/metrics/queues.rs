//! Metrics of the partitions that this node leads for share groups.

use std::collections::BTreeMap;

use ottla_env::Env;

use super::catalogue as m;
use super::page::MetricsPage;
use crate::node::Node;

const STATES: [&str; 5] = ["held", "delayed", "backing_off", "blocked", "dead"];

pub(super) fn write<E: Env>(node: &Node<E>, page: &mut MetricsPage<'_>) {
    let counts = node.queues.counts();
    let totals = node.queues.totals();
    let image = node.metadata.image();
    let mut sums: BTreeMap<(&str, &str), ([u64; 5], u64, u64)> = BTreeMap::new();
    for one in &counts {
        let Some(topic) = image.topics.by_id(one.topic_id) else { continue };
        let (by_state, retried, given_up) = sums.entry((&one.group, &topic.name)).or_default();
        let more = [one.held, one.delayed, one.backing_off, one.blocked, one.dead_unwritten];
        by_state.iter_mut().zip(more).for_each(|(sum, more)| *sum += more);
        *retried += one.retried;
        *given_up += one.dead;
    }
    page.single(m::SHARE_SESSIONS, node.queues.with_sessions(|sessions| sessions.len()));
    page.single(m::SHARE_PARTITIONS, counts.len());
    page.single(
        m::QUEUE_STALLED,
        node.queues.stalls().iter().filter(|stall| stall.holds_up_jobs).count(),
    );
    page.family(m::QUEUE_RECORDS, |page| {
        for ((group, topic), (by_state, ..)) in &sums {
            for (state, records) in STATES.iter().zip(by_state) {
                page.row(&[group, topic, state], records);
            }
        }
    });
    page.family(m::QUEUE_RETRIED, |page| {
        sums.iter()
            .for_each(|((group, topic), (_, retried, _))| page.row(&[group, topic], retried));
    });
    page.family(m::QUEUE_GIVEN_UP, |page| {
        sums.iter()
            .for_each(|((group, topic), (.., given_up))| page.row(&[group, topic], given_up));
    });
    let events = [
        ("delivered", totals.delivered),
        ("accepted", totals.accepted),
        ("released", totals.released),
        ("rejected", totals.rejected),
        ("renewed", totals.renewed),
        ("timed_out", totals.timed_out),
        ("dead", totals.dead),
    ];
    page.family(m::QUEUE_EVENTS, |page| {
        events.iter().for_each(|(event, records)| page.row(&[event], records))
    });
    page.single(m::QUEUE_REMOVED, totals.removed);
    page.single(m::QUEUE_UNREADABLE, totals.unreadable);
    page.single(m::QUEUE_BEYOND_RETENTION, totals.beyond_retention);
    page.single(m::DEAD_LETTER_FAILURES, node.queues.dead_letter_failures.get());
}
