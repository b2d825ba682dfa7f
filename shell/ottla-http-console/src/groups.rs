//! The console's pages for the list of groups, and for one group.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker::callers::HttpCaller;
use ottla_client::Admin;
use ottla_client::admin::{GroupCourse, GroupOverview, GroupTrends, UnreadRecords};
use ottla_console::name::DisplayName;
use ottla_console::pages::groups::{
    GroupEventLine, GroupLine, GroupPage, GroupPartitionLine, GroupTopicLine, GroupTotals,
    GroupsPage, MemberLine,
};
use ottla_console::plot::Sparkline;
use ottla_console::shown::counted;
use ottla_console::table::{TablePage, TableQuery};
use ottla_env::Env;
use ottla_env::os::OsEnv;
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::route::{HttpRoute, RouteRight};
use ottla_protocol::Str;
use ottla_protocol::acl::AclOperation::{Delete, Describe, Read};
use ottla_protocol::acl::AclResourceType::{Group, Topic};
use ottla_trees::IndirectSort;

use super::frame;
use super::watched::{ConsoleWatches, gaps};
use crate::stats::lag_of;

mod changes;
mod queue;

/// The maximum number of topics that a row of the list names.
const NAMED_TOPICS_MAX: usize = 3;
/// The maximum number of rows in those tables of a group that have no pagination.
const ROWS_MAX: usize = 200;
const EVENTS_WAIT_MAX: Duration = Duration::from_secs(2);

pub(super) fn routes(watches: &Arc<ConsoleWatches>) -> Vec<HttpRoute> {
    let [of_list, of_one, of_reset, of_delete] = [(); 4].map(|()| Arc::clone(watches));
    let right = RouteRight::Each;
    vec![
        frame::page(
            "/console/groups",
            right("DESCRIBE on each group"),
            "The groups",
            move |call| list(Arc::clone(&of_list), call),
        ),
        frame::page("/console/group", right("DESCRIBE on the group"), "A group", move |call| {
            one(Arc::clone(&of_one), call)
        }),
        frame::action(
            "/console/group/reset",
            right("READ on the group and its topics"),
            "Resets offsets",
            move |call, form| changes::reset(Arc::clone(&of_reset), call, form),
        ),
        frame::action(
            "/console/group/delete",
            right("DELETE on the group"),
            "Deletes a group, or some offsets",
            move |call, form| changes::delete(Arc::clone(&of_delete), call, form),
        ),
    ]
}

/// A group without the topics that the user may not describe.
pub(super) struct VisibleGroup<'a> {
    pub(super) group: Cow<'a, GroupOverview>,
    /// The trend of the lag. `None` if a topic is hidden from the user, because the trend includes that topic.
    pub(super) course: Option<&'a GroupCourse>,
    lag: Option<i64>,
    lag_ms: Option<i64>,
    read_rate: Option<f64>,
    trend: Option<&'static str>,
}

impl<'a> VisibleGroup<'a> {
    pub(super) fn of(
        call: &HttpCall,
        whole: &'a GroupOverview,
        trends: Option<&'a GroupTrends>,
    ) -> Option<Self> {
        if !call.may(Describe, Group, &whole.listing.group) {
            return None;
        }
        let mut group = Cow::Borrowed(whole);
        let mut course = trends.and_then(|all| all.of(&whole.listing.group));
        let hidden: Vec<_> = whole
            .topics()
            .map(|(name, _)| name)
            .filter(|name| !call.may(Describe, Topic, name))
            .collect();
        if !hidden.is_empty() {
            let group = group.to_mut();
            let is_shown = |topic: &_| hidden.binary_search(&topic).is_err();
            group.partitions.retain(|row| is_shown(&row.partition.topic));
            group
                .members
                .iter_mut()
                .for_each(|member| member.assignment.retain(|one| is_shown(&one.topic)));
            course = None;
        }
        let read_rate = course.and_then(GroupCourse::read_rate);
        let trend = course.and_then(GroupCourse::verdict);
        Some(VisibleGroup {
            lag: group.lag(),
            lag_ms: group.lag_ms(),
            group,
            course,
            read_rate,
            trend,
        })
    }

    pub(super) fn is_falling_behind(&self) -> bool {
        GroupLine::is_falling_behind(self.trend, self.group.members.len(), self.group.is("share"))
    }

