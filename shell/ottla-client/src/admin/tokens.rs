//! Delegation tokens (KIP-48, KIP-373). Users are named without `User:`.

use std::time::Duration;

use ottla_env::Env;
use ottla_protocol::Str;
use ottla_protocol::messages::create_delegation_token_request::CreatableRenewers;
use ottla_protocol::messages::{
    CreateDelegationTokenRequest, DescribeDelegationTokenRequest, ExpireDelegationTokenRequest,
    RenewDelegationTokenRequest,
};
use ottla_sasl::delegation::TokenHmac;

use super::Admin;
use crate::client::Target;
use crate::error::{Error, Result};

const USER: &str = "User";

/// A delegation token. Times are milliseconds since 1970.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TokenListing {
    /// The token's id, which is the user name in a login with the token.
    pub id: Str,
    /// The token's secret. In base64 it is the password in a login with the token.
    pub hmac: TokenHmac,
    /// The user whose rights the token gives.
    pub owner: Str,
    /// The user who created the token. It differs from `owner` if the token was created for another user (KIP-373).
    pub requester: Str,
    /// The other users who may renew the token.
    pub renewers: Vec<Str>,
    /// When the token was created.
    pub issued_at_ms: i64,
    /// When the token expires unless it is renewed.
    pub expires_at_ms: i64,
    /// No renewal goes beyond this time.
    pub renewable_until_ms: i64,
}

impl<E: Env> Admin<E> {
    /// Creates a token for `owner`, or for this client's user. The cluster limits its lifetime. A retry after a lost response may
    /// leave a second token.
    ///
    /// # Errors
    /// The error that the cluster returns.
    pub async fn create_token(
        &self,
        owner: Option<&Str>,
        renewers: &[Str],
        lifetime: Option<Duration>,
    ) -> Result<TokenListing> {
        let renewer = |name: &Str| CreatableRenewers {
            principal_type: USER.into(),
            principal_name: name.clone(),
            ..Default::default()
        };
        let mut request = CreateDelegationTokenRequest {
            renewers: renewers.iter().map(renewer).collect(),
            max_lifetime_ms: period_ms(lifetime),
            ..Default::default()
        };
        if let Some(owner) = owner {
            request.owner_principal_type = Some(USER.into());
            request.owner_principal_name = Some(owner.clone());
        }
        let token = self
            .client
            .retry(Target::Any, &request, |answer| check(answer.error_code, "create a token"))
            .await?;
        Ok(TokenListing {
            id: token.token_id,
            hmac: TokenHmac::from_bytes(&token.hmac),
            owner: token.principal_name,
            requester: token.token_requester_principal_name,
            renewers: renewers.to_vec(),
            issued_at_ms: token.issue_timestamp_ms,
            expires_at_ms: token.expiry_timestamp_ms,
            renewable_until_ms: token.max_timestamp_ms,
        })
    }

    /// Lists the tokens that this client may see.
    ///
    /// # Errors
    /// The error that the cluster returns.
    pub async fn list_tokens(&self) -> Result<Vec<TokenListing>> {
        let request = DescribeDelegationTokenRequest { owners: None, ..Default::default() };
        let answered = self
            .client
            .retry(Target::Any, &request, |answer| check(answer.error_code, "list tokens"));
        let tokens = answered.await?.tokens.into_iter().map(|token| TokenListing {
            id: token.token_id,
            hmac: TokenHmac::from_bytes(&token.hmac),
            owner: token.principal_name,
            requester: token.token_requester_principal_name,
            renewers: token.renewers.into_iter().map(|one| one.principal_name).collect(),
            issued_at_ms: token.issue_timestamp,
            expires_at_ms: token.expiry_timestamp,
            renewable_until_ms: token.max_timestamp,
        });
        Ok(tokens.collect())
    }

    /// Makes a token valid for `period` from now, or for as long as the cluster allows. Returns its expiry.
    ///
    /// # Errors
    /// The error that the cluster returns.
    pub async fn renew_token(&self, hmac: &TokenHmac, period: Option<Duration>) -> Result<i64> {
        let request = RenewDelegationTokenRequest {
            hmac: hmac.to_vec().into(),
            renew_period_ms: period_ms(period),
            ..Default::default()
        };
        let answered = self
            .client
            .retry(Target::Any, &request, |answer| check(answer.error_code, "renew the token"));
        Ok(answered.await?.expiry_timestamp_ms)
    }

    /// Lets a token expire after `period`, or removes it at once. Returns its expiry.
    ///
    /// # Errors
    /// The error that the cluster returns.
    pub async fn expire_token(&self, hmac: &TokenHmac, period: Option<Duration>) -> Result<i64> {
        let request = ExpireDelegationTokenRequest {
            hmac: hmac.to_vec().into(),
            expiry_time_period_ms: period_ms(period),
            ..Default::default()
        };
        let answered = self
            .client
            .retry(Target::Any, &request, |answer| check(answer.error_code, "expire the token"));
        Ok(answered.await?.expiry_timestamp_ms)
    }
}

fn check(code: i16, doing: &str) -> Result<()> {
    Error::check(code, || doing.to_owned(), None)
}

/// Converts a period for a request. It is at least 1 ms, because the cluster interprets 0 as its maximum period.
fn period_ms(period: Option<Duration>) -> i64 {
    period.map_or(-1, |period| i64::try_from(period.as_millis()).unwrap_or(i64::MAX).max(1))
}
