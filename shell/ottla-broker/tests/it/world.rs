//! The basic fixture: starts a single node and a simple client, on the operating system or in simulation.

use std::future::Future;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use ottla_broker::{Broker, StartError};
use ottla_config::{Layers, Setting};
use ottla_env::os::{OsEnv, run};
use ottla_env::sim::{Sim, SimEnv};
use ottla_env::{Disk, Env};
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::produce_response::PartitionProduceResponse;
use ottla_protocol::messages::{
    CreateTopicsRequest, ProduceRequest, RequestHeader, ResponseHeader,
};
use ottla_protocol::records::{BatchBuilder, BatchOptions};
use ottla_protocol::{Decoder, Encoder, Message, Request, Str};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Limit for a single response. Tests fail if a node takes longer.
pub(crate) const TIME_LIMIT: Duration = Duration::from_secs(30);

/// Environment, IP address and data directory of a node.
#[derive(Clone)]
pub(crate) struct Place<E: Env> {
    pub(crate) env: E,
    pub(crate) ip: IpAddr,
    pub(crate) folder: PathBuf,
}

/// Runs a scenario twice: on the operating system and in simulation.
macro_rules! everywhere {
    ($scenario:path) => {{
        crate::world::on_os(|place| $scenario(place));
        crate::world::on_sim(|place| $scenario(place));
    }};
}

/// Runs a scenario on the operating system, with the loopback address and a new folder.
pub(crate) fn on_os<F: Future<Output = ()>>(scenario: impl FnOnce(Place<OsEnv>) -> F) {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    let number = COUNT.fetch_add(1, Ordering::Relaxed);
    let folder =
        std::env::temp_dir().join(format!("ottla-broker-it-{}-{number}", std::process::id()));
    let kept = folder.clone();
    let ip = IpAddr::V4(Ipv4Addr::LOCALHOST);
    run(Some(2), async move |env| {
        scenario(Place { env: env.clone(), ip, folder }).await;
        let _ = env.disk().remove_dir_all(&kept);
    })
    .unwrap();
}

/// Runs a scenario in simulation.
pub(crate) fn on_sim<F: Future<Output = ()>>(scenario: impl FnOnce(Place<SimEnv>) -> F) {
    let sim = Sim::new(7);
    let env = sim.node("node");
    let place = Place { ip: env.ip(), env, folder: Path::new("/data").to_path_buf() };
    sim.block_on(scenario(place));
}

impl<E: Env> Place<E> {
    /// Starts a node with the given settings, a free port and this place's data directory.
    pub(crate) async fn try_start(&self, settings: &[(&str, &str)]) -> Result<Node<E>, StartError> {
        let defaults = [
            ("listeners".to_owned(), format!("PLAINTEXT://{}:0", self.ip)),
            ("log.dirs".to_owned(), self.folder.display().to_string()),
        ];
        let defaults = defaults.into_iter().map(|(key, value)| Setting::flag(key, value));
        let own = settings.iter().map(|(key, value)| Setting::flag(*key, *value));
        let broker = Broker::start(self.env.clone(), Layers::new(defaults.chain(own))).await?;
        let address = broker.local_addrs()[0].1;
        Ok(Node { env: self.env.clone(), broker, address })
    }

    pub(crate) async fn start(&self, settings: &[(&str, &str)]) -> Node<E> {
        self.try_start(settings).await.unwrap_or_else(|error| panic!("{error}"))
    }
}

/// A running broker.
pub(crate) struct Node<E: Env> {
    pub(crate) env: E,
    pub(crate) broker: Broker<E>,
    pub(crate) address: SocketAddr,
}

impl<E: Env> Node<E> {
    pub(crate) async fn connect(&self) -> Client<E> {
        Client::open(&self.env, self.address).await
    }

    /// The value of a series of the node's metrics.
    pub(crate) async fn metric(&self, series: &str) -> f64 {
        let mut page = Vec::new();
        self.broker.monitor().node_page(Default::default(), &mut |piece| page.extend(piece)).await;
        let page = String::from_utf8(page).unwrap();
        let value = page.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
        value.unwrap().parse().unwrap()
    }

    /// Creates a topic with one partition.
    pub(crate) async fn create_topic(&self, name: &str, configs: &[(&str, &str)]) {
        let config = |(name, value): &(&str, &str)| CreatableTopicConfig {
            name: Str::copy_from(name),
            value: Some(Str::copy_from(value)),
            ..CreatableTopicConfig::default()
        };
        let topic = CreatableTopic {
            name: Str::copy_from(name),
            num_partitions: 1,
            replication_factor: 1,
            configs: configs.iter().map(config).collect(),
            ..CreatableTopic::default()
        };
        let request =
            CreateTopicsRequest { topics: vec![topic], timeout_ms: 5000, ..Default::default() };
        let response = self.connect().await.call(7, &request).await;
        let result = &response.topics[0];
        assert_eq!(result.error_code, 0, "{:?}", result.error_message);
    }
}

/// A connection to a node.
pub(crate) struct Client<E: Env> {
    env: E,
    stream: E::Stream,
    correlation_id: i32,
}

impl<E: Env> Client<E> {
    pub(crate) async fn open(env: &E, address: SocketAddr) -> Client<E> {
        Self::try_open(env, address).await.unwrap()
    }

    pub(crate) async fn try_open(env: &E, address: SocketAddr) -> std::io::Result<Self> {
        let stream = env.connect(address).await?;
        Ok(Client { env: env.clone(), stream, correlation_id: 0 })
    }

