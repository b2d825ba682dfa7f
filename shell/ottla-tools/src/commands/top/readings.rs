//! Asks the cluster for `ottla top`, and turns the answers into the contents of its dashboard.

use std::collections::VecDeque;
use std::time::Duration;

use ottla_client::Admin;
use ottla_client::admin::{ClusterStatus, ClusterTraffic, GroupSurvey, GroupTrends, TrafficRates};
use ottla_env::os::OsEnv;
use ottla_env::{Env, MonoTime};
use ottla_protocol::ErrorCode;
use ottla_trees::IndirectSort;

use super::board::{Dashboard, DashboardRow, DashboardTable, TextTone, byte_rate, count, span};

/// The time between two health checks while all nodes respond. It is long because each check authenticates at every node again.
const HEALTH_PAUSE: Duration = Duration::from_secs(10);
/// The rates are the mean over this many readings.
const TRAFFIC_MAX: usize = 3;
const HISTORY_MAX: usize = 400;

pub(super) struct TopSampler {
    admin: Admin<OsEnv>,
    traffic: VecDeque<ClusterTraffic>,
    rates: TrafficRates,
    history: VecDeque<[f64; 2]>,
    survey: GroupSurvey,
    trends: GroupTrends,
    status: Option<(MonoTime, ottla_client::Result<ClusterStatus>)>,
}

impl TopSampler {
    pub(super) fn new(admin: Admin<OsEnv>) -> TopSampler {
        let (traffic, rates, history, survey, trends) = Default::default();
        TopSampler { admin, traffic, rates, history, survey, trends, status: None }
    }

    pub(super) async fn take(&mut self) -> ottla_client::Result<()> {
        let (traffic, survey) =
            tokio::join!(self.admin.traffic(), self.admin.survey_groups(&|_| true));
        let traffic = traffic?;
        let now = self.admin.client().env().now();
        self.survey = survey?;
        self.trends.add(&self.survey, (now - MonoTime::default()).as_millis() as i64);
        if let Some(earliest) = self.traffic.front() {
            self.rates = traffic.rates_since(earliest);
            let sum = |[bytes_in, bytes_out]: [f64; 2], topic: &ottla_client::admin::TopicRates| {
                [bytes_in + topic.written.bytes, bytes_out + topic.bytes_out]
            };
            push(&mut self.history, self.rates.values().fold([0.0; 2], sum), HISTORY_MAX);
        }
        push(&mut self.traffic, traffic, TRAFFIC_MAX);
        let is_due = match &self.status {
            Some((_, Err(error))) => error.code() != Some(ErrorCode::ClusterAuthorizationFailed),
            Some((at, Ok(_))) => now - *at >= HEALTH_PAUSE || !self.survey.failed.is_empty(),
            None => true,
        };
        if is_due {
            self.status = Some((now, self.admin.cluster_status().await));
        }
        Ok(())
    }

    pub(super) fn board(&self) -> Dashboard {
        let cluster = self.admin.client().cluster();
        let id = cluster.cluster_id.as_deref().unwrap_or("-");
        let (health, tone) = self.health();
        let totals = self.history.back().map_or("measuring".to_owned(), |[bytes_in, bytes_out]| {
            let records =
                count(self.rates.values().fold(0.0, |sum, topic| sum + topic.written.records));
            format!(
                "in {} and {records} records/s, out {}",
                byte_rate(*bytes_in),
                byte_rate(*bytes_out)
            )
        });
        let mut failed = self.survey.failed.clone();
        failed.extend(self.traffic.back().iter().flat_map(|last| last.failed.clone()));
        let warnings =
            failed.iter().map(|(id, error)| format!("numbers of broker {id} are missing: {error}"));
        Dashboard {
            title: format!("cluster {id}"),
            health,
            tone,
            totals,
            history: self.history.iter().copied().collect(),
            warnings: warnings.collect(),
            lists: vec![self.topics(), self.groups(), self.writers(), self.nodes()],
        }
    }

    fn health(&self) -> (String, TextTone) {
        match &self.status {
            None => ("asking".to_owned(), TextTone::Idle),
            Some((_, Err(error))) => (format!("health unknown: {error}"), TextTone::Doubtful),
            Some((_, Ok(status))) => {
                let problems = status.problems();
                let problems =
                    problems.iter().map(|one| format!("{} ({})", one.problem, one.places.len()));
                match problems.collect::<Vec<_>>().join("; ") {
                    text if text.is_empty() => ("healthy".to_owned(), TextTone::Good),
                    text => (text, TextTone::Bad),
                }
            }
        }
    }

