//! Checks that after all faults have ended, replicas have the same bytes and nodes the same metadata.
//!
//! Sources: KIP-279 (two fast failovers), KIP-595. The check also finds an observer that never gets past a batch of many records,
//! and an ISR change that never reaches a dedicated controller.

use std::collections::BTreeMap;
use std::fmt::Debug;

use super::{NodeNumber, violation};
use crate::verdict::Violation;

/// Compares the state of all nodes.
#[derive(Debug, Default)]
pub struct Equal;

impl Equal {
    /// Compares one value of all nodes. `what` names it.
    pub fn all<T: PartialEq + Debug>(
        what: &str,
        by_node: &BTreeMap<NodeNumber, T>,
    ) -> Option<Violation> {
        let (first, has) = by_node.first_key_value()?;
        let (other, differs) = by_node.iter().find(|(_, other)| *other != has)?;
        let text = format!("{what}: {first} has {has:?}, {other} has {differs:?}");
        violation("equal", text)
    }
}
