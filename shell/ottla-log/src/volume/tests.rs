//! Goal: no sync reports success for bytes that an earlier sync has reported as lost.

use std::path::Path;
use std::sync::Arc;

use ottla_env::sim::{DiskFault, Errno, Op, Sim};
use ottla_env::{Disk, File};
use ottla_protocol::Uuid;

use super::Volume;
use crate::disk::unsynced::Unsynced;
use crate::options::DataDirOptions;
use crate::repair::manifest::ManifestFile;
use crate::write::wal::{Wal, WalEpochId};

/// The WAL writer and the flusher both sync the same segment, and the first sync fails. Returns the error of the second.
fn second_sync_after(errno: Errno) -> Option<String> {
    let sim = Sim::new(1);
    let env = sim.node("n");
    let disk = sim.disk("n");
    let options = DataDirOptions::new(Path::new("/data"));
    let epoch_id = WalEpochId { directory: Uuid::ONE, epoch: 1 };
    let wal = Arc::new(Wal::new(env.clone(), &options, epoch_id, 0));
    let manifest = ManifestFile::empty(&options.path);
    let volume = Volume::new(env, options, epoch_id.directory, wal, manifest);
    let path = Path::new("/data/0.log");
    disk.create_dir_all(volume.path()).unwrap();
    volume.handles.fresh(path).unwrap().write_all_at(b"records", 0).unwrap();
    let mut written = Unsynced::default();
    written.note_file(path);
    let of_writer = written.work();
    let of_flusher = written.work();
    disk.plan(DiskFault::new(errno).on_all(Op::Sync).times(1));
    assert!(volume.sync(&of_writer).is_err());
    // Close the file, because the kernel would not report the error to a new descriptor either.
    volume.handles.forget(path);
    volume.sync(&of_flusher).err().filter(|error| !error.passes()).map(|error| error.to_string())
}

#[test]
fn a_sync_fails_after_another_has_failed() {
    for errno in [Errno::InputOutput, Errno::NoSpace] {
        let expected = format!("cannot sync /data/0.log: {}", errno.error());
        assert_eq!(second_sync_after(errno), Some(expected));
    }
}
