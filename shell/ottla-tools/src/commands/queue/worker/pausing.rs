//! The work of a worker during an outage: it reports the cause, and leaves its records to the other workers.

use std::time::Duration;

use ottla_client::LockedRecord;
use ottla_env::Env;
use ottla_webhook::REPORT_INTERVAL;

use super::{JobKind, OPTIONAL_REQUEST_MAX, Worker};
use crate::commands::Failure;
use crate::output;

impl<J: JobKind> Worker<'_, J> {
    /// Reports an outage when that is due, and ends a run with `--exit` if the outage lasts too long.
    pub(super) fn watch_outage(&mut self) {
        let now = self.env.now();
        let Some(outage) = &mut self.dispatcher.outage else { return self.report_postponed() };
        let seconds = outage.duration(now).as_secs();
        if self.flags.exit && outage.is_too_long(now) {
            let text = format!("gave up after {seconds} s: {}", outage.cause);
            self.ending.get_or_insert(Err(Failure::Other(text)));
        } else if outage.take_report(now) {
            let since = if seconds == 0 { String::new() } else { format!(" for {seconds} s") };
            output::eprint_line(&format!(
                "warning: paused{since}: {}; the records lose no delivery",
                outage.cause
            ));
        }
    }

    /// Reports postponed records at once, and then once a minute.
    fn report_postponed(&mut self) {
        let now = self.env.now();
        if now >= self.report_postponed_at
            && let Some((count, cause)) = self.dispatcher.postponed()
        {
            self.report_postponed_at = now + REPORT_INTERVAL;
            output::eprint_line(&format!(
                "warning: {cause}; those records ({count} now) wait and lose no delivery, while other keys go on"
            ));
        }
    }

    /// Releases the records of a lasting outage if the group has another member, whose service may work.
    ///
    /// With Apache Kafka a release uses up a delivery attempt, and that member may fail too. So a record keeps half of its attempts.
    /// Otherwise two workers would pass them to and fro until the group gives them up.
    pub(super) async fn hand_over(&mut self) {
        let now = self.env.now();
        let limit = self.settings.as_ref().and_then(|settings| settings.delivery_limit);
        let spare_deliveries = limit.map_or(1, |limit| limit / 2);
        let may_be_released = |record: &LockedRecord| record.delivery_count() <= spare_deliveries;
        if self.dispatcher.outage.as_ref().is_none_or(|one| one.duration(now) < HAND_OVER_AFTER)
            || now < self.hand_over_at
            || !self.dispatcher.records().any(may_be_released)
        {
            return;
        }
        self.hand_over_at = now + HAND_OVER_INTERVAL;
        let describing = self.admin.describe_share_group(&self.group);
        let Ok(Ok(group)) = self.env.timeout(OPTIONAL_REQUEST_MAX, describing).await else {
            return;
        };
        let mut others =
            group.members.iter().filter(|one| one.member_id != *self.consumer.member_id());
        if !others.any(|member| member.assignment.iter().any(|one| one.topic == self.topic)) {
            return;
        }
        self.leave();
        if let Some(outage) = &mut self.dispatcher.outage {
            outage.later_records = 0;
            outage.stay_silent(now + ABSENCE);
        }
        let records = self.dispatcher.remove_if(may_be_released);
        self.taken -= records.len();
        self.give_back(records, "left to the other workers");
    }
}

/// A shorter outage, such as a restart of the service, moves no record.
const HAND_OVER_AFTER: Duration = Duration::from_secs(10);
const HAND_OVER_INTERVAL: Duration = Duration::from_secs(3);
/// The time for which the worker stays out of the group afterwards. The others get its partitions with their next heartbeat.
const ABSENCE: Duration = Duration::from_secs(15);
