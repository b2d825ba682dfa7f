//! The deeds of an operator, of which a seed chooses a few.

use ottla_env::sim::Random;

/// The operator's part of a run.
#[derive(Debug, Clone)]
pub(super) struct OperatorWork {
    pub(super) deeds: Vec<Deed>,
    /// Comes last, because a later deed could destroy the records that it leaves set aside.
    pub(super) gamble: Option<Gamble>,
    /// Offsets and producer ids begin just below this number, and epochs just below 2^15.
    pub(super) begins_below: Option<i64>,
    snapshot_bytes: u64,
}

/// A deed that leaves an intact replica of every partition. No acknowledged record may be lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Deed {
    /// A node is away, and returns as this says.
    Visit(Handiwork),
    /// A copy of a running node starts on another machine.
    CloneNode,
    /// Reassignments begin, change, turn back and are cancelled, while brokers come and go and min.insync.replicas
    /// changes.
    Shuffle,
    /// One dynamic setting is invalid on a node, whose file has a short retention that another one overrides.
    BadSetting,
}

/// The operator's work on a node that is down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Handiwork {
    Nothing,
    /// The entries of `log.dirs` change places.
    Reorder,
    /// One entry of `log.dirs` is left out at first.
    DropEntry,
    /// One of two directories is empty or missing at first.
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

/// A deed after which acknowledged records may be set aside or gone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Gamble {
    /// The last broker is killed and gets a backup of the same process. It cannot tell that from a crash.
    HotBackupAfterKill,
    /// An unclean election has the choice between a replica that is behind and an empty one.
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
        let is_possible = |deed: &Deed| {
            (brokers >= 3 || !deed.needs_replicas())
                // A separate controller rejects a broker's `listeners`, because it checks them against its own file.
                && (controllers == 0 || *deed != Deed::BadSetting)
                && (has_two_directories || !deed.needs_two_directories())
        };
        let possible: Vec<Deed> = Deed::ALL.into_iter().filter(is_possible).collect();
        let count = random.between(2, 3);
        let deeds = (0..count).map(|_| possible[random.index(possible.len())]).collect();
        let mut gambles = vec![
            Gamble::LastCopy(FileMistake::RemoveFolder),
            Gamble::LastCopy(FileMistake::RemoveOldestSegment),
        ];
        gambles.extend(has_two_directories.then_some(Gamble::LastCopy(FileMistake::MoveFolder)));
        if brokers == 3 && controllers > 0 {
            gambles.extend([Gamble::HotBackupAfterKill, Gamble::UncleanElection].repeat(2));
        }
        OperatorWork {
            deeds,
            gamble: random.chance(30).then(|| gambles[random.index(gambles.len())]),
            begins_below: [None, None, Some(1 << 15), Some(1 << 31)][random.index(4)],
            snapshot_bytes: [300, 2_000, 10_000][random.index(3)],
        }
    }

    /// Settings of each node. Sessions are short, so that outages are.
    pub(super) fn settings(&self) -> [(&'static str, String); 3] {
        [
            ("metadata.log.max.record.bytes.between.snapshots", self.snapshot_bytes.to_string()),
            ("broker.heartbeat.interval.ms", "1000".to_owned()),
            ("broker.session.timeout.ms", "4000".to_owned()),
        ]
    }
}

impl Deed {
    /// `Shuffle` has many forms, so it is drawn more often.
    const ALL: [Deed; 18] = [
        Deed::Visit(Handiwork::Nothing),
        Deed::Visit(Handiwork::Reorder),
        Deed::Visit(Handiwork::DropEntry),
        Deed::Visit(Handiwork::UnmountOne),
        Deed::Visit(Handiwork::UnmountAll),
        Deed::Visit(Handiwork::ReplaceOne),
        Deed::Visit(Handiwork::ReplaceAll),
        Deed::Visit(Handiwork::RestoreCold),
        Deed::Visit(Handiwork::RestoreHot),
        Deed::Visit(Handiwork::RestoreOne),
        Deed::Visit(Handiwork::Files(FileMistake::RemoveFolder)),
        Deed::Visit(Handiwork::Files(FileMistake::RemoveOldestSegment)),
        Deed::Visit(Handiwork::Files(FileMistake::MoveFolder)),
        Deed::CloneNode,
        Deed::BadSetting,
        Deed::Shuffle,
        Deed::Shuffle,
        Deed::Shuffle,
    ];

    fn needs_replicas(self) -> bool {
        match self {
            Deed::Visit(handiwork) => handiwork.destroys(),
            Deed::CloneNode | Deed::Shuffle => true,
            Deed::BadSetting => false,
        }
    }

    fn needs_two_directories(self) -> bool {
        matches!(
            self,
            Deed::Visit(
                Handiwork::Reorder
                    | Handiwork::DropEntry
                    | Handiwork::UnmountOne
                    | Handiwork::ReplaceOne
                    | Handiwork::RestoreOne
                    | Handiwork::Files(FileMistake::MoveFolder)
            )
        )
    }
}

impl Handiwork {
    /// Whether the node may lose records.
    pub(super) fn destroys(self) -> bool {
        !matches!(
            self,
            Handiwork::Nothing | Handiwork::Reorder | Handiwork::DropEntry | Handiwork::UnmountOne
        )
    }
}
