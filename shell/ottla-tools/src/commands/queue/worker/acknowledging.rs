//! Acknowledges a record by the outcome of its job, and tells the user about each record that has failed.

use std::time::Duration;

use ottla_client::{AckOutcome, LockedRecord, ShareAck};
use ottla_env::Env;
use ottla_webhook::{JobOutcome, ServiceFailureKind, Suspect};

use super::{JobKind, OPTIONAL_REQUEST_MAX, Worker, WorkerSettings};
use crate::output::{self, escape_control};

impl<J: JobKind> Worker<'_, J> {
    pub(super) async fn complete(&mut self, number: usize, outcome: JobOutcome) {
        let Some((record, _)) = self.running.remove(&number) else { return };
        if !matches!(outcome, JobOutcome::Accept | JobOutcome::Skip) {
            self.refresh_settings().await;
        }
        let now = self.env.now();
        self.active_at = now;
        let paused_for = self.dispatcher.outage.as_ref().map(|outage| outage.duration(now));
        if !matches!(outcome, JobOutcome::Accept | JobOutcome::Failed(_)) {
            self.dispatcher.note_no_comparison(number);
        }
        match outcome {
            JobOutcome::Accept => {
                let blamed = self.dispatcher.note_success(number, &record);
                self.invalid_in_a_row = 0;
                self.consumer.accept(record);
                self.blame(blamed);
            }
            JobOutcome::Skip => self.consumer.accept(record),
            JobOutcome::Reject(cause) => self.reject(record, &cause),
            JobOutcome::Invalid(cause) => {
                self.reject(record, &cause);
                self.note_invalid(&cause);
            }
            JobOutcome::Release(cause) => self.release(record, &cause),
            JobOutcome::Failed(failure) => {
                let random = self.env.random_u64();
                let blamed = self.dispatcher.note_failure(now, (number, record), failure, random);
                self.blame(blamed);
                self.watch_outage();
            }
            JobOutcome::Fatal { cause, failure } => {
                self.give_back(vec![record], &cause);
                self.ending = Some(Err(failure));
            }
        }
        if let Some(time) = paused_for.filter(|_| self.dispatcher.outage.is_none()) {
            output::eprint_line(&format!("resumed after {} s", time.as_secs()));
        }
    }

    pub(super) fn decide_without_comparison(&mut self) {
        let takes_more = self.flags.num.is_none_or(|most| self.taken < most);
        let blamed = self.dispatcher.note_nothing_to_compare(
            self.env.now(),
            takes_more,
            self.env.random_u64(),
        );
        self.blame(blamed);
    }

    fn blame(&mut self, blamed: impl IntoIterator<Item = Suspect<LockedRecord>>) {
        for Suspect { record, failure, .. } in blamed {
            match failure.kind {
                ServiceFailureKind::BadRequest => self.reject(record, &failure.cause),
                _ => self.release(record, &failure.cause),
            }
        }
    }

    /// The service is believed, but one that calls every record invalid has probably changed.
    fn note_invalid(&mut self, cause: &str) {
        self.invalid_in_a_row += 1;
        if self.invalid_in_a_row == INVALID_IN_A_ROW_MAX {
            let fault = format!(
                "{INVALID_IN_A_ROW_MAX} records in a row were rejected: {cause}. If the receiver is at fault, fix it, and \
                 send the dead letters again with `ottla queue redrive {}`",
                escape_control(&self.group)
            );
            output::eprint_line(&format!("warning: {fault}"));
            self.invalid_run = Some(fault);
        }
    }

    fn reject(&mut self, record: LockedRecord, cause: &str) {
        let note = self.dead_letter_note();
        output::eprint_line(&format!("{}: {cause}; rejected{note}", describe_record(&record)));
        self.consumer.reject_with_reason(record, cause);
    }

    /// Counts the results of the acknowledgements. A waiting record whose lock could not be renewed is dropped, because the leader
    /// will deliver it again.
    pub(super) fn count(&mut self, outcomes: &[AckOutcome]) {
        self.tally.count(outcomes);
        for lost in outcomes.iter().filter(|one| one.ack == ShareAck::Renew && one.result.is_err())
        {
            let dropped = self.dispatcher.remove_if(|record| {
                record.partition == lost.partition.partition && record.offset == lost.offset
            });
            self.taken -= dropped.len();
        }
    }

    /// Releases a record, and says whether it will be delivered again.
    fn release(&mut self, record: LockedRecord, cause: &str) {
        let verdict = match self.settings.as_ref().and_then(|settings| settings.delivery_limit) {
            Some(limit) if record.delivery_count() >= limit => {
                self.tally.expect_end(&record);
                &format!("given up after its last delivery{}", self.dead_letter_note())
            }
            Some(_) => "released",
            None => "released, or given up if this was its last delivery",
        };
        output::eprint_line(&format!("{}: {cause}; {verdict}", describe_record(&record)));
        self.consumer.release_with_reason(record, cause);
    }

    pub(super) fn give_back_waiting(&mut self) {
        let outage = self.dispatcher.outage.as_ref().map(|outage| outage.cause.as_str());
        let cause = match outage.or(self.dispatcher.postponed().map(|(_, cause)| cause)) {
            Some(cause) => format!("this worker stops while records wait: {cause}"),
            None => "this worker stops".to_owned(),
        };
        let records = self.dispatcher.remove_if(|_| true);
        self.give_back(records, &cause);
    }

    /// Gives back records that have not failed, which costs them no delivery. An outage holds hundreds, so only a few get a line.
    pub(super) fn give_back(&mut self, records: Vec<LockedRecord>, cause: &str) {
        const LINES_MAX: usize = 5;
        for record in records.iter().take(LINES_MAX) {
            output::eprint_line(&format!("{}: {cause}; released", describe_record(record)));
        }
        if let further @ 1.. = records.len().saturating_sub(LINES_MAX) {
            output::eprint_line(&format!("{further} further records: {cause}; released"));
        }
        records.into_iter().for_each(|record| self.consumer.give_back(record));
    }

    /// Returns the end of the message about a record that is given up. It says whether the record goes to a dead-letter topic.
    fn dead_letter_note(&self) -> String {
        match self.settings.as_ref().map(WorkerSettings::dead_letter_topic) {
            Some(Some(topic)) => {
                format!(", and kept as a dead letter in {}", escape_control(&topic))
            }
            Some(None) => ", and dropped: --dead-letters would keep it".to_owned(),
            None => String::new(),
        }
    }

    async fn refresh_settings(&mut self) {
        if self.settings.is_some() && self.env.now().since(self.settings_at) >= SETTINGS_AGE_MAX {
            let reading = WorkerSettings::read(&self.admin, &self.group);
            if let Ok(Ok(settings)) = self.env.timeout(OPTIONAL_REQUEST_MAX, reading).await {
                self.settings = settings;
            }
            self.settings_at = self.env.now();
        }
    }
}

fn describe_record(record: &LockedRecord) -> String {
    let delivery = record.delivery_count();
    format!("{}-{} offset {}, delivery {delivery}", record.topic, record.partition, record.offset)
}

/// The worker reads the group's settings again at a failure, if they are older than this.
const SETTINGS_AGE_MAX: Duration = Duration::from_secs(10);
const INVALID_IN_A_ROW_MAX: usize = 100;
