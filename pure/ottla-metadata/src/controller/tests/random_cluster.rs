//! Random events in a cluster of three to five brokers. After every record these guarantees hold: each epoch
//! has one leader, the leader is in the ISR, and a clean election never chooses a replica that may lack
//! records. No change removes the last replica with all committed records, and a reassignment ends as asked.
//! When no timer is due, no work is left.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use proptest::prelude::*;

use super::*;
use crate::image::{NO_LEADER, RECOVERING};
use crate::{log_report, snapshot};

mod logs;

use logs::ModelLogs;

/// One event. Brokers and partitions are chosen by index, modulo their number.
#[derive(Debug, Clone)]
enum Event {
    Beat(i32),
    /// Milliseconds that pass, and a bit for each broker that then sends a heartbeat.
    Wait(i64, u8),
    WantShutdown(i32),
    Restart(i32, Loss),
    /// The broker reports the directory of its replicas.
    AssignDirs(i32),
    /// Every leader appends a record, which the ISR copies or not.
    Write(bool),
    /// Every ISR copies its leader's log.
    Copy,
    MinIsr(usize, usize),
    Isr(usize, u8),
    Reassign(usize, Vec<i32>),
    Cancel(usize),
    Elect(i8),
    Create(Vec<i32>, bool),
    Tick,
    NewController,
    Unregister(i32),
}

/// What a broker loses in a restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Loss {
    Nothing,
    /// It keeps this many quarters of each log, because a backup was restored or the power failed.
    Tail(usize),
    Disk,
}

fn event() -> impl Strategy<Value = Event> {
    let broker = 0i32..5;
    let ids = prop::collection::vec(0i32..5, 1..4);
    let loss = prop_oneof![Just(Loss::Nothing), (0usize..5).prop_map(Loss::Tail), Just(Loss::Disk)];
    prop_oneof![
        6 => broker.clone().prop_map(Event::Beat),
        6 => (1i64..12_000, any::<u8>()).prop_map(|(ms, alive)| Event::Wait(ms, alive)),
        2 => broker.clone().prop_map(Event::WantShutdown),
        6 => (broker.clone(), loss).prop_map(|(broker, loss)| Event::Restart(broker, loss)),
        2 => broker.clone().prop_map(Event::AssignDirs),
        8 => prop::bool::weighted(0.8).prop_map(Event::Write),
        3 => Just(Event::Copy),
        2 => (0usize..9, 1usize..4).prop_map(|(at, value)| Event::MinIsr(at, value)),
        8 => (0usize..9, any::<u8>()).prop_map(|(at, members)| Event::Isr(at, members)),
        3 => (0usize..9, ids.clone()).prop_map(|(at, ids)| Event::Reassign(at, ids)),
        2 => (0usize..9).prop_map(Event::Cancel),
        2 => (0i8..2).prop_map(Event::Elect),
        3 => (ids, any::<bool>()).prop_map(|(ids, unclean)| Event::Create(ids, unclean)),
        3 => Just(Event::Tick),
        1 => Just(Event::NewController),
        1 => broker.prop_map(Event::Unregister),
    ]
}

/// The cluster with what was observed so far.
struct RandomCluster {
    world: World,
    brokers: i32,
    incarnations: u128,
    topics: usize,
    /// Log directories of brokers that got a new disk.
    disks: BTreeMap<i32, Uuid>,
    /// The leader of each partition and epoch.
    leaders: BTreeMap<(PartitionId, i32), i32>,
    logs: ModelLogs,
    /// The replicas that the last accepted request asked for, in the order of their ids.
    targets: BTreeMap<PartitionId, Vec<i32>>,
    /// The state after all records that were checked.
    checked: Controller,
    checked_to: usize,
}

