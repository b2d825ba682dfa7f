//! Keeps the pages of other sites out. A browser names such a page in `Origin`. A page whose own host name was pointed
//! at this node (DNS rebinding) has no foreign origin, but it has a foreign `Host`.

use std::net::IpAddr;

use hyper::header::{self, HeaderValue};
use hyper::http::request::Parts;
use hyper::{HeaderMap, Method};
use ottla_config::{Advertised, BrokerConfig};

use crate::error::{HttpError, HttpResult};

/// Host names with these endings are local: public DNS does not give them to another site.
const LOCAL_ENDS: [&str; 5] = [".localhost", ".local", ".internal", ".svc", ".home.arpa"];

pub(crate) struct SiteRules {
    origins: Vec<String>,
    hosts: Vec<String>,
}

impl SiteRules {
    /// `own_hosts` are further names of this machine.
    pub(crate) fn new(config: &BrokerConfig, own_hosts: impl Iterator<Item = String>) -> SiteRules {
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
        }
    }

    /// Returns the headers that let a page of an allowed other site read the answer. `may_navigate` admits a click on
    /// a link of any site.
    pub(crate) fn check_origin(
        &self,
        head: &Parts,
        may_navigate: bool,
        has_login: bool,
    ) -> HttpResult<HeaderMap> {
        let headers = &head.headers;
        let text = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or("?"));
        let refused = |site: &str| {
            let advice = "add its origin to ottla.http.allowed.origins";
            HttpError::new(403, format!("a page of {site} may not call this node; {advice}"))
        };
        let mut granted = HeaderMap::new();
        let Some(origin) = text("origin") else {
            // Images, scripts and frames come without an origin.
            let is_foreign = matches!(text("sec-fetch-site"), Some("cross-site" | "same-site"));
            let is_link = may_navigate && text("sec-fetch-dest") == Some("document");
            return if is_foreign && !is_link { Err(refused("another site")) } else { Ok(granted) };
        };
        let is_own = match text("sec-fetch-site") {
            Some(site) => site == "same-origin",
            None => origin.split_once("://").is_some_and(|(_, host)| Some(host) == text("host")),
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

    /// For callers without a login. A browser sends a login only to the host that it belongs to.
    pub(crate) fn check_host(&self, headers: &HeaderMap) -> HttpResult<()> {
        let Some(host) = headers.get(header::HOST) else { return Ok(()) };
        let host = String::from_utf8_lossy(host.as_bytes()).to_ascii_lowercase();
        let name = host.split(':').next().unwrap_or_default();
        let is_local = host.starts_with('[')
            || !name.contains('.')
            || name.parse::<IpAddr>().is_ok()
            || LOCAL_ENDS.iter().any(|end| name.trim_end_matches('.').ends_with(end));
        if is_local || self.hosts.iter().any(|own| own == "*" || own.eq_ignore_ascii_case(name)) {
            return Ok(());
        }
        Err(HttpError::new(
            403,
            format!("{name} is not a name of this node; add it to ottla.http.allowed.hosts"),
        ))
    }
}

/// A browser sends such a request with its own logins, and does not ask first whether the node allows that.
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
