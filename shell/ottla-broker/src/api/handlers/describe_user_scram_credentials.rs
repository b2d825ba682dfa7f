//! DescribeUserScramCredentials (key 50): v0. The users with a SCRAM password, and its mechanisms and iterations
//! (KIP-554). Without names, all users.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use ottla_protocol::messages::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};
use ottla_protocol::{ErrorCode, Str};

use crate::api::context::RequestContext;
use crate::node::Node;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    _context: &RequestContext,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let image = node.metadata.image();
    let mut known: BTreeMap<&Str, Vec<CredentialInfo>> = BTreeMap::new();
    for ((user, mechanism), credential) in image.scram.iter() {
        known.entry(user).or_default().push(CredentialInfo {
            mechanism: *mechanism,
            iterations: credential.iterations,
            ..Default::default()
        });
    }
    let asked: Vec<&Str> = request.users.iter().flatten().map(|user| &user.name).collect();
    let results = if asked.is_empty() {
        known.into_iter().map(|(user, infos)| found(user, infos)).collect()
    } else {
        let mut times: BTreeMap<&Str, usize> = BTreeMap::new();
        asked.iter().for_each(|user| *times.entry(user).or_default() += 1);
        let results = times.into_iter().map(|(user, times)| match known.remove(user) {
            _ if times > 1 => {
                let message =
                    "Cannot describe SCRAM credentials for the same user twice in a single request";
                failed(user, ErrorCode::DuplicateResource, message)
            }
            Some(infos) => found(user, infos),
            None => {
                let message = "Attempt to describe a user credential that does not exist";
                failed(user, ErrorCode::ResourceNotFound, message)
            }
        });
        results.collect()
    };
    DescribeUserScramCredentialsResponse { results, error_message: None, ..Default::default() }
}

fn found(user: &Str, credential_infos: Vec<CredentialInfo>) -> DescribeUserScramCredentialsResult {
    DescribeUserScramCredentialsResult {
        user: user.clone(),
        credential_infos,
        error_message: None,
        ..Default::default()
    }
}

fn failed(user: &Str, code: ErrorCode, message: &str) -> DescribeUserScramCredentialsResult {
    DescribeUserScramCredentialsResult {
        user: user.clone(),
        error_code: code.code(),
        error_message: Some(Str::from(format!("{message}: {user}"))),
        ..Default::default()
    }
}
