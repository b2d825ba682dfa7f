//! The nodes of the balancer scenarios: five brokers, and either a separate controller or the first three brokers as voters.

use std::net::Ipv4Addr;
use std::time::Duration;

use ottla_config::Layers;
use ottla_env::sim::{Random, Sim};
use ottla_on_sim::{NodeLaunch, NodeSettings, ProcessRoles, quorum_voters};

use crate::node::{Flush, PORT};

pub(super) const BROKERS: i32 = 5;
/// The node id of the separate controller.
const CONTROLLER: i32 = 6;
pub(super) const INTERVAL: Duration = Duration::from_millis(300);
/// The time after which the balancer replaces a missing broker. It is longer than a session timeout plus a restart.
const ABSENT: Duration = Duration::from_secs(15);

pub(super) struct BalanceMachines<'a> {
    sim: &'a Sim,
    flush: Flush,
    has_own_controller: bool,
    /// The brokers up to this id have a rack at their next start.
    pub(super) racks_up_to: i32,
    has_two_dirs: bool,
}

impl<'a> BalanceMachines<'a> {
    pub(super) fn new(sim: &'a Sim, flush: Flush, random: &mut Random) -> BalanceMachines<'a> {
        let [has_own_controller, has_racks, has_two_dirs] =
            [50, 30, 30].map(|odds| random.chance(odds));
        let racks_up_to = if has_racks { BROKERS } else { 0 };
        BalanceMachines { sim, flush, has_own_controller, racks_up_to, has_two_dirs }
    }

    pub(super) fn has_racks(&self) -> bool {
        self.racks_up_to == BROKERS
    }

    pub(super) fn choice(&self) -> String {
        let Self { has_own_controller, has_two_dirs, .. } = self;
        let has_racks = self.has_racks();
        format!(
            "own controller: {has_own_controller}, racks: {has_racks}, two directories: {has_two_dirs}"
        )
    }

    /// The nodes that start first: all except the broker that joins later.
    pub(super) fn initial_brokers(&self) -> Vec<i32> {
        (1..BROKERS).chain(self.has_own_controller.then_some(CONTROLLER)).collect()
    }

    pub(super) fn bootstrap(&self) -> String {
        let address = |id| format!("{}:{PORT}", self.sim.node(&name(id)).ip());
        (1..BROKERS).map(address).collect::<Vec<_>>().join(",")
    }

    /// Starts a process, and the machine if it is down. A start that fails marks the node as failed.
    pub(super) fn start(&self, id: i32) {
        let sim = self.sim;
        let name = name(id);
        let env = sim.node(&name);
        let env = if sim.is_up(&name) { env } else { sim.restart(&name) };
        NodeLaunch::new(env, self.layers(id)).spawn_until_failure();
    }

    fn layers(&self, id: i32) -> Layers {
        let voters = if self.has_own_controller { CONTROLLER..=CONTROLLER } else { 1..=3 };
        let ip = |id| self.sim.node(&name(id)).ip();
        let roles = match id {
            CONTROLLER => ProcessRoles::Controller,
            _ if voters.contains(&id) => ProcessRoles::Combined,
            _ => ProcessRoles::Broker,
        };
        let voters = quorum_voters(voters.map(|id| (id, ip(id))));
        let dirs = if self.has_two_dirs && id != CONTROLLER { "/data,/more" } else { "/data" };
        let mut settings = NodeSettings::member(id, roles, Ipv4Addr::UNSPECIFIED.into(), &voters)
            .set("log.dirs", dirs)
            .set("min.insync.replicas", 2)
            .set("ottla.flush", self.flush.name())
            .set("log.retention.check.interval.ms", 1000)
            .set("log.segment.delete.delay.ms", 0)
            .set("ottla.balance", "on")
            .set("ottla.balance.interval.ms", INTERVAL.as_millis())
            .set("ottla.balance.absent.ms", ABSENT.as_millis());
        if id != CONTROLLER {
            settings =
                settings.set("advertised.listeners", format!("PLAINTEXT://{}:{PORT}", ip(id)));
            if id <= self.racks_up_to {
                settings = settings.set("broker.rack", format!("r{}", id % 2));
            }
        }
        settings.layers()
    }
}

pub(super) fn name(id: i32) -> String {
    format!("n{id}")
}
