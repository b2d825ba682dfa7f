//! Tests of invalid requests. The node closes the connection or returns Kafka's error, and continues to serve other clients.

use bytes::Bytes;
use ottla_env::Env;
use ottla_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, MetadataRequest, SaslHandshakeRequest,
};
use ottla_protocol::{ApiKey, Decoder, ErrorCode, Message, Str};

use crate::world::{Client, Node, Place, framed};

fn api_versions() -> ApiVersionsRequest {
    ApiVersionsRequest {
        client_software_name: Str::from_static("it"),
        client_software_version: Str::from_static("1.0"),
        ..ApiVersionsRequest::default()
    }
}

/// Checks that the node answers a valid request.
async fn assert_alive<E: Env>(node: &Node<E>) {
    let response = node.connect().await.call(4, &api_versions()).await;
    assert_eq!(response.error_code, 0);
    assert!(response.api_keys.iter().any(|api| api.api_key == ApiKey::Fetch.code()));
}

/// Sends `bytes` on a new connection and expects it to be closed.
async fn assert_closes<E: Env>(node: &Node<E>, bytes: &[u8]) {
    let mut client = node.connect().await;
    client.send(bytes).await;
    assert!(client.is_closed().await, "{bytes:02x?}");
    assert_alive(node).await;
}

fn header(key: i16, version: i16) -> Vec<u8> {
    let mut bytes = key.to_be_bytes().to_vec();
    bytes.extend_from_slice(&version.to_be_bytes());
    bytes.extend_from_slice(&7_i32.to_be_bytes());
    bytes.extend_from_slice(&(-1_i16).to_be_bytes());
    bytes
}

