//! `ottla cluster recommission`: lets a node take replicas again.

use clap::Args;
use ottla_client::Admin;
use ottla_env::os::OsEnv;

use super::{ClusterFlags, CommandResult, Failure};
use crate::exit::Exit;
use crate::output;

#[derive(Debug, Args)]
pub struct Recommission {
    /// Id of the node that takes replicas again.
    pub(super) id: i32,
    #[command(flatten)]
    pub(super) connection: ClusterFlags,
}

pub(super) async fn recommission(admin: &Admin<OsEnv>, id: i32) -> CommandResult {
    let brokers = admin.describe_brokers().await?.brokers;
    if !brokers.iter().any(|broker| broker.id == id) {
        return Err(Failure::NotFound(format!("no node {id} is registered as a broker")));
    }
    admin.set_broker_closed(id, false).await?;
    output::print(&format!(
        "node {id} takes replicas again; run `ottla cluster rebalance` to give it its share\n"
    ));
    Ok(Exit::Done)
}
