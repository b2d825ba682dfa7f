//! Replicas that may have lost records, and elections of the replica with the most data (ADR 27).

use ottla_protocol::messages::ConfigRecord;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};

use super::reassign::reassign;
use super::*;
use crate::log_report::{self, LogExtent, LogHistory, LogReport, LogStanding};

const UNCLEAN: [(&str, &str); 1] = [("unclean.leader.election.enable", "true")];

impl World {
    /// Registers a new process of a broker that sends reports.
    fn restart_with(&mut self, id: i32, previous_broker_epoch: i64, disk: Option<u128>) {
        let mut request = registration(id);
        request.incarnation_id = Uuid::from_u128(70_000 + self.log.len() as u128);
        request.previous_broker_epoch = previous_broker_epoch;
        request.log_dirs = disk.map_or(request.log_dirs, |disk| vec![Uuid::from_u128(disk)]);
        request.unknown_tagged_fields = log_report::fields(&[]);
        let command = ControllerCommand::RegisterBroker { request, version: 4, unfence: false };
        assert!(matches!(self.run(command), ControllerReply::Registered { .. }));
    }

    /// A heartbeat that reports the broker's log of "t", and the ticks that follow from it.
    fn report(&mut self, id: i32, log: Option<LogExtent>) {
        let leader_epoch = self.partition("t", 0).leader_epoch;
        let fields = log_report::fields(&[LogReport { id: self.id("t", 0), leader_epoch, log }]);
        self.send(BrokerHeartbeatRequest { unknown_tagged_fields: fields, ..self.heartbeat(id) });
        self.settle();
    }

    fn return_intact(&mut self, id: i32, log: Option<LogExtent>) {
        self.restart_with(id, self.epoch_of(id), None);
        self.report(id, log);
    }

    fn leader(&self) -> i32 {
        self.partition("t", 0).leader
    }

    fn elect_uncleanly(&mut self) -> ErrorCode {
        let request =
            ElectLeadersRequest { election_type: 1, topic_partitions: None, ..Default::default() };
        let code = match self.run(ControllerCommand::ElectLeaders(request)) {
            ControllerReply::ElectLeaders(response) => {
                response.replica_election_results[0].partition_result[0].error_code
            }
            ControllerReply::Refused(refusal) => refusal.code.code(),
            other => panic!("{other:?}"),
        };
        ErrorCode::from_code(code).unwrap()
    }

    fn replace_controller(&mut self) {
        self.soft = ControllerSoftState::new(9, Arc::new(BrokerConfig::defaults()), [1, 2, 3, 4]);
        self.settle();
    }

    /// Sets `min.insync.replicas` of a topic, or of the cluster if the name is empty.
    pub(super) fn set_min_isr(&mut self, topic: &str, value: impl ToString) {
        let config = AlterableConfig {
            name: "min.insync.replicas".into(),
            value: Some(Str::from(value.to_string())),
            ..Default::default()
        };
        let resource = AlterConfigsResource {
            resource_type: if topic.is_empty() { 4 } else { 2 },
            resource_name: Str::copy_from(topic),
            configs: vec![config],
            ..Default::default()
        };
        let request =
            IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
        match self.run(ControllerCommand::IncrementalAlterConfigs(request)) {
            ControllerReply::IncrementalAlterConfigs(response) => {
                assert_eq!(response.responses[0].error_code, 0);
            }
            other => panic!("{other:?}"),
        }
    }
}

fn log(last_epoch: i32, log_end: i64) -> Option<LogExtent> {
    Some(LogExtent { last_epoch, log_start: 0, log_end, has_gap: false, history: None })
}

/// Topic "t" on the brokers 0, 1 and 2, which have stopped: 2 first, the leader 0 last.
fn stopped(eligible: i16, configs: &[(&str, &str)]) -> World {
    let mut world = World::cluster_with(3, eligible);
    world.topic_with("t", &[&[0, 1, 2]], configs);
    for id in [2, 1, 0] {
        world.lose(&[id]);
    }
    world
}

