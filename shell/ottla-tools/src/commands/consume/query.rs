//! The query of `ottla consume`: the flags that select records and shape the output, and their effect on one record. A query may
//! need several passes over the same offsets, so that its memory does not grow with the topic.

use clap::Args;
use ottla_client::{ConsumedRecord, TopicPartition};
use ottla_table::export::{BYTE_ORDER_MARK, ExportColumns};
use ottla_table::filter::{FilterFailures, FilterVerdict, RecordFilter};

use super::last_offsets::LastOffsets;
use crate::commands::decoding::DecodedPart;
use crate::commands::filtering::{FilterParser, with_view};
use crate::commands::{CommandResult, Failure};
use crate::output;

#[derive(Debug, Args)]
pub(super) struct QueryFlags {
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

/// One pass over the offsets: to find the last offset of each key, to collect the CSV columns, or to write the output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum QueryPass {
    Keys,
    Columns,
    Output,
}

pub(super) struct RecordQuery<'a> {
    flags: &'a QueryFlags,
    pub(super) pass: QueryPass,
    last: Option<LastOffsets>,
    /// `None` unless the output is CSV.
    columns: Option<ExportColumns>,
    /// Counters of the current pass: records that were the last of their key, and records on which the filter could not be
    /// evaluated.
    last_seen: u64,
    misses: FilterFailures,
    /// Those of `misses` that have a value. A tombstone has no fields to judge.
    unjudged: u64,
    first_eval_error: Option<String>,
    /// The number of records in the pass that determined the CSV columns.
    rows: Option<u64>,
}

type DecodedParts = [Option<DecodedPart>; 2];

impl<'a> RecordQuery<'a> {
    pub(super) fn new(flags: &'a QueryFlags, is_csv: bool, has_topic: bool) -> CommandResult<Self> {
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
        Ok(RecordQuery {
            flags,
            pass: QueryPass::Output,
            last: flags.last_by_key.then(LastOffsets::default),
            columns,
            last_seen: 0,
            misses: FilterFailures::default(),
            unjudged: 0,
            first_eval_error: None,
            rows: None,
        })
    }

    pub(super) fn expect_partitions(&mut self, partitions: &[TopicPartition]) {
        if let Some(last) = &mut self.last {
            last.keeps_deleted = partitions.windows(2).any(|pair| pair[0].topic == pair[1].topic);
        }
    }

    pub(super) fn passes(&self) -> Vec<QueryPass> {
        let keys = self.flags.last_by_key.then_some(QueryPass::Keys);
        let columns =
            (self.columns.is_some() && self.flags.columns.is_empty()).then_some(QueryPass::Columns);
        keys.into_iter().chain(columns).chain([QueryPass::Output]).collect()
    }

    /// Whether the result covers all records up to an end offset, so that a partial result would be wrong.
    pub(super) fn needs_end(&self) -> bool {
        self.flags.count || self.passes().len() > 1
    }

    pub(super) fn begin(&mut self, pass: QueryPass) {
        (self.pass, self.last_seen, self.misses) = (pass, 0, FilterFailures::default());
        self.unjudged = 0;
        if let Some(columns) = self.columns.as_ref().filter(|_| pass == QueryPass::Output) {
            let mark =
                if columns.needs_mark && !*output::IS_TERMINAL { BYTE_ORDER_MARK } else { "" };
            output::print(&format!("{mark}{}", columns.header().replace("\r\n", line_end())));
        }
    }

