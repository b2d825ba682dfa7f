//! The operator takes a node down, works on it, and starts it again. Meanwhile topics come and go, and the other
//! brokers may go down too, so that the node is the first to return.

use std::io;
use std::path::Path;
use std::time::Duration;

use ottla_client::admin::Resource;
use ottla_env::Disk;
use ottla_env::sim::SimDisk;

use super::super::operator_actions::Maintenance;
use super::super::settled::directory_id;
use super::super::work::{STEADY, admin};
use super::super::{SwarmRun, directories, files};
use super::{START_CHECK_INTERVAL, StopMode, disks};

const LOG_DIRS: &str = "log.dirs";
/// The setting that names the log directories that are permanently lost.
const LOST: &str = "ottla.log.dirs.lost";
/// Time limit for a node to refuse its start. It needs only its own disks to decide that.
const REFUSAL_LIMIT: Duration = Duration::from_secs(2);
/// Time in which a small replica moves to the other directory.
const MOVE_TIME: Duration = Duration::from_secs(1);

impl SwarmRun<'_> {
    pub(super) async fn visit(
        &mut self,
        node: usize,
        maintenance: Maintenance,
    ) -> Result<(), String> {
        if maintenance.destroys() {
            self.raise_replication_factor(2).await?;
        }
        let mut exit = self.any_exit();
        let backup = self.take_backup(node, maintenance, &mut exit).await?;
        self.stop_node(node, exit).await?;
        let worked = self.work_on(node, maintenance, backup).await;
        worked.map_err(|error| format!("the operator's work on the disk failed: {error}"))?;
        self.start_and_maybe_crash(node).await;
        if (0..self.cluster.len()).any(|other| !self.cluster.is_up(other)) {
            self.pause(0, 5_000).await;
            if self.cluster.serves(node) == Ok(true) && self.later.chance(50) {
                self.move_between_directories(node).await;
            }
            self.start_the_rest().await;
        }
        self.until_serves(node).await?;
        // Reset `ottla.log.dirs.lost`. A `*` must not stay there, because it would also declare a disk as lost that later
        // maintenance only unmounts.
        if self.focused.chance(50) || maintenance == Maintenance::ReplaceAll {
            self.cluster.edit(node, LOST, None);
        }
        Ok(())
    }

    /// Asks a node to move each of its replicas of the topic `STEADY` to its other log directory. Other nodes are still down, so
    /// the node moves the replicas before it can fetch the records that they lack.
    async fn move_between_directories(&self, node: usize) {
        let env = &self.clients[0];
        let address = self.cluster.addresses()[node];
        let Ok(found) = directories::describe(env, address).await else { return };
        for (named, places) in found.replicas.into_iter().filter(|(named, _)| *named.0 == *STEADY) {
            if let Some(other) = found.online.iter().find(|path| !places.contains(*path)) {
                let _refused = directories::alter(env, address, named, other.clone()).await;
            }
        }
        self.sim.sleep(MOVE_TIME).await;
    }

    /// Takes the backup that the maintenance needs, and then writes more records, so that the backup is outdated.
    async fn take_backup(
        &mut self,
        node: usize,
        maintenance: Maintenance,
        exit: &mut StopMode,
    ) -> Result<Option<SimDisk>, String> {
        let is_hot = match maintenance {
            Maintenance::RestoreHot => true,
            Maintenance::RestoreOne => self.focused.chance(50),
            Maintenance::RestoreCold | Maintenance::UnmountAll => false,
            _ => return Ok(None),
        };
        if !is_hot {
            self.take_down(node, StopMode::Stop).await;
        }
        let backup = disks::back_up(&self.cluster, node);
        if maintenance == Maintenance::UnmountAll {
            self.until_quorum_goes_on(node).await?;
            let wiped = disks::wipe(&self.cluster.disk(node), self.cluster.directories(node));
            wiped.map_err(|error| error.to_string())?;
        }
        if is_hot && self.focused.chance(50) {
            // Stop the node cleanly. A crash of the process that was backed up could lose records, which only a `RiskyAction`
            // may do.
            *exit = StopMode::Stop;
        } else {
            self.start(node);
        }
        self.write_everywhere().await?;
        Ok(Some(backup))
    }

    /// Takes the node down, and perhaps all other brokers before or after it.
    async fn stop_node(&mut self, node: usize, exit: StopMode) -> Result<(), String> {
        let brokers = self.setup.choice.nodes;
        let has_outage = self.focused.chance(60);
        let others = self.shuffled((0..brokers).filter(|other| has_outage && *other != node));
        let is_voter = self.cluster.controllers().contains(&node);
        let earlier = if is_voter { 0 } else { self.focused.index(others.len() + 1) };
        self.take_all_down(&others[..earlier]).await;
        self.take_down(node, exit).await;
        if brokers >= 3 && earlier == 0 {
            self.until_quorum_goes_on(node).await?;
            self.change_topics().await?;
        }
        self.take_all_down(&others[earlier..]).await;
        Ok(())
    }

    async fn take_all_down(&mut self, nodes: &[usize]) {
        for node in nodes {
            let exit = self.any_exit();
            self.take_down(*node, exit).await;
            self.pause(0, 1_000).await;
        }
    }

    /// Waits until the quorum has committed a record without the node. Otherwise the node could be part of the bare majority that
    /// has some committed metadata records, and erasing its disk could lose them in any correct quorum.
    async fn until_quorum_goes_on(&mut self, node: usize) -> Result<(), String> {
        self.until_seen_down(node).await?;
        let bytes = ((1 << 20) + self.sim.now().as_millis()).to_string();
        self.set(Resource::Topic(STEADY.into()), "max.message.bytes", Some(&bytes)).await
    }

    /// While the node is down, deletes and recreates a topic, and sometimes reassigns a partition away from the node and back.
    async fn change_topics(&mut self) -> Result<(), String> {
        for _ in 0..self.focused.below(3) {
            admin::recreate_once(&self.setup, &self.admin()).await;
            self.pause(0, 1_500).await;
        }
        if self.focused.chance(30) {
            let before = self.replicas(0).await?;
            let running = (1..).zip(0..self.setup.choice.nodes);
            let running = running.filter(|(_, node)| self.cluster.is_up(*node));
            self.reassign(0, Some(running.map(|(id, _)| id).collect())).await?;
            self.pause(500, 1_500).await;
            if self.focused.chance(60) {
                self.reassign(0, Some(before)).await?;
            }
        }
        Ok(())
    }

    /// Does the maintenance. If the node must refuse to start after it, checks that and undoes the mistake.
    async fn work_on(
        &mut self,
        node: usize,
        maintenance: Maintenance,
        backup: Option<SimDisk>,
    ) -> io::Result<()> {
        let all = self.cluster.directories(node);
        let one = all[self.focused.index(all.len())];
        let backup = backup.unwrap_or_else(|| disks::back_up(&self.cluster, node));
        let disk = self.cluster.disk(node);
        let listed = self.cluster.setting(node, LOG_DIRS);
        tracing::info!(?maintenance, one, "the operator works on the node");
        // A node has to notice a missing directory only if that directory has logs.
        let is_missed = disk.read_dir(Path::new(one))?.iter().any(files::is_partition);
        match maintenance {
            Maintenance::Nothing => {}
            Maintenance::DropEntry | Maintenance::UnmountOne if !is_missed => {}
            Maintenance::Reorder => {
                let reversed: Vec<&str> = listed.rsplit(',').collect();
                self.cluster.edit(node, LOG_DIRS, Some(reversed.join(",")));
            }
            Maintenance::DropEntry => {
                let other = all.iter().find(|other| **other != one);
                self.cluster.edit(node, LOG_DIRS, other.map(|other| (*other).to_owned()));
                self.expect_refusal(node, "without an entry of log.dirs").await;
                self.cluster.edit(node, LOG_DIRS, Some(listed));
            }
            Maintenance::UnmountOne => {
                match self.focused.chance(70) {
                    true => disks::wipe(&disk, &[one])?,
                    false => disks::remove(&disk, one)?,
                }
                self.expect_refusal(node, "without one of its disks").await;
                disks::restore(&self.cluster.disk(node), &backup, &[one])?;
            }
            Maintenance::ReplaceOne => {
                let id = directory_id(&disk, one).map_err(io::Error::other)?;
                disks::wipe(&disk, &[one])?;
                if is_missed {
                    self.expect_refusal(node, "with an empty disk").await;
                }
                self.cluster.edit(node, LOST, Some(id.to_string()));
            }
            Maintenance::ReplaceAll => {
                disks::wipe(&disk, all)?;
                self.cluster.edit(node, LOST, Some("*".to_owned()));
            }
            Maintenance::RestoreOne => disks::restore(&disk, &backup, &[one])?,
            Maintenance::UnmountAll | Maintenance::RestoreCold | Maintenance::RestoreHot => {
                disks::restore(&disk, &backup, all)?;
            }
            Maintenance::Files(mistake) => {
                let folders = disks::partition_folders(&self.cluster, node)?;
                if !folders.is_empty() {
                    disks::make_mistake(
                        &disk,
                        &folders[self.focused.index(folders.len())],
                        mistake,
                    )?;
                }
            }
        }
        Ok(())
    }

    /// Starts a node that lacks a directory. It must refuse to start, and its error must name the fix.
    async fn expect_refusal(&mut self, node: usize, how: &str) {
        self.start(node);
        let began = self.sim.now();
        while self.cluster.serves(node).is_ok() && self.sim.now().since(began) < REFUSAL_LIMIT {
            self.sim.sleep(START_CHECK_INTERVAL).await;
        }
        match self.cluster.serves(node) {
            Err(text) if text.contains(LOST) => {}
            Err(text) => self.wrong(&format!("n{} names no cure {how}: {text}", node + 1)),
            Ok(_) => self.wrong(&format!("n{} starts {how}", node + 1)),
        }
        self.cluster.kill(node);
    }
}
