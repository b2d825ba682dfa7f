//! Fault injection for a simulated disk: calls that are planned to fail while the process runs.

use std::io;
use std::path::{Path, PathBuf};

/// A kind of call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Op {
    /// Reading bytes.
    Read,
    /// Writing bytes, truncating, allocating.
    Write,
    /// Syncing a file or folder.
    Sync,
    /// Opening, creating, moving or removing a name.
    Name,
}

/// A disk call, named after its system call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Call {
    /// open(2).
    Open,
    /// mkdir(2), of a folder and those above it.
    MakeDir,
    /// opendir(3) and readdir(3).
    ReadDir,
    /// stat(2).
    Stat,
    /// unlink(2), or the removal of a folder and all below it.
    Remove,
    /// rename(2), by the old name.
    Rename,
    /// flock(2).
    Lock,
    /// statvfs(3).
    Space,
    /// pread(2).
    Read,
    /// fstat(2).
    Length,
    /// pwrite(2) and pwritev(2).
    Write,
    /// ftruncate(2).
    SetLength,
    /// fallocate(2).
    Allocate,
    /// `sync_file_range(2)`.
    Writeback,
    /// fdatasync(2).
    SyncData,
    /// fsync(2).
    SyncAll,
    /// fsync(2) of a folder.
    SyncDir,
}

impl Call {
    /// All calls.
    pub const ALL: [Call; 17] = [
        Call::Open,
        Call::MakeDir,
        Call::ReadDir,
        Call::Stat,
        Call::Remove,
        Call::Rename,
        Call::Lock,
        Call::Space,
        Call::Read,
        Call::Length,
        Call::Write,
        Call::SetLength,
        Call::Allocate,
        Call::Writeback,
        Call::SyncData,
        Call::SyncAll,
        Call::SyncDir,
    ];

    /// The kind of the call.
    pub fn op(self) -> Op {
        match self {
            Call::Read | Call::Length => Op::Read,
            Call::Write | Call::SetLength | Call::Allocate | Call::Writeback => Op::Write,
            Call::SyncData | Call::SyncAll | Call::SyncDir => Op::Sync,
            _ => Op::Name,
        }
    }
}

/// Errors that a disk call can return while the process runs. The numbers are Linux's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
#[repr(i32)]
pub enum Errno {
    /// EINTR: a signal came first. Callers never see it, because the call is repeated.
    Interrupted = 4,
    /// EIO: the disk failed.
    InputOutput = 5,
    /// ENOMEM: the kernel is out of memory.
    NoMemory = 12,
    /// EACCES: the process lacks the permission.
    NoAccess = 13,
    /// ENFILE: the system has too many files open.
    SystemFiles = 23,
    /// EMFILE: the process has too many files open.
    ProcessFiles = 24,
    /// ENOSPC: no space left on the disk.
    NoSpace = 28,
    /// EDQUOT: the user's disk quota is used up.
    Quota = 122,
}

impl Errno {
    /// All errors.
    pub const ALL: [Errno; 8] = [
        Errno::Interrupted,
        Errno::InputOutput,
        Errno::NoMemory,
        Errno::NoAccess,
        Errno::SystemFiles,
        Errno::ProcessFiles,
        Errno::NoSpace,
        Errno::Quota,
    ];

    /// The error as the operating system returns it.
    pub fn error(self) -> io::Error {
        io::Error::from_raw_os_error(self as i32)
    }
}

/// Outcome of a faulty call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DiskCallFault {
    /// The call fails. Part of a write may have been done.
    Fails(Errno),
    /// The call is carried out, but returns an error.
    FailsLate(Errno),
    /// The call transfers fewer bytes than possible. A write then continues; a reader has to call
    /// again.
    Short,
}

/// Plans disk calls that go wrong. Without further options it affects the next call of any kind.
///
/// ```ignore
/// disk.plan(DiskFault::new(Errno::NoSpace).on(&[Call::Write]).at("/wal/").after(3).times(2));
/// ```
#[derive(Debug, Clone)]
pub struct DiskFault {
    outcome: DiskCallFault,
    /// Affected calls; all if empty.
    calls: Vec<Call>,
    part_of_path: String,
    /// The fault ends when a call of this kind is made on a path that the fault affects.
    ends_with: Option<Call>,
    /// Number of calls that still succeed.
    skip: u64,
    /// Number of calls that then go wrong.
    count: u64,
}

