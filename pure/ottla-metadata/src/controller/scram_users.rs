//! AlterUserScramCredentials (KIP-554). All changes of one user are made, or none. An error of one user does not affect
//! the others. A user who loses her last credential loses her delegation tokens in the same batch.
//!
//! A user of PLAIN, Kerberos, OAuth or a certificate has no credential here, but may have tokens. Her deletion removes these.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ottla_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use ottla_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use ottla_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    RemoveUserScramCredentialRecord, UserScramCredentialRecord,
};
use ottla_protocol::{ErrorCode, Str};
use ottla_sasl::scram::{ScramKeys, ScramMechanism};
use ottla_trees::CollectTree;

use super::refusal::Refusal;
use super::{ControllerDecision, ControllerReply, tokens};
use crate::image::MetadataImage;
use crate::record::MetadataRecord;

/// Fewest and most iterations, as in Kafka.
const ITERATIONS: std::ops::RangeInclusive<i32> = 4096..=16384;

/// The changes of one user.
type UserChanges = Result<Vec<MetadataRecord>, Refusal>;

pub(super) fn alter(
    image: &MetadataImage,
    request: &AlterUserScramCredentialsRequest,
) -> ControllerDecision {
    let mut users: BTreeMap<&Str, UserChanges> = BTreeMap::new();
    let mut seen = BTreeSet::new();
    let deletions = request.deletions.iter().map(|deletion| {
        let record = || delete(image, &deletion.name, deletion.mechanism);
        (&deletion.name, deletion.mechanism, record())
    });
    let upsertions = request
        .upsertions
        .iter()
        .map(|upsertion| (&upsertion.name, upsertion.mechanism, upsert(upsertion)));
    for (name, mechanism, change) in deletions.chain(upsertions) {
        let changes = users.entry(name).or_insert_with(|| Ok(Vec::new()));
        let change = match seen.insert((name, mechanism)) {
            true => change,
            false => Err(Refusal::new(
                ErrorCode::DuplicateResource,
                "A user credential cannot be altered twice in the same request",
            )),
        };
        match (&mut *changes, change) {
            (Ok(records), Ok(record)) => records.push(record),
            (Ok(_), Err(refusal)) => *changes = Err(refusal),
            // The user's result is the first error.
            (Err(_), _) => {}
        }
    }
    let mut records = Vec::new();
    let mut deleted = BTreeSet::new();
    let upserted = request.upsertions.iter().map(|upsertion| &upsertion.name).collect_set();
    let all_tokens = image.delegation_tokens.iter();
    let token_holders =
        all_tokens.flat_map(|(_, token)| [&*token.owner, &*token.requester]).collect_set();
    let results = users.into_iter().map(|(user, changes)| {
        let refusal = match changes {
            Ok(changes) => {
                if deletes_user(image, user, &changes) {
                    deleted.insert(format!("User:{user}"));
                }
                records.extend(changes);
                Refusal::bare(ErrorCode::None)
            }
            Err(refusal)
                if refusal.code == ErrorCode::ResourceNotFound
                    && !upserted.contains(user)
                    && deletes_user(image, user, &[])
                    && token_holders.contains(&*format!("User:{user}")) =>
            {
                deleted.insert(format!("User:{user}"));
                Refusal::bare(ErrorCode::None)
            }
            Err(refusal) => refusal,
        };
        AlterUserScramCredentialsResult {
            user: user.clone(),
            error_code: refusal.code.code(),
            error_message: refusal.message,
            ..Default::default()
        }
    });
    let results = results.collect();
    if !deleted.is_empty() {
        records.extend(tokens::removals_of(image, &deleted));
    }
    let response = AlterUserScramCredentialsResponse { results, ..Default::default() };
    ControllerDecision { records, reply: ControllerReply::AlterUserScramCredentials(response) }
}

/// Whether the changes leave the user without a credential. Each removal names another credential, and one that exists.
fn deletes_user(image: &MetadataImage, user: &Str, changes: &[MetadataRecord]) -> bool {
    let is_stored = |mechanism: &&ScramMechanism| image.scram.get(user, mechanism.code()).is_some();
    changes.iter().all(|change| matches!(change, MetadataRecord::RemoveUserScramCredential(_)))
        && changes.len() == ScramMechanism::ALL.iter().filter(is_stored).count()
}

fn delete(image: &MetadataImage, name: &Str, mechanism: i8) -> Result<MetadataRecord, Refusal> {
    mechanism_of(name, mechanism)?;
    if image.scram.get(name, mechanism).is_none() {
        let message = "Attempt to delete a user credential that does not exist";
        return Err(Refusal::new(ErrorCode::ResourceNotFound, message));
    }
    let name = name.clone();
    Ok(RemoveUserScramCredentialRecord { name, mechanism, ..Default::default() }.into())
}

fn upsert(asked: &ScramCredentialUpsertion) -> Result<MetadataRecord, Refusal> {
    let mechanism = mechanism_of(&asked.name, asked.mechanism)?;
    if !ITERATIONS.contains(&asked.iterations) {
        let message = match asked.iterations < *ITERATIONS.start() {
            true => "Too few iterations",
            false => "Too many iterations",
        };
        return Err(Refusal::new(ErrorCode::UnacceptableCredential, message));
    }
    let iterations = asked.iterations.unsigned_abs();
    let salted = &asked.salted_password;
    let salt = &asked.salt;
    let keys = ScramKeys::of_salted(mechanism, salted, salt, iterations);
    let record = UserScramCredentialRecord {
        name: asked.name.clone(),
        mechanism: asked.mechanism,
        salt: asked.salt.clone(),
        stored_key: Bytes::from(keys.stored_key.0),
        server_key: Bytes::from(keys.server_key.0),
        iterations: asked.iterations,
        ..Default::default()
    };
    Ok(record.into())
}

fn mechanism_of(name: &Str, mechanism: i8) -> Result<ScramMechanism, Refusal> {
    if name.is_empty() {
        let message = "Username must not be empty";
        return Err(Refusal::new(ErrorCode::UnacceptableCredential, message));
    }
    ScramMechanism::by_code(mechanism)
        .ok_or_else(|| Refusal::new(ErrorCode::UnsupportedSaslMechanism, "Unknown SCRAM mechanism"))
}
