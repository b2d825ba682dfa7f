//! Pauses the system calls of a child process before the kernel carries them out, and may answer in the kernel's place
//! (`seccomp_unotify(2)`, Linux 5.6). Contains nothing about Ottla.

#![allow(unsafe_code)]

use std::ffi::{c_int, c_long, c_ulong, c_void};
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::os::unix::fs::FileExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The arguments that identify the file of a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PathArgument {
    /// The first argument is a file descriptor.
    File,
    /// The first argument is a path.
    Path,
    /// The first argument is the descriptor of a directory, the second a path relative to it.
    At,
}

/// A system call: its numbers on `x86_64` and on other architectures, and its name in this task.
struct SystemCall {
    numbers: [i32; 2],
    name: &'static str,
    names: PathArgument,
}

const fn call(name: &'static str, names: PathArgument, x86_64: i32, others: i32) -> SystemCall {
    SystemCall { numbers: [x86_64, others], name, names }
}

/// System calls on files. -1 if an architecture does not have the call.
const CALLS: [SystemCall; 26] = [
    call("open", PathArgument::Path, 2, -1),
    call("open", PathArgument::At, 257, 56),
    call("stat", PathArgument::Path, 4, -1),
    call("stat", PathArgument::At, 262, 79),
    call("stat", PathArgument::At, 332, 291),
    call("list", PathArgument::File, 217, 61),
    call("read", PathArgument::File, 17, 67),
    call("read", PathArgument::File, 295, 69),
    call("read", PathArgument::File, 327, 286),
    call("write", PathArgument::File, 18, 68),
    call("write", PathArgument::File, 296, 70),
    call("write", PathArgument::File, 328, 287),
    call("sync", PathArgument::File, 74, 82),
    call("sync", PathArgument::File, 75, 83),
    call("writeback", PathArgument::File, 277, 84),
    call("truncate", PathArgument::File, 77, 46),
    call("allocate", PathArgument::File, 285, 47),
    call("lock", PathArgument::File, 73, 32),
    call("rename", PathArgument::Path, 82, -1),
    call("rename", PathArgument::At, 264, 38),
    call("rename", PathArgument::At, 316, 276),
    call("remove", PathArgument::Path, 87, -1),
    call("remove", PathArgument::Path, 84, -1),
    call("remove", PathArgument::At, 263, 35),
    call("mkdir", PathArgument::Path, 83, -1),
    call("mkdir", PathArgument::At, 258, 34),
];
const ARCHITECTURE: usize = if cfg!(target_arch = "x86_64") { 0 } else { 1 };
/// `pwrite64` takes one buffer; other writes take a list of buffers.
const WRITE_ONE: [i32; 2] = [18, 68];

unsafe extern "C" {
    fn prctl(option: c_int, ...) -> c_int;
    fn syscall(number: c_long, ...) -> c_long;
    fn ioctl(fd: c_int, request: c_ulong, ...) -> c_int;
    fn poll(files: *mut PollFile, count: c_ulong, timeout_ms: c_int) -> c_int;
}

#[repr(C)]
struct PollFile {
    fd: c_int,
    events: i16,
    found: i16,
}

/// An instruction of a filter program.
#[repr(C)]
struct Instruction {
    code: u16,
    if_true: u8,
    if_false: u8,
    value: u32,
}

#[repr(C)]
struct Program {
    len: u16,
    code: *const Instruction,
}

/// `struct seccomp_notif`.
#[repr(C)]
#[derive(Debug, Clone, Copy, Default)]
struct SeccompNotification {
    id: u64,
    thread: u32,
    flags: u32,
    number: i32,
    architecture: u32,
    instruction: u64,
    arguments: [u64; 6],
}

/// `struct seccomp_notif_resp`.
#[repr(C)]
struct SeccompResponse {
    id: u64,
    value: i64,
    error: i32,
    flags: u32,
}

const RECEIVE: c_ulong = 0xc050_2100;
const SEND: c_ulong = 0xc018_2101;
const GO_ON: u32 = 1;
const READABLE: i16 = 1;
const HUNG_UP: i16 = 16;

/// Makes the kernel kill the program as soon as the thread that starts it ends: a node never outlives this task.
pub(super) fn end_with_this_thread(command: &mut Command) {
    const PARENT_DEATH_SIGNAL: c_int = 1;
    const KILL: c_ulong = 9;
    // SAFETY: between fork and exec, this makes one system call, whose arguments are plain numbers (prctl(2)).
    unsafe {
        command.pre_exec(|| match prctl(PARENT_DEATH_SIGNAL, KILL) {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        });
    }
}

