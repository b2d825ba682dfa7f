//! The path prefix under which a reverse proxy exposes this node. The proxy may strip it from requests, or pass it on.
//!
//! The node strips only a configured prefix. If a header could name the prefix, a client could reach routes that its proxy blocks.

use hyper::Uri;
use hyper::http::request::Parts;
use ottla_config::BrokerConfig;

use crate::base_url::PrefixedPath;
use crate::route::HttpRoute;
use crate::{answer, sites};

/// The maximum number of segments in a path prefix that the response to an unknown path suggests.
const GUESSED_SEGMENTS_MAX: usize = 4;

/// The configured prefixes. Each begins with a slash and has no trailing slash.
pub(crate) struct PathPrefixes {
    /// `ottla.http.path`, or empty.
    own: String,
    /// The path of `ottla.http.advertised.url`, or empty.
    advertised: String,
}

impl PathPrefixes {
    pub(crate) fn new(config: &BrokerConfig, routes: &[HttpRoute]) -> Result<PathPrefixes, String> {
        let given = config.ottla.http_path.as_deref().unwrap_or("/");
        let own = given.trim_end_matches('/').to_owned();
        let is_plain = |one: u8| one.is_ascii_alphanumeric() || b"-._~".contains(&one);
        let is_segment =
            |text: &str| !matches!(text, "" | "." | "..") && text.bytes().all(is_plain);
        if !given.starts_with('/') || !own.split('/').skip(1).all(is_segment) {
            return Err(format!("ottla.http.path is {given}; write a path such as /kafka"));
        }
        if begins_as_route(routes, &own) {
            return Err(format!(
                "ottla.http.path is {given}, and routes of this node begin alike; choose a path such as /kafka"
            ));
        }
        let url = config.ottla.http_advertised_url.as_ref().and_then(|url| url.parse::<Uri>().ok());
        let path = url.as_ref().map(|url| url.path().trim_end_matches('/'));
        let advertised =
            path.filter(|path| !begins_as_route(routes, path)).unwrap_or_default().to_owned();
        Ok(PathPrefixes { own, advertised })
    }

    /// The rest of `path` after the longest matching prefix.
    pub(crate) fn strip<'a>(&self, path: &'a str) -> Option<&'a str> {
        let rests = [&self.own, &self.advertised].map(|prefix| path.strip_prefix(prefix.as_str()));
        let rests =
            rests.into_iter().flatten().filter(|rest| rest.is_empty() || rest.starts_with('/'));
        rests.min_by_key(|rest| rest.len())
    }

    /// Strips the longest matching prefix from the request's path.
    pub(crate) fn remove(&self, head: &mut Parts) {
        if self.own.is_empty() && self.advertised.is_empty() {
            return;
        }
        let arrived = head.uri.path().to_owned();
        if let Some(rest) = self.strip(&arrived) {
            let query = head.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
            if let Ok(uri) = format!("{}{query}", if rest.is_empty() { "/" } else { rest }).parse()
            {
                head.uri = uri;
            }
        }
        head.extensions.insert(PrefixedPath { own_prefix: self.own.clone(), arrived });
    }
}

/// Guesses the prefix of a reverse proxy from an unknown path. It is the beginning of the path if the rest matches a route, or the
/// whole path if a browser asks for it with a trailing slash.
pub(crate) fn guess<'a>(routes: &[HttpRoute], head: &'a Parts) -> Option<&'a str> {
    let path = head.uri.path().trim_end_matches('/');
    if begins_as_route(routes, path) {
        return None;
    }
    let mut slots = path.match_indices('/').skip(1).take(GUESSED_SEGMENTS_MAX).map(|(at, _)| at);
    let found = slots.find(|at| routes.iter().any(|route| route.fits(&path[*at..])));
    let is_visit = sites::is_from_browser(&head.headers) && answer::is_html_wanted(&head.headers);
    found.map(|at| &path[..at]).or((is_visit && head.uri.path().ends_with('/')).then_some(path))
}

fn begins_as_route(routes: &[HttpRoute], path: &str) -> bool {
    let first = path.split('/').nth(1);
    first.is_some() && routes.iter().any(|route| route.pattern.split('/').nth(1) == first)
}
