//! Runs the loads against a broker in this process.

use std::time::Duration;

use ottla_testing::TestBroker;
use ottla_tls::DevelopmentCa;

use super::{CapacityPlan, Endpoint, Load, measure};
use crate::fault::BenchResult;
use crate::topic;
use crate::wire::BenchConnection;

const CENTURY: Duration = Duration::from_secs(100 * 365 * 86_400);

/// Returns the units that the load has counted in a moment.
fn run(broker: &TestBroker, endpoint: Endpoint, load: Load, topic: &str) -> BenchResult<u64> {
    let length = Duration::from_millis(50);
    let plan = CapacityPlan { load, topic: topic.to_owned(), endpoint, pid: None, length };
    let mut wire = BenchConnection::connect(broker.bootstrap_servers())?;
    Ok(measure(&mut wire, plan)?.measured.records)
}

#[test]
fn every_load_does_work() {
    let ca = DevelopmentCa::new(Duration::ZERO..CENTURY).unwrap();
    let node = ca.issue("node", &["127.0.0.1".to_owned()]).unwrap();
    let (key, chain) = node.split_at(node.find("-----BEGIN CERTIFICATE").unwrap());
    let secure = format!("127.0.0.1:{}", harness::free_port().unwrap());
    let broker = TestBroker::builder()
        .set("listeners", format!("PLAINTEXT://127.0.0.1:0,SSL://{secure}"))
        .set("ssl.keystore.type", "PEM")
        .set("ssl.keystore.key", key)
        .set("ssl.keystore.certificate.chain", chain)
        .set("group.initial.rebalance.delay.ms", 0)
        .start()
        .unwrap();
    let ca_file = broker.data_dir().join("ca.pem");
    std::fs::write(&ca_file, ca.certificate()).unwrap();
    for (number, load) in Load::all().unwrap().into_iter().enumerate() {
        let load = load.scaled(0.01).unwrap();
        let name = load.name.clone();
        let clients = load.connections as u64;
        let endpoint = if load.tls {
            Endpoint::tls(&secure, &ca_file)
        } else {
            Endpoint::plain(broker.bootstrap_servers())
        };
        let units = run(&broker, endpoint.unwrap(), load, &format!("load-{number}"));
        assert!(units.as_ref().is_ok_and(|units| *units >= clients), "{name}: {units:?}");
    }
}

#[test]
fn an_error_code_or_a_used_topic_ends_a_load() {
    let broker = TestBroker::start().unwrap();
    let mut wire = BenchConnection::connect(broker.bootstrap_servers()).unwrap();
    let settings = [("max.message.bytes".to_owned(), "100".to_owned())];
    topic::create(&mut wire, "small", 1, &settings).unwrap();
    let produce_to = |topic| {
        let load = Load::named("produce: 1 record a request, 1 client")?;
        run(&broker, Endpoint::plain(broker.bootstrap_servers())?, load, topic)
    };
    assert_eq!(produce_to("small").unwrap_err().to_string(), "Produce failed: MESSAGE_TOO_LARGE");
    produce_to("used").unwrap();
    let refusal = produce_to("used").unwrap_err().to_string();
    assert_eq!(refusal, "topic used has records; name a new topic");
}
