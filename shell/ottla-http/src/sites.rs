//! Protects against requests from web pages of other sites (CSRF). A browser names such a page in `Origin`. A page whose own host
//! name was pointed at this node (DNS rebinding) has no foreign origin, but it has a foreign `Host`.
//!
//! A proxy may replace `Host`, and over plain HTTP a browser does not say whether a page is the site's own. So the
//! console's scripts send a header that a page of another site cannot send (ADR 52).

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use hyper::header::{self, HeaderValue};
use hyper::http::request::Parts;
use hyper::{HeaderMap, Method};
use ottla_config::{Advertised, BrokerConfig};
use ottla_env::os::OsEnv;
use ottla_env::{Env, MonoTime};
use parking_lot::Mutex;

use crate::base_url;
use crate::error::{HttpError, HttpResult};

/// Host names with these endings are local: public DNS does not give them to another site.
const LOCAL_ENDS: [&str; 6] = [".localhost", ".local", ".internal", ".svc", ".home.arpa", ".test"];
/// A page of another site can send this header only after a CORS preflight, which the console never grants.
const SCRIPT_HEADER: &str = "ottla-script";
/// Within this period each distinct rejection is logged once. The next constants limit their number and their length.
const LOG_ROUND: Duration = Duration::from_secs(600);
const LOGGED_MAX: usize = 16;
const LOGGED_BYTES_MAX: usize = 512;

pub(crate) struct SiteRules {
    origins: Vec<String>,
    hosts: Vec<String>,
    env: OsEnv,
    /// The end of the current period, and the rejections logged in it.
    logged: Mutex<(MonoTime, BTreeSet<String>)>,
}

/// The route that a request is for.
#[derive(Clone, Copy)]
pub(crate) struct SiteTarget {
    /// Whether a link on another site may open this route in the browser.
    pub(crate) may_navigate: bool,
    pub(crate) is_console: bool,
}

impl SiteRules {
    /// `own_hosts` are further names of this machine.
    pub(crate) fn new(
        env: &OsEnv,
        config: &BrokerConfig,
        own_hosts: impl Iterator<Item = String>,
    ) -> SiteRules {
        let advertised =
            config.listeners.iter().filter_map(|listener| match &listener.advertised {
                Advertised::At { host, .. } => Some(host.clone()),
                Advertised::Auto => None,
            });
        let origins = config.ottla.http_allowed_origins.iter();
        SiteRules {
            origins: origins.map(|origin| origin.trim_end_matches('/').to_owned()).collect(),
            hosts: config
                .ottla
                .http_allowed_hosts
                .iter()
                .cloned()
                .chain(advertised)
                .chain(own_hosts)
                .collect(),
            env: env.clone(),
            logged: Mutex::default(),
        }
    }

    /// Creates an error that names a setting, and also logs it, because a page or a program may hide the response from the user.
    pub(crate) fn refusal(&self, code: u32, text: String) -> HttpError {
        let now = self.env.now();
        let line = &text[..text.floor_char_boundary(LOGGED_BYTES_MAX)];
        let (until, lines) = &mut *self.logged.lock();
        if now >= *until {
            (*until, *lines) = (now + LOG_ROUND, BTreeSet::new());
        }
        if lines.len() < LOGGED_MAX && lines.insert(line.to_owned()) {
            tracing::warn!("an HTTP request is refused: {}", line.escape_debug());
        }
        HttpError::new(code, text)
    }

