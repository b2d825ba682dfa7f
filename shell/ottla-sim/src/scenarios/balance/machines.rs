//! The nodes of a run: five brokers, and either a controller of its own or the first three brokers as voters.

use std::time::Duration;

use ottla_config::{Layers, Setting};
use ottla_env::Env;
use ottla_env::sim::{Random, Sim, SimEnv};

use crate::node::{Flush, PORT};

pub(super) const BROKERS: i32 = 5;
/// Id of the controller that is no broker.
const CONTROLLER: i32 = 6;
pub(super) const INTERVAL: Duration = Duration::from_millis(300);
/// Longer than a session timeout and a restart.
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

    /// All nodes but the broker that joins.
    pub(super) fn founders(&self) -> Vec<i32> {
        (1..BROKERS).chain(self.has_own_controller.then_some(CONTROLLER)).collect()
    }

    pub(super) fn bootstrap(&self) -> String {
        let address = |id| format!("{}:{PORT}", self.sim.node(&name(id)).ip());
        (1..BROKERS).map(address).collect::<Vec<_>>().join(",")
    }

    /// Starts a process, and the machine if it is down. A start that fails marks the node as failed.
    pub(super) fn start(&self, id: i32) {
        let (sim, name) = (self.sim, name(id));
        let env = sim.node(&name);
        let env = if sim.is_up(&name) { env } else { sim.restart(&name) };
        env.spawn("node", serve(env.clone(), self.layers(id)));
    }

    fn layers(&self, id: i32) -> Layers {
        let voters = if self.has_own_controller { CONTROLLER..=CONTROLLER } else { 1..=3 };
        let ip = |id| self.sim.node(&name(id)).ip();
        let (roles, listeners) = match (id != CONTROLLER, voters.contains(&id)) {
            (true, true) => {
                ("broker,controller", "PLAINTEXT://0.0.0.0:9092,CONTROLLER://0.0.0.0:9093")
            }
            (true, false) => ("broker", "PLAINTEXT://0.0.0.0:9092"),
            (false, _) => ("controller", "CONTROLLER://0.0.0.0:9093"),
        };
        let voters: Vec<String> = voters.map(|id| format!("{id}@{}:9093", ip(id))).collect();
        let dirs = if self.has_two_dirs && id != CONTROLLER { "/data,/more" } else { "/data" };
        let mut settings = vec![
            ("node.id", id.to_string()),
            ("process.roles", roles.to_owned()),
            ("listeners", listeners.to_owned()),
            ("controller.listener.names", "CONTROLLER".to_owned()),
            ("controller.quorum.voters", voters.join(",")),
            ("log.dirs", dirs.to_owned()),
            ("min.insync.replicas", "2".to_owned()),
            ("ottla.flush", self.flush.name().to_owned()),
            ("log.retention.check.interval.ms", "1000".to_owned()),
            ("log.segment.delete.delay.ms", "0".to_owned()),
            ("ottla.balance", "on".to_owned()),
            ("ottla.balance.interval.ms", INTERVAL.as_millis().to_string()),
            ("ottla.balance.absent.ms", ABSENT.as_millis().to_string()),
        ];
        if id != CONTROLLER {
            settings.push(("advertised.listeners", format!("PLAINTEXT://{}:{PORT}", ip(id))));
            settings
                .extend((id <= self.racks_up_to).then(|| ("broker.rack", format!("r{}", id % 2))));
        }
        Layers::new(settings.into_iter().map(|(key, value)| Setting::flag(key, value)))
    }
}

pub(super) fn name(id: i32) -> String {
    format!("n{id}")
}

/// Runs a node until its machine goes down.
async fn serve(env: SimEnv, layers: Layers) {
    let reason = match ottla_on_sim::start(env.clone(), layers).await {
        Ok(broker) => broker.failed().await,
        Err(error) => error.to_string(),
    };
    env.fail_node(&reason);
}
