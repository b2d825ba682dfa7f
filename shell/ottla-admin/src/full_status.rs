//! Gets the state of all nodes, for commands that place replicas.

use std::time::Duration;

use ottla_client::admin::{ClusterStatus, NodeContact, NodeStatus};
use ottla_client::{Admin, Error};
use ottla_env::Env;
use ottla_env::os::OsEnv;

/// The time limit for all nodes to respond. It is longer than the usual broker session timeout, so the controller has fenced a
/// silent broker by then.
const TIME_LIMIT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(100);

/// A single status query omits a node that answers a second late. A plan without that node would move data needlessly, so this
/// repeats the query. `admin` must already have connected.
pub async fn full_status(admin: &Admin<OsEnv>) -> Result<ClusterStatus, Error> {
    let env = admin.client().env();
    let deadline = env.now() + TIME_LIMIT;
    loop {
        let status = admin.cluster_status().await;
        let may_be_late = match &status {
            Ok(status) => status.nodes.iter().any(is_late),
            Err(error) => matches!(error, Error::Connect { .. }),
        };
        if !may_be_late || env.now() >= deadline {
            return status;
        }
        env.sleep(PAUSE).await;
    }
}

fn is_late(node: &NodeStatus) -> bool {
    node.broker.as_ref().is_some_and(|one| one.is_unfenced && one.contact == NodeContact::Silent)
}
