//! The page of a topic's records, and the stream that continues its list. The stream is JSON lines in response to a POST, because a
//! position in many partitions does not fit into a URL.

use std::sync::Arc;
use std::time::Duration;

use hyper::header::HeaderValue;
use ottla_console::pages::records::{ListPositions, RecordLines, TopicRecordsPage};
use ottla_env::Env;
use ottla_http::answer::{self, ChunkSender, HttpResponse};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_protocol::acl::AclOperation::Read;
use ottla_protocol::acl::AclResourceType::Topic;
use ottla_table::filter::FilterFailures;
use ottla_trees::CollectTree;
use serde::Serialize;

use super::query::{self, RecordQuery};
use super::scan::{RecordScan, ScanStep};
use crate::change::ActionForm;
use crate::{frame, topic};

const PAGE_RECORDS: usize = 50;
/// After this time the page comes with the records that it has, and its script gets the rest.
const PAGE_TIME_MAX: Duration = Duration::from_millis(150);
/// The interval at which a stream sends a line with its progress. Writing a line also detects whether the browser is still
/// connected.
pub(super) const REPORT_EVERY: Duration = Duration::from_millis(100);
const HEARTBEAT_EVERY: Duration = Duration::from_secs(2);

/// One line of a stream. `assets/records.js` of `ottla-console` describes the fields.
#[derive(Default, Serialize)]
pub(super) struct ListStep {
    pub(super) html: String,
    pub(super) next: String,
    pub(super) ends: Option<String>,
    pub(super) passed: i64,
    pub(super) left: i64,
    pub(super) reached_ms: Option<i64>,
    pub(super) notice: String,
    #[serde(flatten)]
    pub(super) misses: FilterFailures,
    pub(super) first_unfit: Option<String>,
}

pub(super) async fn page(call: Arc<HttpCall>) -> HttpResult<TopicRecordsPage> {
    let may_read = call.may(Read, Topic, call.parameter("topic"));
    let listing = async {
        match may_read {
            false => {
                Err(HttpError::new(403, "you need the right READ on this topic to see its records"))
            }
            // An automatic refresh needs only the numbers at the top of the page, so read no records.
            true if call.header("ottla-refresh").is_some() => Ok(Default::default()),
            true => first_records(Arc::clone(&call)).await,
        }
    };
    let (topic, listed) = tokio::join!(biased; topic::head(&call, ""), listing);
    let (records, places, notice) =
        listed.unwrap_or_else(|error| (RecordLines::default(), None, error.message));
    Ok(TopicRecordsPage {
        topic: topic?,
        records,
        notice,
        places,
        query: frame::query_pairs(&call).collect_map(),
        may_read,
        may_download: call.node()?.gateway.config().ottla.console_downloads,
    })
}

async fn first_records(
    call: Arc<HttpCall>,
) -> HttpResult<(RecordLines, Option<ListPositions>, String)> {
    let query = RecordQuery::of(call)?;
    let mut scan = query.scan(None).await?;
    let mut records = RecordLines::default();
    let ends = query.is_backward().then(|| query::write_position(&scan.position()));
    if query.search.is_none() {
        gather(&query, &mut scan, &mut records, (PAGE_RECORDS, PAGE_TIME_MAX)).await?;
    }
    let next = query::write_position(&scan.position());
    let missing = PAGE_RECORDS - records.lines.len();
    Ok((
        records,
        Some(ListPositions { next, ends, has_more: scan.left() > 0, missing }),
        scan.notice(),
    ))
}

/// Adds rows until there are `count`, or the scan ends. Returns false if `time` passes first.
pub(super) async fn gather(
    query: &Arc<RecordQuery>,
    scan: &mut RecordScan,
    records: &mut RecordLines,
    (count, time): (usize, Duration),
) -> HttpResult<bool> {
    let deadline = query.call.env.now() + time;
    while records.lines.len() < count {
        if query.call.env.now() >= deadline {
            return Ok(false);
        }
        match scan.step().await? {
            ScanStep::Found(record) => records.lines.push(query.line(record, &scan.schemas).await?),
            ScanStep::Moved => {}
            ScanStep::End => break,
        }
    }
    Ok(true)
}

pub(super) async fn stream(call: HttpCall, form: &ActionForm) -> HttpResult<HttpResponse> {
    let query = RecordQuery::of(Arc::new(call))?;
    let resumed = query::read_position(form.text("next"))?;
    let mut count = form.number("count")?.unwrap_or(PAGE_RECORDS).min(PAGE_RECORDS);
    let mut scan = query.scan(Some(&resumed)).await?;
    let call = Arc::clone(&query.call);
    let total = scan.left();
    Ok(lines(call, move |sender| async move {
        loop {
            query.call.check_login()?;
            let mut records = RecordLines::default();
            let is_done = gather(&query, &mut scan, &mut records, (count, REPORT_EVERY)).await?;
            count -= records.lines.len();
            // A partition whose leader does not respond keeps its old position, so that a later request can try it again.
            let position = resumed.clone().into_iter().chain(scan.position()).collect();
            let step = ListStep {
                next: query::write_position(&position),
                passed: total - scan.left(),
                ..ListStep::of(&scan, &records)
            };
            step.send(&sender).await;
            if is_done {
                return Ok(());
            }
        }
    }))
}

impl ListStep {
    pub(super) fn of(scan: &RecordScan, records: &RecordLines) -> ListStep {
        let html = records.to_string();
        let left = scan.left();
        let (misses, first_unfit) = scan.misses();
        ListStep {
            html,
            misses,
            first_unfit,
            left,
            reached_ms: scan.reached_ms(),
            notice: scan.notice(),
            ..ListStep::default()
        }
    }

    pub(super) async fn send(&self, sender: &ChunkSender) {
        sender.send(serde_json::to_string(self).unwrap_or_default() + "\n").await;
    }
}

/// A stream that ends with the error of `write`, if it has one. Empty keep-alive lines detect a client that has disconnected, which
/// drops `write` with all its reads.
pub(super) fn lines<F>(
    call: Arc<HttpCall>,
    write: impl FnOnce(Arc<ChunkSender>) -> F + Send + 'static,
) -> HttpResponse
where
    F: Future<Output = HttpResult<()>> + Send + 'static,
{
    let mut response = answer::stream("application/x-ndjson", async move |sender| {
        let sender = Arc::new(sender);
        let heartbeat = async {
            loop {
                call.env.sleep(HEARTBEAT_EVERY).await;
                sender.send("\n").await;
            }
        };
        let Ok(node) = call.node() else { return Ok(()) };
        let outcome = tokio::select! {
            biased;
            () = node.gateway.draining() => Err(HttpError::new(503, "the node is stopping")),
            outcome = write(Arc::clone(&sender)) => outcome,
            never = heartbeat => never,
        };
        if let Err(error) = outcome {
            sender.send(error.to_json() + "\n").await;
        }
        Ok(())
    });
    // Without this header, nginx would buffer the lines.
    response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    response
}
