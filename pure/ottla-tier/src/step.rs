//! Decides what a replica does next for tiered storage: list, upload, evict, expire or delete. An idle replica has no step, and so
//! sends no request to the bucket.
//!
//! To *evict* records is to delete them from the local disk once the bucket has them. To *expire* them is to raise the log start
//! offset past them. A *start marker* is an empty object that records the log start offset, and a *hole* is a range of evicted
//! offsets that no object has.

use std::ops::Range;

use ottla_format::config::TIER_OBJECT_BYTES_MIN;
use ottla_format::retention::Breach;

use crate::catalogue::TierCatalogue;
use crate::log::TieredLog;
use crate::object::TierObject;

/// A replica's role, and which steps are currently allowed by its back-offs.
#[derive(Debug, Clone, Copy, Default)]
pub struct TierPermissions {
    /// The leader epoch, if this node leads.
    pub leads_in: Option<i32>,
    /// The bucket was listed during this leadership. Retention must not act on an older listing (KAFKA-20732).
    pub is_listed: bool,
    /// A follower may list the bucket to find objects that it does not know yet.
    pub may_list: bool,
    /// False while backing off after a failed deletion, so that a store that refuses deletions does not block uploads.
    pub may_delete: bool,
    /// Another copy of the cluster may need the partition's objects, so none is deleted yet.
    pub keeps_objects: bool,
    /// Whether a [small](is_small_upload) upload is allowed: the last upload was not small, or enough time has passed since.
    pub may_upload_small: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TierStep {
    /// Learn the log start offset from the bucket.
    Attach,
    /// List all objects.
    List,
    /// Raise the log start offset, because retention or an earlier leader has deleted the records below it.
    Expire(i64, Breach),
    /// Raise the log start offset to the local one, because tiering was turned off with `remote.log.delete.on.disable`.
    Leave,
    /// List the objects that cover local records, and delete those records from the disk up to [`TierCatalogue::evictable`].
    Evict,
    /// Write a start marker for `start`, if it is set, and then delete these objects.
    Delete {
        start: Option<i64>,
        names: Vec<String>,
    },
    Upload(TierUpload),
}

/// Records of one segment that are due for upload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TierUpload {
    pub offsets: Range<i64>,
    pub newest_ms: i64,
    /// The size of the records. It is known only if the offsets cover a whole segment.
    pub bytes: Option<u64>,
    /// The time of the last write to the segment.
    pub waits_since_ms: i64,
}

impl TierCatalogue {
    /// The replica's next step, or `None` if it is idle. Steps that free disk space come first.
    pub fn next_step(&self, log: &TieredLog, turn: TierPermissions) -> Option<TierStep> {
        self.choose_step(log, turn).inspect(|step| self.assert_allowed(log, turn, step))
    }

    fn choose_step(&self, log: &TieredLog, turn: TierPermissions) -> Option<TierStep> {
        let tier = &log.config.tier;
        if !log.is_attached {
            return tier.is_on.then_some(TierStep::Attach);
        }
        if tier.is_given_up() && log.log_start_offset < log.whole_start {
            return Some(TierStep::Leave);
        }
        let evicts = || self.evictable(log).map(|_| TierStep::Evict);
        let Some(epoch) = turn.leads_in else {
            let should_list = turn.may_list && log.wanted_start() > log.local_log_start;
            return should_list.then_some(TierStep::Evict).or_else(evicts);
        };
        if !turn.is_listed {
            return (log.log_end > 0).then_some(TierStep::List);
        }
        let expired = self.deleted_before(log).or_else(|| self.expired(log));
        (expired.map(|(offset, why)| TierStep::Expire(offset, why)))
            .or_else(evicts)
            .or_else(|| {
                let must_wait = turn.keeps_objects && !self.objects.is_empty();
                if turn.may_delete && !must_wait && self.trust.owns_bucket {
                    self.deletion(log, epoch)
                } else {
                    None
                }
            })
            .or_else(|| {
                let due = self.due(log).filter(|due| is_whole(log, due) && !self.is_elsewhere(log));
                let due = due.filter(|due| turn.may_upload_small || !is_small_upload(log, due));
                if self.trust.owns_bucket { due.map(TierStep::Upload) } else { None }
            })
    }

