//! The live stream of new records. Each step scans backwards from the current end offsets to those of the previous step, and stops
//! when a screen is full. So a busy topic costs no more than a quiet one.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use ottla_client::Client;
use ottla_console::pages::records::RecordLines;
use ottla_env::Env;
use ottla_env::os::OsEnv;
use ottla_http::answer::{ChunkSender, HttpResponse};
use ottla_http::call::HttpCall;
use ottla_http::error::HttpResult;
use ottla_protocol::acl::AclOperation::Read;
use ottla_protocol::acl::AclResourceType::Topic;

use super::list::{self, ListStep, REPORT_EVERY};
use super::query::{self, RecordQuery};
use super::scan::{NO_LEADER, RecordScan};
use super::stored::KnownSchemas;
use super::window::KEPT_MAX;
use crate::change::ActionForm;
use crate::leaders::{FetchLimits, TopicLeaders, TopicPosition};

/// A step comes at least this often, to check the caller's rights and to find new leaders and partitions.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// The pause after a step, so that the browser gets few large steps from a busy topic.
const PAUSE_MIN: Duration = Duration::from_millis(15);
const PAUSE_PER_RECORD: Duration = Duration::from_millis(5);
const FAULT_PAUSE: Duration = Duration::from_millis(500);

pub(super) fn stream(call: HttpCall, form: &ActionForm) -> HttpResult<HttpResponse> {
    // Use a separate client, because the stream's fetches wait for new records and would delay the caller's other requests.
    let client = ottla_on_os::client_of(&call.node()?.gateway, &call.caller);
    let query = RecordQuery::of(Arc::new(call))?;
    let ends = query::read_position(form.text("ends"))?;
    let call = Arc::clone(&query.call);
    let tail = LiveTail {
        query,
        ends,
        client,
        waiting: FuturesUnordered::new(),
        watched: BTreeSet::new(),
    };
    Ok(list::lines(call, move |sender| tail.follow(sender)))
}

struct LiveTail {
    query: Arc<RecordQuery>,
    /// The browser has already been sent all records before these offsets.
    ends: TopicPosition,
    client: Client<OsEnv>,
    /// Long-polling fetches, one per leader. Each completes with its leader's id when that leader has new records.
    waiting: FuturesUnordered<BoxFuture<'static, i32>>,
    watched: BTreeSet<i32>,
}

impl LiveTail {
    async fn follow(mut self, sender: Arc<ChunkSender>) -> HttpResult<()> {
        let call = Arc::clone(&self.query.call);
        let mut last_notice = None;
        loop {
            call.check_login()?;
            call.require(Read, Topic, call.parameter("topic"))?;
            let (leaders, partitions) = self.query.leaders()?;
            let (step, count) = self.step(leaders.clone(), &partitions).await?;
            if step.passed > 0 || last_notice.as_ref() != Some(&step.notice) {
                step.send(&sender).await;
            }
            if step.passed > 0 || !step.notice.is_empty() {
                call.env.sleep(PAUSE_MIN + PAUSE_PER_RECORD * count).await;
            }
            last_notice = Some(step.notice);
            self.watch(leaders, partitions);
            match call.env.timeout(WAIT_MAX, self.waiting.next()).await {
                Ok(Some(leader)) => self.watched.retain(|other| *other != leader),
                // There is no fetch to wait for, because no partition has a leader.
                Ok(None) => call.env.sleep(WAIT_MAX).await,
                Err(_) => {}
            }
        }
    }

    /// The newest records at or after the offsets in `ends`, and their number.
    async fn step(
        &mut self,
        leaders: TopicLeaders,
        partitions: &[i32],
    ) -> HttpResult<(ListStep, u32)> {
        let bounds = leaders.bounds(partitions).await;
        let new = |(index, &(start, end)): (&i32, &(i64, i64))| {
            (*index, self.ends.get(index).map_or(start, |last| (*last).clamp(start, end))..end)
        };
        let ranges = bounds.iter().map(new).collect();
        let mut scan = RecordScan::new(
            self.query.call.node()?,
            leaders,
            (ranges, true),
            self.query.search.clone(),
        )?;
        scan.schemas = Arc::new(KnownSchemas::new(&self.query.call)?);
        let silent = partitions.iter().filter(|index| !bounds.contains_key(index));
        scan.faults.extend(silent.map(|index| (*index, NO_LEADER.to_owned())));
        let passed = scan.left();
        let mut records = RecordLines::default();
        while !list::gather(&self.query, &mut scan, &mut records, (KEPT_MAX, REPORT_EVERY)).await? {
        }
        let next = self.ends.clone().into_iter().chain(scan.position()).collect();
        // A partition that has failed is read again from its previous end offset in the next step, unless this step sends some of
        // its records to the browser.
        let is_passed = |index: &i32| {
            !scan.faults.contains_key(index)
                || records.lines.iter().any(|line| line.partition == *index)
        };
        self.ends.extend(
            bounds
                .iter()
                .filter(|(index, _)| is_passed(index))
                .map(|(index, (_, end))| (*index, *end)),
        );
        let next = query::write_position(&next);
        let ends = Some(query::write_position(&self.ends));
        let count = u32::try_from(records.lines.len()).unwrap_or(0);
        Ok((ListStep { next, ends, passed, ..ListStep::of(&scan, &records) }, count))
    }

    /// Sends each leader a fetch that waits for a new record, unless an earlier one is still in flight.
    fn watch(&mut self, leaders: TopicLeaders, partitions: Vec<i32>) {
        let leaders = TopicLeaders { client: self.client.clone(), ..leaders };
        for (leader, led) in leaders.by_leader(partitions) {
            let wanted: Vec<_> =
                led.iter().filter_map(|index| Some((*index, *self.ends.get(index)?, 1))).collect();
            if wanted.is_empty() || !self.watched.insert(leader) {
                continue;
            }
            let leaders = leaders.clone();
            let order = FetchLimits { leader, wanted, bytes_max: 1, wait: WAIT_MAX };
            self.waiting.push(Box::pin(async move {
                let answer = leaders.fetch(&order).await.ok().flatten();
                if answer.is_none_or(|answer| answer.iter().any(|one| one.error_code != 0)) {
                    leaders.client.env().sleep(FAULT_PAUSE).await;
                }
                leader
            }));
        }
    }
}
