//! Sends requests to the real broker: over one connection on a simulated network, one at a time.

use std::net::SocketAddr;
use std::time::Duration;

use ottla_config::{Layers, Setting};
use ottla_env::Env;
use ottla_env::sim::{Sim, SimEnv};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::{
    FetchRequest, FindCoordinatorRequest, MetadataRequest, OffsetCommitRequest, ProduceRequest,
    RequestHeader,
};
use ottla_protocol::records::{BatchBuilder, BatchOptions};
use ottla_protocol::{Encoder, Message, Request, Str};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The newest version that identifies topics by name.
pub(crate) const PRODUCE_VERSION: i16 = 12;
const FETCH_VERSION: i16 = 12;
const METADATA_VERSION: i16 = 12;
/// The newest version whose response ends with an error code.
const COMMIT_VERSION: i16 = 7;
const BROKER: &str = "broker";
/// The simulated time in which the broker creates and loads the topic of the offsets.
const COORDINATOR_LOAD: Duration = Duration::from_secs(2);
const TOPIC: &str = "t";
const SEED: u64 = 1;
const PORT: u16 = 9092;
/// The number of requests that are sent before the counted ones, because the first requests grow tables and allocate buffers.
const WARM_UP: u32 = 20;

/// Each request appends one batch of 1 KiB durably.
pub(crate) fn produce_1k(count: u32) {
    again(1, count, &frame(&produce_request(1, 1_000), PRODUCE_VERSION), None);
}

/// Like `produce_1k`, on a node that serves metrics and therefore times a sample of its requests.
pub(crate) fn produce_1k_timed(count: u32) {
    let request = frame(&produce_request(1, 1_000), PRODUCE_VERSION);
    again_with(&[("ottla.http.listen", "127.0.0.1:9404")], 1, count, &request, None);
}

/// Like `produce_1k`, on a node that checks ACLs.
pub(crate) fn produce_1k_checked(count: u32) {
    let settings = [
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
    ];
    again_with(&settings, 1, count, &frame(&produce_request(1, 1_000), PRODUCE_VERSION), None);
}

/// Each request durably appends 1 KiB to each of a hundred partitions.
pub(crate) fn produce_100x1k(count: u32) {
    again(100, count, &frame(&produce_request(100, 1_000), PRODUCE_VERSION), None);
}

/// Each request durably appends one batch of 600 records of 100 bytes.
pub(crate) fn produce_64k(count: u32) {
    let request = produce_records(1, 600, 100);
    again(1, count, &frame(&request, PRODUCE_VERSION), None);
}

/// Each request reads 64 KiB from the tail of a partition.
pub(crate) fn fetch_64k(count: u32) {
    let before = frame(&produce_request(1, 64_000), PRODUCE_VERSION);
    let partition = FetchPartition {
        partition: 0,
        fetch_offset: 0,
        partition_max_bytes: 1 << 20,
        ..FetchPartition::default()
    };
    let topic = FetchTopic {
        topic: Str::copy_from(TOPIC),
        partitions: vec![partition],
        ..FetchTopic::default()
    };
    let request = FetchRequest {
        min_bytes: 1,
        max_bytes: 1 << 20,
        session_epoch: -1,
        topics: vec![topic],
        ..FetchRequest::default()
    };
    again(1, count, &frame(&request, FETCH_VERSION), Some(&before));
}

/// Each request reads the metadata of a topic with a thousand partitions.
pub(crate) fn metadata_1000(count: u32) {
    again(1_000, count, &metadata(), None);
}

/// Each request commits the offsets of ten partitions.
pub(crate) fn commit_10(count: u32) {
    let partition = |partition_index| OffsetCommitRequestPartition {
        partition_index,
        ..OffsetCommitRequestPartition::default()
    };
    let topic = OffsetCommitRequestTopic {
        name: Str::copy_from(TOPIC),
        partitions: (0..10).map(partition).collect(),
        ..OffsetCommitRequestTopic::default()
    };
    let group = Str::copy_from("g");
    let find = FindCoordinatorRequest { key: group.clone(), ..FindCoordinatorRequest::default() };
    let commit = OffsetCommitRequest {
        group_id: group,
        topics: vec![topic],
        ..OffsetCommitRequest::default()
    };
    let commit = frame(&commit, COMMIT_VERSION);
    let sim = Sim::new(SEED);
    let client = sim.node("client");
    sim.block_on(async {
        let (_node, mut stream) = connect(sim.node(BROKER), &client, layers(10, &[])).await;
        let mut answer = Vec::new();
        exchange(&mut stream, &frame(&find, 0), &mut answer).await;
        client.sleep(COORDINATOR_LOAD).await;
        for _ in 0..WARM_UP + count {
            exchange(&mut stream, &commit, &mut answer).await;
        }
        assert!(answer.ends_with(&[0, 0]), "the commit must succeed");
    });
}

