//! The authorization code flow, with PKCE (RFC 7636), state and nonce.
//!
//! Each attempt has a cookie of its own, so that several tabs can log in at once. The cookie's name has the state, from which every
//! node can derive the nonce and the code verifier.

use std::collections::VecDeque;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ottla_broker::callers::HttpCaller;
use ottla_client::issuer::ProviderError;
use ottla_env::{Env, MonoTime};
use ottla_sasl::LoginRefusal;
use ottla_sasl::oauth::{
    ClaimRules, IdToken, ProviderMetadata, SignOnSession, TokenHolder, code_challenge, form,
};
use parking_lot::Mutex;

use super::{
    CALLBACK_PATH, LOGGED_OUT_COOKIE, LOGIN_PATH, SESSION_COOKIE, SignOn, cookies, redirect,
};
use crate::answer::HttpResponse;
use crate::call::HttpCall;
use crate::error::{HttpError, HttpResult};

#[derive(Default)]
pub(super) struct FlowState {
    /// The outcome of the last discovery, and its time.
    discovered: tokio::sync::Mutex<Option<(MonoTime, HttpResult<ProviderMetadata>)>>,
    /// The states of the latest logins at this node. The provider must also refuse a code that comes twice.
    used_states: Mutex<VecDeque<String>>,
}

impl SignOn {
    /// Sends the browser to the provider.
    ///
    /// # Errors
    /// If the provider does not answer.
    pub async fn begin(&self, call: &HttpCall) -> HttpResult<HttpResponse> {
        // A link on a page is relative, and may have used another name for this node.
        let Some(target) = call.queries("to").next() else {
            return Ok(self.redirect_to_login(call));
        };
        let provider = self.provider().await?;
        let endpoint = provider.endpoint("authorization_endpoint").map_err(refusal)?;
        let state = URL_SAFE_NO_PAD.encode(self.random());
        let mut scopes = vec!["profile", "email"];
        scopes.extend(self.rules.groups_claim.as_ref().map(|_| "groups"));
        let query = form(&[
            ("response_type", "code"),
            ("client_id", &self.client.client_id),
            ("redirect_uri", &self.url(CALLBACK_PATH)),
            ("scope", &self.scope.clone().unwrap_or_else(|| provider.scope(&scopes))),
            ("state", &state),
            ("nonce", &self.keys.derive("nonce", &state)),
            ("code_challenge", &code_challenge(&self.keys.derive("verifier", &state))),
            ("code_challenge_method", "S256"),
        ]);
        let separator = if endpoint.contains('?') { '&' } else { '?' };
        let prompt = if self.has_logged_out(call) { "&prompt=login" } else { "" };
        let mut response = redirect(&format!("{endpoint}{separator}{query}{prompt}"));
        // Abandoned attempts must not grow beyond a proxy's limit for headers. A browser lists the oldest first.
        let attempts =
            || cookies(&call.head.headers).filter(|(name, _)| name.starts_with(ATTEMPT_COOKIE));
        let mut bytes: usize = attempts().map(|(name, value)| name.len() + value.len()).sum();
        for (name, value) in attempts().take(DELETED_ATTEMPTS_MAX) {
            if bytes > ATTEMPTS_BYTES_MAX {
                bytes -= name.len() + value.len();
                self.delete_cookie(&mut response, name);
            }
        }
        self.seal_cookie(
            &mut response,
            &format!("{ATTEMPT_COOKIE}{state}"),
            &checked_target(&target).into(),
            ATTEMPT_MS,
        );
        Ok(response)
    }

    /// Serves the callback: begins a session, and sends the browser to the page that it first asked for.
    ///
    /// # Errors
    /// The reason why the login has failed.
    pub async fn finish(&self, call: &HttpCall) -> HttpResult<HttpResponse> {
        let gateway = &call.node()?.gateway;
        let state = call.queries("state").next().unwrap_or_default();
        let attempt = format!("{ATTEMPT_COOKIE}{state}");
        let Some((target, _)) = self.open_cookie(&call.head.headers, &attempt) else {
            let has_cookie = cookies(&call.head.headers).any(|(name, _)| name == attempt);
            return Err(refusal(if has_cookie {
                "this login has expired, or the nodes differ in ottla.console.session.secret"
            } else {
                "this login has expired, was used before, or began in another browser; it also needs cookies"
            }));
        };
        let holder = self.redeem(call, &state).await?;
        gateway
            .check_name_of_person(&holder.user)
            .map_err(|reason| refusal(format!("user {:?}: {reason}", holder.user)))?;
        let caller = HttpCaller::member(&holder.user, &holder.groups.names, call.peer.address.ip());
        let named = gateway.named_groups();
        let content =
            SignOnSession::content_for(&holder, |group| named.contains(group)).map_err(refusal)?;
        self.use_once(state)?;
        gateway.report_sign_on(&caller);
        let mut response = redirect(&self.url(target.as_str().unwrap_or_default()));
        self.seal_cookie(
            &mut response,
            &self.cookie_name(SESSION_COOKIE),
            &content,
            self.session_ms,
        );
        self.delete_cookie(&mut response, &attempt);
        if self.has_logged_out(call) {
            self.delete_cookie(&mut response, &self.cookie_name(LOGGED_OUT_COOKIE));
        }
        Ok(response)
    }

    /// Writes a failure of [`Self::begin`] or [`Self::finish`] to the logs.
    pub fn report(call: &HttpCall, error: &HttpError) {
        if let Some(node) = &call.started {
            node.gateway.report_failed_sign_on(call.peer.address.ip(), &error.message);
        }
    }

