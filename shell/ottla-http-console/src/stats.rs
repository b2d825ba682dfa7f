//! Cluster-wide statistics that the console's pages share (ADR 41). One thread collects them when a page asks, so a page costs the
//! same with any number of topics and viewers. The thread also records this node's history of samples.
//!
//! A "survey" measures the lag of all consumer groups. A "sample" is one point of a node's recent history, such as its rates.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::join_all;
use ottla_broker::Monitor;
use ottla_broker::activity::{ActivitySample, NodeActivity, SAMPLE_EVERY_MS, TopicActivity};
use ottla_broker::callers::HttpCaller;
use ottla_client::admin::{GroupOverview, GroupSurvey, PartitionLag, UnreadRecords};
use ottla_client::{Admin, Client, Lane, Target};
use ottla_env::os::OsEnv;
use ottla_env::{Env, MonoTime};
use ottla_http::started::StartedNode;
use ottla_protocol::Str;
use ottla_protocol::findings::NodeFinding;
use ottla_protocol::messages::DescribeLogDirsRequest;
use ottla_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use ottla_trees::CollectTree;
use tokio::sync::{mpsc, watch};

/// Statistics count as fresh for this long, or for ten times as long as they took to collect.
const FRESH_MIN: Duration = Duration::from_millis(1500);
const FRESH_MAX: Duration = Duration::from_secs(10);
/// A page waits this long for new statistics, and then uses the previous ones.
const WAIT_MAX: Duration = Duration::from_millis(200);
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// Time limit for collecting the lag of all groups. It takes several rounds of requests, and waits once for each unresponsive
/// broker.
const SURVEY_MAX: Duration = Duration::from_secs(10);
/// While no page is open, the pause between two measurements of the lag is 2000 times the duration of the last one, within these
/// limits.
const IDLE_PAUSE_MIN: Duration = Duration::from_secs(30);
const IDLE_PAUSE_MAX: Duration = Duration::from_secs(600);
const IDLE_PAUSE_FACTOR: u32 = 2000;
/// A separate connection, because a report may be large and must not delay the node's other requests.
const LANE: Lane = Lane(2);

/// The statistics of the whole cluster at one moment, not yet filtered by any user's permissions.
#[derive(Default)]
pub(crate) struct ClusterStats {
    /// The time of the measurement in milliseconds since 1970, or 0 if nothing has been measured yet.
    pub(crate) at_ms: i64,
    fresh_until: MonoTime,
    pub(crate) groups: BTreeMap<Str, GroupBacklog>,
    /// False if the survey of the groups has failed, or none has ended yet.
    pub(crate) has_groups: bool,
    pub(crate) topics: BTreeMap<Str, TopicActivity>,
    /// The statistics of each broker that has responded.
    pub(crate) nodes: BTreeMap<i32, NodeStats>,
    /// The unfenced brokers whose responses are missing or incomplete.
    pub(crate) silent: BTreeSet<i32>,
}

pub(crate) struct GroupBacklog {
    pub(crate) members: usize,
    /// The topics in which the group has an offset, by name.
    pub(crate) topics: Vec<TopicBacklog>,
}

/// The lag of one group in one topic, in records and as the age of the oldest. `None` if it is unknown.
pub(crate) struct TopicBacklog {
    pub(crate) topic: Str,
    pub(crate) records: Option<i64>,
    pub(crate) millis: Option<i64>,
}

pub(crate) struct NodeStats {
    /// The node's recent samples, with times by the clock of this node. It is empty for a broker of Apache Kafka or of an earlier
    /// release.
    pub(crate) history: Vec<ActivitySample>,
    /// The node's log directories, without their lists of topics.
    pub(crate) dirs: Vec<DescribeLogDirsResult>,
    pub(crate) findings: Vec<NodeFinding>,
}

/// Starts the collection of statistics on a broker.
pub(crate) fn start(node: &mut StartedNode) {
    if node.monitor().is_broker() {
        let client = ottla_on_os::client_of(&node.gateway, &HttpCaller::node());
        let keeper = StatsHandle::start(client, node.gateway.config().node_id, node.monitor());
        node.parts.insert(keeper);
    }
}

/// Recent statistics of the whole cluster. They are collected with the node's own permissions, so callers must check their user's.
pub(crate) async fn of(node: &StartedNode) -> Arc<ClusterStats> {
    match node.parts.get::<StatsHandle>() {
        Some(keeper) => keeper.get(node.client(&HttpCaller::node())).await,
        None => Arc::default(),
    }
}

/// Makes the next [`of`] measure again, because the cluster has changed.
pub(crate) fn invalidate(node: &StartedNode) {
    if let Some(keeper) = node.parts.get::<StatsHandle>() {
        keeper.is_outdated.store(true, Relaxed);
    }
}

/// The thread ends when the last clone is dropped.
#[derive(Clone)]
struct StatsHandle {
    env: OsEnv,
    orders: mpsc::Sender<Client<OsEnv>>,
    latest: watch::Receiver<Arc<ClusterStats>>,
    is_outdated: Arc<AtomicBool>,
}