/// Receives the calls of all processes with the filter.
pub(super) struct CallListener(OwnedFd);

/// A paused system call that waits until this process lets it proceed or answers it.
#[derive(Debug)]
pub(super) struct PausedCall {
    notice: SeccompNotification,
    /// Name in [`CALLS`].
    pub(super) name: &'static str,
    /// File that the call is about.
    pub(super) path: PathBuf,
}

impl CallListener {
    /// Installs the filter on this thread, permanently, and on every process that it starts afterwards. Another thread
    /// must answer the calls.
    pub(super) fn of_this_thread() -> io::Result<CallListener> {
        const LOAD_NUMBER: u16 = 0x20;
        const JUMP_IF_EQUAL: u16 = 0x15;
        const RETURN: u16 = 0x06;
        const ALLOW: u32 = 0x7fff_0000;
        const NOTIFY: u32 = 0x7fc0_0000;
        const NO_NEW_PRIVILEGES: c_int = 38;
        const FILTER: c_long = 1;
        const NEW_LISTENER: c_long = 8;
        const SECCOMP: [c_long; 2] = [317, 277];
        let plain = |code, value| Instruction { code, if_true: 0, if_false: 0, value };
        let mut code = vec![plain(LOAD_NUMBER, 0)];
        for (at, call) in CALLS.iter().enumerate() {
            let to_the_end = u8::try_from(CALLS.len() - at).map_err(io::Error::other)?;
            let value = call.numbers[ARCHITECTURE].cast_unsigned();
            let jump = Instruction { if_true: to_the_end, ..plain(JUMP_IF_EQUAL, value) };
            code.push(jump);
        }
        code.extend([plain(RETURN, ALLOW), plain(RETURN, NOTIFY)]);
        let len = u16::try_from(code.len()).map_err(io::Error::other)?;
        let program = Program { len, code: code.as_ptr() };
        // SAFETY: the arguments match prctl(2) and seccomp(2); `code` outlives the calls, and nobody else owns the
        // returned descriptor.
        unsafe {
            if prctl(NO_NEW_PRIVILEGES, 1 as c_ulong, 0 as c_ulong, 0 as c_ulong, 0 as c_ulong) != 0
            {
                return Err(io::Error::last_os_error());
            }
            let program = std::ptr::from_ref(&program);
            let fd = syscall(SECCOMP[ARCHITECTURE], FILTER, NEW_LISTENER, program);
            let fd = c_int::try_from(fd).ok().filter(|fd| *fd >= 0);
            fd.map(|fd| CallListener(OwnedFd::from_raw_fd(fd))).ok_or_else(io::Error::last_os_error)
        }
    }

    /// The next call, if one arrives within 100 ms. Fails once no process has the filter.
    pub(super) fn next(&self) -> io::Result<Option<PausedCall>> {
        let mut file = PollFile { fd: self.0.as_raw_fd(), events: READABLE, found: 0 };
        let mut notice = SeccompNotification::default();
        // SAFETY: one structure each in the kernel's layout, alive throughout the calls.
        let received = unsafe {
            poll(&raw mut file, 1, 100);
            if file.found & READABLE == 0 {
                let ended = file.found & HUNG_UP != 0;
                return if ended { Err(io::ErrorKind::BrokenPipe.into()) } else { Ok(None) };
            }
            ioctl(self.0.as_raw_fd(), RECEIVE, &raw mut notice)
        };
        // Receiving fails if the calling thread was killed meanwhile.
        Ok((received == 0).then(|| PausedCall::of(notice)).flatten())
    }

    /// Lets the kernel carry out the call.
    pub(super) fn proceed(&self, waiting: &PausedCall) {
        self.answer(SeccompResponse { id: waiting.notice.id, value: 0, error: 0, flags: GO_ON });
    }

    /// Makes the call fail with this error number, without carrying it out.
    pub(super) fn fail(&self, waiting: &PausedCall, errno: i32) {
        self.answer(SeccompResponse { id: waiting.notice.id, value: 0, error: -errno, flags: 0 });
    }

    /// Makes the call return this value, without carrying it out.
    pub(super) fn succeed(&self, waiting: &PausedCall, value: i64) {
        self.answer(SeccompResponse { id: waiting.notice.id, value, error: 0, flags: 0 });
    }

