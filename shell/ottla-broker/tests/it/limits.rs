//! Tests the limits on connections, memory and idle time.

use std::time::Duration;

use ottla_env::Env;
use ottla_env::os::OsEnv;
use ottla_protocol::messages::ApiVersionsRequest;

use crate::world::{Place, on_os};

async fn per_address<E: Env>(place: Place<E>) {
    let node = place.start(&[("max.connections.per.ip", "2")]).await;
    let mut first = node.connect().await;
    let mut second = node.connect().await;
    let any = ApiVersionsRequest::default();
    first.call(0, &any).await;
    second.call(0, &any).await;
    let mut third = node.connect().await;
    assert!(third.is_closed().await, "the third connection exceeds the limit");
    drop(first);
    // The node notices the end of the first connection a moment later.
    let mut free = false;
    for _ in 0..100 {
        let mut next = node.connect().await;
        next.post(0, &any).await;
        if !next.is_closed().await {
            free = true;
            break;
        }
        place.env.sleep(Duration::from_millis(20)).await;
    }
    assert!(free);
    node.broker.shutdown().await;
}

#[test]
fn an_address_has_a_limit() {
    everywhere!(per_address);
}

async fn idle<E: Env>(place: Place<E>) {
    let node = place.start(&[("connections.max.idle.ms", "5000")]).await;
    let mut client = node.connect().await;
    // Take the time before the request, because the node's idle time begins before the client has read the response.
    let started = place.env.now();
    client.call(0, &ApiVersionsRequest::default()).await;
    assert!(client.is_closed().await);
    assert!(place.env.now().since(started) >= Duration::from_millis(4900));
    node.broker.shutdown().await;
}

#[test]
fn an_idle_connection_is_closed() {
    everywhere!(idle);
}

/// Resident memory of this process.
fn resident_bytes() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find(|line| line.starts_with("VmRSS:")).unwrap();
    let kib: usize = line.split_whitespace().nth(1).unwrap().parse().unwrap();
    kib * 1024
}

/// Goal: a length field allocates no memory. Method: up to 10,000 connections each send the length of a 100 MB request
/// and 100 bytes of it. The clients run in the same process, so the limit of the test includes their memory.
async fn large_lengths(place: Place<OsEnv>) {
    let open_files = usize::try_from(ottla_env::os::raise_file_limit().unwrap()).unwrap();
    let connections = (open_files.saturating_sub(500) / 2).min(10_000);
    let node = place.start(&[]).await;
    let before = resident_bytes();
    let mut clients = Vec::new();
    for _ in 0..connections {
        let mut client = node.connect().await;
        client.send(&104_857_600_i32.to_be_bytes()).await;
        client.send(&[0; 100]).await;
        clients.push(client);
    }
    let mut healthy = node.connect().await;
    healthy.call(0, &ApiVersionsRequest::default()).await;
    let grown = resident_bytes().saturating_sub(before);
    assert!(grown < connections * 24 * 1024, "{grown} bytes for {connections} connections");
    drop(clients);
    node.broker.shutdown().await;
}

#[test]
fn length_fields_allocate_no_memory() {
    on_os(large_lengths);
}

/// Goal: partial requests that use up the memory budget do not block other clients. Method: with a small budget, 40 connections
/// send parts of requests and then nothing. Another client must get a response.
async fn partial_requests<E: Env>(place: Place<E>) {
    let node = place.start(&[("ottla.memory.budget", "8388608")]).await;
    let mut clients = Vec::new();
    for _ in 0..40 {
        let mut client = node.connect().await;
        client.send(&104_857_600_i32.to_be_bytes()).await;
        client.send(&vec![0; 60_000]).await;
        clients.push(client);
    }
    let mut healthy = node.connect().await;
    healthy.call(0, &ApiVersionsRequest::default()).await;
    drop(clients);
    node.broker.shutdown().await;
}

#[test]
fn partial_requests_do_not_block_other_clients() {
    everywhere!(partial_requests);
}
