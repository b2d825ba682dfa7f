//! The query of `ottla consume`: the flags that select records and shape the output, and their effect on one record. A query may
//! need several passes over the same offsets, so that its memory does not grow with the topic.

use clap::Args;
use ottla_client::{ConsumedRecord, TopicPartition};
use ottla_table::export::{BYTE_ORDER_MARK, ExportColumns};
use ottla_table::filter::{FilterMisses, FilterVerdict, RecordFilter};

use super::last_offsets::LastOffsets;
use crate::commands::decoding::DecodedPart;
use crate::commands::filtering::{FilterParser, viewed};
use crate::commands::{CommandResult, Failure};
use crate::output;

#[derive(Debug, Args)]
pub(super) struct QuestionFlags {
    /// Only records for which this CEL expression is true: 'value.city == "Köln" && value.total > 100'. It sees key,
    /// value, headers, partition, offset and timestamp.
    #[arg(long = "where", value_name = "FILTER", value_parser = FilterParser, allow_hyphen_values = true)]
    pub(super) filter: Option<RecordFilter>,
    /// Print only the number of records, up to the current end.
    #[arg(long, conflicts_with_all = ["group", "format", "output"])]
    pub(super) count: bool,
    /// Only the last record of each key up to the current end, without deleted keys: the state of a compacted topic.
    /// Keeps up to 1 GiB of keys in memory.
    #[arg(long, conflicts_with = "group")]
    pub(super) last_by_key: bool,
    /// With -o csv: only these columns, such as key,value.city. Without it the topics are read twice, up to their current end.
    #[arg(long, value_name = "PATHS", value_delimiter = ',')]
    pub(super) columns: Vec<String>,
    /// With -o csv: put no apostrophe before a text that a spreadsheet would compute, such as +49 221 or =A1.
    #[arg(long)]
    no_formula_guard: bool,
}

/// One pass over the offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadingPass {
    Keys,
    Columns,
    Answer,
}

pub(super) struct RecordQuestion<'a> {
    flags: &'a QuestionFlags,
    pub(super) pass: ReadingPass,
    last: Option<LastOffsets>,
    /// `None` unless the output is CSV.
    columns: Option<ExportColumns>,
    /// Counters of the current pass: records that were the last of their key, and records on which the filter could not be
    /// evaluated.
    last_seen: u64,
    misses: FilterMisses,
    first_unfit: Option<String>,
    /// The number of records in the pass that determined the CSV columns.
    rows: Option<u64>,
}

type DecodedParts = [Option<DecodedPart>; 2];

impl<'a> RecordQuestion<'a> {
    pub(super) fn new(
        flags: &'a QuestionFlags,
        is_csv: bool,
        has_topic: bool,
    ) -> CommandResult<Self> {
        if flags.no_formula_guard && !is_csv {
            return Err(Failure::Input("--no-formula-guard needs -o csv".to_owned()));
        }
        let mut columns = match &flags.columns[..] {
            [] => is_csv.then(|| ExportColumns::all(has_topic)),
            names if is_csv => Some(ExportColumns::chosen(names).map_err(Failure::Input)?),
            _ => return Err(Failure::Input("--columns needs -o csv".to_owned())),
        };
        if let Some(columns) = &mut columns {
            columns.guard.is_off = flags.no_formula_guard;
        }
        Ok(RecordQuestion {
            flags,
            pass: ReadingPass::Answer,
            last: flags.last_by_key.then(LastOffsets::default),
            columns,
            last_seen: 0,
            misses: FilterMisses::default(),
            first_unfit: None,
            rows: None,
        })
    }

    pub(super) fn expect_partitions(&mut self, partitions: &[TopicPartition]) {
        if let Some(last) = &mut self.last {
            last.keeps_deleted = partitions.windows(2).any(|pair| pair[0].topic == pair[1].topic);
        }
    }

    pub(super) fn passes(&self) -> Vec<ReadingPass> {
        let keys = self.flags.last_by_key.then_some(ReadingPass::Keys);
        let columns = (self.columns.is_some() && self.flags.columns.is_empty())
            .then_some(ReadingPass::Columns);
        keys.into_iter().chain(columns).chain([ReadingPass::Answer]).collect()
    }

    /// Whether the result covers all records up to an end offset, so that a partial result would be wrong.
    pub(super) fn needs_end(&self) -> bool {
        self.flags.count || self.passes().len() > 1
    }

    pub(super) fn begin(&mut self, pass: ReadingPass) {
        (self.pass, self.last_seen, self.misses) = (pass, 0, FilterMisses::default());
        if let Some(columns) = self.columns.as_ref().filter(|_| pass == ReadingPass::Answer) {
            let mark =
                if columns.needs_mark && !*output::IS_TERMINAL { BYTE_ORDER_MARK } else { "" };
            output::print(&format!("{mark}{}", columns.header().replace("\r\n", line_end())));
        }
    }

