//! `kafka-consumer-groups --reset-offsets`.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::admin::{OffsetGoal, ShareGroupOffset};
use ottla_client::{Error, TopicPartition};
use ottla_env::Env;
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;

use super::csv;
use crate::position;
use crate::scripts::call::{OsAdmin, ScriptCall, note, say};
use crate::scripts::error::{ScriptOutcome, fail, usage};
use crate::scripts::files;
use crate::scripts::java;
use crate::scripts::layout::ColumnWidth::{AtLeast, Fixed};
use crate::scripts::layout::{ColumnWidth, escape_control, joined, row, table};

/// The position to which the offsets are reset.
pub(crate) enum ResetTarget {
    Everywhere(OffsetGoal),
    /// The offsets of a file by their group. Those without one apply to all groups.
    File(BTreeMap<Option<String>, Vec<(TopicPartition, OffsetGoal)>>),
}

pub(super) async fn run(
    call: &ScriptCall,
    admin: &OsAdmin,
    groups: &BTreeSet<Str>,
) -> ScriptOutcome {
    let flags = &call.flags;
    let goal = goal(call)?;
    if !flags.any(&["topic", "all-topics", "from-file"]) {
        return usage("One of the reset scopes should be defined: --all-topics, --topic.");
    }
    if !flags.any(&["execute", "dry-run"]) {
        note("warning: nothing is changed without --execute.");
    }
    // Fetch the metadata of all topics once, so that the partition leaders are known when each group's new offsets are looked up.
    admin.list_topics().await?;
    // All groups are planned first, so that a mistake in the flags changes none of them.
    let mut plans = Vec::new();
    for group in groups {
        match admin.describe_group(group).await.map(|described| described.state) {
            Ok(state) if state != "Empty" && state != "Dead" => {
                let group = escape_control(group);
                say!(
                    call,
                    "\nError: Assignments can only be reset if the group '{group}' is inactive, but the current state is {state}."
                );
                call.fail_at_end();
            }
            Err(error) if error.code() != Some(ErrorCode::GroupIdNotFound) => {
                return Err(error.into());
            }
            _ => plans.push((group, plan(call, admin, group, &goal, None).await?)),
        }
    }
    let mut rows = Vec::new();
    for (group, offsets) in plans {
        if flags.has("execute") && !offsets.is_empty() {
            admin.set_group_offsets(group, &offsets).await?;
        }
        rows.extend(
            offsets.iter().map(|(one, offset)| row![group, one.topic, one.partition, offset]),
        );
    }
    print(call, &rows);
    Ok(())
}

/// Each row has group, topic, partition and offset.
pub(crate) fn print(call: &ScriptCall, rows: &[Vec<String>]) {
    let columns = [
        ("GROUP", AtLeast(15)),
        ("TOPIC", AtLeast(15)),
        ("PARTITION", Fixed(10)),
        ("NEW-OFFSET", Fixed(0)),
    ];
    print_in(call, &columns, rows);
}

pub(crate) fn print_in(call: &ScriptCall, columns: &[(&str, ColumnWidth)], rows: &[Vec<String>]) {
    if call.flags.has("export") {
        let first = usize::from(call.flags.all("group").len() == 1);
        call.line(&joined(rows.iter().map(|cells| csv::line(&cells[first..])), ""));
    } else {
        say!(call, "\n{}", table(columns, rows));
    }
}

