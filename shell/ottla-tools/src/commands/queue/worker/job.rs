//! The interface between a worker's loop and the job that it runs for each record.

use std::time::Duration;

use ottla_client::LockedRecord;

use crate::commands::Failure;

/// The work on one record: a command for `queue work`, and a request for `queue push`.
pub(in crate::commands::queue) trait JobKind {
    /// The plural noun by which messages to the user call these jobs.
    const NAME: &'static str;

    /// The worker runs the future as a task of its own, and renews the record's lock meanwhile. Dropping it must stop the work.
    fn start(&self, record: &LockedRecord) -> impl Future<Output = JobOutcome> + Send + 'static;
}

/// The result of a job. The text in a variant is the cause of the failure, which is shown to the user.
#[derive(Debug)]
pub(in crate::commands::queue) enum JobOutcome {
    Accept,
    /// The record can never succeed, so the group gives it up.
    Reject(String),
    /// The job has failed this time. The record is released, which uses up one of its delivery attempts.
    Release(String),
    /// A service is unavailable, and the record is not to blame. The worker keeps it locked, and starts its job again later.
    Unavailable {
        cause: String,
        retry_after: Option<Duration>,
    },
    /// No job can succeed. The worker releases the record and stops, so that it does not use up the deliveries of all records.
    Fatal {
        cause: String,
        failure: Failure,
    },
}
