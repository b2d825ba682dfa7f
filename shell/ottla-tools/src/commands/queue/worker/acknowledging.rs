//! Acknowledges a record by the outcome of its job, and tells the user about each record that has failed.

use std::time::Duration;

use ottla_client::{AckOutcome, LockedRecord, ShareAck};
use ottla_env::Env;

use super::outage::Outage;
use super::{JobKind, JobOutcome, OPTIONAL_REQUEST_MAX, Worker, WorkerSettings};
use crate::output::{self, escape_control};

impl<J: JobKind> Worker<'_, J> {
    pub(super) async fn complete(&mut self, number: usize, outcome: JobOutcome) {
        let Some((record, _)) = self.running.remove(&number) else { return };
        let is_probe = self.probe.take_if(|probe| *probe == number).is_some();
        if is_probe && !matches!(outcome, JobOutcome::Unavailable { .. }) {
            self.end_outage();
        }
        match outcome {
            JobOutcome::Accept => self.consumer.accept(record),
            JobOutcome::Reject(cause) => {
                self.refresh_settings().await;
                output::eprint_line(&format!(
                    "{}: {cause}; rejected{}",
                    describe_record(&record),
                    self.dead_letter_note()
                ));
                self.consumer.reject(record);
            }
            JobOutcome::Release(cause) => {
                self.refresh_settings().await;
                self.release(record, &cause);
            }
            JobOutcome::Unavailable { cause, retry_after } => {
                let now = self.env.now();
                let outage = self.outage.get_or_insert_with(|| Outage::new(now));
                outage.note_failure(now, cause, retry_after, is_probe);
                self.waiting.push_back(record);
                self.watch_outage();
            }
            JobOutcome::Fatal { cause, failure } => {
                self.refresh_settings().await;
                self.release(record, &cause);
                self.ending = Some(Err(failure));
            }
        }
    }

    /// Counts the results of the acknowledgements. A waiting record whose lock could not be renewed is dropped, because the leader
    /// will deliver it again.
    pub(super) fn count(&mut self, outcomes: &[AckOutcome]) {
        self.tally.count(outcomes);
        for lost in outcomes.iter().filter(|one| one.ack == ShareAck::Renew && one.result.is_err())
        {
            let before = self.waiting.len();
            self.waiting.retain(|record| {
                record.partition != lost.partition.partition || record.offset != lost.offset
            });
            self.taken -= before - self.waiting.len();
        }
    }

    /// Releases a record, and says whether it will be delivered again.
    pub(super) fn release(&mut self, record: LockedRecord, cause: &str) {
        let verdict = match self.settings.as_ref().and_then(|settings| settings.delivery_limit) {
            Some(limit) if record.delivery_count() >= limit => {
                self.tally.expect_end(&record);
                &format!("given up after its last delivery{}", self.dead_letter_note())
            }
            Some(_) => "released",
            None => "released, or given up if this was its last delivery",
        };
        output::eprint_line(&format!("{}: {cause}; {verdict}", describe_record(&record)));
        self.consumer.release(record);
    }

    pub(super) fn release_waiting(&mut self) {
        for record in std::mem::take(&mut self.waiting) {
            self.release(record, "this worker stops");
        }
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
