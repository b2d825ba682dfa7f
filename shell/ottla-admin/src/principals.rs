//! Asks the brokers for the principals of the caller and of the nodes. Apache Kafka, and Ottla before 0.7.0, do not tell them.

use ottla_client::client::Target;
use ottla_client::{Client, Error};
use ottla_env::os::OsEnv;
use ottla_protocol::RawTaggedField;
use ottla_protocol::messages::DescribeClusterRequest;
use ottla_protocol::private_fields::{CallerPrincipal, NodePrincipal};

use crate::CommandResult;

/// The caller's own principal, and then those of its groups.
pub async fn of_caller(client: &Client<OsEnv>) -> CommandResult<Option<Vec<CallerPrincipal>>> {
    Ok(CallerPrincipal::among(&ask(client, Target::Any).await?))
}

/// The principals as which the live brokers log in to other nodes. `None` if one of them does not tell.
pub async fn of_nodes(client: &Client<OsEnv>) -> CommandResult<Option<Vec<NodePrincipal>>> {
    let mut all = Vec::new();
    for id in client.cluster().brokers.keys() {
        let Some(own) = of_broker(client, *id).await? else { return Ok(None) };
        all.extend(own);
    }
    Ok(Some(all))
}

/// The principals of one broker, each once.
pub async fn of_broker(
    client: &Client<OsEnv>,
    id: i32,
) -> CommandResult<Option<Vec<NodePrincipal>>> {
    let mut own = NodePrincipal::among(&ask(client, Target::Broker(id)).await?);
    own.iter_mut().for_each(Vec::dedup);
    Ok(own)
}

async fn ask(client: &Client<OsEnv>, target: Target) -> CommandResult<Vec<RawTaggedField>> {
    if let Err(Error::Unsupported { .. }) = client.version::<DescribeClusterRequest>(target).await {
        return Ok(Vec::new());
    }
    let unknown_tagged_fields = vec![CallerPrincipal::question(), NodePrincipal::question()];
    let request = DescribeClusterRequest { unknown_tagged_fields, ..Default::default() };
    let answered = client.retry(target, &request, |response| {
        let message = response.error_message.as_deref();
        Error::check(response.error_code, || "describe the cluster".to_owned(), message)
    });
    Ok(answered.await?.unknown_tagged_fields)
}
