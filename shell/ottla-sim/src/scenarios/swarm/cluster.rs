//! The cluster of the swarm scenario. Nodes are both broker and controller, or some are brokers and some are controllers.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use ottla_env::sim::{LossPlan, Sim, SimDisk, SimEnv, SimStore};
use ottla_env::store::Store;
use ottla_env::{Env, MonoTime};
use ottla_on_sim::{
    ClusterMachine, NodeLaunch, NodeProcess, NodeSettings, ProcessRoles, SimCluster, StartResult,
};
use tokio::sync::oneshot;

use super::bit_flips::SCRUB_INTERVAL;
use super::choice::{CompactionWork, Moves, SwarmFault, SwarmOptions};
use super::operator_actions::OperatorWork;
use super::queue::QueueWork;
use crate::node::{Flush, PORT};

/// First log directory of a node.
pub(super) const DATA: &str = "/data";
/// Second log directory, if there is one.
pub(super) const MORE: &str = "/more";
/// Setting that limits the speed of copying between log directories.
pub(super) const MOVE_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
/// Limit for a clean shutdown, after which the process is killed.
const STOP_LIMIT: Duration = Duration::from_secs(20);

/// State of a node's process.
#[derive(Debug, Default)]
enum Process {
    #[default]
    None,
    Starting(StartResult),
    Serving,
    Refused(String),
}

struct SwarmNode {
    process: Process,
    /// The time at which the node's last process was started.
    started: MonoTime,
    /// Settings that the operator has changed in the node's file.
    edited: BTreeMap<&'static str, String>,
    /// Requests a clean shutdown, and reports its end.
    stop: Option<(oneshot::Sender<()>, oneshot::Receiver<()>)>,
}

pub(super) struct SwarmCluster<'a> {
    sim: &'a Sim,
    flush: Flush,
    begins_at: Option<&'static str>,
    moves: Option<Moves>,
    compaction: Option<CompactionWork>,
    operator: Option<OperatorWork>,
    queue: Option<QueueWork>,
    /// The object store of tiered topics.
    pub(super) store: Option<SimStore>,
    /// The interval of the scrubber (the background CRC check), if the run sets a short one.
    scrub_interval: Option<Duration>,
    /// Number of brokers; they are the first nodes.
    brokers: usize,
    machines: SimCluster,
    /// The state of the node on each machine.
    members: Vec<SwarmNode>,
    /// Addresses of the brokers.
    addresses: Vec<SocketAddr>,
    pub(super) cuts: u32,
    pub(super) kills: u32,
}

