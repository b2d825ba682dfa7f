//! Goal: a log is deleted only on proof, and every ordinary removal has one. Method: node 2 reads a history of one
//! partition, which begins on the nodes 1, 2 and 3 with leader 2 in epoch 5.

use ottla_metadata::controller::Controller;
use ottla_metadata::image::RECOVERED;
use ottla_protocol::messages::{PartitionRecord, RemoveTopicRecord, TopicRecord};

use super::*;

const ID: Uuid = Uuid([7; 16]);
const HOME: Uuid = Uuid([8; 16]);
const OTHER: Uuid = Uuid([9; 16]);
const DELETED: Option<StrayDecision> = Some(StrayDecision::Delete(RemovalReason::ReplicaRemoved));
const KEPT: Option<StrayDecision> = Some(StrayDecision::SetAside(AsideReason::NotAssigned));

#[derive(Debug, Clone, Copy)]
enum Step {
    Clean(i32),
    Unclean(i32),
    /// An unclean election while the partition has not recovered from the one before.
    UncleanAgain(i32),
    /// A broker has reported a log that is newer than the restored metadata, so that broker becomes the only replica in sync.
    Later(i32),
    Rejoins,
    /// The node has run with a new, empty data directory, and the metadata now has the replica there.
    OtherDisk,
    OwnDisk,
    Removed,
    TopicDeleted,
    /// The node loads a snapshot instead of the records up to here.
    Snapshot,
}

impl Step {
    fn record(self) -> Option<MetadataRecord> {
        let mut change =
            PartitionChangeRecord { topic_id: ID, partition_id: 0, ..Default::default() };
        match self {
            Step::Clean(leader) | Step::UncleanAgain(leader) => {
                (change.leader, change.isr) = (leader, Some(vec![leader]));
            }
            Step::Unclean(leader) => {
                (change.leader, change.isr) = (leader, Some(vec![leader]));
                change.leader_recovery_state = RECOVERING;
            }
            Step::Later(id) => {
                let isr = vec![id];
                let leader_epoch = 1010;
                return Some(
                    PartitionRecord { isr, leader: -1, leader_epoch, ..first_state() }.into(),
                );
            }
            Step::OtherDisk => change.directories = Some(vec![OTHER; 3]),
            Step::OwnDisk => change.directories = Some(vec![HOME; 3]),
            Step::Rejoins => {
                (change.isr, change.leader_recovery_state) = (Some(vec![1, 2]), RECOVERED);
            }
            Step::Removed => {
                (change.leader, change.isr, change.replicas) = (1, Some(vec![1]), Some(vec![1]));
                change.leader_recovery_state = RECOVERED;
            }
            Step::TopicDeleted => {
                return Some(RemoveTopicRecord { topic_id: ID, ..Default::default() }.into());
            }
            Step::Snapshot => return None,
        }
        Some(change.into())
    }
}

fn first_state() -> PartitionRecord {
    PartitionRecord {
        topic_id: ID,
        partition_id: 0,
        replicas: vec![1, 2, 3],
        isr: vec![1, 2],
        leader: 2,
        leader_epoch: 5,
        ..Default::default()
    }
}

/// Reads a history while the log is at `home`.
fn read(history: &[Step], home: LogHome) -> (RemovalProofs, Controller) {
    let topic = TopicRecord { name: "t".into(), topic_id: ID, ..Default::default() };
    let mut machine = Controller::from_snapshot(&[topic.into(), first_state().into()], 9).unwrap();
    let mut proofs = RemovalProofs::new(2);
    for step in history {
        if let Some(record) = step.record() {
            machine.replay(&record).unwrap();
            proofs.note(machine.image(), &[record], &|_| Some(home));
        } else {
            proofs = RemovalProofs::new(2);
            proofs.note_snapshot(machine.image(), (ID, 0), home);
        }
    }
    (proofs, machine)
}

fn decision(history: &[Step], last_epoch: i32) -> Option<StrayDecision> {
    let (proofs, machine) = read(history, LogHome { current: HOME, future: None });
    proofs.decision(machine.image(), (ID, 0), Some(last_epoch), HOME)
}

#[test]
fn a_log_is_deleted_only_on_proof() {
    use Step::{Clean, Later, Rejoins, Removed, Snapshot, TopicDeleted, Unclean, UncleanAgain};
    let rows: [(&[Step], i32, Option<StrayDecision>); 24] = [
        (&[], 5, None),
        (&[Unclean(1)], 5, None),
        (&[Removed], 5, DELETED),
        (&[Clean(1), Removed], 5, DELETED),
        (&[Removed], 7, KEPT),
        (&[Unclean(1), Removed], 5, KEPT),
        (&[Removed, Unclean(1)], 5, KEPT),
        (&[Unclean(1), Removed], 6, DELETED),
        (&[Unclean(1), Rejoins, Removed], 5, DELETED),
        (&[Unclean(1), Step::OtherDisk, Rejoins, Removed], 5, KEPT),
        (&[Unclean(1), Step::OtherDisk, Rejoins, Snapshot, Removed], 5, KEPT),
        (&[Unclean(1), Rejoins, Step::OtherDisk, Removed], 5, KEPT),
        (&[Step::OtherDisk, Removed], 5, KEPT),
        (&[Step::OtherDisk, Step::OwnDisk, Removed], 5, DELETED),
        (&[Unclean(2), UncleanAgain(1), Removed], 6, KEPT),
        (&[Snapshot, Clean(1), Removed], 4, DELETED),
        (&[Unclean(1), Snapshot, Removed], 5, KEPT),
        (&[Clean(1), Snapshot, Rejoins, Removed], 5, DELETED),
        (&[Later(1), Clean(1), Removed], 12, KEPT),
        (&[Later(2), Clean(1), Removed], 12, DELETED),
        (&[Removed, Snapshot], 5, KEPT),
        (&[Removed, Snapshot, Removed], 5, KEPT),
        (&[Unclean(1), TopicDeleted], 5, Some(StrayDecision::Delete(RemovalReason::TopicDeleted))),
        (&[TopicDeleted, Snapshot], 5, Some(StrayDecision::SetAside(AsideReason::NotInMetadata))),
    ];
    for (history, last_epoch, expected) in rows {
        assert_eq!(
            decision(history, last_epoch),
            expected,
            "{history:?}, log of epoch {last_epoch}"
        );
    }
}

#[test]
fn a_move_between_directories_casts_no_doubt_on_a_log() {
    for history in [&[Step::OtherDisk][..], &[Step::OtherDisk, Step::Snapshot]] {
        let doubt = |future| {
            read(history, LogHome { current: HOME, future }).0.doubt((ID, 0), Some(4), HOME)
        };
        assert_eq!(doubt(Some(OTHER)), None, "{history:?}");
        assert_eq!(doubt(Some(Uuid([10; 16]))), Some(LogDoubt::Unknown), "{history:?}");
        assert_eq!(doubt(None), Some(LogDoubt::Unknown), "{history:?}");
    }
}
