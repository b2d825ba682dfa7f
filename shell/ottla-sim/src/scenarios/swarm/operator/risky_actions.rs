//! Operator actions that risk acknowledged records. The simulated operator notes which records he destroys, and in which period
//! acknowledged records may end up in `-stray` folders instead of being served. The final checks excuse only these losses.

use std::collections::BTreeSet;

use ottla_client::TopicPartition;
use ottla_client::admin::Election;
use ottla_judge::watch::Kept;

use super::super::SwarmRun;
use super::super::operator_actions::{FileMistake, RiskyAction};
use super::super::work::STEADY;
use super::{StopMode, disks};

impl SwarmRun<'_> {
    pub(super) async fn perform_risky(&mut self, risky_action: RiskyAction) -> Result<(), String> {
        let nodes = self.shuffled(0..self.setup.choice.nodes);
        if !matches!(risky_action, RiskyAction::LastCopy(_)) {
            self.raise_replication_factor(3).await?;
        }
        let mut since = self.sim.now().0;
        let mut destroyed = BTreeSet::new();
        self.losses = Some(Kept::default());
        match risky_action {
            RiskyAction::HotBackupAfterKill => self.restore_after_kill(&nodes).await?,
            RiskyAction::UncleanElection => self.elect_uncleanly(&nodes).await?,
            RiskyAction::LastCopy(mistake) => {
                destroyed = self.damage_last_copy(nodes[0], mistake).await?;
                // If only the oldest segment is removed, all later segments are still served, so no other record is at risk.
                since = if mistake == FileMistake::RemoveOldestSegment { u64::MAX } else { 0 };
            }
        }
        self.start_the_rest().await;
        self.write_everywhere().await?;
        self.losses = Some(Kept { destroyed, at_risk: since..self.sim.now().0 });
        Ok(())
    }

    async fn restore_after_kill(&mut self, nodes: &[usize]) -> Result<(), String> {
        let backup = disks::back_up(&self.cluster, nodes[0]);
        self.write_everywhere().await?;
        self.stop_once_all_know(&nodes[1..]).await;
        self.take_down(nodes[0], StopMode::Kill).await;
        let disk = self.cluster.disk(nodes[0]);
        let all = self.cluster.directories(nodes[0]);
        disks::restore(&disk, &backup, all).map_err(|error| error.to_string())?;
        self.start(nodes[0]);
        self.until_serves(nodes[0]).await
    }

    /// Forces an unclean election between the first node, which lags, and the second, which has lost its disks. The third node
    /// is down.
    async fn elect_uncleanly(&mut self, nodes: &[usize]) -> Result<(), String> {
        let partitions = self.until_healthy().await?;
        self.take_down(nodes[0], StopMode::Stop).await;
        self.probe(&self.clients[0].clone(), &partitions).await?;
        self.stop_once_all_know(&nodes[1..]).await;
        let disk = self.cluster.disk(nodes[1]);
        let all = self.cluster.directories(nodes[1]);
        disks::wipe(&disk, all).map_err(|error| error.to_string())?;
        for node in self.shuffled(nodes[..2].iter().copied()) {
            self.start(node);
            self.until_serves(node).await?;
        }
        self.elect_any_leader().await
    }

    /// Stops nodes after their next fetch has told them that the last test records are committed.
    async fn stop_once_all_know(&mut self, nodes: &[usize]) {
        self.pause(1_000, 1_500).await;
        for node in nodes {
            self.take_down(*node, StopMode::Stop).await;
        }
    }

    /// Makes a mistake in the files of a partition's only replica. Returns the values that are lost.
    async fn damage_last_copy(
        &mut self,
        node: usize,
        mistake: FileMistake,
    ) -> Result<BTreeSet<String>, String> {
        self.reassign(0, Some(vec![node as i32 + 1])).await?;
        self.write_everywhere().await?;
        self.take_down(node, StopMode::Stop).await;
        let folders = disks::partition_folders(&self.cluster, node);
        let folders = folders.map_err(|error| error.to_string())?;
        let folder = folders.iter().find(|folder| folder.ends_with(format!("{STEADY}-0")));
        let folder = folder.ok_or("an orderly stop left no folder")?;
        let destroyed = disks::make_mistake(&self.cluster.disk(node), folder, mistake);
        let destroyed = destroyed.map_err(|error| error.to_string())?;
        self.start_and_maybe_crash(node).await;
        self.until_serves(node).await?;
        self.elect_any_leader().await?;
        if self.store.is_some() {
            // In a tiered log, readers and uploads both wait at missing files after the tiered records, until the operator
            // accepts the loss.
            let partition = TopicPartition::new(STEADY, 0);
            let accepted = self.admin().accept_loss(node as i32 + 1, &partition).await;
            accepted.map_err(|error| format!("the loss cannot be accepted: {error}"))?;
        }
        Ok(destroyed)
    }

    async fn elect_any_leader(&mut self) -> Result<(), String> {
        self.pause(0, 2_000).await;
        let fates = self.admin().elect_leaders(Election::Unclean, None).await;
        tracing::info!(?fates, "the operator elects leaders");
        fates.map(drop).map_err(|error| format!("liveness: cannot elect leaders: {error}"))
    }
}