#[test]
fn a_replaced_disk_does_not_lead_in_any_order_of_starts() {
    for (eligible, order) in [(0, [0, 1, 2]), (0, [2, 1, 0]), (1, [0, 1, 2]), (1, [2, 1, 0])] {
        let mut world = stopped(eligible, &[]);
        for id in order {
            assert_eq!(world.leader(), -1);
            if id == 0 {
                world.restart_with(0, -1, Some(999));
                assign_dirs::assign(&mut world, 0, "t", &[(0, Uuid::from_u128(999))]);
                world.report(0, log(-1, 0));
            } else {
                world.return_intact(id, log(0, if id == 1 { 900 } else { 1_000 }));
            }
        }
        assert_eq!(world.led("t"), (2, vec![2], 2), "{eligible} {order:?}");
    }
}

/// Restarts the brokers with these logs. Returns the leader that is elected automatically, and the leader after an unclean
/// election.
fn leaders_of(logs: [Option<LogExtent>; 3]) -> (i32, i32) {
    let mut world = stopped(1, &[]);
    for (id, log) in (0..).zip(logs) {
        world.restart_with(id, -1, None);
        world.report(id, log);
    }
    let by_itself = world.leader();
    if by_itself == -1 {
        assert_eq!(world.elect_uncleanly(), ErrorCode::None);
    }
    (by_itself, world.leader())
}

/// A log with these epochs and their first offsets.
fn of(epochs: &[(i32, i64)], high_watermark: i64, log_end: i64) -> Option<LogExtent> {
    let last = epochs.iter().rfind(|(_, start)| *start < log_end).unwrap();
    let history = Some(LogHistory::new(epochs, high_watermark, log_end));
    log(last.0, log_end).map(|log| LogExtent { history, ..log })
}

fn with(standing: LogStanding, log: Option<LogExtent>) -> Option<LogExtent> {
    log.map(|log| LogExtent { history: log.history.map(|its| its.with_standing(standing)), ..log })
}

/// A log whose records below `end` are deleted, and that has no others.
fn emptied(epochs: &[(i32, i64)], end: i64) -> Option<LogExtent> {
    let last_epoch = epochs.last().map_or(-1, |(epoch, _)| *epoch);
    let history = Some(LogHistory::new(epochs, end, end));
    Some(LogExtent { last_epoch, log_start: end, log_end: end, has_gap: false, history })
}

/// Goal: records that an unclean election discarded, or that were never committed, do not come back without another unclean
/// election.
#[test]
fn a_log_leads_by_itself_only_if_nothing_may_have_replaced_its_end() {
    let passed = LogStanding::PassedOver;
    let unsure = LogStanding::Unknown;
    let long = of(&[(0, 0)], 4, 4);
    let short = of(&[(0, 0)], 1, 1);
    let empty = log(-1, 0);
    let rows = [
        ("the unclean winner has less", [with(passed, long), short], (-1, 0)),
        ("it has lost its disk", [with(passed, long), empty], (-1, 0)),
        ("a snapshot may hide it", [with(unsure, long), short], (-1, 0)),
        ("it has deleted its records", [with(unsure, long), emptied(&[(1, 2)], 2)], (-1, 0)),
        (
            "the winner has led",
            [with(unsure, long), with(unsure, of(&[(0, 0), (1, 1)], 1, 1))],
            (-1, 0),
        ),
        ("an equal log knows it", [with(unsure, long), with(passed, long)], (-1, 0)),
        ("a shorter log knows it", [with(unsure, long), with(passed, short)], (-1, 0)),
        ("the quorum was recovered", [with(unsure, short), with(unsure, long)], (1, 1)),
        ("only one disk is left", [empty, with(unsure, long)], (1, 1)),
        (
            "an emptied log is continued",
            [emptied(&[(1, 2)], 2), with(unsure, of(&[(0, 2)], 4, 4))],
            (-1, 1),
        ),
        ("a valid log has the same end", [with(unsure, long), long], (0, 0)),
        ("the shorter one was away", [long, with(unsure, short)], (0, 0)),
        ("others were committed there", [of(&[(0, 0)], 1, 4), emptied(&[], 2)], (-1, 0)),
        ("these were committed", [of(&[(0, 0)], 2, 4), emptied(&[], 2)], (0, 0)),
        ("the deletion may be given up", [with(unsure, emptied(&[], 9)), long], (-1, 0)),
    ];
    for (case, [one, other], leaders) in rows {
        assert_eq!(leaders_of([one, other, empty]), leaders, "{case}");
    }
}