impl RandomCluster {
    fn new(brokers: i32, eligible: i16) -> Self {
        let world = World::cluster_with(brokers, eligible);
        let leaders = BTreeMap::new();
        let checked = Controller::default();
        let mut cluster = Self {
            world,
            brokers,
            incarnations: 1,
            topics: 0,
            disks: BTreeMap::new(),
            leaders,
            logs: ModelLogs::default(),
            targets: BTreeMap::new(),
            checked,
            checked_to: 0,
        };
        (0..brokers).for_each(|id| cluster.beat(id));
        cluster
    }

    fn apply(&mut self, event: Event) {
        let is_unclean_asked = matches!(event, Event::Elect(1));
        match event {
            Event::Beat(id) => self.beat(id % self.brokers),
            Event::Wait(ms, alive) => {
                self.world.now_ms += ms;
                (0..self.brokers).filter(|id| alive >> id & 1 == 1).for_each(|id| self.beat(id));
            }
            Event::WantShutdown(id) => self.heartbeat(id % self.brokers, true),
            Event::Restart(id, loss) => self.restart(id % self.brokers, loss),
            Event::AssignDirs(id) => self.assign_dirs(id % self.brokers),
            Event::Write(is_copied) => self.write(true, is_copied),
            Event::Copy => self.write(false, true),
            Event::MinIsr(at, value) => {
                self.pick(at).inspect(|(topic, _)| self.world.set_min_isr(topic, value));
            }
            Event::Isr(at, members) => self.isr(at, members),
            Event::Reassign(at, ids) => self.reassign(at, Some(ids)),
            Event::Cancel(at) => self.reassign(at, None),
            Event::Elect(election_type) => {
                let request = ElectLeadersRequest { election_type, ..Default::default() };
                let all = ElectLeadersRequest { topic_partitions: None, ..request };
                self.world.run(ControllerCommand::ElectLeaders(all));
            }
            Event::Create(ids, unclean) => self.create(ids, unclean),
            Event::Tick => drop(self.world.run(ControllerCommand::Tick)),
            Event::NewController => {
                let seed = [self.incarnations as u64, 2, 3, 4];
                self.world.soft =
                    ControllerSoftState::new(7, Arc::new(BrokerConfig::defaults()), seed);
            }
            Event::Unregister(id) => {
                let request =
                    UnregisterBrokerRequest { broker_id: id % self.brokers, ..Default::default() };
                self.world.run(ControllerCommand::UnregisterBroker(request));
            }
        }
        self.check_records(is_unclean_asked);
    }

    fn beat(&mut self, id: i32) {
        self.heartbeat(id, false);
    }

    fn heartbeat(&mut self, id: i32, want_shut_down: bool) {
        if self.world.image().brokers.get(id).is_some() {
            let fields = log_report::fields(&self.logs.reports(self.world.image(), id));
            let request = BrokerHeartbeatRequest {
                want_shut_down,
                unknown_tagged_fields: fields,
                ..self.world.heartbeat(id)
            };
            self.world.send(request);
        }
    }

    fn restart(&mut self, broker_id: i32, loss: Loss) {
        self.incarnations += 1;
        let mut request = registration(broker_id);
        request.incarnation_id = Uuid::from_u128(100_000 + self.incarnations);
        let disk = match loss {
            Loss::Disk => Uuid::from_u128(900_000 + self.incarnations),
            _ => self.disks.get(&broker_id).copied().unwrap_or(request.log_dirs[0]),
        };
        request.log_dirs = vec![disk];
        request.unknown_tagged_fields = log_report::fields(&[]);
        let (previous, quarters) = match loss {
            Loss::Nothing => (self.world.epoch_of(broker_id), 4),
            Loss::Tail(quarters) => (self.world.epoch_of(broker_id) - 1, quarters),
            Loss::Disk => (-1, 0),
        };
        request.previous_broker_epoch = previous;
        let command = ControllerCommand::RegisterBroker { request, version: 4, unfence: false };
        // If the registration is rejected, the old process keeps running.
        if matches!(self.world.run(command), ControllerReply::Registered { .. }) {
            self.disks.insert(broker_id, disk);
            self.logs.lose(self.world.image(), broker_id, quarters);
        }
    }