impl DiskFault {
    /// The call fails. Part of a write may have been done; bytes whose sync fails may never become
    /// durable.
    pub fn new(errno: Errno) -> DiskFault {
        DiskFault::of(DiskCallFault::Fails(errno))
    }

    /// The call is carried out, but returns an error.
    pub fn late(errno: Errno) -> DiskFault {
        DiskFault::of(DiskCallFault::FailsLate(errno))
    }

    /// A read returns fewer bytes than there are, or a write is done in two steps.
    pub fn short() -> DiskFault {
        DiskFault::of(DiskCallFault::Short).on(&[Call::Read, Call::Write])
    }

    fn of(outcome: DiskCallFault) -> DiskFault {
        DiskFault {
            outcome,
            calls: Vec::new(),
            part_of_path: String::new(),
            ends_with: None,
            skip: 0,
            count: 1,
        }
    }

    /// Affects only these calls.
    #[must_use]
    pub fn on(self, calls: &[Call]) -> DiskFault {
        DiskFault { calls: calls.to_vec(), ..self }
    }

    /// Affects only calls of this kind.
    #[must_use]
    pub fn on_all(self, op: Op) -> DiskFault {
        DiskFault { calls: Call::ALL.into_iter().filter(|call| call.op() == op).collect(), ..self }
    }

    /// Affects only calls on a path that contains this text. For an open file, that is the path it
    /// was opened with.
    #[must_use]
    pub fn at(self, part_of_path: &str) -> DiskFault {
        DiskFault { part_of_path: part_of_path.to_owned(), ..self }
    }

    /// Lets this many matching calls succeed first.
    #[must_use]
    pub fn after(self, calls: u64) -> DiskFault {
        DiskFault { skip: calls, ..self }
    }

    /// Makes this many calls go wrong instead of one. `u64::MAX`: until the faults are cleared.
    #[must_use]
    pub fn times(self, calls: u64) -> DiskFault {
        DiskFault { count: calls, ..self }
    }

    /// Ends the fault with the first such call on its path, as a bad sector goes away when its file is replaced.
    #[must_use]
    pub fn until(self, call: Call) -> DiskFault {
        DiskFault { ends_with: Some(call), ..self }
    }

    fn concerns(&self, call: Call, path: &Path) -> bool {
        (self.calls.is_empty() || self.calls.contains(&call)) && self.has_path(path)
    }

    fn has_path(&self, path: &Path) -> bool {
        self.part_of_path.is_empty() || path.to_string_lossy().contains(&self.part_of_path)
    }
}

/// Faults that are planned but have not happened yet.
#[derive(Debug, Default)]
pub(super) struct PlannedFaults {
    planned: Vec<DiskFault>,
    /// Folders on disks that have failed.
    lost: Vec<PathBuf>,
    /// Number of calls that went wrong so far.
    pub(super) faulty_calls: u64,
}

impl PlannedFaults {
    pub(super) fn plan(&mut self, fault: DiskFault) {
        self.planned.push(fault);
    }

    pub(super) fn clear(&mut self) {
        self.planned.clear();
        self.lost.clear();
    }

    pub(super) fn lose(&mut self, folder: &Path) {
        self.lost.push(folder.to_path_buf());
    }

    /// Decides whether this call goes wrong, and how. If several faults match, the first decides.
    pub(super) fn next(&mut self, call: Call, path: &Path) -> Option<DiskCallFault> {
        self.planned.retain(|fault| fault.ends_with != Some(call) || !fault.has_path(path));
        let is_lost = self.lost.iter().any(|folder| path.starts_with(folder));
        let mut outcome = is_lost.then_some(DiskCallFault::Fails(Errno::InputOutput));
        for fault in self.planned.iter_mut().filter(|fault| fault.concerns(call, path)) {
            if fault.skip > 0 {
                fault.skip -= 1;
            } else if fault.count > 0 {
                fault.count -= 1;
                outcome = outcome.or(Some(fault.outcome));
            }
        }
        self.planned.retain(|fault| fault.count > 0);
        // `ottla_env::os` repeats interrupted calls, so they are not visible here.
        let is_interrupted = matches!(
            outcome,
            Some(
                DiskCallFault::Fails(Errno::Interrupted)
                    | DiskCallFault::FailsLate(Errno::Interrupted)
            )
        );
        if is_interrupted {
            return None;
        }
        self.faulty_calls += u64::from(outcome.is_some());
        outcome
    }
}
