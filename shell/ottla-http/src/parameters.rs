//! Rejects or warns about unknown query parameters, as `fields` does for a body.

use hyper::Method;

use crate::call::HttpCall;
use crate::error::{HttpError, HttpResult};
use crate::route::HttpRoute;
use crate::spelling;

/// Parameters that are never ignored, because on any route they would select other records or another change. They are normalized
/// as by [`spelling::normalized`].
const DECISIVE: [&str; 12] = [
    "partition",
    "partitionid",
    "offset",
    "key",
    "header",
    "timestamp",
    "format",
    "schemaid",
    "valueschemaid",
    "dryrun",
    "validateonly",
    "since",
];
const UNKNOWN_MAX: usize = 20;
const NAME_CHARS_MAX: usize = 64;

pub(crate) fn check(route: &HttpRoute, call: &HttpCall) -> HttpResult<()> {
    let pairs = call.head.uri.query().unwrap_or_default().split('&');
    let names = pairs.filter_map(|pair| pair.split('=').next()).filter(|name| !name.is_empty());
    let known = || route.query.iter().map(|(name, ..)| *name);
    let unknown = names.filter(|name| known().all(|own| own != *name));
    for (count, name) in unknown.enumerate() {
        let name: String = name.chars().take(NAME_CHARS_MAX).collect();
        let is_meant =
            |own: &&str| call.queries(own).next().is_none() && spelling::resembles(&name, own);
        // The parameters of a DELETE are filters, so ignoring one would delete more than the caller intended.
        let is_filter = route.method == Method::DELETE && !route.query.is_empty();
        let is_decisive = is_filter || DECISIVE.contains(&spelling::normalized(&name).as_str());
        let advice = match known().find(is_meant) {
            Some(meant) => format!("write {meant}, or leave it out"),
            None if !is_decisive && count < UNKNOWN_MAX => {
                call.warn(format!("the parameter {name} is unknown and was ignored"));
                continue;
            }
            None if route.query.is_empty() => "this route has none".to_owned(),
            None => format!("this route has {}", known().collect::<Vec<_>>().join(", ")),
        };
        return Err(HttpError::new(400, format!("the parameter {name} is unknown: {advice}")));
    }
    Ok(())
}
