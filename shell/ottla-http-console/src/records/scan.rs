//! Reads offset ranges of a topic's partitions, forwards or backwards, and merges their records by timestamp. It reads a partition
//! only when that may have the next record, so its cost depends on the number of records that it returns, and not on the size of
//! the topic.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_env::Env;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::memory::{HeldMemory, USUAL_BYTES_MAX};
use ottla_http::started::StartedNode;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_table::filter::FilterFailures;
use ottla_trees::CollectTree;

use super::search::RecordSearch;
use super::stored::{KnownSchemas, StoredRecord};
use super::window::{KEPT_MAX, PartitionScan, ScanError, ScanRules};
use crate::leaders::{EARLIEST, FetchLimits, TopicLeaders, TopicPosition};

/// Limits for one round of reads: the partitions, and the bytes of all leaders.
const ROUND_PARTITIONS_MAX: usize = 256;
const ROUND_BYTES: usize = USUAL_BYTES_MAX;
/// The maximum size of the buffered records of all partitions together.
const KEPT_BYTES_MAX: usize = 8 << 20;
const EMPTY_PAUSE: Duration = Duration::from_millis(50);

pub(super) struct RecordScan {
    node: Arc<StartedNode>,
    leaders: TopicLeaders,
    is_backward: bool,
    search: Option<Arc<RecordSearch>>,
    pub(super) schemas: Arc<KnownSchemas>,
    /// The offset range to scan in each partition, including the part that has already been read.
    ranges: BTreeMap<i32, Range<i64>>,
    partitions: BTreeMap<i32, PartitionScan>,
    /// Partitions that cannot be read, with the reason. The scan goes on without them.
    pub(super) faults: BTreeMap<i32, String>,
    record_bytes_max: usize,
    _memory: HeldMemory,
}

pub(super) enum ScanStep {
    /// The scan has found the next record. The record's schemas have already been looked up.
    Found(StoredRecord),
    /// The scan has advanced without finding a record.
    Moved,
    End,
}

pub(super) const NO_LEADER: &str = "no leader answers";

impl RecordScan {
    pub(super) fn new(
        node: &Arc<StartedNode>,
        leaders: TopicLeaders,
        (ranges, is_backward): (BTreeMap<i32, Range<i64>>, bool),
        search: Option<Arc<RecordSearch>>,
    ) -> HttpResult<RecordScan> {
        let with_records = ranges.values().filter(|range| !range.is_empty()).count();
        Ok(RecordScan {
            _memory: node.memory.hold(ROUND_BYTES)?,
            node: Arc::clone(node),
            leaders,
            is_backward,
            search,
            schemas: Arc::default(),
            partitions: unread(&ranges),
            ranges,
            faults: BTreeMap::new(),
            record_bytes_max: KEPT_BYTES_MAX / KEPT_MAX / with_records.max(1),
        })
    }

    /// Begins again, with the same offsets.
    pub(super) fn rewind(&mut self) {
        self.partitions = unread(&self.ranges);
    }

    /// The record at an offset, if the log has it.
    pub(super) async fn one(
        node: &Arc<StartedNode>,
        leaders: TopicLeaders,
        partition: i32,
        offset: i64,
    ) -> HttpResult<Option<StoredRecord>> {
        let ranges = [(partition, offset..offset.saturating_add(1))].into();
        let mut scan = RecordScan {
            record_bytes_max: usize::MAX,
            ..RecordScan::new(node, leaders, (ranges, false), None)?
        };
        while scan.faults.is_empty() && scan.partitions.values().any(|one| !one.unread.is_empty()) {
            scan.read(&[partition]).await?;
        }
        match scan.faults.pop_first() {
            Some((_, reason)) => {
                Err(HttpError::new(503, format!("cannot read partition {partition}: {reason}")))
            }
            None => {
                Ok(scan.partitions.into_values().find_map(|mut one| one.ready.pop_front()?.whole))
            }
        }
    }

