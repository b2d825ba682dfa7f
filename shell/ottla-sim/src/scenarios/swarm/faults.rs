//! Injects faults, and ends them some time later.

use std::path::Path;
use std::time::Duration;

use ottla_env::MonoTime;
use ottla_env::sim::{LossPlan, Op, Random, Sim};

use super::bit_flips::FlippedBatches;
use super::choice::{SwarmFault, SwarmOptions};
use super::cluster::{MORE, SwarmCluster, client_name};
use crate::temporary_faults::TemporaryFault;

/// Maximum number of write operations on a disk before a planned power cut.
const EFFECTS_MAX: u64 = 200;
/// Longest time until a failed machine is restarted.
const DOWN_MS_MAX: u64 = 4_000;
/// Minimum and maximum number of free bytes of a full disk.
const ROOM: (u64, u64) = (0, 1 << 18);
/// Percentage of disk errors that remove the second log directory, if a node has two.
const LOST_PERCENT: u64 = 40;
/// Longest time that a failed process still runs.
const DYING_MS_MAX: u64 = 50;
/// The percentage of faults that are temporary, which means that they do not end the process, in runs that have such faults.
const TEMPORARY_PERCENT: u64 = 60;
/// The maximum error of a wall clock. It stays below one hour, because brokers reject timestamps that are further in the future.
const SKEW_MS_MAX: u64 = 50 * 60_000;
/// Largest error of a clock's speed: one percent.
const DRIFT_PPM_MAX: u64 = 10_000;

/// The action that ends a fault.
enum FaultEnd {
    /// Start the node again, with an intact disk.
    Restart(usize),
    /// Bring the lost log directory back, and start the node again.
    Find(usize),
    Heal(Vec<(String, String)>),
    QuickDisk(usize),
    QuickLink(String, String),
    Resume(usize),
    /// End a temporary fault. The node has recovered by itself, or has ended.
    Pass(usize, TemporaryFault),
}

/// Current faults, and when they end.
pub(super) struct SwarmFaults<'a> {
    sim: &'a Sim,
    random: Random,
    /// Random numbers for temporary faults.
    temporary: Random,
    choice: SwarmOptions,
    /// Names of all machines, including those of clients.
    machines: Vec<String>,
    fault_ends: Vec<(MonoTime, FaultEnd)>,
    /// Nodes for which a restart is already scheduled.
    will_restart: Vec<bool>,
    /// Nodes whose second log directory is lost, also after restarts.
    has_lost: Vec<bool>,
    /// Error of each node's wall clock.
    skews_ms: Vec<i64>,
    pub(super) flipped: FlippedBatches,
    pub(super) count: u32,
}