async fn invalid_frames<E: Env>(place: Place<E>) {
    let node = place.start(&[]).await;
    for length in [i32::MAX, 104_857_601, -1, i32::MIN] {
        let mut bytes = length.to_be_bytes().to_vec();
        bytes.extend_from_slice(b"hello");
        assert_closes(&node, &bytes).await;
    }
    assert_closes(&node, &framed(b"")).await;
    let mut browser = node.connect().await;
    browser.send(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n").await;
    let answer = browser.rest().await;
    assert!(b"HTTP/1.1 400 ".starts_with(&answer[..answer.len().min(13)]), "{answer:?}");
    assert_alive(&node).await;
    // The first bytes of a TLS client.
    assert_closes(&node, &[0x16, 0x03, 0x01, 0x02, 0x00, 0x01, 0x00, 0x01, 0xfc, 0x03]).await;
    node.broker.shutdown().await;
}

#[test]
fn invalid_frames_close_the_connection() {
    everywhere!(invalid_frames);
}

async fn random_bytes<E: Env>(place: Place<E>) {
    let node = place.start(&[]).await;
    for round in 0..40_usize {
        let mut bytes = vec![0; 20 + round * 7];
        place.env.fill_random(&mut bytes);
        // One in 65,536 random frames is an ApiVersions request, which the node answers in any version (KIP-511).
        if bytes[..2] == ApiKey::ApiVersions.code().to_be_bytes() {
            bytes[0] = !bytes[0];
        }
        // Send the bytes again with a valid length field, so that the node decodes the header and the body.
        assert_closes(&node, &framed(&bytes)).await;
        let key = i16::from_be_bytes([0, bytes[0] % 96]);
        let mut known = header(key, i16::from(bytes[1] % 12));
        known.extend_from_slice(&bytes);
        let mut client = node.connect().await;
        client.send(&framed(&known)).await;
        drop(client);
    }
    assert_alive(&node).await;
    node.broker.shutdown().await;
}

#[test]
fn random_bytes_do_not_affect_other_clients() {
    everywhere!(random_bytes);
}

async fn half_a_frame<E: Env>(place: Place<E>) {
    // The idle timeout must be long enough for the second client, in `assert_alive`, to send its request.
    let node = place.start(&[("connections.max.idle.ms", "5000")]).await;
    let mut client = node.connect().await;
    client.send(&1000_i32.to_be_bytes()).await;
    client.send(&header(18, 0)).await;
    assert_alive(&node).await;
    assert!(client.is_closed().await, "an idle connection is closed");
    node.broker.shutdown().await;
}

#[test]
fn a_partial_request_does_not_keep_an_idle_connection_open() {
    everywhere!(half_a_frame);
}

async fn unknown_requests<E: Env>(place: Place<E>) {
    let node = place.start(&[]).await;
    for (key, version) in [(999, 0), (-1, 0), (4, 1), (0, 99), (0, -1), (1, 3), (3, 99)] {
        assert_closes(&node, &framed(&header(key, version))).await;
    }
    // A valid header without a body.
    assert_closes(&node, &framed(&header(3, 1))).await;
    // An array whose length is larger than the request.
    let mut oversized = header(3, 1);
    oversized.extend_from_slice(&i32::MAX.to_be_bytes());
    assert_closes(&node, &framed(&oversized)).await;
    node.broker.shutdown().await;
}

/// Metadata v13 for all topics from librdkafka 2.16: it encodes a zero with 4 bytes instead of 1.
async fn trailing_bytes<E: Env>(place: Place<E>) {
    let node = place.start(&[]).await;
    let mut client = node.connect().await;
    client.send(&framed(&[&header(3, 13)[..], &[0], &[0, 0, 0, 0, 1, 0, 0]].concat())).await;
    assert!(client.frame().await.is_some(), "Kafka answers such a request too");
    node.broker.shutdown().await;
}

#[test]
fn trailing_bytes_are_ignored() {
    everywhere!(trailing_bytes);
}

#[test]
fn unknown_requests_close_the_connection() {
    everywhere!(unknown_requests);
}

/// Receives a response and decodes its body in `version`.
async fn body<E: Env>(client: &mut Client<E>, version: i16) -> ApiVersionsResponse {
    let frame: Bytes = client.frame().await.unwrap();
    let mut decoder = Decoder::new(frame.slice(4..));
    let response = ApiVersionsResponse::decode(&mut decoder, version).unwrap();
    decoder.finish().unwrap();
    response
}

async fn newer_api_versions<E: Env>(place: Place<E>) {
    let node = place.start(&[]).await;
    let mut client = node.connect().await;
    let mut newer = header(18, 99);
    newer.push(0); // no tagged fields
    newer.extend_from_slice(b"unknown");
    client.send(&framed(&newer)).await;
    let response = body(&mut client, 0).await;
    assert_eq!(response.error_code, ErrorCode::UnsupportedVersion.code());
    let ranges: Vec<_> = response
        .api_keys
        .iter()
        .map(|api| (api.api_key, api.min_version, api.max_version))
        .collect();
    assert_eq!(ranges, [(18, 0, 5)]);
    // The client continues on the same connection with a supported version.
    assert_eq!(client.call(0, &ApiVersionsRequest::default()).await.error_code, 0);
    let nameless =
        ApiVersionsRequest { client_software_name: Str::from_static("a b"), ..api_versions() };
    let refused = client.call(3, &nameless).await;
    assert_eq!(refused.error_code, ErrorCode::InvalidRequest.code());
    let half = ApiVersionsRequest { node_id: 999, cluster_id: None, ..api_versions() };
    let refused = client.call(5, &half).await;
    assert_eq!(refused.error_code, ErrorCode::InvalidRequest.code());
    let elsewhere = Some(Str::from_static("elsewhere"));
    let misled = ApiVersionsRequest { node_id: 999, cluster_id: elsewhere, ..api_versions() };
    let refused = client.call(5, &misled).await;
    assert_eq!(refused.error_code, ErrorCode::RebootstrapRequired.code());
    let sasl = SaslHandshakeRequest { mechanism: Str::from_static("PLAIN") };
    let refused = client.call(1, &sasl).await;
    assert_eq!(refused.error_code, ErrorCode::IllegalSaslState.code());
    node.broker.shutdown().await;
}

#[test]
fn api_versions_are_negotiated() {
    everywhere!(newer_api_versions);
}

async fn pipelined<E: Env>(place: Place<E>) {
    let node = place.start(&[]).await;
    let mut client = node.connect().await;
    let mut posted = Vec::new();
    for _ in 0..50 {
        posted.push(client.post(4, &api_versions()).await);
    }
    for correlation_id in posted {
        client.answer::<ApiVersionsRequest>(4, correlation_id).await;
    }
    let all = MetadataRequest { topics: None, ..MetadataRequest::default() };
    let metadata = client.call(12, &all).await;
    assert_eq!(metadata.brokers.len(), 1);
    node.broker.shutdown().await;
}

#[test]
fn answers_come_in_the_order_of_requests() {
    everywhere!(pipelined);
}
