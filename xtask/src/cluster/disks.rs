//! A disk for each node: a file system in a file that can lose unsynced data, like a machine that loses its power.
//!
//! Killing a process loses nothing, because the system still writes its dirty pages. Here the file system is shut down
//! as ext4 does at a fatal error, without writing its journal or dirty pages, and then mounted again. Only data that
//! had reached the disk remains.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use harness::{error_at, output, retry};

/// The size of a disk image. It exceeds the data of any run, and the file is sparse.
const SIZE: &str = "8G";
/// EXT4_IOC_SHUTDOWN without flushing the journal, in Python because no common tool can do it.
const SHUTDOWN: &str = "import fcntl, os, struct, sys\n\
    fcntl.ioctl(os.open(sys.argv[1], os.O_RDONLY), 0x8004587d, struct.pack('I', 2))";
/// How long the files of a killed process may stay open.
const BUSY_MAX: Duration = Duration::from_secs(5);

/// One node's disk.
pub(crate) struct NodeDisk {
    image: PathBuf,
    mount: PathBuf,
}

impl NodeDisk {
    /// Creates a disk and mounts it at `mount`. Needs root rights on the machine, not only in a namespace.
    fn make(mount: &Path) -> Result<NodeDisk, String> {
        std::fs::create_dir_all(mount).map_err(error_at(mount))?;
        let image = mount.with_extension("image");
        let disk = NodeDisk { image, mount: mount.to_path_buf() };
        run(Command::new("truncate").args(["-s", SIZE]).arg(&disk.image))?;
        run(Command::new("mkfs.ext4").args(["-q", "-F", "-m", "0"]).arg(&disk.image))?;
        disk.mount()?;
        // Remove `lost+found`, because nodes would take it for a part of their data.
        let _ = std::fs::remove_dir(disk.mount.join("lost+found"));
        Ok(disk)
    }

    fn mount(&self) -> Result<(), String> {
        run(Command::new("mount").args(["-o", "loop"]).arg(&self.image).arg(&self.mount))
    }

    /// Writes dirty pages, as the system may do at any time.
    pub(crate) fn sync(&self) -> Result<(), String> {
        run(Command::new("sync").arg("-f").arg(&self.mount))
    }

    /// Discards unsynced data. No process may use the disk.
    pub(crate) fn lose_power(&self) -> Result<(), String> {
        run(Command::new("python3").args(["-c", SHUTDOWN]).arg(&self.mount))?;
        let unmount = || run(Command::new("umount").arg(&self.mount));
        retry(BUSY_MAX, Duration::from_millis(20), unmount)?;
        self.mount()
    }
}

impl Drop for NodeDisk {
    fn drop(&mut self) {
        // Unmount lazily: processes that still use the disk are about to end.
        let _ = Command::new("umount").arg("-l").arg(&self.mount).output();
    }
}

/// Creates a disk at each of these places, or none at all if one fails.
pub(crate) fn make(mounts: &[PathBuf]) -> Vec<NodeDisk> {
    let made: Result<Vec<NodeDisk>, String> =
        mounts.iter().map(|mount| NodeDisk::make(mount)).collect();
    made.unwrap_or_else(|error| {
        println!("SKIPPED chaos, acts on power: cannot create disks for the nodes ({error})");
        Vec::new()
    })
}

fn run(command: &mut Command) -> Result<(), String> {
    output(command).map(drop)
}
