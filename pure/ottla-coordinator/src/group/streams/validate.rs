//! Validates StreamsGroupHeartbeat requests, with Kafka's error codes and messages.

use std::collections::{BTreeMap, BTreeSet};

use ottla_metadata::topic_name;
use ottla_protocol::messages::StreamsGroupHeartbeatRequest;
use ottla_protocol::messages::streams_group_heartbeat_request::{Subtopology, Topology};
use ottla_protocol::{ErrorCode, Str};

use super::layout::TaskLayout;
use super::member::{AWAY_EPOCH, TaskProgress};
use super::task::{ReportedTasks, TASKS_MAX};
use crate::group::consumer::{GroupRefusal, refuse};

/// Limits for a topology. Large applications have a few hundred of each.
const SUBTOPOLOGIES_MAX: usize = 2_000;
const TOPICS_MAX: usize = 20_000;
/// Limit for the length of a subtopology id, because every comparison of tasks compares these ids. Kafka Streams uses short
/// numbers.
const SUBTOPOLOGY_ID_BYTES_MAX: usize = 255;
/// The maximum number of tasks in a request. It is above `TASKS_MAX`, because a member may still have tasks of topics that were
/// recreated.
const REPORTED_TASKS_MAX: usize = 2 * TASKS_MAX;

/// Checks the fields of the request, without looking at the group.
pub(super) fn check_request(request: &StreamsGroupHeartbeatRequest) -> Result<(), GroupRefusal> {
    if let Some(topology) = &request.topology {
        check_names(topology)?;
        if topology.subtopologies.iter().any(|part| !part.source_topic_regex.is_empty()) {
            return invalid("Regular expressions for source topics are not supported yet.");
        }
    }
    let names = [
        ("MemberId", Some(&request.member_id)),
        ("GroupId", Some(&request.group_id)),
        ("InstanceId", request.instance_id.as_ref()),
        ("RackId", request.rack_id.as_ref()),
    ];
    for (field, name) in names {
        if name.is_some_and(|name| name.trim().is_empty()) {
            return invalid(format!("{field} can't be empty."));
        }
    }
    match request.member_epoch {
        0 => return check_join(request),
        AWAY_EPOCH if request.instance_id.is_none() => return invalid("InstanceId can't be null."),
        AWAY_EPOCH.. => {}
        epoch => {
            return invalid(format!(
                "MemberEpoch is {epoch}, but must be greater than or equal to -2."
            ));
        }
    }
    let lists = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
    if lists.iter().any(|list| list.is_some() != request.active_tasks.is_some()) {
        return invalid("If one task-type is non-null, all must be non-null.");
    }
    let reported = || lists.into_iter().flatten().flatten();
    if reported().any(|ids| ids.subtopology_id.len() > SUBTOPOLOGY_ID_BYTES_MAX)
        || reported().map(|ids| ids.partitions.len()).sum::<usize>() > REPORTED_TASKS_MAX
    {
        return invalid("The member reports tasks that no topology can have.");
    }
    match request.topology {
        Some(_) => invalid("Topology can only be provided when (re-)joining."),
        None => Ok(()),
    }
}

fn check_join(request: &StreamsGroupHeartbeatRequest) -> Result<(), GroupRefusal> {
    if request.rebalance_timeout_ms == -1 {
        return invalid("RebalanceTimeoutMs must be provided in first request.");
    }
    let lists = [
        ("ActiveTasks", &request.active_tasks),
        ("StandbyTasks", &request.standby_tasks),
        ("WarmupTasks", &request.warmup_tasks),
    ];
    for (field, list) in lists {
        if list.as_ref().is_none_or(|list| !list.is_empty()) {
            return invalid(format!("{field} must be empty when (re-)joining."));
        }
    }
    match &request.topology {
        Some(topology) => check_topology(topology),
        None => invalid("Topology must be non-null when (re-)joining."),
    }
}

/// The topics that a client must be allowed to describe. `None` if the coordinator refuses one of the names anyway.
pub fn usable_topics(topology: &Topology) -> Option<impl Iterator<Item = &Str>> {
    check_names(topology).is_ok().then(|| topics(topology))
}

fn topics(topology: &Topology) -> impl Iterator<Item = &Str> {
    topology.subtopologies.iter().flat_map(|part| {
        let internal = part.repartition_source_topics.iter().chain(&part.state_changelog_topics);
        let named = part.source_topics.iter().chain(&part.repartition_sink_topics);
        named.chain(internal.map(|topic| &topic.name))
    })
}

fn check_names(topology: &Topology) -> Result<(), GroupRefusal> {
    if topology.subtopologies.len() > SUBTOPOLOGIES_MAX || topics(topology).count() > TOPICS_MAX {
        return unusable(format!(
            "A topology may have {SUBTOPOLOGIES_MAX} subtopologies, and name {TOPICS_MAX} topics. \
             Split the application."
        ));
    }
    let listed = |is_bad: fn(&str) -> bool| {
        let mut seen = BTreeSet::new();
        let bad = topics(topology).filter(|name| is_bad(name) && seen.insert(*name));
        let bad: Vec<&str> = bad.map(Str::as_str).collect();
        (!bad.is_empty()).then(|| bad.join(","))
    };
    if let Some(names) = listed(topic_name::is_internal) {
        return unusable(format!(
            "Use of Kafka internal topics {names} in a Kafka Streams topology is prohibited."
        ));
    }
    match listed(|name| topic_name::validate(name).is_err()) {
        Some(names) => unusable(format!("Topic names {names} are not valid topic names.")),
        None => Ok(()),
    }
}