impl StatsHandle {
    /// `client` acts as this node. The thread surveys the groups with it.
    fn start(client: Client<OsEnv>, node_id: i32, monitor: &Arc<Monitor<OsEnv>>) -> StatsHandle {
        let env = client.env().clone();
        let (orders, queue) = mpsc::channel(1);
        let (publish, latest) = watch::channel(Arc::default());
        let is_outdated = Arc::default();
        let worker = StatsCollector {
            env: env.clone(),
            node_id,
            admin: Admin::new(client),
            monitor: Arc::clone(monitor),
            publish,
            is_outdated: Arc::clone(&is_outdated),
        };
        drop(env.spawn_dedicated("ottla-console", async move {
            tokio::select! {
                biased;
                never = worker.keep_history() => match never {},
                () = worker.serve(queue) => {}
            }
        }));
        StatsHandle { env, orders, latest, is_outdated }
    }

    /// `client` acts as the node.
    async fn get(&self, client: Client<OsEnv>) -> Arc<ClusterStats> {
        let mut latest = self.latest.clone();
        if latest.borrow_and_update().fresh_until <= self.env.now()
            || self.is_outdated.load(Relaxed)
        {
            let _ordered_already = self.orders.try_send(client);
            let _late = self.env.timeout(WAIT_MAX, latest.changed()).await;
        }
        Arc::clone(&latest.borrow())
    }
}

struct StatsCollector {
    env: OsEnv,
    node_id: i32,
    admin: Admin<OsEnv>,
    monitor: Arc<Monitor<OsEnv>>,
    publish: watch::Sender<Arc<ClusterStats>>,
    is_outdated: Arc<AtomicBool>,
}

impl StatsCollector {
    async fn keep_history(&self) -> Infallible {
        loop {
            // Round to the nearest sampling time first, so that a timer that fires a little early does not cause a second sample.
            let now_ms = self.env.wall_ms();
            let at_ms = whole_samples(now_ms) + SAMPLE_EVERY_MS;
            self.env.sleep(Duration::from_millis(at_ms.abs_diff(now_ms))).await;
            self.monitor.sample(at_ms);
        }
    }

    async fn serve(&self, mut queue: mpsc::Receiver<Client<OsEnv>>) {
        let mut pause = IDLE_PAUSE_MIN;
        loop {
            let order = self.env.timeout(pause, queue.recv()).await;
            let began = self.env.now();
            pause = IDLE_PAUSE_MIN;
            match order {
                Ok(None) => return,
                Ok(Some(client)) => {
                    if self.is_outdated.swap(false, Relaxed)
                        || self.publish.borrow().fresh_until <= began
                    {
                        self.publish.send_replace(Arc::new(self.measure(&client, began).await));
                    }
                }
                Err(_) => {
                    self.publish.send_replace(Arc::default());
                    self.survey(self.admin.survey_groups_of(self.node_id)).await;
                    let took = self.env.now() - began;
                    pause = (took * IDLE_PAUSE_FACTOR).clamp(IDLE_PAUSE_MIN, IDLE_PAUSE_MAX);
                }
            }
        }
    }

    async fn measure(&self, client: &Client<OsEnv>, began: MonoTime) -> ClusterStats {
        let image = self.monitor.image();
        let reports = async {
            let _brokers_are_known = self.env.timeout(ANSWER_MAX, client.metadata(Some(&[]))).await;
            join_all(image.live_brokers().map(|broker| self.report_of(client, broker.id))).await
        };
        let surveying = self.survey(self.admin.survey_groups(&|_| true));
        let (reports, survey) = tokio::join!(biased; reports, surveying);
        let mut stats = ClusterStats { at_ms: self.env.wall_ms(), ..Default::default() };
        if let Some(GroupSurvey { groups, failed, .. }) = survey {
            let incomplete = groups.iter().filter(|group| group.error.is_some());
            stats.silent.extend(incomplete.map(|group| group.listing.coordinator));
            stats.silent.extend(failed.into_keys());
            (stats.groups, stats.has_groups) = (groups.iter().map(backlog).collect_map(), true);
        }
        for (id, node, topics) in reports.into_iter().flatten() {
            stats.nodes.insert(id, node);
            for (topic, part) in
                topics.iter().filter_map(|(name, part)| Some((image.topics.get(name)?, part)))
            {
                let sum = stats.topics.entry(topic.name.clone()).or_default();
                sum.bytes = sum.bytes.saturating_add(part.bytes);
                sum.records = sum.records.saturating_add(part.records);
                sum.records_in += part.records_in;
                sum.bytes_in += part.bytes_in;
                sum.bytes_out += part.bytes_out;
            }
        }
        let live = image.live_brokers().map(|broker| broker.id);
        stats.silent.retain(|id| image.brokers.is_active(*id));
        stats.silent.extend(live.filter(|id| !stats.nodes.contains_key(id)));
        let now = self.env.now();
        stats.fresh_until = now + ((now - began) * 10).clamp(FRESH_MIN, FRESH_MAX);
        stats
    }

