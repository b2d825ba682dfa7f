//! Refuses to delete a SCRAM user who could still log in afterwards, with a password in this node's settings. The controller cannot
//! check that, because it does not know these settings.

use bytes::Bytes;
use ottla_env::Env;
use ottla_protocol::acl::AclResourceType::Cluster;
use ottla_protocol::acl::CLUSTER_NAME;
use ottla_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use ottla_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
};
use ottla_protocol::{ApiKey, ErrorCode};
use ottla_trees::CollectTree;

use super::access::RequestAccess;
use super::answer::{self, ControllerAnswer, RequestError};
use super::context::RequestContext;
use super::table::CallFuture;
use super::{body, forward};
use crate::node::Node;
use crate::security::node_users;

const KEY: ApiKey = ApiKey::AlterUserScramCredentials;

/// Serves an AlterUserScramCredentials request. `decide` sends the changes of the other users to the active controller.
pub(super) async fn serve<'a, E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    body: Bytes,
    decide: impl FnOnce(Bytes) -> CallFuture<'a, ControllerAnswer>,
) -> Result<ControllerAnswer, RequestError> {
    let mut request: AlterUserScramCredentialsRequest = body::read(body.clone(), context.version)?;
    let configured = node_users::with_password(&node.config.get(), node.config.keyring());
    let deleted = request.deletions.iter().map(|deletion| deletion.name.clone());
    let refused = deleted.filter(|name| configured.contains(&**name)).collect_set();
    // A client without the right must not learn the names. The controller denies its request.
    let is_denied = RequestAccess::of(node, context, KEY)
        .is_some_and(|access| !access.allows(Cluster, CLUSTER_NAME));
    if refused.is_empty() || is_denied {
        return decide(body).await;
    }
    request.deletions.retain(|deletion| !refused.contains(&deletion.name));
    request.upsertions.retain(|upsertion| !refused.contains(&upsertion.name));
    let mut response = AlterUserScramCredentialsResponse::default();
    if !request.deletions.is_empty() || !request.upsertions.is_empty() {
        response = forward::decide_part(KEY, context, &request, decide).await?;
    }
    response.results.extend(refused.into_iter().map(|user| {
        let message = format!(
            "{user} could still log in with the password in sasl.jaas.config of node {}; first remove the name from the settings of all nodes",
            node.identity.node_id
        );
        AlterUserScramCredentialsResult {
            user,
            error_code: ErrorCode::UnacceptableCredential.code(),
            error_message: Some(message.into()),
            ..Default::default()
        }
    }));
    Ok(answer::encode(KEY, context, &response)?.into())
}