pub(crate) fn goal(call: &ScriptCall) -> ScriptOutcome<ResetTarget> {
    let goals = [
        "to-earliest",
        "to-latest",
        "to-current",
        "to-offset",
        "to-datetime",
        "by-duration",
        "shift-by",
        "from-file",
    ];
    let flag = call.flags.one_of(&goals)?;
    let text = call.flags.text(flag)?.unwrap_or_default();
    let goal = match flag {
        "to-earliest" => Some(OffsetGoal::Beginning),
        "to-latest" => Some(OffsetGoal::End),
        "to-current" => Some(OffsetGoal::Current),
        "to-offset" => text.parse().ok().map(OffsetGoal::Offset),
        "shift-by" => text.parse().ok().map(OffsetGoal::Shift),
        "to-datetime" => position::timestamp_ms(text).map(OffsetGoal::Time),
        "by-duration" => {
            java::duration_ms(text).map(|ms| OffsetGoal::Time(call.env.wall_ms() - ms))
        }
        _ => {
            let mut lines: BTreeMap<_, Vec<_>> = BTreeMap::new();
            // This script exits with 0 after a failure, so the caller would assume that the offsets were reset. A bad file must be
            // a usage error.
            let planned = files::text(text).and_then(|content| csv::parse(text, &content));
            for (group, partition, offset) in planned.or_else(|error| usage(error.to_string()))? {
                lines.entry(group).or_default().push((partition, OffsetGoal::Offset(offset)));
            }
            return Ok(ResetTarget::File(lines));
        }
    };
    Ok(ResetTarget::Everywhere(
        goal.ok_or_else(|| format!("Cannot parse argument '{text}' of option {flag}"))?,
    ))
}

/// Calculates the new offsets of a group. For a share group, its start offsets take the place of committed offsets.
pub(crate) async fn plan(
    call: &ScriptCall,
    admin: &OsAdmin,
    group: &Str,
    goal: &ResetTarget,
    shared: Option<&BTreeMap<TopicPartition, ShareGroupOffset>>,
) -> ScriptOutcome<BTreeMap<TopicPartition, i64>> {
    let partitions = match (goal, call.flags.has("all-topics"), shared) {
        (ResetTarget::File(_), ..) => Vec::new(),
        (_, true, Some(shared)) => shared.keys().cloned().collect(),
        (_, true, None) => admin.group_offsets(group).await?.into_keys().collect(),
        (_, false, _) => super::named_partitions(&call.flags, admin, "topic").await?,
    };
    plan_for(call, admin, group, goal, partitions, shared).await
}

/// The new offsets of these partitions, or of those in the goal's file.
pub(crate) async fn plan_for(
    call: &ScriptCall,
    admin: &OsAdmin,
    group: &Str,
    goal: &ResetTarget,
    partitions: Vec<TopicPartition>,
    shared: Option<&BTreeMap<TopicPartition, ShareGroupOffset>>,
) -> ScriptOutcome<BTreeMap<TopicPartition, i64>> {
    let goals: BTreeMap<TopicPartition, OffsetGoal> = match goal {
        ResetTarget::File(lines) => {
            let own = [None, Some(group.to_string())].map(|of| lines.get(&of));
            if own == [None, None] {
                say!(call, "\nError: No reset plan for {} found", escape_control(group));
                call.fail_at_end();
            }
            own.into_iter().flatten().flatten().cloned().collect_map()
        }
        ResetTarget::Everywhere(goal) => {
            partitions.into_iter().map(|one| (one, *goal)).collect_map()
        }
    };
    let cluster = admin.client().cluster();
    if let Some(one) = goals.keys().find(|one| cluster.leader(&one.topic, one.partition).is_none())
    {
        let found = cluster.topic(&one.topic).and_then(|topic| topic.partition(one.partition));
        let fault = if found.is_some() { "have no leader" } else { "do not exist" };
        return fail(format!("The partitions \"{one}\" {fault}"));
    }
    let goals = Vec::from_iter(goals);
    let moves = match shared {
        Some(shared) => admin.plan_share_reset(shared, &goals).await,
        None => admin.plan_reset(group, &goals).await,
    };
    let moves = match moves {
        Err(Error::Invalid(text)) => return usage(text),
        moves => moves?,
    };
    let is_time = matches!(goal, ResetTarget::Everywhere(OffsetGoal::Time(_)));
    for (TopicPartition { topic, partition }, _) in
        moves.iter().filter(|(_, one)| is_time && one.is_clamped)
    {
        let text = format!(
            "\nWarn: Partition {partition} from topic {topic} is empty. Falling back to latest known offset."
        );
        // With --export, the text goes to standard error, so that standard output stays a file that --from-file can read.
        if call.flags.has("export") { note(&text) } else { call.line(&text) }
    }
    Ok(moves.into_iter().map(|(partition, one)| (partition, one.after)).collect_map())
}