    /// Measures the lag of all groups. The worst lag goes into the following samples of the history.
    async fn survey(
        &self,
        surveying: impl Future<Output = ottla_client::Result<GroupSurvey>> + Send,
    ) -> Option<GroupSurvey> {
        // Without `__consumer_offsets` there are no groups.
        if !self.monitor.image().topics.contains("__consumer_offsets") {
            return Some(GroupSurvey::default());
        }
        let survey = self.env.timeout(SURVEY_MAX, surveying).await.ok()?.ok()?;
        let worst = survey.groups.iter().filter_map(GroupOverview::lag_ms).max();
        self.monitor.set_worst_lag(worst.unwrap_or(0));
        Some(survey)
    }

    async fn report_of(
        &self,
        client: &Client<OsEnv>,
        id: i32,
    ) -> Option<(i32, NodeStats, Vec<(String, TopicActivity)>)> {
        let request = DescribeLogDirsRequest {
            topics: Some(Vec::new()),
            unknown_tagged_fields: [NodeFinding::field(&[]), NodeActivity::question()]
                .into_iter()
                .collect(),
        };
        let asking = client.call(Target::Broker(id), LANE, &request, Duration::ZERO);
        let answer = self.env.timeout(ANSWER_MAX, asking).await.ok()?.ok()?;
        let fields = &answer.unknown_tagged_fields;
        let NodeActivity { now_ms, mut history, topics } =
            NodeActivity::among(fields).unwrap_or_default();
        let skew_ms = whole_samples(self.env.wall_ms().saturating_sub(now_ms));
        history.iter_mut().for_each(|sample| sample.at_ms = sample.at_ms.saturating_add(skew_ms));
        let findings = NodeFinding::among(fields).unwrap_or_default();
        Some((id, NodeStats { history, dirs: answer.results, findings }, topics))
    }
}

/// Copies the names, because each string of a survey would keep a whole response buffer alive.
fn backlog(group: &GroupOverview) -> (Str, GroupBacklog) {
    let is_read = |row: &PartitionLag| row.committed.is_some() || row.uncommitted() > Some(0);
    let read = group.topics().filter(|(_, rows)| rows.iter().any(is_read));
    let topics = read.map(|(topic, rows)| {
        let (records, millis) = lag_of(rows);
        TopicBacklog { topic: topic.detach(), records, millis }
    });
    let backlog = GroupBacklog { members: group.members.len(), topics: topics.collect() };
    (group.listing.group.detach(), backlog)
}

/// The unread records of some partitions, and the age of the oldest.
pub(crate) fn lag_of(rows: &[PartitionLag]) -> (Option<i64>, Option<i64>) {
    let unread = UnreadRecords::total(rows.iter().map(PartitionLag::unread));
    (unread, UnreadRecords::oldest(rows.iter().map(|row| row.behind_ms)))
}

/// The nearest multiple of the time between samples.
fn whole_samples(millis: i64) -> i64 {
    millis
        .saturating_add(SAMPLE_EVERY_MS / 2)
        .div_euclid(SAMPLE_EVERY_MS)
        .saturating_mul(SAMPLE_EVERY_MS)
}

impl ClusterStats {
    pub(crate) fn is_measured(&self) -> bool {
        self.at_ms != 0
    }

    /// The history of all nodes: sums of rates, and the worst of times. It ends with the last sample that all have.
    pub(crate) fn history(&self) -> Vec<ActivitySample> {
        let histories = || self.nodes.values().map(|node| &node.history);
        let end = histories().filter_map(|history| Some(history.last()?.at_ms)).min().unwrap_or(0);
        let mut sums = BTreeMap::<i64, ActivitySample>::new();
        for sample in histories().flatten().filter(|sample| sample.at_ms <= end) {
            let sum = sums.entry(sample.at_ms).or_default();
            *sum = ActivitySample {
                at_ms: sample.at_ms,
                records_in: sum.records_in + sample.records_in,
                bytes_in: sum.bytes_in + sample.bytes_in,
                bytes_out: sum.bytes_out + sample.bytes_out,
                produce_ms: [0, 1].map(|at| sum.produce_ms[at].max(sample.produce_ms[at])),
                worst_lag_ms: sum.worst_lag_ms.max(sample.worst_lag_ms),
            };
        }
        sums.into_values().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_history_of_a_cluster_has_no_dip_where_one_node_has_sampled_first() {
        let sample = |at_ms, bytes_in, worst_lag_ms| ActivitySample {
            at_ms,
            bytes_in,
            worst_lag_ms,
            ..Default::default()
        };
        let node = |history| NodeStats { history, dirs: Vec::new(), findings: Vec::new() };
        let nodes = [
            (1, node(vec![sample(5, 1.0, 7.0), sample(10, 2.0, 7.0), sample(15, 3.0, 7.0)])),
            (2, node(vec![sample(10, 20.0, 9.0)])),
            (3, node(Vec::new())),
        ];
        let stats = ClusterStats { nodes: nodes.into(), ..Default::default() };
        assert_eq!(stats.history(), [sample(5, 1.0, 7.0), sample(10, 22.0, 9.0)]);
    }
}