/// Goal: when logs differ, a known commit wins unless an unclean election has discarded it. Having led an epoch without writing a
/// record is weaker evidence.
#[test]
fn elections_since_the_last_record_decide_between_logs_that_differ() {
    let passed = LogStanding::PassedOver;
    let unsure = LogStanding::Unknown;
    let committed = of(&[(0, 0), (1, 10)], 11, 11);
    let uncommitted = of(&[(0, 0), (1, 10)], 10, 11);
    let led = of(&[(0, 0), (2, 15)], 10, 15);
    let older = of(&[(0, 0)], 15, 15);
    let emptied = emptied(&[(1, 10)], 10);
    let rows = [
        ("a commit beats a later leader", [committed, led], (0, 0)),
        ("no commit does not", [uncommitted, led], (-1, 1)),
        ("that leader may be unclean", [with(unsure, committed), led], (-1, 1)),
        ("the commit was given up", [with(passed, committed), older], (-1, 1)),
        ("a snapshot hides that", [with(unsure, committed), older], (-1, 1)),
        ("on both sides", [with(unsure, committed), with(unsure, older)], (-1, 0)),
        ("it may hide that", [with(unsure, committed), of(&[(0, 0)], 10, 15)], (-1, 0)),
        ("the older commit was given up", [uncommitted, with(passed, older)], (0, 0)),
        ("an emptied log has led", [emptied, of(&[(0, 10)], 10, 12)], (1, 1)),
        ("it may have replaced the other", [emptied, of(&[(0, 0)], 5, 12)], (-1, 0)),
    ];
    for (case, [one, other], leaders) in rows {
        assert_eq!(leaders_of([one, other, log(-1, 0)]), leaders, "{case}");
    }
}

/// Goal: the record with the highest epoch does not win by itself, because a later leader may have committed other records of
/// earlier epochs.
#[test]
fn the_latest_record_wins_only_with_all_that_others_may_have_committed() {
    let first = &[(0, 0)];
    let second = &[(0, 0), (1, 10)];
    let empty = log(-1, 0);
    let many = &[(0, 0), (1, 10), (2, 11), (3, 12), (4, 13)];
    let rows = [
        ("the other is a prefix", [of(second, 0, 11), of(first, 5, 10), empty], (0, 0)),
        ("the latest is committed", [of(second, 11, 11), of(first, 10, 15), empty], (0, 0)),
        (
            "a follower knows that",
            [of(second, 5, 12), of(first, 10, 15), of(second, 11, 11)],
            (0, 0),
        ),
        ("an unclean leader went on", [of(second, 11, 11), of(first, 15, 15), empty], (0, 0)),
        ("the other is committed", [of(second, 10, 11), of(first, 11, 15), empty], (-1, 1)),
        ("its broker tells no more", [of(second, 10, 11), log(0, 15), empty], (-1, 0)),
        ("nobody knows a commit", [of(second, 10, 11), of(first, 10, 15), empty], (-1, 0)),
        (
            "it led later with less",
            [of(second, 11, 11), of(&[(0, 0), (2, 8)], 8, 8), empty],
            (0, 0),
        ),
        ("the longer rival", [of(second, 10, 11), of(first, 12, 12), of(first, 11, 15)], (-1, 2)),
        ("too many epochs to tell", [of(many, 5, 14), of(first, 8, 10), empty], (-1, 0)),
        ("a commit covers those", [of(many, 10, 14), of(first, 8, 10), empty], (0, 0)),
    ];
    for (case, logs, leaders) in rows {
        assert_eq!(leaders_of(logs), leaders, "{case}");
    }
}