/// Each run appends 1 KiB to each of ten partitions, kills the broker, and starts it again. The start takes nearly all instructions.
pub(crate) fn recover_10(count: u32) {
    let produce = frame(&produce_request(10, 1_000), PRODUCE_VERSION);
    let sim = Sim::new(SEED);
    let client = sim.node("client");
    sim.block_on(async {
        let mut broker = sim.node(BROKER);
        let mut answer = Vec::new();
        for run in 0..count {
            let (_node, mut stream) = connect(broker, &client, layers(10, &[])).await;
            exchange(&mut stream, &produce, &mut answer).await;
            // The last partition's index, error code and base offset. The offset shows that the earlier records were recovered.
            let accepted =
                [&9_i32.to_be_bytes()[..], &[0, 0], &i64::from(run).to_be_bytes()].concat();
            assert!(
                answer.windows(accepted.len()).any(|bytes| bytes == accepted),
                "run {run} must continue the log"
            );
            sim.kill(BROKER);
            broker = sim.restart(BROKER);
        }
    });
}

/// Builds a request with one batch for each partition. Each batch has one record with a value of `value_bytes`.
pub(crate) fn produce_request(partitions: i32, value_bytes: usize) -> ProduceRequest {
    produce_records(partitions, 1, value_bytes)
}

/// Like `produce_request`, with `count` records in each batch.
fn produce_records(partitions: i32, count: i64, value_bytes: usize) -> ProduceRequest {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    for index in 0..count {
        builder.push(1_000 + index, None, Some(&vec![b'v'; value_bytes]), &[]);
    }
    let records = builder.build();
    let data = |index| PartitionProduceData {
        index,
        records: Some(records.clone()),
        ..PartitionProduceData::default()
    };
    let topic = TopicProduceData {
        name: Str::copy_from(TOPIC),
        partition_data: (0..partitions).map(data).collect(),
        ..TopicProduceData::default()
    };
    ProduceRequest {
        acks: -1,
        timeout_ms: 30_000,
        topic_data: vec![topic],
        ..ProduceRequest::default()
    }
}

fn metadata() -> Vec<u8> {
    let topic = MetadataRequestTopic {
        name: Some(Str::copy_from(TOPIC)),
        ..MetadataRequestTopic::default()
    };
    let request = MetadataRequest {
        topics: Some(vec![topic]),
        allow_auto_topic_creation: true,
        ..MetadataRequest::default()
    };
    frame(&request, METADATA_VERSION)
}

/// Starts a broker, creates the topic, sends `before` once and then `frame` `count` times.
fn again(partitions: i32, count: u32, frame: &[u8], before: Option<&[u8]>) {
    again_with(&[], partitions, count, frame, before);
}

fn again_with(
    settings: &[(&str, &str)],
    partitions: i32,
    count: u32,
    frame: &[u8],
    before: Option<&[u8]>,
) {
    let sim = Sim::new(SEED);
    let client = sim.node("client");
    sim.block_on(async {
        let layers = layers(partitions, settings);
        let (_node, mut stream) = connect(sim.node(BROKER), &client, layers).await;
        let mut answer = Vec::new();
        let warm = std::iter::repeat_n(frame, WARM_UP as usize);
        let counted = std::iter::repeat_n(frame, count as usize);
        for frame in before.into_iter().chain(warm).chain(counted) {
            exchange(&mut stream, frame, &mut answer).await;
        }
        assert!(answer.len() > 20, "the answer must not be empty");
    });
}

/// Starts a broker, connects to it, and creates the topic if it is missing. The first result keeps the broker running.
async fn connect(
    broker: SimEnv,
    client: &SimEnv,
    layers: Layers,
) -> (impl Sized + use<>, <SimEnv as Env>::Stream) {
    let address = SocketAddr::new(broker.ip(), PORT);
    let is_monitored = layers.is_set("ottla.http.listen");
    let node = ottla_on_sim::start(broker, layers).await.expect("the broker starts");
    let monitor = is_monitored.then(|| node.monitor());
    let mut stream = client.connect(address).await.expect("the broker listens");
    exchange(&mut stream, &metadata(), &mut Vec::new()).await;
    ((monitor, node), stream)
}

/// With `ottla.http.listen` the broker measures times, but opens no port for them.
fn layers(partitions: i32, more: &[(&str, &str)]) -> Layers {
    let settings = [
        ("node.id", "1"),
        ("log.dirs", "/data"),
        ("listeners", &format!("PLAINTEXT://0.0.0.0:{PORT}")),
        ("num.partitions", &partitions.to_string()),
        ("log.segment.bytes", "1048576"),
    ];
    Layers::new(settings.iter().chain(more).map(|(key, value)| Setting::flag(*key, *value)))
}

async fn exchange(stream: &mut <SimEnv as Env>::Stream, frame: &[u8], answer: &mut Vec<u8>) {
    stream.write_all(frame).await.expect("the request can be sent");
    let mut length = [0; 4];
    stream.read_exact(&mut length).await.expect("an answer");
    answer.resize(usize::try_from(i32::from_be_bytes(length)).expect("a length"), 0);
    stream.read_exact(answer).await.expect("a whole answer");
}

fn frame<R: Request>(request: &R, version: i16) -> Vec<u8> {
    let header = RequestHeader {
        request_api_key: R::KEY.code(),
        request_api_version: version,
        correlation_id: 1,
        client_id: Some(Str::copy_from("hot-paths")),
        ..RequestHeader::default()
    };
    let mut encoder = Encoder::new();
    let header_version = R::KEY.request_header_version(version);
    header.encode(&mut encoder, header_version).expect("a header");
    request.encode(&mut encoder, version).expect("a request");
    let body = encoder.into_bytes();
    let length = i32::try_from(body.len()).expect("a short frame");
    let mut frame = length.to_be_bytes().to_vec();
    frame.extend_from_slice(&body);
    frame
}
