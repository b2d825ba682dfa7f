//! `kafka-streams-groups --describe`: the tables of offsets, members and state.

use std::collections::BTreeSet;

use ottla_client::OffsetSpec;
use ottla_client::admin::{StreamsGroupDescription, StreamsTasks};
use ottla_protocol::Str;
use ottla_trees::CollectTree;

use crate::scripts::call::{OsAdmin, ScriptCall, say};
use crate::scripts::error::{ScriptError, ScriptOutcome};
use crate::scripts::layout::ColumnWidth::{AtLeast, Fixed};
use crate::scripts::layout::{escape_control, joined, or, row, table};
use crate::scripts::requests;

pub(super) async fn run(
    call: &ScriptCall,
    admin: &OsAdmin,
    names: &BTreeSet<Str>,
) -> ScriptOutcome {
    let is_verbose = call.flags.has("verbose");
    for name in names {
        let group = admin.describe_streams_group(name).await?;
        if call.flags.has("topology") {
            let name = escape_control(name);
            say!(call, "\nError: No topology description is available for streams group '{name}'.");
            return Err(ScriptError::Exit(1));
        } else if call.flags.has("state") {
            if group.members.is_empty() {
                say!(
                    call,
                    "\nError: Streams group '{}' has no active members.",
                    escape_control(name)
                );
            }
            call.line(&state(admin, &group, is_verbose));
        } else if group.members.is_empty() {
            // For a group without members, Kafka's script prints nothing either.
        } else if call.flags.has("members") {
            call.line(&members(&group, is_verbose));
        } else {
            call.line(&offsets(admin, &group, is_verbose).await?);
        }
    }
    Ok(())
}

/// The lag of a partition without a committed offset counts from its first record.
async fn offsets(
    admin: &OsAdmin,
    group: &StreamsGroupDescription,
    is_verbose: bool,
) -> ScriptOutcome<String> {
    let read = group.members.iter().flat_map(|one| &one.member.assignment);
    let partitions = Vec::from_iter(read.cloned().collect_set());
    let committed = admin.group_offsets(&group.group).await?;
    let starts = requests::offsets(admin, &partitions, OffsetSpec::Earliest).await?;
    let ends = requests::offsets(admin, &partitions, OffsetSpec::Latest).await?;
    let rows = partitions.iter().map(|one| {
        let committed = committed.get(one);
        let end = ends.get(one);
        let next = committed.map(|at| at.offset).or(starts.get(one).copied());
        row![
            group.group,
            one.topic,
            one.partition,
            or(committed.map(|at| at.offset), "-"),
            or(committed.map(|at| at.leader_epoch).filter(|epoch| *epoch >= 0), "-"),
            or(end, "-"),
            or(end.zip(next).map(|(end, next)| end.saturating_sub(next)), "-"),
        ]
    });
    let columns = [
        ("GROUP", AtLeast(15)),
        ("TOPIC", AtLeast(15)),
        ("PARTITION", Fixed(10)),
        ("CURRENT-OFFSET", Fixed(15).only_if(is_verbose)),
        ("LEADER-EPOCH", Fixed(15).only_if(is_verbose)),
        ("LOG-END-OFFSET", Fixed(15).only_if(is_verbose)),
        ("OFFSET-LAG", Fixed(if is_verbose { 15 } else { 0 })),
    ];
    Ok(table(&columns, &Vec::from_iter(rows)))
}

fn members(group: &StreamsGroupDescription, is_verbose: bool) -> String {
    let rows = group.members.iter().map(|one| {
        let target = if is_verbose { tasks(&one.target_tasks, "TARGET-") } else { String::new() };
        row![
            group.group,
            group.assignment_epoch,
            group.topology_epoch,
            one.member.member_id,
            "streams",
            one.epoch,
            one.process_id,
            one.member.client_id,
            tasks(&one.tasks, "") + &target,
        ]
    });
    let columns = [
        ("GROUP", AtLeast(15)),
        ("TARGET-ASSIGNMENT-EPOCH", Fixed(25).only_if(is_verbose)),
        ("TOPOLOGY-EPOCH", Fixed(14).only_if(is_verbose)),
        ("MEMBER", AtLeast(15)),
        ("MEMBER-PROTOCOL", Fixed(15).only_if(is_verbose)),
        ("MEMBER-EPOCH", Fixed(15).only_if(is_verbose)),
        ("PROCESS", AtLeast(15)),
        ("CLIENT-ID", AtLeast(15)),
        ("ASSIGNMENTS", Fixed(0)),
    ];
    table(&columns, &Vec::from_iter(rows))
}

/// Formats a member's tasks as Kafka's script does: `ACTIVE: 0:[0,1]; 1:[0]; STANDBY: 1:[1]; `
fn tasks(tasks: &StreamsTasks, prefix: &str) -> String {
    let roles = [("ACTIVE", &tasks.active), ("STANDBY", &tasks.standby), ("WARMUP", &tasks.warmup)];
    let roles = roles.into_iter().filter(|(_, list)| !list.is_empty()).map(|(role, list)| {
        let list = list.iter().map(|(id, indexes)| format!("{id}:[{}]; ", joined(indexes, ",")));
        format!("{prefix}{role}: {}", joined(list, ""))
    });
    joined(roles, "")
}

fn state(admin: &OsAdmin, group: &StreamsGroupDescription, is_verbose: bool) -> String {
    let address = admin.client().cluster().brokers.get(&group.coordinator).map(|one| one.address());
    let cells = row![
        group.group,
        format!("{} ({})", or(address, "-"), group.coordinator),
        or(Some(&group.assignor), "-"),
        group.state,
        group.group_epoch,
        group.assignment_epoch,
        group.members.len(),
    ];
    let columns = [
        ("GROUP", AtLeast(15)),
        ("COORDINATOR (ID)", AtLeast(25)),
        ("ASSIGNOR", AtLeast(15)),
        ("STATE", Fixed(25)),
        ("GROUP-EPOCH", Fixed(15).only_if(is_verbose)),
        ("TARGET-ASSIGNMENT-EPOCH", Fixed(25).only_if(is_verbose)),
        ("#MEMBERS", Fixed(0)),
    ];
    table(&columns, &[cells])
}
