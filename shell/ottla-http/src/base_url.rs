//! The URL by which a caller has reached this node, also through proxies.

use hyper::HeaderMap;

/// A request extension that is added if the node has a path prefix. It holds `ottla.http.path`, and the request's path before the
/// prefix was stripped.
#[derive(Clone)]
pub(crate) struct PrefixedPath {
    pub(crate) own_prefix: String,
    pub(crate) arrived: String,
}

/// Returns the base URL: scheme, host and path prefix, without a trailing slash. `Forwarded` (RFC 7239) takes precedence over the
/// older headers. With several proxies the first entry counts, because that proxy saw the original request. `own_prefix` is used
/// unless a proxy sends a prefix.
pub(crate) fn of_request(
    headers: &HeaderMap,
    has_tls: bool,
    local: &str,
    own_prefix: &str,
) -> String {
    let first = |name: &str| {
        let entry = headers.get(name)?.to_str().ok()?.split(',').next()?.trim();
        Some(entry).filter(|entry| !entry.is_empty())
    };
    let forwarded = |wanted: &str| {
        let mut pairs = first("forwarded")?.split(';').filter_map(|pair| pair.split_once('='));
        let (_, value) = pairs.find(|(name, _)| name.trim().eq_ignore_ascii_case(wanted))?;
        Some(value.trim().trim_matches('"')).filter(|value| !value.is_empty())
    };
    let own_scheme = if has_tls { "https" } else { "http" };
    let scheme = forwarded("proto").or_else(|| first("x-forwarded-proto")).unwrap_or(own_scheme);
    let scheme = scheme.to_ascii_lowercase();
    let host = forwarded("host").or_else(|| first("x-forwarded-host")).or_else(|| first("host"));
    let mut url = format!("{scheme}://{}", host.unwrap_or(local));
    let has_port = url.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    let usual_port = if scheme == "https" { "443" } else { "80" };
    if let Some(port) = first("x-forwarded-port").filter(|port| *port != usual_port)
        && !has_port
        && forwarded("host").is_none()
    {
        url.extend([":", port]);
    }
    let prefix = first("x-forwarded-prefix").filter(|prefix| prefix.starts_with('/'));
    url + prefix.unwrap_or(own_prefix).trim_end_matches('/')
}

/// The host in the value of `ottla.http.advertised.url`. `None` if that is no URL of HTTP.
pub(crate) fn advertised_host(url: &str) -> Option<String> {
    let url: hyper::Uri = url.parse().ok()?;
    let is_http = matches!(url.scheme_str(), Some("http" | "https")) && url.query().is_none();
    url.host().filter(|host| is_http && !host.is_empty()).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_url_is_that_of_the_first_proxy() {
        for (lines, expected) in [
            ("", "http://127.0.0.1:1"),
            ("host: a:1", "http://a:1"),
            ("host: a:1\nforwarded: for=1.2.3.4", "http://a:1"),
            ("host: a\nforwarded: for=x; Host=\"[::1]:8\";proto=HTTPS, host=c", "https://[::1]:8"),
            ("x-forwarded-host: b\nforwarded: host=c\nx-forwarded-port: 9", "http://c"),
            (
                "x-forwarded-host: b, c\nx-forwarded-proto: https\nx-forwarded-port: 443",
                "https://b",
            ),
            (
                "host: [::1]\nx-forwarded-port: 8\nx-forwarded-prefix: /kafka/",
                "http://[::1]:8/kafka",
            ),
            ("x-forwarded-host: b:7\nx-forwarded-port: 8", "http://b:7"),
        ] {
            let pairs = lines.lines().map(|line| line.split_once(": ").unwrap());
            let headers = pairs.map(|(name, text)| (name.parse().unwrap(), text.parse().unwrap()));
            assert_eq!(
                of_request(&headers.collect(), false, "127.0.0.1:1", ""),
                expected,
                "{lines}"
            );
        }
    }

    #[test]
    fn an_advertised_url_needs_its_scheme() {
        let hosts =
            ["https://a.example:1/kafka/", "a:1", "ftp://a", "http://a?b"].map(advertised_host);
        assert_eq!(hosts, [Some("a.example".to_owned()), None, None, None]);
    }
}
