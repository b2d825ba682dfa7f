//! `kafka-consumer-groups --reset-offsets`.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::{OffsetSpec, TopicPartition};
use ottla_env::Env;
use ottla_protocol::{ErrorCode, Str};

use super::csv::{self, PlannedOffset};
use crate::position;
use crate::scripts::call::{OsAdmin, ScriptCall, note, say};
use crate::scripts::error::{ScriptOutcome, usage};
use crate::scripts::files;
use crate::scripts::java;
use crate::scripts::layout::ColumnWidth::{AtLeast, Fixed};
use crate::scripts::layout::{joined, row, shown, table};
use crate::scripts::requests;

/// The place to move to. An offset outside a partition becomes its first or its end offset.
enum ResetGoal {
    Offset(i64),
    Shift(i64),
    Time(i64),
    Current,
    File(Vec<PlannedOffset>),
}

pub(super) async fn run(
    call: &ScriptCall,
    admin: &OsAdmin,
    groups: &BTreeSet<Str>,
) -> ScriptOutcome {
    let (flags, goal) = (&call.flags, goal(call)?);
    if !flags.any(&["topic", "all-topics", "from-file"]) {
        return usage("One of the reset scopes should be defined: --all-topics, --topic.");
    }
    if !flags.any(&["execute", "dry-run"]) {
        note("warning: nothing is changed without --execute.");
    }
    // All groups are planned first, so that a mistake in the flags changes none of them.
    let mut plans = Vec::new();
    for group in groups {
        match admin.describe_group(group).await.map(|described| described.state) {
            Ok(state) if state != "Empty" && state != "Dead" => {
                let group = shown(group);
                say!(
                    call,
                    "\nError: Assignments can only be reset if the group '{group}' is inactive, but the current state is {state}."
                );
            }
            Err(error) if error.code() != Some(ErrorCode::GroupIdNotFound) => {
                return Err(error.into());
            }
            _ => plans.push((group, plan(call, admin, group, &goal).await?)),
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
    if flags.has("export") {
        let first = usize::from(flags.all("group").len() == 1);
        call.line(&joined(rows.iter().map(|cells| csv::line(&cells[first..])), ""));
    } else {
        let columns = [
            ("GROUP", AtLeast(15)),
            ("TOPIC", AtLeast(15)),
            ("PARTITION", Fixed(10)),
            ("NEW-OFFSET", Fixed(0)),
        ];
        say!(call, "\n{}", table(&columns, &rows));
    }
    Ok(())
}

fn goal(call: &ScriptCall) -> ScriptOutcome<ResetGoal> {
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
        "to-earliest" => Some(ResetGoal::Offset(0)),
        "to-latest" => Some(ResetGoal::Offset(i64::MAX)),
        "to-current" => Some(ResetGoal::Current),
        "to-offset" => text.parse().ok().map(ResetGoal::Offset),
        "shift-by" => text.parse().ok().map(ResetGoal::Shift),
        "to-datetime" => position::timestamp_ms(text).map(ResetGoal::Time),
        "by-duration" => java::duration_ms(text).map(|ms| ResetGoal::Time(call.env.wall_ms() - ms)),
        _ => Some(ResetGoal::File(csv::parse(text, &files::text(text)?)?)),
    };
    Ok(goal.ok_or_else(|| format!("Cannot parse argument '{text}' of option {flag}"))?)
}

async fn plan(
    call: &ScriptCall,
    admin: &OsAdmin,
    group: &Str,
    goal: &ResetGoal,
) -> ScriptOutcome<BTreeMap<TopicPartition, i64>> {
    let committed = admin.group_offsets(group).await?;
    let mut wanted = BTreeMap::new();
    let partitions = match goal {
        ResetGoal::File(lines) => {
            let own = lines.iter().filter(|(of, ..)| of.as_ref().is_none_or(|of| group == of));
            wanted.extend(own.map(|(_, partition, offset)| (partition.clone(), *offset)));
            if wanted.is_empty() {
                say!(call, "\nError: No reset plan for {} found", shown(group));
            }
            wanted.keys().cloned().collect()
        }
        _ if call.flags.has("all-topics") => committed.keys().cloned().collect(),
        _ => super::named_partitions(&call.flags, admin).await?,
    };
    let starts = requests::offsets(admin, &partitions, OffsetSpec::Earliest).await?;
    let ends = requests::offsets(admin, &partitions, OffsetSpec::Latest).await?;
    if let ResetGoal::Time(ms) = goal {
        wanted = requests::offsets(admin, &partitions, OffsetSpec::Timestamp(0.max(*ms))).await?;
    }
    let offset = |one: &TopicPartition| {
        let unknown = || {
            let exists = admin
                .client()
                .cluster()
                .topic(&one.topic)
                .is_some_and(|topic| topic.partition(one.partition).is_some());
            format!(
                "The partitions \"{one}\" {}",
                if exists { "have no leader" } else { "do not exist" }
            )
        };
        let (start, end) = starts.get(one).zip(ends.get(one)).ok_or_else(unknown)?;
        let offset = match (goal, committed.get(one).map(|committed| committed.offset)) {
            (ResetGoal::Current, current) => return Ok(current.unwrap_or(*end)),
            (ResetGoal::Offset(offset), _) => *offset,
            (ResetGoal::Shift(by), Some(current)) => current.saturating_add(*by),
            (ResetGoal::Shift(_), None) => {
                return usage(format!(
                    "Cannot shift the offset of {one}: the group has committed none"
                ));
            }
            (ResetGoal::Time(_), _) if wanted.get(one) == Some(&-1) => {
                let TopicPartition { topic, partition } = one;
                let text = format!(
                    "\nWarn: Partition {partition} from topic {topic} is empty. Falling back to latest known offset."
                );
                // An export must stay a file that --from-file can read.
                if call.flags.has("export") {
                    note(&text)
                } else {
                    call.line(&text)
                }
                *end
            }
            _ => *wanted.get(one).ok_or_else(unknown)?,
        };
        Ok(offset.max(*start).min(*end))
    };
    partitions.iter().map(|one| Ok((one.clone(), offset(one)?))).collect()
}
