//! `ottla queue list` and `ottla queue describe`.

use std::collections::BTreeMap;

use clap::Args;
use ottla_client::admin::{
    GroupListing, GroupOverview, PartitionLag, ShareGroupDescription, ShareGroupOffset,
};
use ottla_client::{Admin, Isolation, OffsetSpec, Target, TopicPartition};
use ottla_env::os::OsEnv;
use ottla_protocol::messages::DescribeGroupsRequest;
use ottla_protocol::{ErrorCode, Str};
use ottla_queue::QueueCounts;
use ottla_trees::CollectTree;
use serde_json::{Value, json};

use super::super::{ClusterFlags, CommandResult, Failure, Format, consume, group, table};
use crate::exit::Exit;
use crate::output::{self, escape_control};

#[derive(Debug, Args)]
pub struct ListQueues {
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
    #[command(flatten)]
    pub(super) connection: ClusterFlags,
}

#[derive(Debug, Args)]
pub struct DescribeQueue {
    /// Share group to describe.
    group: String,
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
    #[command(flatten)]
    pub(super) connection: ClusterFlags,
}

type ShareOffsets = BTreeMap<TopicPartition, ShareGroupOffset>;

pub(super) async fn list(admin: Admin<OsEnv>, flags: &ListQueues) -> CommandResult {
    let mut table =
        table::table(&["GROUP", "STATE", "MEMBERS", "UNFINISHED", "TOPICS", "OLDEST", "GIVEN-UP"]);
    let mut objects = Vec::new();
    let survey = admin.survey_listed(admin.list_share_groups().await?).await?;
    group::warn_of_gaps(&survey);
    for backlog in &survey.groups {
        let group = match admin.describe_share_group(&backlog.listing.group).await {
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => continue,
            described => described?,
        };
        let offsets = admin.share_group_offsets(&group.group).await?;
        let topics = Vec::from_iter(offsets.keys().map(|one| &*one.topic).collect_set());
        let members = group.members.len();
        let lag = backlog.lag();
        table.add_row([
            &*group.group,
            &*group.state,
            &members.to_string(),
            &number(lag),
            &topics.join(","),
            &age(backlog.lag_ms()),
            &number(total_given_up(&offsets)),
        ]);
        objects.push(json!({
            "group": &*group.group,
            "state": &*group.state,
            "members": members,
            "unfinished": lag,
            "topics": topics,
            "oldest_seconds": seconds(backlog.lag_ms()),
            "given_up": total_given_up(&offsets),
            "removed_unread": backlog.removed_unread(),
        }));
    }
    output::print(&flags.output.list(&table, objects));
    Ok(Exit::Done)
}

/// All that is shown of one group.
pub(in super::super) struct QueueReport {
    group: ShareGroupDescription,
    offsets: ShareOffsets,
    /// The unfinished records, by the rules that the metrics and the console use.
    backlog: GroupOverview,
    /// The numbers of held, waiting and retried records. Only Ottla's brokers report them.
    live: BTreeMap<TopicPartition, [u64; 3]>,
    settings: Vec<(Str, Str)>,
    /// The dead-letter topic, and the number of its offsets that have not been redriven yet. Other groups may use the topic too.
    dead_letters: Option<(Str, Option<i64>)>,
}

pub(super) async fn describe(admin: Admin<OsEnv>, flags: &DescribeQueue) -> CommandResult {
    let report =
        report(&admin, admin.describe_share_group(&Str::from(&flags.group)).await?).await?;
    output::print(&match flags.output {
        Format::Text => report.text(),
        Format::Json => format!("{:#}\n", report.json()),
        Format::Jsonl => format!("{}\n", report.json()),
    });
    Ok(Exit::Done)
}

pub(in super::super) async fn report(
    admin: &Admin<OsEnv>,
    group: ShareGroupDescription,
) -> CommandResult<QueueReport> {
    let name = group.group.clone();
    let offsets = admin.share_group_offsets(&name).await?;
    let listing = GroupListing {
        group: name.clone(),
        protocol_type: "share".into(),
        state: group.state.clone(),
        kind: "share".into(),
        coordinator: group.coordinator,
    };
    let mut survey = admin.survey_listed(vec![listing]).await?;
    group::warn_of_gaps(&survey);
    let backlog = survey.groups.pop().expect("a survey has each listed group");
    // The remaining details need further permissions. If they fail, print a warning and still show the group.
    let warn = |failure: Failure| output::eprint_line(&format!("warning: {}", failure.text()));
    let settings = super::own_settings(admin, &name).await.map_err(warn).unwrap_or_default();
    let mut dead_letters = None;
    if let Some(topic) = super::setting(&settings, super::DEAD_LETTER_KEY) {
        let count = count_dead_letters(admin, &name, &topic).await.map_err(warn).ok();
        dead_letters = Some((topic, count));
    }
    let live = live_counts(admin, &name, &offsets).await.map_err(warn).unwrap_or_default();
    Ok(QueueReport { group, offsets, backlog, live, settings, dead_letters })
}

