//! Refuses a copy of a running voter. The two would vote and acknowledge records under one id, and a majority that counts
//! both is none. The original is the process at the address that the quorum knows for this id. So a voter asks there at
//! its start, in a tagged field of Fetch that Kafka ignores, and sends nothing else before (ADR 28).

use std::sync::Arc;
use std::time::Duration;

use ottla_env::Env;
use ottla_protocol::messages::{FetchRequest, FetchResponse};
use ottla_protocol::{RawTaggedField, Str};
use tokio::sync::watch;

use super::RaftDriver;
use super::outgoing::NO_EXTRA_TIME;

/// Empty in a request. The answer has the node id and the random number of the process.
const TAG: u32 = 10_004;
/// Time limit for the answer. A node may be unable to reach its own address.
const ANSWER_MAX: Duration = Duration::from_millis(500);

/// The state of the question.
pub(super) struct TwinCheck {
    /// The address to ask. `None` once that is done, or if there is no need.
    address: watch::Sender<Option<String>>,
    /// Tells this process from others with its node id.
    process: u64,
}

impl TwinCheck {
    pub(super) fn new(address: Option<String>, process: u64) -> Self {
        Self { address: watch::Sender::new(address), process }
    }

    /// Waits until the question is answered, or has timed out.
    pub(super) async fn passed(&self) {
        // It cannot fail: `self` owns the sender.
        let _ = self.address.subscribe().wait_for(Option::is_none).await;
    }
}

/// Asks the question. The controller listeners must accept connections, because the answer mostly comes from them.
pub(super) async fn run<E: Env>(driver: Arc<RaftDriver<E>>) {
    let Some(address) = driver.twin.address.borrow().clone() else { return };
    let answer = driver.env.timeout(ANSWER_MAX, driver.ask_process(&address)).await;
    let node_id = driver.node.node_id;
    let is_twin = |field: &RawTaggedField| {
        field.tag == TAG
            && field.data.starts_with(&node_id.to_be_bytes())
            && *field != driver.own_process()
    };
    if answer.ok().flatten().is_some_and(|fields| fields.iter().any(is_twin)) {
        let why = format!(
            "another live controller has node.id {node_id}, at {address}. If this node's data is a copy of that \
             one's, do not start it in the same cluster. A new node needs another node.id and an empty data directory"
        );
        return driver.end_for(&mut driver.core.lock(), &why);
    }
    driver.twin.address.send_replace(None);
}

impl<E: Env> RaftDriver<E> {
    /// The answer, if `request` is the question.
    pub(super) fn twin_answer(&self, request: &FetchRequest) -> Option<FetchResponse> {
        request.unknown_tagged_fields.iter().any(|field| field.tag == TAG).then(|| FetchResponse {
            unknown_tagged_fields: vec![self.own_process()],
            ..FetchResponse::default()
        })
    }

    fn own_process(&self) -> RawTaggedField {
        let data =
            [&self.node.node_id.to_be_bytes()[..], &self.twin.process.to_be_bytes()].concat();
        RawTaggedField { tag: TAG, data: data.into() }
    }

    /// The tagged fields of the answer at `address`.
    async fn ask_process(&self, address: &str) -> Option<Vec<RawTaggedField>> {
        let request = FetchRequest {
            cluster_id: Some(Str::copy_from(&self.node.cluster_id)),
            unknown_tagged_fields: vec![RawTaggedField { tag: TAG, data: Default::default() }],
            ..FetchRequest::default()
        };
        let connection = self.links.take(&self.env, address).await.ok()?;
        Some(connection.call(&request, NO_EXTRA_TIME).await.ok()?.unknown_tagged_fields)
    }
}
