//! A mirror's problems, for `ottla cluster health` and the console.

use std::time::Duration;

use ottla_env::MonoTime;
use ottla_protocol::findings::NodeFinding;

use crate::progress::{MirrorProgress, MirrorSide};

impl MirrorProgress {
    /// All that a person must know about. A mirror that works, or stands by, has none.
    pub fn problems(&self, now: MonoTime) -> Vec<NodeFinding> {
        let state = self.lock();
        let mut found = Vec::new();
        let mut add = |problem: &str, place: String| {
            found.push(NodeFinding { problem: problem.to_owned(), place });
        };
        if let Some(reason) = &state.end_reason {
            add("the mirror has ended: restart its node", reason.clone());
        }
        // If the whole source is down, do not also report its leaders and its lookups as failing.
        let of_source = match state.totals.is_source_up {
            true => &[MirrorSide::Leaders, MirrorSide::Lookups][..],
            false => &[MirrorSide::Source],
        };
        for side in of_source.iter().copied().chain([MirrorSide::Target]) {
            if let Some((reason, _)) = &state.outages[side as usize] {
                add(&format!("the mirror waits for its {}", side.name()), reason.clone());
            }
        }
        for reason in state.obstacle_reasons().take(PLACES_MAX) {
            add("the mirror cannot copy everything", reason.to_owned());
        }
        let waiting = state.partitions.iter().filter(|(_, one)| one.waits_for_transaction);
        for (source, one) in waiting.take(PLACES_MAX) {
            add(
                "the mirror waits for an open transaction in its source: see `ottla txn list`",
                format!("{source} (offset {})", one.copy.offset),
            );
        }
        if state.lost_at.is_some_and(|at| now.since(at) < LOSS_SHOWN_FOR) {
            add(
                "the mirror has lost records in the last hour: see LOST in the node's log",
                format!("up to {} records", state.totals.lost),
            );
        }
        found
    }
}

const PLACES_MAX: usize = 100;
const LOSS_SHOWN_FOR: Duration = Duration::from_secs(3600);
