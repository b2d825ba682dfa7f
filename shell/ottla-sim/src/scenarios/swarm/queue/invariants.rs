//! Checks the invariants of a share group (KIP-932, KIP-1191, KIP-1222, and Ottla's extensions).
//!
//! Acquiring a record writes nothing durable. So a new leader knows no locks, and a leader that was replaced without noticing
//! still delivers. Each check reports only what no leader change can explain.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client::ShareAck;
use ottla_env::MonoTime;
use ottla_judge::Violation;

use super::history::{JobDelivery, JobPosition, QueueHistory, StoredJob};
use super::options::QueueWork;

/// Returns the violated invariants. With `is_drained`, every record must be finished.
pub(super) fn check(history: &QueueHistory, queue: QueueWork, is_drained: bool) -> Vec<Violation> {
    let mut found = Vec::new();
    let judge = QueueJudge { history, queue };
    let mut report = |place: &JobPosition, promise, text: Option<String>| {
        let text = text.map(|text| format!("offset {} of partition {}: {text}", place.1, place.0));
        found.extend(text.map(|text| Violation { promise, text }));
    };
    for (place, deliveries) in &history.deliveries {
        let job = history.jobs.get(place);
        let other = deliveries
            .iter()
            .find(|one| job.is_none_or(|job| one.name.as_ref() != Some(&job.name)));
        report(place, "invented", other.map(|one| format!("{one:?} is not {job:?}")));
        report(place, "redelivered", judge.after_finish(place.0, deliveries));
        let beyond = deliveries.iter().find(|one| !(1..=queue.delivery_limit).contains(&one.count));
        report(place, "redelivered", beyond.map(|one| format!("{one:?} is beyond the limit")));
        if let Some((promise, text)) = judge.check_not_early(deliveries) {
            report(place, promise, Some(text));
        }
    }
    // The records that the group must process, by partition and key.
    let mut by_key: BTreeMap<_, Vec<&JobPosition>> = BTreeMap::new();
    for (place, job) in history.jobs.iter().filter(|(place, _)| judge.must_be_processed(place)) {
        let deliveries = judge.deliveries(place);
        let early =
            deliveries.iter().find(|one| job.due.is_some_and(|due| one.got + ROUNDING < due));
        report(place, "early", early.map(|one| format!("{one:?} comes before {job:?} is due")));
        report(
            place,
            "two_holders",
            job.dead_letter.is_none().then(|| stale_ack_accepted(deliveries)).flatten(),
        );
        report(place, "job_lost", is_drained.then(|| judge.unaccounted(place, job)).flatten());
        if queue.orders_by_key
            && let Some(key) = &job.key
        {
            let earlier = by_key.entry((place.0, key)).or_default();
            report(
                place,
                "key_order",
                deliveries.first().and_then(|first| judge.check_key_order(earlier, first)),
            );
            earlier.push(place);
        }
    }
    found
}

/// The tolerance when times are compared, because brokers count whole milliseconds.
const ROUNDING: Duration = Duration::from_millis(3);
/// A request that got no response takes effect within this time, if at all: no fault lasts longer.
const STRAY_MAX: Duration = Duration::from_secs(20);

struct QueueJudge<'a> {
    history: &'a QueueHistory,
    queue: QueueWork,
}

