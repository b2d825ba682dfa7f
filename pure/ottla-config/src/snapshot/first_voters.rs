//! Decides which controllers ask to become voters without an operator's command, in a dynamic quorum (KIP-853, ADR 50).

use super::BrokerConfig;
use crate::address::{HostPort, VoterAddress};

impl BrokerConfig {
    /// Whether this controller asks to join the voters, and stops asking once it is one. `is_new` is true if its directory is empty
    /// and was never formatted. The result is false if `controller.quorum.auto.join.enable` is set, because that key then decides.
    pub fn joins_voters_once(&self, is_new: bool) -> bool {
        let is_server = self.quorum.bootstrap_servers.iter().any(|server| self.is_own(server));
        self.is_controller()
            && self.quorum.voters.is_empty()
            && !self.layers.is_set("controller.quorum.auto.join.enable")
            && (self.as_initial_controller().is_some() || is_new && is_server)
    }

    /// This node's entry in `ottla.initial.controllers`.
    pub(super) fn as_initial_controller(&self) -> Option<&VoterAddress> {
        self.initial_controllers().find(|one| one.id == self.node_id && self.is_controller())
    }

    /// Puts the initial controllers before the bootstrap servers, so that all nodes agree on the node that bootstraps the quorum.
    pub(super) fn add_initial_controllers(&mut self) {
        let first: Vec<HostPort> = self.initial_controllers().map(VoterAddress::address).collect();
        let servers = &mut self.quorum.bootstrap_servers;
        servers.retain(|server| !first.contains(server));
        servers.splice(..0, first);
    }

    /// The entries of `ottla.initial.controllers`. There are none if `controller.quorum.voters` is set.
    pub(super) fn initial_controllers(&self) -> impl Iterator<Item = &VoterAddress> {
        let all = self.ottla.initial_controllers.iter().map(|one| &one.0);
        all.filter(|_| self.quorum.voters.is_empty())
    }
}
