//! Decides whether a record has the text that a user looks for, and passes the filter. A record with a schema is matched in its
//! decoded JSON form.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use ottla_http::error::{HttpError, HttpResult};
use ottla_http_records::payload::RecordPart;
use ottla_protocol::records::RecordRef;
use ottla_schema::TypedJson;
use ottla_table::filter::{FilterVerdict, RecordFilter};
use ottla_table::{PartView, RecordView};

use super::search_text::SearchText;
use super::stored::{FramedPayload, KnownSchemas, SchemaName};

#[derive(Default)]
pub(super) struct RecordSearch {
    pub(super) text: Option<SearchText>,
    /// Where to search: `key`, `value` or `headers`. Any other text means all three.
    pub(super) place: String,
    /// Whether the list shows keys and values as integers.
    pub(super) as_numbers: [bool; 2],
    pub(super) filter: Option<RecordFilter>,
    /// The reason why the filter has failed on a record.
    pub(super) first_unfit: OnceLock<String>,
}

impl RecordSearch {
    /// The text, if it is sought in the `key`, the `value` or the `headers`.
    pub(super) fn text_for(&self, place: &str) -> Option<&SearchText> {
        let is_everywhere = !["key", "value", "headers"].contains(&self.place.as_str());
        self.text.as_ref().filter(|_| is_everywhere || self.place == place)
    }

    pub(super) fn may_be_in(&self, batch: &[u8]) -> bool {
        self.text.as_ref().is_none_or(|text| text.may_be_in(batch))
    }

    /// `may_be_in` is the result of the quick pre-check of the record's batch. Schemas that have not been looked up yet are added
    /// to `lacking`.
    pub(super) fn judge(
        &self,
        (partition, record): (i32, &RecordRef<'_>),
        may_be_in: bool,
        schemas: &KnownSchemas,
        lacking: &mut BTreeSet<SchemaName>,
    ) -> HttpResult<FilterVerdict> {
        let reads = self.filter.as_ref().map_or([false; 2], RecordFilter::reads);
        let parts = [(RecordPart::Key, record.key), (RecordPart::Value, record.value)];
        let readings: [Option<TypedJson>; 2] = [0, 1].map(|at| {
            let (part, bytes) = parts[at];
            let bytes = bytes.filter(|_| reads[at] || self.text_for(part.name()).is_some())?;
            let may_be_framed = bytes.first() == Some(&0) || record.headers_count > 0;
            let framed =
                may_be_framed.then(|| FramedPayload::of(bytes, part, record.headers()))??;
            lacking.extend(Some(framed.name).filter(|name| schemas.lacks(*name)));
            schemas.typed(&framed)
        });
        let json = readings.each_ref().map(Option::as_ref);
        let is_in_part =
            |at: usize| match (self.text_for(parts[at].0.name()), json[at], parts[at].1) {
                (Some(text), Some(json), _) => text.is_in(json.text.as_bytes(), true, false),
                (Some(text), None, Some(bytes)) => {
                    text.is_in(bytes, may_be_in, self.as_numbers[at])
                }
                _ => false,
            };
        let is_in_headers =
            |text: &SearchText| record.headers().any(|one| text.is_in_header(one, may_be_in));
        if self.text.is_some()
            && !(is_in_part(0)
                || is_in_part(1)
                || self.text_for("headers").is_some_and(is_in_headers))
        {
            return Ok(FilterVerdict::NoMatch);
        }
        let Some(filter) = &self.filter else { return Ok(FilterVerdict::Match) };
        let wanted = if filter.reads_headers() { HEADERS_MAX } else { 0 };
        let headers: Vec<_> = record.headers().take(wanted).collect();
        let [key, value] = [0, 1].map(|at| PartView::new(parts[at].1, json[at]));
        let offset = record.offset;
        let timestamp = record.timestamp;
        let view =
            RecordView { topic: "", partition, offset, timestamp, key, value, headers: &headers };
        let verdict = match wanted > 0 && record.headers_count > wanted {
            true => {
                FilterVerdict::EvalError(format!("the record has more than {HEADERS_MAX} headers"))
            }
            false => filter.judge(&view).map_err(|refusal| HttpError::new(422, refusal))?,
        };
        // If a schema is still missing, the batch will be evaluated again, so this failure is not final.
        if let (FilterVerdict::EvalError(reason), true) = (&verdict, lacking.is_empty()) {
            self.first_unfit
                .get_or_init(|| format!("offset {offset} of partition {partition}: {reason}"));
        }
        Ok(verdict)
    }
}

/// The maximum number of headers of a record that a filter reads. A compressed batch of a few kilobytes can have millions of empty
/// headers.
const HEADERS_MAX: usize = 100_000;