    fn line(&self) -> GroupLine {
        let group = &self.group;
        let listing = &self.group.listing;
        GroupLine {
            group: DisplayName::of(&listing.group),
            kind: if group.is("classic") {
                "classic".to_owned()
            } else {
                listing.kind.to_lowercase()
            },
            state: listing.state.to_string(),
            members: group.members.len(),
            topics: group
                .topics()
                .take(NAMED_TOPICS_MAX)
                .map(|(name, _)| name.to_string())
                .collect(),
            more_topics: group.topics().count().saturating_sub(NAMED_TOPICS_MAX),
            read_rate: self.read_rate.into(),
            lag: self.lag.into(),
            lag_ms: self.lag_ms.into(),
            uncommitted: group.uncommitted().into(),
            removed_unread: group.removed_unread().into(),
            trend: self.trend,
            course: Sparkline(
                self.course.iter().flat_map(|course| course.lags()).map(|lag| lag as f64).collect(),
            ),
        }
    }
}

async fn list(watches: Arc<ConsoleWatches>, call: Arc<HttpCall>) -> HttpResult<GroupsPage> {
    let measure = watches.groups.get(&call).await?;
    let query = frame::table_query(&call, "-behind");
    let trends = measure.as_ref().map(|measure| &measure.trends);
    let all = measure.iter().flat_map(|measure| &measure.survey.groups);
    let mut groups: Vec<_> =
        all.filter_map(|group| VisibleGroup::of(&call, group, trends)).collect();
    let mut faults =
        groups.iter().filter_map(|one| Some((&one.group.listing.group, one.group.error.as_ref()?)));
    if let Some((id, error)) = faults.next().filter(|_| frame::is_export(&call)) {
        let id = DisplayName::of(id);
        return Err(HttpError::new(
            503,
            format!("the file would lack the offsets of {id}: {error}"),
        ));
    }
    let readers = || groups.iter().filter(|one| !one.group.partitions.is_empty());
    let totals = GroupTotals {
        groups: groups.len(),
        with_members: groups.iter().filter(|one| !one.group.members.is_empty()).count(),
        falling_behind: groups.iter().filter(|one| one.is_falling_behind()).count(),
        lag: UnreadRecords::total(readers().map(|one| one.lag)).into(),
        worst_lag_ms: UnreadRecords::oldest(readers().map(|one| one.lag_ms)).into(),
    };
    groups.retain(|one| {
        query.matches(&one.group.listing.group)
            || one.group.topics().any(|(name, _)| query.matches(name))
    });
    query.order(&mut groups, |one, other| match query.sort_key() {
        "name" => one.group.listing.group.cmp(&other.group.listing.group),
        "members" => one.group.members.len().cmp(&other.group.members.len()),
        "rate" => one.read_rate.unwrap_or(-1.0).total_cmp(&other.read_rate.unwrap_or(-1.0)),
        "lag" => one.lag.cmp(&other.lag),
        _ => (one.lag_ms.unwrap_or(0), one.lag).cmp(&(other.lag_ms.unwrap_or(0), other.lag)),
    });
    Ok(GroupsPage {
        is_measured: measure.is_some(),
        gaps: measure
            .iter()
            .flat_map(|measure| gaps("groups and the lag", &measure.survey.failed))
            .collect(),
        totals,
        table: query.page_of(groups, |group| group.line()),
    })
}

async fn one(watches: Arc<ConsoleWatches>, call: Arc<HttpCall>) -> HttpResult<GroupPage> {
    let id: String =
        call.query("id")?.ok_or_else(|| HttpError::new(400, "name the group with ?id="))?;
    call.require(Describe, Group, &id)?;
    let admin = Admin::new(call.node()?.client(&HttpCaller::node()));
    let is_wanted = |name: &str| name == id;
    let (survey, measure) =
        tokio::join!(admin.survey_groups(&is_wanted), watches.groups.get(&call));
    let survey = survey?;
    let measure = measure.ok().flatten();
    let mut gaps = gaps("groups and the lag", &survey.failed);
    let trends = measure.as_ref().map(|measure| &measure.trends);
    let Some(visible) =
        survey.groups.first().and_then(|group| VisibleGroup::of(&call, group, trends))
    else {
        let mut missing = format!("there is no group {}", DisplayName::of(&id));
        // A group whose joins were all refused does not exist, but its coordinator knows the cause.
        let events = events(&call, &admin, &Str::copy_from(&id)).await.unwrap_or_default();
        if let Some(GroupEventLine { client_id, host, reason, fix: Some(fix), .. }) = events.first()
        {
            missing = format!(
                "{missing}. The client {client_id} on {host} was last seen when {reason}. {fix}"
            );
        }
        return Err(gaps
            .pop()
            .map_or(HttpError::new(404, missing), |gap| HttpError::new(503, gap)));
    };
    let group = &*visible.group;
    gaps.extend(group.error.iter().map(|error| format!("Members or offsets are missing: {error}")));
    let endless = group.partitions.iter().filter(|row| row.end.is_none()).count();
    if endless > 0 {
        gaps.push(format!(
            "The lag leaves out {} whose end is unknown.",
            counted(endless, "partition")
        ));
    }
    let is_cut = |table: String| match table.as_str() {
        "member_list" => group.members.len() > ROWS_MAX,
        "by_topic" => group.topics().count() > ROWS_MAX,
        _ => false,
    };
    if call.queries("table").any(is_cut) {
        gaps.push(format!(
            "This table has only {ROWS_MAX} rows; `ottla group describe` shows all."
        ));
    }
    let queue = match group.is("share") {
        true => Some(queue::totals(&call, &admin, group).await?),
        false => None,
    };
    let events = events(&call, &admin, &group.listing.group).await.unwrap_or_else(|| {
        gaps.push("The coordinator has not reported the rebalances.".to_owned());
        Vec::new()
    });
    Ok(GroupPage {
        events,
        line: visible.line(),
        coordinator: group.listing.coordinator,
        assignor: DisplayName::of(&group.assignor),
        gaps,
        queue,
        by_topic: topics(group),
        member_list: members(group),
        table: partitions(frame::table_query(&call, "name"), group),
        may_reset: frame::may_change(&call, Read, Group, &id) && !group.is("share"),
        may_delete: frame::may_change(&call, Delete, Group, &id),
    })
}

