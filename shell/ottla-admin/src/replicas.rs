//! `ottla topic alter --replicas` and `ottla apply`: adds replicas to the partitions of a topic, and waits until they are in sync. Each
//! round plans from the cluster's state, so an interrupted command can be run again.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client::cluster::{Partition, Topic};
use ottla_client::{Admin, TopicPartition};
use ottla_env::os::OsEnv;
use ottla_env::{Env, compile_once};
use ottla_protocol::Str;

use crate::full_status::full_status;
use crate::{CommandResult, Failure};

/// Partitions that are copied at the same time.
const AT_ONCE: usize = 20;
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The brokers of the cluster, and where new replicas fit best.
#[derive(Debug, Default)]
struct ReplicaPlacer {
    racks: BTreeMap<i32, String>,
    /// The brokers that can take new replicas, each with its number of replicas of this topic and its number of replicas in total.
    loads: BTreeMap<i32, (usize, usize)>,
}

/// `progress` gets a line whenever the number of partitions that are left changes.
pub async fn raise(
    admin: &Admin<OsEnv>,
    name: &Str,
    count: usize,
    dry_run: bool,
    progress: fn(&str),
) -> CommandResult<()> {
    compile_once(async move {
    let env = admin.client().env();
    let topic = admin.describe_topic(name).await?;
    let mut placer = ReplicaPlacer::new(admin, &topic).await?;
    let mut last_printed = None;
    let mut last_able = env.now();
    loop {
        // List the reassignments before describing the topic. One that finishes in between then counts as running, and is not
        // planned again.
        let mut moving = admin.list_reassignments().await?;
        moving.retain(|at, _| at.topic == *name);
        let topic = admin.describe_topic(name).await?;
        let key = |partition: &Partition| TopicPartition::new(name.clone(), partition.index);
        let resting = || topic.partitions.iter().filter(|one| !moving.contains_key(&key(one)));
        if last_printed.is_none() {
            resting().try_for_each(|one| placer.check(&key(one), one, count))?;
        }
        let lacking: Vec<&Partition> = resting().filter(|one| one.replicas.len() < count).collect();
        let left = lacking.len() + moving.len();
        if dry_run || left == 0 {
            return Ok(());
        }
        if last_printed.replace(left) != Some(left) {
            progress(&format!("{name}: {left} partitions are left to copy"));
        }
        let mut next = BTreeMap::new();
        for partition in lacking.into_iter().take(AT_ONCE.saturating_sub(moving.len())) {
            next.insert(key(partition), Some(placer.extended(&partition.replicas, count)));
        }
        if !next.is_empty() {
            admin
                .alter_reassignments(&next)
                .await?
                .into_values()
                .try_for_each(|outcome| outcome)?;
        }
        let is_stuck = |one: &&Partition| {
            moving.get(&key(one)).is_some_and(|moving| cannot_complete(one, &moving.removing))
        };
        match topic.partitions.iter().find(is_stuck) {
            None => last_able = env.now(),
            Some(stuck) if env.now() - last_able >= admin.client().options().api_timeout => {
                return Err(Failure::TimedOut(format!(
                    "{} cannot get its replicas in sync, because one of them is down. The cluster goes on once it is \
                     back; then run this again",
                    key(stuck)
                )));
            }
            Some(_) => {}
        }
        env.sleep(POLL_INTERVAL).await;
    }
}).await
}

/// Whether the partition's reassignment is blocked. It finishes only when all target replicas are in sync, including the old ones.
fn cannot_complete(partition: &Partition, removing: &[i32]) -> bool {
    partition.leader < 0 || partition.offline.iter().any(|id| !removing.contains(id))
}

impl ReplicaPlacer {
    async fn new(admin: &Admin<OsEnv>, topic: &Topic) -> CommandResult<ReplicaPlacer> {
        let mut placer = ReplicaPlacer::default();
        for node in full_status(admin).await?.nodes {
            if node.state() == "up" {
                placer.loads.insert(node.id, (0, node.replicas));
            }
            placer.racks.extend(node.rack.map(|rack| (node.id, rack)));
        }
        for id in topic.partitions.iter().flat_map(|partition| &partition.replicas) {
            placer.loads.entry(*id).and_modify(|(of_topic, _)| *of_topic += 1);
        }
        Ok(placer)
    }

    fn check(
        &self,
        key: &TopicPartition,
        partition: &Partition,
        count: usize,
    ) -> CommandResult<()> {
        let has = partition.replicas.len();
        let most = has + self.loads.keys().filter(|id| !partition.replicas.contains(id)).count();
        if has > count {
            return Err(Failure::Input(format!(
                "{key} has {has} replicas, and this command only adds some; `ottla kafka-reassign-partitions` removes them"
            )));
        }
        let obstacle = match has < count {
            true if most < count => {
                format!("only {most} brokers are up and take replicas; add or start one")
            }
            true if partition.leader < 0 => {
                "it has no leader; `ottla cluster health` says why".to_owned()
            }
            _ => return Ok(()),
        };
        Err(Failure::Other(format!("{key} cannot get {count} replicas: {obstacle}")))
    }

    /// Returns the replica list with new replicas appended, so that the preferred leader stays. Brokers are chosen by rack first,
    /// and then by their number of replicas of this topic.
    fn extended(&mut self, replicas: &[i32], count: usize) -> Vec<i32> {
        let mut all = replicas.to_vec();
        while all.len() < count {
            let in_rack = |id: &i32| {
                let rack = self.racks.get(id);
                all.iter().filter(|other| rack.is_some() && self.racks.get(other) == rack).count()
            };
            let free = self.loads.iter_mut().filter(|(id, _)| !all.contains(id));
            let Some((id, load)) = free.min_by_key(|(id, load)| (in_rack(id), **load)) else {
                break;
            };
            *load = (load.0 + 1, load.1 + 1);
            all.push(*id);
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_replica_that_is_down_holds_a_move_up_unless_it_goes() {
        let partition = Partition {
            index: 0,
            leader: 1,
            leader_epoch: 0,
            replicas: vec![1, 2, 3],
            isr: vec![1, 3],
            offline: vec![2],
            error_code: 0,
        };
        assert!(cannot_complete(&partition, &[]));
        assert!(!cannot_complete(&partition, &[2]));
    }

    #[test]
    fn new_replicas_go_to_other_racks_and_share_the_load() {
        let racks = (1..).zip(["a", "a", "b", "b", "c", "c"].map(String::from)).collect();
        let mut placer = ReplicaPlacer { racks, loads: (1..=6).map(|id| (id, (2, 2))).collect() };
        for first in (1..=6).chain(1..=6) {
            let replicas = placer.extended(&[first], 3);
            let mut racks: Vec<&str> = replicas.iter().map(|id| &*placer.racks[id]).collect();
            racks.sort_unstable();
            assert_eq!((replicas[0], racks), (first, vec!["a", "b", "c"]));
        }
        assert!(placer.loads.values().all(|load| *load == (6, 6)), "{placer:?}");
    }
}
