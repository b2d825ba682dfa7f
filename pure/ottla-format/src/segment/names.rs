//! Names of a segment's files: the base offset with twenty digits, then the kind of the file.

/// Kind of a file in a partition's folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SegmentFileKind {
    /// The batches.
    Log,
    /// Offset index.
    Index,
    /// Time index.
    TimeIndex,
    /// Aborted transactions.
    TxnIndex,
    /// Producer state up to the base offset.
    Snapshot,
}

impl SegmentFileKind {
    /// All kinds of files.
    pub const ALL: [SegmentFileKind; 5] = [
        SegmentFileKind::Log,
        SegmentFileKind::Index,
        SegmentFileKind::TimeIndex,
        SegmentFileKind::TxnIndex,
        SegmentFileKind::Snapshot,
    ];

    /// The suffix without the dot.
    pub const fn suffix(self) -> &'static str {
        match self {
            SegmentFileKind::Log => "log",
            SegmentFileKind::Index => "index",
            SegmentFileKind::TimeIndex => "timeindex",
            SegmentFileKind::TxnIndex => "txnindex",
            SegmentFileKind::Snapshot => "snapshot",
        }
    }
}

/// A further suffix marks files that are not in use yet, or are about to be removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileStage {
    /// In use.
    Live,
    /// `.deleted`: will be removed after `file.delete.delay.ms`.
    Deleted,
    /// `.cleaned`: the cleaner is writing it. It is useless after a crash.
    Cleaned,
    /// `.swap`: complete, and will replace older segments.
    Swap,
}

/// Name of a file in use.
pub fn name(base_offset: i64, kind: SegmentFileKind) -> String {
    format!("{base_offset:020}.{}", kind.suffix())
}

/// Name of a file in another stage.
pub fn staged(base_offset: i64, kind: SegmentFileKind, stage: FileStage) -> String {
    let suffix = STAGES.iter().find(|(_, known)| *known == stage).map_or("", |(suffix, _)| suffix);
    format!("{}{suffix}", name(base_offset, kind))
}

/// Parses a name. `None` if it is not that of a segment's file.
pub fn parse(name: &str) -> Option<(i64, SegmentFileKind, FileStage)> {
    let staged =
        STAGES.iter().find_map(|(suffix, stage)| Some((name.strip_suffix(suffix)?, *stage)));
    let (name, stage) = staged.unwrap_or((name, FileStage::Live));
    let (digits, suffix) = name.split_once('.')?;
    let kind = SegmentFileKind::ALL.into_iter().find(|kind| kind.suffix() == suffix)?;
    let plain = digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit());
    let base_offset = plain.then(|| digits.parse().ok()).flatten()?;
    Some((base_offset, kind, stage))
}

const STAGES: [(&str, FileStage); 3] = [
    (".deleted", FileStage::Deleted),
    (".cleaned", FileStage::Cleaned),
    (".swap", FileStage::Swap),
];