    /// Asserts the crate's invariants for a step that was chosen from this catalogue and this snapshot of the log.
    pub(crate) fn assert_allowed(&self, log: &TieredLog, turn: TierPermissions, step: &TierStep) {
        let leads = turn.leads_in.is_some() && turn.is_listed;
        let may_write = leads && self.trust.owns_bucket;
        let is_given_up = log.config.tier.is_given_up();
        match step {
            // An eviction is decided again after its listing; see `evicted`.
            TierStep::Attach | TierStep::List | TierStep::Evict => {}
            TierStep::Leave => assert!(is_given_up, "only the operator gives up tiered records"),
            TierStep::Expire(offset, _) => {
                assert!(leads, "only a leader with a listing expires records");
                assert!(
                    log.log_start_offset < *offset && *offset <= log.whole_start,
                    "expiry removes tiered records, and no local ones"
                );
            }
            TierStep::Delete { start, names } => {
                assert!(may_write, "only a leader that owns the bucket deletes objects");
                let marked = start.or(self.starts.last().copied()).unwrap_or(0);
                for object in names.iter().filter_map(|name| TierObject::parse(name)) {
                    assert!(!turn.keeps_objects, "no other cluster needs a deleted object");
                    assert!(
                        is_given_up || object.offsets.end <= log.log_start_offset.min(marked),
                        "a deleted object lies below the log start offset and a start marker"
                    );
                }
            }
            TierStep::Upload(upload) => {
                let Range { start, end } = upload.offsets;
                assert!(may_write, "only a leader that owns the bucket uploads");
                assert!(
                    log.whole_start <= start && start < end && end <= log.last_stable,
                    "an upload has local records below the last stable offset"
                );
                assert!(is_whole(log, upload), "an upload has no damaged or awaited record");
            }
        }
    }

    /// The objects with the local records that may be deleted, from the first such record up to [`TierCatalogue::evictable`].
    pub fn evicted(&self, log: &TieredLog) -> Vec<&TierObject> {
        let Some(last) = self.evictable(log) else { return Vec::new() };
        let chain = self.chain(log, log.whole_start);
        let objects: Vec<_> = chain.take_while(|one| one.offsets.end <= last.offsets.end).collect();
        self.assert_evictable(log, &objects);
        objects
    }

    pub(crate) fn assert_evictable(&self, log: &TieredLog, objects: &[&TierObject]) {
        assert!(self.trust.owns_bucket, "only a node that owns the bucket evicts records");
        let mut end = log.whole_start;
        for object in objects {
            assert!(
                object.offsets.contains(&end) && log.owns(object),
                "consecutive objects of this log have all evicted records"
            );
            end = object.offsets.end;
            assert!(
                end <= log.high_watermark.min(log.flushed_end),
                "evicted records are committed and flushed"
            );
        }
    }

    /// The object up to whose end the local records may be deleted.
    ///
    /// The local log start offset is always the end of an object. So a truncation above it leaves all objects below it valid.
    pub fn evictable(&self, log: &TieredLog) -> Option<&TierObject> {
        // Do not evict beyond the flushed records. A later flush would write a segment below the local log start offset, which
        // nothing would ever delete.
        let bound = log.high_watermark.min(log.flushed_end);
        let committed = |one: &&TierObject| one.offsets.end <= bound;
        let chain: Vec<_> = self.chain(log, log.whole_start).take_while(committed).collect();
        let may_evict = self.trust.owns_bucket && !log.config.tier.is_given_up();
        let last = chain.last()?;
        if !may_evict || self.is_elsewhere(log) {
            return None;
        }
        // Damaged local records that the bucket has are evicted early, so that they are read from the bucket.
        let damaged_ends =
            log.flaws.iter().map(|flaw| flaw.end).filter(|end| *end <= last.offsets.end);
        let due = Some(log.wanted_start()).filter(|wanted| *wanted > log.local_log_start);
        let wanted = damaged_ends.chain(due).max()?;
        Some(chain.iter().find(|one| one.offsets.end >= wanted).unwrap_or(last))
    }

