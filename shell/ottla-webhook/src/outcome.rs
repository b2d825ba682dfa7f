//! The outcome of the job that a worker runs for a record: a request of `queue push`, or a command of `queue work`.

use std::time::Duration;

use ottla_admin::Failure;

/// The result of a job. The text in a variant is the cause of the failure, which is shown to the user.
#[derive(Debug)]
pub enum JobOutcome {
    Accept,
    /// The record needs no work. It is accepted, but that says nothing about the service.
    Skip,
    /// The record can never succeed, so the group gives it up.
    Reject(String),
    /// The service has said that the record is invalid. It is rejected too, but a long run of such answers is reported.
    Invalid(String),
    /// The job has failed this time. The record is released, which uses up one of its delivery attempts.
    Release(String),
    /// A request has failed, and the worker must find out whether the record or the service is at fault.
    Failed(ServiceFailure),
    /// No job can succeed. The worker gives the record back and stops.
    Fatal {
        cause: String,
        failure: Failure,
    },
}

#[derive(Debug)]
pub struct ServiceFailure {
    pub kind: ServiceFailureKind,
    pub cause: String,
    /// The time for which the service wants no request.
    pub retry_after: Option<Duration>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServiceFailureKind {
    /// The service has not seen the record, so the record cannot be at fault.
    Unreachable,
    /// The service cannot take this record now, but perhaps others.
    Unavailable,
    /// The service calls the request invalid, which it also does for a wrong secret. A record that is blamed for this is rejected,
    /// and for any other kind it is released.
    BadRequest,
    /// The service has failed while it processed the record.
    Internal,
    /// The service has taken the request, and then closed the connection or stayed silent.
    NoAnswer,
    /// The service wants fewer requests.
    Throttled,
    /// The service wants no more requests.
    Gone,
    Other,
}

impl ServiceFailure {
    /// Whether the service has not seen the record, or has asked to get it later. That never costs the record a delivery.
    pub(crate) fn is_transient(&self) -> bool {
        use ServiceFailureKind::{Throttled, Unavailable, Unreachable};
        self.retry_after.is_some() || matches!(self.kind, Unreachable | Unavailable | Throttled)
    }
}

impl JobOutcome {
    pub fn failed(kind: ServiceFailureKind, cause: String) -> Self {
        JobOutcome::Failed(ServiceFailure { kind, cause, retry_after: None })
    }
}
