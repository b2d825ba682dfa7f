//! Refuses to delete a SCRAM user who could still log in afterwards, with a password in this node's settings. The controller cannot
//! check that, because it does not know these settings.

use bytes::Bytes;
use ottla_env::Env;
use ottla_metadata::controller::Refusal;
use ottla_protocol::acl::AclResourceType::Cluster;
use ottla_protocol::acl::CLUSTER_NAME;
use ottla_protocol::messages::AlterUserScramCredentialsRequest;
use ottla_protocol::{ApiKey, ErrorCode};

use super::access::RequestAccess;
use super::answer::{self, ControllerAnswer, RequestError};
use super::body;
use super::context::RequestContext;
use crate::drivers::controller::ControllerRequest;
use crate::node::Node;
use crate::security::node_users;

const KEY: ApiKey = ApiKey::AlterUserScramCredentials;

/// The response to an AlterUserScramCredentials request that must not reach the controller.
pub(super) fn refusal<E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    body: Bytes,
) -> Result<Option<ControllerAnswer>, RequestError> {
    // A client without the right must not learn the names. The controller denies its request.
    if RequestAccess::of(node, context, KEY)
        .is_some_and(|access| !access.allows(Cluster, CLUSTER_NAME))
    {
        return Ok(None);
    }
    let request: AlterUserScramCredentialsRequest = body::read(body, context.version)?;
    let configured = node_users::with_password(&node.config.get(), node.config.keyring());
    let mut names = request.deletions.iter().map(|deletion| &*deletion.name);
    let Some(name) = names.find(|name| configured.contains(*name)) else { return Ok(None) };
    let message = format!(
        "{name} could still log in with the password in sasl.jaas.config of node {}; first remove the name from the settings of all nodes",
        node.identity.node_id
    );
    let refusal = Refusal::new(ErrorCode::UnacceptableCredential, message);
    Ok(Some(answer::encode(KEY, context, &request.refused(&refusal, context.version))?.into()))
}
