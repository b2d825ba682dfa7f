//! The state of one connection that its requests share.

use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;

use hyper::header::HeaderValue;
use ottla_broker::callers::CallerLogin;
use ottla_env::MonoTime;
use ottla_env::os::UnsentLimiter;
use parking_lot::Mutex;

use crate::slots::ConnectionSlot;

pub struct HttpPeer {
    pub(crate) address: SocketAddr,
    /// The address that the client has reached.
    pub(crate) local: SocketAddr,
    /// The listener is bound to a loopback address. A connection from 127.0.0.1 to another listener does not count: a
    /// proxy beside the node may have made it for anybody.
    pub(crate) is_private: bool,
    pub(crate) has_tls: bool,
    /// The user that the client's certificate names.
    pub(crate) certified: Option<String>,
    /// The last login, with the header `Authorization` that it came from.
    pub(crate) login: Mutex<Option<(Option<HeaderValue>, CallerLogin)>>,
    /// The deadline by which the client must have read the metrics page that is being sent.
    pub(crate) page_until: Mutex<Option<MonoTime>>,
    /// A handler sets this if it needs `has_left`. Detecting a disconnect costs an extra socket read, so it is off by default.
    pub is_watched: AtomicBool,
    /// The client has closed its side of the connection.
    pub has_left: AtomicBool,
    /// The warnings for the response to the current request.
    pub(crate) warnings: Mutex<Vec<String>>,
    pub(crate) place: ConnectionSlot,
    /// `None` for a call from the node itself.
    pub(crate) unsent_limiter: Option<UnsentLimiter>,
}

impl HttpPeer {
    /// From now on, a write waits while the socket has this many bytes that it has not sent.
    pub fn limit_unsent_bytes(&self, bytes: u32) {
        if let Some(limiter) = &self.unsent_limiter {
            limiter.set(bytes);
        }
    }

    /// Sets the deadline when a metrics page begins, or with `None` clears it at the end.
    pub(crate) fn set_page(&self, until: Option<MonoTime>) {
        *self.page_until.lock() = until;
        self.place.set_gets_page(until.is_some());
    }
}