impl QueueJudge<'_> {
    fn deliveries(&self, place: &JobPosition) -> &[JobDelivery] {
        self.history.deliveries.get(place).map_or(&[], Vec::as_slice)
    }

    /// Whether the group must process this record. A group that begins at the latest offset must process all from its first
    /// delivery on.
    fn must_be_processed(&self, place: &JobPosition) -> bool {
        !self.queue.begins_at_latest
            || self.history.deliveries.range((place.0, 0)..=*place).next().is_some()
    }

    /// Number of failed fetches in this period. They may have acquired records that no worker saw.
    fn failed_fetches(&self, from: MonoTime, to: MonoTime) -> usize {
        let all = self.history.failed_fetches.iter();
        all.filter(|(sent, _)| from <= *sent + STRAY_MAX && *sent <= to).count()
    }

    /// No record is delivered after a confirmed accept or reject, except by a former leader that has not noticed its
    /// replacement.
    fn after_finish(&self, partition: i32, deliveries: &[JobDelivery]) -> Option<String> {
        deliveries.iter().find_map(|done| {
            let at =
                done.acks.iter().filter(|ack| ack.may_finish()).find_map(|ack| ack.confirmed())?;
            let must_know = |later: &JobDelivery| {
                let mut followed =
                    self.history.followed.get(&(later.broker, partition)).into_iter().flatten();
                later.broker == done.broker
                    || self.history.agreed_since.is_some_and(|since| since <= later.asked)
                    || followed.any(|(asked, got)| at < *asked && *got < later.asked)
            };
            let later = deliveries.iter().find(|later| later.asked > at && must_know(later))?;
            Some(format!("{later:?} follows {done:?}"))
        })
    }

    /// A record is not delivered while it is locked, nor during its back-off.
    fn check_not_early(&self, deliveries: &[JobDelivery]) -> Option<(&'static str, String)> {
        let of_one_broker = deliveries.chunk_by(|one, next| one.broker == next.broker).next()?;
        of_one_broker.iter().zip(&of_one_broker[1..]).find_map(|(one, next)| {
            // Compare only deliveries whose counts are consecutive. A leader that has reloaded its state does not count the
            // earlier delivery, but it may count a delivery to a fetch that failed.
            let mut blind = self.history.failed_fetches.iter();
            if next.count != one.count + 1
                || blind.any(|(sent, end)| one.asked <= *end && *sent <= next.got)
            {
                return None;
            }
            let free = self.held_until(one, next.got);
            let got = next.got + ROUNDING;
            let promise = match got < free {
                true => "two_holders",
                false => (got < free + self.queue.backoff(one.count)).then_some("early")?,
            };
            Some((promise, format!("{next:?} follows {one:?}, which was held until {free:?}")))
        })
    }

    /// The earliest time at which a lock can have ended, given the acknowledgements that were sent before `before`.
    fn held_until(&self, delivery: &JobDelivery, before: MonoTime) -> MonoTime {
        let mut until = delivery.asked + self.queue.lock();
        for ack in delivery.acks.iter().filter(|ack| ack.sent < before) {
            until = match ack.kind {
                // A renewal counts only if it was confirmed before `before`. A later confirmation proves nothing, because, as in
                // Kafka, any acknowledgement of a finished record succeeds.
                ShareAck::Renew if ack.confirmed().is_some_and(|at| at < before) => {
                    ack.sent + self.queue.lock()
                }
                ShareAck::Renew => until,
                _ => until.min(ack.sent),
            };
        }
        until.min(self.history.open_until[delivery.session]).max(delivery.asked)
    }

    /// Whether the broker may have given up a record by then, because it reached its delivery limit or expired.
    fn may_be_given_up(&self, place: &JobPosition, job: &StoredJob, by: MonoTime) -> bool {
        let counts =
            self.deliveries(place).iter().filter(|one| one.asked <= by).map(|one| one.count);
        let seen = usize::try_from(counts.max().unwrap_or(0)).unwrap_or(0);
        seen + self.failed_fetches(job.made, by) >= self.queue.delivery_limit.unsigned_abs().into()
            || job.expires.is_some_and(|expires| expires <= by + ROUNDING)
    }

    /// Every record is accepted or is a dead letter, and every dead letter has a cause.
    fn unaccounted(&self, place: &JobPosition, job: &StoredJob) -> Option<String> {
        const END: MonoTime = MonoTime(u64::MAX / 2);
        let deliveries = self.deliveries(place);
        let was_sent = |kind| {
            deliveries
                .iter()
                .flat_map(|one| &one.acks)
                .any(|ack| ack.kind == kind && ack.may_finish())
        };
        let fault = match &job.dead_letter {
            None if was_sent(ShareAck::Accept) => return None,
            None => "was not accepted and is no dead letter",
            Some(name) if *name != job.name => "has the dead letter of another record",
            Some(_) if was_sent(ShareAck::Reject) || self.may_be_given_up(place, job, END) => {
                return None;
            }
            Some(_) => "is a dead letter without a cause",
        };
        Some(format!("{job:?} {fault}: {deliveries:?}"))
    }

    /// Checks key order: a record is first delivered only when all earlier records with its key may be finished.
    fn check_key_order(&self, earlier: &[&JobPosition], first: &JobDelivery) -> Option<String> {
        let is_open = |place: &JobPosition| {
            let mut acks = self.deliveries(place).iter().flat_map(|one| &one.acks);
            !acks.any(|ack| ack.may_finish() && ack.sent <= first.got)
                && !self.may_be_given_up(place, &self.history.jobs[place], first.got)
        };
        let open = earlier.iter().find(|place| is_open(place))?;
        Some(format!("{first:?} overtakes offset {}: {:?}", open.1, self.deliveries(open)))
    }
}

/// Checks that a leader that has delivered a record to a second worker rejects the first worker's acknowledgement, unless the
/// record is already finished.
fn stale_ack_accepted(deliveries: &[JobDelivery]) -> Option<String> {
    deliveries.iter().find_map(|one| {
        let (ack, at) = one.acks.iter().rev().find_map(|ack| Some((ack, ack.confirmed()?)))?;
        let others = || deliveries.iter().filter(|other| !std::ptr::eq(*other, one));
        if others().flat_map(|other| &other.acks).any(|ack| ack.may_finish() && ack.sent <= at) {
            return None;
        }
        let has_taken = |other: &&JobDelivery| {
            other.broker == one.broker && other.asked > one.got && other.got < ack.sent
        };
        Some(format!("{one:?} is acknowledged after {:?}", others().find(has_taken)?))
    })
}

#[cfg(test)]
mod tests;
