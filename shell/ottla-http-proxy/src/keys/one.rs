//! `GET /topics/T/keys/KEY`: returns the current record of one key in a compacted topic.

use hyper::StatusCode;
use hyper::header::{ETAG, HeaderValue, IF_NONE_MATCH};
use ottla_client::ConsumedRecord;
use ottla_http::answer::{self, HttpResponse};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http_records::{payload, topics, views};
use ottla_view::KeyView;

use super::reply;
use crate::events::{self, EventBuilder, EventFormat, KeyQuery};

const KEY_NOT_FOUND: u32 = 40410;
const KEY_IN_SEVERAL_PARTITIONS: u32 = 40910;

pub(super) async fn serve(call: HttpCall) -> HttpResult<HttpResponse> {
    let topic = topics::of_path(&call)?;
    let query = KeyQuery::of(&call, &topic)?;
    let key = query.decode(call.parameter("key").to_owned())?;
    let format =
        EventFormat { wanted: events::format(&call)?, is_filtered: false, has_exact_keys: true };
    let view = views::open(call.node()?, &topic, query.freshness).await?;
    let records = view.read(|keys, _| {
        let entries = keys.get(&key).filter(|entry| query.has_partition(entry.partition));
        let records = Vec::from_iter(entries.map(|entry| views::record_of(&topic.name, entry)));
        if records.is_empty() { Err(not_found(keys, &topic.name, &key)) } else { Ok(records) }
    })??;
    let bytes = records.iter().map(payload::size_of_record).sum();
    let [record] = &records[..] else {
        let partitions = Vec::from_iter(records.iter().map(|record| record.partition));
        let message = format!(
            "the key lies in the partitions {partitions:?}, because producers have hashed it differently or partitions were added; \
             choose one with partition="
        );
        let mut body = HttpError::new(KEY_IN_SEVERAL_PARTITIONS, message).to_json();
        body.pop();
        body += &format!(",\"records\":[{}]}}", encode(&call, format, &key, &records).await?);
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
        reply::within_quota(&call, encode(&call, format, &key, &records).await?, bytes).await?
    };
    response.headers_mut().extend(HeaderValue::try_from(tag).map(|tag| (ETAG, tag)));
    Ok(response)
}

/// The records as JSON, separated by commas.
async fn encode(
    call: &HttpCall,
    format: EventFormat,
    key: &[u8],
    records: &[ConsumedRecord],
) -> HttpResult<String> {
    let node = call.node()?;
    let maker = EventBuilder::new(node, format)?;
    let work = call.work(payload::is_long_work(records.iter(), format.uses_schemas()))?;
    let topic_url = reply::topic_url(call);
    let needs_partition = records.len() > 1 || call.queries("partition").next().is_some();
    let mut text = String::new();
    for record in records {
        let event = work.run(maker.make_counted(&work, record)).await?;
        if !text.is_empty() {
            text.push(',');
        }
        let event = event.for_caller(node, &call.caller);
        reply::write_record(&mut text, &topic_url, key, event, needs_partition);
    }
    Ok(text)
}

/// Builds the error for a missing key. It checks whether the key exists in quotes, because the REST proxy stores a JSON key with
/// its quotes, which is easy to overlook.
fn not_found(keys: &KeyView, topic: &str, key: &[u8]) -> HttpError {
    let quoted = [b"\"", key, b"\""].concat();
    let hint = match keys.get(&quoted).next() {
        Some(_) => ", but it has the same key as JSON, in quotes: write them as %22",
        None => "",
    };
    HttpError::new(KEY_NOT_FOUND, format!("topic \"{topic}\" has no record with this key{hint}"))
}