/// Goal: a log with missing segment files keeps its log end offset, but must not win over a replica that has the missing records.
#[test]
fn a_replica_with_missing_files_is_elected_last() {
    let gap = |log_start, log_end| {
        Some(LogExtent { last_epoch: 0, log_start, log_end, has_gap: true, history: None })
    };
    // The logs of the three brokers, the leader that they get, and the one after an unclean election.
    let cases = [
        ([gap(0, 90), log(0, 90), log(0, 80)], 1, 1),
        ([gap(99, 99), log(0, 80), log(0, 90)], 2, 2),
        ([gap(0, 99), log(0, 80), log(0, 90)], -1, 2),
        ([gap(10, 90), gap(10, 99), log(-1, 0)], 1, 1),
        ([gap(80, 80), gap(90, 90), log(-1, 0)], 1, 1),
    ];
    for (logs, by_itself, on_request) in cases {
        assert_eq!(leaders_of(logs), (by_itself, on_request), "{logs:?}");
    }
}

#[test]
fn a_broker_from_a_backup_waits_for_an_eligible_replica() {
    let mut world = stopped(1, &[("min.insync.replicas", "2")]);
    world.restart_with(0, world.epoch_of(0) - 1, None);
    world.report(0, log(0, 100));
    world.return_intact(2, log(0, 500));
    assert_eq!(world.leader(), -1);
    world.return_intact(1, log(0, 1_000));
    assert_eq!((world.leader(), world.partition("t", 0).leader_recovery_state), (1, 0));
}

/// The whole cluster lost power, or was upgraded at once. The controller changes before the last broker is back.
#[test]
fn the_replica_with_the_most_data_leads_when_all_may_have_lost_records() {
    let without_oldest = Some(LogExtent {
        last_epoch: 1,
        log_start: 40,
        log_end: 90,
        has_gap: false,
        history: None,
    });
    let all_deleted = Some(LogExtent {
        last_epoch: -1,
        log_start: 25,
        log_end: 25,
        has_gap: false,
        history: None,
    });
    let rows = [
        ([log(0, 5), all_deleted, log(0, 20)], 1),
        ([log(0, 5), all_deleted, log(0, 30)], 2),
        ([log(0, 90), log(0, 100), log(0, 95)], 1),
        ([log(0, 100), log(0, 100), log(1, 90)], 2),
        ([without_oldest, log(1, 90), log(1, 90)], 1),
        ([log(-1, 0), log(-1, 0), log(-1, 0)], 0),
    ];
    for eligible in [0, 1] {
        for (logs, leader) in rows {
            let mut world = World::cluster_with(3, eligible);
            world.topic_with("t", &[&[0, 1, 2]], &[("min.insync.replicas", "2")]);
            (0..3).for_each(|id| world.restart_with(id, -1, None));
            world.report(0, logs[0]);
            world.report(1, logs[1]);
            world.replace_controller();
            world.report(2, logs[2]);
            world.report(1, logs[1]);
            assert_eq!(world.leader(), -1, "the new controller lacks the report of broker 0");
            world.report(0, logs[0]);
            assert_eq!(world.led("t").1, [leader], "{logs:?}");
        }
    }
}

#[test]
fn an_offline_replica_is_waited_for_until_the_operator_elects() {
    let mut world = stopped(1, &[]);
    world.restart_with(0, -1, None);
    world.report(0, log(0, 10));
    world.return_intact(1, None);
    world.return_intact(2, log(0, 20));
    assert_eq!(world.leader(), -1);
    assert_eq!(world.elect_uncleanly(), ErrorCode::None);
    assert_eq!(world.leader(), 2);
    let lines = world.log_lines.iter().filter(|line| line.text.ends_with(": t-0"));
    let warnings: Vec<&str> = lines.map(|line| line.text.as_str()).skip(1).collect();
    assert_eq!(
        warnings,
        [
            "the last complete replica may have lost records; the replica with the most data leads \
             once all replicas are up; if none does, run `ottla cluster elect --unclean`: t-0",
            "unclean leader election: no replica was known to be complete, and the available one \
             with the most data leads: t-0"
        ]
    );
}

#[test]
fn the_only_replica_leads_again_whatever_it_has_lost() {
    for (eligible, disk) in [(0, None), (1, None), (0, Some(999)), (1, Some(999))] {
        let mut world = World::cluster_with(2, eligible);
        world.topic_on("t", &[&[1]]);
        world.lose(&[1]);
        world.restart_with(1, -1, disk);
        world.beat(1);
        if let Some(disk) = disk {
            assign_dirs::assign(&mut world, 1, "t", &[(0, Uuid::from_u128(disk))]);
        }
        world.settle();
        assert_eq!(world.led("t"), (1, vec![1], 2));
        assert_eq!(world.partition("t", 0).leader_recovery_state, 0);
    }
}

