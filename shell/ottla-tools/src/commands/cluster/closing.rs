//! Closes a node to new replicas, and opens it again. The state is in the metadata log as Kafka's own setting
//! `cordoned.log.dirs` (KIP-1066), which Kafka's tools show and its controllers respect.

use clap::Args;
use ottla_client::admin::{ConfigChange, Resource};
use ottla_client::client::Target;
use ottla_client::{Admin, Error};
use ottla_env::os::OsEnv;
use ottla_metadata::image::{ALL_LOG_DIRS, CORDONED_LOG_DIRS};
use ottla_protocol::messages::IncrementalAlterConfigsRequest;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::{ErrorCode, Str};

use super::{ClusterFlags, CommandResult, Failure};
use crate::exit::Exit;
use crate::output;

/// Kind of the resource, and operations on its setting.
const BROKER: i8 = 4;
const SET: i8 = 0;
const DELETE: i8 = 1;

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
    set_closed(admin, id, false).await?;
    output::print(&format!(
        "node {id} takes replicas again; run `ottla cluster rebalance` to give it its share\n"
    ));
    Ok(Exit::Done)
}

/// Closes a node to new replicas, or opens it. The node may be down: any node of Ottla forwards the request to the
/// controller. Apache Kafka accepts it only from the broker itself, so the second attempt asks that broker.
pub(super) async fn set_closed(
    admin: &Admin<OsEnv>,
    id: i32,
    is_closed: bool,
) -> CommandResult<()> {
    let key = Str::from_static(CORDONED_LOG_DIRS);
    let all = Str::from_static(ALL_LOG_DIRS);
    let config = AlterableConfig {
        name: key.clone(),
        config_operation: if is_closed { SET } else { DELETE },
        value: is_closed.then(|| all.clone()),
        ..AlterableConfig::default()
    };
    let resource = AlterConfigsResource {
        resource_type: BROKER,
        resource_name: Str::from(id.to_string()),
        configs: vec![config],
        ..AlterConfigsResource::default()
    };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let answered = admin.client().retry(Target::Controller, &request, |response| {
        response.responses.iter().try_for_each(|answer| {
            let doing = || format!("change the configuration of broker {id}");
            Error::check(answer.error_code, doing, answer.error_message.as_deref())
        })
    });
    match answered.await {
        Err(error) if error.code() == Some(ErrorCode::InvalidRequest) => {
            let change = match is_closed {
                true => ConfigChange::Set(key, all),
                false => ConfigChange::Delete(key),
            };
            Ok(admin.alter_configs(&Resource::Broker(Some(id)), &[change], false).await?)
        }
        outcome => Ok(outcome.map(drop)?),
    }
}
