//! The actions of a simulated operator, of which a seed chooses a few.

use ottla_env::sim::Random;

/// The actions that the simulated operator performs in one run.
#[derive(Debug, Clone)]
pub(super) struct OperatorWork {
    pub(super) deeds: Vec<OperatorAction>,
    /// An action that risks records. It comes last, because a later action could destroy the records that it leaves in `-stray`
    /// folders.
    pub(super) gamble: Option<RiskyAction>,
    /// Offsets and producer ids begin just below this number, and epochs just below 2^15.
    pub(super) begins_below: Option<i64>,
    snapshot_bytes: u64,
}

/// An action that leaves an intact replica of every partition. No acknowledged record may be lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OperatorAction {
    /// A node is stopped, gets this maintenance, and is started again.
    Visit(Maintenance),
    /// A copy of a running node starts on another machine.
    CloneNode,
    /// Reassignments begin, change, are reverted and are cancelled, while brokers stop and start and `min.insync.replicas`
    /// changes.
    Shuffle,
    /// One dynamic setting is invalid on a node. A second dynamic setting must still override the short retention in the node's
    /// file.
    BadSetting,
}

/// The operator's work on a node that is down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Maintenance {
    Nothing,
    /// The entries of `log.dirs` change places.
    Reorder,
    /// One entry of `log.dirs` is left out for the first start.
    DropEntry,
    /// One of two directories is empty or missing at the first start.
    UnmountOne,
    /// The node runs on empty directories for a while, and then gets its disks back.
    UnmountAll,
    ReplaceOne,
    ReplaceAll,
    /// The directories come back from a backup of the stopped node.
    RestoreCold,
    /// The directories come back from a backup of the running node.
    RestoreHot,
    /// One of two directories comes back from a backup.
    RestoreOne,
    Files(FileMistake),
}

/// A change of one partition's files by hand.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FileMistake {
    RemoveFolder,
    RemoveOldestSegment,
    /// The folder goes to the node's other directory.
    MoveFolder,
}

/// An action after which acknowledged records may be in a `-stray` folder or lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RiskyAction {
    /// The last running broker is killed, and restored from a backup that was taken while the same process ran. The broker
    /// cannot tell that from a crash.
    HotBackupAfterKill,
    /// An unclean election must choose between a lagging replica and an empty one.
    UncleanElection,
    /// The mistake hits the only replica of a partition.
    LastCopy(FileMistake),
}

impl OperatorWork {
    pub(super) fn new(
        brokers: usize,
        controllers: usize,
        has_two_directories: bool,
        random: &mut Random,
    ) -> OperatorWork {
        let is_possible = |action: &OperatorAction| {
            (brokers >= 3 || !action.needs_replicas())
                // Skip `BadSetting` if there are separate controllers. They reject a broker's dynamic `listeners`, because they
                // validate it against their own configuration file.
                && (controllers == 0 || *action != OperatorAction::BadSetting)
                && (has_two_directories || !action.needs_two_directories())
        };
        let possible: Vec<OperatorAction> =
            OperatorAction::ALL.into_iter().filter(is_possible).collect();
        let count = random.between(2, 3);
        let deeds = (0..count).map(|_| possible[random.index(possible.len())]).collect();
        let mut candidates = vec![
            RiskyAction::LastCopy(FileMistake::RemoveFolder),
            RiskyAction::LastCopy(FileMistake::RemoveOldestSegment),
        ];
        candidates
            .extend(has_two_directories.then_some(RiskyAction::LastCopy(FileMistake::MoveFolder)));
        if brokers == 3 && controllers > 0 {
            candidates
                .extend([RiskyAction::HotBackupAfterKill, RiskyAction::UncleanElection].repeat(2));
        }
        OperatorWork {
            deeds,
            gamble: random.chance(30).then(|| candidates[random.index(candidates.len())]),
            begins_below: [None, None, Some(1 << 15), Some(1 << 31)][random.index(4)],
            snapshot_bytes: [300, 2_000, 10_000][random.index(3)],
        }
    }

    /// Settings of each node. Broker sessions are short, so that failovers are quick.
    pub(super) fn settings(&self) -> [(&'static str, String); 3] {
        [
            ("metadata.log.max.record.bytes.between.snapshots", self.snapshot_bytes.to_string()),
            ("broker.heartbeat.interval.ms", "1000".to_owned()),
            ("broker.session.timeout.ms", "4000".to_owned()),
        ]
    }
}

impl OperatorAction {
    /// The actions to choose from. `Shuffle` is listed several times, because it has many variants.
    const ALL: [OperatorAction; 18] = [
        OperatorAction::Visit(Maintenance::Nothing),
        OperatorAction::Visit(Maintenance::Reorder),
        OperatorAction::Visit(Maintenance::DropEntry),
        OperatorAction::Visit(Maintenance::UnmountOne),
        OperatorAction::Visit(Maintenance::UnmountAll),
        OperatorAction::Visit(Maintenance::ReplaceOne),
        OperatorAction::Visit(Maintenance::ReplaceAll),
        OperatorAction::Visit(Maintenance::RestoreCold),
        OperatorAction::Visit(Maintenance::RestoreHot),
        OperatorAction::Visit(Maintenance::RestoreOne),
        OperatorAction::Visit(Maintenance::Files(FileMistake::RemoveFolder)),
        OperatorAction::Visit(Maintenance::Files(FileMistake::RemoveOldestSegment)),
        OperatorAction::Visit(Maintenance::Files(FileMistake::MoveFolder)),
        OperatorAction::CloneNode,
        OperatorAction::BadSetting,
        OperatorAction::Shuffle,
        OperatorAction::Shuffle,
        OperatorAction::Shuffle,
    ];

    fn needs_replicas(self) -> bool {
        match self {
            OperatorAction::Visit(maintenance) => maintenance.destroys(),
            OperatorAction::CloneNode | OperatorAction::Shuffle => true,
            OperatorAction::BadSetting => false,
        }
    }

    fn needs_two_directories(self) -> bool {
        matches!(
            self,
            OperatorAction::Visit(
                Maintenance::Reorder
                    | Maintenance::DropEntry
                    | Maintenance::UnmountOne
                    | Maintenance::ReplaceOne
                    | Maintenance::RestoreOne
                    | Maintenance::Files(FileMistake::MoveFolder)
            )
        )
    }
}

impl Maintenance {
    /// Whether the node may lose records.
    pub(super) fn destroys(self) -> bool {
        !matches!(
            self,
            Maintenance::Nothing
                | Maintenance::Reorder
                | Maintenance::DropEntry
                | Maintenance::UnmountOne
        )
    }
}
