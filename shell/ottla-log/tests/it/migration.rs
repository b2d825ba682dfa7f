//! Goal: a data directory migrates from Apache Kafka to Ottla (adoption) and back (export) without loss, wherever the process or
//! the power fails. Kafka 4.4.0 wrote the directories (`cargo xtask migration --save`).

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use ottla_env::sim::{DiskFault, Errno, LossPlan, Sim, SimDisk, SimEnv};
use ottla_env::{Disk, FileKind};
use ottla_log::{AppendOptions, DataDirOptions, DataDirs, OpenError, ReadOptions};

use crate::cleaner::Log;
use crate::world::{batch, small};

const ROOTS: [&str; 3] = ["/metadata", "/data", "/data-2"];
const FENCE: &str =
    "/metadata/__cluster_metadata-0/run-ottla-storage-export-before-starting-kafka.snapshot";

type Dirs = DataDirs<SimEnv>;
/// For each partition: a description of its state, and the bytes of its batches. See [`state`].
type States = BTreeMap<String, (String, Vec<u8>)>;

/// The disk of a Kafka node. `ending` is "killed" or "stopped".
fn kafkas_disk(ending: &str) -> SimDisk {
    static DISKS: [OnceLock<SimDisk>; 2] = [OnceLock::new(), OnceLock::new()];
    let unpack = || {
        let folder = std::env::temp_dir().join(format!("ottla-{ending}-{}", std::process::id()));
        let archive =
            format!("{}/../ottla/tests/kafka/{ending}.tar.gz", env!("CARGO_MANIFEST_DIR"));
        std::fs::create_dir_all(&folder).unwrap();
        assert!(
            Command::new("tar")
                .args(["-xzf", &archive, "-C"])
                .arg(&folder)
                .status()
                .unwrap()
                .success()
        );
        let disk = SimDisk::new(1);
        copy(&folder, &disk, Path::new("/"));
        std::fs::remove_dir_all(folder).unwrap();
        disk
    };
    DISKS[usize::from(ending == "killed")].get_or_init(unpack).after(&LossPlan::kill())
}

fn copy(from: &Path, disk: &SimDisk, to: &Path) {
    disk.create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        let from = entry.path();
        let to = to.join(entry.file_name());
        match from.is_dir() {
            true => copy(&from, disk, &to),
            false => disk.replace_file(&to, &std::fs::read(from).unwrap()).unwrap(),
        }
    }
    disk.sync_dir(to).unwrap();
}

fn options() -> Vec<DataDirOptions> {
    ROOTS.map(|root| DataDirOptions { expects_kafka: true, ..small(Path::new(root)) }).to_vec()
}

fn open(disk: &SimDisk) -> Result<(Sim, Dirs), OpenError> {
    let sim = Sim::new(1);
    let dirs = DataDirs::open(&sim.node_on("n", disk.clone()), options(), true)?;
    Ok((sim, dirs))
}

pub(crate) fn export(disk: &SimDisk, options: Vec<DataDirOptions>) -> Result<usize, OpenError> {
    let sim = Sim::new(1);
    sim.block_on(DataDirs::export(&sim.node_on("n", disk.clone()), options))
}

/// For each log: all the state that Kafka's files can represent, and its batches.
pub(crate) fn state(logs: &[Log]) -> States {
    let each = logs.iter().map(|log| {
        let offsets = log.offsets();
        let mut from = offsets.local_log_start_offset.get();
        let mut bytes = Vec::new();
        let all = ReadOptions { max_bytes: 1 << 20, min_one_batch: true, upper: offsets.log_end };
        while let Some(slices) =
            Some(log.read_blocking(from, &all).unwrap()).filter(|read| read.bytes > 0)
        {
            from = slices.next_offset;
            bytes.extend_from_slice(&slices.into_bytes());
        }
        let mut epochs = log.epochs();
        epochs.retain(|(_, start)| *start < offsets.log_end);
        let producers = log.producers();
        let producers = producers
            .iter()
            .map(|(id, one)| (id, one.epoch, one.last_sequence(), one.transaction_start));
        let facts = (
            (
                log.id().topic_id,
                offsets.local_log_start_offset.get(),
                offsets.high_watermark,
                offsets.log_end,
            ),
            (epochs, producers.collect::<Vec<_>>(), log.aborted_transactions(0, i64::MAX)),
            log.max_timestamp_offset(offsets.log_end).unwrap(),
        );
        (log.id().to_string(), (format!("{facts:?}"), bytes))
    });
    each.collect()
}

