//! `kafka-consumer-groups --describe`: the tables of offsets, members and state.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::Target;
use ottla_client::admin::{GroupDescription, PartitionLag};
use ottla_protocol::Str;
use ottla_protocol::messages::ConsumerGroupDescribeRequest;
use ottla_protocol::messages::consumer_group_describe_response::DescribedGroup;
use ottla_trees::CollectTree;

use crate::output;
use crate::scripts::call::{OsAdmin, ScriptCall, note, say};
use crate::scripts::error::ScriptOutcome;
use crate::scripts::layout::ColumnWidth::{AtLeast, Fixed};
use crate::scripts::layout::{escape_control, joined, or, row, table};
use crate::scripts::requests;

pub(super) async fn run(
    call: &ScriptCall,
    admin: &OsAdmin,
    names: &BTreeSet<Str>,
) -> ScriptOutcome {
    let mut described = admin.describe_groups(&Vec::from_iter(names.iter().cloned())).await;
    // The groups before one that fails are still printed.
    let failure = described.pop_if(|last| last.is_err());
    let (kinds, groups): (Vec<_>, Vec<_>) = described.into_iter().flatten().unzip();
    let lags = match call.flags.any(&["members", "state"]) {
        true => vec![Vec::new(); groups.len()],
        false => admin.group_lags(&groups).await?,
    };
    for ((kind, group), lags) in kinds.into_iter().zip(&groups).zip(&lags) {
        print(call, admin, kind, group, lags).await?;
    }
    Ok(failure.transpose().map(drop)?)
}

async fn print(
    call: &ScriptCall,
    admin: &OsAdmin,
    kind: &str,
    group: &GroupDescription,
    lags: &[PartitionLag],
) -> ScriptOutcome {
    let name = &group.group;
    match &*group.state {
        "Stable" => {}
        "Empty" => note(&format!(
            "\nConsumer group '{}' has no active members.",
            output::escape_control(name)
        )),
        "Dead" => {
            say!(call, "\nError: Consumer group '{}' does not exist.", escape_control(name));
            return Ok(());
        }
        _ => note(&format!(
            "\nWarning: Consumer group '{}' is rebalancing.",
            output::escape_control(name)
        )),
    }
    let is_verbose = call.flags.has("verbose");
    // Only groups of KIP-848 have epochs and target assignments.
    let mut epochs = None;
    if is_verbose && kind == "consumer" {
        let request =
            ConsumerGroupDescribeRequest { group_ids: vec![name.clone()], ..Default::default() };
        let answered =
            requests::ask(admin, Target::Broker(group.coordinator), &request, |answer| {
                answer.groups.iter().map(|one| (one.error_code, None)).collect()
            });
        epochs = answered.await?.groups.pop();
    }
    if call.flags.has("members") {
        say!(call, "\n{}", members(group, epochs.as_ref(), is_verbose));
    } else if call.flags.has("state") {
        say!(call, "\n{}", state(admin, group, epochs.as_ref(), is_verbose));
    } else if !lags.is_empty() {
        say!(call, "\n{}", offsets(group, lags, is_verbose));
    }
    Ok(())
}

fn offsets(group: &GroupDescription, lags: &[PartitionLag], is_verbose: bool) -> String {
    let rows = lags.iter().map(|lag| {
        let PartitionLag { partition, committed, end, .. } = lag;
        if end.is_none() {
            note(&format!(
                "warning: {partition} has no leader that answers, so its end is unknown"
            ));
        }
        let committed = committed.as_ref();
        let owner = lag.member.map(|at| &group.members[at]);
        row![
            group.group,
            partition.topic,
            partition.partition,
            or(committed.map(|one| one.leader_epoch).filter(|epoch| *epoch >= 0), "-"),
            or(committed.map(|one| one.offset), "-"),
            or(*end, "-"),
            or(lag.lag(), "-"),
            or(owner.map(|one| &one.member_id), "-"),
            or(owner.map(|one| &one.host), "-"),
            or(owner.map(|one| &one.client_id), "-"),
        ]
    });
    let columns = [
        ("GROUP", AtLeast(15)),
        ("TOPIC", AtLeast(15)),
        ("PARTITION", Fixed(10)),
        ("LEADER-EPOCH", Fixed(15).only_if(is_verbose)),
        ("CURRENT-OFFSET", Fixed(15)),
        ("LOG-END-OFFSET", Fixed(15)),
        ("LAG", Fixed(15)),
        ("CONSUMER-ID", AtLeast(15)),
        ("HOST", AtLeast(15)),
        ("CLIENT-ID", Fixed(0)),
    ];
    table(&columns, &Vec::from_iter(rows))
}