impl<'a> SwarmCluster<'a> {
    /// Creates machines with empty disks and no processes. Separate controllers come last.
    pub(super) fn new(sim: &'a Sim, flush: Flush, choice: &SwarmOptions) -> SwarmCluster<'a> {
        let roles =
            if choice.controllers == 0 { ProcessRoles::Combined } else { ProcessRoles::Broker };
        let brokers = (1..=choice.nodes).map(|number| (format!("n{number}"), roles));
        let controllers =
            (1..=choice.controllers).map(|number| (format!("k{number}"), ProcessRoles::Controller));
        let machines = SimCluster::new(sim, brokers.chain(controllers));
        let member = |_| SwarmNode {
            process: Process::None,
            started: sim.now(),
            edited: BTreeMap::new(),
            stop: None,
        };
        let members = machines.iter().map(member).collect();
        for machine in machines.iter() {
            sim.disk(machine.name()).set_large_write_bytes(choice.large_write_bytes);
        }
        let addresses =
            machines[..choice.nodes].iter().map(ClusterMachine::client_address).collect();
        let &SwarmOptions { nodes: brokers, begins_at, moves, compaction, .. } = choice;
        SwarmCluster {
            sim,
            flush,
            begins_at,
            moves,
            compaction,
            operator: choice.operator.clone(),
            queue: choice.queue,
            store: None,
            scrub_interval: match choice.faults.contains(&SwarmFault::BitFlip) {
                true => Some(SCRUB_INTERVAL),
                false => choice.tier.and_then(|tier| tier.scrub_interval),
            },
            brokers,
            machines,
            members,
            addresses,
            cuts: 0,
            kills: 0,
        }
    }

    /// Number of nodes, including separate controllers.
    pub(super) fn len(&self) -> usize {
        self.members.len()
    }

    pub(super) fn name(&self, index: usize) -> &str {
        self.machines[index].name()
    }

    pub(super) fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Addresses of all brokers, separated by commas.
    pub(super) fn bootstrap(&self) -> String {
        self.machines.bootstrap_servers().join(",")
    }

    pub(super) fn is_up(&self, index: usize) -> bool {
        self.sim.is_up(self.name(index))
    }

    /// Whether any broker has been running without a restart since before this time.
    pub(super) fn has_broker_since(&self, time: MonoTime) -> bool {
        (0..self.brokers).any(|index| self.is_up(index) && self.members[index].started < time)
    }

    /// Whether the node is running, but has reported that it cannot continue.
    pub(super) fn has_failed(&self, index: usize) -> bool {
        self.is_up(index) && self.sim.node(self.name(index)).is_node_failed()
    }

    /// Completes when one of these nodes reports that it cannot continue.
    pub(super) async fn until_failed(&self, among: impl Iterator<Item = usize>) {
        let wait = |index| {
            let env = self.sim.node(self.name(index));
            Box::pin(async move { drop(env.node_failed().await) })
        };
        let mut waits: Vec<Pin<Box<_>>> = among.map(wait).collect();
        poll_fn(|cx| {
            let is_one = waits.iter_mut().any(|wait| wait.as_mut().poll(cx).is_ready());
            if is_one { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    /// Starts a process on a machine that has none. Turns the machine on if necessary.
    pub(super) fn start(&mut self, index: usize) {
        let env = self.machines[index].power_on(self.sim);
        let NodeProcess { started, stop, stopped } = self.start_on(index, &env);
        self.members[index].process = Process::Starting(started);
        self.members[index].started = self.sim.now();
        self.members[index].stop = Some((stop, stopped));
    }

    /// Starts a process with the settings of a node on the machine `env`, which need not be the node's own.
    pub(super) fn start_on(&self, index: usize, env: &SimEnv) -> NodeProcess {
        let layers = self.settings(index, env.ip()).layers();
        let store = self.store.clone().map(|store| Arc::new(store) as Arc<dyn Store>);
        NodeLaunch::new(env.clone(), layers).spawn_like_binary(store)
    }

    /// Changes a setting for the next starts of a node. `None` takes the change back.
    pub(super) fn edit(&mut self, index: usize, key: &'static str, value: Option<String>) {
        let edited = &mut self.members[index].edited;
        match value {
            Some(value) => edited.insert(key, value),
            None => edited.remove(key),
        };
    }

    /// The value of a setting at the next start of a node.
    pub(super) fn setting(&self, index: usize, key: &str) -> String {
        let settings = self.settings(index, self.machines[index].ip());
        settings.first(key).unwrap_or_default().to_owned()
    }

    /// Kills the node's process, if there is one, and starts a new one.
    pub(super) fn restart(&mut self, index: usize) {
        if self.is_up(index) {
            self.kill(index);
        }
        self.start(index);
    }

    pub(super) fn kill(&mut self, index: usize) {
        if !self.is_up(index) {
            return;
        }
        self.kills += 1;
        self.sim.kill(self.name(index));
        self.down(index);
    }

    pub(super) fn power_cut(&mut self, index: usize, plan: Option<&LossPlan>) {
        if !self.is_up(index) {
            return;
        }
        self.cuts += 1;
        let name = self.name(index);
        match plan {
            Some(plan) => self.sim.power_cut_with(name, plan),
            None => self.sim.power_cut(name),
        }
        self.down(index);
    }

    /// Records that the machine went down by itself.
    pub(super) fn down(&mut self, index: usize) {
        self.members[index].process = Process::None;
        self.members[index].stop = None;
    }

    /// Stops the process cleanly, or kills it after [`STOP_LIMIT`].
    pub(super) async fn stop(&mut self, index: usize) {
        if let Some((stop, end)) = self.members[index].stop.take() {
            let _ = stop.send(());
            let down = self.sim.until_down(self.name(index));
            tokio::select! {
                biased;
                () = down => {}
                _ = end => {}
                () = self.sim.sleep(STOP_LIMIT) => {}
            }
        }
        self.kill(index);
    }

    /// Stops all processes at the same time. Returns whether all ended cleanly.
    pub(super) async fn stop_all(&mut self) -> bool {
        let stops: Vec<_> =
            self.members.iter_mut().filter_map(|member| member.stop.take()).collect();
        let mut ends = Vec::new();
        for (stop, end) in stops {
            let _ = stop.send(());
            ends.push(end);
        }
        let ended = async {
            let mut all = true;
            for end in ends {
                all &= end.await.is_ok();
            }
            all
        };
        let all = tokio::select! {
            biased;
            all = ended => all,
            () = self.sim.sleep(STOP_LIMIT) => false,
        };
        (0..self.members.len()).for_each(|index| self.kill(index));
        all
    }

    pub(super) fn disk(&self, index: usize) -> SimDisk {
        self.sim.disk(self.name(index))
    }

    /// Whether the node serves clients. Fails if it refused to start.
    pub(super) fn serves(&mut self, index: usize) -> Result<bool, String> {
        let member = &mut self.members[index];
        if let Process::Starting(started) = &mut member.process {
            match started.try_recv() {
                Ok(Ok(())) => member.process = Process::Serving,
                Ok(Err(text)) => member.process = Process::Refused(text),
                Err(oneshot::error::TryRecvError::Closed) => {
                    member.process = Process::Refused("the start was dropped".to_owned());
                }
                Err(oneshot::error::TryRecvError::Empty) => {}
            }
        }
        match &member.process {
            Process::Refused(text) => Err(text.clone()),
            process => Ok(matches!(process, Process::Serving)),
        }
    }

    /// Settings of a node on the machine with the address `own`.
    fn settings(&self, index: usize, own: IpAddr) -> NodeSettings {
        let copies = self.brokers.min(3).to_string();
        let copies_of_transactions = copies.clone();
        let mut settings = vec![
            ("offsets.topic.num.partitions", "2".to_owned()),
            ("offsets.topic.replication.factor", copies.clone()),
            ("default.replication.factor", copies),
            ("auto.create.topics.enable", "false".to_owned()),
            ("log.retention.check.interval.ms", "1000".to_owned()),
            ("group.initial.rebalance.delay.ms", "0".to_owned()),
            ("group.consumer.min.session.timeout.ms", "1000".to_owned()),
            ("group.consumer.session.timeout.ms", "6000".to_owned()),
            ("transaction.state.log.num.partitions", "2".to_owned()),
            ("transaction.state.log.replication.factor", copies_of_transactions),
            ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "1000".to_owned()),
            ("ottla.flush", self.flush.name().to_owned()),
        ];
        if index < self.brokers {
            settings.push(("advertised.listeners", format!("PLAINTEXT://{own}:{PORT}")));
        }
        if let Some(rate) = self.moves.and_then(|moves| moves.bytes_per_second) {
            settings.push((MOVE_RATE, rate.to_string()));
        }
        if self.members.len() > 1 {
            settings.extend([
                ("min.insync.replicas", self.brokers.min(2).to_string()),
                ("transaction.state.log.min.isr", self.brokers.min(2).to_string()),
            ]);
        }
        settings.extend(self.compaction.into_iter().flat_map(CompactionWork::settings));
        settings.extend(self.queue.iter().flat_map(|queue| queue.node_settings(self.brokers)));
        settings.extend(self.store.iter().map(|store| ("ottla.tier.url", store.url().to_owned())));
        // A run lasts minutes, and must reach the deletions after a restart.
        settings
            .extend(self.store.iter().map(|_| ("ottla.tier.delete.delay.ms", "8000".to_owned())));
        let interval = self.scrub_interval.map(|interval| interval.as_millis().to_string());
        settings.extend(interval.map(|interval| ("ottla.scrub.interval.ms", interval)));
        settings.extend(self.begins_at.map(|name| ("ottla.metadata.version", name.to_owned())));
        settings.extend(self.operator.iter().flat_map(OperatorWork::settings));
        let settings = self.member_settings(index).with(&settings);
        self.members[index]
            .edited
            .iter()
            .fold(settings, |settings, (key, value)| settings.set(key, value))
    }

    /// The id, roles, listeners, voters and log directories of a node. A single node runs without any quorum settings.
    fn member_settings(&self, index: usize) -> NodeSettings {
        let machine = &self.machines[index];
        let any = IpAddr::from(Ipv4Addr::UNSPECIFIED);
        let settings = match self.len() {
            1 => NodeSettings::default()
                .set("node.id", machine.id)
                .set("listeners", format!("PLAINTEXT://{any}:{PORT}")),
            _ => NodeSettings::member(machine.id, machine.roles, any, &self.machines.voters()),
        };
        settings.set("log.dirs", self.directories(index).join(","))
    }

    /// Log directories of a node. Separate controllers have only one.
    pub(super) fn directories(&self, index: usize) -> &'static [&'static str] {
        let has_two = self.moves.is_some() && index < self.brokers;
        if has_two { &[DATA, MORE] } else { &[DATA] }
    }

    /// Indexes of the voters: the separate controllers, or all nodes.
    pub(super) fn controllers(&self) -> Range<usize> {
        let apart = self.brokers < self.members.len();
        if apart { self.brokers..self.members.len() } else { 0..self.members.len() }
    }
}

/// The machine of a client.
pub(super) fn client(sim: &Sim, number: usize) -> SimEnv {
    sim.node(&client_name(number))
}

pub(super) fn client_name(number: usize) -> String {
    format!("c{number}")
}
