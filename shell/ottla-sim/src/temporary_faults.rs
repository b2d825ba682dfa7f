//! Temporary faults that do not end the process: failing calls, a full disk, too few open files, a disk that hangs, a
//! panic in some task. This module begins and ends them; scenarios check how the process reacts.

use std::cell::Cell;

use ottla_env::sim::{Call, DiskFault, Errno, Random, Sim};

thread_local! {
    /// Whether temporary faults are switched off for simulations on this thread.
    static IS_OFF: Cell<bool> = const { Cell::new(false) };
}

/// Runs simulations without temporary faults. All other choices of their seeds stay the same.
pub fn without<T>(run: impl FnOnce() -> T) -> T {
    /// Switches the faults on again when it is dropped, also after a panic.
    struct FaultsOffGuard;
    impl Drop for FaultsOffGuard {
        fn drop(&mut self) {
            IS_OFF.set(false);
        }
    }
    let _undone = FaultsOffGuard;
    IS_OFF.set(true);
    run()
}

/// Whether a run has temporary faults, with this probability in percent.
pub(crate) fn is_chosen(random: &mut Random, percent: u64) -> bool {
    random.chance(percent) && !IS_OFF.get()
}

/// A kind of temporary fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TemporaryFault {
    /// Some calls to the disk fail, before or after they are carried out, or write only a part.
    Calls,
    /// All calls of one kind fail until the fault ends.
    NoCalls,
    /// The disk is nearly full.
    Full,
    /// The process may open only a few more files.
    FewFiles,
    /// The disk does not respond.
    Hang,
    /// A task panics.
    Panic,
}

/// The maximum number of disk calls that succeed before one fails. The next constant is the maximum number of panic points (places
/// where the simulator can inject a panic) that a task passes before it panics.
const CALLS_MAX: u64 = 80;
const POINTS_MAX: [u64; 3] = [30, 300, 3_000];
/// Maximum free bytes of a full disk, and maximum number of files that can still be opened.
const ROOM_MAX: u64 = 1 << 17;
const FILES_MAX: usize = 5;

/// Transient errors, which do not mean that the disk is broken.
const TRANSIENT_ERRORS: [Errno; 5] =
    [Errno::NoSpace, Errno::Quota, Errno::ProcessFiles, Errno::SystemFiles, Errno::NoMemory];

/// Draws a call, and an error that Linux may return for it.
fn draw(random: &mut Random, errors: &[Errno]) -> (Call, Errno) {
    loop {
        let call = Call::ALL[random.index(Call::ALL.len())];
        let errno = errors[random.index(errors.len())];
        if is_plausible(call, errno) {
            return (call, errno);
        }
    }
}

fn is_plausible(call: Call, errno: Errno) -> bool {
    let is_sync = matches!(call, Call::SyncData | Call::SyncAll);
    let opens = matches!(call, Call::Open | Call::ReadDir | Call::Lock | Call::SyncDir);
    let takes_room = matches!(
        call,
        Call::Open | Call::MakeDir | Call::Rename | Call::Write | Call::SetLength | Call::Allocate
    );
    match errno {
        Errno::ProcessFiles | Errno::SystemFiles => opens,
        Errno::NoSpace | Errno::Quota => takes_room || is_sync,
        Errno::NoAccess => opens || matches!(call, Call::Stat | Call::Remove | Call::Rename),
        Errno::NoMemory => !is_sync,
        _ => true,
    }
}

impl TemporaryFault {
    /// All kinds.
    pub const ALL: [TemporaryFault; 6] = [
        TemporaryFault::Calls,
        TemporaryFault::NoCalls,
        TemporaryFault::Full,
        TemporaryFault::FewFiles,
        TemporaryFault::Hang,
        TemporaryFault::Panic,
    ];

    /// Begins the fault on a machine. Returns a description for the log.
    pub fn begin(self, sim: &Sim, name: &str, random: &mut Random) -> String {
        let disk = sim.disk(name);
        match self {
            TemporaryFault::Calls => {
                let (call, errno) = draw(random, &Errno::ALL);
                let fault = match random.below(5) {
                    0 => DiskFault::short(),
                    1 => DiskFault::late(errno).on(&[call]),
                    _ => DiskFault::new(errno).on(&[call]),
                };
                let fault = fault.after(random.below(CALLS_MAX)).times(random.between(1, 3));
                let text = format!("{fault:?}");
                disk.plan(fault);
                text
            }
            TemporaryFault::NoCalls => {
                let (call, errno) = draw(random, &TRANSIENT_ERRORS);
                disk.plan(DiskFault::new(errno).on(&[call]).times(u64::MAX));
                format!("{call:?} gives {errno:?}")
            }
            TemporaryFault::Full => {
                let room = random.below(ROOM_MAX);
                disk.set_capacity(disk.used_bytes() + room);
                format!("{room} bytes free")
            }
            TemporaryFault::FewFiles => {
                let files = random.index(FILES_MAX);
                disk.set_open_files_max(disk.open_files() + files);
                format!("{files} more files")
            }
            TemporaryFault::Hang => {
                disk.hang();
                "the disk hangs".to_owned()
            }
            TemporaryFault::Panic => {
                let most = POINTS_MAX[random.index(POINTS_MAX.len())];
                let points = random.below(most);
                sim.panic_at(name, "", points);
                format!("a panic after {points} points")
            }
        }
    }

    /// Ends all temporary faults on a machine, and brings lost directories back.
    pub fn end_all(sim: &Sim, name: &str) {
        let disk = sim.disk(name);
        disk.clear_faults();
        disk.set_capacity(u64::MAX);
        disk.set_open_files_max(usize::MAX);
        disk.go_on();
        sim.panic_no_more(name);
    }
}