impl<'a> SwarmFaults<'a> {
    pub(super) fn new(
        sim: &'a Sim,
        choice: &SwarmOptions,
        cluster: &SwarmCluster<'_>,
        clients: usize,
        [random, temporary]: [Random; 2],
    ) -> SwarmFaults<'a> {
        let nodes = (0..cluster.len()).map(|index| cluster.name(index).to_owned());
        let machines = nodes.chain((1..=clients).map(client_name)).collect();
        SwarmFaults {
            sim,
            random,
            temporary,
            choice: choice.clone(),
            machines,
            fault_ends: Vec::new(),
            will_restart: vec![false; cluster.len()],
            has_lost: vec![false; cluster.len()],
            skews_ms: vec![0; cluster.len()],
            flipped: FlippedBatches::default(),
            count: 0,
        }
    }

    /// Injects faults for the chosen time.
    pub(super) async fn make(&mut self, cluster: &mut SwarmCluster<'_>) {
        let end = self.sim.now() + Duration::from_millis(self.choice.faults_ms);
        let mut next = self.sim.now();
        while self.sim.now() < end {
            let next_end = self.fault_ends.iter().map(|(at, _)| *at).min().unwrap_or(end);
            let until = next.min(next_end).min(end);
            let is_noticed = |index: &usize| cluster.is_up(*index) && !self.will_restart[*index];
            tokio::select! {
                biased;
                () = cluster.until_failed((0..cluster.len()).filter(is_noticed)) => {}
                () = self.sim.sleep(until.since(self.sim.now())) => {}
            }
            self.notice_failures(cluster);
            self.end_due_faults(cluster);
            if self.sim.now() >= next {
                if !self.begins_temporary_fault(cluster) {
                    let fault = self.choice.faults[self.random.index(self.choice.faults.len())];
                    self.inject(fault, cluster).await;
                }
                let calm = self.random.between(10, self.choice.calm_ms);
                next = self.sim.now() + Duration::from_millis(calm);
            }
        }
    }

    /// Ends all faults.
    pub(super) fn end_all_faults(&mut self, cluster: &mut SwarmCluster<'_>) {
        self.notice_failures(cluster);
        for (_, fault_end) in std::mem::take(&mut self.fault_ends) {
            self.end_fault(fault_end, cluster);
        }
        for index in 0..cluster.len() {
            let name = cluster.name(index);
            self.sim.jump_wall_clock(name, -std::mem::take(&mut self.skews_ms[index]));
            self.sim.set_drift(name, 0);
            self.sim.keep_power(name);
            TemporaryFault::end_all(self.sim, name);
            if !matches!(cluster.serves(index), Ok(true)) && !cluster.is_up(index)
                || cluster.serves(index).is_err()
                || cluster.has_failed(index)
            {
                cluster.restart(index);
            }
        }
    }

    /// Plans a restart, as a supervisor would, for machines that lost their power, and for processes that have failed
    /// or refused to start.
    fn notice_failures(&mut self, cluster: &mut SwarmCluster<'_>) {
        for index in 0..cluster.len() {
            if self.will_restart[index] {
                continue;
            }
            if !cluster.is_up(index) {
                cluster.down(index);
                cluster.cuts += 1;
                self.restart_later(index);
            } else if cluster.has_failed(index) {
                self.will_restart[index] = true;
                let dying = Duration::from_millis(self.temporary.below(DYING_MS_MAX));
                self.fault_ends.push((self.sim.now() + dying, FaultEnd::Restart(index)));
            } else if !self.choice.temporary_faults.is_empty() && cluster.serves(index).is_err() {
                self.restart_later(index);
            }
        }
    }

    /// Decides at random whether the next fault is a temporary one, and begins it if so. Returns whether it did.
    fn begins_temporary_fault(&mut self, cluster: &SwarmCluster<'_>) -> bool {
        let kinds = &self.choice.temporary_faults;
        if kinds.is_empty() || !self.temporary.chance(TEMPORARY_PERCENT) {
            return false;
        }
        let kind = kinds[self.temporary.index(kinds.len())];
        let index = self.temporary.index(cluster.len());
        if cluster.is_up(index) && !self.will_restart[index] {
            self.count += 1;
            let text = kind.begin(self.sim, cluster.name(index), &mut self.temporary);
            tracing::info!(node = cluster.name(index), text, "fault begins");
            self.later(FaultEnd::Pass(index, kind));
        }
        true
    }

    fn restart_later(&mut self, index: usize) {
        if !std::mem::replace(&mut self.will_restart[index], true) {
            let down = self.random.below(DOWN_MS_MAX);
            let at = self.sim.now() + Duration::from_millis(down);
            self.fault_ends.push((at, FaultEnd::Restart(index)));
        }
    }

    fn later(&mut self, fault_end: FaultEnd) {
        let lasts = self.random.between(1, self.choice.lasts_ms);
        self.fault_ends.push((self.sim.now() + Duration::from_millis(lasts), fault_end));
    }

    fn end_due_faults(&mut self, cluster: &mut SwarmCluster<'_>) {
        let now = self.sim.now();
        let (due, rest) =
            std::mem::take(&mut self.fault_ends).into_iter().partition(|(at, _)| *at <= now);
        self.fault_ends = rest;
        let due: Vec<(MonoTime, FaultEnd)> = due;
        for (_, fault_end) in due {
            self.end_fault(fault_end, cluster);
        }
    }

    fn end_fault(&mut self, fault_end: FaultEnd, cluster: &mut SwarmCluster<'_>) {
        match fault_end {
            FaultEnd::Restart(index) => {
                self.end_temporary_faults(index, cluster);
                self.will_restart[index] = false;
                cluster.restart(index);
            }
            FaultEnd::Pass(index, kind) => {
                self.end_temporary_faults(index, cluster);
                // A process cannot recover from some disk errors, so restart it.
                if matches!(kind, TemporaryFault::Calls | TemporaryFault::NoCalls)
                    && !self.will_restart[index]
                {
                    cluster.restart(index);
                }
            }
            FaultEnd::Find(index) => {
                self.sim.disk(cluster.name(index)).clear_faults();
                self.has_lost[index] = false;
                self.will_restart[index] = false;
                cluster.restart(index);
            }
            FaultEnd::Heal(links) => {
                links.iter().for_each(|(from, to)| self.sim.heal_one_way(from, to));
            }
            FaultEnd::QuickDisk(index) => {
                let min = Duration::from_micros(50);
                let max = Duration::from_micros(500);
                self.sim.disk(cluster.name(index)).set_latency(min, max);
            }
            FaultEnd::QuickLink(from, to) => self.sim.set_link_delay(&from, &to, None),
            FaultEnd::Resume(index) => self.sim.resume(cluster.name(index)),
        }
    }

    /// Ends temporary faults. A lost log directory stays lost.
    fn end_temporary_faults(&self, index: usize, cluster: &SwarmCluster<'_>) {
        let name = cluster.name(index);
        TemporaryFault::end_all(self.sim, name);
        if self.has_lost[index] {
            self.sim.disk(name).lose_folder(Path::new(MORE));
        }
    }

    async fn inject(&mut self, fault: SwarmFault, cluster: &mut SwarmCluster<'_>) {
        self.count += 1;
        let index = self.random.index(cluster.len());
        match fault {
            SwarmFault::PowerCut => self.cut_power(index, cluster),
            SwarmFault::PowerCutOfAll => {
                for index in 0..cluster.len() {
                    cluster.power_cut(index, None);
                    self.restart_later(index);
                }
            }
            SwarmFault::Kill => {
                cluster.kill(index);
                self.restart_later(index);
            }
            SwarmFault::Stop => {
                cluster.stop(index).await;
                self.restart_later(index);
            }
            SwarmFault::BitFlip => {
                cluster.kill(index);
                // With a single node, flip bits only in `steady`. Groups and transactions do not survive a loss in the only
                // copy of their topics.
                let topics = &["steady", "table", "__consumer", "__transaction"];
                let topics = if self.choice.nodes == 1 { &topics[..1] } else { topics };
                self.flipped.flip((index, &cluster.disk(index)), topics, &mut self.random);
                self.restart_later(index);
            }
            SwarmFault::DiskError if self.loses_directory(index, cluster) => {}
            SwarmFault::DiskError | SwarmFault::DiskFull | SwarmFault::SlowDisk => {
                self.inject_disk_fault(fault, index, cluster);
            }
            SwarmFault::Pause => {
                if cluster.is_up(index) {
                    self.sim.pause(cluster.name(index));
                    self.later(FaultEnd::Resume(index));
                }
            }
            SwarmFault::ClockJump => {
                let most = [2_000, 60_000, SKEW_MS_MAX][self.random.index(3)];
                let skew = self.random.below(2 * most).cast_signed() - most.cast_signed();
                let before = std::mem::replace(&mut self.skews_ms[index], skew);
                self.sim.jump_wall_clock(cluster.name(index), skew - before);
            }
            SwarmFault::ClockDrift => {
                let ppm = self.random.below(2 * DRIFT_PPM_MAX).cast_signed();
                self.sim.set_drift(cluster.name(index), ppm - DRIFT_PPM_MAX.cast_signed());
            }
            _ => self.inject_in_network(fault),
        }
    }

    fn cut_power(&mut self, index: usize, cluster: &mut SwarmCluster<'_>) {
        match self.random.below(4) {
            0 | 1 => {
                // `notice_failures` plans the restart after the power cut.
                let after = self.random.below(EFFECTS_MAX);
                self.sim.cut_power_at_effect(cluster.name(index), after);
                return;
            }
            2 => cluster.power_cut(index, Some(&LossPlan::lose_all())),
            _ => cluster.power_cut(index, None),
        }
        self.restart_later(index);
    }

    /// Removes one of two log directories from a node, which continues with the other.
    fn loses_directory(&mut self, index: usize, cluster: &SwarmCluster<'_>) -> bool {
        let has_two = cluster.directories(index).len() > 1;
        if !has_two || self.has_lost[index] || !self.random.chance(LOST_PERCENT) {
            return false;
        }
        self.has_lost[index] = true;
        self.sim.disk(cluster.name(index)).lose_folder(Path::new(MORE));
        self.later(FaultEnd::Find(index));
        true
    }

    fn inject_disk_fault(&mut self, fault: SwarmFault, index: usize, cluster: &SwarmCluster<'_>) {
        let disk = self.sim.disk(cluster.name(index));
        match fault {
            SwarmFault::DiskError => {
                let ops = [Op::Write, Op::Write, Op::Sync, Op::Sync, Op::Name, Op::Read];
                let op = ops[self.random.index(ops.len())];
                disk.fail_after(op, self.random.below(60), self.random.between(1, 3));
            }
            SwarmFault::DiskFull => {
                disk.set_capacity(disk.used_bytes() + self.random.between(ROOM.0, ROOM.1));
            }
            _ => {
                let ms = self.random.between(1, 200);
                disk.set_latency(Duration::from_micros(100), Duration::from_millis(ms));
                self.later(FaultEnd::QuickDisk(index));
                return;
            }
        }
        // Restart the process later, as if somebody had repaired the disk or made room.
        if !std::mem::replace(&mut self.will_restart[index], true) {
            self.later(FaultEnd::Restart(index));
        }
    }

    fn two_machines(&mut self) -> (String, String) {
        let one = self.random.index(self.machines.len());
        let other = (one + 1 + self.random.index(self.machines.len() - 1)) % self.machines.len();
        (self.machines[one].clone(), self.machines[other].clone())
    }

    fn inject_in_network(&mut self, fault: SwarmFault) {
        let (one, other) = self.two_machines();
        let back = (other.clone(), one.clone());
        match fault {
            SwarmFault::Cut => self.cut(vec![(one, other), back]),
            SwarmFault::OneWayCut => self.cut(vec![(one, other)]),
            SwarmFault::Isolation => {
                let links = self.links_of(&one);
                self.cut(links);
            }
            SwarmFault::Ring => self.cut_to_ring(),
            SwarmFault::Swizzle => self.swizzle(),
            SwarmFault::SlowLink => {
                let ms = self.random.between(5, 3_000);
                let delay = (Duration::from_millis(ms / 4), Duration::from_millis(ms));
                self.sim.set_link_delay(&one, &other, Some(delay));
                self.later(FaultEnd::QuickLink(one, other));
            }
            _ => self.sim.reset_connections(&one, &other),
        }
    }

    fn cut(&mut self, links: Vec<(String, String)>) {
        links.iter().for_each(|(from, to)| self.sim.cut_one_way(from, to));
        self.later(FaultEnd::Heal(links));
    }

    fn links_of(&self, machine: &str) -> Vec<(String, String)> {
        let others = self.machines.iter().filter(|other| *other != machine);
        others
            .flat_map(|other| {
                let one = machine.to_owned();
                let other = other.clone();
                [(one.clone(), other.clone()), (other, one)]
            })
            .collect()
    }

    /// Leaves each node connected only to its two neighbours.
    fn cut_to_ring(&mut self) {
        let nodes = self.will_restart.len();
        let far = |one: usize, other: usize| {
            let distance = one.abs_diff(other);
            distance > 1 && distance < nodes - 1
        };
        let pairs = (0..nodes).flat_map(|one| (0..nodes).map(move |other| (one, other)));
        let links = pairs
            .filter(|(one, other)| far(*one, *other))
            .map(|(one, other)| (self.machines[one].clone(), self.machines[other].clone()));
        let links = links.collect();
        self.cut(links);
    }

    /// FoundationDB's "swizzle-clogging": disconnects several machines one after the other, and reconnects them in
    /// another order.
    fn swizzle(&mut self) {
        let nodes = self.will_restart.len();
        for index in 0..nodes {
            if self.random.chance(60) {
                let machine = self.machines[index].clone();
                let links = self.links_of(&machine);
                self.cut(links);
            }
        }
    }
}
