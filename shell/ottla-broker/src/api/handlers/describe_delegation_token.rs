//! DescribeDelegationToken (key 41): v1-3. The tokens of some users or of all, with their HMACs (KIP-48, KIP-373). A
//! client needs no right for a token that it owns, has requested or may renew. Without an authorizer it sees only those, because
//! the response lets it log in with them.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_env::Env;
use ottla_metadata::image::DelegationToken;
use ottla_metadata::rights::RightCase;
use ottla_protocol::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use ottla_protocol::messages::{DescribeDelegationTokenRequest, DescribeDelegationTokenResponse};
use ottla_protocol::{ApiKey, ErrorCode, Str};
use ottla_sasl::delegation::TokenHmac;
use ottla_trees::CollectTree;

use crate::api::access::RequestAccess;
use crate::api::context::RequestContext;
use crate::node::Node;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: DescribeDelegationTokenRequest,
) -> DescribeDelegationTokenResponse {
    let refused = |code: ErrorCode| DescribeDelegationTokenResponse {
        error_code: code.code(),
        ..Default::default()
    };
    if !context.principal.may_handle_tokens() {
        return refused(ErrorCode::DelegationTokenRequestNotAllowed);
    }
    let config = node.config.get();
    let image = node.metadata.image();
    let Some(secret) = config.security.token_secret() else {
        return refused(ErrorCode::DelegationTokenAuthDisabled);
    };
    let asked: Option<BTreeSet<String>> = request.owners.map(|owners| {
        owners
            .iter()
            .map(|one| format!("{}:{}", one.principal_type, one.principal_name))
            .collect_set()
    });
    let client = context.principal.text();
    let access = RequestAccess::of(node, context, ApiKey::DescribeDelegationToken);
    let tokens = image.delegation_tokens.iter().filter(|(id, token)| {
        let is_asked = asked
            .as_ref()
            .is_none_or(|asked| token.principals().any(|one| asked.contains(one.as_str())));
        let may_see_others = match &access {
            Some(access) => {
                access.allows_case(RightCase::ByTokenId, id)
                    || access.allows_case(RightCase::ByOwner, &token.owner)
            }
            None => node.security.authorizer.is_some(),
        };
        is_asked && (may_see_others || token.principals().any(|one| *one == client))
    });
    let tokens = tokens.map(|(id, token)| described(secret, id, token, context.version)).collect();
    DescribeDelegationTokenResponse { tokens, ..Default::default() }
}

fn described(
    secret: &str,
    id: &Str,
    token: &DelegationToken,
    version: i16,
) -> DescribedDelegationToken {
    let (principal_type, principal_name) = type_and_name(&token.owner);
    let requester = type_and_name(if version >= 3 { &token.requester } else { "" });
    let renewers = token.renewers.iter().map(|renewer| {
        let (principal_type, principal_name) = type_and_name(renewer);
        DescribedDelegationTokenRenewer { principal_type, principal_name, ..Default::default() }
    });
    DescribedDelegationToken {
        principal_type,
        principal_name,
        token_requester_principal_type: requester.0,
        token_requester_principal_name: requester.1,
        issue_timestamp: token.issue_timestamp_ms,
        expiry_timestamp: token.expiration_timestamp_ms,
        max_timestamp: token.max_timestamp_ms,
        token_id: id.clone(),
        hmac: TokenHmac::of_token(secret, id).to_vec().into(),
        renewers: renewers.collect(),
        ..Default::default()
    }
}

fn type_and_name(principal: &str) -> (Str, Str) {
    let (kind, name) = principal.split_once(':').unwrap_or(("", principal));
    (Str::copy_from(kind), Str::copy_from(name))
}
