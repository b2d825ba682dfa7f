//! Limits that the operating system sets for the process, and settings of its memory allocation.

#![allow(unsafe_code)]

use std::cell::Cell;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::clock::coarse_now;

/// The minimum time between two calls of `collect_before_sleep` that do any work on one thread, in nanoseconds.
const COLLECT_EVERY: i64 = 20_000_000;

thread_local! {
    /// The time at which this thread last collected the freed memory of its heap.
    static COLLECTED: Cell<i64> = const { Cell::new(0) };
}

/// Raises the soft limit of open files to the hard limit. Returns the limit that then applies,
/// `None` if there is none. If the system refuses, the soft limit stays.
pub fn raise_file_limit() -> Option<u64> {
    let limit = getrlimit(Resource::Nofile);
    #[cfg(target_os = "linux")]
    let most = limit.maximum;
    // On macOS the hard limit is infinite, and a kernel setting has the real limit.
    #[cfg(target_os = "macos")]
    let most = limit.maximum.into_iter().chain(files_per_process()).min();
    let raised = Rlimit { current: most, maximum: limit.maximum };
    if limit.current != most && setrlimit(Resource::Nofile, raised).is_ok() {
        return most;
    }
    limit.current
}

#[cfg(target_os = "macos")]
fn files_per_process() -> Option<u64> {
    let mut value = 0 as libc::c_int;
    let mut len = size_of::<libc::c_int>();
    let name = c"kern.maxfilesperproc".as_ptr();
    let into = (&raw mut value).cast();
    // SAFETY: the name ends with a zero, the call writes at most `len` bytes to `value`, and it sets nothing.
    let answer = unsafe { libc::sysctlbyname(name, into, &raw mut len, std::ptr::null_mut(), 0) };
    u64::try_from(value).ok().filter(|_| answer == 0)
}

/// Current limit of open files and sockets for this process.
pub(super) fn open_files_max() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

/// Restricts transparent huge pages to the buffers that ask for them. Elsewhere the process would keep 2 MiB for the first byte
/// touched in each page, several times the memory it uses. If the system refuses, nothing changes.
pub fn use_small_pages() {
    #[cfg(target_os = "linux")]
    huge_pages::restrict();
}

/// Call before a worker goes to sleep. Collects memory of this thread's heap that other threads
/// freed, so that it can be returned to the system. The allocator itself does so only when the
/// thread asks for more memory of the same size.
pub(super) fn collect_before_sleep() {
    // This runs after every burst of work, so it uses a clock that does not read the hardware.
    let now = coarse_now();
    let now = now.tv_sec.saturating_mul(1_000_000_000).saturating_add(now.tv_nsec);
    COLLECTED.with(|collected| {
        if now - collected.get() >= COLLECT_EVERY {
            collected.set(now);
            give_back_memory();
        }
    });
}

/// Returns memory to the system that was freed some time ago and not used again. The allocator (mimalloc) does that by itself only
/// during allocations, so an idle process would keep the memory. Does nothing in a program with another allocator.
pub fn give_back_memory() {
    // SAFETY: any thread may call it at any time; it touches only the allocator's own lists.
    unsafe { libmimalloc_sys::mi_collect(false) }
}

#[cfg(target_os = "linux")]
mod huge_pages {
    use std::ffi::{c_int, c_ulong};

    use rustix::fs::{Mode, OFlags, open};
    use rustix::thread::disable_transparent_huge_pages;

    /// PR_SET_THP_DISABLE, and its flag PR_THP_DISABLE_EXCEPT_ADVISED of Linux 6.18, which no crate we use has.
    const THP_DISABLE: c_int = 41;
    const EXCEPT_ADVISED: c_ulong = 2;
    const ON: c_ulong = 1;
    const UNUSED: c_ulong = 0;

    unsafe extern "C" {
        fn prctl(option: c_int, ...) -> c_int;
    }

    pub(super) fn restrict() {
        // SAFETY: the call takes only numbers.
        let is_set = unsafe { prctl(THP_DISABLE, ON, EXCEPT_ADVISED, UNUSED, UNUSED) } == 0;
        if !is_set && !is_huge_on_request() {
            let _refused = disable_transparent_huge_pages(true);
        }
    }

    /// Whether the system gives huge pages only to memory that asks for them. Allocates nothing.
    fn is_huge_on_request() -> bool {
        let mut text = [0; 64];
        let path = c"/sys/kernel/mm/transparent_hugepage/enabled";
        let opened = open(path, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty());
        let length = opened.and_then(|file| rustix::io::read(file, &mut text)).unwrap_or(0);
        str::from_utf8(&text[..length]).is_ok_and(|text| text.contains("[madvise]"))
    }
}