    fn topics(&self) -> DashboardTable {
        let rows =
            self.rates.iter().filter(|(name, _)| !name.starts_with("__")).map(|(name, topic)| {
                let written = topic.written;
                let out = topic.bytes_out;
                let cells = vec![
                    name.to_string(),
                    count(written.records),
                    byte_rate(written.bytes),
                    byte_rate(out),
                ];
                (written.bytes + out, cells)
            });
        let header = &["TOPIC", "RECORDS/S", "IN", "OUT"];
        DashboardTable {
            name: "topics",
            header,
            text_columns: 1,
            rows: busiest_first(rows.collect()),
        }
    }

    fn writers(&self) -> DashboardTable {
        let mut rows = Vec::new();
        for (name, topic) in &self.rates {
            for ((user, client_id), rate) in &topic.writers {
                let names = [client_id, user, name]
                    .map(|name| or_dash(Some(name).filter(|name| !name.is_empty())));
                rows.push((
                    rate.bytes,
                    [&names[..], &[count(rate.records), byte_rate(rate.bytes)]].concat(),
                ));
            }
        }
        let header = &["PRODUCER", "USER", "TOPIC", "RECORDS/S", "IN"];
        DashboardTable { name: "producers", header, text_columns: 3, rows: busiest_first(rows) }
    }

    fn groups(&self) -> DashboardTable {
        let rows = self.survey.worst_first().into_iter().map(|group| {
            let course = self.trends.of(&group.listing.group);
            let verdict = course.and_then(|course| course.verdict());
            let cells = vec![
                group.listing.group.to_string(),
                group.listing.state.to_string(),
                or_dash(verdict),
                group.members.len().to_string(),
                or_dash(course.and_then(|course| course.read_rate()).map(count)),
                or_dash(group.lag().map(|lag| count(lag as f64))),
                or_dash(group.lag_ms().map(span)),
            ];
            let tone = match verdict {
                Some("stalled" | "growing") => TextTone::Doubtful,
                _ if group.members.is_empty() => TextTone::Idle,
                _ => TextTone::Plain,
            };
            DashboardRow { cells, tone }
        });
        let header = &["GROUP", "STATE", "TREND", "MEMBERS", "RECORDS/S", "LAG", "BEHIND"];
        DashboardTable { name: "groups", header, text_columns: 3, rows: rows.collect() }
    }

    fn nodes(&self) -> DashboardTable {
        let status = self.status.iter().flat_map(|(_, status)| status);
        let rows = status.flat_map(|status| &status.nodes).map(|node| {
            let dirs = node.broker.iter().flat_map(|broker| &broker.log_dirs);
            let free = dirs.filter_map(|dir| dir.space).map(|(free, _)| free).min();
            let cells = vec![
                node.id.to_string(),
                or_dash(node.address.as_ref()),
                node.role(),
                node.state().to_owned(),
                node.leaders.to_string(),
                node.replicas.to_string(),
                or_dash(free.map(|free| format!("{}B", count(free as f64)))),
            ];
            let is_down = matches!(node.state(), "down" | "silent" | "fenced");
            DashboardRow { cells, tone: if is_down { TextTone::Bad } else { TextTone::Plain } }
        });
        let header = &["NODE", "ADDRESS", "ROLE", "STATE", "LEADERS", "REPLICAS", "FREE"];
        DashboardTable { name: "nodes", header, text_columns: 4, rows: rows.collect() }
    }
}

fn push<T>(series: &mut VecDeque<T>, next: T, limit: usize) {
    if series.len() == limit {
        series.pop_front();
    }
    series.push_back(next);
}

fn or_dash(text: Option<impl ToString>) -> String {
    text.map_or("-".to_owned(), |text| text.to_string())
}

fn busiest_first(mut rows: Vec<(f64, Vec<String>)>) -> Vec<DashboardRow> {
    rows.indirect_sort_by(|one, other| other.0.total_cmp(&one.0));
    let tone = |bytes| if bytes > 0.0 { TextTone::Plain } else { TextTone::Idle };
    rows.into_iter().map(|(bytes, cells)| DashboardRow { cells, tone: tone(bytes) }).collect()
}
