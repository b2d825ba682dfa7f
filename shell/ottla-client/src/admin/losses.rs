//! Lets an operator accept the loss of records that no replica can read. The broker then drops those offsets, so that consumers can
//! continue after them.

use std::ops::Range;
use std::time::Duration;

use ottla_env::Env;
use ottla_protocol::messages::AlterReplicaLogDirsRequest;
use ottla_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use ottla_protocol::private_fields::LossReport;
use ottla_protocol::{ErrorCode, RawTaggedField, Str};

use super::Admin;
use crate::TopicPartition;
use crate::client::{Lane, Target};
use crate::error::{Error, Result};

/// Offsets that a replica could not read.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct AcceptedLoss {
    /// The range of unreadable offsets; its end is exclusive.
    pub offsets: Range<i64>,
    /// What became of these offsets.
    pub outcome: LossOutcome,
}

/// What became of a range of unreadable offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum LossOutcome {
    /// Their records are gone, and readers skip them.
    Lost,
    /// Another replica had them after all.
    Repaired,
    /// The loss is accepted, but the broker has not removed the damaged records yet.
    Pending,
    /// The broker found this damage only during the request, so its loss is not accepted.
    Found,
}

/// The outcomes in the order of their numeric codes in a [`LossReport`].
const OUTCOMES: [LossOutcome; 4] =
    [LossOutcome::Lost, LossOutcome::Repaired, LossOutcome::Pending, LossOutcome::Found];
/// The extra time that the client waits for the response. The broker may delay it for up to 20 s.
const PATIENCE: Duration = Duration::from_secs(25);

impl AcceptedLoss {
    /// A request to accept a loss is an AlterReplicaLogDirs request with this directory name. No real log directory can have it.
    #[doc(hidden)]
    pub const DIRECTORY: &str = "<accept-loss>";

    #[doc(hidden)]
    pub fn new(offsets: Range<i64>, outcome: LossOutcome) -> AcceptedLoss {
        AcceptedLoss { offsets, outcome }
    }

    /// The tagged field for a partition of the response.
    #[doc(hidden)]
    pub fn field(losses: &[AcceptedLoss]) -> RawTaggedField {
        let report = |AcceptedLoss { offsets, outcome }: &AcceptedLoss| LossReport {
            start: offsets.start,
            end: offsets.end,
            outcome: *outcome as i8,
        };
        LossReport::field(&losses.iter().map(report).collect::<Vec<_>>())
    }

    fn among(fields: &[RawTaggedField]) -> Option<Vec<AcceptedLoss>> {
        let loss = |report: LossReport| {
            let outcome = *OUTCOMES.get(usize::try_from(report.outcome).ok()?)?;
            Some(AcceptedLoss { offsets: report.start..report.end, outcome })
        };
        LossReport::among(fields)?.into_iter().map(loss).collect()
    }
}

impl<E: Env> Admin<E> {
    /// Tells a broker to accept the loss of the records of a partition that it reports as damaged or missing. The broker first
    /// tries once more to repair damaged records from the other replicas. Needs the right to alter the cluster.
    ///
    /// # Errors
    /// The error that the broker returns. Apache Kafka does not know the request.
    pub async fn accept_loss(
        &self,
        broker: i32,
        partition: &TopicPartition,
    ) -> Result<Vec<AcceptedLoss>> {
        let topic = AlterReplicaLogDirTopic {
            name: partition.topic.clone(),
            partitions: vec![partition.partition],
            ..Default::default()
        };
        let dir = AlterReplicaLogDir {
            path: Str::from(AcceptedLoss::DIRECTORY),
            topics: vec![topic],
            ..Default::default()
        };
        let request = AlterReplicaLogDirsRequest { dirs: vec![dir], ..Default::default() };
        // A new client must load the metadata before it can address a broker by id.
        self.client.metadata(Some(&[])).await?;
        let response =
            self.client.call(Target::Broker(broker), Lane::default(), &request, PATIENCE).await?;
        let answer = response.results.iter().flat_map(|topic| &topic.partitions).next();
        let unknown = || {
            Error::Invalid(format!(
                "broker {broker} cannot accept a loss while it runs; stop it, and run `ottla storage accept`"
            ))
        };
        let answer = answer
            .filter(|answer| answer.error_code != ErrorCode::LogDirNotFound.code())
            .ok_or_else(unknown)?;
        Error::check(
            answer.error_code,
            || format!("accept the loss of {partition} on broker {broker}"),
            None,
        )?;
        AcceptedLoss::among(&answer.unknown_tagged_fields).ok_or_else(unknown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_outcome_survives_its_field() {
        let losses = OUTCOMES.map(|outcome| AcceptedLoss::new(3..9, outcome)).to_vec();
        assert_eq!(AcceptedLoss::among(&[AcceptedLoss::field(&losses)]), Some(losses));
    }
}
