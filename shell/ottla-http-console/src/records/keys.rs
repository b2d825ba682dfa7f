//! The page with the last record of each key of a compacted topic.

use std::collections::BTreeSet;
use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use ottla_client::ConsumedRecord;
use ottla_console::link;
use ottla_console::pages::records::{RecordLines, TopicKeysPage};
use ottla_console::shown::DisplayCount;
use ottla_env::Env;
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http_records::payload::RecordPart;
use ottla_http_records::topics;
use ottla_http_records::views::{self, Freshness};

use super::query::RecordQuery;
use super::stored::{KnownSchemas, StoredRecord};
use crate::topic;

const PAGE_RECORDS: usize = 50;
const PAGE_BYTES: usize = 8 << 20;

#[derive(Default)]
struct KeyList {
    records: RecordLines,
    /// The number of keys in the topic.
    total: usize,
    /// The last key on this page, if more keys follow.
    last_key: Option<String>,
    has_key_twice: bool,
}

pub(super) async fn page(call: Arc<HttpCall>) -> HttpResult<TopicKeysPage> {
    let prefix = call.queries("prefix").next().unwrap_or_default();
    let listing = async {
        // An automatic refresh needs only the numbers at the top of the page.
        if call.header("ottla-refresh").is_some() {
            Ok(KeyList::default())
        } else {
            list(&call, &prefix).await
        }
    };
    let (topic, listed) = tokio::join!(biased; topic::head(&call, "/keys"), listing);
    let topic = topic?;
    let (total, notice) = match &listed {
        Ok(list) if list.has_key_twice => (Some(DisplayCount::of(list.total)), TWICE.to_owned()),
        Ok(list) => (Some(DisplayCount::of(list.total)), String::new()),
        Err(error) => (None, error.message.clone()),
    };
    let list = listed.unwrap_or_default();
    let later = list.last_key.map(|after| {
        link::with_query(&topic.path("/keys"), [("prefix", &*prefix), ("after", &*after)])
    });
    Ok(TopicKeysPage { topic, prefix, total, records: list.records, later, notice })
}

async fn list(call: &Arc<HttpCall>, prefix: &str) -> HttpResult<KeyList> {
    let node = call.node()?;
    let topic = topics::of_path(call)?;
    let after = call.queries("after").next().map(|text| BASE64_URL_SAFE_NO_PAD.decode(text));
    let after = after
        .transpose()
        .map_err(|_| HttpError::new(422, "the parameter after is not base64url"))?;
    let view = views::open(node, &topic, Freshness::Fresh).await?;
    let mut list = KeyList::default();
    let mut records: Vec<ConsumedRecord> = Vec::new();
    let mut bytes = 0;
    view.read(|keys, _| {
        list.total = keys.len();
        for entry in keys.list(prefix.as_bytes(), after.as_deref()) {
            let last_key = records.last().and_then(|last| last.key.as_deref());
            let is_full = records.len() >= PAGE_RECORDS || bytes >= PAGE_BYTES;
            if last_key == Some(entry.key()) {
                list.has_key_twice = true;
            } else if is_full && last_key.is_some_and(|key| !key.is_empty()) {
                list.last_key = last_key.map(|key| BASE64_URL_SAFE_NO_PAD.encode(key));
                break;
            }
            bytes += entry.size();
            records.push(views::record_of(&topic.name, entry));
        }
    })?;
    node.env.sleep(node.gateway.count_fetched(&call.caller, bytes)).await;
    let stored = records.into_iter().map(|record| StoredRecord::of_consumed(&record, &node.memory));
    let stored = stored.collect::<HttpResult<Vec<_>>>()?;
    let mut names = BTreeSet::new();
    for record in &stored {
        names.extend(
            [RecordPart::Key, RecordPart::Value]
                .into_iter()
                .filter_map(|part| Some(record.framed(part)?.name)),
        );
    }
    let mut schemas = KnownSchemas::new(call)?;
    schemas.look_up(node, names).await;
    let schemas = Arc::new(schemas);
    let query = RecordQuery::of(Arc::clone(call))?;
    for record in stored {
        list.records.lines.push(query.line(record, &schemas).await?);
    }
    Ok(list)
}

const TWICE: &str = "some keys lie in several partitions, and each has its own last record there: producers have hashed them \
                     differently, or partitions were added";
