//! `GET /topics/T/keys`: a page of current records, in the order of their keys.
//!
//! A page continues after a key, and never parts the records of a tie between partitions. So a caller who follows `next`
//! gets each key once, whatever is written meanwhile.

use std::time::Duration;

use ottla_http::answer::HttpResponse;
use ottla_http::call::{self, HttpCall};
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::work::HttpWork;
use ottla_http_records::views::page_token::{self, base64url};
use ottla_http_records::views::{self, ViewHandle};
use ottla_http_records::{filtering, payload, topics};
use ottla_view::{KeyPosition, KeyView};

use super::reply::{self, FoundRecord};
use crate::events::{self, EventBuilder, EventFormat, KeyQuery, StreamFilter};

pub(super) async fn serve(call: HttpCall) -> HttpResult<HttpResponse> {
    let topic = topics::of_path(&call)?;
    let query = KeyQuery::of(&call, &topic)?;
    let limit = call.query("limit")?.unwrap_or(USUAL_LIMIT);
    if !(1..=LIMIT_MAX).contains(&limit) {
        return Err(HttpError::new(400, format!("limit must be from 1 to {LIMIT_MAX}")));
    }
    let filter = filtering::of_query(&call, 400)?.map(|filter| StreamFilter::new(filter, None));
    let format = EventFormat {
        wanted: events::format(&call)?,
        is_filtered: filter.is_some(),
        has_exact_keys: true,
    };
    let view = views::open(call.node()?, &topic, query.freshness).await?;
    let mut page = Page {
        call: &call,
        maker: EventBuilder::new(call.node()?, format)?,
        topic_url: reply::topic_url(&call),
        position: view.read(|keys, _| first_position(&call, &query, keys))??,
        view,
        query,
        filter,
        keys_left: limit,
        record_bytes: 0,
        records: String::new(),
    };
    let work = call.work(true)?;
    let has_more = work.run(page.fill(&work)).await?;
    let next = if has_more { Some(page.next_url()?) } else { None };
    let mut body = format!("{{\"records\":[{}],\"next\":{}", page.records, serde_json::json!(next));
    if let Some(filter) = &page.filter {
        body += &format!(",\"unmatched\":{}", filter.counts());
    }
    body.push('}');
    reply::within_quota(&call, body, page.record_bytes).await
}

fn first_position(call: &HttpCall, query: &KeyQuery, keys: &KeyView) -> HttpResult<KeyPosition> {
    let position = match (call.queries("page").next(), query.parameter(call, "after")?) {
        (None, None) => Ok(KeyPosition::default()),
        (Some(token), None) => page_token::read(&token).ok_or("page must come from the field next of an answer"),
        (None, Some(key)) => keys.position_after(&query.selection, key).ok_or(
            "the keys of this topic are not plain text, so after must name one that exists; follow the field next, or use key_format=binary",
        ),
        (Some(_), Some(_)) => Err("send either page or after, not both"),
    };
    position.map_err(|text| HttpError::new(400, text))
}

struct Page<'a> {
    call: &'a HttpCall,
    view: ViewHandle,
    query: KeyQuery,
    filter: Option<StreamFilter>,
    maker: EventBuilder,
    topic_url: String,
    position: KeyPosition,
    keys_left: usize,
    record_bytes: usize,
    /// The page's records so far, as JSON objects separated by commas.
    records: String,
}

impl Page<'_> {
    /// Returns whether further keys follow.
    async fn fill(&mut self, work: &HttpWork) -> HttpResult<bool> {
        loop {
            let keys = self.next_keys()?;
            if keys.is_empty() {
                return Ok(false);
            }
            for (position, records) in keys {
                let is_full = self.keys_left == 0 && !records.is_empty()
                    || self.records.len() >= PAGE_BYTES
                    || work.spent() >= PAGE_TIME;
                // The URL of the next page has the last key, and must fit into the head of a request.
                if is_full
                    && (1..=URL_KEY_BYTES_MAX).contains(&page_token::write(&self.position).len())
                {
                    return Ok(true);
                }
                self.add(work, &records).await?;
                self.position = position;
                work.yield_if_due().await;
            }
        }
    }

    /// Copies the records of the next few keys, so that the view is not locked while they are encoded.
    /// Each key comes with the position after it. A deleted key has no records.
    fn next_keys(&self) -> HttpResult<Vec<(KeyPosition, Vec<FoundRecord>)>> {
        let selection = &self.query.selection;
        self.view.read(|keys, _| {
            let mut copied = Vec::new();
            let mut position = self.position.clone();
            let mut bytes = 0;
            for entry in keys.list(selection, &self.position).take(COPIED_KEYS) {
                let mut records =
                    FoundRecord::all_of(keys, &self.view.topic.name, entry, selection);
                records.retain(|found| found.copy.record.key.as_deref() == Some(entry.key()));
                bytes += entry.key().len()
                    + records
                        .iter()
                        .map(|found| payload::size_of_record(&found.copy.record))
                        .sum::<usize>();
                position.pass(selection, entry);
                copied.push((position.clone(), records));
                if bytes >= COPIED_BYTES {
                    break;
                }
            }
            copied
        })
    }

    async fn add(&mut self, work: &HttpWork, records: &[FoundRecord]) -> HttpResult<()> {
        let length_before = self.records.len();
        for found in records {
            self.record_bytes += payload::size_of_record(&found.copy.record);
            let event = self.maker.make_counted(work, &found.copy).await?;
            let event = event.for_caller(self.call.node()?, &self.call.caller);
            if event.passes(self.filter.as_mut())? {
                if !self.records.is_empty() {
                    self.records.push(',');
                }
                reply::write_record(
                    &mut self.records,
                    &self.topic_url,
                    &self.query.selection,
                    found,
                    event,
                );
            }
        }
        if self.records.len() > length_before {
            self.keys_left = self.keys_left.saturating_sub(1);
        }
        Ok(())
    }

    fn next_url(&self) -> HttpResult<String> {
        let selection = &self.query.selection;
        let token = page_token::write(&self.position);
        let mut url = format!("{}/keys?", self.topic_url);
        if selection.uses_texts()
            && (self.position.after_text.is_some()
                || self.view.read(|keys, _| keys.has_key_texts())?)
        {
            url += &format!(
                "page={token}&prefix={}",
                call::escaped(&String::from_utf8_lossy(&selection.prefix))
            );
        } else if selection.prefix.is_empty() {
            url += &format!("key_format=binary&after={token}");
        } else {
            url +=
                &format!("key_format=binary&after={token}&prefix={}", base64url(&selection.prefix));
        }
        for name in ["limit", "where", "partition", "format", "stale"] {
            for value in self.call.queries(name) {
                url += &format!("&{name}={}", call::escaped(&value));
            }
        }
        Ok(url)
    }
}

const USUAL_LIMIT: usize = 100;
const LIMIT_MAX: usize = 10_000;
/// A page is complete once it has this size, or has taken this time.
const PAGE_BYTES: usize = 4 << 20;
const PAGE_TIME: Duration = Duration::from_secs(2);
const URL_KEY_BYTES_MAX: usize = 6 << 10;
const COPIED_KEYS: usize = 128;
const COPIED_BYTES: usize = 256 << 10;
