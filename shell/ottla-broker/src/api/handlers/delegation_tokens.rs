//! CreateDelegationToken (key 38): v1-3. RenewDelegationToken (39) and ExpireDelegationToken (40): v1-2. KIP-48 and KIP-373. The
//! response waits until all live brokers apply the change, so that it holds for the next login.

use std::sync::Arc;

use bytes::Bytes;
use ottla_env::Env;
use ottla_metadata::controller::{ControllerCommand, ControllerReply, TokenChange, TokenCommand};
use ottla_metadata::image::DelegationToken;
use ottla_metadata::rights::RightCase;
use ottla_protocol::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, ExpireDelegationTokenRequest,
    ExpireDelegationTokenResponse, RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};
use ottla_protocol::{ApiKey, ErrorCode, Message, Str, Uuid};
use ottla_sasl::delegation::TokenHmac;

use crate::api::access::RequestAccess;
use crate::api::answer::{self, ControllerAnswer, RequestError};
use crate::api::audited;
use crate::api::body;
use crate::api::context::RequestContext;
use crate::api::principal::Principal;
use crate::node::Node;

/// The timestamps in the response if the request did not reach the controller. When the controller rejects it, they are 0, as in
/// Kafka.
const NO_TIME: i64 = -1;

/// The context of one request about a delegation token, which the active controller decides.
pub(in crate::api) struct TokenCall<'a, E: Env> {
    pub(in crate::api) node: &'a Arc<Node<E>>,
    pub(in crate::api) context: &'a RequestContext,
    /// The error to respond with, if no controller could be reached.
    pub(in crate::api) unreachable: Option<ErrorCode>,
}

/// Whether a broker must reject the request instead of forwarding it, because the client may not manage delegation tokens. A
/// controller of Apache Kafka relies on the broker for this check.
pub(in crate::api) fn is_refused_here(key: ApiKey, context: &RequestContext) -> bool {
    use ApiKey::{CreateDelegationToken, ExpireDelegationToken, RenewDelegationToken};
    matches!(key, CreateDelegationToken | RenewDelegationToken | ExpireDelegationToken)
        && !context.principal.may_handle_tokens()
}

