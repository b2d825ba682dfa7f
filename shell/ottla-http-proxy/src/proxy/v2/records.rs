//! Returns the next records of a consumer instance. Its position advances only over the records that are in the response.

use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hyper::Method;
use hyper::header::ACCEPT;
use ottla_client::ConsumedRecord;
use ottla_http::answer::{self, HttpResponse};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::memory::HeldMemory;
use ottla_http::work::{HttpWork, WorkOwner};
use ottla_http_records::finder::SchemaAudience;
use ottla_http_records::payload::{self, DecodeFault, PayloadFormat, RecordPart};
use ottla_http_records::schemas::RecordSchemas;
use ottla_protocol::acl::{AclOperation, AclResourceType};

use super::media;
use crate::proxy::instance::InstanceState;
use crate::proxy::state::ProxyState;

/// The limits of the time that a request waits for records. A wait below the minimum would end before the first fetch returns.
const WAIT_MIN: Duration = Duration::from_millis(50);
const WAIT_MAX: Duration = Duration::from_secs(60);
/// A response is complete when it reaches this size, or after this much time of work.
const ANSWER_BYTES_MAX: usize = 4 << 20;
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);

pub(super) async fn serve(state: Arc<ProxyState>, call: HttpCall) -> HttpResult<HttpResponse> {
    let instance = state.instance(&call)?;
    let format = instance.format;
    let media_type = media::type_of(instance.format);
    let accepted: Vec<_> = media::formats_in(call.header(ACCEPT).unwrap_or_default()).collect();
    if !accepted.is_empty() && !accepted.contains(&format) {
        return Err(HttpError::new(
            40601,
            format!("the instance has the format {}; set Accept to {media_type}", format.name()),
        ));
    }
    let positive = |name| {
        call.query::<i64>(name).map(|value| value.and_then(|value| u64::try_from(value).ok()))
    };
    let wait =
        positive("timeout")?.map_or(instance.wait, Duration::from_millis).clamp(WAIT_MIN, WAIT_MAX);
    let bytes_max = positive("max_bytes")?.unwrap_or(u64::MAX);
    if call.head.method == Method::HEAD {
        return Ok(answer::whole(media_type, ""));
    }
    call.peer.is_watched.store(true, Relaxed);
    let node = call.node()?;
    let mut turn = instance.turn().await?;
    let audience = SchemaAudience::Caller(Arc::clone(node), call.caller.clone());
    let schemas = RecordSchemas::of(node)?.for_audience(audience);
    let mut memory = node.memory.hold(0)?;
    let records = turn.poll((node, &WorkOwner::Caller(call.caller.clone())), wait).await?;
    let mut polled = PolledRecords { instance: &mut turn, records: &records, returned: 0 };
    check_receiver(&call, &records)?;
    let uses_schemas = matches!(format, PayloadFormat::Schema(_));
    let is_long = payload::is_long_work(records.iter(), uses_schemas);
    let work = call.work(is_long)?;
    let writing = write_all((&work, &schemas), (format, bytes_max), &records, &mut memory);
    let (text, count) = work.run(writing).await?;
    if is_long {
        // Yield, because the connection can notice a disconnected client only while this task is pending.
        tokio::task::yield_now().await;
        check_receiver(&call, &records)?;
    }
    polled.returned = count;
    Ok(answer::whole(media_type, memory.with(text)))
}

/// The records of one poll. Those that do not get into the response are put back for the next poll, even after an error or if the
/// request is cancelled.
struct PolledRecords<'a> {
    instance: &'a mut InstanceState,
    records: &'a [ConsumedRecord],
    returned: usize,
}

impl Drop for PolledRecords<'_> {
    fn drop(&mut self) {
        self.instance.put_back(&self.records[self.returned..]);
    }
}

/// Returns the response body, and the number of records in it.
async fn write_all(
    (work, schemas): (&HttpWork, &RecordSchemas),
    (format, bytes_max): (PayloadFormat, u64),
    records: &[ConsumedRecord],
    memory: &mut HeldMemory,
) -> HttpResult<(String, usize)> {
    let mut text = String::from("[");
    let mut bytes = 0;
    let mut count = 0;
    for record in records {
        let parts = [&record.key, &record.value].into_iter().flatten();
        bytes += parts.map(|part| part.len() as u64).sum::<u64>();
        let is_full = text.len() >= ANSWER_BYTES_MAX || work.spent() >= ANSWER_TIME_MAX;
        if count > 0 && (bytes > bytes_max || is_full) {
            break;
        }
        let before = text.len();
        let written = write(&mut text, (work, schemas), format, record).await;
        match written.and_then(|()| memory.resize(text.len())) {
            Ok(()) => count += 1,
            Err(error) if count == 0 => return Err(error),
            Err(_) => {
                text.truncate(before);
                break;
            }
        }
        work.yield_if_due().await;
    }
    text.truncate(text.trim_end_matches(',').len());
    text.push(']');
    text.shrink_to_fit();
    Ok((text, count))
}

fn check_receiver(call: &HttpCall, records: &[ConsumedRecord]) -> HttpResult<()> {
    // A client that has given up would never see the records, and the next commit would skip them.
    if call.peer.has_left.load(Relaxed) {
        return Err(HttpError::new(400, "keep the connection open until the records have come"));
    }
    // Check the permissions again, because the instance fetched these records earlier, and on behalf of the address that created
    // it.
    call.check_login()?;
    records.chunk_by(|one, next| one.topic == next.topic).try_for_each(|same| {
        call.require(AclOperation::Read, AclResourceType::Topic, &same[0].topic)
    })
}

async fn write(
    out: &mut String,
    (work, schemas): (&HttpWork, &RecordSchemas),
    format: PayloadFormat,
    record: &ConsumedRecord,
) -> HttpResult<()> {
    let ConsumedRecord { topic, partition, offset, .. } = record;
    out.push_str("{\"topic\":");
    payload::write_text(out, topic);
    for part in [RecordPart::Key, RecordPart::Value] {
        out.extend([",\"", part.name(), "\":"]);
        let Some(bytes) = payload::bytes_of(record, part) else {
            out.push_str("null");
            continue;
        };
        let written = match format {
            PayloadFormat::Schema(_) => match payload::decode(schemas, record, part).await {
                Err(DecodeFault::Registry(error)) => return Err(error),
                Err(DecodeFault::Payload(fault)) => Err(fault),
                Ok((_, json)) => {
                    out.push_str(&json);
                    Ok(())
                }
            },
            _ => {
                let _room = work.workers.room(payload::plain_memory_bytes(bytes)).await;
                payload::write_plain(out, format, bytes)
            }
        };
        written.map_err(|fault| {
            let part = part.name();
            let advice = "move the position past it, or use the format binary";
            HttpError::new(42203, format!("the {part} at offset {offset} of {topic}-{partition} is wrong: {fault}; {advice}"))
        })?;
    }
    let _memory_takes_all = write!(out, r#","partition":{partition},"offset":{offset}}},"#);
    Ok(())
}
