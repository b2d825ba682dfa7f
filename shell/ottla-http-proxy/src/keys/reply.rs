//! Code that the responses for one key and for a page of keys share.

use ottla_env::Env;
use ottla_http::answer::{self, HttpResponse, JSON};
use ottla_http::call::{self, HttpCall};
use ottla_http::error::HttpResult;

use crate::events::{RecordEvent, base64url};

/// Appends a record as JSON, with the URL that returns it. If the key exists in several partitions, that URL must name the
/// partition.
pub(super) fn write_record(
    out: &mut String,
    topic_url: &str,
    key: &[u8],
    event: &RecordEvent,
    needs_partition: bool,
) {
    // Such keys are written in base64, because browsers and proxies change a path with dot segments or an escaped slash.
    let is_plain = |text: &&str| {
        !matches!(*text, "" | "." | "..")
            && !text.contains(|letter: char| letter.is_control() || matches!(letter, '/' | '\\'))
    };
    let mut url = match std::str::from_utf8(key).ok().filter(is_plain) {
        Some(text) => format!("{topic_url}/keys/{}", call::escaped(text)),
        None => format!("{topic_url}/keys/{}?key_format=binary", base64url(key)),
    };
    if needs_partition {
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
