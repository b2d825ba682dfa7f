//! A partition has one owner in each generation of a group.
//!
//! Sources: the classic group protocol, in which one leader assigns all partitions of a generation; KAFKA-14422.

use std::collections::BTreeMap;

use crate::case::JudgedHistory;
use crate::event::What;
use crate::verdict::FoundViolations;

pub(super) fn check(case: &JudgedHistory<'_>, found: &mut FoundViolations) {
    let mut owners = BTreeMap::new();
    for event in &case.events {
        match event.what {
            What::Assign { group, member, generation, at } => {
                let key = (group, generation, at.topic, at.p);
                let owner = *owners.entry(key).or_insert(member);
                if owner != member {
                    found.add(|| {
                        let place = case.place(at);
                        let one = case.text(owner);
                        let other = case.text(member);
                        format!("{place}: both {one} and {other} own it in generation {generation}")
                    });
                }
            }
            // A deleted group starts again with the first generation.
            What::Forget { group } => owners.retain(|(other, ..), _| *other != group),
            _ => {}
        }
    }
}