/// The state that recovery finds on a copy of the disk.
fn found(disk: &SimDisk) -> Result<States, String> {
    let (_sim, dirs) = open(&disk.after(&LossPlan::kill())).map_err(|error| error.to_string())?;
    Ok(state(&dirs.partitions()))
}

pub(crate) fn assert_same(found: &States, expected: &States, case: &str) {
    assert!(found.keys().eq(expected.keys()), "{case}: {:?}", found.keys());
    for (name, (facts, bytes)) in found {
        assert_eq!(*facts, expected[name].0, "{case}: {name}");
        assert!(*bytes == expected[name].1, "{case}: {name} has other batches");
    }
}

/// The files of a partition whose names end with `suffix`, in order.
fn files(disk: &SimDisk, partition: &str, suffix: &str) -> Vec<PathBuf> {
    let folders = ROOTS.map(|root| Path::new(root).join(partition));
    let folder = folders.iter().find(|folder| disk.try_exists(folder).unwrap()).unwrap();
    let entries = disk.read_dir(folder).unwrap().into_iter();
    let fitting =
        entries.filter(|entry| entry.kind == FileKind::File && entry.name.ends_with(suffix));
    fitting.map(|entry| folder.join(entry.name)).collect()
}

fn read(disk: &SimDisk, path: &Path) -> Vec<u8> {
    disk.read_file(path, 1 << 24).unwrap()
}

/// Runs `work`, then recovers from a crash after each of its disk effects and compares the state with `expected`.
fn crash_everywhere(disk: &SimDisk, expected: &States, work: impl FnOnce()) {
    let recording = disk.record();
    work();
    assert!(recording.len() > 100);
    for prefix in 0..=recording.len() {
        let seeded = LossPlan::seeded(prefix as u64).in_flight();
        let plan = [seeded, LossPlan::kill(), LossPlan::lose_all()][prefix % 3];
        let case = format!("effect {prefix} of {}, {plan:?}", recording.len());
        let disk = recording.state_at(prefix, &plan);
        let has = |path: &str| disk.try_exists(Path::new(path)).unwrap();
        let is_ottlas =
            |root: &&str| has(&format!("{root}/ottla.checkpoint")) || has(&format!("{root}/wal"));
        assert!(has(FENCE) || !ROOTS.iter().any(is_ottlas), "{case}: Kafka could start");
        assert_same(&found(&disk).expect(&case), expected, &case);
    }
}

/// Adds what a killed Kafka can leave: a torn batch, a cleaner's swap that has begun, one that has not, and a future replica.
fn interrupt_kafka(disk: &SimDisk) {
    let write = |path: &Path, parts: &[&[u8]]| disk.replace_file(path, &parts.concat()).unwrap();
    let logs = files(disk, "trimmed-0", ".log");
    let [.., first, second, last] = &logs[..] else { panic!("too few segments: {logs:?}") };
    write(last, &[&read(disk, last), &batch(&[b"torn"], 1)[..65]]);
    write(&first.with_extension("log.swap"), &[&read(disk, first), &read(disk, second)]);
    disk.rename(first, &first.with_extension("log.deleted")).unwrap();
    disk.sync_dir(first.parent().unwrap()).unwrap();
    let paid = &files(disk, "paid-0", ".log")[0];
    write(&paid.with_extension("log.swap"), &[]);
    write(&paid.with_extension("index.cleaned"), &[]);
    disk.create_dir_all(Path::new("/data/load-0.0123456789abcdef0123456789abcdef-future")).unwrap();
}

#[test]
fn a_crash_during_an_adoption_loses_nothing() {
    let disk = kafkas_disk("killed");
    let expected = found(&disk).unwrap();
    assert_eq!(expected.len(), 14);
    interrupt_kafka(&disk);
    crash_everywhere(&disk, &expected, || assert_eq!(open(&disk).unwrap().1.intact_run(), None));
}

/// The disk and the state of an adopted node that was killed with records in its write-ahead logs.
fn used_by_ottla() -> (SimDisk, States) {
    let disk = kafkas_disk("killed");
    let (sim, dirs) = open(&disk).unwrap();
    for dir in dirs.of_partitions() {
        for log in dir.partitions().iter().step_by(3) {
            let appended = log.append(batch(&[b"new"], 5), &AppendOptions::client(50, 5)).unwrap();
            sim.block_on(dir.wait_durable(appended.lsn)).unwrap();
        }
    }
    (disk.after(&LossPlan::lose_all()), state(&dirs.partitions()))
}

