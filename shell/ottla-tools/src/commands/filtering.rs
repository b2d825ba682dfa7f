//! The flag `--where` of the commands that read records.

use std::ffi::OsStr;

use clap::builder::TypedValueParser;
use clap::error::ErrorKind;
use ottla_client::ConsumedRecord;
use ottla_table::filter::{FilterSyntaxError, RecordFilter};
use ottla_table::{PartView, RecordView};

use super::decoding::DecodedPart;

/// Calls `inspect` with the record as filters and exports see it.
pub(super) fn with_view<T>(
    record: &ConsumedRecord,
    parts: &[Option<DecodedPart>; 2],
    inspect: impl FnOnce(&RecordView<'_>) -> T,
) -> T {
    let headers: Vec<_> =
        record.headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref())).collect();
    let [key, value] = [(&record.key, &parts[0]), (&record.value, &parts[1])]
        .map(|(bytes, part)| PartView::new(bytes.as_deref(), part.as_ref().map(|part| &part.json)));
    let &ConsumedRecord { ref topic, partition, offset, timestamp, .. } = record;
    inspect(&RecordView { topic, partition, offset, timestamp, key, value, headers: &headers })
}

/// Prints a syntax error with a marker below the expression. clap's own error would put both on one line.
#[derive(Clone)]
pub(super) struct FilterParser;

impl TypedValueParser for FilterParser {
    type Value = RecordFilter;

    fn parse_ref(
        &self,
        _: &clap::Command,
        _: Option<&clap::Arg>,
        text: &OsStr,
    ) -> Result<RecordFilter, clap::Error> {
        let refusal = |text: String| clap::Error::raw(ErrorKind::ValueValidation, text);
        let text = text.to_str().ok_or_else(|| refusal("the filter is not UTF-8\n".to_owned()))?;
        text.parse().map_err(|mistake: FilterSyntaxError| {
            refusal(format!("{mistake}\n{}\n", mistake.pointer()))
        })
    }
}
