//! Writes a list of records, each with an id. The response lists the records that were written, and those that were not.

use std::collections::BTreeSet;
use std::sync::Arc;

use hyper::StatusCode;
use ottla_http::answer::{self, HttpResponse, JSON};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::fields::{BodyObject, Posted, PostedList};
use serde::Deserialize;
use serde_json::{Value, json};

use super::links::ClusterCall;
use super::record::{self, RECORDS_MAX, StreamedRecord};
use crate::proxy::producers::RECORD_OVERHEAD_BYTES;
use crate::proxy::state::ProxyState;

const ID_CHARS_MAX: usize = 80;

#[derive(Deserialize)]
struct BatchBody<'a> {
    #[serde(borrow)]
    entries: PostedList<StreamedRecord<'a>, RECORDS_MAX>,
}

impl BodyObject for BatchBody<'_> {
    fn refusal(name: &str) -> Option<&'static str> {
        crate::proxy::is_of_record(name).then_some("each entry has its own")
    }
}

pub(super) fn schema() -> Value {
    let mut entry = record::schema();
    entry["properties"]["id"] = json!({"type": "string", "pattern": "^[0-9a-zA-Z_-]{1,80}$"});
    entry["required"] = json!(["id"]);
    json!({"type": "object", "required": ["entries"], "properties": {
        "entries": {"type": "array", "minItems": 1, "maxItems": RECORDS_MAX, "items": entry},
    }})
}

pub(super) async fn serve(state: Arc<ProxyState>, call: HttpCall) -> HttpResult<HttpResponse> {
    let ClusterCall { call, .. } = ClusterCall::new(call)?;
    let Posted(BatchBody { entries: PostedList(entries) }) = call.json()?;
    let ids = ids_of(&entries)?;
    let _memory = call.node()?.memory.hold(entries.len() * RECORD_OVERHEAD_BYTES)?;
    let posted = entries.into_iter().map(Ok).collect();
    let answers = record::write((&state, &call), posted, call.body.len()).await?;
    let mut successes = Vec::new();
    let mut failures = Vec::new();
    for (id, answer) in ids.into_iter().zip(answers) {
        match answer {
            Ok(mut answer) => {
                answer["id"] = id.into();
                successes.push(answer);
            }
            Err(HttpError { code, message, .. }) => {
                failures.push(json!({"id": id, "error_code": code, "message": message}));
            }
        }
    }
    let answer = answer::json(JSON, &json!({"successes": successes, "failures": failures}))?;
    Ok(answer::with_status(StatusCode::MULTI_STATUS, answer))
}

fn ids_of(entries: &[StreamedRecord<'_>]) -> HttpResult<Vec<String>> {
    let wrong = |text: String| HttpError::new(42208, text);
    if entries.is_empty() {
        return Err(wrong("entries is empty; send at least one".to_owned()));
    }
    let is_valid = |id: &String| {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        (1..=ID_CHARS_MAX).contains(&id.len()) && id.bytes().all(is_plain)
    };
    let mut ids = Vec::new();
    let mut seen = BTreeSet::new();
    for (index, entry) in entries.iter().enumerate() {
        let id = entry.id.and_then(|id| serde_json::from_str(id.get()).ok()).filter(is_valid);
        let id = id.ok_or_else(|| {
            let form = format!("a string of 1 to {ID_CHARS_MAX} letters, digits, - and _");
            wrong(format!("entry {index} needs an id: {form}"))
        })?;
        if !seen.insert(id.clone()) {
            return Err(wrong(format!("two entries have the id {id:?}")));
        }
        ids.push(id);
    }
    Ok(ids)
}
