//! The query parameters that select keys from a view, which is the node's in-memory table of a compacted topic.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http_records::topics::FoundTopic;
use ottla_http_records::views::Freshness;
use ottla_view::Entry;

use super::start;

pub(crate) struct KeyQuery {
    is_binary: bool,
    /// The exact keys that the request asks for. Empty means all keys.
    keys: BTreeSet<Vec<u8>>,
    pub(crate) prefix: Vec<u8>,
    /// The partitions to read. `None` stands for all partitions.
    partitions: Option<BTreeSet<i32>>,
    pub(crate) freshness: Freshness,
}

impl KeyQuery {
    pub(crate) fn of(call: &HttpCall, topic: &FoundTopic) -> HttpResult<KeyQuery> {
        let is_binary = match call.queries("key_format").next().as_deref() {
            None | Some("string") => false,
            Some("binary") => true,
            Some(_) => return Err(HttpError::new(400, "key_format must be string or binary")),
        };
        let is_stale = call.query("stale")?.unwrap_or(false);
        let mut query = KeyQuery {
            is_binary,
            keys: BTreeSet::new(),
            prefix: Vec::new(),
            partitions: start::named_partitions(call, topic)?,
            freshness: if is_stale { Freshness::Stale } else { Freshness::Fresh },
        };
        query.prefix = query.parameter(call, "prefix")?.unwrap_or_default();
        query.keys =
            call.queries("key").map(|text| query.decode(text)).collect::<HttpResult<_>>()?;
        Ok(query)
    }

    /// A parameter that holds a key, or a part of one.
    pub(crate) fn parameter(&self, call: &HttpCall, name: &str) -> HttpResult<Option<Vec<u8>>> {
        let mut given = call.queries(name);
        let first = given.next().map(|text| self.decode(text));
        if given.next().is_some() {
            return Err(HttpError::new(400, format!("send the parameter {name} once")));
        }
        first.transpose()
    }

    /// Converts a key from the request to bytes, according to `key_format`. Binary keys may use either base64 alphabet, because
    /// events show keys in standard base64.
    pub(crate) fn decode(&self, text: String) -> HttpResult<Vec<u8>> {
        if !self.is_binary {
            return Ok(text.into_bytes());
        }
        let text = text.trim_end_matches('=').replace(['+', ' '], "-").replace('/', "_");
        let wrong = |_| HttpError::new(400, "with key_format=binary, a key must be base64url");
        BASE64_URL_SAFE_NO_PAD.decode(text).map_err(wrong)
    }

    pub(crate) fn has_partition(&self, partition: i32) -> bool {
        self.partitions.as_ref().is_none_or(|chosen| chosen.contains(&partition))
    }

    pub(super) fn matches(&self, entry: &Entry) -> bool {
        self.has_partition(entry.partition)
            && entry.key().starts_with(&self.prefix)
            && (self.keys.is_empty() || self.keys.contains(entry.key()))
    }
}

/// Encodes a key for a URL with `key_format=binary`. The empty key becomes `=`, because a path cannot have an empty segment.
pub(crate) fn base64url(key: &[u8]) -> String {
    if key.is_empty() { "=".to_owned() } else { BASE64_URL_SAFE_NO_PAD.encode(key) }
}
