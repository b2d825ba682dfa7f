//! Changes of a partition, with the cases of Kafka's `PartitionChangeBuilderTest`.

use super::*;
use crate::controller::leaders::{Leaders, TopicRules};
use crate::controller::partition_change::{ElectionKind, PartitionChange};
use crate::image::{NO_LEADER, NO_LEADER_CHANGE, RECOVERED, RECOVERING};

/// A cluster with the brokers 0 to 5, of which those in `up` are active.
fn cluster(up: &[i32]) -> World {
    let mut world = World::cluster(6);
    let away: Vec<i32> = (0..6).filter(|id| !up.contains(id)).collect();
    world.lose(&away);
    world
}

fn leaders(world: &World) -> Leaders<'_> {
    Leaders::of(world.image(), &world.soft)
}

fn rules(eligible_leader_replicas: bool, min_isr: usize) -> TopicRules {
    TopicRules {
        min_isr,
        unclean_elections: false,
        eligible_leader_replicas,
        directories: true,
        epoch_on_isr_shrink: false,
    }
}

/// A partition with the replicas 1, 2, 3 and leader 1.
fn partition(isr: &[i32], eligible: &[i32], last_known: &[i32]) -> PartitionRegistration {
    PartitionRegistration {
        replicas: vec![1, 2, 3].into(),
        directories: vec![501, 502, 503].into_iter().map(Uuid::from_u128).collect(),
        isr: isr.into(),
        removing_replicas: Vec::new().into(),
        adding_replicas: Vec::new().into(),
        eligible_leader_replicas: eligible.into(),
        last_known_elr: last_known.into(),
        leader: if isr.is_empty() { NO_LEADER } else { 1 },
        leader_recovery_state: RECOVERED,
        leader_epoch: 5,
        partition_epoch: 9,
    }
}

const ID: PartitionId = PartitionId { topic_id: Uuid::ONE, partition: 0 };

/// Leader, ISR and recovery state of the record, or `None` without a record.
type Outcome = Option<(i32, Option<Vec<i32>>, i8)>;

fn outcome(change: PartitionChange<'_>, world: &World) -> Outcome {
    let record = change.build(&leaders(world))?;
    assert_eq!((record.topic_id, record.partition_id), (ID.topic_id, ID.partition));
    Some((record.leader, record.isr, record.leader_recovery_state))
}

