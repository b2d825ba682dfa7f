//! `ottla group`: lists, describes, moves and deletes consumer groups.

use std::collections::BTreeSet;

use clap::{Args, Subcommand};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use ottla_client::admin::{GroupDescription, GroupOverview, GroupSurvey, OffsetMove, PartitionLag};
use ottla_client::{Admin, TopicPartition};
use ottla_env::Env;
use ottla_env::os::OsEnv;
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;
use serde_json::{Value, json};

use super::position::Position;
use super::{CONCURRENT_MAX, ClusterFlags, CommandResult, Failure, Format, queue, table};
use crate::exit::Exit;
use crate::output;

mod events;

/// `ottla group ...`
#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    /// List groups with their lag.
    #[command(alias = "ls")]
    List(ListGroups),
    /// Show the members, offsets, lag and last rebalances of groups.
    Describe(DescribeGroup),
    /// Move a group's committed offsets; the group must have no members.
    #[command(visible_alias = "reset", alias = "reset-offsets")]
    Seek(Seek),
    /// Delete groups with their offsets; they must have no members.
    #[command(alias = "rm")]
    Delete(DeleteGroups),
}

#[derive(Debug, Args)]
pub struct ListGroups {
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
    #[command(flatten)]
    connection: ClusterFlags,
}

#[derive(Debug, Args)]
pub struct DescribeGroup {
    /// Groups to describe. With several, `-o json` prints an array.
    #[arg(required = true)]
    groups: Vec<String>,
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
    #[command(flatten)]
    connection: ClusterFlags,
}

#[derive(Debug, Args)]
pub struct Seek {
    /// Group whose offsets are moved.
    group: String,
    /// New position: beginning, end, an offset, -N (N before the end), @time.
    #[arg(long, value_name = "PLACE", allow_hyphen_values = true)]
    to: Position,
    /// Move only this topic, or TOPIC:PARTITION; repeat the flag for more. By default, all partitions with committed
    /// offsets are moved.
    #[arg(short, long = "topic", value_name = "TOPIC[:PARTITION]")]
    topics: Vec<String>,
    /// Only show the new offsets.
    #[arg(long)]
    dry_run: bool,
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
    #[command(flatten)]
    connection: ClusterFlags,
}

#[derive(Debug, Args)]
pub struct DeleteGroups {
    /// Groups to delete.
    #[arg(required = true)]
    groups: Vec<String>,
    /// Delete only the offsets in this topic, which no member may read.
    #[arg(short, long)]
    topic: Option<String>,
    /// Succeed if a group does not exist.
    #[arg(long)]
    if_exists: bool,
    /// Only show which groups would be deleted.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connection: ClusterFlags,
}

pub fn run(command: GroupCommand) -> Exit {
    match command {
        GroupCommand::List(flags) => flags.connection.administer(list, &flags),
        GroupCommand::Describe(flags) => flags.connection.administer(describe, &flags),
        GroupCommand::Seek(flags) => flags.connection.administer(seek, &flags),
        GroupCommand::Delete(flags) => flags.connection.administer(delete, &flags),
    }
}

async fn list(admin: &Admin<OsEnv>, flags: &ListGroups) -> CommandResult {
    let survey = admin.survey_listed(admin.list_groups().await?).await?;
    warn_of_gaps(&survey);
    let mut table = table::table(&["GROUP", "TYPE", "STATE", "COORDINATOR", "LAG"]);
    let mut objects = Vec::new();
    for group in &survey.groups {
        let listed = &group.listing;
        let lag = group.lag();
        if let records @ 1.. = group.uncommitted() {
            output::eprint_line(&format!(
                "warning: the lag of {} leaves out {records} records in partitions without a committed offset",
                output::escape_control(&listed.group)
            ));
        }
        table.add_row([
            &*listed.group,
            &*listed.kind,
            &*listed.state,
            &listed.coordinator.to_string(),
            &lag.map_or("-".to_owned(), |lag| lag.to_string()),
        ]);
        objects.push(json!({
            "group": &*listed.group,
            "type": &*listed.kind,
            "protocol_type": &*listed.protocol_type,
            "state": &*listed.state,
            "coordinator": listed.coordinator,
            "lag": lag,
            "lag_seconds": group.lag_ms().map(|ms| ms as f64 / 1e3),
            "uncommitted": group.uncommitted(),
            "removed_unread": group.removed_unread(),
        }));
    }
    output::print(&flags.output.list(&table, objects));
    Ok(Exit::Done)
}

