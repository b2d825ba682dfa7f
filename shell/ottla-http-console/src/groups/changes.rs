//! Resets the offsets of a group, and deletes them.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_client::admin::{OffsetGoal, OffsetMove};
use ottla_client::{Admin, TopicPartition};
use ottla_console::command::ShellCommand;
use ottla_console::name::DisplayName;
use ottla_console::pages::groups::{ResetLine, ResetPreview};
use ottla_console::shown::counted;
use ottla_env::os::OsEnv;
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_protocol::Str;
use ottla_trees::CollectTree;

use super::ROWS_MAX;
use crate::change::{ActionForm, ChangeDone, ConsoleChange};
use crate::watched::ConsoleWatches;

pub(super) async fn reset(
    watches: Arc<ConsoleWatches>,
    call: Arc<HttpCall>,
    form: ActionForm,
) -> HttpResult<ConsoleChange> {
    let admin = Admin::new(call.client()?);
    let group = Str::from(form.name("group").0);
    let (goal, place) = goal(&form)?;
    let (partitions, named) = partitions(&admin, &group, &form).await?;
    let goals: Vec<_> = partitions.into_iter().map(|partition| (partition, goal)).collect();
    let moves = admin.plan_reset(&group, &goals).await?;
    let preview = preview(&moves, admin.describe_group(&group).await?.members.len());
    let command = ShellCommand::ottla("group seek")
        .arg(&group)
        .option("--to", place)
        .options("--topic", named);
    let work = async move {
        let offsets = moves.iter().map(|(partition, one)| (partition.clone(), one.after));
        admin.set_group_offsets(&group, &offsets.collect_map()).await?;
        watches.groups.invalidate();
        Ok(ChangeDone::new(format!("Reset the offsets of {}.", counted(moves.len(), "partition"))))
    };
    ConsoleChange::new(command, work).with_preview(&preview)
}

/// The position to reset to, and its spelling for `ottla group seek`.
fn goal(form: &ActionForm) -> HttpResult<(OffsetGoal, String)> {
    let number = |field: &str, name: &str| -> HttpResult<i64> {
        let number = form.number::<i64>(field)?.filter(|number| *number >= 0);
        number.ok_or_else(|| HttpError::new(422, format!("fill in {name}")))
    };
    Ok(match form.text("to") {
        "beginning" => (OffsetGoal::Beginning, "beginning".to_owned()),
        "end" => (OffsetGoal::End, "end".to_owned()),
        "time" => number("time", "a time after 1970")
            .map(|ms| (OffsetGoal::Time(ms), format!("@{ms}ms")))?,
        "offset" => number("offset", "an offset from 0 on")
            .map(|at| (OffsetGoal::Offset(at), at.to_string()))?,
        "before" => number("before", "a number of records")
            .map(|count| (OffsetGoal::BeforeEnd(count), format!("-{count}")))?,
        _ => return Err(HttpError::new(422, "choose beginning, end, time, offset or before")),
    })
}

/// The chosen partitions, and the value for `--topic`.
async fn partitions(
    admin: &Admin<OsEnv>,
    group: &Str,
    form: &ActionForm,
) -> HttpResult<(Vec<TopicPartition>, Option<String>)> {
    let topic = form.text("topic").trim();
    let index = form.number::<i32>("partition")?;
    if topic.is_empty() {
        let all: Vec<_> = admin.group_offsets(group).await?.into_keys().collect();
        let is_complete = index.is_none() && !all.is_empty();
        return if is_complete {
            Ok((all, None))
        } else {
            Err(HttpError::new(422, "fill in the topic"))
        };
    }
    let topic = admin.describe_topic(&Str::copy_from(topic)).await?;
    Ok(match index {
        Some(index) => {
            (vec![TopicPartition::new(&topic.name, index)], Some(format!("{}:{index}", topic.name)))
        }
        None => {
            let all =
                topic.partitions.iter().map(|one| TopicPartition::new(&topic.name, one.index));
            (all.collect(), Some(topic.name.to_string()))
        }
    })
}

fn preview(moves: &BTreeMap<TopicPartition, OffsetMove>, members: usize) -> ResetPreview {
    let steps = || moves.values().filter_map(|one| Some(one.after.saturating_sub(one.before?)));
    let lines = moves.iter().take(ROWS_MAX).map(|(at, one)| ResetLine {
        topic: at.topic.to_string(),
        partition: at.partition,
        before: one.before.into(),
        after: one.after.into(),
    });
    ResetPreview {
        moves: lines.collect(),
        partitions: moves.len(),
        replayed: steps().filter(|step| *step < 0).fold(0, i64::saturating_sub),
        skipped: steps().filter(|step| *step > 0).fold(0, i64::saturating_add),
        clamped: moves.values().filter(|one| one.is_clamped).count(),
        members,
    }
}

pub(super) async fn delete(
    watches: Arc<ConsoleWatches>,
    call: Arc<HttpCall>,
    form: ActionForm,
) -> HttpResult<ConsoleChange> {
    let admin = Admin::new(call.client()?);
    let name = form.name("group");
    let group = Str::from(&name.0);
    let topic = Some(form.text("topic").to_owned()).filter(|topic| !topic.is_empty());
    let command = ShellCommand::ottla("group delete").arg(&group).options("--topic", &topic);
    let confirmation = topic.as_deref().map_or(name.clone(), DisplayName::of).to_string();
    let work = async move {
        let done = match topic {
            Some(topic) => {
                admin.delete_topic_offsets(&group, &topic).await?;
                ChangeDone::new(format!("Deleted the offsets in {topic}."))
            }
            None => {
                admin.delete_group(&group).await?;
                ChangeDone::new(format!("Deleted the group {name}.")).go_to("/console/groups")
            }
        };
        watches.groups.invalidate();
        Ok(done)
    };
    Ok(ConsoleChange::new(command, work).confirmed_by(&confirmation))
}
