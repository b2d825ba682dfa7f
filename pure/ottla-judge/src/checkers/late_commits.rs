//! Once a partition has a new owner, commits of the former one are rejected.
//!
//! Sources: KIP-848 (a partition is free when its owner has given it up), KAFKA-16147 and KAFKA-13419 (two owners).

use std::collections::BTreeMap;

use crate::case::JudgedHistory;
use crate::event::What;
use crate::names::Name;
use crate::verdict::FoundViolations;

/// The newest owner of a partition.
struct NewestOwner {
    generation: i64,
    member: Name,
    who: Name,
    /// The time at which the owner learned of its assignment.
    since: u64,
}

pub(super) fn check(case: &JudgedHistory<'_>, found: &mut FoundViolations) {
    let mut owners: BTreeMap<(Name, Name, i32), NewestOwner> = BTreeMap::new();
    // The time at which each client sent its last commit.
    let mut began = BTreeMap::new();
    for event in &case.events {
        match event.what {
            What::Assign { group, member, generation, at } => {
                let newest = || NewestOwner { generation, member, who: event.who, since: event.t };
                let owner = owners.entry((group, at.topic, at.p)).or_insert_with(newest);
                // A client may report an older assignment late. A static member may come back as another client.
                let is_same = (owner.generation, owner.member) == (generation, member);
                if generation > owner.generation || is_same && owner.who != event.who {
                    *owner = newest();
                }
            }
            What::TryCommit { group, at, .. } => {
                began.insert((event.who, group, at.topic, at.p), event.t);
            }
            What::Commit { group, at, o } => {
                let Some(owner) = owners.get(&(group, at.topic, at.p)) else { continue };
                let Some(since) = began.get(&(event.who, group, at.topic, at.p)) else { continue };
                if owner.who != event.who && *since > owner.since {
                    found.add(|| {
                        let place = case.place(at);
                        let group = case.text(group);
                        let who = case.text(event.who);
                        let owner = case.text(owner.who);
                        format!("{place}: {who} committed {o} for {group}, but {owner} owns it")
                    });
                }
            }
            What::Forget { group } => owners.retain(|(other, ..), _| *other != group),
            _ => {}
        }
    }
}
