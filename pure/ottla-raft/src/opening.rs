//! Decides at startup how a node joins the metadata quorum, from its settings and the state on its disk.
//!
//! A node that once had other voters never becomes the only voter unless the operator says so, because the others may still run.
//! Otherwise a start without `controller.quorum.voters` would elect this node, and split the cluster.

use std::collections::BTreeSet;

use ottla_config::BrokerConfig;
use ottla_trees::CollectTree;

use crate::election::ElectionState;
use crate::quorum_state;
use crate::replica::{Endpoints, NodeId, ReplicaKey};
use crate::voter_sources;
use crate::voters::VoterSet;

/// The settings and the disk state with which the node starts. An *empty* node has neither a metadata log nor a `quorum-state`
/// file.
#[derive(Clone, Copy)]
pub struct QuorumOpening<'a> {
    pub config: &'a BrokerConfig,
    pub me: ReplicaKey,
    /// This node's controller listeners.
    pub own: &'a Endpoints,
    /// Whether this node may start a new quorum if it has no data.
    pub founds: bool,
    /// The content of `quorum-state`, if there is such a file.
    pub file: Option<&'a [u8]>,
    pub log_end: i64,
}

/// The voters that the latest snapshot and the log name.
#[derive(Debug, Default)]
pub struct LoggedVoters {
    /// Each set with the offset of its record. Empty with `kraft.version` 0.
    pub sets: Vec<(i64, VoterSet)>,
    /// The voters of the last election, if the log still has it.
    pub elected_by: Option<Vec<NodeId>>,
}

impl QuorumOpening<'_> {
    /// Whether the node has neither a metadata log nor a `quorum-state` file.
    pub fn is_empty(&self) -> bool {
        self.log_end == 0 && self.file.is_none()
    }

    /// The voters for the first snapshot, if this node begins a quorum that others can join.
    pub fn founder(&self) -> Option<VoterSet> {
        if !self.is_empty() || !self.is_alone() {
            return None;
        }
        voter_sources::founder(self.config, self.me, self.own)
    }

    /// The voters to use while the log has no voter set.
    pub fn static_voters(&self, logged: &LoggedVoters) -> VoterSet {
        voter_sources::configured(self.config, self.own, self.is_alone() && !self.had_peers(logged))
    }

    /// Whether this node had other voters, and its current settings would let it continue without them. If so,
    /// [`Self::lone_refusal`] decides whether it may start.
    pub fn leaves_peers(&self, logged: &LoggedVoters) -> bool {
        // The voter sets in the log take precedence. `quorum-state` may still list the old voters, because it is only rewritten at
        // the next election.
        self.had_peers(logged)
            && logged.sets.is_empty()
            && (self.is_alone() || !self.config.has_peers())
    }

    /// Returns why a node that would continue without its former voters may not start, or `None` if it may. The operator confirms
    /// that the other voters are gone by listing only this node in `controller.quorum.voters`. That is not accepted while the
    /// directory may still be migrated back to Kafka (`is_on_trial`).
    pub fn lone_refusal(&self, is_on_trial: bool) -> Option<&'static str> {
        if self.config.has_peers() {
            Some(
                "its quorum has kraft.version 0, so controller.quorum.bootstrap.servers cannot replace the list of \
                 voters; set controller.quorum.voters as before, and raise kraft.version to 1 before you remove it",
            )
        } else if is_on_trial {
            Some(
                "it belongs to a cluster with other controllers, but the configuration names none; set \
                 controller.quorum.voters as Kafka had it",
            )
        } else if self.config.quorum.voters.is_empty() {
            Some(
                "it belongs to a cluster with other controllers, but the configuration names none; set \
                 controller.quorum.voters as before, or a broker's controller.quorum.bootstrap.servers. If the others are gone \
                 for good, use `ottla storage save-metadata` and `ottla storage recover-quorum`",
            )
        } else {
            None
        }
    }

    /// Whether other voters have joined this one, but its settings do not mention them. Only the metadata log then knows of them,
    /// so this node would start a second cluster if it lost its disk.
    pub fn is_outgrown(&self, logged: &LoggedVoters) -> bool {
        let has_others =
            |(_, set): &(i64, VoterSet)| set.len() > usize::from(set.contains(&self.me));
        logged.sets.last().is_some_and(has_others)
            && self.config.is_controller()
            && (self.config.lists_only_itself() || !self.config.has_peers())
    }

    /// Voters named in `--begin-without`.
    pub fn begins_without(&self) -> BTreeSet<NodeId> {
        let words = self.config.ottla.begin_without.iter();
        words.filter_map(|word| word.parse().ok()).map(NodeId).collect_set()
    }

    fn is_alone(&self) -> bool {
        let is_listed = |text| quorum_state::names_voter(text, self.me.id);
        self.config.founds_quorum() && (self.founds || self.file.is_some_and(is_listed))
    }

    fn had_peers(&self, logged: &LoggedVoters) -> bool {
        quorum_state::had_other_voter(
            self.file,
            logged.elected_by.as_deref(),
            self.log_end > 0,
            self.me.id,
        )
    }
}

