//! Tests of the manifest's stored format, and of the upgrade from the separate files of release 0.3.0.

use super::*;

/// Version 1, as release 0.4.0 stores it.
const STORED: &str = "\
version=1
generation=3
cluster.id=c
node.id=1
directory.id=AQEBAQEBAQEBAQEBAQEBAQ
metadata.apart=false
member=AQEBAQEBAQEBAQEBAQEBAQ /a
loss=t 0 BwcHBwcHBwcHBwcHBwcHBw 3 6 gap
loss=t 1 BwcHBwcHBwcHBwcHBwcHBw 0 2 accepted
unshared=t 0 BwcHBwcHBwcHBwcHBwcHBw 8 9 gap
absent=BwcHBwcHBwcHBwcHBwcHBw 0 3 3210 6
arrival=4
began=10
finished=5
next=2 40
damaged=2 7 8
accepted=3 1 2
adopted=true
handover=true
added.id=AQEBAQEBAQEBAQEBAQEBAQ
crc=f77eb57f
";

/// The same content in the files of release 0.3.0.
const OLDER: [(&str, &str); 8] = [
    (
        OLD_DIR_LIST,
        "\
version=1
generation=3
cluster.id=c
node.id=1
directory.id=AQEBAQEBAQEBAQEBAQEBAQ
metadata.apart=false
member=AQEBAQEBAQEBAQEBAQEBAQ /a
crc=7cbd0bcb
",
    ),
    (
        DOWNGRADE_BLOCKER,
        "\
# topic, partition, topic id, first missing offset, offset after the last, stage
version 2
t 0 BwcHBwcHBwcHBwcHBwcHBw 3 6 gap
t 0 BwcHBwcHBwcHBwcHBwcHBw 8 9 unshared
t 0 BwcHBwcHBwcHBwcHBwcHBw 8 9 named
t 0 BwcHBwcHBwcHBwcHBwcHBw 12 15 fetching
t 1 BwcHBwcHBwcHBwcHBwcHBw 0 2 accepted
",
    ),
    (
        ABSENT,
        "\
# topic id, partition, base offset, size, offset after the segment
version 1
BwcHBwcHBwcHBwcHBwcHBw 0 3 3210 6
",
    ),
    (ARRIVALS, "4\n"),
    (
        SCRUB,
        "\
version=1
began=10
finished=5
next=2 40
damaged=2 7 8
accepted=3 1 2
crc=c2849695
",
    ),
    (ADOPTED, ""),
    (HANDOVER, ""),
    (ADDED_ID, "AQEBAQEBAQEBAQEBAQEBAQ"),
];

fn read_files(
    files: &[(&'static str, &str)],
) -> Result<(DirManifest, ManifestSources), PlanFailure> {
    read(Path::new("/a"), &files.iter().map(|(name, text)| (*name, (*text).to_owned())).collect())
}

#[test]
fn the_stored_bytes_of_version_1_are_read_and_written_alike() {
    let (manifest, sources) =
        read_files(&[(MANIFEST, STORED), (DOWNGRADE_BLOCKER, DOWNGRADE_BLOCKER_TEXT)]).unwrap();
    let gaps: Vec<_> =
        manifest.losses.iter().map(|one| (one.offsets.clone(), one.is_accepted)).collect();
    assert_eq!(gaps, [(3..6, false), (0..2, true)]);
    assert_eq!(manifest.text(), STORED);
    assert!(sources.is_whole && sources.has_downgrade_blocker && sources.older.is_empty());
}

/// Goal: the upgrade may be interrupted after it has written the manifest, with any of the older files left.
#[test]
fn older_files_give_the_same_manifest_at_each_step_of_an_upgrade() {
    assert_eq!(read_files(&OLDER).unwrap().0.text(), STORED);
    for bits in 0..1 << OLDER.len() {
        let left = OLDER.iter().enumerate().filter(|(at, _)| bits >> at & 1 == 1);
        let files: Vec<_> = left.map(|(_, file)| *file).chain([(MANIFEST, STORED)]).collect();
        let (manifest, sources) = read_files(&files).unwrap();
        assert_eq!((&*manifest.text(), sources.older.len()), (STORED, files.len() - 1));
    }
}

#[test]
fn the_files_of_a_release_that_has_run_since_win() {
    let empty = DirManifest::default().text();
    let files = [&OLDER[..], &[(MANIFEST, &empty)]].concat();
    assert_eq!(read_files(&files).unwrap().0.text(), STORED);
}

#[test]
fn a_damaged_manifest_is_refused_only_if_the_downgrade_blocker_exists() {
    for at in 0..STORED.len() {
        let mut bytes = STORED.as_bytes().to_vec();
        bytes[at] ^= 2;
        let text = String::from_utf8_lossy(&bytes);
        let (manifest, sources) = read_files(&[(MANIFEST, &text)]).unwrap();
        assert!(manifest == DirManifest::default() && sources.is_damaged, "byte {at}");
        let guarded = read_files(&[(MANIFEST, &text), (DOWNGRADE_BLOCKER, DOWNGRADE_BLOCKER_TEXT)]);
        assert!(matches!(guarded, Err(PlanFailure::Foreign { .. })), "byte {at}");
    }
    assert!(read_files(&[(DOWNGRADE_BLOCKER, DOWNGRADE_BLOCKER_TEXT)]).is_err());
    assert!(read_files(&[(DOWNGRADE_BLOCKER, "damaged")]).is_err());
    assert!(
        !read_files(&[(MANIFEST, STORED), (DOWNGRADE_BLOCKER, "damaged")])
            .unwrap()
            .1
            .has_downgrade_blocker
    );
}

#[test]
fn a_later_version_is_refused() {
    let found = read_files(&[(MANIFEST, "version=2\ncrc=1b38bbee\n")]);
    assert!(matches!(found, Err(PlanFailure::Version { found: 2, .. })));
}