impl<E: Env> TokenCall<'_, E> {
    pub(in crate::api) async fn create(
        self,
        body: Bytes,
    ) -> Result<ControllerAnswer, RequestError> {
        let request: CreateDelegationTokenRequest = body::read(body, self.context.version)?;
        let requester = &self.context.principal;
        let owner = match request.owner_principal_name.clone().filter(|name| !name.is_empty()) {
            Some(name) => Principal {
                kind: request.owner_principal_type.clone().unwrap_or_default(),
                ..Principal::user(name)
            },
            None => requester.clone(),
        };
        let mut response = CreateDelegationTokenResponse {
            principal_type: owner.kind.clone(),
            principal_name: owner.name.clone(),
            ..Default::default()
        };
        if self.context.version >= 3 {
            response.token_requester_principal_type = requester.kind.clone();
            response.token_requester_principal_name = requester.name.clone();
        }
        let token_id = self.new_id();
        let decided = match self.creation(&request, &owner) {
            Ok(change) => {
                self.submit(Some(token_id.clone()), change).await.map_err(|code| (code, 0))
            }
            Err(code) => Err((code, NO_TIME)),
        };
        [response.issue_timestamp_ms, response.expiry_timestamp_ms, response.max_timestamp_ms] =
            match decided {
                Ok(token) => {
                    let config = self.node.config.get();
                    let secret =
                        config.security.token_secret().expect("the controller has checked it");
                    response.hmac = TokenHmac::of_token(secret, &token_id).to_vec().into();
                    response.token_id = token_id;
                    [
                        token.issue_timestamp_ms,
                        token.expiration_timestamp_ms,
                        token.max_timestamp_ms,
                    ]
                }
                Err((code, time)) => {
                    response.error_code = code.code();
                    [time; 3]
                }
            };
        self.answer(ApiKey::CreateDelegationToken, response.error_code, &response)
    }

    pub(in crate::api) async fn renew(self, body: Bytes) -> Result<ControllerAnswer, RequestError> {
        let request: RenewDelegationTokenRequest = body::read(body, self.context.version)?;
        let change = TokenChange::Renew { period_ms: request.renew_period_ms };
        let (error_code, expiry_timestamp_ms) = self.move_expiry(&request.hmac, change).await;
        let response =
            RenewDelegationTokenResponse { error_code, expiry_timestamp_ms, ..Default::default() };
        self.answer(ApiKey::RenewDelegationToken, error_code, &response)
    }

    pub(in crate::api) async fn expire(
        self,
        body: Bytes,
    ) -> Result<ControllerAnswer, RequestError> {
        let request: ExpireDelegationTokenRequest = body::read(body, self.context.version)?;
        let change = TokenChange::Expire { period_ms: request.expiry_time_period_ms };
        let (error_code, expiry_timestamp_ms) = self.move_expiry(&request.hmac, change).await;
        let response =
            ExpireDelegationTokenResponse { error_code, expiry_timestamp_ms, ..Default::default() };
        self.answer(ApiKey::ExpireDelegationToken, error_code, &response)
    }

    fn admit(&self) -> Result<(), ErrorCode> {
        if !self.context.principal.may_handle_tokens() {
            return Err(ErrorCode::DelegationTokenRequestNotAllowed);
        }
        // Only the active controller may answer, because another node's image may lack the token.
        let elsewhere = (!self.node.controller.is_active()).then_some(ErrorCode::NotController);
        self.unreachable.or(elsewhere).map_or(Ok(()), Err)
    }

    fn creation(
        &self,
        request: &CreateDelegationTokenRequest,
        owner: &Principal,
    ) -> Result<TokenChange, ErrorCode> {
        self.admit()?;
        if *owner != self.context.principal
            && let Some(access) =
                RequestAccess::of(self.node, self.context, ApiKey::CreateDelegationToken)
        {
            access.check_case(RightCase::OtherOwner, &owner.text())?;
        }
        let mut kinds = request.renewers.iter().map(|one| &one.principal_type).chain([&owner.kind]);
        if kinds.any(|kind| kind.as_str() != "User") {
            return Err(ErrorCode::InvalidPrincipalType);
        }
        let renewers =
            request.renewers.iter().map(|one| Principal::user(one.principal_name.clone()).text());
        Ok(TokenChange::Create {
            owner: owner.text(),
            renewers: renewers.collect(),
            max_lifetime_ms: request.max_lifetime_ms,
        })
    }

    /// Returns the error code and the new expiry.
    async fn move_expiry(&self, hmac: &[u8], change: TokenChange) -> (i16, i64) {
        if let Err(code) = self.admit() {
            return (code.code(), NO_TIME);
        }
        let hmac = TokenHmac::from_bytes(hmac);
        let config = self.node.config.get();
        let image = self.node.metadata.image();
        // The search computes the HMAC of each token. There is no index of HMACs, so none can outlive its token.
        let search = move || {
            let secret = config.security.token_secret()?;
            let mut ids = image.delegation_tokens.iter().map(|(id, _)| id);
            ids.find(|id| TokenHmac::of_token(secret, id) == hmac).cloned()
        };
        let changed = match self.node.env.run_blocking(search).await {
            Ok(token_id) => self.submit(token_id, change).await,
            Err(_stopped) => Err(ErrorCode::NotController),
        };
        changed.map_or_else(|code| (code.code(), 0), |token| (0, token.expiration_timestamp_ms))
    }

    async fn submit(
        &self,
        token_id: Option<Str>,
        change: TokenChange,
    ) -> Result<DelegationToken, ErrorCode> {
        let requester = self.context.principal.text();
        let wall_ms = self.node.env.wall_ms();
        let (key, detail) = match &change {
            TokenChange::Create { owner, .. } => {
                (ApiKey::CreateDelegationToken, format!("owner {owner}"))
            }
            TokenChange::Renew { .. } => (ApiKey::RenewDelegationToken, String::new()),
            TokenChange::Expire { .. } => (ApiKey::ExpireDelegationToken, String::new()),
        };
        let named = token_id.clone().unwrap_or_default();
        let command =
            ControllerCommand::ChangeToken(TokenCommand { token_id, requester, wall_ms, change });
        let outcome = match self.node.controller.submit(command, true).await? {
            ControllerReply::Token(token) => Ok(token),
            ControllerReply::Refused(refusal) => Err(refusal.code),
            _ => Err(ErrorCode::UnknownServerError),
        };
        let code = outcome.as_ref().err().map_or(0, |error| error.code());
        audited::record(
            self.node,
            self.context,
            key,
            &[audited::change("DELEGATION_TOKEN", named, detail, code)],
        );
        outcome
    }

    fn new_id(&self) -> Str {
        let mut random = [0; 16];
        self.node.env.fill_random(&mut random);
        // This makes the id begin with a letter. Command lines would read a leading dash as a flag.
        random[0] &= 0x7f;
        Uuid::from_random(random).to_string().into()
    }

    fn answer(
        &self,
        key: ApiKey,
        error_code: i16,
        response: &impl Message,
    ) -> Result<ControllerAnswer, RequestError> {
        let answer = ControllerAnswer::from(answer::encode(key, self.context, response)?);
        Ok(ControllerAnswer {
            not_controller: error_code == ErrorCode::NotController.code(),
            ..answer
        })
    }
}
