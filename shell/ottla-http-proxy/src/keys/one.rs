//! `GET /topics/T/keys/KEY`: returns the current record of one key in a compacted topic.

use hyper::StatusCode;
use hyper::header::{ETAG, HeaderValue, IF_NONE_MATCH};
use ottla_http::answer::{self, HttpResponse};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http_records::{key_text, payload, topics, views};
use ottla_protocol::Str;
use ottla_view::{KeyPosition, KeySelection, KeyView};

use super::reply::{self, FoundRecord};
use crate::events::{self, EventBuilder, EventFormat, KeyQuery};

const KEY_NOT_FOUND: u32 = 40410;
const KEY_IS_AMBIGUOUS: u32 = 40910;

pub(super) async fn serve(call: HttpCall) -> HttpResult<HttpResponse> {
    let topic = topics::of_path(&call)?;
    let mut query = KeyQuery::of(&call, &topic)?;
    let key = query.add_key(call.parameter("key").to_owned())?;
    let format =
        EventFormat { wanted: events::format(&call)?, is_filtered: false, has_exact_keys: true };
    let view = views::open(call.node()?, &topic, query.freshness).await?;
    let selection = &query.selection;
    let records = view.read(|keys, _| find(keys, &topic.name, &key, selection))??;
    let bytes = records.iter().map(|found| payload::size_of_record(&found.copy.record)).sum();
    let [FoundRecord { copy: views::ViewRecord { record, .. }, is_tied: false, .. }] = &records[..]
    else {
        let message = match records.iter().any(|found| found.is_tied) {
            true => {
                "the key lies in several partitions with the same timestamp, so its last record is unknown; choose one with partition="
            }
            false => {
                "several keys have this text form, in different schemas or formats; follow the url of a record"
            }
        };
        let mut body = HttpError::new(KEY_IS_AMBIGUOUS, message).to_json();
        body.pop();
        body += &format!(",\"records\":[{}]}}", encode(&call, format, selection, &records).await?);
        return Ok(answer::with_status(
            StatusCode::CONFLICT,
            reply::within_quota(&call, body, bytes).await?,
        ));
    };
    let tag =
        format!("\"{}/{}:{}/{}\"", topic.id, record.partition, record.offset, record.fingerprint());
    let is_known =
        call.header(IF_NONE_MATCH).is_some_and(|known| known == "*" || known.contains(&tag));
    let mut response = if is_known {
        answer::with_status(StatusCode::NOT_MODIFIED, answer::empty())
    } else {
        reply::within_quota(&call, encode(&call, format, selection, &records).await?, bytes).await?
    };
    response.headers_mut().extend(HeaderValue::try_from(tag).map(|tag| (ETAG, tag)));
    Ok(response)
}

/// The records as JSON, separated by commas.
async fn encode(
    call: &HttpCall,
    format: EventFormat,
    selection: &KeySelection,
    records: &[FoundRecord],
) -> HttpResult<String> {
    let node = call.node()?;
    let maker = EventBuilder::new(node, format)?;
    let work = call.work(payload::is_long_work(
        records.iter().map(|found| &found.copy.record),
        format.uses_schemas(),
    ))?;
    let topic_url = reply::topic_url(call);
    let mut text = String::new();
    for record in records {
        let event = work.run(maker.make_counted(&work, &record.copy)).await?;
        if !text.is_empty() {
            text.push(',');
        }
        let event = event.for_caller(node, &call.caller);
        reply::write_record(&mut text, &topic_url, selection, record, event);
    }
    Ok(text)
}

/// The current records of the keys that a request names. Of several keys, one that is plain text stands alone if it is the newest.
fn find(
    keys: &KeyView,
    topic: &Str,
    key: &[u8],
    selection: &KeySelection,
) -> HttpResult<Vec<FoundRecord>> {
    let start = KeyPosition::default();
    let mut records = Vec::from_iter(
        keys.list(selection, &start)
            .flat_map(|entry| FoundRecord::all_of(keys, topic, entry, selection)),
    );
    records.sort_by_key(|found| {
        (found.copy.record.timestamp, found.copy.record.partition, found.copy.record.offset)
    });
    records.dedup_by_key(|found| (found.copy.record.partition, found.copy.record.offset));
    let has_text = |found: &FoundRecord| found.copy.key_text.as_bytes() == key;
    let has_bytes = |found: &FoundRecord| found.copy.record.key.as_deref() == Some(key);
    if records.iter().any(has_text) {
        records.retain(has_text);
    }
    if records.last().is_some_and(has_bytes) {
        records.retain(has_bytes);
    }
    if !records.is_empty() {
        return Ok(records);
    }
    // The caller may have sent the field of a key, or JSON with white space.
    let all = KeySelection::default();
    let example =
        keys.list(&all, &start).next().map(|entry| key_text::shown(entry.key(), entry.key_text()));
    let hint = match example {
        Some(text) if text.starts_with('{') => format!("; its keys look like {text:.100}"),
        _ => String::new(),
    };
    Err(HttpError::new(
        KEY_NOT_FOUND,
        format!("topic \"{topic}\" has no record with this key{hint}"),
    ))
}
