//! Code that the responses for one key and for a page of keys share.

use ottla_env::Env;
use ottla_http::answer::{self, HttpResponse, JSON};
use ottla_http::call::{self, HttpCall};
use ottla_http::error::HttpResult;
use ottla_http_records::views::ViewRecord;
use ottla_http_records::views::page_token::base64url;
use ottla_protocol::Str;
use ottla_view::{Entry, KeyPosition, KeySelection, KeyView};

use crate::events::RecordEvent;

/// A current record, and what its URL must have to return just this one.
pub(super) struct FoundRecord {
    pub(super) copy: ViewRecord,
    /// No other key has the same text form.
    has_unique_text: bool,
    pub(super) is_tied: bool,
}

impl FoundRecord {
    /// The current record of a key, or those of a tie.
    pub(super) fn all_of(
        keys: &KeyView,
        topic: &Str,
        listed: &Entry,
        selection: &KeySelection,
    ) -> Vec<FoundRecord> {
        let state = keys.state_of(listed, selection);
        let is_unique = |text: &[u8]| {
            let namesakes = KeySelection { keys: [text.into()].into(), ..KeySelection::default() };
            keys.list(&namesakes, &KeyPosition::default()).all(|entry| {
                entry.key() == listed.key()
                    || entry.identifying_text().and(listed.identifying_text()).is_some()
            })
        };
        let found = state.values().map(|entry| FoundRecord {
            copy: ViewRecord::of(topic, entry),
            has_unique_text: !keys.has_key_texts()
                || is_unique(entry.key_text().map_or(entry.key(), str::as_bytes)),
            is_tied: state.is_tied(),
        });
        found.collect()
    }
}

/// Appends a record as JSON, with the URL that returns it.
pub(super) fn write_record(
    out: &mut String,
    topic_url: &str,
    selection: &KeySelection,
    found: &FoundRecord,
    event: &RecordEvent,
) {
    let ViewRecord { record, key_text } = &found.copy;
    // Other keys are written in base64, because browsers and proxies change a path with dot segments or an escaped slash.
    let is_plain = !matches!(key_text.as_str(), "" | "." | "..")
        && !key_text.contains(|letter: char| letter.is_control() || matches!(letter, '/' | '\\'));
    let mut url = match is_plain && found.has_unique_text {
        true => format!("{topic_url}/keys/{}", call::escaped(key_text)),
        false => format!(
            "{topic_url}/keys/{}?key_format=binary",
            base64url(record.key.as_deref().unwrap_or_default())
        ),
    };
    if found.is_tied || selection.partitions.is_some() {
        let separator = if url.ends_with("?key_format=binary") { '&' } else { '?' };
        url += &format!("{separator}partition={}", event.partition);
    }
    let json = event.json();
    out.extend([json.strip_suffix('}').unwrap_or(json), ",\"url\":"]);
    ottla_http_records::payload::write_text(out, &url);
    out.push('}');
}

pub(super) fn topic_url(call: &HttpCall) -> String {
    format!("{}/topics/{}", call.base_url(), call.parameter("topic"))
}

/// Status 200, once the caller's quota allows the `record_bytes` that the request has read.
pub(super) async fn within_quota(
    call: &HttpCall,
    body: String,
    record_bytes: usize,
) -> HttpResult<HttpResponse> {
    let node = call.node()?;
    let body = node.memory.hold(body.len())?.with(body);
    let wait = node.gateway.count_fetched(&call.caller, record_bytes);
    if !wait.is_zero() {
        node.env.sleep(wait).await;
    }
    Ok(answer::whole(JSON, body))
}
