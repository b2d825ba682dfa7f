//! Every acknowledged record exists at the end, at its acknowledged offset.
//!
//! Sources: KIP-101, KIP-966, KAFKA-3968, KAFKA-5634, KAFKA-9892, KAFKA-10778; Jepsen's "lost write".

use crate::case::JudgedHistory;
use crate::verdict::FoundViolations;

pub(super) fn check(case: &JudgedHistory<'_>, found: &mut FoundViolations) {
    if !case.is_closed {
        return;
    }
    for (at, facts) in case.remaining() {
        let mut there: Vec<_> = facts.finals.iter().map(|(o, v)| (*v, *o)).collect();
        there.sort_unstable();
        let end = facts.finals.last().map_or(0, |(o, _)| *o + 1);
        for ack in &facts.acks {
            let first = there.partition_point(|(v, _)| *v < ack.v);
            let place = there.get(first).filter(|(v, _)| *v == ack.v).map(|(_, o)| *o);
            match place {
                Some(o) if ack.o < 0 || o == ack.o => {}
                // Duplicates are left to another checker. Here one copy must be at the acknowledged offset.
                Some(_) if facts.final_at(ack.o) == Some(ack.v) => {}
                // The record at the acknowledged offset was deleted, but a duplicate was not.
                Some(_) if case.may_be_deleted(at, facts, ack.o) => {}
                Some(o) => found.add(|| {
                    let v = case.text(ack.v);
                    let at = case.place(at);
                    format!("{at}: {v} was acknowledged at {}, but is at {o}", ack.o)
                }),
                None if case.may_be_deleted(at, facts, ack.o.max(0)) => {}
                None => found.add(|| {
                    let v = case.text(ack.v);
                    let at = case.place(at);
                    format!("{at}: {v}, acknowledged at {}, is lost; the log ends at {end}", ack.o)
                }),
            }
        }
    }
}
