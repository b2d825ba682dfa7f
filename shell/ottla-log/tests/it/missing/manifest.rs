//! Goal: the manifest keeps its content when it is converted from the older files, and when it is damaged. An older release never
//! starts without seeing that records are missing.
//!
//! The *manifest* is the file with a data directory's state besides its logs, such as the offset ranges whose files are missing.

use super::*;

const MANIFEST: &str = "/a/ottla.manifest";
const DOWNGRADE_BLOCKER: &str = "/a/ottla.losses";

fn without_a_segment() -> SimDisk {
    let disk = Node::filled().stop(Stop::InOrder);
    disk.remove_file(&segment(3)).unwrap();
    disk.sync_dir(Path::new("/a/t-0")).unwrap();
    disk
}

fn has(disk: &SimDisk, path: &str) -> bool {
    disk.try_exists(Path::new(path)).unwrap()
}

/// Asserts that `ottla.losses` exists while the manifest lists missing records. Release 0.3.0 either reads its list of missing
/// ranges from that file, or refuses to start.
fn assert_downgrade_is_blocked(disk: &SimDisk) {
    let has_gap = has(disk, MANIFEST) && !noted_in_manifest(disk, "loss=").is_empty();
    assert!(!has_gap || has(disk, DOWNGRADE_BLOCKER));
}

#[test]
fn a_migration_may_be_interrupted_anywhere() {
    let disk = Node::start(&without_a_segment()).stop(Stop::InOrder);
    let values = |key: &str| noted_in_manifest(&disk, key).concat().replace(key, "");
    let absent = noted_in_manifest(&disk, "absent=");
    let older = [
        ("/a/ottla.adopted", String::new()),
        (
            "/a/ottla.absent",
            format!(
                "# topic id, partition, base offset, size, offset after the segment\nversion 1\n{}\n",
                values("absent=")
            ),
        ),
        (
            DOWNGRADE_BLOCKER,
            format!(
                "# topic, partition, topic id, first missing offset, offset after the last, stage\nversion 1\n{}\n",
                values("loss=")
            ),
        ),
    ];
    disk.remove_file(Path::new(MANIFEST)).unwrap();
    older
        .iter()
        .for_each(|(path, text)| disk.replace_file(Path::new(path), text.as_bytes()).unwrap());
    let recording = disk.record();
    let _node = Node::start(&disk);
    for effects in 0..=recording.len() {
        for plan in [LossPlan::kill(), LossPlan::lose_all(), LossPlan::seeded(effects as u64)] {
            let disk = recording.state_at(effects, &plan);
            assert_downgrade_is_blocked(&disk);
            assert_eq!(Node::start(&disk).lost(), [(3, 6)], "effect {effects}");
            assert_eq!(noted_in_manifest(&disk, "absent="), absent);
            assert_eq!(noted_in_manifest(&disk, "adopted="), ["adopted=true"]);
            assert_eq!(older.each_ref().map(|(path, _)| has(&disk, path)), [false, false, true]);
        }
    }
}

#[test]
fn the_downgrade_blocker_exists_for_as_long_as_a_gap() {
    let whole = Node::filled().stop(Stop::InOrder);
    let filled = Node::start(&without_a_segment()).stop(Stop::InOrder);
    copy_folder((&whole, "/a/t-0"), (&filled, "/a/t-0"));
    for (disk, lost) in [(without_a_segment(), vec![(3, 6)]), (filled, vec![])] {
        let recording = disk.record();
        let _node = Node::start(&disk);
        for effects in 0..=recording.len() {
            let disk = recording.state_at(effects, &LossPlan::seeded(effects as u64));
            assert_downgrade_is_blocked(&disk);
            assert_eq!(Node::start(&disk).lost(), lost, "effect {effects}");
            assert_eq!(has(&disk, DOWNGRADE_BLOCKER), !lost.is_empty());
        }
    }
}

#[test]
fn a_damaged_manifest_heals_unless_it_had_a_gap() {
    let disk = Node::filled().stop(Stop::InOrder);
    let members = noted_in_manifest(&disk, "member=");
    disk.flip_bit(Path::new(MANIFEST), 30, 0).unwrap();
    assert_eq!(numbers(&Node::start(&disk).log()), all_but(12, &[]));
    assert_eq!(noted_in_manifest(&disk, "member="), members);

    let node = Node::start(&without_a_segment());
    node.disk.flip_bit(Path::new(MANIFEST), 30, 0).unwrap();
    node.dirs.main().scrub_own_files().unwrap();
    let node = Node::start(&node.stop(Stop::InOrder));
    assert_eq!(node.lost(), [(3, 6)]);

    let disk = node.stop(Stop::InOrder);
    disk.flip_bit(Path::new(MANIFEST), 30, 0).unwrap();
    let refusal =
        DataDirs::open(&Sim::new(1).node_on("n", disk.clone()), options(), false).err().unwrap();
    assert!(refusal.to_string().contains("remove both files"), "{refusal}");
    [MANIFEST, DOWNGRADE_BLOCKER]
        .iter()
        .for_each(|path| disk.remove_file(Path::new(path)).unwrap());
    assert_eq!(numbers(&Node::start(&disk).log()), all_but(12, &[(3, 6)]));
}

#[test]
fn a_check_reports_a_damaged_manifest_until_a_start_has_replaced_it() {
    let is_reported =
        |disk: &SimDisk| inspect::check(disk, Path::new("/a")).unwrap().has_damaged_manifest;
    let disk = Node::filled().stop(Stop::InOrder);
    assert!(!is_reported(&disk));
    disk.flip_bit(Path::new(MANIFEST), 30, 0).unwrap();
    assert!(is_reported(&disk));
    assert!(!is_reported(&Node::start(&disk).stop(Stop::InOrder)));
}

#[test]
fn a_check_reports_a_damaged_file_that_has_a_whole_copy() {
    let reported = |disk: &SimDisk| inspect::damaged_copies(disk, Path::new("/a")).unwrap();
    for name in ["ottla.checkpoint", "ottla.checkpoint.copy", "wal/epoch", "wal/epoch.copy"] {
        let disk = Node::filled().stop(Stop::InOrder);
        assert_eq!(reported(&disk), Vec::<PathBuf>::new());
        let path = Path::new("/a").join(name);
        disk.flip_bit(&path, 16, 0).unwrap();
        assert_eq!(reported(&disk), vec![path]);
        assert_eq!(reported(&Node::start(&disk).stop(Stop::InOrder)), Vec::<PathBuf>::new());
    }
}

#[test]
fn a_check_lists_the_repairs_of_the_next_start() {
    let disk = without_a_segment();
    copy_folder((&disk, "/a/t-0"), (&disk, "/a/old-0"));
    let listed = |disk: &SimDisk| {
        let repairs = inspect::check(disk, Path::new("/a")).unwrap().repairs;
        repairs.iter().filter(|one| !one.is_routine()).map(ToString::to_string).collect::<Vec<_>>()
    };
    let gap = "serves t-0 without the offsets 3 to 5: their files are missing";
    let expected = [
        "tells the controller that records may be lost: a folder belongs to no log",
        "sets old-0 aside: it belongs to another log of this directory, or to a deleted one",
        gap,
        "keeps the outcomes of the transactions in t-0: segments are gone or back",
    ];
    assert_eq!(listed(&disk), expected);
    let node = Node::start(&disk);
    assert_eq!(
        (node.reports_unclean_shutdown(), node.dirs.aside().len(), node.lost()),
        (true, 1, vec![(3, 6)])
    );
    assert_eq!(listed(&node.stop(Stop::InOrder)), [gap]);
}