    /// Exchanges the callback's code for an ID token, and checks that.
    async fn redeem(&self, call: &HttpCall, state: &str) -> HttpResult<TokenHolder> {
        let SignOn { env, client, keys, .. } = self;
        let parameter = |name| call.queries(name).next();
        if let Some(error) = parameter("error") {
            let description = parameter("error_description")
                .map(|text| format!(" ({text:.300})"))
                .unwrap_or_default();
            let advice =
                if error == "invalid_scope" { "; set ottla.console.oidc.scope" } else { "" };
            return Err(refusal(format!(
                "the provider has refused the login: {error:.100}{description}{advice}"
            )));
        }
        let provider = self.provider().await?;
        if parameter("iss").is_some_and(|issuer| issuer != provider.issuer()) {
            return Err(refusal("the response is from another issuer"));
        }
        let fields = [
            ("grant_type", "authorization_code"),
            ("code", &parameter("code").ok_or_else(|| refusal("the provider has sent no code"))?),
            ("redirect_uri", &self.url(CALLBACK_PATH)),
            ("code_verifier", &keys.derive("verifier", state)),
        ];
        let tokens = client.post(env, &provider, "token_endpoint", &fields).await?;
        let token = tokens["id_token"].as_str().ok_or_else(|| {
            refusal("the provider has sent no ID token; ottla.console.oidc.scope needs openid")
        })?;
        // Logins are rare, so each fetches the keys, and none can meet a key that the provider has replaced.
        let public_keys = client.keys(env, &provider).await?;
        let rules = ClaimRules { issuer: Some(provider.issuer().to_owned()), ..self.rules.clone() };
        let mut token = IdToken::check(token, &public_keys, &rules, &keys.derive("nonce", state))?;
        if token.lacks_claims() && provider.has_endpoint("userinfo_endpoint") {
            match client.userinfo(env, &provider, &tokens).await {
                // Providers leave out an empty list of groups, and some never open this endpoint to a client.
                Err(error) if !error.is_temporary && token.holder(env.wall_ms()).is_ok() => {
                    tracing::warn!(
                        "a user logs in without groups: the ID token has none, and {}",
                        error.message
                    );
                }
                userinfo => token.complete(&userinfo?)?,
            }
        }
        Ok(token.holder(env.wall_ms())?)
    }

    /// The metadata is kept only briefly, so that a browser is not sent to a provider that is down.
    async fn provider(&self) -> HttpResult<ProviderMetadata> {
        let mut last = self.flow.discovered.lock().await;
        if let Some((at, outcome)) = &*last
            && self.env.now().since(*at) < DISCOVERY_INTERVAL
        {
            return outcome.clone();
        }
        let outcome = self
            .client
            .discover(&self.env)
            .await
            .map_err(|error| HttpError::new(503, error.message));
        last.insert((self.env.now(), outcome)).1.clone()
    }

    fn use_once(&self, state: String) -> HttpResult<()> {
        let mut used = self.flow.used_states.lock();
        if used.contains(&state) {
            return Err(refusal("this login was used before"));
        }
        used.truncate(USED_STATES_MAX - 1);
        used.push_front(state);
        Ok(())
    }

    fn has_logged_out(&self, call: &HttpCall) -> bool {
        let logged_out = self.cookie_name(LOGGED_OUT_COOKIE);
        cookies(&call.head.headers).any(|(name, _)| name == logged_out)
    }
}

/// The page to which a login returns. Anything but a page of the console becomes the overview, and a very long query is dropped.
pub(super) fn checked_target(target: &str) -> &str {
    let path = target.split('?').next().unwrap_or_default();
    let leaves =
        |segment: &str| matches!(&*segment.to_ascii_lowercase().replace("%2e", "."), "." | "..");
    let is_page = path.starts_with("/console/")
        && !path.starts_with(LOGIN_PATH)
        && !path.contains(['\\', '#'])
        && !path.split('/').any(leaves)
        && target.bytes().all(|byte| byte.is_ascii_graphic());
    [target, path]
        .into_iter()
        .find(|one| is_page && one.len() <= TARGET_BYTES_MAX)
        .unwrap_or("/console/")
}

/// Status 401 would make the browser ask for a password.
fn refusal(reason: impl Into<String>) -> HttpError {
    HttpError::new(403, reason)
}

impl From<LoginRefusal> for HttpError {
    fn from(reason: LoginRefusal) -> HttpError {
        refusal(reason.to_string())
    }
}

impl From<ProviderError> for HttpError {
    fn from(error: ProviderError) -> HttpError {
        match error.code.as_str() {
            _ if error.is_temporary => HttpError::new(503, error.message),
            "invalid_client" | "unauthorized_client" => refusal(format!(
                "{}; check ottla.console.oidc.client.id and ottla.console.oidc.client.secret",
                error.message
            )),
            _ => refusal(error.message),
        }
    }
}

const ATTEMPT_COOKIE: &str = "ottla_login_";
const ATTEMPT_MS: i64 = 30 * 60_000;
const ATTEMPTS_BYTES_MAX: usize = 3500;
const DELETED_ATTEMPTS_MAX: usize = 8;
/// The target shares the 4 KiB of a response's headers with the session's cookie.
const TARGET_BYTES_MAX: usize = 700;
const USED_STATES_MAX: usize = 4096;
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_returns_only_to_a_page_of_the_console() {
        for kept in ["/console/topics/a.b?where=x%3D/../\\d", "/console/"] {
            assert_eq!(checked_target(kept), kept);
        }
        let others = "//a.test /\\a.test @a.test https://a.test/console/ /console/../x /console/%2E./x /console/..\\x /console/..# /console/\r\nx /console/login";
        for other in others.split(' ') {
            assert_eq!(checked_target(other), "/console/", "{other}");
        }
        assert_eq!(
            checked_target(&format!("/console/topics?q={:999}", 1).replace(' ', "x")),
            "/console/topics"
        );
    }
}
