//! The parts of a URL.

use std::fmt;

use crate::options::host_and_port;

/// A URL of the scheme http or https.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WebAddress {
    pub is_secure: bool,
    /// Host and port, as the URL has them.
    pub authority: String,
    pub host: String,
    pub port: u16,
    /// Path and query.
    pub target: String,
}

impl WebAddress {
    /// `None` if the URL has another form, or names a user.
    pub fn parse(url: &str) -> Option<WebAddress> {
        let (scheme, rest) = url.split('#').next()?.split_once("://")?;
        let (is_secure, usual_port) = match scheme.to_ascii_lowercase().as_str() {
            "http" => (false, 80),
            "https" => (true, 443),
            _ => return None,
        };
        let (authority, target) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        let (host, port) = host_and_port(authority)?;
        if host.is_empty()
            || authority.contains('@')
            || !rest.bytes().all(|byte| byte.is_ascii_graphic())
        {
            return None;
        }
        let has_port = authority.contains(':') && !authority.ends_with(']');
        Some(WebAddress {
            is_secure,
            authority: authority.to_owned(),
            host: host.to_ascii_lowercase(),
            port: if has_port { port } else { usual_port },
            target: format!("/{}", target.strip_prefix('/').unwrap_or(target)),
        })
    }

    /// Scheme, host and port.
    pub fn origin(&self) -> String {
        format!("{}://{}", if self.is_secure { "https" } else { "http" }, self.authority)
    }

    pub(crate) fn path(&self) -> &str {
        self.target.split('?').next().unwrap_or_default()
    }
}

/// Leaves out the query, which may hold a secret.
impl fmt::Display for WebAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.authority, self.path())
    }
}
