//! The machines of a cluster. Nodes are both broker and controller, or some are brokers and some are controllers.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::net::{IpAddr, SocketAddr};
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use ottla_config::{Layers, Setting};
use ottla_env::sim::{LossPlan, Sim, SimDisk, SimEnv, SimStore};
use ottla_env::store::Store;
use ottla_env::{Env, MonoTime};
use tokio::sync::oneshot;

use super::choice::{Choice, CompactionWork, Moves, SwarmFault};
use super::deeds::OperatorWork;
use super::queue::QueueWork;
use super::rot::SCRUB_INTERVAL;
use crate::node::{Flush, PORT};

/// First log directory of a node.
pub(super) const DATA: &str = "/data";
/// Second log directory, if there is one.
pub(super) const MORE: &str = "/more";
/// Port of the controller listeners.
const CONTROLLER_PORT: u16 = 9093;
/// Setting that limits the speed of copying between log directories.
pub(super) const MOVE_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
/// Limit for an orderly stop, after which the process is killed.
const STOP_LIMIT: Duration = Duration::from_secs(20);

/// State of a node's process.
#[derive(Debug, Default)]
enum Process {
    #[default]
    None,
    Starting(oneshot::Receiver<Result<(), String>>),
    Serving,
    Refused(String),
}

pub(super) type CloneProcess = (oneshot::Receiver<Result<(), String>>, oneshot::Sender<()>);

struct SwarmNode {
    name: String,
    process: Process,
    /// The start of its last process.
    started: MonoTime,
    /// Settings that the operator has changed in the node's file.
    edited: BTreeMap<&'static str, String>,
    /// Requests an orderly stop, and reports its end.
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
    /// Set if the scrubber has a short interval.
    scrub_interval: Option<Duration>,
    /// Number of brokers; they are the first nodes.
    brokers: usize,
    members: Vec<SwarmNode>,
    /// Addresses of the brokers.
    addresses: Vec<SocketAddr>,
    pub(super) cuts: u32,
    pub(super) kills: u32,
}

impl<'a> SwarmCluster<'a> {
    /// Creates machines with empty disks and no processes. Separate controllers come last.
    pub(super) fn new(sim: &'a Sim, flush: Flush, choice: &Choice) -> SwarmCluster<'a> {
        let names = (1..=choice.nodes).map(|number| format!("n{number}"));
        let names = names.chain((1..=choice.controllers).map(|number| format!("k{number}")));
        let member = |name| SwarmNode {
            name,
            process: Process::None,
            started: sim.now(),
            edited: BTreeMap::new(),
            stop: None,
        };
        let members: Vec<SwarmNode> = names.map(member).collect();
        let ips: Vec<_> = members.iter().map(|member| sim.node(&member.name).ip()).collect();
        for member in &members {
            sim.disk(&member.name).set_large_write_bytes(choice.large_write_bytes);
        }
        let addresses = ips[..choice.nodes].iter().map(|ip| SocketAddr::new(*ip, PORT)).collect();
        let &Choice { nodes: brokers, begins_at, moves, compaction, .. } = choice;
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
        &self.members[index].name
    }

    pub(super) fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Addresses of all brokers, separated by commas.
    pub(super) fn bootstrap(&self) -> String {
        let addresses: Vec<String> = self.addresses.iter().map(ToString::to_string).collect();
        addresses.join(",")
    }

    pub(super) fn is_up(&self, index: usize) -> bool {
        self.sim.is_up(self.name(index))
    }

    /// Whether the last process of any broker is older than this time.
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
        let name = self.members[index].name.clone();
        let env =
            if self.sim.is_up(&name) { self.sim.node(&name) } else { self.sim.restart(&name) };
        let (report, started) = oneshot::channel();
        let (stop, stopping) = oneshot::channel();
        let (ended, end) = oneshot::channel();
        let layers = self.layers(index, env.ip());
        env.spawn("node", serve(env.clone(), layers, self.store.clone(), report, stopping, ended));
        self.members[index].process = Process::Starting(started);
        self.members[index].started = self.sim.now();
        self.members[index].stop = Some((stop, end));
    }

