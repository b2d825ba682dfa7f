//! Entry points of the fuzz targets for connections and for client metrics. The broker does not use them.

use std::future::Future;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use ottla_env::sim::SimEnv;
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, Request, decode_request};

use crate::api::context::RequestContext;
use crate::api::dispatch;
use crate::api::principal::Principal;
use crate::net::budget::Budget;
use crate::net::intake::Intake;
use crate::net::pool::BufferPool;
use crate::telemetry::{ClientReport, ClientSubscription, TelemetryClient};

/// `socket.request.max.bytes` of the connections made here.
const FRAME_MAX: usize = 1 << 20;
/// Memory budget of all connections in bytes.
const BUDGET: usize = 1 << 20;

/// Reads a client's push of all its metrics (KIP-714). Returns the metric's name and the labels' names of each series.
pub fn telemetry(payload: &[u8]) -> Option<Vec<(String, Vec<String>)>> {
    let client = TelemetryClient {
        instance_id: ottla_protocol::Uuid::ZERO,
        client_id: "fuzz",
        software: ["fuzz", "1"],
        peer: SocketAddr::from((Ipv4Addr::LOCALHOST, 1)),
        user: "ANONYMOUS",
    };
    let terms = ClientSubscription { id: 0, prefixes: ["*".to_owned()].into(), interval_ms: 1 };
    let series = ClientReport::parse(payload, &client, &terms)?.series.into_keys();
    let names = |labels: Vec<(String, String)>| labels.into_iter().map(|(name, _)| name).collect();
    Some(series.map(|(name, labels)| (name, names(labels))).collect())
}

/// Receives `bytes` in reads of at most `step` bytes and decodes all requests, until the connection would be closed.
/// Returns the number of complete requests.
///
/// # Panics
/// If the buffer has no space for a read.
pub fn connection(bytes: &[u8], step: usize, is_anonymous: bool) -> usize {
    let peer = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
    let mut context = RequestContext {
        version: 0,
        correlation_id: 0,
        client_id: None,
        traits: Default::default(),
        peer,
        local: peer,
        listener: Arc::from("PLAINTEXT"),
        is_controller: false,
        principal: Principal::anonymous(),
    };
    let mut intake = Intake::new(Arc::new(BufferPool::default()), Budget::new(BUDGET));
    intake.is_anonymous = is_anonymous;
    let mut rest = bytes;
    let mut complete = 0;
    while !rest.is_empty() {
        {
            let mut room = pin!(intake.buffer(FRAME_MAX));
            let Poll::Ready(room) = room.as_mut().poll(&mut Context::from_waker(Waker::noop()))
            else {
                return complete;
            };
            let Ok(room) = room else { return complete };
            let free = room.capacity() - room.len();
            assert!(free > 0, "the buffer has space for a read");
            let count = free.min(step.max(1)).min(rest.len());
            room.extend_from_slice(&rest[..count]);
            rest = &rest[count..];
        }
        loop {
            let Ok(next) = intake.next_frame(FRAME_MAX) else { return complete };
            let Some(frame) = next else { break };
            let Ok(request) = dispatch::request::<SimEnv>(frame.bytes, &mut context) else {
                return complete;
            };
            if !body(request.row.key, context.version, request.body) {
                return complete;
            }
            complete += 1;
        }
        intake.release_memory();
    }
    complete
}

/// Whether the body is valid for its API and version.
fn body(key: ApiKey, version: i16, bytes: Bytes) -> bool {
    macro_rules! each {
        ($request:ident) => {
            if key == <$request as Request>::KEY {
                return decode_request::<$request>(bytes, version).is_ok();
            }
        };
    }
    ottla_protocol::for_each_request!(each);
    false
}