/// The leader 0 was the only replica in sync, and is lost. The others send reports.
fn without_last_in_sync(configs: &[(&str, &str)]) -> World {
    let mut world = World::cluster_with(3, 1);
    world.topic_with("t", &[&[0, 1, 2]], configs);
    world.return_intact(1, log(0, 1));
    world.return_intact(2, log(0, 1));
    world.run(ControllerCommand::BrokerLost { broker_id: 0, broker_epoch: world.epoch_of(0) });
    world.settle();
    world
}

#[test]
fn an_unclean_election_by_setting_waits_for_the_reports() {
    let mut world = without_last_in_sync(&UNCLEAN);
    world.report(1, log(0, 10));
    assert_eq!(world.leader(), -1, "a report from the time with a leader does not count");
    world.report(2, log(0, 20));
    assert_eq!(world.led("t"), (2, vec![2], 2));
}

#[test]
fn an_unclean_election_on_request_waits_for_the_reports() {
    let mut world = without_last_in_sync(&[]);
    world.report(1, log(0, 10));
    assert_eq!(world.elect_uncleanly(), ErrorCode::RequestTimedOut);
    world.report(2, log(0, 20));
    assert_eq!(world.leader(), -1);
    assert_eq!(world.elect_uncleanly(), ErrorCode::None);
    assert_eq!(world.leader(), 2);
}

#[test]
fn a_broker_that_is_silent_or_reads_no_metadata_delays_an_election_by_one_session() {
    for has_heartbeats in [false, true] {
        let mut world = without_last_in_sync(&UNCLEAN);
        let stuck = BrokerHeartbeatRequest {
            current_metadata_offset: world.epoch_of(2),
            unknown_tagged_fields: log_report::fields(&[]),
            ..world.heartbeat(2)
        };
        for _ in 0..10 {
            assert_eq!(world.leader(), -1);
            world.now_ms += 1_000;
            if has_heartbeats {
                world.send(stuck.clone());
            }
            world.report(1, log(0, 10));
        }
        assert_eq!(world.leader(), 1);
    }
}

/// Brokers of Apache Kafka send no reports. After a crash the last leader leads again, as under Kafka's controller.
#[test]
fn a_last_leader_without_reports_leads_again_unless_its_disk_was_replaced() {
    for (eligible, disk) in [(0, 500), (1, 500), (0, 999), (1, 999)] {
        let mut world = stopped(eligible, &[]);
        world.return_intact(1, log(0, 10));
        let dir = Uuid::from_u128(disk);
        let request = BrokerRegistrationRequest {
            incarnation_id: Uuid::ONE,
            log_dirs: vec![dir],
            ..registration(0)
        };
        world.run(ControllerCommand::RegisterBroker { request, version: 4, unfence: false });
        assign_dirs::assign(&mut world, 0, "t", &[(0, dir)]);
        world.beat(0);
        world.join(2, 1);
        world.settle();
        assert_eq!(world.leader(), if disk == 500 { 0 } else { 1 }, "{eligible} {disk}");
    }
}

#[test]
fn a_reassignment_is_not_cancelled_while_its_only_complete_replica_is_away() {
    for (eligible, configs) in [(0, &[][..]), (1, &[]), (0, &UNCLEAN), (1, &UNCLEAN)] {
        let mut world = World::cluster_with(3, eligible);
        world.topic_with("t", &[&[0]], configs);
        world.lose(&[2]);
        reassign(&mut world, Some(&[1, 2]));
        world.alter_isr("t", &[0, 1]);
        world.lose(&[0]);
        assert_eq!(reassign(&mut world, None), ErrorCode::InvalidReplicaAssignment);
        world.lose(&[1]);
        assert_eq!(reassign(&mut world, None), ErrorCode::InvalidReplicaAssignment);
        world.join(1, 1);
        world.join(0, 1);
        world.alter_isr("t", &[0, 1]);
        assert_eq!(reassign(&mut world, None), ErrorCode::None);
        assert_eq!((world.leader(), world.partition("t", 0).replicas.to_vec()), (0, vec![0]));
    }
}

