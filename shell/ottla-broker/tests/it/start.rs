//! Tests starts and restarts: errors name their cause, and acknowledged records survive.

use ottla_broker::StartError;
use ottla_env::sim::{Call, DiskFault, Errno, SimEnv};
use ottla_env::{Disk, Env};
use ottla_protocol::records::BatchOptions;

use crate::fetch::fetch_all;
use crate::world::{Place, batch, on_sim};

async fn port_in_use<E: Env>(place: Place<E>) {
    let node = place.start(&[]).await;
    let listeners = format!("PLAINTEXT://{}", node.address);
    let other = Place { folder: place.folder.join("other"), ..place.clone() };
    let refused = other.try_start(&[("listeners", &listeners)]).await.err().unwrap();
    assert!(matches!(&refused, StartError::Listen { .. }), "{refused}");
    assert!(refused.to_string().contains(&node.address.to_string()), "{refused}");
    node.broker.shutdown().await;
}

#[test]
fn the_error_names_a_port_in_use() {
    everywhere!(port_in_use);
}

async fn directory_in_use<E: Env>(place: Place<E>) {
    let node = place.start(&[]).await;
    let refused = place.try_start(&[]).await.err().unwrap();
    assert!(matches!(&refused, StartError::DataDir(_)), "{refused}");
    assert!(refused.to_string().contains("in use"), "{refused}");
    node.broker.shutdown().await;
    place.start(&[]).await.broker.shutdown().await;
}

#[test]
fn the_error_says_that_a_data_directory_is_in_use() {
    everywhere!(directory_in_use);
}

async fn foreign_directory<E: Env>(place: Place<E>) {
    place.start(&[]).await.broker.shutdown().await;
    let refused = place.try_start(&[("node.id", "7")]).await.err().unwrap();
    assert!(matches!(&refused, StartError::DataDir(_)), "{refused}");
    let properties = place.folder.join("meta.properties");
    let newer = b"version=9\nnode.id=1\ncluster.id=4L6g3nShT-eMCtK--X86sw\n";
    place.env.disk().replace_file(&properties, newer).unwrap();
    let refused = place.try_start(&[]).await.err().unwrap();
    assert!(refused.to_string().contains("version"), "{refused}");
}

#[test]
fn a_data_directory_of_another_node_or_format_is_rejected() {
    everywhere!(foreign_directory);
}

async fn bad_configuration<E: Env>(place: Place<E>) {
    let settings = [("num.partitions", "many"), ("log.retention.bytes", "x")];
    let refused = place.try_start(&settings).await.err().unwrap();
    let text = refused.to_string();
    assert!(text.contains("num.partitions") && text.contains("log.retention.bytes"), "{text}");
}

#[test]
fn all_configuration_errors_are_reported_at_once() {
    everywhere!(bad_configuration);
}

async fn restart<E: Env>(place: Place<E>) {
    let node = place.start(&[]).await;
    node.create_topic("kept", &[]).await;
    let records = batch(BatchOptions::default(), &["a", "b", "c"]);
    let answer = node.connect().await.produce(9, "kept", records).await;
    assert_eq!((answer.error_code, answer.base_offset), (0, 0));
    node.broker.shutdown().await;
    let node = place.start(&[]).await;
    assert_eq!(fetch_all(&node, "kept").await, ["a", "b", "c"]);
    let records = batch(BatchOptions::default(), &["d"]);
    assert_eq!(node.connect().await.produce(9, "kept", records).await.base_offset, 3);
    node.broker.shutdown().await;
}

#[test]
fn acknowledged_records_survive_a_restart() {
    everywhere!(restart);
}

/// Goal: if a file cannot be read, the error names the file, and does not call the data damaged or empty. Users might
/// delete it otherwise.
async fn unreadable(place: Place<SimEnv>) {
    let node = place.start(&[]).await;
    node.create_topic("kept", &[]).await;
    let records = batch(BatchOptions::default(), &["a"]);
    assert_eq!(node.connect().await.produce(9, "kept", records).await.error_code, 0);
    node.broker.shutdown().await;
    let another = ("controller.quorum.bootstrap.servers", "10.0.0.99:9093");
    let of_a_cluster = [("process.roles", "broker"), another, ("controller.listener.names", "C")];
    let alone: &[(&str, &str)] = &[];
    let cases = [
        (Call::Open, "meta.properties", alone),
        (Call::Open, "meta.properties", &of_a_cluster),
        (Call::Read, "ottla.checkpoint", alone),
        (Call::Open, "wal/epoch", alone),
        (Call::Stat, "/wal", alone),
        (Call::Stat, "__cluster_metadata-0", alone),
        (Call::ReadDir, "__cluster_metadata-0", alone),
        (Call::Open, "quorum-state", alone),
    ];
    for (call, part, settings) in cases {
        // Some of these files have a second copy, so the fault must last and hit every matching path.
        place
            .env
            .disk()
            .plan(DiskFault::new(Errno::InputOutput).on(&[call]).at(part).times(u64::MAX));
        let refused = place.try_start(settings).await.err();
        place.env.disk().clear_faults();
        let refused =
            refused.unwrap_or_else(|| panic!("{call:?} of {part}: the node starts")).to_string();
        assert!(
            refused.contains(part) && refused.contains("os error 5"),
            "{call:?} of {part}: {refused}"
        );
        for word in ["corrupt", "damaged", "anew", "empty"] {
            assert!(!refused.contains(word), "{call:?} of {part}: {refused}");
        }
    }
    let node = place.start(&[]).await;
    assert_eq!(fetch_all(&node, "kept").await, ["a"]);
    node.broker.shutdown().await;
}

#[test]
fn unreadable_files_are_not_called_damaged() {
    on_sim(unreadable);
}