    fn assign_dirs(&mut self, id: i32) {
        let image = self.world.image().clone();
        let Some(broker) = image.brokers.get(id) else { return };
        for topic in image.topics.iter() {
            if topic.partitions.values().all(|partition| partition.replicas.contains(&id)) {
                assign_dirs::assign(&mut self.world, id, &topic.name, &[(0, broker.log_dirs[0])]);
            }
        }
    }

    fn write(&mut self, appends: bool, is_copied: bool) {
        let image = self.world.image();
        for topic in image.topics.iter() {
            let min_isr = image.configs.topic(&topic.name)["min.insync.replicas"].parse().unwrap();
            for (index, partition) in topic.partitions.iter().filter(|(_, is)| is.has_leader()) {
                let id = PartitionId { topic_id: topic.id, partition: *index };
                if appends {
                    self.logs.append(id, partition);
                }
                if is_copied {
                    self.logs.copy(id, partition, min_isr);
                }
            }
        }
    }

    fn settle(&mut self) {
        self.world.settle();
        self.check_records(false);
        check_at_rest(self.world.image());
    }

    fn pick(&self, at: usize) -> Option<(String, i32)> {
        let partitions: Vec<(String, i32)> = self
            .world
            .image()
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.keys().map(|i| (topic.name.to_string(), *i)))
            .collect();
        (!partitions.is_empty()).then(|| partitions[at % partitions.len()].clone())
    }

    fn isr(&mut self, at: usize, members: u8) {
        let Some((topic, index)) = self.pick(at) else { return };
        let partition = self.world.partition(&topic, index);
        let member = |id: &&i32| members >> **id & 1 == 1 || **id == partition.leader;
        let isr: Vec<i32> = partition.replicas.iter().filter(member).copied().collect();
        let mut request = self.world.alter_request(&topic, index, &isr);
        request.topics[0].partitions[0].leader_recovery_state = 0;
        let id = self.world.id(&topic, index);
        let code = self.world.alter(request, 3);
        if matches!(code, ErrorCode::None | ErrorCode::NewLeaderElected) {
            let joined = isr.iter().filter(|follower| !partition.isr.contains(follower));
            joined.for_each(|follower| self.logs.catch_up(id, partition.leader, *follower));
        }
    }

    fn reassign(&mut self, at: usize, replicas: Option<Vec<i32>>) {
        let Some((topic, partition_index)) = self.pick(at) else { return };
        let id = self.world.id(&topic, partition_index);
        let before = self.world.partition(&topic, partition_index);
        let original = before.replicas.iter().filter(|id| !before.adding_replicas.contains(id));
        let mut target = replicas.clone().unwrap_or_else(|| original.copied().collect());
        target.sort_unstable();
        let partition = ReassignablePartition { partition_index, replicas, ..Default::default() };
        let topic = ReassignableTopic {
            name: Str::from(topic),
            partitions: vec![partition],
            ..Default::default()
        };
        let request =
            AlterPartitionReassignmentsRequest { topics: vec![topic], ..Default::default() };
        let reply = self.world.run(ControllerCommand::AlterPartitionReassignments(request));
        let ControllerReply::AlterPartitionReassignments(response) = reply else { panic!() };
        if response.responses[0].partitions[0].error_code == 0 {
            self.targets.insert(id, target);
        }
    }

    fn create(&mut self, ids: Vec<i32>, unclean: bool) {
        let mut replicas: Vec<i32> = ids.into_iter().map(|id| id % self.brokers).collect();
        let mut seen = BTreeSet::new();
        replicas.retain(|id| seen.insert(*id));
        if !replicas.iter().any(|id| self.world.image().brokers.is_active(*id))
            || !replicas.iter().all(|id| self.world.image().brokers.get(*id).is_some())
            || self.topics >= 9
        {
            return;
        }
        self.topics += 1;
        let name = format!("t{}", self.topics);
        let value = if unclean { "true" } else { "false" };
        let configs = [("unclean.leader.election.enable", value), ("min.insync.replicas", "2")];
        self.world.topic_with(&name, &[&replicas], &configs);
    }

    /// Replays the new records on a second controller and checks each step.
    fn check_records(&mut self, is_unclean_asked: bool) {
        while self.checked_to < self.world.log.len() {
            let record = self.world.log[self.checked_to].clone();
            let before = self.checked.image().clone();
            self.checked.replay(&record).unwrap();
            self.checked_to += 1;
            if let MetadataRecord::PartitionChange(change) = &record {
                let id = PartitionId { topic_id: change.topic_id, partition: change.partition_id };
                let find = |image: &MetadataImage| {
                    (**image.topics.partition(id.topic_id, id.partition).unwrap()).clone()
                };
                let was = find(&before);
                let is = find(self.checked.image());
                check_change(&before, &was, &is);
                let name = &before.topics.by_id(id.topic_id).unwrap().name;
                let is_allowed =
                    before.configs.topic(name)["unclean.leader.election.enable"] == "true";
                self.logs.follow(&before, id, [&was, &is], is_allowed || is_unclean_asked);
            }
            let image = self.checked.image().clone();
            for topic in image.topics.iter() {
                for (index, partition) in topic.partitions.iter() {
                    check_partition(&image, partition);
                    let id = PartitionId { topic_id: topic.id, partition: *index };
                    self.check_one_leader_an_epoch(id, partition);
                }
            }
        }
        assert_eq!(self.checked, self.world.controller, "replaying the log gives the same state");
        let image = self.world.image();
        self.logs.check(image);
        for (id, target) in &self.targets {
            let is = image.topics.partition(id.topic_id, id.partition).unwrap();
            let mut staying = is.replicas.to_vec();
            staying.retain(|id| !is.removing_replicas.contains(id));
            staying.sort_unstable();
            assert_eq!(&staying, target, "{is:?}");
        }
    }

    fn check_one_leader_an_epoch(&mut self, id: PartitionId, partition: &PartitionRegistration) {
        if partition.has_leader() {
            let leader =
                self.leaders.entry((id, partition.leader_epoch)).or_insert(partition.leader);
            assert_eq!(*leader, partition.leader, "{id:?} epoch {}", partition.leader_epoch);
        }
    }
}

