//! Tests of the scan of one partition against a model of its log.

use ottla_protocol::messages::fetch_response::AbortedTransaction;
use ottla_protocol::records::{BatchBuilder, BatchOptions};

use super::*;

/// A model log with batches of many sizes, and with offset gaps such as compaction leaves. The batches of producer 7 are aborted.
struct ModelLog {
    /// The offset after each batch, and its bytes.
    batches: Vec<(i64, Bytes)>,
    /// The committed records: offset, and whether the value has "needle".
    records: Vec<(i64, bool)>,
    end: i64,
}

impl ModelLog {
    fn new(mut seed: u64) -> ModelLog {
        let mut below = |bound: u64| {
            seed = seed
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            (seed >> 33) % bound
        };
        let mut log = ModelLog { batches: Vec::new(), records: Vec::new(), end: 0 };
        for _ in 0..12 {
            let is_aborted = below(6) == 0;
            let compression = if below(3) == 0 { Compression::Lz4 } else { Compression::None };
            let base_offset = log.end;
            let producer_id = if is_aborted { 7 } else { -1 };
            let options = BatchOptions {
                base_offset,
                compression,
                producer_id,
                transactional: is_aborted,
                ..Default::default()
            };
            let mut batch = BatchBuilder::new(options);
            let (count, padding) = [(1, 40_000), (3, 10), (130, 10), (30, 900)][below(4) as usize];
            for _ in 0..count {
                let offset = log.end + i64::from(below(9) == 0);
                let is_hit = below(5) == 0;
                let value =
                    format!("{}{}", " ".repeat(padding), if is_hit { "Needle" } else { "hay" });
                batch.push_at(offset, offset, None, Some(value.as_bytes()), std::iter::empty());
                log.records.extend((!is_aborted).then_some((offset, is_hit)));
                log.end = offset + 1;
            }
            log.batches.push((log.end, batch.build()));
            log.end += if below(4) == 0 { 5000 } else { 0 };
        }
        log
    }

    fn fetch(&self, (offset, bytes_max): (i64, usize), is_unlimited: bool) -> PartitionData {
        let later: Vec<&[u8]> = self
            .batches
            .iter()
            .filter(|(end, _)| *end > offset)
            .map(|(_, bytes)| &bytes[..])
            .collect();
        let mut bytes = later.concat();
        bytes.truncate(
            bytes_max.max(later.first().filter(|_| is_unlimited).map_or(0, |first| first.len())),
        );
        let aborted = AbortedTransaction { producer_id: 7, first_offset: 0, ..Default::default() };
        PartitionData {
            records: Some(bytes.into()),
            aborted_transactions: Some(vec![aborted]),
            last_stable_offset: self.end,
            ..Default::default()
        }
    }

    /// Begins a new scan at its position after every `page` records, as the browser does.
    fn scan(&self, range: Range<i64>, rules: ScanRules<'_>, page: usize) -> Vec<i64> {
        let mut scan = PartitionScan::new(range);
        let mut offsets = Vec::new();
        for turn in 0..10_000 {
            if let Some(found) = scan.ready.pop_front() {
                offsets.push(found.offset);
                if offsets.len() % page == 0 {
                    scan = PartitionScan::new(scan.rest(rules.is_backward));
                }
            } else if scan.unread.is_empty() {
                return offsets;
            } else {
                let answer = self.fetch(scan.next_read(rules.is_backward), turn % 3 == 0);
                scan.advance(&answer, turn % 3 == 0, rules, &mut BTreeSet::new()).unwrap();
                assert!(scan.ready.len() <= KEPT_MAX);
            }
        }
        panic!("the scan does not end");
    }
}

#[test]
fn a_scan_gives_each_committed_record_of_its_range_once_and_in_order() {
    let text = Some(super::super::search_text::SearchText::new("NEEDLE", false).unwrap());
    let needle = RecordSearch { text, ..RecordSearch::default() };
    let schemas = KnownSchemas::default();
    for seed in 0..12 {
        let log = ModelLog::new(seed);
        let cut = log.records[log.records.len() / 3].0;
        let range = [0..log.end, cut..log.end, 0..cut][seed as usize % 3].clone();
        for (is_backward, search) in
            [(false, None), (true, None), (false, Some(&needle)), (true, Some(&needle))]
        {
            let wanted = log
                .records
                .iter()
                .filter(|(offset, is_hit)| range.contains(offset) && (*is_hit || search.is_none()));
            let mut expected: Vec<i64> = wanted.map(|(offset, _)| *offset).collect();
            if is_backward {
                expected.reverse();
            }
            let rules = ScanRules {
                is_backward,
                search,
                schemas: &schemas,
                record_bytes_max: 100,
                shows_aborted: false,
                memory: &HttpMemory::new(0),
            };
            for page in [50, usize::MAX] {
                assert_eq!(
                    log.scan(range.clone(), rules, page),
                    expected,
                    "seed {seed}, backward {is_backward}"
                );
            }
        }
    }
}
