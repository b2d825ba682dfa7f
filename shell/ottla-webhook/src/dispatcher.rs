//! Decides which locked record gets the next job, and whether a record or the service is to blame for a failure. It reads no clock.
//!
//! Most statuses do not tell who is at fault: a gateway answers 502 for a record that crashes its handler, and a receiver answers
//! 400 for a wrong secret. So a failed record stays locked as a suspect while other records are tried. If the next one passes, the
//! suspect is blamed. If several fail in a row, an outage begins. Blaming records during an outage would use up their delivery
//! attempts, and pausing for one bad record would stop all others.
//!
//! A record that the service has asked to get later is never blamed. While others pass, it is postponed: it stays locked, and is
//! retried after a back-off of its own. Slow refusals must not stop all other keys. So such retries take at most half of the idle
//! slots, and beyond that a quarter of the time, unless no other record waits.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Deref;
use std::time::Duration;

use ottla_client::ConsumedRecord;
use ottla_env::MonoTime;

use crate::outage::{BACKOFF_MAX, Outage, ProbeKind, backoff};
use crate::outcome::{ServiceFailure, ServiceFailureKind};

#[cfg(test)]
mod tests;

pub struct Dispatcher<R> {
    next_number: usize,
    /// Locked records whose jobs have not started.
    waiting: VecDeque<R>,
    suspects: VecDeque<Suspect<R>>,
    /// The postponed records, each with the time of its retry.
    postponed: Vec<(MonoTime, Suspect<R>)>,
    postponements: BTreeMap<RecordPlace, Postponements>,
    /// The start of each running job, by its number.
    started: BTreeMap<usize, MonoTime>,
    /// The running retries of postponed records by their numbers, each with whether it has a spare slot.
    retries: BTreeMap<usize, bool>,
    /// Until this time, postponed records are retried only in spare slots.
    retries_resume_at: MonoTime,
    /// The next retry is for the record that has been due longest.
    is_turn_of_oldest: bool,
    /// The first records that have failed since the last success, unless they were known to be bad.
    failed_in_a_row: BTreeSet<RecordPlace>,
    /// The first failure since the last success, and its cause.
    first_failure: Option<(RecordPlace, String)>,
    known_bad: BTreeMap<RecordPlace, BadRecord>,
    /// The two highest numbers of jobs that have succeeded, in ascending order.
    newest_successes: [Option<usize>; 2],
    pub outage: Option<Outage>,
    /// The running job that tests whether the outage is over.
    probe: Option<(usize, ProbeKind)>,
}

/// A record whose job has failed.
pub struct Suspect<R> {
    pub record: R,
    pub failure: ServiceFailure,
    number: usize,
    /// The number of the first job that started after the failure.
    next_number: usize,
    failed_at: MonoTime,
    job_time: Duration,
}

/// How a record has been postponed so far.
#[derive(Default)]
struct Postponements {
    times: usize,
    /// The time that the service has taken to refuse the record.
    job_time: Duration,
    /// The newest success at the last time.
    after: Option<usize>,
}

/// A record that has failed while others passed.
///
/// If it fails in the same way again, and nothing else has failed, it is blamed at once. Otherwise the retries of a few bad records
/// would look like an outage. But one comparison may have been chance. So the first few times, another record must have passed
/// in between, or an outage on a quiet topic would use up all its deliveries. A record on which the service itself fails or hangs
/// needs no such evidence, so that it cannot hold up the end of a backlog.
#[derive(Default)]
struct BadRecord {
    cause: String,
    times_blamed: usize,
    /// The newest success at the time when it was last blamed.
    blamed_after: Option<usize>,
}

impl BadRecord {
    fn take_blame(&mut self, failure: &ServiceFailure, newest_success: Option<usize>) -> bool {
        let is_certain = self.times_blamed >= SEVERAL
            || matches!(failure.kind, ServiceFailureKind::Internal | ServiceFailureKind::NoAnswer);
        let has_evidence = self.blamed_after != newest_success || is_certain;
        let is_blamed = has_evidence && self.cause == failure.cause;
        if is_blamed {
            self.times_blamed += 1;
            self.blamed_after = newest_success;
        }
        is_blamed
    }
}

/// Partition and offset.
type RecordPlace = (i32, i64);