    /// Checks the request's origin. Returns the CORS headers that let a page of an allowed other site read the response.
    pub(crate) fn check_origin(
        &self,
        head: &Parts,
        target: SiteTarget,
        has_login: bool,
    ) -> HttpResult<HeaderMap> {
        let headers = &head.headers;
        let text = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or("?"));
        let refused = |site: &str| {
            let advice = "add its origin to ottla.http.allowed.origins";
            self.refusal(403, format!("a page of {site} may not call this node; {advice}"))
        };
        let mut granted = HeaderMap::new();
        let Some(origin) = text("origin") else {
            // A request without `Origin` may still come from another site, because browsers send none for images, scripts and
            // frames.
            let is_foreign = matches!(text("sec-fetch-site"), Some("cross-site" | "same-site"));
            let is_link = target.may_navigate && text("sec-fetch-dest") == Some("document");
            return if is_foreign && !is_link { Err(refused("another site")) } else { Ok(granted) };
        };
        let is_own = match text("sec-fetch-site") {
            Some(site) => site == "same-origin",
            None if target.is_console && is_from_script(headers) => origin.contains("://"),
            None => is_asked_site(origin, headers),
        };
        if self.origins.iter().any(|allowed| allowed.eq_ignore_ascii_case(origin)) {
            granted.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, headers[header::ORIGIN].clone());
            granted
                .insert(header::ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
        } else if self.origins.iter().any(|allowed| allowed == "*") {
            if has_login && !is_own && could_be_form(head) {
                let text = "a page of another site must send its login with a Content-Type of JSON";
                return Err(HttpError::new(403, text));
            }
            granted.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
        } else if !is_own {
            return Err(refused(origin));
        }
        Ok(granted)
    }

    /// Rejects a request whose host name is not one of this node's (DNS rebinding). Only callers without a login need this check,
    /// because a browser sends a login only to the host that it belongs to.
    pub(crate) fn check_host(&self, headers: &HeaderMap) -> HttpResult<()> {
        let text = |name: &str| Some(String::from_utf8_lossy(headers.get(name)?.as_bytes()));
        // Check `Origin` too, because a proxy may have replaced `Host`. That is not needed if the browser sends `Sec-Fetch-Site`,
        // which it does only for a host whose certificate it has checked, or for its own machine.
        let origin = text("origin").filter(|origin| {
            let is_allowed =
                |allowed: &String| allowed == "*" || allowed.eq_ignore_ascii_case(origin);
            !headers.contains_key("sec-fetch-site") && !self.origins.iter().any(is_allowed)
        });
        let host = text("host");
        let page = origin.as_deref().and_then(authority);
        host.as_deref().into_iter().chain(page).try_for_each(|host| self.check_name(host))
    }

    fn check_name(&self, host: &str) -> HttpResult<()> {
        let host = host.to_ascii_lowercase();
        let name = host.split(':').next().unwrap_or_default();
        let is_local = host.starts_with('[')
            || !name.contains('.')
            || name.parse::<IpAddr>().is_ok()
            || LOCAL_ENDS.iter().any(|end| name.trim_end_matches('.').ends_with(end));
        if is_local || self.hosts.iter().any(|own| own == "*" || own.eq_ignore_ascii_case(name)) {
            return Ok(());
        }
        Err(self.refusal(
            403,
            format!("{name} is not a name of this node; add it to ottla.http.allowed.hosts"),
        ))
    }
}

/// Whether an origin has the host and the port that the browser has asked for, directly or at the first proxy.
fn is_asked_site(origin: &str, headers: &HeaderMap) -> bool {
    let Some(own) = authority(origin) else { return false };
    let asked = base_url::of_request(headers, false, "", "");
    headers.get(header::HOST).is_some_and(|host| host.as_bytes() == own.as_bytes())
        || authority(&asked).is_some_and(|asked| asked.eq_ignore_ascii_case(own))
}

/// The host and the port of a URL, without a port that is its scheme's usual one.
fn authority(url: &str) -> Option<&str> {
    let (scheme, rest) = url.split_once("://")?;
    let whole = rest.split('/').next().filter(|whole| !whole.is_empty())?;
    Some(whole.strip_suffix(if scheme == "https" { ":443" } else { ":80" }).unwrap_or(whole))
}

/// Whether one of the console's scripts has sent the request.
pub fn is_from_script(headers: &HeaderMap) -> bool {
    headers.contains_key(SCRIPT_HEADER)
}

/// Whether an HTML form could have sent the request. A browser sends such a request with its stored credentials, and without a CORS
/// preflight.
fn could_be_form(head: &Parts) -> bool {
    let media_type = head.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let media_type = media_type.unwrap_or_default().to_ascii_lowercase();
    let kind = media_type.strip_prefix("application/");
    head.method == Method::POST && kind.is_none_or(|kind| kind.starts_with("x-www-form-urlencoded"))
}

/// Whether a browser may have sent the request. A script can change these headers, but not remove both.
pub(crate) fn is_from_browser(headers: &HeaderMap) -> bool {
    headers.contains_key(header::ACCEPT_LANGUAGE)
        || headers
            .get(header::USER_AGENT)
            .is_some_and(|agent| agent.as_bytes().starts_with(b"Mozilla/"))
}