    /// Advances the scan by one record or one round of fetches. It is cancel-safe: if its future is dropped, no record is lost.
    pub(super) async fn step(&mut self) -> HttpResult<ScanStep> {
        // The rank orders timestamps in the direction of the scan: a record with a lower rank comes first.
        let rank = |millis: i64| if self.is_backward { !millis } else { millis };
        let usable =
            || self.partitions.iter().filter(|(index, _)| !self.faults.contains_key(index));
        let first = usable()
            .filter_map(|(index, one)| Some((rank(one.ready.front()?.timestamp), *index)))
            .min();
        let unread = usable().filter(|(_, one)| one.ready.is_empty() && !one.unread.is_empty());
        let unread = unread.map(|(index, one)| (one.reached_ms.map(rank), *index));
        let mut sooner: Vec<_> = unread
            .filter(|(reached, _)| first.is_none_or(|(first, _)| *reached < Some(first)))
            .collect();
        sooner.sort_unstable();
        let sooner: Vec<i32> =
            sooner.into_iter().take(ROUND_PARTITIONS_MAX).map(|(_, index)| index).collect();
        match first {
            _ if !sooner.is_empty() => self.read(&sooner).await.map(|()| ScanStep::Moved),
            Some((_, index)) => self.take_first(index).await,
            None => Ok(ScanStep::End),
        }
    }

    async fn take_first(&mut self, index: i32) -> HttpResult<ScanStep> {
        let Some(ready) = self.partitions.get_mut(&index).map(|one| &mut one.ready) else {
            return Ok(ScanStep::End);
        };
        let Some(first) = ready.front_mut() else { return Ok(ScanStep::End) };
        if first.whole.is_none() {
            first.whole =
                RecordScan::one(&self.node, self.leaders.clone(), index, first.offset).await?;
        }
        if let Some(record) = &first.whole {
            Arc::make_mut(&mut self.schemas).look_up_for(&self.node, record).await;
        }
        Ok(ready.pop_front().and_then(|first| first.whole).map_or(ScanStep::Moved, ScanStep::Found))
    }

    /// One fetch from each leader of these partitions.
    async fn read(&mut self, wanted: &[i32]) -> HttpResult<()> {
        let by_leader = self.leaders.by_leader(wanted.iter().copied());
        let bytes_max = ROUND_BYTES / by_leader.len().max(1);
        let fetch = async |(leader, led): (i32, Vec<i32>)| {
            let reads = led.iter().filter_map(|index| {
                Some((*index, self.partitions.get(index)?.next_read(self.is_backward)))
            });
            let wanted = reads.map(|(index, (offset, bytes))| (index, offset, bytes)).collect();
            let order = FetchLimits { leader, wanted, bytes_max, wait: Duration::ZERO };
            (led, self.leaders.fetch_with_outcomes(order).await)
        };
        let mut answers = Vec::new();
        let mut silent = wanted.iter().copied().collect_set();
        for (led, fetched) in join_all(by_leader.into_iter().map(fetch)).await {
            let Some(fetched) = fetched? else { continue };
            silent.retain(|index| !led.contains(index));
            // A leader returns a batch of any size for the first partition of a fetch. So if the response has no records at all,
            // that partition has none left.
            let first = led.first().filter(|_| crate::leaders::has_no_records(&fetched));
            answers
                .extend(fetched.into_iter().map(|one| (first == Some(&one.partition_index), one)));
        }
        self.faults.extend(silent.into_iter().map(|index| (index, NO_LEADER.to_owned())));
        if answers.is_empty() {
            self.node.env.sleep(EMPTY_PAUSE).await;
        }
        for (_, failed) in
            answers.extract_if(.., |(_, one)| one.error_code != 0).collect::<Vec<_>>()
        {
            self.recover(&failed).await;
        }
        self.apply_filters(answers).await
    }

    async fn recover(&mut self, failed: &PartitionData) {
        let index = failed.partition_index;
        let is_gone = failed.error_code == ErrorCode::OffsetOutOfRange.code();
        let start = if is_gone {
            self.leaders.offsets(&[index], EARLIEST).await.remove(&index)
        } else {
            None
        };
        let Some(scan) = self.partitions.get_mut(&index) else { return };
        match start {
            Some(start) if start > scan.next_read(self.is_backward).0 => scan.begin_at(start),
            // The offset is beyond the end of the log.
            Some(_) => scan.begin_at(i64::MAX),
            None => drop(
                self.faults
                    .insert(index, format!("its leader answers with error {}", failed.error_code)),
            ),
        }
    }

