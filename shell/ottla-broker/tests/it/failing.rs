//! Tests nodes that cannot continue: they report why, acknowledge nothing more, and other nodes take over. A cancelled start
//! leaves nothing running.

use std::path::Path;
use std::time::Duration;

use ottla_env::sim::Sim;
use ottla_env::{Disk, Env, Listener, LockError};
use ottla_protocol::records::BatchOptions;

use crate::fetch::fetch_all;
use crate::replication::{Cluster, name};
use crate::world::{Place, TIME_LIMIT, batch, produce_request};

/// Goal: a node whose only data directory fails reports that. After a restart it has all acknowledged records.
#[test]
fn a_node_fails_with_its_only_directory() {
    let sim = Sim::new(3);
    let env = sim.node("node");
    let place = Place { ip: env.ip(), env, folder: Path::new("/data").to_path_buf() };
    sim.block_on(async {
        let node = place.start(&[]).await;
        node.create_topic("kept", &[]).await;
        let records = |value| batch(BatchOptions::default(), &[value]);
        let answer = node.connect().await.produce(9, "kept", records("a")).await;
        assert_eq!(answer.error_code, 0);
        sim.disk("node").lose_folder(Path::new("/data"));
        let mut client = node.connect().await;
        client.post(9, &produce_request("kept", records("b"))).await;
        let reason = node.broker.failed().await;
        assert!(reason.starts_with("/data: the log directory is offline: "), "{reason}");
        node.broker.shutdown().await;
        sim.disk("node").clear_faults();
        let node = place.start(&[]).await;
        let found = fetch_all(&node, "kept").await;
        // The second record was not acknowledged, so it may be stored or not.
        assert!(found == ["a"] || found == ["a", "b"], "{found:?}");
    });
}

/// Goal: if a disk hangs, its node loses its leaderships after ten seconds and fails after thirty.
#[test]
fn a_node_with_a_hanging_disk_loses_its_leaderships_and_fails() {
    let sim = Sim::new(5);
    sim.block_on(async {
        let mut cluster = Cluster::start(&sim).await;
        cluster.create_topic(3, &[("min.insync.replicas", "2")]).await;
        cluster.produce("before").await;
        let at = cluster.leader().await;
        let failing = cluster.set_aside(at);
        sim.disk(&name(at)).hang();
        let began = sim.now();
        cluster.produce("meanwhile").await;
        let without_leader = sim.now() - began;
        assert!(without_leader < Duration::from_secs(15), "{without_leader:?}");
        let reason = failing.failed().await;
        assert!(reason.contains("the disk has not answered for 30 s"), "{reason}");
        let lived = sim.now() - began;
        assert!((30..35).contains(&lived.as_secs()), "{lived:?}");
        let leader = cluster.leader().await;
        assert_eq!(cluster.values(leader, 2).await, ["before", "meanwhile"]);
    });
}

async fn cancel_start<E: Env>(place: Place<E>) {
    let free = place.env.listen((place.ip, 0).into()).await.unwrap();
    let address = free.local_addr().unwrap();
    drop(free);
    let listeners = format!("PLAINTEXT://{address}");
    let settings = [
        ("process.roles", "broker"),
        ("listeners", listeners.as_str()),
        // No controller runs there, so the node waits.
        ("controller.quorum.voters", "9@127.0.0.1:1"),
        ("controller.listener.names", "CONTROLLER"),
        ("ottla.cluster.id", "MkU3OEVBNTcwNTJENDM2Qg"),
    ];
    let lock = || place.env.disk().lock(&place.folder.join(".lock"));
    let is_open = async {
        while !matches!(lock(), Err(LockError::Held)) {
            place.env.sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::select! {
        biased;
        started = place.try_start(&settings) => panic!("{:?}", started.err()),
        () = is_open => {}
    }
    let is_free = async {
        while lock().is_err() || place.env.listen(address).await.is_err() {
            place.env.sleep(Duration::from_millis(5)).await;
        }
    };
    place.env.timeout(TIME_LIMIT, is_free).await.expect("the directory and the address are free");
}

#[test]
fn a_cancelled_start_leaves_nothing_running() {
    everywhere!(cancel_start);
}
