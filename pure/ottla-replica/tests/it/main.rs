//! Replicas and a controller, on a network that loses, delays and reorders messages. A seed makes each run repeatable.

#![allow(clippy::unwrap_used)] // A failed unwrap fails the test.
#![allow(clippy::disallowed_macros)] // Tests may print.

mod cluster;
mod controller;
mod log;
mod model;
mod node;

use cluster::Cluster;

/// Goal: a committed record is never lost or changed. Method: an election after every few fetches, crashes that lose
/// unsynced records, leaders that miss their replacement, and delayed responses. The invariants are checked after each
/// step. In the end the faults stop, and all replicas must get all records.
#[test]
fn committed_records_survive_elections_and_crashes() {
    for seed in 0..300 {
        let mut cluster = Cluster::new(seed);
        cluster.run(600);
        cluster.heal();
    }
}