impl<R> Default for Dispatcher<R> {
    fn default() -> Self {
        Dispatcher {
            next_number: 0,
            waiting: VecDeque::new(),
            suspects: VecDeque::new(),
            postponed: Vec::new(),
            postponements: BTreeMap::new(),
            started: BTreeMap::new(),
            retries: BTreeMap::new(),
            retries_resume_at: MonoTime::default(),
            is_turn_of_oldest: false,
            failed_in_a_row: BTreeSet::new(),
            first_failure: None,
            known_bad: BTreeMap::new(),
            newest_successes: [None; 2],
            outage: None,
            probe: None,
        }
    }
}

impl<R: Deref<Target = ConsumedRecord>> Dispatcher<R> {
    pub fn add(&mut self, records: Vec<R>) {
        self.waiting.extend(records);
    }

    /// The locked records that have no running job.
    pub fn records(&self) -> impl Iterator<Item = &R> {
        self.failed().map(|suspect| &suspect.record).chain(&self.waiting)
    }

    /// Like [`Self::records`], each with the cause of its failure, if it has failed.
    pub fn records_mut(&mut self) -> impl Iterator<Item = (&mut R, Option<&str>)> {
        let postponed = self.postponed.iter_mut().map(|(_, suspect)| suspect);
        let failed = self.suspects.iter_mut().chain(postponed);
        let failed = failed.map(|one| (&mut one.record, Some(one.failure.cause.as_str())));
        failed.chain(self.waiting.iter_mut().map(|record| (record, None)))
    }

    /// The number of postponed records, and the cause of the last one. `None` if there is none.
    pub fn postponed(&self) -> Option<(usize, &str)> {
        self.postponed.last().map(|(_, last)| (self.postponed.len(), last.failure.cause.as_str()))
    }

    pub fn remove_if(&mut self, is_chosen: impl Fn(&R) -> bool) -> Vec<R> {
        let mut suspects = self.take_suspects(|suspect| is_chosen(&suspect.record));
        let postponed = self.postponed.extract_if(.., |(_, suspect)| is_chosen(&suspect.record));
        suspects.extend(postponed.map(|(_, suspect)| suspect));
        let (chosen, others) = self.waiting.drain(..).partition(is_chosen);
        self.waiting = others;
        suspects.into_iter().map(|suspect| suspect.record).chain(chosen).collect()
    }

    /// The number of records to acquire if `free_slots` further jobs may run.
    pub fn wanted(&self, now: MonoTime, free_slots: usize) -> usize {
        let ready = self.ready().count();
        let wanted = match &self.outage {
            None if self.behind_suspects() >= BEHIND_SUSPECTS_MAX => 0,
            None if !self.postponed.is_empty() && !self.has_room() => 0,
            None => free_slots,
            Some(_) if self.probe.is_some() => 0,
            Some(outage) if self.suspects.is_empty() => usize::from(now >= outage.retry_at),
            Some(outage) => usize::from(outage.later_records > 0 && self.has_room()),
        };
        wanted.saturating_sub(ready)
    }

    /// The record whose job should start now, and the number of that job.
    pub fn start_next(&mut self, now: MonoTime, free_slots: usize) -> Option<(usize, R)> {
        // In an outage, the retries of postponed records would take the turns of later records, which may pass.
        if self.outage.is_some() && self.suspects.is_empty() {
            let due = self.postponed.extract_if(.., |(retry_at, _)| *retry_at <= now);
            let due = Vec::from_iter(due.map(|(_, suspect)| suspect));
            self.retry(due);
        }
        let number = self.next_number;
        let ready = self.ready().next();
        let has_spare_slot = free_slots > self.retries.len() + 1;
        let due =
            self.next_postponed(now).filter(|_| has_spare_slot || now >= self.retries_resume_at);
        let record = match &self.outage {
            None if let Some(index) = due => {
                self.retries.insert(number, has_spare_slot);
                self.is_turn_of_oldest = !self.is_turn_of_oldest;
                self.postponed.remove(index).1.record
            }
            None => self.waiting.remove(ready?)?,
            Some(outage) if self.probe.is_some() || now < outage.silent_until => return None,
            Some(outage) => {
                let is_due = now >= outage.retry_at;
                let may_try_later = outage.later_records > 0 && !(is_due && outage.has_tried_later);
                let (kind, record) = match ready {
                    Some(index) if may_try_later => {
                        (ProbeKind::LaterRecord, self.waiting.remove(index)?)
                    }
                    _ if !is_due => return None,
                    _ => match self.suspects.pop_front() {
                        Some(suspect) => (ProbeKind::FirstOfRound, suspect.record),
                        None => (ProbeKind::FirstOfRound, self.waiting.remove(ready?)?),
                    },
                };
                self.probe = Some((number, kind));
                record
            }
        };
        self.next_number += 1;
        self.started.insert(number, now);
        Some((number, record))
    }