#[test]
fn a_crash_during_an_export_loses_nothing() {
    let (disk, expected) = used_by_ottla();
    crash_everywhere(&disk, &expected, || assert_eq!(export(&disk, options()).unwrap(), 14));
    assert!(!disk.try_exists(Path::new(FENCE)).unwrap());
}

#[test]
fn a_failed_call_costs_only_one_adoption_or_export() {
    let kafkas = kafkas_disk("killed");
    for (exports, (disk, expected)) in
        [(false, (kafkas.clone(), found(&kafkas).unwrap())), (true, used_by_ottla())]
    {
        for call in (0..).step_by(39) {
            let disk = disk.after(&LossPlan::kill());
            disk.plan(DiskFault::new(Errno::InputOutput).after(call));
            let _may_fail =
                if exports { export(&disk, options()).is_ok() } else { open(&disk).is_ok() };
            if disk.struck_calls() == 0 {
                assert!(call > 300);
                break;
            }
            let disk = disk.after(&LossPlan::kill());
            let case = format!("call {call}, export: {exports}");
            export(&disk, options()).expect(&case);
            assert!(!disk.try_exists(Path::new(FENCE)).unwrap(), "{case}");
            assert_same(&found(&disk).expect(&case), &expected, &case);
        }
    }
}

#[test]
fn the_records_give_the_same_state_as_kafkas_small_files() {
    let expected = found(&kafkas_disk("stopped")).unwrap();
    for suffix in [".index", ".timeindex", ".txnindex", ".snapshot", "leader-epoch-checkpoint"] {
        let disk = kafkas_disk("stopped");
        let damaged = [files(&disk, "paid-0", suffix), files(&disk, "load-1", suffix)].concat();
        assert!(!damaged.is_empty(), "{suffix}");
        damaged.iter().for_each(|path| disk.replace_file(path, b"wrong").unwrap());
        assert_same(&found(&disk).unwrap(), &expected, suffix);
    }
}

#[test]
fn flushed_records_are_not_read_and_never_cut() {
    let disk = kafkas_disk("stopped");
    let log = &files(&disk, "load-1", ".log")[0];
    disk.flip_bit(log, 65, 0).unwrap();
    open(&disk.after(&LossPlan::kill())).unwrap();
    disk.remove_file(&log.with_extension("index")).unwrap();
    let before = read(&disk, log);
    assert!(matches!(open(&disk), Err(OpenError::Corrupt { path, .. }) if path == *log));
    assert_eq!(read(&disk, log), before);
}

#[test]
fn a_directory_that_ottla_cannot_serve_is_refused() {
    let refused = |words: &str, change: &dyn Fn(&SimDisk) -> std::io::Result<()>| {
        let disk = kafkas_disk("killed");
        change(&disk).unwrap();
        let error = found(&disk).err().unwrap_or_default();
        assert!(error.contains(words), "{words}: {error}");
    };
    refused("tiered storage", &|disk| {
        disk.create_dir_all(Path::new("/data/remote-log-index-cache"))
    });
    refused("topic of these records", &|disk| {
        disk.remove_file(&files(disk, "paid-0", "metadata")[0])
    });
    refused("ZooKeeper", &|disk| {
        disk.replace_file(Path::new("/data/meta.properties"), b"version=0\nbroker.id=1\n")
    });
    refused("before Kafka 0.11", &|disk| {
        // A message of format 0 with a null key and a null value.
        let message = [0, 0, 255, 255, 255, 255, 255, 255, 255, 255];
        let crc = ottla_protocol::records::crc32(&message);
        let entry = [&[0; 11][..], &[14], &crc.to_be_bytes(), &message].concat();
        disk.replace_file(&files(disk, "empty-0", ".log")[0], &entry)
    });
}

#[test]
fn a_checkpoint_that_kafka_has_made_stale_is_refused() {
    for trace in [
        "/data/recovery-point-offset-checkpoint",
        "/metadata/__cluster_metadata-0/leader-epoch-checkpoint",
    ] {
        let (disk, _) = used_by_ottla();
        disk.replace_file(Path::new(trace), b"0\n0\n").unwrap();
        for error in [found(&disk).unwrap_err(), export(&disk, options()).unwrap_err().to_string()]
        {
            assert!(error.contains("Apache Kafka has run on it"), "{error}");
        }
    }
}