    /// Whether a record needs more than its key and its offset.
    pub(super) fn is_candidate(
        &mut self,
        partition: &TopicPartition,
        record: &ConsumedRecord,
    ) -> CommandResult<bool> {
        let Some(last) = &mut self.last else { return Ok(true) };
        if self.pass == ReadingPass::Keys {
            return last.add(partition, record).map(|()| false);
        }
        let is_last = last.has(partition, record);
        self.last_seen += u64::from(is_last);
        Ok(is_last)
    }

    pub(super) fn matches(
        &mut self,
        record: &ConsumedRecord,
        parts: &DecodedParts,
    ) -> CommandResult<bool> {
        let Some(filter) = &self.flags.filter else { return Ok(true) };
        let verdict = viewed(record, parts, |view| filter.judge(view)).map_err(Failure::Input)?;
        self.misses.count(&verdict);
        if let (FilterVerdict::Unfit(reason), None) = (&verdict, &self.first_unfit) {
            let ConsumedRecord { topic, partition, offset, .. } = record;
            self.first_unfit =
                Some(format!("{topic}/{partition}@{offset}: {}", output::shown(reason)));
        }
        Ok(verdict == FilterVerdict::Match)
    }

    /// Returns false if the caller has to write the record.
    pub(super) fn take(
        &mut self,
        record: &ConsumedRecord,
        parts: &DecodedParts,
        out: &mut Vec<u8>,
    ) -> CommandResult<bool> {
        let Some(columns) = &mut self.columns else { return Ok(self.flags.count) };
        let taken = viewed(record, parts, |view| match self.pass {
            ReadingPass::Answer => {
                columns.meet(view);
                columns.row(view).map(|row| out.extend_from_slice(row.as_bytes()))
            }
            _ => columns.learn(view),
        });
        taken.map(|()| true).map_err(Failure::Other)
    }

    /// Ends a pass that has `taken` so many records. `is_limited` says that it has stopped before the end.
    pub(super) fn end(&mut self, taken: u64, is_limited: bool) -> CommandResult<()> {
        let is_state_whole = self.pass == ReadingPass::Keys
            || is_limited
            || self.last.as_ref().is_none_or(|last| last.count() == self.last_seen);
        if !is_state_whole || self.rows.is_some_and(|rows| rows != taken) {
            let text = "retention or compaction has removed records during the reading, so the output is not whole; try again";
            return Err(Failure::Other(text.to_owned()));
        }
        if let Some(last) = self.last.as_mut().filter(|_| self.pass == ReadingPass::Keys) {
            last.choose_among_partitions()?;
        }
        match (self.pass, &mut self.columns) {
            (ReadingPass::Columns, Some(columns)) => {
                columns.sort();
                self.rows = Some(taken);
            }
            (ReadingPass::Answer, _) if self.flags.count => output::print(&format!("{taken}\n")),
            _ => {}
        }
        Ok(())
    }

    /// Reports the records that were left out because the filter could not be evaluated on them.
    pub(super) fn tell(&self) {
        for name in self.columns.iter().flat_map(ExportColumns::unmet) {
            output::complain(&format!(
                "note: the column {name} is empty: no record has that field"
            ));
        }
        match self.columns.as_ref().map_or(0, |columns| columns.guard.changed()) {
            0 => {}
            count => output::complain(&format!(
                "note: {count} {} an apostrophe, so that no spreadsheet computes a text; \
                `ottla produce{}` takes it off again, and --no-formula-guard leaves it out",
                if count == 1 { "cell has got" } else { "cells have got" },
                if self.flags.columns.is_empty() { "" } else { " --layout export" }
            )),
        }
        match self.last.as_ref().map_or(0, |last| last.scattered) {
            0 => {}
            count => output::complain(&format!(
                "note: {count} {} in several partitions, and the latest timestamp has decided; \
                -p reads one partition alone",
                if count == 1 { "key lies" } else { "keys lie" }
            )),
        }
        let keyless = self.last.as_ref().map_or(0, |last| last.keyless);
        let unfit = format!(
            "the filter fails, first on {}",
            self.first_unfit.as_deref().unwrap_or_default()
        );
        for (count, reason) in [
            (keyless, "--last-by-key needs a key"),
            (self.misses.lacking, "a field of the filter is missing"),
            (self.misses.unfit, &unfit),
        ] {
            match count {
                0 => {}
                1 => output::complain(&format!("note: 1 record was left out: {reason}")),
                _ => output::complain(&format!("note: {count} records were left out: {reason}")),
            }
        }
    }
}

/// A terminal would show the carriage return as an escape.
fn line_end() -> &'static str {
    if *output::IS_TERMINAL { "\n" } else { "\r\n" }
}
