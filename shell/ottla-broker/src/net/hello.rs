//! Detects clients that speak HTTP or TLS by their first bytes: browsers, health checks, proxies, and Kafka clients
//! with the wrong protocol. The log then names the mistake. Otherwise a person would see only closed connections.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use ottla_env::MonoTime;
use parking_lot::Mutex;

/// The same client is logged again after this time.
const REPORTED_FOR: Duration = Duration::from_secs(600);
/// Largest number of clients that are remembered for this.
const REPORTED_MAX: usize = 1024;

/// The protocol of a client that does not speak the listener's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Hello {
    Http,
    Tls,
    /// A client that does not speak TLS to a listener with TLS.
    Plaintext,
}

impl Hello {
    /// Recognizes the protocol by the first four bytes. Kafka clients send the length of a request there, which never
    /// looks like these.
    pub(crate) fn of(start: [u8; 4]) -> Option<Hello> {
        match &start {
            b"GET " | b"PUT " | b"POST" | b"HEAD" | b"DELE" | b"OPTI" | b"PATC" | b"CONN"
            | b"TRAC" | b"PRI " => Some(Hello::Http),
            // A TLS record of type handshake, SSL 3 to TLS 1.3.
            [0x16, 3, 0..=4, _] => Some(Hello::Tls),
            _ => None,
        }
    }

    /// The response in the client's protocol. Kafka clients get none: Java takes a TLS alert for the length of a huge response
    /// (KAFKA-4090).
    pub(crate) fn answer(self) -> &'static [u8] {
        match self {
            Hello::Http => {
                b"HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nContent-Length: 64\r\n\
                  Connection: close\r\n\r\n\
                  This port belongs to a Kafka broker, which does not speak HTTP.\n"
            }
            Hello::Tls | Hello::Plaintext => b"",
        }
    }
}

impl std::fmt::Display for Hello {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Hello::Http => "the client speaks HTTP",
            Hello::Tls => "the client speaks TLS",
            Hello::Plaintext => "the client does not speak TLS",
        })
    }
}

/// Clients of other protocols that were logged, with the time.
#[derive(Default)]
pub(crate) struct WrongHellos(Mutex<BTreeMap<(IpAddr, Hello), MonoTime>>);

impl WrongHellos {
    /// Logs a client, unless it was logged in the last [`REPORTED_FOR`].
    pub(crate) fn tell(&self, hello: Hello, client: IpAddr, port: u16, now: MonoTime) {
        if !self.is_due(hello, client, now) {
            return;
        }
        match hello {
            Hello::Http => tracing::warn!(
                %client,
                "a client speaks HTTP on the Kafka port {port}; correct the client's address, or, if it is a health \
                 check, let it only open a TCP connection"
            ),
            Hello::Tls => tracing::warn!(
                %client,
                "a client speaks TLS on the Kafka port {port}, which has no TLS; set security.protocol=PLAINTEXT in \
                 that client, or SASL_PLAINTEXT if it logs in"
            ),
            Hello::Plaintext => tracing::warn!(
                %client,
                "a client speaks without TLS on the Kafka port {port}, which has TLS; set security.protocol=SSL in \
                 that client, or SASL_SSL if it logs in"
            ),
        }
    }

    fn is_due(&self, hello: Hello, client: IpAddr, now: MonoTime) -> bool {
        let mut reported = self.0.lock();
        let key = (client.to_canonical(), hello);
        if reported.get(&key).is_some_and(|at| now < *at + REPORTED_FOR) {
            return false;
        }
        if reported.len() >= REPORTED_MAX {
            reported.retain(|_, at| now < *at + REPORTED_FOR);
        }
        // So many clients are probably a port scan or an attack. They must not fill the log.
        if reported.len() >= REPORTED_MAX {
            return false;
        }
        reported.insert(key, now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_protocols_are_recognized() {
        assert_eq!(Hello::of(*b"GET "), Some(Hello::Http));
        assert_eq!(Hello::of([0x16, 3, 1, 2]), Some(Hello::Tls));
        for length in [0, 50, 104_857_600, i32::MAX, -1] {
            assert_eq!(Hello::of(length.to_be_bytes()), None, "{length}");
        }
    }

    #[test]
    fn the_http_answer_has_the_right_length() {
        let text = std::str::from_utf8(Hello::Http.answer()).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        assert!(head.contains(&format!("Content-Length: {}\r\n", body.len())), "{}", body.len());
    }

    #[test]
    fn a_client_is_logged_every_ten_minutes_and_a_crowd_is_not() {
        let wrong_hellos = WrongHellos::default();
        let at = |seconds| MonoTime::default() + Duration::from_secs(seconds);
        let client = |number: u32| IpAddr::from(number.to_be_bytes());
        assert!(wrong_hellos.is_due(Hello::Http, client(1), at(0)));
        assert!(!wrong_hellos.is_due(Hello::Http, client(1), at(599)));
        assert!(wrong_hellos.is_due(Hello::Tls, client(1), at(599)));
        assert!(wrong_hellos.is_due(Hello::Http, client(1), at(600)));
        let logged =
            (10..5000).filter(|number| wrong_hellos.is_due(Hello::Http, client(*number), at(700)));
        assert_eq!(logged.count(), REPORTED_MAX - 2);
        assert!(wrong_hellos.is_due(Hello::Http, client(9), at(1300)));
    }
}
