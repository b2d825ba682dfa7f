//! Tests TLS listeners: records in both directions, rejected clients, and changed certificates.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::{
    Client, ClientOptions, ClientSecurity, ClientTls, Connection, Consumer, ConsumerOptions, Error,
    Producer, ProducerOptions, ProducerRecord, TlsSettings, TopicPartition,
};
use ottla_env::{Disk, Env};
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::{
    ApiVersionsRequest, IncrementalAlterConfigsRequest, MetadataRequest,
};

use crate::world::{self, Node, Place, on_sim};

/// The path of a key store or trust store from the tests of `ottla-tls`.
pub(crate) fn store(name: impl AsRef<Path>) -> String {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../ottla-tls/tests/stores");
    std::fs::read_to_string(folder.join(name)).unwrap()
}

/// The TLS settings of a client. Host names are not checked, because the certificates do not have the addresses of simulated
/// machines.
pub(crate) fn security(truststore: &str, keystore: &str) -> ClientSecurity {
    let value = |key: &str| match key {
        "ssl.truststore.location" => Some(truststore.to_owned()),
        "ssl.keystore.location" => Some(keystore.to_owned()),
        "ssl.endpoint.identification.algorithm" => Some(String::new()),
        _ => None,
    };
    let settings = TlsSettings::read(value, |path| Ok(store(path).into())).unwrap();
    ClientSecurity::new(Some(ClientTls::new(&settings).unwrap()), None)
}

fn put_keystore<E: Env>(place: &Place<E>, text: &str) -> String {
    let path = place.folder.join("keystore");
    place.env.disk().create_dir_all(&place.folder).unwrap();
    place.env.disk().replace_file(&path, text.as_bytes()).unwrap();
    path.display().to_string()
}

/// Starts a node whose second listener wants a certificate.
async fn start<E: Env>(place: &Place<E>) -> Node<E> {
    let settings = [
        ("listeners", &*format!("PLAINTEXT://{0}:0,SSL://{0}:0", place.ip)),
        ("log.dirs", &place.folder.join("data").display().to_string()),
        ("ssl.keystore.location", "overridden"),
        ("listener.name.ssl.ssl.keystore.location", &put_keystore(place, &store("node.pem"))),
        ("ssl.truststore.certificates", &store("ca.crt")),
        ("ssl.client.auth", "required"),
    ];
    place.start(&settings).await
}

async fn open<E: Env>(
    node: &Node<E>,
    truststore: &str,
    keystore: &str,
) -> Result<Connection<E>, Error> {
    let address = node.broker.local_addrs()[1].1.to_string();
    Connection::open_with(
        &node.env,
        &address,
        &ClientOptions::default(),
        &security(truststore, keystore),
    )
    .await
}

fn client<E: Env>(node: &Node<E>) -> Client<E> {
    let options = ClientOptions::new(&node.broker.local_addrs()[1].1.to_string());
    Client::with_security(node.env.clone(), options, security("ca.crt", "ann.pem"))
}

/// The first `count` values of partition 0 of topic `t`.
pub(crate) async fn values<E: Env>(client: Client<E>, count: usize) -> Vec<Bytes> {
    let options =
        ConsumerOptions { isolation: ottla_client::Isolation::ReadCommitted, ..Default::default() };
    let mut consumer = Consumer::new(client, options);
    let partition = TopicPartition::new("t", 0);
    consumer.assign([partition.clone()]);
    consumer.seek(&partition, 0).unwrap();
    let mut values = Vec::new();
    while values.len() < count {
        let records = consumer.poll(world::TIME_LIMIT).await.unwrap();
        assert!(!records.is_empty());
        values.extend(records.into_iter().filter_map(|record| record.value));
    }
    values
}