/// Names the brokers that have not answered.
pub(super) fn warn_of_gaps(survey: &GroupSurvey) {
    for (broker, error) in &survey.failed {
        let error = error.to_string();
        output::eprint_line(&format!(
            "warning: the lag leaves out broker {broker}: {}",
            output::escape_control(&error)
        ));
    }
}

/// A line about the records that a group has missed, if there are any.
pub(super) fn removed_text(group: &GroupOverview) -> String {
    match group.removed_unread() {
        Some(records @ 1..) => {
            format!("records that retention or DeleteRecords removed unread: {records}\n")
        }
        _ => String::new(),
    }
}

fn committed(row: &PartitionLag) -> Option<i64> {
    row.committed.as_ref().map(|committed| committed.offset)
}

async fn describe(admin: &Admin<OsEnv>, flags: &DescribeGroup) -> CommandResult {
    let names: Vec<Str> = flags.groups.iter().map(Str::from).collect();
    let described = match describe_consumers(admin, &names).await {
        Err(failure) if failure.is(ErrorCode::GroupIdNotFound) => {
            describe_each(admin, &names).await?
        }
        described => described?,
    };
    let (texts, objects): (Vec<_>, Vec<_>) = described.into_iter().unzip();
    output::print(&match flags.output {
        Format::Text => texts.join("\n"),
        Format::Json if objects.len() > 1 => format!("{:#}\n", Value::from(objects)),
        Format::Json => objects.iter().map(|object| format!("{object:#}\n")).collect(),
        Format::Jsonl => objects.iter().map(|object| format!("{object}\n")).collect(),
    });
    Ok(Exit::Done)
}

/// Like [`describe_consumers`] for groups of which some may be share groups.
async fn describe_each(admin: &Admin<OsEnv>, names: &[Str]) -> CommandResult<Vec<(String, Value)>> {
    let mut described = Vec::new();
    for name in names {
        match describe_consumers(admin, std::slice::from_ref(name)).await {
            Err(missing) if missing.is(ErrorCode::GroupIdNotFound) => {
                let Ok(group) = admin.describe_share_group(name).await else {
                    // A group whose joins were all refused does not exist, but its coordinator knows the cause.
                    let events = admin.group_events(name).await.unwrap_or_default();
                    events::text(&events).trim().lines().for_each(output::eprint_line);
                    return Err(missing);
                };
                let report = queue::show::report(admin, group).await?;
                let mut object = report.json();
                object["lag"] = object["unfinished"].clone();
                described.push((report.text(), object));
            }
            one => described.extend(one?),
        }
    }
    Ok(described)
}

/// Each group as text and as JSON.
async fn describe_consumers(
    admin: &Admin<OsEnv>,
    names: &[Str],
) -> CommandResult<Vec<(String, Value)>> {
    let described = admin.describe_groups(names).await.into_iter();
    let (kinds, groups): (Vec<_>, Vec<_>) = described.collect::<Result<_, _>>()?;
    let survey = admin.survey_described(&groups).await?;
    warn_of_gaps(&survey);
    let by_name = survey.groups.iter().map(|found| (&found.listing.group, found)).collect_map();
    let surveyed = |one: &GroupDescription| by_name.get(&one.group).copied();
    let all = || kinds.iter().zip(&groups).zip(groups.iter().filter_map(surveyed));
    // Brokers before 3.9 describe a group that does not exist as dead.
    if let Some(((_, dead), _)) =
        all().find(|((_, one), found)| one.state == "Dead" && found.partitions.is_empty())
    {
        let doing = format!("describe group \"{}\"", dead.group);
        let code = ErrorCode::GroupIdNotFound;
        return Err(ottla_client::Error::Answer { code, doing, message: None }.into());
    }
    let unknown = survey
        .groups
        .iter()
        .flat_map(|group| &group.partitions)
        .filter(|row| row.end.is_none())
        .count();
    if unknown > 0 {
        output::eprint_line(&format!(
            "warning: the lag leaves out {unknown} partitions whose end is unknown"
        ));
    }
    let mut described = Vec::with_capacity(groups.len());
    let asked = all().map(|((_, one), _)| admin.group_events(&one.group));
    let events: Vec<_> = stream::iter(asked).buffered(CONCURRENT_MAX).try_collect().await?;
    for (((kind, one), found), events) in all().zip(events) {
        let mut object = described_json(kind, one, found);
        object["events"] = events::json(&events);
        described.push((described_text(kind, one, found) + &events::text(&events), object));
    }
    Ok(described)
}

