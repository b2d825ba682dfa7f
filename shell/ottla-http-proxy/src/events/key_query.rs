//! The query parameters that select keys from a view, which is the node's in-memory table of a compacted topic.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http_records::topics::FoundTopic;
use ottla_http_records::views::Freshness;
use ottla_view::KeySelection;

use super::start;

pub(crate) struct KeyQuery {
    pub(crate) selection: KeySelection,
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
            selection: KeySelection {
                is_binary,
                partitions: start::named_partitions(call, topic)?,
                ..KeySelection::default()
            },
            freshness: if is_stale { Freshness::Stale } else { Freshness::Fresh },
        };
        query.selection.prefix = query.parameter(call, "prefix")?.unwrap_or_default();
        call.queries("key").try_for_each(|text| query.add_key(text).map(drop))?;
        Ok(query)
    }

    /// Selects a whole key, and returns its bytes.
    pub(crate) fn add_key(&mut self, text: String) -> HttpResult<Vec<u8>> {
        let key = self.decode(text)?;
        self.selection.keys.insert(key.clone());
        Ok(key)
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
    fn decode(&self, text: String) -> HttpResult<Vec<u8>> {
        if !self.selection.is_binary {
            return Ok(text.into_bytes());
        }
        let text = text.trim_end_matches('=').replace(['+', ' '], "-").replace('/', "_");
        let wrong = |_| HttpError::new(400, "with key_format=binary, a key must be base64url");
        BASE64_URL_SAFE_NO_PAD.decode(text).map_err(wrong)
    }
}
