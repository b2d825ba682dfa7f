//! The disk on which a broker creates a replica.

use ottla_balance::{DiskCandidate, DiskSpace, choose_disk};

use crate::world::MIB;

/// A disk of `total` MiB whose `replicas` fill it to `percent`.
fn disk(total: i64, percent: i64, replicas: usize) -> DiskCandidate {
    let replica_bytes = total * MIB * percent / 100;
    let space = DiskSpace {
        total_bytes: total * MIB,
        usable_bytes: total * MIB - replica_bytes,
        replica_bytes,
        wal_growth_bytes: 0,
    };
    DiskCandidate { space, replicas, topic_replicas: 0 }
}

/// Creates empty topics, and returns the number of new replicas on each disk.
fn create(mut disks: [DiskCandidate; 2], topics: usize, partitions: usize) -> [usize; 2] {
    let mut created = [0; 2];
    for _ in 0..topics {
        disks.iter_mut().for_each(|one| one.topic_replicas = 0);
        for _ in 0..partitions {
            let at = choose_disk(&disks).unwrap();
            disks[at].replicas += 1;
            disks[at].topic_replicas += 1;
            created[at] += 1;
        }
    }
    created
}

#[test]
fn a_topic_is_spread_over_the_disks_as_far_as_they_have_room() {
    let unknown = DiskCandidate::default();
    let mut shared = disk(100_000, 0, 0);
    shared.space.usable_bytes = 10_000 * MIB;
    let rows = [
        ("a full disk and a new one", [disk(512, 82, 12), disk(2_048, 0, 0)], [0, 6]),
        ("a nearly full disk and a new one", [disk(512, 69, 12), disk(2_048, 0, 0)], [0, 6]),
        ("a full disk with fewer replicas", [disk(512, 82, 1), disk(512, 10, 20)], [0, 6]),
        ("a half full disk and a new one", [disk(1_000, 50, 12), disk(1_000, 0, 0)], [2, 4]),
        ("an almost empty disk and a new one", [disk(1_000, 2, 12), disk(1_000, 0, 0)], [3, 3]),
        ("a disk that other files have filled", [shared, disk(10_000, 0, 0)], [3, 3]),
        ("no room, and one disk is much fuller", [disk(512, 99, 1), disk(512, 85, 20)], [0, 6]),
        ("no room, and both are alike", [disk(512, 86, 5), disk(512, 85, 5)], [3, 3]),
        ("both reject records", [disk(512, 100, 5), disk(512, 100, 5)], [3, 3]),
        ("no sizes", [DiskCandidate { replicas: 12, ..unknown }, unknown], [3, 3]),
    ];
    for (name, disks, expected) in rows {
        assert_eq!(create(disks, 1, 6), expected, "{name}");
    }
    assert_eq!(choose_disk(&[]), None);
}

#[test]
fn topics_of_one_partition_go_to_the_disk_with_the_fewest_as_in_kafka() {
    assert_eq!(create([disk(1_000, 60, 0), disk(4_000, 10, 4)], 10, 1), [7, 3]);
}