async fn live_counts(
    admin: &Admin<OsEnv>,
    group: &Str,
    offsets: &ShareOffsets,
) -> CommandResult<BTreeMap<TopicPartition, [u64; 3]>> {
    let topics = Vec::from_iter(offsets.keys().map(|one| one.topic.clone()).collect_set());
    let cluster = admin.client().metadata(Some(&topics)).await?;
    let mut by_leader: BTreeMap<i32, Vec<_>> = BTreeMap::new();
    for one in offsets.keys() {
        if let (Some(topic), Some((leader, _))) =
            (cluster.topic(&one.topic), cluster.leader(&one.topic, one.partition))
        {
            by_leader.entry(leader).or_default().push((topic.id, one));
        }
    }
    let unknown_tagged_fields = vec![QueueCounts::question()];
    let request = DescribeGroupsRequest {
        groups: vec![group.clone()],
        unknown_tagged_fields,
        ..Default::default()
    };
    let mut live = BTreeMap::new();
    for (leader, partitions) in by_leader {
        let answer = admin.client().retry(Target::Broker(leader), &request, |_| Ok(())).await?;
        let Some(reported) = QueueCounts::among(&answer.unknown_tagged_fields) else { continue };
        let reported =
            reported.iter().map(|one| ((one.topic_id, one.partition), one)).collect_map();
        for (id, one) in partitions {
            // A partition's leader has these counts only while the group has a share session with it.
            let counts = reported.get(&(id, one.partition));
            live.extend(
                counts.map(|counts| (one.clone(), [counts.held, counts.waiting(), counts.retried])),
            );
        }
    }
    Ok(live)
}

async fn count_dead_letters(admin: &Admin<OsEnv>, group: &str, topic: &Str) -> CommandResult<i64> {
    let topics = std::slice::from_ref(topic);
    if !super::exists(admin, topic).await? {
        return Ok(0);
    }
    let partitions = consume::partitions(admin.client(), topics, &[])?;
    let all = |spec| Vec::from_iter(partitions.iter().map(|one| (one.clone(), spec)));
    let redriven = admin.group_offsets(&super::redrive_group(group)).await?;
    let starts = admin.list_offsets(&all(OffsetSpec::Earliest), Isolation::ReadUncommitted).await?;
    let ends = admin.list_offsets(&all(OffsetSpec::Latest), Isolation::ReadUncommitted).await?;
    let left = partitions.iter().map(|one| {
        let from = starts[one].offset.max(redriven.get(one).map_or(0, |found| found.offset));
        (ends[one].offset - from).max(0)
    });
    Ok(left.sum())
}

impl QueueReport {
    fn row(&self, partition: &TopicPartition) -> Option<&PartitionLag> {
        let rows = &self.backlog.partitions;
        rows.binary_search_by(|row| row.partition.cmp(partition)).ok().map(|at| &rows[at])
    }

    /// All partitions of the queue. One that was added to its topic has no stored offset until a worker has joined.
    fn partitions(&self) -> BTreeMap<&TopicPartition, Option<&ShareGroupOffset>> {
        let surveyed = self.backlog.partitions.iter().map(|row| &row.partition);
        self.offsets.keys().chain(surveyed).map(|one| (one, self.offsets.get(one))).collect_map()
    }

    fn members_by_partition(&self) -> BTreeMap<&TopicPartition, usize> {
        let mut counts = BTreeMap::new();
        for partition in self.group.members.iter().flat_map(|member| &member.assignment) {
            *counts.entry(partition).or_default() += 1;
        }
        counts
    }

