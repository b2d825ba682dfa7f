//! Goal: a node is killed while the cleaner's segments replace the old ones, and an operator touches its files before the start.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ottla_env::Disk;
use ottla_env::sim::{LossPlan, SimDisk};
use ottla_log::{AppendOptions, CleaningLimits, LogConfig};
use ottla_protocol::records::BatchOptions;

use super::{Node, Stop, segment};
use crate::cleaner::{clean, compacted, consume, keyed, table};
use crate::world::id;

type Values = BTreeMap<Vec<u8>, Vec<u8>>;

fn put(node: &Node, key: u8, value: Option<&[u8]>) {
    let batch = keyed(BatchOptions::default(), &[(key, value)]);
    let appended = node.log().append(batch, &AppendOptions::client(0, 1)).unwrap();
    node.sim.block_on(node.dirs.main().wait_durable(appended.lsn)).unwrap();
}

fn values(node: &Node) -> Values {
    table(&consume(&node.log()).0)
}

/// The disk after each step of a round at which the folder has a swap, and the log's values. The last segment begins at 12.
fn killed_in_swaps(segment_bytes: u32) -> (Vec<SimDisk>, Values) {
    let node = Node::start(&SimDisk::new(1));
    node.dirs.main().create_partition(&id("t", 1, 0), compacted()).unwrap();
    for (number, key) in (0..).zip([1, 2, 1, 3, 4, 3, 5, 6, 5, 7, 8, 7, 9]) {
        put(&node, key, Some(&[number; 240]));
    }
    put(&node, 2, None);
    let node = Node::start(&node.stop(Stop::InOrder));
    assert!(node.disk.try_exists(&segment(12)).unwrap());
    node.log().set_config(LogConfig { segment_bytes, ..compacted() });
    let limits = CleaningLimits { map_bytes: 1 << 20, map_load: 0.9 };
    assert!(
        clean(&node.log(), &limits).is_none(),
        "the first round after a start asks for a flush"
    );
    node.sim.advance(Duration::from_secs(3));
    let recording = node.disk.record();
    clean(&node.log(), &limits).unwrap();
    node.sim.advance(Duration::from_secs(5));
    let has_swap = |disk: &SimDisk| {
        let files = disk.read_dir(Path::new("/a/t-0")).unwrap();
        files.iter().any(|file| file.name.ends_with(".log.swap"))
    };
    let states = (0..=recording.len()).map(|at| recording.state_at(at, &LossPlan::kill()));
    let states: Vec<SimDisk> = states.filter(has_swap).collect();
    assert!(states.len() > 10);
    (states, values(&node))
}

#[test]
fn swaps_survive_files_that_are_away_for_one_start() {
    let away: [PathBuf; 3] = [segment(12), "/a/t-0".into(), "/a/t-0/partition.metadata".into()];
    // Each cleaned segment replaces one old segment, or two.
    for segment_bytes in [1 << 10, 2 << 10] {
        let (states, expected) = killed_in_swaps(segment_bytes);
        for (step, state) in states.iter().enumerate() {
            for path in &away {
                let case = format!("{segment_bytes} bytes, step {step}, without {path:?}");
                let disk = state.after(&LossPlan::kill());
                disk.rename(path, Path::new("/away")).unwrap();
                let disk = Node::start(&disk).stop(Stop::InOrder);
                if disk.try_exists(path).unwrap() {
                    disk.remove_dir_all(path).unwrap();
                }
                disk.rename(Path::new("/away"), path).unwrap();
                let node = Node::start(&disk);
                assert_eq!((values(&node), node.lost()), (expected.clone(), vec![]), "{case}");
                let node = Node::start(&node.stop(Stop::Killed));
                assert_eq!((values(&node), node.lost()), (expected.clone(), vec![]), "{case}");
            }
        }
    }
}