    /// Whether the record must be decoded and filtered. With `--last-by-key`, the first pass only notes the offset of each key, and
    /// later passes skip all records but the last of each key.
    pub(super) fn is_candidate(
        &mut self,
        partition: &TopicPartition,
        record: &ConsumedRecord,
    ) -> CommandResult<bool> {
        let Some(last) = &mut self.last else { return Ok(true) };
        if self.pass == QueryPass::Keys {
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
        let verdict =
            with_view(record, parts, |view| filter.judge(view)).map_err(Failure::Input)?;
        self.misses.count(&verdict);
        let is_judged = matches!(verdict, FilterVerdict::Match | FilterVerdict::NoMatch);
        self.unjudged += u64::from(!is_judged && record.value.is_some());
        if let (FilterVerdict::EvalError(reason), None) = (&verdict, &self.first_eval_error) {
            let ConsumedRecord { topic, partition, offset, .. } = record;
            self.first_eval_error =
                Some(format!("{topic}/{partition}@{offset}: {}", output::escape_control(reason)));
        }
        Ok(verdict == FilterVerdict::Match)
    }

    /// Handles a matching record for `--count` and CSV. Returns false for other outputs, where the caller writes the record.
    pub(super) fn take(
        &mut self,
        record: &ConsumedRecord,
        parts: &DecodedParts,
        out: &mut Vec<u8>,
    ) -> CommandResult<bool> {
        let Some(columns) = &mut self.columns else { return Ok(self.flags.count) };
        let taken = with_view(record, parts, |view| match self.pass {
            QueryPass::Output => {
                columns.note_fields(view);
                columns.row(view).map(|row| out.extend_from_slice(row.as_bytes()))
            }
            _ => columns.add_columns(view),
        });
        taken.map(|()| true).map_err(Failure::Other)
    }

    /// Ends a pass in which `taken` records matched. `is_limited` says that `--num` has stopped it before the end offsets.
    pub(super) fn end(&mut self, taken: u64, is_limited: bool) -> CommandResult<()> {
        let is_state_complete = self.pass == QueryPass::Keys
            || is_limited
            || self.last.as_ref().is_none_or(|last| last.count() == self.last_seen);
        if !is_state_complete || self.rows.is_some_and(|rows| rows != taken) {
            let text = "retention or compaction has removed records during the reading, so the output is not whole; try again";
            return Err(Failure::Other(text.to_owned()));
        }
        if let Some(last) = self.last.as_mut().filter(|_| self.pass == QueryPass::Keys) {
            last.choose_among_partitions()?;
        }
        match (self.pass, &mut self.columns) {
            (QueryPass::Columns, Some(columns)) => {
                columns.sort();
                self.rows = Some(taken);
            }
            (QueryPass::Output, _) if self.flags.count => output::print(&format!("{taken}\n")),
            _ => {}
        }
        Ok(())
    }

    /// Fails if the filter could not judge a record, which may then be missing from the result.
    pub(super) fn check_judged(&self) -> CommandResult<()> {
        match self.unjudged {
            0 => Ok(()),
            count => Err(Failure::Other(format!(
                "the filter could not judge {count} of the records; let it test first that a field is there with has(), and what it is with != null or type()"
            ))),
        }
    }

    /// Prints notes to standard error: empty columns, escaped cells, keys in several partitions, and records that were left out.
    pub(super) fn print_notes(&self) {
        for name in self.columns.iter().flat_map(ExportColumns::unseen_fields) {
            output::eprint_line(&format!(
                "note: the column {name} is empty: no record has that field"
            ));
        }
        match self.columns.as_ref().map_or(0, |columns| columns.guard.changed()) {
            0 => {}
            count => output::eprint_line(&format!(
                "note: {count} {} an apostrophe, so that no spreadsheet computes a text; \
                `ottla produce{}` takes it off again, and --no-formula-guard leaves it out",
                if count == 1 { "cell has got" } else { "cells have got" },
                if self.flags.columns.is_empty() { "" } else { " --layout export" }
            )),
        }
        match self.last.as_ref().map_or(0, |last| last.scattered) {
            0 => {}
            count => output::eprint_line(&format!(
                "note: {count} {} in several partitions, and the latest timestamp has decided; \
                -p reads one partition alone",
                if count == 1 { "key lies" } else { "keys lie" }
            )),
        }
        let keyless = self.last.as_ref().map_or(0, |last| last.keyless);
        let unfit = format!(
            "the filter fails, first on {}",
            self.first_eval_error.as_deref().unwrap_or_default()
        );
        for (count, reason) in [
            (keyless, "--last-by-key needs a key"),
            (self.misses.lacking, "a field of the filter is missing"),
            (self.misses.unfit, &unfit),
        ] {
            match count {
                0 => {}
                1 => output::eprint_line(&format!("note: 1 record was left out: {reason}")),
                _ => output::eprint_line(&format!("note: {count} records were left out: {reason}")),
            }
        }
    }
}

/// Returns the line end for CSV: CRLF, except on a terminal, where the carriage return would be shown as an escape sequence.
fn line_end() -> &'static str {
    if *output::IS_TERMINAL { "\n" } else { "\r\n" }
}