    /// The oldest records that wait for their upload. They end below the last stable offset, so the log knows all of
    /// their aborted transactions.
    pub fn due(&self, log: &TieredLog) -> Option<TierUpload> {
        let tier = &log.config.tier;
        let from = self.end(log);
        if !tier.uploads() {
            return None;
        }
        if from < log.local_log_start {
            // Missing files have raised the local log start offset. Upload an object without batches, so that readers skip these
            // offsets.
            let next_ms = log.segments.first().map_or(log.now_ms, |next| next.largest_timestamp());
            let offsets = from..log.local_log_start;
            let newest_ms = next_ms.max(0);
            return Some(TierUpload {
                offsets,
                newest_ms,
                bytes: Some(0),
                waits_since_ms: log.now_ms,
            });
        }
        let mut later = log.spans().skip_while(|(_, offsets)| offsets.end <= from);
        let (segment, offsets) = later.next().filter(|(_, span)| span.end <= log.last_stable)?;
        let bytes_after = later.map(|(one, _)| one.size).reduce(|sum, size| sum + size);
        let age_ms = log.now_ms.saturating_sub(log.aging(segment).largest_timestamp()).max(0);
        let has_waited = bytes_after.is_some_and(|bytes| {
            (0..=age_ms).contains(&tier.copy_lag_ms)
                || u64::try_from(tier.copy_lag_bytes).is_ok_and(|lag| bytes >= lag)
        });
        (has_waited || offsets.end <= log.wanted_start()).then(|| TierUpload {
            offsets: from..offsets.end,
            newest_ms: segment.largest_timestamp().max(0),
            bytes: (from <= offsets.start).then_some(segment.size),
            waits_since_ms: segment.modified_ms,
        })
    }

    /// Whether the store has none of the log's tiered records, as with a mistyped URL or a folder that is not mounted. Records that
    /// were uploaded now would be stranded in the wrong store once the mistake is fixed.
    pub fn is_elsewhere(&self, log: &TieredLog) -> bool {
        log.log_start_offset < log.whole_start && self.only_tiered(log).all(|part| part.is_err())
    }

    /// Whether the tier lacks records that have left the disk.
    pub fn has_hole(&self, log: &TieredLog) -> bool {
        self.only_tiered(log).any(|part| part.is_err())
    }

    /// The size of all objects of the partition, also of those that overlap or wait for their deletion.
    pub fn stored_bytes(&self) -> u64 {
        self.objects.iter().map(|one| one.bytes).fold(0, u64::saturating_add)
    }

    /// The size of the objects whose records the log no longer has.
    pub fn expired_bytes(&self, log: &TieredLog) -> u64 {
        self.expired_objects(log).iter().map(|one| one.bytes).fold(0, u64::saturating_add)
    }

    fn expired_objects(&self, log: &TieredLog) -> &[TierObject] {
        let below = if log.config.tier.is_given_up() { i64::MAX } else { log.log_start_offset };
        &self.objects[..self.first_ending_after(below)]
    }

    /// The new log start offset if an earlier leader has deleted objects without this replica's knowledge: the end of the last hole
    /// below the start marker. A marker without a hole expires nothing, because it may come from a diverged log.
    fn deleted_before(&self, log: &TieredLog) -> Option<(i64, Breach)> {
        let written = *self.starts.last().filter(|start| **start > log.log_start_offset)?;
        let holes = self.only_tiered(log).filter_map(Result::err);
        let last = holes.take_while(|hole| hole.start < written).last()?;
        Some((last.end.min(written), Breach::LogStart))
    }