    pub(in super::super) fn text(&self) -> String {
        let ShareGroupDescription { group, state, coordinator, members, .. } = &self.group;
        let mut text = format!(
            "share group {}, state {state}, coordinator {coordinator}, members {}, unfinished {}\n",
            escape_control(group),
            members.len(),
            number(self.backlog.lag()),
        );
        if self.backlog.lag() > Some(0) {
            text +=
                &format!("age of the oldest unfinished record: {}\n", age(self.backlog.lag_ms()));
        }
        text += &group::removed_text(&self.backlog);
        if let Some((topic, count)) = &self.dead_letters {
            text += &format!("dead letters in {}: {}\n", escape_control(topic), number(*count));
        }
        if let Some(records @ 1..) = total_given_up(&self.offsets) {
            let dead_letter_note =
                if self.dead_letters.is_some() { "" } else { "; the group keeps no dead letters" };
            text += &format!("records given up: {records}{dead_letter_note}\n");
        }
        let mut section = |header: &[&str], rows: Vec<Vec<String>>| {
            if !rows.is_empty() {
                let mut table = table::table(header);
                rows.into_iter().for_each(|row| table.add_row(row));
                text += &format!("\n{}", table::text(&table));
            }
        };
        let counts = self.members_by_partition();
        let partitions = self.partitions().into_iter().map(|(one, offset)| {
            let members = counts.get(one).unwrap_or(&0).to_string();
            let start = number(offset.and_then(|offset| offset.start));
            let lag = number(self.row(one).and_then(PartitionLag::unread));
            let [held, waiting, retried] =
                [0, 1, 2].map(|at| number(self.live.get(one).map(|live| live[at])));
            vec![
                one.topic.to_string(),
                one.partition.to_string(),
                start,
                lag,
                held,
                waiting,
                retried,
                members,
            ]
        });
        section(
            &["TOPIC", "PARTITION", "START", "UNFINISHED", "HELD", "WAITING", "RETRIED", "MEMBERS"],
            partitions.collect(),
        );
        let members = members.iter().map(|one| {
            let names = [&one.member_id, &one.client_id, &one.host].map(ToString::to_string);
            [&names[..], &[one.assignment.len().to_string()]].concat()
        });
        section(&["MEMBER", "CLIENT", "HOST", "PARTITIONS"], members.collect());
        let settings =
            self.settings.iter().map(|(key, value)| vec![key.to_string(), value.to_string()]);
        section(&["SETTING", "VALUE"], settings.collect());
        text
    }

    pub(in super::super) fn json(&self) -> Value {
        let counts = self.members_by_partition();
        let partitions = self.partitions().into_iter().map(|(one, offset)| {
            let [held, waiting, retried] =
                [0, 1, 2].map(|at| self.live.get(one).map(|live| live[at]));
            json!({
                "topic": &*one.topic,
                "partition": one.partition,
                "start_offset": offset.and_then(|offset| offset.start),
                "unfinished": self.row(one).and_then(PartitionLag::unread),
                "oldest_seconds": seconds(self.row(one).and_then(|row| row.behind_ms)),
                "removed_unread": self.row(one).and_then(PartitionLag::removed_unread),
                "held": held,
                "waiting": waiting,
                "retried": retried,
                "given_up": offset.and_then(|offset| offset.given_up),
                "members": counts.get(one).unwrap_or(&0),
            })
        });
        let members = self.group.members.iter().map(|member| {
            let assigned = member
                .assignment
                .iter()
                .map(|one| json!({ "topic": &*one.topic, "partition": one.partition }));
            json!({
                "member_id": &*member.member_id,
                "client_id": &*member.client_id,
                "host": &*member.host,
                "partitions": Value::from_iter(assigned),
            })
        });
        let dead_letters = self.dead_letters.as_ref();
        json!({
            "group": &*self.group.group,
            "type": "share",
            "state": &*self.group.state,
            "coordinator": self.group.coordinator,
            "unfinished": self.backlog.lag(),
            "oldest_seconds": seconds(self.backlog.lag_ms()),
            "removed_unread": self.backlog.removed_unread(),
            "given_up": total_given_up(&self.offsets),
            "dead_letters": dead_letters.map(|(topic, count)| json!({ "topic": &**topic, "count": count })),
            "partitions": Value::from_iter(partitions),
            "members": Value::from_iter(members),
            "settings": Value::from_iter(self.settings.iter().map(|(key, value)| (&**key, &**value))),
        })
    }
}

fn age(millis: Option<i64>) -> String {
    number(millis.map(|millis| format!("{}s", millis / 1000)))
}

fn seconds(millis: Option<i64>) -> Option<f64> {
    millis.map(|millis| millis as f64 / 1e3)
}

fn total_given_up(offsets: &ShareOffsets) -> Option<u64> {
    offsets.values().filter_map(|offset| offset.given_up).reduce(u64::saturating_add)
}

pub(super) fn number(number: Option<impl ToString>) -> String {
    number.map_or("-".to_owned(), |number| number.to_string())
}