async fn events(call: &HttpCall, admin: &Admin<OsEnv>, group: &Str) -> Option<Vec<GroupEventLine>> {
    let asking = admin.group_events(group);
    let events = call.env.timeout(EVENTS_WAIT_MAX, asking).await.ok()?.ok()?;
    let now_ms = call.env.wall_ms();
    let lines = events.into_iter().rev().map(|event| GroupEventLine {
        age_ms: Some(now_ms.saturating_sub(event.time_ms).max(0)).into(),
        reason: DisplayName::of(&event.reason),
        member_id: DisplayName::of(&event.member_id),
        client_id: DisplayName::of(&event.client_id),
        host: DisplayName::of(&event.host),
        fix: (!event.fix.is_empty()).then_some(event.fix),
    });
    Some(lines.collect())
}

fn topics(group: &GroupOverview) -> Vec<GroupTopicLine> {
    let mut topics: Vec<_> =
        group.topics().map(|(name, rows)| (name, rows.len(), lag_of(rows))).collect();
    if topics.len() > ROWS_MAX {
        topics.indirect_sort_by_key(|(.., lag)| Reverse(*lag));
    }
    let lines =
        topics.into_iter().take(ROWS_MAX).map(|(name, partitions, (lag, lag_ms))| GroupTopicLine {
            topic: name.to_string(),
            partitions,
            lag: lag.into(),
            lag_ms: lag_ms.into(),
        });
    lines.collect()
}

fn members(group: &GroupOverview) -> Vec<MemberLine> {
    let mut members: Vec<_> = group.members.iter().map(|member| (member, Vec::new())).collect();
    // The members of a share group share their partitions, so no member has a lag of its own.
    let rows = group.partitions.iter().filter(|_| !group.is("share"));
    for (at, row) in rows.filter_map(|row| Some((row.member?, row))) {
        members[at].1.push(row.unread());
    }
    let mut members: Vec<_> =
        members.into_iter().map(|(member, lags)| (member, UnreadRecords::total(lags))).collect();
    if members.len() > ROWS_MAX {
        members.indirect_sort_by_key(|(_, lag)| Reverse(*lag));
    }
    let lines = members.into_iter().take(ROWS_MAX).map(|(member, lag)| MemberLine {
        member_id: DisplayName::of(&member.member_id),
        instance_id: member.instance_id.as_deref().map(DisplayName::of),
        client_id: DisplayName::of(&member.client_id),
        host: DisplayName::of(member.host.trim_start_matches('/')),
        partitions: member.assignment.len(),
        lag: lag.into(),
    });
    lines.collect()
}

fn partitions(query: TableQuery, group: &GroupOverview) -> TablePage<GroupPartitionLine> {
    let mut rows: Vec<_> = group.partitions.iter().collect();
    query.order(&mut rows, |one, other| match query.sort_key() {
        "lag" => one.unread().cmp(&other.unread()),
        "behind" => one.behind_ms.cmp(&other.behind_ms),
        _ => one.partition.cmp(&other.partition),
    });
    query.page_of(rows, |row| GroupPartitionLine {
        topic: row.partition.topic.to_string(),
        partition: row.partition.partition,
        committed: row.committed.as_ref().map(|committed| committed.offset).into(),
        end: row.end.into(),
        lag: row.unread().into(),
        lag_ms: row.behind_ms.into(),
        client_id: row
            .member
            .filter(|_| !group.is("share"))
            .map(|at| DisplayName::of(&group.members[at].client_id)),
    })
}