#[test]
fn a_changed_reassignment_ends_as_asked() {
    let mut world = World::cluster(2);
    world.topic_on("t", &[&[0]]);
    reassign(&mut world, Some(&[1]));
    reassign(&mut world, Some(&[0, 1]));
    world.alter_isr("t", &[0, 1]);
    let partition = world.partition("t", 0);
    assert_eq!((partition.replicas.to_vec(), partition.is_reassigning()), (vec![0, 1], false));
}

#[test]
fn replicas_are_removed_only_when_a_remaining_one_is_up() {
    for eligible in [0, 1] {
        let mut world = stopped(eligible, &[]);
        assert_eq!(reassign(&mut world, Some(&[0])), ErrorCode::None);
        world.settle();
        assert_eq!(world.partition("t", 0).replicas, [0, 1, 2]);
        world.return_intact(0, log(0, 10));
        assert_eq!((world.leader(), world.partition("t", 0).replicas.to_vec()), (0, vec![0]));
    }
}

#[test]
fn a_lower_min_isr_keeps_the_eligible_replicas_until_there_is_a_leader() {
    for resource in ["t", ""] {
        let mut world = World::cluster_with(2, 1);
        world.topic_on("t", &[&[0, 1]]);
        world.set_min_isr(resource, 2);
        world.lose(&[1]);
        world.lose(&[0]);
        world.set_min_isr(resource, 1);
        assert_eq!(world.partition("t", 0).eligible_leader_replicas, [0, 1]);
        world.join(1, 1);
        let partition = world.partition("t", 0);
        assert_eq!((partition.leader, partition.leader_recovery_state), (1, 0));
        assert_eq!(partition.eligible_leader_replicas, [0; 0], "the leader commits alone");
    }
}

#[test]
fn nobody_stays_eligible_by_a_min_isr_that_each_node_resolves() {
    let mut world = World::cluster_with(2, 1);
    world.topic_on("t", &[&[0, 1]]);
    world.set_min_isr("", 2);
    world.lose(&[1]);
    assert_eq!(world.partition("t", 0).eligible_leader_replicas, [1]);
    let stored = [("min.insync.replicas".to_owned(), "2".to_owned())].into();
    let config = BrokerConfig::defaults().with_dynamic(Default::default(), stored).unwrap();
    world.soft.config = Arc::new(config);
    world.set_min_isr("", "${env:MIN_ISR}");
    assert_eq!(world.partition("t", 0).eligible_leader_replicas, [0; 0]);
}

#[test]
fn a_change_of_min_isr_for_more_partitions_than_a_batch_clears_whole_topics() {
    let mut world = World::cluster_with(2, 1);
    let replicas: Vec<&[i32]> = vec![&[0, 1]; 5_000];
    world.topic_on("a", &replicas);
    world.topic_on("b", &replicas);
    world.set_min_isr("", 2);
    world.lose(&[1]);
    assert_eq!(world.image().topics.eligible_of(1).count(), RECORDS_MAX);
    let length = world.log.len();
    world.set_min_isr("", 1);
    assert!(matches!(
        world.log[length..],
        [MetadataRecord::Config(ConfigRecord { .. }), MetadataRecord::ClearElr(_)]
    ));
    assert_eq!(world.image().topics.eligible_of(1).count(), 0);
}

#[test]
fn epochs_pass_two_to_the_15th_and_end_without_a_leader_before_they_wrap() {
    for (first, last) in [(32_765, (0, 32_771)), (i32::MAX - 3, (-1, i32::MAX))] {
        let mut world = World::cluster_with(2, 1);
        world.topic_on("t", &[&[0]]);
        let mut record = world.log.last().cloned().unwrap();
        let MetadataRecord::Partition(partition) = &mut record else { panic!("{record:?}") };
        (partition.leader_epoch, partition.partition_epoch) = (first, first);
        world.replay(&record);
        for life in 1..4 {
            world.join(0, life);
            world.settle();
        }
        assert_eq!((world.leader(), world.led("t").2), last);
    }
}