    pub(crate) async fn send(&mut self, bytes: &[u8]) {
        // Fails if the node has closed the connection. The test then notices that when it reads the response.
        let _ = self.stream.write_all(bytes).await;
    }

    /// Sends a request without waiting for the response.
    pub(crate) async fn post<R: Request>(&mut self, version: i16, request: &R) -> i32 {
        self.correlation_id += 1;
        self.send(&request_frame(version, self.correlation_id, request)).await;
        self.correlation_id
    }

    /// Receives the next response, which must have this correlation id.
    pub(crate) async fn answer<R: Request>(
        &mut self,
        version: i16,
        correlation_id: i32,
    ) -> R::Response {
        let frame = self.frame().await.expect("the node answers");
        let mut decoder = Decoder::new(frame);
        let header_version = R::KEY.response_header_version(version);
        let header = ResponseHeader::decode(&mut decoder, header_version).unwrap();
        assert_eq!(header.correlation_id, correlation_id);
        let response = R::Response::decode(&mut decoder, version).unwrap();
        decoder.finish().unwrap();
        response
    }

    /// Like `answer`, but returns `None` if the node closes the connection.
    pub(crate) async fn try_answer<R: Request>(
        &mut self,
        version: i16,
        correlation_id: i32,
    ) -> Option<R::Response> {
        let frame = self.frame().await?;
        let mut decoder = Decoder::new(frame);
        let header_version = R::KEY.response_header_version(version);
        let header = ResponseHeader::decode(&mut decoder, header_version).unwrap();
        assert_eq!(header.correlation_id, correlation_id);
        Some(R::Response::decode(&mut decoder, version).unwrap())
    }

    pub(crate) async fn call<R: Request>(&mut self, version: i16, request: &R) -> R::Response {
        let correlation_id = self.post(version, request).await;
        self.answer::<R>(version, correlation_id).await
    }

    /// Sends a request and receives its response. Returns `None` if the node closes the connection.
    pub(crate) async fn try_call<R: Request>(
        &mut self,
        version: i16,
        request: &R,
    ) -> Option<R::Response> {
        let _correlation_id = self.post(version, request).await;
        let mut decoder = Decoder::new(self.frame().await?);
        let header_version = R::KEY.response_header_version(version);
        ResponseHeader::decode(&mut decoder, header_version).ok()?;
        R::Response::decode(&mut decoder, version).ok()
    }

    /// Receives the next response without its length field. `None` if the node has closed the connection.
    pub(crate) async fn frame(&mut self) -> Option<Bytes> {
        let stream = &mut self.stream;
        let frame = async {
            let length = stream.read_i32().await.ok()?;
            let mut frame = BytesMut::zeroed(usize::try_from(length).unwrap());
            stream.read_exact(&mut frame).await.ok()?;
            Some(frame.freeze())
        };
        self.env.timeout(TIME_LIMIT, frame).await.expect("the node answers or closes in time")
    }

    /// Receives all bytes until the node closes the connection.
    pub(crate) async fn rest(&mut self) -> Vec<u8> {
        let mut rest = Vec::new();
        let read = self.env.timeout(TIME_LIMIT, self.stream.read_to_end(&mut rest)).await;
        // A reset also ends the connection.
        let _ended = read.expect("the node closes the connection");
        rest
    }

    pub(crate) async fn is_closed(&mut self) -> bool {
        self.frame().await.is_none()
    }

    /// Produces to partition 0 of a topic with acks=-1.
    pub(crate) async fn produce(
        &mut self,
        version: i16,
        topic: &str,
        records: Bytes,
    ) -> PartitionProduceResponse {
        let response = self.call(version, &produce_request(topic, records)).await;
        response.responses[0].partition_responses[0].clone()
    }
}

/// A Produce request with acks=-1 for partition 0 of a topic.
pub(crate) fn produce_request(topic: &str, records: Bytes) -> ProduceRequest {
    let partition = PartitionProduceData { index: 0, records: Some(records), ..Default::default() };
    let topic = TopicProduceData {
        name: Str::copy_from(topic),
        partition_data: vec![partition],
        ..TopicProduceData::default()
    };
    ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: 5000,
        topic_data: vec![topic],
        ..ProduceRequest::default()
    }
}

/// A batch with one record for each value.
pub(crate) fn batch(options: BatchOptions, values: &[&str]) -> Bytes {
    let mut builder = BatchBuilder::new(options);
    for (at, value) in values.iter().enumerate() {
        builder.push(1_700_000_000_000 + at as i64, None, Some(value.as_bytes()), &[]);
    }
    builder.build()
}

/// A request with its header and its length field.
pub(crate) fn request_frame<R: Request>(version: i16, correlation_id: i32, request: &R) -> Vec<u8> {
    let header = RequestHeader {
        request_api_key: R::KEY.code(),
        request_api_version: version,
        correlation_id,
        client_id: Some(Str::from_static("it")),
        ..RequestHeader::default()
    };
    let mut encoder = Encoder::new();
    header.encode(&mut encoder, R::KEY.request_header_version(version)).unwrap();
    request.encode(&mut encoder, version).unwrap();
    framed(&encoder.into_bytes())
}

pub(crate) fn framed(body: &[u8]) -> Vec<u8> {
    let mut frame = i32::try_from(body.len()).unwrap().to_be_bytes().to_vec();
    frame.extend_from_slice(body);
    frame
}
