//! Decides whether a record has the text that a user looks for. A record with a schema is searched as its JSON.

use std::collections::BTreeSet;
use std::ops::Range;

use ottla_protocol::records::RecordRef;
use regex::bytes::{Regex, RegexBuilder};

use super::stored::{FramedPayload, KnownSchemas, SchemaName};
use crate::error::{HttpError, HttpResult};
use crate::records::payload::RecordPart;

const PATTERN_BYTES_MAX: usize = 2 << 20;

pub(super) struct RecordSearch {
    pattern: Regex,
    is_literal: bool,
    in_key: bool,
    in_value: bool,
    pub(super) in_headers: bool,
}

impl RecordSearch {
    /// A plain text is found in any case. `place` is `key`, `value` or `headers`; all others mean everywhere.
    pub(super) fn new(text: &str, is_regex: bool, place: &str) -> HttpResult<RecordSearch> {
        let source = if is_regex { text.to_owned() } else { regex::escape(text) };
        let pattern = RegexBuilder::new(&source)
            .case_insensitive(!is_regex)
            .size_limit(PATTERN_BYTES_MAX)
            .build();
        let pattern = pattern.map_err(|error| {
            let reason = error.to_string();
            let reason = reason.rsplit("error: ").next().unwrap_or_default();
            HttpError::new(422, format!("this is not a regular expression: {reason}"))
        })?;
        let has = |own: &str| place == own || !["key", "value", "headers"].contains(&place);
        Ok(RecordSearch {
            pattern,
            is_literal: !is_regex,
            in_key: has("key"),
            in_value: has("value"),
            in_headers: has("headers"),
        })
    }

    pub(super) fn covers(&self, part: RecordPart) -> bool {
        if part == RecordPart::Key { self.in_key } else { self.in_value }
    }

    pub(super) fn find(&self, bytes: &[u8]) -> Option<Range<usize>> {
        self.pattern.find(bytes).map(|hit| hit.range())
    }

    /// False if the bytes of no record in a batch have the text. One pass is much quicker than one for each record.
    pub(super) fn may_be_in(&self, batch: &[u8]) -> bool {
        !self.is_literal || self.pattern.is_match(batch)
    }

    /// `may_be_in` is the outcome for the record's batch. Schemas that have not been looked up are added to `lacking`.
    pub(super) fn matches(
        &self,
        record: &RecordRef<'_>,
        may_be_in: bool,
        schemas: &KnownSchemas,
        lacking: &mut BTreeSet<SchemaName>,
    ) -> bool {
        let is_in = |bytes: &[u8]| may_be_in && self.pattern.is_match(bytes);
        for (part, bytes) in [(RecordPart::Key, record.key), (RecordPart::Value, record.value)] {
            let Some(bytes) = bytes.filter(|_| self.covers(part)) else { continue };
            let may_be_framed = bytes.first() == Some(&0) || record.headers_count > 0;
            let framed =
                may_be_framed.then(|| FramedPayload::of(bytes, part, record.headers())).flatten();
            lacking.extend(
                framed.as_ref().map(|framed| framed.name).filter(|name| schemas.lacks(*name)),
            );
            let is_found = match framed.and_then(|framed| schemas.read(&framed)) {
                Some(reading) => self.pattern.is_match(reading.json.as_bytes()),
                None => is_in(bytes),
            };
            if is_found {
                return true;
            }
        }
        self.in_headers
            && may_be_in
            && record.headers().any(|(name, value)| is_in(name) || value.is_some_and(is_in))
    }
}