    async fn apply_filters(&mut self, answers: Vec<(bool, PartitionData)>) -> HttpResult<()> {
        let is_backward = self.is_backward;
        let record_bytes_max = self.record_bytes_max;
        let shows_aborted = self.leaders.reads_uncommitted;
        let sifted = loop {
            let memory = Arc::clone(&self.node.memory);
            let search = self.search.clone();
            let schemas = Arc::clone(&self.schemas);
            let with_place = |(is_first, one): &(bool, PartitionData)| {
                Some((self.partitions.get(&one.partition_index)?.clone(), *is_first, one.clone()))
            };
            let work: Vec<_> = answers.iter().filter_map(with_place).collect();
            let sifting = async move {
                let mut lacking = BTreeSet::new();
                let rules = ScanRules {
                    is_backward,
                    search: search.as_deref(),
                    schemas: &schemas,
                    record_bytes_max,
                    shows_aborted,
                    memory: &memory,
                };
                let sifted = work.into_iter().map(|(mut scan, is_first, answer)| {
                    let sifted = ottla_env::contained(|| {
                        scan.advance(&answer, is_first, rules, &mut lacking)
                    });
                    let sifted =
                        sifted.unwrap_or_else(|panic| Err(ScanError::Batch(panic.to_string())));
                    (answer.partition_index, sifted.map(|()| scan))
                });
                (sifted.collect::<Vec<_>>(), lacking)
            };
            match self.node.workers.work(&self.leaders.owner, true).run(sifting).await {
                (sifted, lacking) if lacking.is_empty() => break sifted,
                (_, lacking) => Arc::make_mut(&mut self.schemas).look_up(&self.node, lacking).await,
            }
        };
        for (index, outcome) in sifted {
            match outcome {
                Ok(scan) => drop(self.partitions.insert(index, scan)),
                Err(ScanError::Limit(error)) => return Err(error),
                Err(ScanError::Batch(reason)) => {
                    drop(self.faults.insert(index, format!("a batch cannot be read: {reason}")))
                }
            }
        }
        Ok(())
    }

    /// Returns the position from which a new scan would continue with the next record.
    pub(super) fn position(&self) -> TopicPosition {
        let edge = |rest: Range<i64>| if self.is_backward { rest.end } else { rest.start };
        self.partitions
            .iter()
            .map(|(index, one)| (*index, edge(one.rest(self.is_backward))))
            .collect()
    }

    /// The number of offsets that remain to be scanned, in the partitions that can be read.
    pub(super) fn left(&self) -> i64 {
        let usable = self.partitions.iter().filter(|(index, _)| !self.faults.contains_key(index));
        usable
            .map(|(_, one)| one.rest(self.is_backward))
            .map(|rest| rest.end - rest.start)
            .fold(0, i64::saturating_add)
    }

    /// Counts the scanned records on which the filter could not be evaluated, and returns the reason for the first failure.
    pub(super) fn misses(&self) -> (FilterFailures, Option<String>) {
        let each = self.partitions.values().map(PartitionScan::passed_failures);
        let reason = self.search.as_ref().and_then(|search| search.first_unfit.get().cloned());
        (each.fold(FilterFailures::default(), std::ops::Add::add), reason)
    }

    /// The time up to which all partitions have been read.
    pub(super) fn reached_ms(&self) -> Option<i64> {
        let times = self
            .partitions
            .values()
            .filter(|one| !one.unread.is_empty())
            .filter_map(|one| one.reached_ms);
        if self.is_backward { times.max() } else { times.min() }
    }

    /// A sentence about the partitions that cannot be read. Empty without any.
    pub(super) fn notice(&self) -> String {
        const NAMED_MAX: usize = 10;
        let Some(reason) = self.faults.values().next() else { return String::new() };
        let named: Vec<String> = self.faults.keys().take(NAMED_MAX).map(i32::to_string).collect();
        let plural = if named.len() > 1 { "s" } else { "" };
        let more = if self.faults.len() > NAMED_MAX { " and more" } else { "" };
        format!(
            "The records of partition{plural} {}{more} are missing here: {reason}.",
            named.join(", ")
        )
    }
}

fn unread(ranges: &BTreeMap<i32, Range<i64>>) -> BTreeMap<i32, PartitionScan> {
    ranges.iter().map(|(index, range)| (*index, PartitionScan::new(range.clone()))).collect()
}
