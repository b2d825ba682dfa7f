//! The network: listeners, connections, and the limits on both. Requests are handled in `api`.

pub(crate) mod bound;
pub(crate) mod budget;
pub(crate) mod gate;
pub(crate) mod controller_limits;
pub(crate) mod named_limits;
pub(crate) mod hello;
pub(crate) mod pool;
mod pending_logins;
pub(crate) mod pace;
pub(crate) mod report;

mod upload;
pub(crate) mod intake;
mod low_watermark;
mod outgoing;
mod tls;
mod socket;

mod connection;

pub(crate) mod listener;