    /// Notes that no job runs and the queue has no further record. A retry then delays nothing.
    pub fn note_idle(&mut self) {
        self.retries_resume_at = MonoTime::default();
    }

    /// Notes that the service has accepted a record. Returns the suspects that are to blame.
    pub fn note_success(&mut self, number: usize, record: &R) -> Vec<Suspect<R>> {
        let probe = self.end_job(number);
        if self.outage.is_some() && probe.is_none() {
            return Vec::new();
        }
        self.newest_successes[0] = self.newest_successes[0].max(Some(number));
        self.newest_successes.sort_unstable();
        // This record was not bad after all, so the others deserve a new comparison.
        if self.known_bad.contains_key(&place(record)) || self.known_bad.len() > KNOWN_BAD_MAX {
            self.known_bad.clear();
        }
        self.postponements.remove(&place(record));
        self.failed_in_a_row.clear();
        let first_failure = self.first_failure.take().filter(|(first, _)| *first != place(record));
        let compared = self.take_suspects(|one| probe.is_some() || one.next_number <= number);
        if probe == Some(ProbeKind::FirstOfRound) {
            // The outage was real, but the record with which it began may have crashed the service.
            if let Some((place, cause)) = first_failure {
                self.known_bad.entry(place).or_default().cause = cause;
            }
        } else {
            self.remember(&compared);
        }
        if probe.is_none() && compared.len() < SEVERAL {
            return self.postpone_transient(compared);
        }
        // Another record that passes says nothing about those that the service has asked to get later.
        let is_service_back = probe == Some(ProbeKind::FirstOfRound);
        let retried = if is_service_back { compared } else { self.postpone_transient(compared) };
        self.resume(retried);
        Vec::new()
    }

    /// Notes that a job has ended in a way that is no comparison for other records. If it has retried a suspect, then the service or
    /// the registry was away and is back.
    pub fn note_no_comparison(&mut self, number: usize) {
        if self.end_job(number) == Some(ProbeKind::FirstOfRound) {
            let suspects = self.take_suspects(|_| true);
            self.resume(suspects);
        }
    }

    /// Notes a failed request. Returns its record if that is to blame.
    pub fn note_failure(
        &mut self,
        now: MonoTime,
        (number, record): (usize, R),
        mut failure: ServiceFailure,
        random: u64,
    ) -> Option<Suspect<R>> {
        use ServiceFailureKind::{Gone, Other, Throttled, Unreachable};
        let job_time = self.started.get(&number).map_or(Duration::ZERO, |began| now.since(*began));
        // A retry that has not waited for the pause must not prolong it, or it might never end.
        if self.retries.get(&number) == Some(&false) {
            let resume_at = now + (job_time * RETRY_PAUSE_FACTOR).min(BACKOFF_MAX);
            self.retries_resume_at = self.retries_resume_at.max(resume_at);
        }
        let probe = self.end_job(number);
        let place = place(&record);
        let newest_success = self.newest_successes[1];
        let is_blamed = match failure.kind {
            _ if self.outage.is_some() => false,
            Unreachable => false,
            // If nothing has passed since, the record becomes a suspect, and an outage may begin.
            _ if failure.is_transient() => {
                self.postponements.get(&place).is_some_and(|known| known.after != newest_success)
            }
            _ => {
                let bad = self.known_bad.get_mut(&place).filter(|_| self.suspects.is_empty());
                bad.is_some_and(|bad| bad.take_blame(&failure, newest_success))
            }
        };
        self.first_failure.get_or_insert_with(|| (place, failure.cause.clone()));
        if !is_blamed && self.failed_in_a_row.len() < FAILED_IN_A_ROW_MAX {
            self.failed_in_a_row.insert(place);
        }
        // For one record, "gone" may mean its subject, such as a customer who was deleted.
        if failure.kind == Gone && self.failed_in_a_row.len() < SEVERAL {
            failure.kind = Other;
        }
        let is_slow = self.suspected_for(now).is_some_and(|time| time >= SLOW_FAILURES);
        let limit = if is_slow || failure.kind == Gone { SEVERAL } else { FAILED_IN_A_ROW_MAX };
        if self.outage.is_some()
            || self.failed_in_a_row.len() >= limit
            || failure.retry_after.is_some()
            || matches!(failure.kind, Unreachable | Throttled)
        {
            let outage = self.outage.get_or_insert_with(|| Outage::new(now));
            outage.note_failure(now, &failure, probe, random);
        }
        let suspect = Suspect {
            record,
            failure,
            number,
            next_number: self.next_number,
            failed_at: now,
            job_time,
        };
        if is_blamed {
            return self.postpone_transient(vec![suspect]).pop();
        }
        self.suspects.push_back(suspect);
        None
    }

