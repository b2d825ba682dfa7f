//! Goal: a coordinator that loads a compacted log has the same state as one that loads all of it, even if the log is
//! compacted while it loads.
//! Method: random requests to a few groups of both protocols write a log. Then many compactions of it are replayed.

use std::collections::BTreeMap;

use ottla_coordinator::group::consumer::ConsumerMember;
use ottla_coordinator::group::hard::{Hard, StoredGroup};
use ottla_coordinator::group::metadata::GroupMetadata;
use ottla_coordinator::{GroupSettings, GroupShard, ShardCommand};
use ottla_protocol::messages::consumer_group_heartbeat_request::TopicPartitions as OwnedTopic;
use ottla_protocol::messages::leave_group_request::MemberIdentity;
use ottla_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use ottla_protocol::messages::{
    ConsumerGroupHeartbeatRequest, LeaveGroupRequest, OffsetCommitRequest, OffsetDeleteRequest,
};
use ottla_protocol::{Str, Uuid};
use ottla_random::SplitMix;

use crate::consumer_groups::join;
use crate::migrations::{classic_join, share};
use crate::offsets::{commit, commit_in_transaction, commit_request};
use crate::seeds::seeds;
use crate::world::{World, settings, sync_request};

const SEEDS: u64 = 20;
const STEPS: usize = 120;
const COMPACTIONS: usize = 20;
const GROUPS: [&str; 2] = ["one", "two"];
const DAY_MS: i64 = 86_400_000;

pub(crate) struct Schedule {
    pub(crate) world: World,
    pub(crate) random: SplitMix,
    next_id: usize,
}

impl Schedule {
    pub(crate) fn new(seed: u64) -> Self {
        let mut settings = GroupSettings {
            offsets_retention_ms: DAY_MS,
            offsets_retention_check_interval_ms: DAY_MS / 2,
            own_session_timeouts_ms: [(Str::from(GROUPS[1]), 20_000)].into(),
            ..settings()
        };
        settings.consumer_times.assignment_interval_ms = 0;
        let mut world = World::new(settings);
        world.create_topic(1, "t", 4);
        Self { world, random: SplitMix::new(seed), next_id: 0 }
    }

    pub(crate) fn step(&mut self) {
        let group = Str::from(GROUPS[self.random.below(GROUPS.len())]);
        match self.random.below(20) {
            0..=2 => self.join_classic(group),
            3..=4 => self.assign_classic(group),
            5..=6 => self.join_new(group),
            7..=9 => self.beat(group),
            10 => self.leave(group),
            11..=12 => {
                let request = self.offset(group);
                commit(&mut self.world, 9, request);
            }
            13..=14 => {
                let request = self.offset(group);
                let producer_id = self.random.below(3) as i64;
                commit_in_transaction(&mut self.world, producer_id, request);
            }
            15 => {
                let producer_id = self.random.below(3) as i64;
                let commit = self.random.below(2) == 0;
                self.world.end_transaction(producer_id, commit);
            }
            16 => self.delete(group),
            17 => self.world.restart(),
            // Sessions end after a while, and offsets after a day.
            _ => {
                let ms = [100, 5_000, 60_000, 2 * DAY_MS][self.random.below(4)];
                self.world.advance(ms);
            }
        }
    }

    /// A new member joins, or one that is known joins again.
    fn join_classic(&mut self, group: Str) {
        let live = self.world.soft.group(&group);
        let known = live.into_iter().flat_map(|live| live.members()).map(|m| m.member_id.clone());
        let consumers = self.world.shard.hard().consumer_group(&group);
        let classic = consumers.into_iter().flat_map(|group| group.members());
        let classic = classic.filter(|m| m.classic.is_some()).map(|m| m.member_id.clone());
        let known: Vec<Str> = known.chain(classic).collect();
        let member_id = known.get(self.random.below(known.len() + 1)).cloned().unwrap_or_default();
        let mut request = classic_join(&member_id);
        request.group_id = group;
        if member_id.is_empty() {
            request.group_instance_id =
                ["i", "k"].get(self.random.below(4)).map(|id| Str::from(*id));
        }
        self.world.join(3, request);
    }

    /// The leader gives all partitions to one member.
    fn assign_classic(&mut self, group: Str) {
        let Some(live) = self.world.soft.group(&group) else { return };
        let Some(leader) = live.leader().cloned() else { return };
        let ids: Vec<Str> = live.members().map(|member| member.member_id.clone()).collect();
        let owner = ids[self.random.below(ids.len())].clone();
        let mut request = sync_request(&leader, live.generation(), &[(&owner, "")]);
        request.group_id = group;
        request.assignments[0].assignment = share(&[0, 1, 2, 3]);
        self.world.sync(request);
    }

    fn join_new(&mut self, group: Str) {
        self.next_id += 1;
        let instance = ["i", "j"].get(self.random.below(6)).copied();
        let pattern = (self.random.below(3) == 0).then(|| Str::from("t.*"));
        self.world.beat(ConsumerGroupHeartbeatRequest {
            group_id: group,
            instance_id: instance.map(Str::from),
            subscribed_topic_regex: pattern,
            ..join(&format!("m{}", self.next_id % 7))
        });
    }

    fn member(&mut self, group: &Str) -> Option<ConsumerMember> {
        let members = self.world.shard.hard().consumer_group(group)?.members();
        let members: Vec<_> = members.cloned().collect();
        let at = self.random.below(members.len().max(1));
        members.get(at).map(|member| ConsumerMember::clone(member))
    }