fn described_text(kind: &str, described: &GroupDescription, group: &GroupOverview) -> String {
    let rows = &group.partitions;
    let total = group.lag().map_or("unknown".to_owned(), |lag| lag.to_string());
    let protocol = output::escape_control(if described.protocol.is_empty() {
        "-"
    } else {
        &described.protocol
    });
    let mut text = format!(
        "group {}, type {kind}, state {}, assignor {protocol}, coordinator {}, members {}, lag \
         {total}\n",
        output::escape_control(&described.group),
        described.state,
        described.coordinator,
        described.members.len(),
    );
    if rows.is_empty() {
        return text;
    }
    if let records @ 1.. = group.uncommitted() {
        text += &format!(
            "records in partitions without a committed offset: {records}; a consumer is stuck at the first, has begun after the last, or never commits\n"
        );
    }
    text += &removed_text(group);
    let header = ["TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "MEMBER", "CLIENT", "HOST"];
    let mut table = table::table(&header);
    for row in rows {
        let number = |number: Option<i64>| number.map_or("-".to_owned(), |n| n.to_string());
        let member = row.member.map(|index| &described.members[index]);
        table.add_row([
            row.partition.topic.to_string(),
            row.partition.partition.to_string(),
            number(committed(row)),
            number(row.end),
            number(row.unread()),
            member.map_or("-".to_owned(), |member| member.member_id.to_string()),
            member.map_or("-".to_owned(), |member| member.client_id.to_string()),
            member.map_or("-".to_owned(), |member| member.host.to_string()),
        ]);
    }
    text.push('\n');
    text.push_str(&table::text(&table));
    text
}

fn described_json(kind: &str, described: &GroupDescription, group: &GroupOverview) -> Value {
    let members = described.members.iter().map(|member| {
        json!({
            "member_id": &*member.member_id,
            "instance_id": member.instance_id.as_deref(),
            "client_id": &*member.client_id,
            "host": &*member.host,
            "partitions": member.assignment.iter().map(partition_json).collect::<Vec<_>>(),
        })
    });
    let partitions = group.partitions.iter().map(|row| {
        json!({
            "topic": &*row.partition.topic,
            "partition": row.partition.partition,
            "committed": committed(row),
            "end_offset": row.end,
            "lag": row.unread(),
            "uncommitted": row.uncommitted(),
            "removed_unread": row.removed_unread(),
            "member_id": row.member.map(|index| described.members[index].member_id.to_string()),
        })
    });
    json!({
        "group": &*described.group,
        "type": kind,
        "state": &*described.state,
        "protocol_type": &*described.protocol_type,
        "assignor": &*described.protocol,
        "coordinator": described.coordinator,
        "lag": group.lag(),
        "uncommitted": group.uncommitted(),
        "removed_unread": group.removed_unread(),
        "members": members.collect::<Vec<_>>(),
        "partitions": partitions.collect::<Vec<_>>(),
    })
}

fn partition_json(partition: &TopicPartition) -> Value {
    json!({ "topic": &*partition.topic, "partition": partition.partition })
}

async fn seek(admin: &Admin<OsEnv>, flags: &Seek) -> CommandResult {
    let group = Str::from(&flags.group);
    if admin.describe_share_group(&group).await.is_ok() {
        let text = format!(
            "{} is a share group: move it with `ottla queue reset`, which takes the same flags",
            output::escape_control(&group)
        );
        return Err(Failure::Input(text));
    }
    let partitions = if flags.topics.is_empty() {
        admin.group_offsets(&group).await?.into_keys().collect()
    } else {
        named_partitions(admin, &flags.topics).await?
    };
    if partitions.is_empty() {
        let text = format!("group {group} has no committed offsets: name topics with --topic");
        return Err(Failure::Input(text));
    }
    let goals = flags.to.goals(&partitions, admin.client().env().wall_ms());
    let moves = admin.plan_reset(&group, &goals).await?;
    let offsets = moves.iter().map(|(partition, one)| (partition.clone(), one.after)).collect_map();
    flags.to.refuse_beyond(&offsets, "--topic TOPIC:PARTITION")?;
    if !flags.dry_run {
        admin.set_group_offsets(&group, &offsets).await?;
    }
    let mut table = table::table(&["TOPIC", "PARTITION", "BEFORE", "AFTER"]);
    let mut objects = Vec::new();
    for (TopicPartition { topic, partition }, OffsetMove { before, after, .. }) in &moves {
        let earlier = before.map_or("-".to_owned(), |offset| offset.to_string());
        table.add_row([topic.to_string(), partition.to_string(), earlier, after.to_string()]);
        objects.push(
            json!({ "topic": &**topic, "partition": partition, "before": before, "after": after }),
        );
    }
    output::print(&flags.output.list(&table, objects));
    if flags.dry_run {
        output::eprint_line("nothing was committed: this was a dry run");
    }
    Ok(Exit::Done)
}

/// `topic` means all of its partitions, `topic:3` one of them.
pub(super) async fn named_partitions(
    admin: &Admin<OsEnv>,
    names: &[String],
) -> CommandResult<Vec<TopicPartition>> {
    let mut found = BTreeSet::new();
    for name in names {
        let (topic, index) = match name.rsplit_once(':') {
            None => (name.as_str(), None),
            Some((topic, index)) => {
                let number = index.parse::<i32>();
                let bad = |_| Failure::Input(format!("\"{name}\" is not TOPIC or TOPIC:PARTITION"));
                (topic, Some(number.map_err(bad)?))
            }
        };
        let described = admin.describe_topic(&Str::copy_from(topic)).await?;
        let indexes = described.partitions.iter().map(|partition| partition.index);
        let wanted = indexes.filter(|known| index.is_none_or(|index| index == *known));
        let before = found.len();
        found.extend(wanted.map(|index| TopicPartition::new(described.name.clone(), index)));
        if index.is_some() && found.len() == before {
            return Err(Failure::Input(format!(
                "\"{name}\": the partition does not exist, or is named twice"
            )));
        }
    }
    Ok(found.into_iter().collect())
}

async fn delete(admin: &Admin<OsEnv>, flags: &DeleteGroups) -> CommandResult {
    for name in &flags.groups {
        let group = Str::from(name);
        let name = output::escape_control(name);
        let name =
            flags.topic.as_ref().map_or(name.to_string(), |topic| format!("{name} in {topic}"));
        let deleted = match &flags.topic {
            _ if flags.dry_run => admin.describe_group(&group).await.map(|_| ()),
            Some(topic) => admin.delete_topic_offsets(&group, topic).await,
            None => admin.delete_group(&group).await,
        };
        match deleted.map_err(Failure::from) {
            Ok(()) if flags.dry_run => output::print(&format!("{name} would be deleted\n")),
            Ok(()) => output::print(&format!("{name} deleted\n")),
            Err(failure) if flags.if_exists && failure.is_not_found() => {
                output::print(&format!("{name} does not exist\n"));
            }
            Err(failure) => return Err(failure),
        }
    }
    Ok(Exit::Done)
}
