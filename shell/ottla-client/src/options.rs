//! Settings that all parts of the client share: addresses, names and time limits.

use std::time::Duration;

/// The settings of a [`crate::Client`].
#[derive(Debug, Clone)]
pub struct ClientOptions {
    /// "host:port" of some of the cluster's brokers. The port defaults to 9092.
    pub bootstrap: Vec<String>,
    /// Sent with each request (`client.id`). Brokers use it in logs, metrics and quotas.
    pub client_id: String,
    /// Whether the caller identifies topics by id, as nodes of a cluster do. If so, the newest version of every request
    /// is used. Otherwise versions that identify topics only by id are avoided.
    pub topics_by_id: bool,
    /// Time limit for opening a connection, including name resolution and version negotiation.
    pub connect_timeout: Duration,
    /// Time limit for one response. When it passes, the connection is closed.
    pub request_timeout: Duration,
    /// Time limit for a call with all its retries.
    pub api_timeout: Duration,
    /// Metadata older than this is requested again.
    pub metadata_max_age: Duration,
    /// Wait before the first retry. It doubles with each retry.
    pub retry_backoff: Duration,
    /// Longest wait before a retry.
    pub retry_backoff_max: Duration,
}

impl ClientOptions {
    /// Default options with these comma-separated bootstrap addresses.
    pub fn new(bootstrap: &str) -> ClientOptions {
        let addresses = bootstrap.split(',').map(str::trim).filter(|address| !address.is_empty());
        ClientOptions { bootstrap: addresses.map(str::to_owned).collect(), ..Self::default() }
    }
}

impl Default for ClientOptions {
    fn default() -> ClientOptions {
        ClientOptions {
            bootstrap: vec!["localhost:9092".to_owned()],
            client_id: "ottla".to_owned(),
            topics_by_id: false,
            connect_timeout: Duration::from_secs(10),
            request_timeout: Duration::from_secs(30),
            api_timeout: Duration::from_secs(60),
            metadata_max_age: Duration::from_secs(300),
            retry_backoff: Duration::from_millis(50),
            retry_backoff_max: Duration::from_secs(1),
        }
    }
}

/// Splits "host:port", "host" or "[v6]:port" into host and port.
pub(crate) fn host_and_port(address: &str) -> Option<(&str, u16)> {
    const DEFAULT_PORT: u16 = 9092;
    // Addresses may begin with a protocol, as in Kafka's configuration. Only PLAINTEXT is accepted: `SSL://` would suggest that the
    // address turns on encryption, which it does not.
    let address = address.strip_prefix("PLAINTEXT://").unwrap_or(address);
    if let Some(rest) = address.strip_prefix('[') {
        let (host, rest) = rest.split_once(']')?;
        return match rest.strip_prefix(':') {
            Some(port) => Some((host, port.parse().ok()?)),
            None => rest.is_empty().then_some((host, DEFAULT_PORT)),
        };
    }
    match address.split_once(':') {
        Some((_, port)) if port.contains(':') => Some((address, DEFAULT_PORT)),
        Some(("", _)) => None,
        Some((host, port)) => Some((host, port.parse().ok()?)),
        None => (!address.is_empty()).then_some((address, DEFAULT_PORT)),
    }
}

#[cfg(test)]
mod tests {
    use super::host_and_port;

    #[test]
    fn addresses_are_split_into_host_and_port() {
        assert_eq!(host_and_port("a:1"), Some(("a", 1)));
        assert_eq!(host_and_port("a"), Some(("a", 9092)));
        assert_eq!(host_and_port("PLAINTEXT://a:7"), Some(("a", 7)));
        assert_eq!(host_and_port("[::1]:7"), Some(("::1", 7)));
        assert_eq!(host_and_port("[::1]"), Some(("::1", 9092)));
        assert_eq!(host_and_port("::1"), Some(("::1", 9092)));
        for bad in ["", ":1", "a:b", "a:99999", "[::1"] {
            assert_eq!(host_and_port(bad), None, "{bad}");
        }
    }
}