    /// Starts a process with the settings of a node on another machine. The receiver reports the result of its start.
    /// The process ends when the sender is dropped.
    pub(super) fn start_clone(&self, index: usize, env: &SimEnv) -> CloneProcess {
        let (report, started) = oneshot::channel();
        let (stop, stopping) = oneshot::channel();
        let layers = self.layers(index, env.ip());
        let (store, ended) = (self.store.clone(), oneshot::channel().0);
        env.spawn("node", serve(env.clone(), layers, store, report, stopping, ended));
        (started, stop)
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
        let settings = self.settings(index, self.sim.node(self.name(index)).ip());
        let found = settings.into_iter().find(|(other, _)| *other == key);
        found.map(|(_, value)| value).unwrap_or_default()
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

    /// Stops the process in good order, or kills it after [`STOP_LIMIT`].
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

    /// Stops all processes at the same time. Returns whether all ended in good order.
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

    fn layers(&self, index: usize, own: IpAddr) -> Layers {
        let settings = self.settings(index, own).into_iter();
        Layers::new(settings.map(|(key, value)| Setting::flag(key, value)))
    }

    /// Settings of a node on the machine with the address `own`.
    fn settings(&self, index: usize, own: IpAddr) -> Vec<(&'static str, String)> {
        let copies = self.brokers.min(3).to_string();
        let copies_of_transactions = copies.clone();
        let mut settings = vec![
            ("node.id", (index + 1).to_string()),
            ("log.dirs", self.directories(index).join(",")),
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
        let is_broker = index < self.brokers;
        let mut listeners = Vec::new();
        if is_broker {
            settings.push(("advertised.listeners", format!("PLAINTEXT://{own}:{PORT}")));
            listeners.push(format!("PLAINTEXT://0.0.0.0:{PORT}"));
        }
        if let Some(rate) = self.moves.and_then(|moves| moves.bytes_per_second) {
            settings.push((MOVE_RATE, rate.to_string()));
        }
        if self.members.len() > 1 {
            let is_controller = self.controllers().contains(&index);
            if is_controller {
                listeners.push(format!("CONTROLLER://0.0.0.0:{CONTROLLER_PORT}"));
            }
            let roles = match (is_broker, is_controller) {
                (true, true) => "broker,controller",
                (true, false) => "broker",
                _ => "controller",
            };
            settings.extend([
                ("process.roles", roles.to_owned()),
                ("controller.listener.names", "CONTROLLER".to_owned()),
                ("controller.quorum.voters", self.voters()),
                ("min.insync.replicas", self.brokers.min(2).to_string()),
                ("transaction.state.log.min.isr", self.brokers.min(2).to_string()),
            ]);
        }
        settings.extend(self.compaction.into_iter().flat_map(CompactionWork::settings));
        settings.extend(self.queue.iter().flat_map(|queue| queue.node_settings(self.brokers)));
        settings.extend(self.store.iter().map(|store| ("ottla.tier.url", store.url().to_owned())));
        let interval = self.scrub_interval.map(|interval| interval.as_millis().to_string());
        settings.extend(interval.map(|interval| ("ottla.scrub.interval.ms", interval)));
        settings.push(("listeners", listeners.join(",")));
        settings.extend(self.begins_at.map(|name| ("ottla.metadata.version", name.to_owned())));
        settings.extend(self.operator.iter().flat_map(OperatorWork::settings));
        let edited = &self.members[index].edited;
        settings.retain(|(key, _)| !edited.contains_key(key));
        settings.extend(edited.clone());
        settings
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

    fn voters(&self) -> String {
        let voter = |index: usize| {
            let ip = self.sim.node(self.name(index)).ip();
            format!("{}@{ip}:{CONTROLLER_PORT}", index + 1)
        };
        self.controllers().map(voter).collect::<Vec<_>>().join(",")
    }
}

/// Runs a node until the machine goes down or a stop is requested.
async fn serve(
    env: SimEnv,
    layers: Layers,
    store: Option<SimStore>,
    started: oneshot::Sender<Result<(), String>>,
    stopping: oneshot::Receiver<()>,
    ended: oneshot::Sender<()>,
) {
    match ottla_on_sim::start(env.clone(), layers).await {
        Ok(mut broker) => {
            if let Some(store) = store {
                ottla_on_sim::attach_tier(&mut broker, Arc::new(store));
            }
            let _ = started.send(Ok(()));
            let asked = tokio::select! {
                biased;
                asked = stopping => asked.is_ok(),
                reason = broker.failed() => {
                    env.fail_node(&reason);
                    false
                }
            };
            // A failed node is shut down too, as in the binary.
            ottla_on_sim::shutdown(broker).await;
            if asked {
                let _ = ended.send(());
            }
        }
        Err(error) => {
            let _ = started.send(Err(error.to_string()));
        }
    }
}

/// The machine of a client.
pub(super) fn client(sim: &Sim, number: usize) -> SimEnv {
    sim.node(&client_name(number))
}

pub(super) fn client_name(number: usize) -> String {
    format!("c{number}")
}
