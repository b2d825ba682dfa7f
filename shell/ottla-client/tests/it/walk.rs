//! Tests the walk over a partition against a scripted broker, because only Apache Kafka gives these answers.

use std::cell::Cell;
use std::net::SocketAddr;

use bytes::Bytes;
use futures_util::future::join_all;
use ottla_client::copying::walk::first_record;
use ottla_client::{Client, ClientOptions, Error, TopicPartition};
use ottla_env::sim::Sim;
use ottla_env::{Env, Listener};
use ottla_protocol::encode_to_bytes;
use ottla_protocol::messages::api_versions_response::ApiVersion;
use ottla_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use ottla_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use ottla_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use ottla_protocol::messages::{
    ApiVersionsResponse, FetchResponse, ListOffsetsResponse, MetadataResponse,
};
use ottla_protocol::records::{BatchBuilder, BatchOptions};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

#[test]
fn an_empty_answer_ends_a_walk_only_if_it_is_from_the_local_log() {
    assert_eq!(walk(1, 3), Ok(Some(0)));
    assert!(matches!(walk(1, u32::MAX), Err(Error::Timeout { .. })));
    assert_eq!(walk(0, u32::MAX), Ok(None));
}

fn walk(local_log_start_offset: i64, empty_answers: u32) -> Result<Option<i64>, Error> {
    let sim = Sim::new(1);
    let env = sim.node("broker");
    let address = SocketAddr::new(env.ip(), 9092);
    let broker =
        ScriptedBroker { address, local_log_start_offset, empty_answers: Cell::new(empty_answers) };
    sim.block_on(async {
        let listener = env.listen(address).await.unwrap();
        let listener = tokio::sync::Mutex::new(listener);
        let connections = (0..8).map(async |_| {
            let (mut stream, _) = listener.lock().await.accept().await.unwrap();
            while let Ok(length) = stream.read_u32().await {
                let mut request = vec![0; length as usize];
                stream.read_exact(&mut request).await.unwrap();
                let header_tags: &[u8] = if request[1] == API_VERSIONS { &[] } else { &[0] };
                let response =
                    [&request[4..8], header_tags, &broker.answer(request[1], request[3].into())]
                        .concat();
                stream.write_u32(response.len() as u32).await.unwrap();
                stream.write_all(&response).await.unwrap();
            }
        });
        let client = Client::new(sim.node("client"), ClientOptions::new(&address.to_string()));
        let partition = TopicPartition::new("t", 0);
        tokio::select! {
            biased;
            found = first_record(&client, &partition, 0..1) => found,
            _ = join_all(connections) => panic!("the client has closed all connections"),
        }
    })
}

/// The leader of one partition that ends at offset 1.
struct ScriptedBroker {
    address: SocketAddr,
    local_log_start_offset: i64,
    empty_answers: Cell<u32>,
}

impl ScriptedBroker {
    fn answer(&self, key: u8, version: i16) -> Bytes {
        match key {
            API_VERSIONS => {
                let api_keys = [(FETCH, 12), (LIST_OFFSETS, 8), (METADATA, 12)]
                    .map(|(key, max_version)| ApiVersion {
                        api_key: key.into(),
                        max_version,
                        ..Default::default()
                    })
                    .into();
                encode_to_bytes(&ApiVersionsResponse { api_keys, ..Default::default() }, version)
            }
            METADATA => {
                let brokers = vec![MetadataResponseBroker {
                    host: self.address.ip().to_string().into(),
                    port: self.address.port().into(),
                    ..Default::default()
                }];
                let topics = vec![MetadataResponseTopic {
                    name: Some("t".into()),
                    partitions: vec![MetadataResponsePartition::default()],
                    ..Default::default()
                }];
                encode_to_bytes(
                    &MetadataResponse { brokers, topics, ..Default::default() },
                    version,
                )
            }
            LIST_OFFSETS => {
                let partitions = vec![ListOffsetsPartitionResponse {
                    offset: self.local_log_start_offset,
                    ..Default::default()
                }];
                let topics = vec![ListOffsetsTopicResponse {
                    name: "t".into(),
                    partitions,
                    ..Default::default()
                }];
                encode_to_bytes(&ListOffsetsResponse { topics, ..Default::default() }, version)
            }
            _ => {
                let mut batch = BatchBuilder::new(BatchOptions::default());
                batch.push(0, None, Some(b"value"), &[]);
                let is_empty =
                    self.empty_answers.replace(self.empty_answers.get().saturating_sub(1)) > 0;
                let records = Some(if is_empty { Bytes::new() } else { batch.build() });
                let partitions = vec![PartitionData {
                    high_watermark: 1,
                    last_stable_offset: 1,
                    records,
                    ..Default::default()
                }];
                let responses = vec![FetchableTopicResponse {
                    topic: "t".into(),
                    partitions,
                    ..Default::default()
                }];
                encode_to_bytes(&FetchResponse { responses, ..Default::default() }, version)
            }
        }
        .unwrap()
    }
}

const FETCH: u8 = 1;
const LIST_OFFSETS: u8 = 2;
const METADATA: u8 = 3;
const API_VERSIONS: u8 = 18;
