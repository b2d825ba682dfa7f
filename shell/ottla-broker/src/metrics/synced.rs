//! Decides whether the cluster can rely on this node while another node stops. A Kubernetes disruption budget counts the nodes that
//! say no, so this follows the rule of `ottla cluster may-stop` (ADR 50).

use std::collections::BTreeMap;

use ottla_client::admin::health;
use ottla_config::{Layers, resolve};
use ottla_env::Env;
use ottla_metadata::image::MetadataImage;

use super::Monitor;

impl<E: Env> Monitor<E> {
    /// # Errors
    /// The reason why no other node should stop now.
    pub fn check_synced(&self) -> Result<(), String> {
        let node = &self.node;
        let id = self.node.identity.node_id;
        if let Some(lost) = self.lost_disks() {
            return Err(lost);
        }
        if let behind @ 1.. = self.replicas_catching_up() {
            return Err(format!("replicas that have yet to catch up: {behind}"));
        }
        // A node that is cut off does not learn that it has left the in-sync replicas.
        if self.is_broker() && !node.lifecycle.hears_controller() {
            return Err("no controller answers this broker".to_owned());
        }
        let (_, is_voter, _) = node.raft.part();
        if !is_voter && node.raft.voters().contains(&id) {
            return Err("this voter cannot vote on a new disk: start it with \
                        controller.quorum.auto.join.enable=true"
                .to_owned());
        }
        let image = node.metadata.image();
        let missed = missed_replicas(&image, &node.config.get().layers);
        match missed.get(&id) {
            Some(count) if !stays_for_clients(&image, &missed, id) => Err(format!(
                "replicas that are out of sync, in partitions that can spare no other: {count}"
            )),
            _ => Ok(()),
        }
    }

    /// A message that says what to do, if partitions of this broker have no leader because all their disks are gone.
    pub fn lost_disks(&self) -> Option<String> {
        let image = self.node.metadata.image();
        let id = self.node.identity.node_id;
        let leaderless = image.topics.without_leader();
        let leaderless =
            leaderless.filter_map(|at| image.topics.partition(at.topic_id, at.partition));
        let lost = leaderless.filter(|partition| {
            let lacks_disk = |replica: &i32| {
                let place = image.brokers.get(*replica).zip(partition.directory(*replica));
                place.is_some_and(|(broker, dir)| broker.is_active() && !broker.has_online_dir(dir))
            };
            partition.replicas.contains(&id) && partition.replicas.iter().all(lacks_disk)
        });
        let count = lost.count();
        let cure = health::LOST_DISKS_CURE;
        (count > 0)
            .then(|| format!("{count} partitions have lost their disks and have no leader: {cure}"))
    }
}

/// For each broker, the number of its replicas that are out of sync in partitions that cannot afford to lose another replica. The
/// new replicas of a reassignment were never in sync, and do not count.
fn missed_replicas(image: &MetadataImage, layers: &Layers) -> BTreeMap<i32, usize> {
    let mut missed = BTreeMap::new();
    for topic in image.topics.iter() {
        let mut min_insync = None;
        for (_, partition) in topic.partitions.iter() {
            let in_sync = partition.isr.len();
            let replicas = partition.replicas.len();
            if !partition.has_leader() || in_sync == replicas {
                continue;
            }
            let min_insync = *min_insync.get_or_insert_with(|| {
                let overrides = image.configs.topic(&topic.name);
                let found = resolve::topic_key(layers, overrides, "min.insync.replicas");
                found.and_then(|found| found.value?.trim().parse().ok()).unwrap_or(1)
            });
            if health::needs_each_replica(in_sync, replicas, min_insync) {
                let is_missed = |id: &&i32| {
                    !partition.isr.contains(id) && !partition.adding_replicas.contains(id)
                };
                let ids = partition.replicas.iter().filter(is_missed);
                ids.for_each(|id| *missed.entry(*id).or_default() += 1);
            }
        }
    }
    missed
}

/// Whether this broker reports ready although it is out of sync. Heavy load may slow the followers on all brokers, and new clients
/// would then find no ready broker. So the first broker stays ready, as long as two others are unready and block the disruption
/// budget.
fn stays_for_clients(image: &MetadataImage, missed: &BTreeMap<i32, usize>, id: i32) -> bool {
    missed.len() > 2
        && image.live_brokers().all(|broker| missed.contains_key(&broker.id))
        && image.live_brokers().next().is_some_and(|first| first.id == id)
}