    /// The new log start offset under the topic's retention, as far as it lies in the tier. The log's own retention handles the
    /// local records. Objects that overlap other objects or local records count as 0 bytes, so that too few records are deleted
    /// rather than too many.
    fn expired(&self, log: &TieredLog) -> Option<(i64, Breach)> {
        let config = Some(&log.config).filter(|config| config.cleanup_policy.delete)?;
        let sized = || {
            self.only_tiered(log).filter_map(Result::ok).scan(i64::MIN, |end, one| {
                let overlaps = one.offsets.start < std::mem::replace(end, one.offsets.end)
                    || one.offsets.end > log.whole_start;
                Some((one, if overlaps { 0 } else { one.bytes }))
            })
        };
        let mut excess = u64::try_from(config.retention_bytes).map_or(0, |limit| {
            let local = log.segments.iter().filter(|one| one.base_offset >= log.local_log_start);
            let sizes = local.map(|one| one.size).chain(sized().map(|(_, bytes)| bytes));
            sizes.fold(0, u64::saturating_add).saturating_sub(limit)
        });
        let mut start = None;
        for (object, bytes) in sized() {
            let why = if excess > 0 && excess >= bytes {
                Breach::Size
            } else if (0..log.now_ms.saturating_sub(object.newest_ms))
                .contains(&config.retention_ms)
            {
                Breach::Time
            } else {
                break;
            };
            excess = excess.saturating_sub(bytes);
            start = Some((object.offsets.end.min(log.whole_start), why));
        }
        start
    }

    /// Deletes the objects below the log start offset, including those of diverged logs. Objects of later leader epochs are spared,
    /// because this leader may have been replaced.
    fn deletion(&self, log: &TieredLog, epoch: i32) -> Option<TierStep> {
        let objects = self.expired_objects(log).iter();
        let objects = objects.filter(|one| one.epoch <= epoch).take(DELETIONS_MAX);
        let mut names: Vec<String> = objects.map(TierObject::to_string).collect();
        let is_passed =
            self.objects.first().is_some_and(|one| one.offsets.start < log.log_start_offset);
        let is_written = self.starts.last().is_some_and(|start| *start >= log.log_start_offset);
        // A replica that learns its log start offset from the bucket needs a start marker, even if no record was ever uploaded.
        let is_unmarked = self.objects.is_empty()
            && log.config.tier.is_on
            && log.log_start_offset > 0
            && log.log_start_offset == log.whole_start;
        let start = ((is_passed || is_unmarked) && !is_written).then_some(log.log_start_offset);
        let newest = start.or(self.starts.last().copied()).unwrap_or(0);
        names.extend(self.starts.range(..newest).map(|start| TierObject::start_name(*start)));
        (start.is_some() || !names.is_empty()).then_some(TierStep::Delete { start, names })
    }

    /// Notes that a [`TierStep::Delete`] is done.
    pub fn note_deleted(&mut self, start: Option<i64>, names: &[String]) {
        let names: std::collections::BTreeSet<&String> = names.iter().collect();
        self.objects.retain(|one| !names.contains(&one.to_string()));
        self.starts.retain(|start| !names.contains(&TierObject::start_name(*start)));
        self.starts.extend(start);
    }
}

/// Whether the log has all records of the upload intact, apart from those whose loss an operator has accepted. Otherwise the upload
/// must wait, because the object will replace the local records on all replicas.
fn is_whole(log: &TieredLog, due: &TierUpload) -> bool {
    !log.flaws.iter().any(|flaw| flaw.start < due.offsets.end && due.offsets.start < flaw.end)
}

/// Whether an upload takes only a few records from the active segment. Such uploads are rate-limited, because each object costs
/// several billed requests. With old timestamps or a short local retention, every check would find such records due.
pub fn is_small_upload(log: &TieredLog, due: &TierUpload) -> bool {
    log.segments.last().is_some_and(|active| {
        active.base_offset < due.offsets.end && active.size < u64::from(TIER_OBJECT_BYTES_MIN)
    })
}

/// The maximum number of objects that one step deletes.
const DELETIONS_MAX: usize = 1000;
