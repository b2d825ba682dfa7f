//! Reads information about this machine from Linux's /proc: mount points, default gateways and other processes of this program.

use std::ffi::OsStr;
use std::fs;
use std::io;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use rustix::process::{Pid, Signal, kill_process};

/// A mounted file system.
#[derive(Debug)]
pub struct Mount {
    /// The folder at which it is mounted.
    pub point: PathBuf,
    /// The folder within the file system that is mounted. It is `/`, except for a bind mount.
    pub root: PathBuf,
    /// The type, such as `ext4` or `tmpfs`.
    pub file_system: String,
    pub is_read_only: bool,
}

/// The mounts that this process sees, in the order of /proc/self/mountinfo.
///
/// # Errors
/// If /proc cannot be read.
pub fn mounts() -> io::Result<Vec<Mount>> {
    let path = |field: &str| PathBuf::from(field.replace(r"\040", " "));
    let mount = |line: &str| {
        let mut fields = line.split(' ').skip(3);
        Some(Mount {
            root: path(fields.next()?),
            point: path(fields.next()?),
            is_read_only: fields.next()?.split(',').any(|option| option == "ro"),
            file_system: fields.skip_while(|field| *field != "-").nth(1)?.to_owned(),
        })
    };
    let table = fs::read("/proc/self/mountinfo")?;
    Ok(String::from_utf8_lossy(&table).lines().filter_map(mount).collect())
}

/// The folders at which file systems are mounted.
///
/// # Errors
/// If /proc cannot be read.
pub fn mount_points() -> io::Result<Vec<PathBuf>> {
    Ok(mounts()?.into_iter().map(|mount| mount.point).collect())
}

/// The gateways of the default IPv4 routes.
///
/// # Errors
/// If /proc cannot be read.
pub fn default_gateways() -> io::Result<Vec<Ipv4Addr>> {
    let gateway = |line: &str| {
        let mut fields = line.split_whitespace().skip(1);
        let destination = fields.next()?;
        let gateway = fields.next()?;
        let gateway = u32::from_str_radix(gateway, 16).ok()?;
        (destination == "00000000" && gateway != 0).then(|| gateway.to_ne_bytes().into())
    };
    Ok(fs::read_to_string("/proc/net/route")?.lines().filter_map(gateway).collect())
}

/// Another process of this program.
#[derive(Debug)]
pub struct Sibling {
    id: Pid,
    /// Its command line, with the name that it was called by.
    pub arguments: Vec<String>,
    /// Its environment, as `NAME=value`.
    pub variables: Vec<String>,
    /// Its working directory.
    pub folder: PathBuf,
}

impl Sibling {
    /// The processes that run this program's file, or the file that an upgrade has replaced. Processes in containers
    /// and those that this user may not inspect are left out.
    ///
    /// # Errors
    /// If /proc cannot be read.
    pub fn all() -> io::Result<Vec<Sibling>> {
        if super::portable::is_on() {
            let advice = "this needs Linux; find the server with `pgrep -fl server-start`, and stop it with `kill`";
            return Err(io::Error::new(io::ErrorKind::Unsupported, advice));
        }
        let program = fs::read_link("/proc/self/exe")?.into_os_string();
        let mut replaced = program.clone();
        replaced.push(" (deleted)");
        let namespace = fs::read_link("/proc/self/ns/pid")?;
        let inspect = |folder: &Path| {
            let id = Pid::from_raw(folder.file_name().and_then(OsStr::to_str)?.parse().ok()?)?;
            let link = |name| fs::read_link(folder.join(name)).ok();
            let file = link("exe")?.into_os_string();
            if (file != program && file != replaced) || link("ns/pid")? != namespace {
                return None;
            }
            let words = |name| {
                let bytes = fs::read(folder.join(name)).ok()?;
                Some(
                    String::from_utf8_lossy(&bytes)
                        .split_terminator('\0')
                        .map(String::from)
                        .collect(),
                )
            };
            let arguments = words("cmdline")?;
            let variables = words("environ")?;
            Some(Sibling { id, arguments, variables, folder: link("cwd")? })
        };
        let mut found = Vec::new();
        for entry in fs::read_dir("/proc")? {
            found.extend(inspect(&entry?.path()));
        }
        found.retain(|sibling| sibling.id != rustix::process::getpid());
        Ok(found)
    }

    /// Sends SIGTERM.
    ///
    /// # Errors
    /// If the process has ended, or belongs to another user.
    pub fn terminate(&self) -> io::Result<()> {
        Ok(kill_process(self.id, Signal::TERM)?)
    }
}