    /// How long a suspect has waited for a comparison outside an outage.
    pub fn suspected_for(&self, now: MonoTime) -> Option<Duration> {
        self.suspects.front().filter(|_| self.outage.is_none()).map(|one| now.since(one.failed_at))
    }

    /// Decides when no job runs, and there is no other record to try. Returns the suspects that are to blame. For the others an
    /// outage begins. `takes_more` is false if the worker will acquire no further record.
    pub fn note_nothing_to_compare(
        &mut self,
        now: MonoTime,
        takes_more: bool,
        random: u64,
    ) -> Vec<Suspect<R>> {
        use ServiceFailureKind::{BadRequest, Internal};
        if self.outage.is_some() {
            return Vec::new();
        }
        // Jobs that ran at the same time are a comparison too. But one of them may have passed just before an outage.
        let [second_newest, newest] = self.newest_successes;
        let mut blamed = self.take_suspects(|one| Some(one.number) < second_newest);
        if self.suspects.len() < SEVERAL {
            blamed.extend(self.take_suspects(|one| Some(one.number) < newest));
        }
        self.remember(&blamed);
        for suspect in &blamed {
            self.failed_in_a_row.remove(&place(&suspect.record));
        }
        // Records that arrive one by one are each alone. Without this limit, a wrong secret would make dead letters of them all.
        if self.failed_in_a_row.len().max(self.suspects.len()) < SEVERAL || !takes_more {
            blamed.extend(
                self.take_suspects(|one| matches!(one.failure.kind, BadRequest | Internal)),
            );
        }
        if let Some(suspect) = self.suspects.back() {
            let outage = self.outage.insert(Outage::new(now));
            outage.note_failure(now, &suspect.failure, None, random);
            outage.allow_later_records();
        }
        self.postpone_transient(blamed)
    }

    /// Postpones those of the records whose failure is transient, and returns the others.
    fn postpone_transient(&mut self, mut blamed: Vec<Suspect<R>>) -> Vec<Suspect<R>> {
        if self.postponements.len() > KNOWN_BAD_MAX {
            self.postponements.clear();
        }
        for suspect in blamed.extract_if(.., |one| one.failure.is_transient()) {
            let known = self.postponements.entry(place(&suspect.record)).or_default();
            let retry_at = suspect.failed_at + backoff(known.times);
            known.times += 1;
            known.job_time += suspect.job_time;
            known.after = self.newest_successes[1];
            self.postponed.push((retry_at, suspect));
        }
        blamed
    }

    /// The index of the postponed record to retry now.
    ///
    /// More records may be due than can be retried. So two take turns: the one whose refusals have taken the least time, and the one
    /// that has been due longest. Without the first, records that are refused slowly or again and again would hold up the others.
    /// Without the second, a record could wait for ever behind newer ones.
    fn next_postponed(&self, now: MonoTime) -> Option<usize> {
        let due = self.postponed.iter().enumerate().filter(|(_, (retry_at, _))| now >= *retry_at);
        let first = due.min_by_key(|(_, (retry_at, suspect))| {
            let known = self.postponements.get(&place(&suspect.record));
            (known.filter(|_| !self.is_turn_of_oldest).map(|known| known.job_time), *retry_at)
        });
        first.map(|(index, _)| index)
    }

