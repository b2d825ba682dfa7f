//! Goal: a loop that makes no progress (a livelock) fails the node.

use std::path::Path;
use std::time::Duration;

use ottla_env::Env;
use ottla_env::sim::Sim;
use ottla_log::{DataDir, DataDirOptions};

use crate::world::small;

/// The test sets a flush threshold of 0 bytes, which no real configuration allows. A flush is then always due, and has nothing to
/// write.
#[test]
fn a_flusher_that_spins_ends_the_node_and_takes_its_directory_offline() {
    let sim = Sim::new(1);
    let env = sim.node("n");
    sim.block_on(async {
        let options = DataDirOptions { flush_bytes: 0, ..small(Path::new("/data")) };
        let (dir, _) = DataDir::open(env.clone(), options).unwrap();
        let why = env.timeout(Duration::from_secs(60), env.node_failed()).await.unwrap();
        assert!(why.starts_with("the flusher of /data has made no progress"), "{why}");
        assert!(dir.failed().is_some());
    });
}
