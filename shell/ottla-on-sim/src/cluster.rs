//! The machines of a simulated cluster, and the settings that connect their nodes.

use std::cell::RefCell;
use std::net::{IpAddr, SocketAddr};
use std::ops::Deref;

use ottla_env::sim::{Sim, SimEnv};

use crate::node::NodeLaunch;
use crate::settings::{CLIENT_PORT, CONTROLLER_PORT, NodeSettings, ProcessRoles, quorum_voters};

/// A cluster of simulated machines with one node each. It dereferences to the slice of its machines.
///
/// The node at index `i` has the id `i + 1`. All controllers are voters. To inject a fault, pass a machine's name to [`Sim`].
pub struct SimCluster {
    machines: Vec<ClusterMachine>,
    /// Settings of all nodes. They replace those of [`NodeSettings::member`], and `None` removes a key.
    shared: Vec<(&'static str, Option<String>)>,
}

impl SimCluster {
    /// Creates the machines that do not exist yet, in this order. Starts no node.
    ///
    /// Creating a machine draws random numbers and takes the next IP address, so the order is part of what a seed means.
    pub fn new(sim: &Sim, nodes: impl IntoIterator<Item = (String, ProcessRoles)>) -> SimCluster {
        let mut machines = Vec::new();
        for (id, (name, roles)) in (1..).zip(nodes) {
            let env = RefCell::new(sim.node(&name));
            machines.push(ClusterMachine { id, name, roles, env });
        }
        SimCluster { machines, shared: Vec::new() }
    }

    /// Like [`SimCluster::new`], for nodes that are each both broker and controller.
    pub fn combined(sim: &Sim, names: impl IntoIterator<Item = String>) -> SimCluster {
        SimCluster::new(sim, names.into_iter().map(|name| (name, ProcessRoles::Combined)))
    }

    /// Sets a key for all nodes.
    pub fn set(mut self, key: &'static str, value: impl ToString) -> SimCluster {
        self.shared.push((key, Some(value.to_string())));
        self
    }

    /// Leaves a key out of the settings of all nodes.
    pub fn without(mut self, key: &'static str) -> SimCluster {
        self.shared.push((key, None));
        self
    }

    /// The settings of one node.
    pub fn settings(&self, index: usize) -> NodeSettings {
        let machine = &self[index];
        let own = NodeSettings::member(machine.id, machine.roles, machine.ip(), &self.voters());
        self.shared.iter().fold(own, |settings, (key, value)| match value {
            Some(value) => settings.set(key, value),
            None => settings.without(key),
        })
    }

    /// Prepares the start of a node, with `extra` settings for this start only. Turns its machine on if necessary.
    pub fn launch(&self, sim: &Sim, index: usize, extra: &[(&str, &str)]) -> NodeLaunch {
        NodeLaunch::new(self[index].power_on(sim), self.settings(index).with(extra).layers())
    }

    /// Starts all nodes at the same time with [`NodeLaunch::spawn`], and waits until all of them serve.
    pub async fn start_all(&self, sim: &Sim, extra: &[(&str, &str)]) {
        let starting = (0..self.len()).map(|index| self.launch(sim, index, extra).spawn());
        for started in Vec::from_iter(starting) {
            started.await.expect("the machine stays up during the start");
        }
    }

    /// The value of `controller.quorum.voters`.
    pub fn voters(&self) -> String {
        let voters = self.iter().filter(|machine| machine.roles != ProcessRoles::Broker);
        quorum_voters(voters.map(|machine| (machine.id, machine.ip())))
    }

    /// The client addresses of all brokers.
    pub fn bootstrap_servers(&self) -> Vec<String> {
        let brokers = self.iter().filter(|machine| machine.roles != ProcessRoles::Controller);
        brokers.map(|machine| machine.client_address().to_string()).collect()
    }
}

impl Deref for SimCluster {
    type Target = [ClusterMachine];

    fn deref(&self) -> &[ClusterMachine] {
        &self.machines
    }
}

/// One machine of a [`SimCluster`].
pub struct ClusterMachine {
    /// The value of `node.id`.
    pub id: i32,
    /// The value of `process.roles`.
    pub roles: ProcessRoles,
    name: String,
    env: RefCell<SimEnv>,
}

impl ClusterMachine {
    /// The machine's name in the simulation.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The environment of the machine's process. After a kill or a power cut it is dead until [`ClusterMachine::power_on`].
    pub fn env(&self) -> SimEnv {
        self.env.borrow().clone()
    }

    /// Turns the machine on if it is down, and returns the environment of its current process.
    pub fn power_on(&self, sim: &Sim) -> SimEnv {
        let name = self.name();
        self.env.replace(if sim.is_up(name) { sim.node(name) } else { sim.restart(name) });
        self.env()
    }

    /// The machine's IP address.
    pub fn ip(&self) -> IpAddr {
        self.env.borrow().ip()
    }

    /// The address of the node's client listener.
    pub fn client_address(&self) -> SocketAddr {
        SocketAddr::new(self.ip(), CLIENT_PORT)
    }

    /// The address of the node's controller listener.
    pub fn controller_address(&self) -> SocketAddr {
        SocketAddr::new(self.ip(), CONTROLLER_PORT)
    }
}
