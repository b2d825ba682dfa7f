//! Creates, renews and expires delegation tokens (KIP-48, KIP-373). Tokens expire by wall-clock time, so each command carries the
//! current time.

use std::collections::BTreeSet;

use ottla_config::SecurityConfig;
use ottla_protocol::messages::RemoveDelegationTokenRecord;
use ottla_protocol::{ErrorCode, Str};

use super::{ControllerDecision, ControllerReply, ControllerSoftState, RECORDS_MAX, Refusal};
use crate::image::{DelegationToken, MetadataImage};
use crate::record::MetadataRecord;

/// The maximum number of tokens in the cluster, because every user may create tokens and every node holds them in memory. Expired
/// tokens count until they are removed.
const TOKENS_MAX: usize = 50_000;
/// Limit per requester, so that one user cannot use up the cluster's limit.
const TOKENS_OF_REQUESTER_MAX: usize = 10_000;
/// Limit for the total length of the names of a token's owner and renewers.
const PRINCIPAL_BYTES_MAX: usize = 2048;
const RENEWERS_MAX: usize = 32;

/// A client's change of one token. Principals are written like `User:ann`.
#[derive(Debug, Clone, PartialEq)]
pub struct TokenCommand {
    /// The token's id: a random one for a new token, `None` if no token has the HMAC that the client sent.
    pub token_id: Option<Str>,
    pub requester: Str,
    /// Milliseconds since 1970.
    pub wall_ms: i64,
    pub change: TokenChange,
}

#[derive(Debug, Clone, PartialEq)]
pub enum TokenChange {
    /// A lifetime of zero or less means the maximum that is configured.
    Create { owner: Str, renewers: Vec<Str>, max_lifetime_ms: i64 },
    /// A period of zero or less means the maximum that is configured.
    Renew { period_ms: i64 },
    /// A negative period removes the token.
    Expire { period_ms: i64 },
}

pub(super) fn change(
    image: &MetadataImage,
    soft: &ControllerSoftState,
    command: TokenCommand,
) -> ControllerDecision {
    match changed(image, &soft.config.security, command) {
        Ok((record, token)) => {
            ControllerDecision { records: vec![record], reply: ControllerReply::Token(token) }
        }
        Err(code) => ControllerDecision::answer(ControllerReply::Refused(Refusal::bare(code))),
    }
}

/// Removes expired tokens. The reply says how many did not fit into the batch and are left for the next command.
pub(super) fn sweep(image: &MetadataImage, wall_ms: i64) -> ControllerDecision {
    let mut expired = image.delegation_tokens.iter().filter(|(_, token)| token.end_ms() <= wall_ms);
    let records = expired.by_ref().take(RECORDS_MAX).map(|(id, _)| removal(id)).collect();
    ControllerDecision { records, reply: ControllerReply::Remaining(expired.count()) }
}

/// Removes the tokens that these principals own, and those that they have requested for others, because they know the HMACs.
///
/// The result may exceed [`RECORDS_MAX`], or a user could prevent her deletion. [`TOKENS_MAX`] removals still fit into a batch.
pub(super) fn removals_of(
    image: &MetadataImage,
    principals: &BTreeSet<String>,
) -> Vec<MetadataRecord> {
    let ended = image.delegation_tokens.iter().filter(|(_, token)| {
        principals.contains(&*token.owner) || principals.contains(&*token.requester)
    });
    ended.map(|(id, _)| removal(id)).collect()
}

fn changed(
    image: &MetadataImage,
    config: &SecurityConfig,
    command: TokenCommand,
) -> Result<(MetadataRecord, DelegationToken), ErrorCode> {
    let TokenCommand { token_id, requester, wall_ms, change } = command;
    config.token_secret().ok_or(ErrorCode::DelegationTokenAuthDisabled)?;
    ensure(image.features.has_delegation_tokens(), ErrorCode::UnsupportedVersion)?;
    let id = token_id.ok_or(ErrorCode::DelegationTokenNotFound)?;
    let stored =
        || image.delegation_tokens.get(&id).cloned().ok_or(ErrorCode::DelegationTokenNotFound);
    let check_alive = |token: &DelegationToken| {
        ensure(wall_ms < token.end_ms(), ErrorCode::DelegationTokenExpired)
    };
    let check_renewer = |token: &DelegationToken| {
        let may = token.owner == requester || token.renewers.contains(&requester);
        ensure(may, ErrorCode::DelegationTokenOwnerMismatch)
    };
    let (mut token, period_ms) = match change {
        TokenChange::Create { owner, renewers, max_lifetime_ms } => {
            let lifetime_ms = limited(max_lifetime_ms, config.token_max_lifetime_ms);
            let token = DelegationToken {
                owner,
                requester,
                renewers,
                issue_timestamp_ms: wall_ms,
                max_timestamp_ms: wall_ms.saturating_add(lifetime_ms),
                expiration_timestamp_ms: wall_ms,
            };
            ensure(has_room(image, &token), ErrorCode::PolicyViolation)?;
            (token, config.token_expiry_time_ms)
        }
        TokenChange::Renew { period_ms } => {
            let token = stored()?;
            check_alive(&token)?;
            check_renewer(&token)?;
            (token, limited(period_ms, config.token_expiry_time_ms))
        }
        TokenChange::Expire { period_ms } => {
            let token = stored()?;
            check_renewer(&token)?;
            if period_ms < 0 {
                return Ok((
                    removal(&id),
                    DelegationToken { expiration_timestamp_ms: wall_ms, ..token },
                ));
            }
            check_alive(&token)?;
            (token, period_ms)
        }
    };
    token.expiration_timestamp_ms = wall_ms.saturating_add(period_ms).min(token.max_timestamp_ms);
    Ok((token.record(&id).into(), token))
}

fn has_room(image: &MetadataImage, new: &DelegationToken) -> bool {
    let all = || image.delegation_tokens.iter();
    let bytes: usize = new.renewers.iter().chain([&new.owner]).map(|name| name.len()).sum();
    bytes <= PRINCIPAL_BYTES_MAX
        && new.renewers.len() <= RENEWERS_MAX
        && all().count() < TOKENS_MAX
        && all().filter(|(_, token)| token.requester == new.requester).count()
            < TOKENS_OF_REQUESTER_MAX
}

fn limited(asked_ms: i64, longest_ms: i64) -> i64 {
    if asked_ms > 0 { asked_ms.min(longest_ms) } else { longest_ms }
}

fn ensure(holds: bool, otherwise: ErrorCode) -> Result<(), ErrorCode> {
    if holds { Ok(()) } else { Err(otherwise) }
}

fn removal(token_id: &Str) -> MetadataRecord {
    RemoveDelegationTokenRecord { token_id: token_id.clone(), ..Default::default() }.into()
}