/// After the restart, the records come from files.
async fn records_pass<E: Env>(place: Place<E>) {
    let node = start(&place).await;
    node.create_topic("t", &[]).await;
    let value = |words: u32| (0..words).flat_map(u32::to_le_bytes).collect::<Bytes>();
    let sent = [1, 4096, 200_000, 3, 33_000, 250_000, 1].map(value);
    let producer = Producer::new(client(&node), ProducerOptions::default()).unwrap();
    for value in &sent {
        drop(producer.send(ProducerRecord::new("t", value.clone())).await.unwrap());
    }
    producer.close().await;
    assert!(values(client(&node), sent.len()).await == sent);
    node.broker.shutdown().await;
    let node = start(&place).await;
    for _cold_and_warm in 0..2 {
        assert!(values(client(&node), sent.len()).await == sent);
    }
    node.broker.shutdown().await;
}

async fn strangers_are_refused<E: Env>(place: Place<E>) {
    let node = start(&place).await;
    for keystore in ["", "expired.pem", "other-node.pem"] {
        let error = open(&node, "ca.crt", keystore).await.err().unwrap();
        assert!(error.to_string().contains("certificate") && !error.is_retriable(), "{error}");
    }
    let mut plain = world::Client::open(&node.env, node.broker.local_addrs()[1].1).await;
    plain.post(0, &ApiVersionsRequest::default()).await;
    assert_eq!(plain.rest().await, b"", "Java would take an alert for a length");
    let options = ClientOptions::new(&node.address.to_string());
    let error = Client::connect_with(node.env.clone(), options, security("ca.crt", ""))
        .await
        .err()
        .unwrap();
    assert!(error.to_string().contains("has no TLS"), "{error}");
    node.broker.shutdown().await;
}

#[test]
fn records_of_all_sizes_pass_in_both_directions() {
    everywhere!(records_pass);
}

#[test]
fn a_bad_certificate_or_protocol_is_refused() {
    // Runs only on the operating system: rustls writes an alert only once, and the simulated network may accept only a part of
    // it.
    world::on_os(strangers_are_refused);
}

#[test]
fn a_handshake_has_a_time_limit() {
    on_sim(async |place| {
        let node = start(&place).await;
        let mut slow = world::Client::open(&node.env, node.broker.local_addrs()[1].1).await;
        slow.send(&[0x16, 3, 1, 1, 0]).await;
        assert!(slow.is_closed().await);
    });
}

#[test]
fn changed_stores_hold_for_new_connections_and_old_ones_live_on() {
    on_sim(async |place| {
        let node = start(&place).await;
        let old = open(&node, "ca.crt", "ann.pem").await.unwrap();
        for (keystore, ca) in [("damaged", "ca.crt"), (&store("other-node.pem"), "other-ca.crt")] {
            put_keystore(&place, keystore);
            place.env.sleep(Duration::from_secs(5)).await;
            open(&node, ca, "ann.pem").await.unwrap();
        }
        let trust = AlterableConfig {
            name: "listener.name.ssl.ssl.truststore.certificates".into(),
            value: Some(store("other-ca.crt").into()),
            ..Default::default()
        };
        let broker = AlterConfigsResource {
            resource_type: 4,
            resource_name: "1".into(),
            configs: vec![trust],
            ..Default::default()
        };
        let request =
            IncrementalAlterConfigsRequest { resources: vec![broker], ..Default::default() };
        assert_eq!(old.call(&request, Duration::ZERO).await.unwrap().responses[0].error_code, 0);
        place.env.sleep(Duration::from_secs(1)).await;
        assert!(open(&node, "other-ca.crt", "ann.pem").await.is_err());
        open(&node, "other-ca.crt", "other-node.pem").await.unwrap();
        old.call(&MetadataRequest::default(), Duration::ZERO).await.unwrap();

        node.broker.shutdown().await;
        let node = start(&place).await;
        assert!(open(&node, "ca.crt", "ann.pem").await.is_err(), "the change outlasts a restart");
        open(&node, "ca.crt", "other-node.pem").await.unwrap();
    });
}
