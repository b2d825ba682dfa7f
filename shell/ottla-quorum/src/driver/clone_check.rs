//! Checks at startup that this voter is not a clone of a running one: asks which process answers at the voter's address, and stops
//! the node if it is another process with the same node id. [`ottla_raft::clone_check`] decides.

use std::sync::Arc;
use std::time::Duration;

use ottla_env::Env;
use ottla_protocol::Str;
use ottla_protocol::messages::{FetchRequest, FetchResponse};
use ottla_protocol::private_fields::NodeProcess;
use ottla_raft::clone_check;
use tokio::sync::watch;

use super::RaftDriver;
use super::outgoing::NO_EXTRA_TIME;

/// The time limit for the first response. It is short, because a node may be unable to reach its own address. A process that has
/// answered gets the usual time for the login and the question, or a clone would pass the check only because its login is slow.
const CONNECT_MAX: Duration = Duration::from_millis(500);

/// The state of the check for a cloned voter.
pub(super) struct CloneCheck {
    /// The address to ask. `None` once the check has passed, or if none is needed.
    address: watch::Sender<Option<String>>,
    /// Distinguishes this process from others with its node id.
    own: NodeProcess,
}

impl CloneCheck {
    pub(super) fn new(address: Option<String>, own: NodeProcess) -> Self {
        Self { address: watch::Sender::new(address), own }
    }

    /// Waits until the check has passed or timed out.
    pub(super) async fn passed(&self) {
        // It cannot fail: `self` owns the sender.
        let _ = self.address.subscribe().wait_for(Option::is_none).await;
    }
}

/// Runs the check. This node's controller listeners must already accept connections, because normally it reaches itself.
pub(super) async fn run<E: Env>(driver: Arc<RaftDriver<E>>) {
    let Some(address) = driver.clone_check.address.borrow().clone() else { return };
    let answer = driver.ask_process(&address).await;
    if let Some(why) = clone_check::refusal(driver.clone_check.own, answer, &address) {
        return driver.end_for(&mut driver.core.lock(), &why);
    }
    driver.clone_check.address.send_replace(None);
}

impl<E: Env> RaftDriver<E> {
    /// The response that identifies this process, if `request` asks for that.
    pub(super) fn clone_check_answer(&self, request: &FetchRequest) -> Option<FetchResponse> {
        NodeProcess::is_asked(&request.unknown_tagged_fields).then(|| FetchResponse {
            unknown_tagged_fields: vec![self.clone_check.own.field()],
            ..FetchResponse::default()
        })
    }

    /// The process that answers at `address`.
    async fn ask_process(&self, address: &str) -> Option<NodeProcess> {
        let request = FetchRequest {
            cluster_id: Some(Str::copy_from(self.data_dir.cluster_id())),
            unknown_tagged_fields: vec![NodeProcess::question()],
            ..FetchRequest::default()
        };
        let connection = self.links.open(&self.env, address, CONNECT_MAX).await.ok()?;
        NodeProcess::among(
            &connection.call(&request, NO_EXTRA_TIME).await.ok()?.unknown_tagged_fields,
        )
    }
}
