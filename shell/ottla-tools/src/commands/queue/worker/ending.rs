//! Stops a worker: at a signal, and with a summary of its records.

use ottla_client::Admin;
use ottla_env::Env;
use ottla_env::os::{OsEnv, Signal};
use ottla_protocol::Str;

use super::{JobKind, OPTIONAL_REQUEST_MAX, Worker};
use crate::commands::{CommandResult, Failure};
use crate::exit::Exit;
use crate::output::{self, escape_control};

impl<J: JobKind> Worker<'_, J> {
    pub(super) fn stop(&mut self, signal: Signal) {
        if !self.running.is_empty() {
            output::eprint_line(&format!(
                "waiting for the running {}; a second signal kills them",
                J::NAME
            ));
        }
        // A scheduler takes exit code 0 for a job that is done. A run with `--exit` or `-n` that is stopped early is not.
        let is_unfinished = self.flags.exit || self.flags.num.is_some();
        let exit = if signal == Signal::Interrupt || is_unfinished {
            Exit::Interrupted
        } else {
            Exit::Done
        };
        self.ending.get_or_insert(Ok(exit));
    }

    pub(super) async fn kill_all(&mut self) {
        for (record, task) in std::mem::take(&mut self.running).into_values() {
            task.abort();
            // The job must be dead before another worker gets its record.
            let _stopped = task.await;
            self.give_back(vec![record], "killed");
        }
        self.ending = Some(Ok(Exit::Interrupted));
    }

    /// Leaves the group, and prints the summary. A run with `--exit` or `-n` fails if it has dropped a record, or if the service has
    /// called a long run of records invalid.
    pub(super) async fn finish(mut self, given_up_before: Option<u64>) -> CommandResult {
        self.give_back_waiting();
        let invalid_run = self.invalid_run.take();
        let Worker { flags, admin, group, topic, settings, consumer, mut tally, ending, .. } = self;
        tally.count(&consumer.close().await);
        output::eprint_line(&tally.summary());
        let in_group = given_up(&admin, &group, &topic).await.zip(given_up_before);
        let others = in_group.map_or(0, |(now, before)| {
            now.saturating_sub(before + tally.rejected + tally.given_up)
        });
        if others > 0 {
            output::eprint_line(&format!(
                "warning: group {} has given up {others} further records meanwhile",
                escape_control(&group)
            ));
        }
        let dropped = match &settings {
            Some(settings) if settings.dead_letter_topic().is_some() => 0,
            Some(settings) if settings.delivery_limit.is_some() => tally.given_up + tally.rejected,
            _ => others,
        };
        let fault = (dropped > 0).then(|| format!("{dropped} records were given up"));
        match (ending.unwrap_or(Ok(Exit::Done)), fault.or(invalid_run)) {
            (Ok(Exit::Done), Some(fault)) if flags.exit || flags.num.is_some() => {
                Err(Failure::Other(fault))
            }
            (ending, _) => ending,
        }
    }
}

/// The number of records of the topic that the group has given up, if the brokers answer in time.
pub(super) async fn given_up(admin: &Admin<OsEnv>, group: &Str, topic: &Str) -> Option<u64> {
    let env = admin.client().env();
    let offsets = env.timeout(OPTIONAL_REQUEST_MAX, admin.share_group_offsets(group)).await;
    let offsets = offsets.ok()?.ok()?;
    let of_topic = offsets.iter().filter(|(partition, _)| partition.topic == *topic);
    Some(of_topic.filter_map(|(_, offset)| offset.given_up).sum())
}