fn members(group: &GroupDescription, epochs: Option<&DescribedGroup>, is_verbose: bool) -> String {
    let details = epochs.map_or(&[][..], |epochs| &epochs.members);
    let by_id = details.iter().map(|one| (&one.member_id, one)).collect_map();
    let rows = group.members.iter().map(|member| {
        let more = by_id.get(&member.member_id);
        let target = more.iter().flat_map(|one| &one.target_assignment.topic_partitions);
        row![
            group.group,
            member.member_id,
            or(member.instance_id.as_ref(), ""),
            member.host,
            member.client_id,
            member.assignment.len(),
            or(more.map(|one| one.member_epoch), "-"),
            assignment(member.assignment.iter().map(|one| (&one.topic, one.partition))),
            or(epochs.map(|epochs| epochs.assignment_epoch), "-"),
            assignment(target.flat_map(|topic| {
                topic.partitions.iter().map(|index| (&topic.topic_name, *index))
            })),
            or(more.map(|one| one.member_type == 1), "-"),
            "",
        ]
    });
    let is_mixed = details.windows(2).any(|pair| pair[0].member_type != pair[1].member_type);
    let columns = [
        ("GROUP", AtLeast(15)),
        ("CONSUMER-ID", AtLeast(15)),
        (
            "GROUP-INSTANCE-ID",
            AtLeast(17).only_if(group.members.iter().any(|one| one.instance_id.is_some())),
        ),
        ("HOST", AtLeast(15)),
        ("CLIENT-ID", AtLeast(15)),
        ("#PARTITIONS", Fixed(15)),
        ("CURRENT-EPOCH", Fixed(15).only_if(is_verbose)),
        ("CURRENT-ASSIGNMENT", AtLeast(20).only_if(is_verbose)),
        ("TARGET-EPOCH", Fixed(15).only_if(is_verbose)),
        ("TARGET-ASSIGNMENT", AtLeast(20).only_if(is_verbose)),
        ("UPGRADED", Fixed(0).only_if(is_mixed)),
        ("", Fixed(0).only_if(!is_verbose)),
    ];
    table(&columns, &Vec::from_iter(rows))
}

/// Formats an assignment as Kafka's script does: `a:0,1;b:2`.
pub(crate) fn assignment<'a>(partitions: impl Iterator<Item = (&'a Str, i32)>) -> String {
    let mut topics: BTreeMap<&Str, BTreeSet<i32>> = BTreeMap::new();
    for (topic, index) in partitions {
        topics.entry(topic).or_default().insert(index);
    }
    let topics = topics.iter().map(|(topic, indexes)| format!("{topic}:{}", joined(indexes, ",")));
    or(Some(joined(topics, ";")), "-")
}

fn state(
    admin: &OsAdmin,
    group: &GroupDescription,
    epochs: Option<&DescribedGroup>,
    is_verbose: bool,
) -> String {
    let address = admin.client().cluster().brokers.get(&group.coordinator).map(|one| one.address());
    let cells = row![
        group.group,
        format!("{}  ({})", or(address, "-"), group.coordinator),
        or(Some(&group.protocol), "-"),
        group.state,
        or(epochs.map(|one| one.group_epoch), "-"),
        or(epochs.map(|one| one.assignment_epoch), "-"),
        group.members.len(),
    ];
    let columns = [
        ("GROUP", AtLeast(15)),
        ("COORDINATOR (ID)", AtLeast(25)),
        ("ASSIGNMENT-STRATEGY", Fixed(20)),
        ("STATE", Fixed(20)),
        ("GROUP-EPOCH", Fixed(15).only_if(is_verbose)),
        ("TARGET-ASSIGNMENT-EPOCH", Fixed(25).only_if(is_verbose)),
        ("#MEMBERS", Fixed(0)),
    ];
    table(&columns, &[cells])
}