fn check_partition(image: &MetadataImage, partition: &PartitionRegistration) {
    let has_eligible = image.features.has_eligible_leader_replicas();
    let isr = &partition.isr;
    assert!(isr.iter().all(|id| partition.replicas.contains(id)), "{partition:?}");
    assert!(!partition.has_leader() || isr.contains(&partition.leader), "{partition:?}");
    assert!(has_eligible || !isr.is_empty() || partition.replicas.len() > 1, "{partition:?}");
    let eligible = &partition.eligible_leader_replicas;
    assert!(eligible.iter().all(|id| !isr.contains(id)), "{partition:?}");
    assert!(eligible.iter().all(|id| partition.replicas.contains(id)), "{partition:?}");
    assert!(has_eligible || eligible.is_empty());
    assert_eq!(partition.directories.len(), partition.replicas.len());
    assert!(partition.leader_epoch <= partition.partition_epoch);
    let arriving = partition.adding_replicas.iter().chain(&partition.removing_replicas);
    assert!(arriving.clone().all(|id| partition.replicas.contains(id)), "{partition:?}");
    let unique: BTreeSet<&i32> = partition.replicas.iter().collect();
    assert_eq!(unique.len(), partition.replicas.len(), "{partition:?}");
}

fn check_change(
    image: &MetadataImage,
    before: &PartitionRegistration,
    after: &PartitionRegistration,
) {
    assert_eq!(after.partition_epoch, before.partition_epoch + 1);
    let begins = after.leader_epoch - before.leader_epoch;
    assert!(begins == 0 || begins == 1);
    assert!(before.leader == after.leader || begins == 1, "a new leader is a new epoch");
    if after.leader == before.leader || after.leader == NO_LEADER {
        return;
    }
    assert!(image.brokers.get(after.leader).is_some(), "{after:?}");
    let is_clean = before.isr.contains(&after.leader)
        || (before.isr.is_empty() && before.eligible_leader_replicas.contains(&after.leader));
    // A reassignment that this ISR completes may end the leadership.
    let by_isr = after.isr.contains(&after.leader) && before.has_leader();
    assert!(
        is_clean || by_isr || after.leader_recovery_state == RECOVERING,
        "elected although it lacks records: {before:?} {after:?}"
    );
}

