//! `GET /topics/T/keys`: a page of current records, in the order of their keys.
//!
//! A page continues after a key, and never parts the records that one key has in several partitions. So a caller who follows `next`
//! gets each key once, whatever is written meanwhile.

use std::time::Duration;

use bytes::Bytes;
use ottla_client::ConsumedRecord;
use ottla_http::answer::HttpResponse;
use ottla_http::call::{self, HttpCall};
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::work::HttpWork;
use ottla_http_records::views::{self, ViewHandle};
use ottla_http_records::{filtering, payload, topics};

use super::reply;
use crate::events::{self, EventBuilder, EventFormat, KeyQuery, StreamFilter, base64url};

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
    let mut page = Page {
        call: &call,
        maker: EventBuilder::new(call.node()?, format)?,
        topic_url: reply::topic_url(&call),
        after: query.parameter(&call, "after")?.map(Bytes::from),
        view: views::open(call.node()?, &topic, query.freshness).await?,
        query,
        filter,
        keys_left: limit,
        record_bytes: 0,
        records: String::new(),
    };
    let work = call.work(true)?;
    let has_more = work.run(page.fill(&work)).await?;
    let next = if has_more { Some(page.next_url()) } else { None };
    let mut body = format!("{{\"records\":[{}],\"next\":{}", page.records, serde_json::json!(next));
    if let Some(filter) = &page.filter {
        body += &format!(",\"unmatched\":{}", filter.counts());
    }
    body.push('}');
    reply::within_quota(&call, body, page.record_bytes).await
}

struct Page<'a> {
    call: &'a HttpCall,
    view: ViewHandle,
    query: KeyQuery,
    filter: Option<StreamFilter>,
    maker: EventBuilder,
    topic_url: String,
    /// The last key that the page has passed.
    after: Option<Bytes>,
    keys_left: usize,
    record_bytes: usize,
    /// The page's records so far, as JSON objects separated by commas.
    records: String,
}

impl Page<'_> {
    /// Returns whether further keys follow.
    async fn fill(&mut self, work: &HttpWork) -> HttpResult<bool> {
        loop {
            let records = self.next_records()?;
            if records.is_empty() {
                return Ok(false);
            }
            for of_one_key in records.chunk_by(|one, other| one.key == other.key) {
                let is_full = self.keys_left == 0
                    || self.records.len() >= PAGE_BYTES
                    || work.spent() >= PAGE_TIME;
                // The URL of the next page has the last key, and must fit into the head of a request.
                if is_full && self.after.as_ref().is_some_and(|key| key.len() <= URL_KEY_BYTES_MAX)
                {
                    return Ok(true);
                }
                self.add(work, of_one_key).await?;
                work.yield_if_due().await;
            }
        }
    }

    /// Copies the records of the next few keys, so that the view is not locked while they are encoded.
    fn next_records(&self) -> HttpResult<Vec<ConsumedRecord>> {
        self.view.read(|keys, _| {
            let mut records: Vec<ConsumedRecord> = Vec::new();
            let mut bytes = 0;
            for entry in keys.list(&self.query.prefix, self.after.as_deref()) {
                let is_full = records.len() >= COPIED_RECORDS || bytes >= COPIED_BYTES;
                if is_full
                    && records.last().is_some_and(|last| last.key.as_deref() != Some(entry.key()))
                {
                    break;
                }
                bytes += entry.size();
                records.push(views::record_of(&self.view.topic.name, entry));
            }
            records
        })
    }

    async fn add(&mut self, work: &HttpWork, records: &[ConsumedRecord]) -> HttpResult<()> {
        let key = records[0].key.clone().unwrap_or_default();
        let length_before = self.records.len();
        for record in records {
            if !self.query.has_partition(record.partition) {
                continue;
            }
            self.record_bytes += payload::size_of_record(record);
            let event = self.maker.make_counted(work, record).await?;
            let event = event.for_caller(self.call.node()?, &self.call.caller);
            if event.passes(self.filter.as_mut())? {
                if !self.records.is_empty() {
                    self.records.push(',');
                }
                reply::write_record(
                    &mut self.records,
                    &self.topic_url,
                    &key,
                    event,
                    records.len() > 1,
                );
            }
        }
        if self.records.len() > length_before {
            self.keys_left = self.keys_left.saturating_sub(1);
        }
        self.after = Some(key);
        Ok(())
    }

    fn next_url(&self) -> String {
        let after = base64url(self.after.as_deref().unwrap_or_default());
        let mut url = format!("{}/keys?key_format=binary&after={after}", self.topic_url);
        if !self.query.prefix.is_empty() {
            url += &format!("&prefix={}", base64url(&self.query.prefix));
        }
        for name in ["limit", "where", "partition", "format", "stale"] {
            for value in self.call.queries(name) {
                url += &format!("&{name}={}", call::escaped(&value));
            }
        }
        url
    }
}

const USUAL_LIMIT: usize = 100;
const LIMIT_MAX: usize = 10_000;
/// A page is complete once it has this size, or has taken this time.
const PAGE_BYTES: usize = 4 << 20;
const PAGE_TIME: Duration = Duration::from_secs(2);
const URL_KEY_BYTES_MAX: usize = 4 << 10;
const COPIED_RECORDS: usize = 128;
const COPIED_BYTES: usize = 256 << 10;