    /// The suspects, and the postponed records.
    fn failed(&self) -> impl Iterator<Item = &Suspect<R>> {
        self.suspects.iter().chain(self.postponed.iter().map(|(_, suspect)| suspect))
    }

    /// The number of waiting records that have the key of a suspect.
    fn behind_suspects(&self) -> usize {
        let keys = keys_of(self.suspects.iter());
        let has_key = |record: &&R| record.key.as_deref().is_some_and(|key| keys.contains(key));
        self.waiting.iter().filter(has_key).count()
    }

    /// The indexes of the waiting records that may start. A group that does not order by key delivers the successors of a suspect
    /// too, and they must not overtake it.
    fn ready(&self) -> impl Iterator<Item = usize> {
        let keys = keys_of(self.failed());
        let is_ready =
            move |record: &R| record.key.as_deref().is_none_or(|key| !keys.contains(key));
        (0..self.waiting.len()).filter(move |index| is_ready(&self.waiting[*index]))
    }

    fn has_room(&self) -> bool {
        let bytes = self.records().filter_map(|record| record.value.as_deref()).map(<[u8]>::len);
        self.records().count() < SUSPECTS_MAX && bytes.sum::<usize>() < SUSPECT_BYTES_MAX
    }

    /// Returns the job's kind if it was the probe.
    fn end_job(&mut self, number: usize) -> Option<ProbeKind> {
        self.started.remove(&number);
        self.retries.remove(&number);
        self.probe.take_if(|(probe, _)| *probe == number).map(|(_, kind)| kind)
    }

    fn take_suspects(&mut self, is_chosen: impl Fn(&Suspect<R>) -> bool) -> Vec<Suspect<R>> {
        let (chosen, others) = self.suspects.drain(..).partition(is_chosen);
        self.suspects = others;
        chosen.into()
    }

    fn remember(&mut self, suspects: &[Suspect<R>]) {
        for Suspect { record, failure, .. } in
            suspects.iter().filter(|one| !one.failure.is_transient())
        {
            self.known_bad.entry(place(record)).or_default().cause.clone_from(&failure.cause);
        }
    }

    /// Ends an outage, and retries these suspects.
    fn resume(&mut self, suspects: Vec<Suspect<R>>) {
        self.outage = None;
        self.retry(suspects);
    }

    /// Lets these records wait for a job again, in the order of their offsets.
    fn retry(&mut self, suspects: Vec<Suspect<R>>) {
        if suspects.is_empty() {
            return;
        }
        self.waiting.extend(suspects.into_iter().map(|suspect| suspect.record));
        self.waiting.make_contiguous().sort_by_key(|record| record.offset);
    }
}

fn keys_of<'a, R: Deref<Target = ConsumedRecord> + 'a>(
    suspects: impl Iterator<Item = &'a Suspect<R>>,
) -> BTreeSet<&'a [u8]> {
    suspects.filter_map(|one| one.record.key.as_deref()).collect()
}

fn place(record: &ConsumedRecord) -> RecordPlace {
    (record.partition, record.offset)
}

/// This many failed records in a row may be an outage, so none of them is blamed without a retry.
const SEVERAL: usize = 3;
/// Quick failures begin an outage only at this number. Otherwise a topic with many bad records would pause all the time.
const FAILED_IN_A_ROW_MAX: usize = 10;
/// After a failed retry that had no spare slot, the next such one waits this many times as long as it has taken.
const RETRY_PAUSE_FACTOR: u32 = 3;
const SLOW_FAILURES: Duration = Duration::from_secs(1);
/// Past these limits, a worker with an outage or postponed records takes no later record. The first is well below the default limit of a partition's locks.
const SUSPECTS_MAX: usize = 500;
const SUSPECT_BYTES_MAX: usize = 64 << 20;
/// The most records that wait for a suspect with the same key, before an outage looks further for another key.
const BEHIND_SUSPECTS_MAX: usize = 16;
const KNOWN_BAD_MAX: usize = 10_000;
