//! A simulated operator who works on a cluster while its clients write.
//!
//! He performs one action at a time, and waits after each until every replica is in sync. So he never destroys the last copy of
//! a record, except in a `RiskyAction`.
//!
//! `STEADY` is the main topic of the simulated cluster. It exists for the whole run, and no client deletes its records.

mod disks;
mod risky_actions;
mod settings;
mod shuffle;
mod visit;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use ottla_client::admin::{ConfigChange, Resource};
use ottla_client::{Admin, TopicPartition};
use ottla_env::sim::SimEnv;
use ottla_env::{Disk, Env};

use super::closing::CHECK_INTERVAL;
use super::operator_actions::OperatorAction;
use super::work::{self, STEADY};
use super::{RECOVERY_LIMIT, SwarmRun, files};

/// Pause between two checks of a node that is starting.
const START_CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// Percentage of starts after an action that a crash interrupts.
const CRASH_PERCENT: u64 = 35;

/// A way to end a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StopMode {
    Stop,
    Kill,
    PowerCut,
}

impl SwarmRun<'_> {
    /// Performs the operator's actions, if the run has an operator.
    pub(super) async fn operate(&mut self) -> Result<(), String> {
        let Some(work) = self.setup.choice.operator.clone() else { return Ok(()) };
        self.until_all_serve(RECOVERY_LIMIT).await?;
        self.until_healthy().await?;
        for action in work.deeds {
            let node = self.focused.index(self.setup.choice.nodes);
            tracing::info!(deed = ?action, node = node + 1, "the operator begins");
            let done = self.perform_action(action, node).await;
            done.map_err(|text| format!("{action:?} on n{}: {text}", node + 1))?;
        }
        let Some(risky_action) = work.gamble else { return Ok(()) };
        tracing::info!(gamble = ?risky_action, "the operator begins");
        self.perform_risky(risky_action).await.map_err(|text| format!("{risky_action:?}: {text}"))
    }

    async fn perform_action(&mut self, action: OperatorAction, node: usize) -> Result<(), String> {
        match action {
            OperatorAction::Visit(maintenance) => self.visit(node, maintenance).await?,
            OperatorAction::CloneNode => self.clone_node(node).await?,
            OperatorAction::Shuffle => self.shuffle().await?,
            OperatorAction::BadSetting => self.misconfigure(node).await?,
        }
        self.write_everywhere().await
    }

    /// Runs the usual final checks. Also checks that state which is rebuilt from the logs is unchanged, and that the disks have
    /// neither leftover logs nor lost records.
    pub(super) async fn close_after_operator(&mut self) -> Result<(), String> {
        let env = self.clients[0].clone();
        self.until_healthy().await?;
        self.until_swept().await?;
        self.check_rebuilt().await?;
        let reported = self.metadata_of_all(&env).await?.swap_remove(0);
        let replicas = reported
            .into_iter()
            .map(|((topic, index), (.., replicas))| (format!("{topic}-{index}"), replicas));
        let replicas = replicas.collect();
        self.close(self.sim.now()).await?;
        let checked = self.check_leftovers(&replicas).and_then(|()| self.check_kept());
        checked.map_err(|error| format!("the disks cannot be read: {error}"))
    }

    /// Checks that no node keeps a live log of a partition that it is no replica of. Such a log could bring old records back
    /// later.
    fn check_leftovers(&self, replicas: &BTreeMap<String, Vec<i32>>) -> std::io::Result<()> {
        for (id, node) in (1..).zip(0..self.setup.choice.nodes) {
            for folder in disks::partition_folders(&self.cluster, node)? {
                let name = folder.file_name().unwrap_or_default().to_string_lossy();
                let disk = self.cluster.disk(node);
                if replicas.get(&*name).is_some_and(|replicas| !replicas.contains(&id))
                    && !files::values(&disk, &files::segments(&disk, &folder)?)?.is_empty()
                {
                    self.wrong(&format!("n{id} is no replica of {name}, but keeps its records"));
                }
            }
        }
        Ok(())
    }

    fn check_kept(&self) -> std::io::Result<()> {
        let Some(losses) = &self.losses else { return Ok(()) };
        for index in 0..self.setup.choice.partitions {
            let name = format!("{STEADY}-{index}");
            let served = self.setup.recorder.final_records(STEADY, index);
            let served = served.into_iter().map(|(_, value)| value).collect();
            let acknowledged = self.setup.recorder.acknowledged(STEADY, index);
            let mut set_aside = self.set_aside(&name)?;
            // Records that the log no longer serves but that are still in the tiered storage bucket count as kept too.
            set_aside.extend(self.tiered_values(STEADY, index)?);
            if let Some(wrong) = losses.holds(&name, &acknowledged, &served, &set_aside) {
                self.wrong(&wrong.to_string());
            }
        }
        Ok(())
    }

    /// The values of a partition that any node keeps in a `-stray` folder.
    fn set_aside(&self, partition: &str) -> std::io::Result<BTreeSet<String>> {
        let mut found = BTreeSet::new();
        for node in 0..self.setup.choice.nodes {
            let disk = self.cluster.disk(node);
            for root in self.cluster.directories(node).iter().map(Path::new) {
                for entry in disk.read_dir(root)? {
                    let name =
                        entry.name.strip_suffix("-stray").and_then(|name| name.rsplit_once('.'));
                    if name.is_some_and(|(name, _)| name == partition) {
                        found.extend(files::aside_values(&disk, root, &root.join(&entry.name))?);
                    }
                }
            }
        }
        Ok(found)
    }

    /// Starts a clone of a running node. The clone must not serve, and the original must keep running.
    async fn clone_node(&mut self, node: usize) -> Result<(), String> {
        // A new controller cannot tell the clone from the original before it has had a heartbeat from the original.
        self.pause(2_000, 2_500).await;
        let name = format!("copy{}", self.probes);
        let env = self.sim.node_on(&name, disks::back_up(&self.cluster, node));
        let mut clone = self.cluster.start_on(node, &env);
        // Wait for longer than a broker session, so that the clone would get in if the controller let the original's session
        // expire.
        self.pause(5_000, 7_000).await;
        self.write_everywhere().await?;
        if clone.started.try_recv() == Ok(Ok(())) {
            self.wrong(&format!("a copy of n{} serves beside the original", node + 1));
        }
        self.sim.kill(&name);
        Ok(())
    }

    fn wrong(&self, text: &str) {
        self.setup.recorder.wrong(self.sim.now(), "operator", text);
    }

    async fn pause(&mut self, least_ms: u64, most_ms: u64) {
        self.sim.sleep(Duration::from_millis(self.focused.between(least_ms, most_ms))).await;
    }

    /// A new client that knows the running brokers.
    pub(super) fn admin(&self) -> Admin<SimEnv> {
        let addresses = self.cluster.addresses().iter().enumerate();
        let running = addresses.filter(|(node, _)| self.cluster.is_up(*node));
        let running: Vec<String> = running.map(|(_, address)| address.to_string()).collect();
        Admin::new(work::connect(&self.clients[0], &running.join(",")))
    }

    async fn set(
        &self,
        resource: Resource,
        key: &'static str,
        value: Option<&str>,
    ) -> Result<(), String> {
        let change = match value {
            Some(value) => ConfigChange::Set(key.into(), value.to_owned().into()),
            None => ConfigChange::Delete(key.into()),
        };
        let changed = self.admin().alter_configs(&resource, &[change], false).await;
        changed.map_err(|error| format!("liveness: cannot change {key}: {error}"))
    }

    fn any_exit(&mut self) -> StopMode {
        [StopMode::Stop, StopMode::Stop, StopMode::Kill, StopMode::PowerCut][self.focused.index(4)]
    }

    async fn take_down(&mut self, node: usize, exit: StopMode) {
        tracing::info!(node = node + 1, ?exit, "the operator ends a process");
        match exit {
            StopMode::Stop => self.cluster.stop(node).await,
            StopMode::Kill => self.cluster.kill(node),
            StopMode::PowerCut => self.cluster.power_cut(node, None),
        }
    }

    fn start(&mut self, node: usize) {
        tracing::info!(node = node + 1, "the operator starts a process");
        self.cluster.restart(node);
    }

    /// Starts a node. Sometimes its first start ends in a crash, after which the node must still know that it has lost data.
    async fn start_and_maybe_crash(&mut self, node: usize) {
        self.start(node);
        if !self.focused.chance(CRASH_PERCENT) {
            return;
        }
        let name = self.cluster.name(node).to_owned();
        if self.focused.chance(50) {
            self.sim.cut_power_at_effect(&name, self.focused.below(80));
        }
        let most_ms = [10, 100, 1_000][self.focused.index(3)];
        self.pause(1, most_ms).await;
        self.sim.keep_power(&name);
        self.start(node);
    }

    /// Starts all nodes that are down, one after the other.
    async fn start_the_rest(&mut self) {
        for node in self.shuffled(0..self.cluster.len()) {
            if !self.cluster.is_up(node) {
                self.start(node);
                self.pause(0, 500).await;
            }
        }
    }

    fn shuffled(&mut self, nodes: impl Iterator<Item = usize>) -> Vec<usize> {
        let mut shuffled = Vec::new();
        for node in nodes {
            shuffled.insert(self.focused.index(shuffled.len() + 1), node);
        }
        shuffled
    }

    /// Waits until a node serves. No faults are injected here, so a node that refuses to start or fails is an error.
    pub(super) async fn until_serves(&mut self, node: usize) -> Result<(), String> {
        let began = self.sim.now();
        let name = self.cluster.name(node).to_owned();
        loop {
            let serves = self.cluster.serves(node);
            let serves = serves.map_err(|text| format!("{name} refuses to start: {text}"))?;
            if self.cluster.has_failed(node) {
                return Err(format!(
                    "{name} gives up: {}",
                    self.sim.node(&name).node_failed().await
                ));
            }
            if serves {
                return Ok(());
            }
            if self.left(began).is_zero() {
                return Err(format!("liveness: {name} does not serve"));
            }
            self.sim.sleep(START_CHECK_INTERVAL).await;
        }
    }

    /// Waits until all nodes serve, no reassignment is under way, and every replica is in sync. Returns the partitions.
    pub(super) async fn until_healthy(&mut self) -> Result<Vec<TopicPartition>, String> {
        for node in 0..self.cluster.len() {
            self.until_serves(node).await?;
        }
        let began = self.sim.now();
        let admin = self.admin();
        loop {
            let moving = admin.list_reassignments().await;
            if moving.as_ref().is_ok_and(BTreeMap::is_empty) {
                return self.until_all_in_sync(&self.clients[0].clone(), began).await;
            }
            if self.left(began).is_zero() {
                return Err(format!("liveness: reassignments do not end: {moving:?}"));
            }
            self.sim.sleep(CHECK_INTERVAL).await;
        }
    }

    /// Waits until all replicas are in sync, and writes a record to every partition.
    async fn write_everywhere(&mut self) -> Result<(), String> {
        let partitions = self.until_healthy().await?;
        self.probe(&self.clients[0].clone(), &partitions).await
    }

    /// Waits until the running brokers know that a node is down. From then on the controller answers without delay.
    async fn until_seen_down(&self, node: usize) -> Result<(), String> {
        let began = self.sim.now();
        let id = node as i32 + 1;
        loop {
            let known = self.admin().describe_cluster().await;
            if known.is_ok_and(|cluster| !cluster.brokers.contains_key(&id)) {
                return Ok(());
            }
            if self.left(began).is_zero() {
                return Err(format!("liveness: n{id} is down, but is not fenced"));
            }
            self.sim.sleep(CHECK_INTERVAL).await;
        }
    }

    /// Begins a reassignment of a partition of `STEADY`, or cancels one. Returns whether the controller agreed.
    async fn reassign(&self, index: i32, replicas: Option<Vec<i32>>) -> Result<bool, String> {
        let moves = BTreeMap::from([(TopicPartition::new(STEADY, index), replicas)]);
        let fates = self.admin().alter_reassignments(&moves).await;
        let fates = fates.map_err(|error| format!("liveness: cannot reassign: {error}"))?;
        tracing::info!(?moves, ?fates, "the operator reassigns");
        Ok(fates.values().all(Result::is_ok))
    }

    async fn replicas(&self, index: i32) -> Result<Vec<i32>, String> {
        let partition = TopicPartition::new(STEADY, index);
        let topic = self.admin().describe_topic(&partition.topic).await;
        let topic =
            topic.map_err(|error| format!("liveness: cannot describe {partition}: {error}"))?;
        Ok(topic.partition(index).map(|found| found.replicas.clone()).unwrap_or_default())
    }

    /// Gives each partition of `STEADY` at least `least` replicas, all of them in sync.
    async fn raise_replication_factor(&mut self, least: usize) -> Result<(), String> {
        for index in 0..self.setup.choice.partitions {
            if self.replicas(index).await?.len() < least {
                self.reassign(index, Some(vec![1, 2, 3])).await?;
            }
        }
        self.until_healthy().await.map(drop)
    }
}