fn check_topology(topology: &Topology) -> Result<(), GroupRefusal> {
    if topology.epoch < 0 {
        return unusable("Topology epoch must be non-negative.".to_owned());
    }
    // Limit the copartition groups too: a topic index takes only two bytes in the request, but expands to a whole topic name in
    // memory.
    let groups = topology.subtopologies.iter().flat_map(|part| &part.copartition_groups);
    let sizes = groups.map(|one| one.source_topics.len() + one.repartition_source_topics.len());
    if sizes.map(|size| size.max(1)).sum::<usize>() > TOPICS_MAX {
        return unusable(format!("The copartition groups may name {TOPICS_MAX} topics in all."));
    }
    let mut ids = BTreeSet::new();
    let mut readers = BTreeMap::new();
    for part in &topology.subtopologies {
        if !ids.insert(&part.subtopology_id) {
            return unusable(format!("Subtopology {} is listed twice.", part.subtopology_id));
        }
        check_subtopology(part)?;
        // Only one subtopology may read a topic. Otherwise two tasks would share the committed offset of a partition, and one topic
        // could create any number of tasks.
        let repartitioned = part.repartition_source_topics.iter().map(|topic| &topic.name);
        for name in part.source_topics.iter().chain(repartitioned) {
            if *readers.entry(name).or_insert(&part.subtopology_id) != &part.subtopology_id {
                return unusable(format!("Topic {name} is read by two subtopologies."));
            }
        }
    }
    Ok(())
}

fn check_subtopology(part: &Subtopology) -> Result<(), GroupRefusal> {
    if part.subtopology_id.len() > SUBTOPOLOGY_ID_BYTES_MAX {
        return unusable(format!(
            "The id of a subtopology may have {SUBTOPOLOGY_ID_BYTES_MAX} bytes."
        ));
    }
    if let Some(topic) = part.state_changelog_topics.iter().find(|topic| topic.partitions != 0) {
        return unusable(format!(
            "Changelog topic {} must have an undefined partition count, but it is set to {}.",
            topic.name, topic.partitions
        ));
    }
    if let Some(topic) = part.repartition_source_topics.iter().find(|topic| topic.partitions < 0) {
        return unusable(format!(
            "Repartition topic {} has a negative partition count.",
            topic.name
        ));
    }
    let fit = |indexes: &[i16], count: usize| {
        indexes.iter().all(|index| usize::try_from(*index).is_ok_and(|index| index < count))
    };
    let all_fit = part.copartition_groups.iter().all(|group| {
        fit(&group.source_topics, part.source_topics.len())
            && fit(&group.repartition_source_topics, part.repartition_source_topics.len())
    });
    if !all_fit {
        return unusable(format!(
            "A copartition group of subtopology {} refers to a topic that the subtopology lacks.",
            part.subtopology_id
        ));
    }
    Ok(())
}

/// Checks the member epoch of a heartbeat. A member with the previous epoch may have missed a response, and is accepted if it
/// reports only tasks that it owns.
pub(super) fn check_epoch(
    progress: &TaskProgress,
    asked: i32,
    reported: Option<&ReportedTasks>,
) -> Result<(), GroupRefusal> {
    let known = progress.epoch;
    // The member may still report a task as a standby that has become active in the response that it missed.
    let has_only_its_own = |tasks: &ReportedTasks| {
        tasks
            .iter()
            .all(|(task, role)| progress.assigned.get(task).is_some_and(|h| h.role <= *role))
    };
    let has_missed_answer = || {
        asked < known && asked == progress.previous_epoch && reported.is_some_and(has_only_its_own)
    };
    if asked == known || has_missed_answer() {
        return Ok(());
    }
    let relation = if asked > known { "greater" } else { "smaller" };
    refuse(
        ErrorCode::FencedMemberEpoch,
        format!(
            "The streams group member has a {relation} member epoch ({asked}) than the one known by \
             the group coordinator ({known}). The member must abandon all its partitions and rejoin."
        ),
    )
}

/// Checks that the tasks which a client reports exist. Tasks that it must revoke need not exist, because their topic may have been
/// replaced by a smaller one.
pub(super) fn check_tasks(
    layout: &TaskLayout,
    progress: &TaskProgress,
    reported: &ReportedTasks,
) -> Result<(), GroupRefusal> {
    let foreign = reported.iter().filter(|(task, _)| progress.holdings(task).next().is_none());
    for ((id, partition), _) in foreign {
        let Some(count) = layout.tasks.get(id) else {
            return invalid(format!("Subtopology {id} does not exist in the topology."));
        };
        if !(0..*count).contains(partition) {
            return invalid(format!(
                "Task {partition} for subtopology {id} is invalid. Number of tasks for this \
                 subtopology: {count}"
            ));
        }
    }
    Ok(())
}

fn invalid(message: impl Into<String>) -> Result<(), GroupRefusal> {
    refuse(ErrorCode::InvalidRequest, message.into())
}

fn unusable(message: String) -> Result<(), GroupRefusal> {
    refuse(ErrorCode::StreamsInvalidTopology, message)
}
