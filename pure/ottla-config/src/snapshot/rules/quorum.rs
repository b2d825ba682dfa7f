//! Rules for roles, voters and controller listeners. If these settings contradict each other, a cluster would never form, or would
//! split in two, without any error.

use super::super::{BrokerConfig, ConfigError};
use crate::address::VoterAddress;
use crate::setting::SettingOrigin;

const ROLES: &str = "process.roles";
const VOTERS: &str = "controller.quorum.voters";
const INITIAL: &str = "ottla.initial.controllers";
const NAMES: &str = "controller.listener.names";
const WITHOUT: &str = "ottla.begin.without";

impl BrokerConfig {
    pub(super) fn quorum_rules(&self, errors: &mut Vec<ConfigError>) {
        if !self.is_broker() && !self.is_controller() {
            let message = "a node is a broker, a controller or both; \
                           set process.roles=broker,controller or remove it";
            self.reject(ROLES, message, errors);
            return;
        }
        self.voters_differ(VOTERS, &self.quorum.voters, errors);
        self.initial_controllers_fit(errors);
        self.is_among_voters(errors);
        self.begins_without_others(errors);
        if self.is_controller() {
            self.controller_can_be_reached(errors);
        } else {
            self.broker_finds_the_quorum(errors);
        }
        self.listeners_fit_roles(errors);
    }

    /// Two voters with the same id or address would be one voter with two votes.
    fn voters_differ(&self, key: &str, voters: &[VoterAddress], errors: &mut Vec<ConfigError>) {
        for (at, voter) in voters.iter().enumerate() {
            for earlier in &voters[..at] {
                let same = match voter.id == earlier.id {
                    true => format!("have the same id, {}", voter.id),
                    false if voter.address() == earlier.address() => {
                        "have the same address".to_owned()
                    }
                    false => continue,
                };
                let message = format!("{earlier} and {voter} {same}; each voter needs its own");
                self.reject(key, message, errors);
            }
        }
    }

    fn initial_controllers_fit(&self, errors: &mut Vec<ConfigError>) {
        let all: Vec<VoterAddress> = self.initial_controllers().cloned().collect();
        self.voters_differ(INITIAL, &all, errors);
        if let Some(own) = all.iter().find(|one| one.id == self.node_id && !self.is_controller()) {
            let message = format!(
                "{own} is this node, which does not have the controller role; set \
                 process.roles=broker,controller, or remove it from the list"
            );
            self.reject(INITIAL, message, errors);
        }
    }

    /// Checks the setting `ottla.begin.without`, which must come from the flag `--begin-without`. In a file it would also apply to
    /// later starts, where a node with an empty disk could bootstrap a second quorum.
    fn begins_without_others(&self, errors: &mut Vec<ConfigError>) {
        let words = &self.ottla.begin_without;
        if words.is_empty() {
            return;
        }
        let set = self.layers.fixed(WITHOUT);
        if !set.is_some_and(|set| matches!(set.origin, SettingOrigin::Flag { .. })) {
            let message = "it is valid for one start only; remove it here, and use the flag \
                           --begin-without";
            return self.reject(WITHOUT, message, errors);
        }
        let quorum = &self.quorum;
        let ids = quorum.voters.iter().map(|voter| voter.id.to_string());
        let servers = quorum.bootstrap_servers.iter().map(ToString::to_string);
        let known: Vec<String> = ids.chain(servers).collect();
        for word in words.iter().filter(|word| !known.contains(word)) {
            let known = known.join(", ");
            self.reject(WITHOUT, format!("{word} is not one of the controllers: {known}"), errors);
        }
    }

    fn is_among_voters(&self, errors: &mut Vec<ConfigError>) {
        let voters = &self.quorum.voters;
        let id = self.node_id;
        let is_voter = voters.iter().any(|voter| voter.id == id);
        if voters.is_empty() || is_voter == self.is_controller() {
            return;
        }
        let words: Vec<String> = voters.iter().map(ToString::to_string).collect();
        let named = words.join(",");
        let message = if is_voter {
            format!(
                "this node (node.id={id}) is one of the voters {named}, but does not have the \
                 controller role; set process.roles=broker,controller, or remove it from the list"
            )
        } else {
            format!(
                "this node (node.id={id}) has the controller role, but is not one of the voters \
                 {named}; add {id}@host:port on every node, use the right node.id, or set \
                 process.roles=broker"
            )
        };
        self.reject(VOTERS, message, errors);
    }

    /// Other nodes connect to a controller through its controller listener.
    fn controller_can_be_reached(&self, errors: &mut Vec<ConfigError>) {
        let names = &self.listener.controller_listener_names;
        for name in names {
            if !self.listeners.iter().any(|own| own.name.eq_ignore_ascii_case(name)) {
                let message = format!(
                    "listeners has no entry for {name}; add {name}://:9093 to listeners, or remove \
                     the name here"
                );
                self.reject(NAMES, message, errors);
            }
        }
        let is_quorum = self.has_peers() || !self.quorum.bootstrap_servers.is_empty();
        if names.is_empty() && is_quorum {
            let message = "other nodes cannot reach this controller: it has no listener for them; \
                           set controller.listener.names=CONTROLLER and add CONTROLLER://:9093 to \
                           listeners";
            self.reject(NAMES, message, errors);
        }
    }

    fn broker_finds_the_quorum(&self, errors: &mut Vec<ConfigError>) {
        if self.quorum.voters.is_empty() && self.quorum.bootstrap_servers.is_empty() {
            let message = "a node without the controller role needs to know where the controllers \
                           are; set controller.quorum.bootstrap.servers=host:port, or \
                           controller.quorum.voters with the same value as on the controllers";
            self.reject("controller.quorum.bootstrap.servers", message, errors);
        }
        for listener in self.listeners.iter().filter(|listener| listener.is_controller) {
            let message = format!(
                "{} is in listeners, but this node does not have the controller role; remove it \
                 from listeners, or set process.roles=broker,controller",
                listener.name
            );
            self.reject(NAMES, message, errors);
        }
    }

    fn listeners_fit_roles(&self, errors: &mut Vec<ConfigError>) {
        let clients: Vec<&str> = self
            .listeners
            .iter()
            .filter(|listener| !listener.is_controller)
            .map(|listener| listener.name.as_str())
            .collect();
        if self.is_broker() && clients.is_empty() {
            let message = "all listeners belong to the controller; add one for clients";
            self.reject("listeners", message, errors);
        }
        if !self.is_broker() && !clients.is_empty() {
            let message = format!(
                "{} is for clients, but this node has only the controller role; remove it, add it \
                 to controller.listener.names, or set process.roles=broker,controller",
                clients.join(", ")
            );
            self.reject("listeners", message, errors);
        }
    }
}