/// Checks the cluster when no timer is due. No inactive broker leads, or is in an ISR with others. Every
/// partition has a leader if a replica can lead.
fn check_at_rest(image: &MetadataImage) {
    let has_eligible = image.features.has_eligible_leader_replicas();
    for topic in image.topics.iter() {
        for partition in topic.partitions.values() {
            let is_away = |id: &i32| !image.brokers.is_active(*id);
            assert!(!is_away(&partition.leader) || !partition.has_leader(), "{partition:?}");
            let away = partition.isr.iter().filter(|id| is_away(id)).count();
            assert!(away == 0 || (!has_eligible && partition.isr.len() == 1), "{partition:?}");
            if !partition.has_leader() {
                let may_lead = match partition.isr.is_empty() {
                    true => &partition.eligible_leader_replicas,
                    false => &partition.isr,
                };
                let has_it = |id: &i32| {
                    let broker = image.brokers.get(*id);
                    broker
                        .zip(partition.directory(*id))
                        .is_some_and(|(b, dir)| b.has_online_dir(dir))
                };
                assert!(may_lead.iter().all(|id| is_away(id) || !has_it(id)), "{partition:?}");
            }
        }
    }
}

/// A snapshot gives the same image, including the indexes.
fn check_snapshot(image: &MetadataImage) {
    let mut again = MetadataImage::default();
    for record in snapshot::records(image) {
        let bytes = record.encode_at(image.features.metadata_version()).unwrap();
        assert_eq!(MetadataRecord::decode(bytes).unwrap(), record);
        again.apply(&record).unwrap();
    }
    again.next_offset = image.next_offset;
    assert_eq!(&again, image);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn guarantees_hold_after_random_events(
        brokers in 3i32..6,
        eligible in 0i16..2,
        events in prop::collection::vec(event(), 1..80),
    ) {
        let mut cluster = RandomCluster::new(brokers, eligible);
        cluster.check_records(false);
        cluster.apply(Event::Create(vec![0, 1, 2], false));
        for event in events {
            cluster.apply(event);
        }
        cluster.settle();
        check_snapshot(cluster.world.image());
        // All brokers return, and every partition has a leader again.
        cluster.world.now_ms += 20_000;
        for id in 0..brokers {
            cluster.apply(Event::Restart(id, Loss::Nothing));
        }
        for id in 0..brokers {
            cluster.apply(Event::AssignDirs(id));
            cluster.apply(Event::Beat(id));
        }
        cluster.settle();
        // Only partitions whose logs contradict each other may still need an unclean election.
        let image = cluster.world.image();
        for id in image.topics.without_leader() {
            let replicas = &image.topics.partition(id.topic_id, id.partition).unwrap().replicas;
            prop_assert!(cluster.logs.differ(id, replicas), "{id:?} {:?}", cluster.logs);
        }
        cluster.apply(Event::Elect(1));
        prop_assert_eq!(cluster.world.image().topics.without_leader().count(), 0);
    }
}