    fn answer(&self, answer: SeccompResponse) {
        // SAFETY: a structure in the kernel's layout. Sending fails if the calling thread has ended.
        let _ = unsafe {
            ioctl(self.0.as_raw_fd(), SEND, std::ptr::from_ref(&answer).cast::<c_void>())
        };
    }
}

impl PausedCall {
    fn of(notice: SeccompNotification) -> Option<PausedCall> {
        let call = CALLS.iter().find(|call| call.numbers[ARCHITECTURE] == notice.number)?;
        let mut waiting = PausedCall { notice, name: call.name, path: PathBuf::new() };
        let [first, second, ..] = notice.arguments;
        waiting.path = match call.names {
            PathArgument::File => waiting.file(first),
            PathArgument::Path => waiting.text(first),
            // An empty path means the descriptor's own file, and an absolute path stands alone.
            PathArgument::At => match waiting.text(second) {
                path if path.as_os_str().is_empty() => waiting.file(first),
                path if path.is_absolute() => path,
                path => waiting.file(first).join(path),
            },
        };
        Some(waiting)
    }

    /// Path of an open file; empty if there is none.
    fn file(&self, fd: u64) -> PathBuf {
        std::fs::read_link(self.link(fd)).unwrap_or_default()
    }

    fn link(&self, fd: u64) -> PathBuf {
        // Arguments have 64 bits, descriptors 32.
        Path::new("/proc")
            .join(self.notice.thread.to_string())
            .join(format!("fd/{}", fd as u32 as i32))
    }

    /// Reads a path from the memory of the calling thread.
    fn text(&self, at: u64) -> PathBuf {
        const PATH_MAX: usize = 4096;
        let mut bytes = self.memory(at, PATH_MAX).unwrap_or_default();
        bytes.truncate(bytes.iter().position(|byte| *byte == 0).unwrap_or(0));
        PathBuf::from(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Reads up to `len` bytes from the memory of the calling thread.
    fn memory(&self, at: u64, len: usize) -> io::Result<Vec<u8>> {
        let memory = File::open(format!("/proc/{}/mem", self.notice.thread))?;
        let mut bytes = vec![0; len];
        let read = memory.read_at(&mut bytes, at)?;
        bytes.truncate(read);
        Ok(bytes)
    }

    /// Carries out a call on an open file in place of the kernel: a sync, a truncation, or the first `share` bytes of a
    /// write. Returns the number of written bytes.
    pub(super) fn execute(&self, share: impl Fn(usize) -> usize) -> io::Result<usize> {
        let [fd, buffer, length, position, ..] = self.notice.arguments;
        // Directories are synced too, and cannot be opened for writing.
        let file = File::options().read(true).write(self.name != "sync").open(self.link(fd))?;
        match self.name {
            "sync" => file.sync_all()?,
            "truncate" => file.set_len(buffer)?,
            "write" => {
                let mut bytes = Vec::new();
                for (at, len) in self.buffers(buffer, length)? {
                    bytes.extend(self.memory(at, len)?);
                }
                bytes.truncate(share(bytes.len()));
                file.write_all_at(&bytes, position)?;
                return Ok(bytes.len());
            }
            _ => {}
        }
        Ok(0)
    }

    /// Address and length of the buffers that a write takes.
    fn buffers(&self, at: u64, count: u64) -> io::Result<Vec<(u64, usize)>> {
        let width = |number: u64| usize::try_from(number).map_err(io::Error::other);
        if self.notice.number == WRITE_ONE[ARCHITECTURE] {
            return Ok(vec![(at, width(count)?)]);
        }
        let list = self.memory(at, width(count)? * 16)?;
        let number = |bytes: &[u8]| {
            let bytes = bytes.try_into().map_err(io::Error::other)?;
            Ok::<u64, io::Error>(u64::from_ne_bytes(bytes))
        };
        list.as_chunks::<16>()
            .0
            .iter()
            .map(|pair| Ok((number(&pair[..8])?, width(number(&pair[8..])?)?)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use super::*;

    /// Goal: a node ends with the task that started it. Method: the thread that starts a program ends.
    #[test]
    fn a_program_is_killed_with_the_thread_that_started_it() {
        let start = || {
            let mut command = Command::new("sleep");
            end_with_this_thread(command.arg("60"));
            command.spawn().unwrap()
        };
        let mut child = std::thread::spawn(start).join().unwrap();
        assert_eq!(child.wait().unwrap().signal(), Some(9));
    }
}
