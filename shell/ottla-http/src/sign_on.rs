//! Single sign-on for the console, by OpenID Connect (ADR 65): the settings, and the session's cookie. `flow` has the login itself.

use hyper::header::{COOKIE, HeaderValue, LOCATION, SET_COOKIE};
use hyper::{HeaderMap, StatusCode};
use ottla_broker::callers::{claim_rules, login_listener};
use ottla_client::issuer::OpenIdClient;
use ottla_client::web::WebAddress;
use ottla_config::{BrokerConfig, is_loopback};
use ottla_env::Env;
use ottla_env::os::OsEnv;
use ottla_sasl::oauth::{ClaimRules, CookieKeys};
pub use ottla_sasl::oauth::{ClaimedGroups, SignOnSession};
use serde_json::Value;

use crate::answer::{self, HttpResponse};
use crate::call::{HttpCall, escaped};

mod flow;

/// The route that asks for a password. It lies directly below `/console/`, so that a browser then sends the password to all pages.
pub const PASSWORD_PATH: &str = "/console/password";
pub const LOGIN_PATH: &str = "/console/login";
pub const CALLBACK_PATH: &str = "/console/login/callback";

pub struct SignOn {
    env: OsEnv,
    client: OpenIdClient,
    rules: ClaimRules,
    scope: Option<String>,
    /// `ottla.console.oidc.url`. Its path has no slash at the end.
    site: WebAddress,
    keys: CookieKeys,
    /// The end of the cookies' names. A browser shares cookies between the ports of a host, where other clusters may listen.
    name_suffix: String,
    session_ms: i64,
    flow: flow::FlowState,
}

impl SignOn {
    /// `None` if sign-on is off. The provider is not contacted, because a node must start without it.
    ///
    /// # Errors
    /// If a setting is missing or wrong.
    pub async fn open(env: &OsEnv, config: &BrokerConfig) -> Result<Option<SignOn>, String> {
        let own = &config.ottla;
        if !own.console
            || !config.is_broker()
            || [&own.console_oidc_issuer, &own.console_oidc_client_id, &own.console_oidc_url]
                .iter()
                .all(|key| key.is_none())
        {
            return Ok(None);
        }
        let value = |key: &str| {
            let text = config.layers.set_value(&format!("ottla.console.{key}"))?.trim();
            (!text.is_empty()).then(|| text.to_owned())
        };
        let needed = |key: &str| {
            value(key).ok_or_else(|| format!("the console's sign-on needs ottla.console.{key}"))
        };
        let client = OpenIdClient {
            issuer: needed("oidc.issuer")?,
            client_id: needed("oidc.client.id")?,
            client_secret: value("oidc.client.secret"),
            truststore: own.console_oidc_truststore.clone(),
            truststore_setting: "ottla.console.oidc.truststore.location",
        };
        client
            .check(env)
            .await
            .map_err(|fault| format!("the console's sign-on (ottla.console.oidc.*): {fault}"))?;
        let site = site_of(&needed("oidc.url")?)
            .ok_or("ottla.console.oidc.url must be the address that people open, such as https://kafka.example.com")?;
        let secret = value("session.secret").filter(|secret| secret.len() >= SECRET_BYTES_MIN).ok_or_else(|| {
            format!("the console's sign-on needs ottla.console.session.secret, with {SECRET_BYTES_MIN} characters or more; `openssl rand -hex 32` makes one")
        })?;
        if !config.has_authorizer() {
            return Err("with ottla.console.oidc.issuer and without an authorizer, everybody whom the provider knows could do everything; \
                set authorizer.class.name".to_owned());
        }
        if config.security.allow_everyone_if_no_acl_found {
            tracing::warn!(
                "with allow.everyone.if.no.acl.found, everybody whom {} knows may use each resource that has no ACL",
                client.issuer
            );
        }
        if !site.is_secure && !is_loopback(&site.host) {
            tracing::warn!(
                "ottla.console.oidc.url has no https, so whoever reads the network can take over a session"
            );
        }
        let listener = login_listener(config).map_or("HTTP", |listener| &listener.name);
        let rules = ClaimRules {
            audiences: vec![client.client_id.clone()],
            // Only people log in here. One who lacks the people's claim must not get an application's name.
            fallback_claims: Vec::new(),
            ..claim_rules(&config.layers, listener)?
        };
        let keys = CookieKeys::new(&secret, client.issuer.trim_end_matches('/'), &client.client_id);
        Ok(Some(SignOn {
            env: env.clone(),
            client,
            rules,
            scope: own.console_oidc_scope.clone(),
            site,
            name_suffix: keys.derive("cookie name", "")[..6].to_owned(),
            keys,
            session_ms: own.console_session_ms,
            flow: Default::default(),
        }))
    }

