//! Delivers records to a webhook (ADR 62): it signs and sends the requests, judges their answers, and decides which record goes next
//! and when to pause. It reads no flags and prints nothing. The loop that acquires and acknowledges the records is in `ottla-tools`.
//!
//! Modules are listed lowest first: each uses only those above it.

mod outcome;
mod outage;
mod dispatcher;

mod files;
mod signature;
mod answer;
mod forwarding;
mod receiver;

pub use dispatcher::{Dispatcher, Suspect};
pub use outage::{Outage, REPORT_INTERVAL};
pub use outcome::{JobOutcome, ServiceFailure, ServiceFailureKind};
pub use receiver::{Receiver, ReceiverOptions, RequestBody};