/// The election state of an empty node. A formatted directory means that the node is new, so it may vote at once.
/// Otherwise the node may have lost its data, and with them the votes that it gave.
pub fn first_election(is_formatted: bool) -> ElectionState {
    let votes_from = if is_formatted { 0 } else { ElectionState::BLANK };
    ElectionState { votes_from, ..ElectionState::default() }
}

/// The election state of a node whose metadata log the operator has discarded.
pub fn given_up(config: &BrokerConfig) -> ElectionState {
    let votes_from = if config.is_controller() { ElectionState::GIVEN_UP } else { 0 };
    ElectionState { votes_from, ..ElectionState::default() }
}

/// The election state of a voter that has lost its `quorum-state` file but still has its log, which ends in `last_epoch`. It is
/// used only if the quorum has other voters.
pub fn without_votes(last_epoch: i32) -> ElectionState {
    let votes_from = last_epoch.saturating_add(ElectionState::FORGOTTEN_EPOCHS);
    ElectionState { epoch: last_epoch, votes_from, ..ElectionState::default() }
}

/// The election state of a voter whose log may have lost its last records, in a quorum with other voters. It must not vote until it
/// has caught up: the lost records may be committed, and its vote could elect a candidate that lacks them.
pub fn with_incomplete_log(known: ElectionState) -> ElectionState {
    let votes_from = if known.is_blank() { known.votes_from } else { ElectionState::GIVEN_UP };
    ElectionState { leader: None, votes_from, ..known }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::Uuid;

    use super::*;
    use crate::endpoints::tests::{bound, config};

    const LISTENERS: (&str, &str) = ("listeners", "PLAINTEXT://:9092,CONTROLLER://k4:9093");

    /// Runs `ask` for node 4 with these settings. Its `quorum-state` lists the voters `had`; without any, the node has no data.
    fn with<T>(settings: &[(&str, &str)], had: &[i32], ask: impl Fn(QuorumOpening) -> T) -> T {
        let config = &config(&[&[LISTENERS][..], settings].concat());
        let had: Vec<NodeId> = had.iter().copied().map(NodeId).collect();
        let text = quorum_state::format(&ElectionState::default(), Some(&had));
        let file = (!had.is_empty()).then_some(text.as_bytes());
        let own = &crate::endpoints::own(config, &bound());
        let me = ReplicaKey::new(NodeId(4), Uuid::ONE);
        ask(QuorumOpening { config, me, own, founds: true, file, log_end: had.len() as i64 })
    }

    #[test]
    fn a_node_leaves_its_peers_only_on_the_operators_word() {
        let both = [("controller.quorum.voters", "4@k4:9093,5@k5:9093")];
        let itself = [("controller.quorum.voters", "4@k4:9093")];
        let servers = [("controller.quorum.bootstrap.servers", "k4:9093,k5:9093")];
        for (settings, had, is_on_trial, voters, refusal) in [
            (&[][..], &[][..], false, 1, ""),
            (&[], &[4], false, 1, ""),
            (&both, &[4, 5], false, 2, ""),
            (&itself, &[4, 5], false, 1, ""),
            (&itself, &[4, 5], true, 1, "as Kafka had it"),
            (&[], &[4, 5], false, 0, "If the others are gone"),
            (&servers, &[4, 5], false, 0, "kraft.version 0"),
        ] {
            with(settings, had, |opening| {
                let logged = LoggedVoters::default();
                let why =
                    opening.lone_refusal(is_on_trial).filter(|_| opening.leaves_peers(&logged));
                let fits = why
                    .map_or(refusal.is_empty(), |why| !refusal.is_empty() && why.contains(refusal));
                assert!(fits, "{settings:?} {had:?}: {why:?}");
                assert_eq!(opening.static_voters(&logged).len(), voters, "{settings:?} {had:?}");
                assert_eq!(opening.founder().is_some(), had.is_empty());
            });
        }
    }

    #[test]
    fn voters_in_the_log_need_no_list_but_get_a_warning() {
        let both = [("controller.quorum.voters", "4@k4:9093,5@k5:9093")];
        let set = with(&both, &[], |opening| opening.static_voters(&LoggedVoters::default()));
        let logged = LoggedVoters { sets: vec![(7, set)], elected_by: None };
        let judge =
            |opening: QuorumOpening| (opening.leaves_peers(&logged), opening.is_outgrown(&logged));
        assert_eq!(with(&[], &[4, 5], judge), (false, true));
        assert_eq!(with(&both, &[4, 5], judge), (false, false));
    }
}