#[test]
fn elections_without_eligible_replicas() {
    use ElectionKind::*;
    // active brokers, ISR and leader before, requested ISR, election -> leader, ISR, recovery state
    type Row = (&'static [i32], &'static [i32], i32, &'static [i32], ElectionKind, Outcome);
    let rows: [Row; 13] = [
        (&[1, 2, 3], &[1, 2, 3], 1, &[1, 2, 3], Online, None),
        (&[1, 2, 3], &[1, 2, 3], 2, &[1, 2, 3], Online, None),
        (&[1, 2, 3], &[1, 2, 3], 2, &[1, 2, 3], Preferred, Some((1, None, -1))),
        (&[2, 3], &[1, 2, 3], 3, &[1, 2, 3], Preferred, None),
        (&[2, 3], &[1, 2, 3], 1, &[2, 3], Online, Some((2, Some(vec![2, 3]), -1))),
        (&[3], &[1, 2, 3], 1, &[2, 3], Online, Some((3, Some(vec![2, 3]), -1))),
        // No member of the ISR is active: no leader, and the last member stays in the ISR.
        (&[4], &[1], 1, &[], Online, Some((NO_LEADER, None, -1))),
        (&[2, 3], &[1], 1, &[], Online, Some((NO_LEADER, None, -1))),
        (&[2, 3], &[1], 1, &[], Unclean, Some((2, Some(vec![2]), RECOVERING))),
        (&[3], &[1], 1, &[1], Unclean, Some((3, Some(vec![3]), RECOVERING))),
        (&[4, 5], &[1], 1, &[1], Unclean, Some((NO_LEADER, None, -1))),
        // An unclean election prefers a replica that is in sync.
        (&[2, 3], &[1, 3], 1, &[3], Unclean, Some((3, Some(vec![3]), -1))),
        // A smaller ISR alone does not change the leader.
        (
            &[1, 2, 3],
            &[1, 2, 3],
            1,
            &[1, 2],
            Online,
            Some((NO_LEADER_CHANGE, Some(vec![1, 2]), -1)),
        ),
    ];
    for (row, (up, before, leader, isr, election, expected)) in rows.into_iter().enumerate() {
        let world = cluster(up);
        let mut partition = partition(before, &[], &[]);
        partition.leader = leader;
        let change = PartitionChange::new(&partition, ID, rules(false, 2));
        let found = outcome(change.isr(isr.to_vec()).election(election), &world);
        assert_eq!(found, expected, "row {row}");
    }
}

/// KIP-966: replicas that may lead although they left the ISR, and the last known leader.
#[test]
fn eligible_replicas() {
    // ISR, eligible replicas and last known leader before; requested ISR; unclean; active brokers ->
    // leader, ISR, eligible replicas, last known leader
    type Row = (
        [&'static [i32]; 3],
        &'static [i32],
        Option<i32>,
        &'static [i32],
        (i32, Option<&'static [i32]>, Option<&'static [i32]>, Option<&'static [i32]>),
    );
    const KEEP: i32 = NO_LEADER_CHANGE;
    let rows: [Row; 9] = [
        // No replica is eligible if the ISR has at least min.insync.replicas members.
        ([&[1, 2, 3], &[], &[]], &[1, 2], None, &[1, 2], (KEEP, Some(&[1, 2]), None, None)),
        // Below that, a replica that leaves the ISR is eligible.
        ([&[1, 2, 3], &[], &[]], &[1], None, &[1], (KEEP, Some(&[1]), Some(&[2, 3]), None)),
        ([&[1, 2], &[3], &[]], &[1], None, &[1], (KEEP, Some(&[1]), Some(&[2, 3]), None)),
        // The ISR becomes empty, and the partition stores its last leader.
        ([&[1], &[2, 3], &[]], &[], None, &[], (-1, Some(&[]), Some(&[1, 2, 3]), Some(&[1]))),
        // An eligible replica returns.
        ([&[], &[2, 3], &[1]], &[], None, &[3], (3, Some(&[3]), Some(&[2]), Some(&[]))),
        // A replica that may have lost records is not eligible.
        ([&[], &[2, 3], &[1]], &[], Some(3), &[3], (KEEP, None, Some(&[2]), None)),
        ([&[1, 2], &[], &[]], &[1], Some(2), &[1], (KEEP, Some(&[1]), None, None)),
        // The ISR has min.insync.replicas members again.
        ([&[1], &[2, 3], &[]], &[1, 2], None, &[1, 2], (KEEP, Some(&[1, 2]), Some(&[]), None)),
        // Only the last known leader is left. It leads after an unclean election.
        ([&[], &[], &[1]], &[], None, &[1, 2], (1, Some(&[1]), None, Some(&[]))),
    ];
    for (row, (before, isr, unclean, up, (leader, new_isr, eligible, last))) in
        rows.into_iter().enumerate()
    {
        let world = cluster(up);
        let partition = partition(before[0], before[1], before[2]);
        let change = PartitionChange::new(&partition, ID, rules(true, 2))
            .isr(isr.to_vec())
            .unclean_shutdown(unclean);
        let leaders = leaders(&world).without(unclean);
        let record = change.build(&leaders).unwrap();
        assert_eq!(record.leader, leader, "row {row}");
        assert_eq!(record.isr.as_deref(), new_isr, "row {row}");
        assert_eq!(record.eligible_leader_replicas.as_deref(), eligible, "row {row}");
        assert_eq!(record.last_known_elr.as_deref(), last, "row {row}");
        let is_unclean = row == 8;
        assert_eq!(record.leader_recovery_state, if is_unclean { RECOVERING } else { -1 });
    }
}

#[test]
fn eligible_replicas_are_cleared_without_the_feature() {
    let world = cluster(&[1, 2, 3]);
    let partition = partition(&[1], &[2], &[]);
    let record =
        PartitionChange::new(&partition, ID, rules(false, 2)).build(&leaders(&world)).unwrap();
    assert_eq!(record.eligible_leader_replicas, Some(Vec::new()));
}

#[test]
fn a_replica_in_a_lost_directory_does_not_lead() {
    let world = cluster(&[1, 2, 3]);
    let mut partition = partition(&[1, 2, 3], &[], &[]);
    partition.directories[0] = Uuid::from_u128(999);
    partition.directories[1] = crate::image::directory::LOST;
    let change = PartitionChange::new(&partition, ID, rules(false, 1));
    assert_eq!(outcome(change, &world), Some((3, None, -1)));
    partition.directories[0] = crate::image::directory::MIGRATING;
    let change = PartitionChange::new(&partition, ID, rules(false, 1));
    assert_eq!(outcome(change, &world), None);
}