#[test]
fn a_directory_from_before_kafka_3_7_goes_back_without_an_id() {
    let disk = kafkas_disk("killed");
    let path = Path::new("/data/meta.properties");
    let text = |disk: &SimDisk| String::from_utf8(read(disk, path)).unwrap();
    let id = |disk: &SimDisk| {
        text(disk).lines().find(|line| line.starts_with("directory.id")).map(str::to_owned)
    };
    disk.replace_file(path, text(&disk).replace("directory.id", "#").as_bytes()).unwrap();
    drop(open(&disk).unwrap());
    let added = id(&disk).unwrap();
    let disk = disk.after(&LossPlan::kill());
    export(&disk, options()).unwrap();
    assert_eq!(id(&disk), None);
    let sim = Sim::new(2);
    let disk = disk.after(&LossPlan::kill());
    DataDirs::open(&sim.node_on("n", disk.clone()), options(), true).unwrap();
    assert_eq!(id(&disk), Some(added));
}

#[test]
fn segments_after_the_damage_in_an_unflushed_log_are_set_aside() {
    let disk = kafkas_disk("killed");
    disk.replace_file(Path::new("/data/recovery-point-offset-checkpoint"), b"wrong").unwrap();
    let logs = files(&disk, "load-1", ".log");
    disk.flip_bit(&logs[0], 65, 0).unwrap();
    let damaged = read(&disk, &logs[0]);
    let later: Vec<_> = logs[1..].iter().map(|log| read(&disk, log)).collect();
    let (_sim, dirs) = open(&disk).unwrap();
    let [aside] = &dirs.aside()[..] else { panic!("{:?}", dirs.aside()) };
    let kept = logs[1..].iter().map(|log| read(&disk, &aside.path.join(log.file_name().unwrap())));
    assert!(kept.eq(later));
    assert_eq!(read(&disk, &aside.path.join("00000000000000000000.log.damaged")), damaged);
    assert!(aside.topic == "load" && !aside.topic_id.is_zero());
}

#[test]
fn an_export_at_shutdown_keeps_a_segment_that_was_added_meanwhile() {
    let disk = kafkas_disk("stopped");
    let (sim, dirs) = open(&disk).unwrap();
    let last = files(&disk, "load-1", ".log").pop().unwrap();
    let added = last.with_file_name("00000000000000009000.log");
    let mut records = batch(&[b"added"], 5).to_vec();
    records[..8].copy_from_slice(&9000_i64.to_be_bytes());
    disk.replace_file(&added, &records).unwrap();
    sim.block_on(dirs.close());
    assert_eq!(read(&disk, &added), records);
    let (sim, dirs) = open(&disk.after(&LossPlan::kill())).unwrap();
    assert_eq!(dirs.aside().iter().map(|log| log.offsets.start).collect::<Vec<_>>(), [9000]);
    sim.block_on(dirs.close());
    assert!(!sim.disk("n").try_exists(Path::new(FENCE)).unwrap());
}

#[test]
fn an_export_at_shutdown_keeps_records_that_were_appended_to_a_file_meanwhile() {
    let disk = kafkas_disk("stopped");
    let (sim, dirs) = open(&disk).unwrap();
    let last = files(&disk, "load-1", ".log").pop().unwrap();
    let longer = [&read(&disk, &last)[..], &batch(&[b"added"], 5)].concat();
    disk.replace_file(&last, &longer).unwrap();
    sim.block_on(dirs.close());
    assert_eq!(read(&disk, &last), longer);
}

#[test]
fn an_exported_node_misses_a_directory_unless_kafka_has_run() {
    let (disk, _) = used_by_ottla();
    export(&disk, options()).unwrap();
    disk.remove_dir_all(Path::new("/data-2")).unwrap();
    let error = found(&disk).unwrap_err();
    assert!(error.contains("Mount its disk"), "{error}");
    disk.remove_file(Path::new("/data/.kafka_cleanshutdown")).unwrap();
    assert!(found(&disk).unwrap().contains_key("load-1"));
}

/// The text is a sample of version 0 of that file.
#[test]
fn only_the_logs_that_a_restore_names_get_a_start_in_the_tier() {
    let disk = kafkas_disk("stopped");
    let file = Path::new("/data/ottla.tier-starts");
    disk.replace_file(file, b"0\n1\ntrimmed 0 90\n").unwrap();
    let (_sim, dirs) = open(&disk).unwrap();
    let start_of = |log: &Log| Some((log.id().to_string(), log.tiered()?.log_start_offset));
    let starts = Vec::from_iter(dirs.partitions().iter().filter_map(start_of));
    assert_eq!(starts, [("trimmed-0".to_owned(), 90)]);
    assert!(!disk.try_exists(file).unwrap());
}
