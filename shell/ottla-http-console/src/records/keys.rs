//! The page with the last record of each key of a compacted topic.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_console::link;
use ottla_console::pages::records::{RecordLines, TopicKeysPage};
use ottla_console::payload::{DisplayPayload, PayloadView};
use ottla_console::shown::DisplayCount;
use ottla_env::Env;
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::work;
use ottla_http_records::key_text;
use ottla_http_records::payload::RecordPart;
use ottla_http_records::topics;
use ottla_http_records::views::{self, Freshness, ViewRecord, page_token};
use ottla_view::{KeyPosition, KeySelection};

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
    /// The positions at which the neighbouring pages begin.
    earlier: Option<KeyPosition>,
    later: Option<KeyPosition>,
    notice: Option<String>,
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
        Ok(list) => (Some(DisplayCount::of(list.total)), list.notice.clone().unwrap_or_default()),
        Err(error) => (None, error.message.clone()),
    };
    let list = listed.unwrap_or_default();
    let [earlier, later] = [list.earlier, list.later].map(|position| {
        Some(link::with_query(
            &topic.path("/keys"),
            [("prefix", &*prefix), ("after", &*page_token::write(&position?))],
        ))
    });
    Ok(TopicKeysPage { topic, prefix, total, records: list.records, earlier, later, notice })
}

async fn list(call: &Arc<HttpCall>, prefix: &str) -> HttpResult<KeyList> {
    let node = call.node()?;
    let topic = topics::of_path(call)?;
    let start = page_token::read(&call.queries("after").next().unwrap_or_default());
    let start = start.ok_or_else(|| HttpError::new(422, "the parameter after is not base64url"))?;
    let selection = KeySelection { prefix: prefix.into(), ..KeySelection::default() };
    let view = views::open(node, &topic, Freshness::Stable).await?;
    let mut list = KeyList { notice: view.missing_records(), ..KeyList::default() };
    let mut records = Vec::new();
    let mut bytes = 0;
    // A page may have to skip many deleted keys.
    work::aside(true, || {
        view.read(|keys, _| {
            list.total = keys.len();
            list.earlier = (start != KeyPosition::default())
                .then(|| keys.step_back(&selection, &start, PAGE_RECORDS));
            let mut position = start.clone();
            for listed in keys.list(&selection, &start) {
                let state = keys.state_of(listed, &selection);
                if state.values_at(listed).next().is_some()
                    && (records.len() >= PAGE_RECORDS || bytes >= PAGE_BYTES)
                {
                    list.later = Some(position);
                    break;
                }
                if state.is_tied() {
                    list.notice.get_or_insert_with(|| TIED.to_owned());
                }
                for entry in state.values_at(listed) {
                    bytes += entry.size();
                    records.push(ViewRecord::of(&topic.name, entry));
                }
                position.pass(&selection, listed);
            }
        })
    })?;
    node.env.sleep(node.gateway.count_fetched(&call.caller, bytes)).await;
    let stored = records.iter().map(|copy| StoredRecord::of_consumed(&copy.record, &node.memory));
    let stored = stored.collect::<HttpResult<Vec<_>>>()?;
    let mut names = BTreeSet::new();
    for (record, copy) in stored.iter().zip(&records) {
        names.extend(record.framed(RecordPart::Value).map(|framed| framed.name));
        if !has_number_key(copy) {
            names.extend(record.framed(RecordPart::Key).map(|framed| framed.name));
        }
    }
    let mut schemas = KnownSchemas::new(call)?;
    schemas.look_up(node, names).await;
    let schemas = Arc::new(schemas);
    let query = RecordQuery::of(Arc::clone(call))?;
    for (record, copy) in stored.into_iter().zip(&records) {
        let mut line = query.line(record, &schemas).await?;
        if copy.record.key.as_deref() != Some(copy.key_text.as_bytes()) {
            let mut text = DisplayPayload::line(
                Some(copy.key_text.as_bytes()),
                None,
                PayloadView::Auto,
                &|_| None,
            );
            text.bytes = line.key.bytes;
            text.schema_id = line.key.schema_id;
            text.kind = match line.key.kind {
                _ if has_number_key(copy) => "number",
                "hex" => "base64",
                kind => kind,
            };
            line.key = text;
        }
        list.records.lines.push(line);
    }
    list.records.has_key_first = true;
    Ok(list)
}

fn has_number_key(copy: &ViewRecord) -> bool {
    key_text::shows_number(copy.record.key.as_deref().unwrap_or_default(), &copy.key_text)
}

const TIED: &str = "some keys lie in several partitions with the same timestamp, so their last records are unknown";