    /// Sends a heartbeat in which a member confirms its revocations, or leaves.
    fn beat(&mut self, group: Str) {
        let Some(member) = self.member(&group) else { return };
        let owned = member.assigned.iter().map(|(topic_id, partitions)| OwnedTopic {
            topic_id: *topic_id,
            partitions: partitions.keys().copied().collect(),
            ..Default::default()
        });
        let member_epoch = match self.random.below(6) {
            0 => -1,
            1 if member.instance_id.is_some() => -2,
            _ => member.epoch,
        };
        self.world.beat(ConsumerGroupHeartbeatRequest {
            group_id: group,
            member_id: member.member_id.clone(),
            instance_id: member.instance_id.clone(),
            member_epoch,
            topic_partitions: Some(owned.collect()),
            ..Default::default()
        });
    }

    fn leave(&mut self, group: Str) {
        let live = self.world.soft.group(&group);
        let leader = live.and_then(|live| live.leader().cloned());
        let member_id = leader.or_else(|| self.member(&group).map(|member| member.member_id));
        let Some(member_id) = member_id else { return };
        let members = vec![MemberIdentity { member_id, ..Default::default() }];
        let request = LeaveGroupRequest { group_id: group, members, ..Default::default() };
        let token = self.world.token();
        let image = self.world.image.clone();
        self.world.handle(ShardCommand::LeaveGroup { token, image, version: 5, request });
    }

    /// A commit by a member, or by a client that the group does not know.
    fn offset(&mut self, group: Str) -> OffsetCommitRequest {
        let member = self.member(&group).filter(|_| self.random.below(2) == 0);
        let (member_id, epoch) = member.map_or((Str::default(), -1), |m| (m.member_id, m.epoch));
        let mut request = commit_request(&member_id, epoch, self.random.below(1_000) as i64);
        request.group_id = group;
        request.topics[0].topic_id = Uuid::from_u128(1 + self.random.below(2) as u128);
        request.topics[0].partitions[0].partition_index = self.random.below(2) as i32;
        request
    }

    fn delete(&mut self, group: Str) {
        let token = self.world.token();
        let partition = OffsetDeleteRequestPartition { partition_index: 0 };
        let topic = OffsetDeleteRequestTopic { name: Str::from("t"), partitions: vec![partition] };
        let command = match self.random.below(3) {
            0 => ShardCommand::DeleteGroups { token, groups: vec![group] },
            1 => ShardCommand::TopicsDeleted {
                topics: vec![(Str::from("t"), Uuid::from_u128(1 + self.random.below(2) as u128))],
            },
            _ => ShardCommand::OffsetDelete {
                token,
                request: OffsetDeleteRequest { group_id: group, topics: vec![topic] },
            },
        };
        self.world.handle(command);
    }

    /// Whether the transaction of a record was committed; `None` if it is open.
    fn is_committed(&self, at: usize) -> Option<bool> {
        let producer_id = self.world.producers[at];
        if producer_id == -1 {
            return Some(true);
        }
        let mut ends = self.world.markers.iter().filter(|marker| marker.at > at);
        ends.find(|marker| marker.producer_id == producer_id).map(|marker| marker.commit)
    }

    /// Loads a shard from a log that is compacted up to a random record, as Kafka does it. The shard may have replayed some records
    /// before the compaction ran.
    pub(crate) fn load_compacted(&mut self) -> GroupShard {
        let log = &self.world.log;
        let outcomes: Vec<Option<bool>> = (0..log.len()).map(|at| self.is_committed(at)).collect();
        // Records of open transactions, and all after them, stay as they are.
        let stable = outcomes.iter().position(Option::is_none).unwrap_or(log.len());
        let until = self.random.below(stable + 1);
        let has_read = [0, self.random.below(until + 1)][self.random.below(2)];
        // Compaction keeps a tombstone until every coordinator that began to replay the log before it has finished.
        let forgotten = if has_read == 0 { self.random.below(until + 1) } else { 0 };
        let mut newest = BTreeMap::new();
        for at in (0..until).filter(|at| outcomes[*at] == Some(true)) {
            newest.insert(&log[at].key, at);
        }
        let is_kept = |at: usize| {
            let is_newest = newest.get(&log[at].key) == Some(&at);
            let is_old_tombstone = log[at].value.is_none() && at < forgotten;
            at < has_read || at >= until || (is_newest && !is_old_tombstone)
        };
        let loaded = self.world.replayed(is_kept);
        assert_eq!(
            visible(loaded.hard()),
            visible(self.world.shard.hard()),
            "{until} of {} records are compacted, {has_read} were read before",
            log.len()
        );
        assert_eq!(loaded.hard().offsets(), self.world.shard.hard().offsets());
        loaded
    }
}

/// The groups to compare. A classic group that has neither a record nor offsets is skipped: it is only left over from deleted
/// offsets.
pub(crate) fn visible(hard: &Hard) -> BTreeMap<&Str, &StoredGroup> {
    let has_offsets = |group: &Str| {
        hard.offsets().committed().of_group(group).is_some()
            || hard.offsets().has_open_transactions(group)
    };
    let groups = hard.groups().iter();
    groups
        .filter(|(id, known)| {
            known.as_classic() != Some(&GroupMetadata::default()) || has_offsets(id)
        })
        .collect()
}

#[test]
fn every_compaction_of_a_log_gives_the_same_state() {
    for seed in seeds(SEEDS) {
        let mut schedule = Schedule::new(seed);
        eprintln!("seed {seed}");
        for _ in 0..STEPS {
            schedule.step();
        }
        for _ in 0..COMPACTIONS {
            schedule.load_compacted();
        }
    }
}
