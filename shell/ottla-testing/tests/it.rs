//! The embedded broker, as a user's test sees it.

use ottla_client::{
    Admin, Client, ClientOptions, NewTopic, Producer, ProducerOptions, ProducerRecord,
};
use ottla_env::os::OsEnv;
use ottla_testing::TestBroker;

/// Sends a record to `orders`, and returns its offset.
async fn send(kafka: &TestBroker) -> i64 {
    let options = ClientOptions::new(kafka.bootstrap_servers());
    let client =
        Client::connect(OsEnv::new().expect("threads"), options).await.expect("a connection");
    let producer = Producer::new(client, ProducerOptions::default()).expect("valid options");
    producer
        .send_and_wait(ProducerRecord::new("orders", "one"))
        .await
        .expect("an acknowledgement")
        .offset
}

#[tokio::test]
async fn brokers_are_apart_keep_records_over_a_restart_and_leave_nothing() {
    let start =
        || TestBroker::builder().set("auto.create.topics.enable", false).topic("orders", 1).start();
    let mut first = start().unwrap();
    let second = start().unwrap();
    assert_eq!((send(&first).await, send(&second).await), (0, 0));
    let address = first.bootstrap_servers().to_owned();
    let folder = first.data_dir().to_owned();
    first.restart().unwrap();
    assert_eq!((first.bootstrap_servers(), send(&first).await), (&*address, 1));
    assert!(folder.try_exists().unwrap());
    drop(first);
    assert!(!folder.try_exists().unwrap());
}

#[tokio::test]
async fn a_topic_with_validation_takes_no_record_unchecked() {
    let kafka = TestBroker::start().unwrap();
    let options = ClientOptions::new(kafka.bootstrap_servers());
    let client = Client::connect(OsEnv::new().unwrap(), options).await.unwrap();
    let configs = vec![("confluent.value.schema.validation".into(), "true".into())];
    let topic = NewTopic { configs, ..NewTopic::new("checked") };
    Admin::new(client.clone()).create_topic(&topic, false).await.unwrap();
    let producer = Producer::new(client, ProducerOptions::default()).unwrap();
    let error = producer.send_and_wait(ProducerRecord::new("checked", "one")).await.unwrap_err();
    let cause = match cfg!(feature = "schemas") {
        true => "it names no schema",
        false => "without the feature `schemas`",
    };
    assert!(error.to_string().contains(cause), "{error}");
}

#[test]
fn a_failed_start_names_its_cause() {
    for (builder, cause) in [
        (TestBroker::builder().set("num.partition", 3), "did you mean num.partitions?"),
        (TestBroker::builder().set("num.partitions", "many"), "many"),
        (TestBroker::builder().topic("no spaces", 1), "no spaces"),
    ] {
        let error = builder.start().unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn a_file_is_applied_or_the_start_fails() {
    let other = TestBroker::start().unwrap();
    let file = other.data_dir().join("kafka.yaml");
    std::fs::write(&file, "topics: {orders: {partitions: 2}}").unwrap();
    let started =
        TestBroker::builder().set("ottla.apply.file", file.display()).topic("orders", 1).start();
    let error = started.unwrap_err().to_string();
    assert!(
        error.contains(if cfg!(feature = "apply") { "exists" } else { "the feature `apply`" }),
        "{error}"
    );
}