    pub(crate) fn session(&self, headers: &HeaderMap) -> Option<SignOnSession> {
        let (content, end_ms) = self.open_cookie(headers, &self.cookie_name(SESSION_COOKIE))?;
        SignOnSession::from_content(content, end_ms)
    }

    /// Sends a browser without a session to the login. That goes through the configured URL, because the browser may have used another
    /// name for this node, and would then not bring its cookie to the callback.
    pub(crate) fn redirect_to_login(&self, call: &HttpCall) -> HttpResponse {
        let target = call.head.uri.path_and_query().map_or("", |target| target.as_str());
        redirect(&format!("{}?to={}", self.url(LOGIN_PATH), escaped(flow::checked_target(target))))
    }

    /// Deletes the session's cookie. The provider still knows the browser, and would let the next person in without a question. So a
    /// further cookie makes the next login ask for credentials.
    pub fn log_out(&self) -> HttpResponse {
        const REMEMBERED_MS: i64 = 30 * 86_400_000;
        let mut response = answer::empty();
        self.delete_cookie(&mut response, &self.cookie_name(SESSION_COOKIE));
        self.set_cookie(&mut response, &self.cookie_name(LOGGED_OUT_COOKIE), "true", REMEMBERED_MS);
        response
    }

    fn url(&self, path: &str) -> String {
        format!("{}{}{path}", self.site.origin(), self.site.target)
    }

    fn cookie_name(&self, kind: &str) -> String {
        format!("{kind}{}", self.name_suffix)
    }

    fn open_cookie(&self, headers: &HeaderMap, name: &str) -> Option<(Value, i64)> {
        let mut named = cookies(headers).filter(|(own, _)| *own == name);
        named.find_map(|(_, value)| self.keys.open(name, value, self.env.wall_ms()))
    }

    fn seal_cookie(&self, response: &mut HttpResponse, name: &str, content: &Value, life_ms: i64) {
        let value = self.keys.seal(
            name,
            content,
            self.env.wall_ms().saturating_add(life_ms),
            self.random(),
        );
        self.set_cookie(response, name, &value, life_ms);
    }

    fn delete_cookie(&self, response: &mut HttpResponse, name: &str) {
        self.set_cookie(response, name, "", 0);
    }

    fn set_cookie(&self, response: &mut HttpResponse, name: &str, value: &str, life_ms: i64) {
        let path = if name.starts_with(SESSION_COOKIE) { "/console" } else { LOGIN_PATH };
        let secure = if self.site.is_secure { "; Secure" } else { "" };
        let cookie = format!(
            "{name}={value}; Path={}{path}; Max-Age={}; HttpOnly; SameSite=Lax{secure}",
            self.site.target,
            life_ms / 1000
        );
        response
            .headers_mut()
            .extend(HeaderValue::from_str(&cookie).map(|cookie| (SET_COOKIE, cookie)));
    }

    fn random(&self) -> [u8; 16] {
        let mut bytes = [0; 16];
        self.env.fill_random(&mut bytes);
        bytes
    }
}

/// Status 303.
pub fn redirect(location: &str) -> HttpResponse {
    let mut response = answer::with_status(StatusCode::SEE_OTHER, answer::empty());
    response.headers_mut().extend(HeaderValue::from_str(location).map(|url| (LOCATION, url)));
    response
}

/// People copy the address from their browser, so it may end with the console's own path.
fn site_of(url: &str) -> Option<WebAddress> {
    let site = WebAddress::parse(url)?;
    let path = site.target.trim_end_matches('/');
    let target = path
        .strip_suffix(CALLBACK_PATH)
        .or(path.strip_suffix("/console"))
        .unwrap_or(path)
        .to_owned();
    (!url.contains(['?', '#', ';'])).then_some(WebAddress { target, ..site })
}

/// The names and values of a request's cookies. Those of other applications on the same host may have any bytes.
fn cookies(headers: &HeaderMap) -> impl Iterator<Item = (&str, &str)> {
    let pairs =
        headers.get_all(COOKIE).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    pairs.filter_map(|pair| str::from_utf8(pair).ok()?.trim().split_once('='))
}

const SESSION_COOKIE: &str = "ottla_session_";
const LOGGED_OUT_COOKIE: &str = "ottla_logged_out_";
const SECRET_BYTES_MIN: usize = 32;
