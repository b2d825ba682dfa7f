//! `kafka-share-groups`.

use std::collections::BTreeSet;

use ottla_client::admin::ShareGroupDescription;
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;

use crate::output;
use crate::scripts::call::{OsAdmin, ScriptCall, note, say};
use crate::scripts::consumer_groups::describe::assignment;
use crate::scripts::consumer_groups::reset;
use crate::scripts::error::{ScriptError, ScriptOutcome, usage};
use crate::scripts::flags::{FlagSyntax, ScriptFlags};
use crate::scripts::java;
use crate::scripts::layout::ColumnWidth::{AtLeast, Fixed};
use crate::scripts::layout::{escape_control, or, row, table};
use crate::scripts::script::{CONFIG, ClientScript, SERVER};

pub(crate) const SCRIPT: ClientScript = ClientScript {
    name: "kafka-share-groups",
    about: "lists, describes and deletes share groups, and moves their start offsets.",
    help: &[SERVER, CONFIG, HELP],
    syntax: FlagSyntax::Jopt,
    main: |call| Box::pin(main(call)),
};

const HELP: &str = "
  --list                          Print the names of groups.
  --describe                      Print start offsets and lag.
  --delete                        Delete groups without members.
  --delete-offsets                Delete a group's state in some topics.
  --reset-offsets                 Move the start offsets of a group without members.
  --group NAME                    A group; may be repeated to describe or delete.
  --all-groups                    All share groups.
  --topic NAME[:0,1]              A topic, or some of its partitions; may be repeated.
  --all-topics                    All partitions in which the group has state.
  --offsets                       Describe the offsets. This is the default.
  --members                       Describe the members.
  --state [STATES]                Describe the state, or list the groups in these states.
  --verbose                       Describe epochs too.
  --to-earliest                   Move to the first record.
  --to-latest                     Move to the end.
  --to-current                    Stay at the start offsets.
  --to-offset OFFSET              Move to an offset.
  --to-datetime TIME              Move to a time such as 2026-01-31T18:00:00.000, in UTC unless it has a zone.
  --from-file FILE                Move to the offsets of a file that --export wrote.
  --dry-run                       Only print the new offsets.
  --execute                       Set the new offsets.
  --export                        Print the new offsets as CSV.
  --timeout MS                    Time limit for each request with its retries.";

async fn main(call: &mut ScriptCall) -> ScriptOutcome {
    call.properties.set_from(&call.flags, &[("timeout", "default.api.timeout.ms")])?;
    call.properties.set_default("default.api.timeout.ms", "30000");
    match act(call, action(&call.flags)?).await {
        // Kafka's script exits with 0 here, also after a reset that has failed (ADR 20).
        Err(error) if error.is_failure() => {
            say!(call, "\nError: Executing share group command failed due to {error}");
            if call.flags.has("reset-offsets") {
                call.fail_at_end();
            }
            Ok(())
        }
        other => other,
    }
}

/// Checks the flags, and returns the one that says what to do.
fn action(flags: &ScriptFlags) -> ScriptOutcome<&'static str> {
    let action =
        flags.one_of(&["list", "describe", "delete", "reset-offsets", "delete-offsets"])?;
    flags.only_with(&["members", "offsets", "verbose"], "describe")?;
    flags.excludes("state", &["delete", "reset-offsets", "delete-offsets"])?;
    flags.excludes("members", &["offsets", "state"])?;
    flags.excludes("offsets", &["state"])?;
    flags.excludes("dry-run", &["delete", "delete-offsets"])?;
    flags.excludes("list", &["group", "topic"])?;
    match action {
        "describe" if !flags.all("state").is_empty() => {
            return usage("Option [describe] does not take a value for [state]");
        }
        "describe" | "delete" => {
            flags.one_of(&["group", "all-groups"])?;
            flags.excludes(action, &["topic", "all-topics"])?;
        }
        "delete-offsets" => flags.only_with(&[action], "topic")?,
        "reset-offsets" => {
            flags.one_of(&["execute", "dry-run"])?;
            flags.one_of(&["topic", "all-topics", "from-file"])?;
        }
        _ => {}
    }
    Ok(action)
}

async fn act(call: &ScriptCall, action: &str) -> ScriptOutcome {
    let one_group = || call.flags.needed::<String>("group").map(Str::from);
    let admin = call.connect().await?;
    let mut groups = call.flags.all("group").into_iter().map(Str::copy_from).collect_set();
    if call.flags.has("all-groups") {
        groups.extend(admin.list_share_groups().await?.into_iter().map(|one| one.group));
    }
    match action {
        "list" => list(call, &admin).await,
        "delete" => delete(call, &admin, &groups).await,
        "delete-offsets" => delete_offsets(call, &admin, &one_group()?).await,
        "reset-offsets" => reset_offsets(call, &admin, &one_group()?).await,
        _ => describe(call, &admin, &groups).await,
    }
}

async fn list(call: &ScriptCall, admin: &OsAdmin) -> ScriptOutcome {
    let states = call.flags.choices("state", &["Empty", "Stable", "Dead"])?;
    let mut groups = admin.list_share_groups().await?;
    groups.retain(|one| states.is_empty() || states.contains(&&*one.state));
    if call.flags.has("state") {
        let rows = Vec::from_iter(groups.iter().map(|one| row![one.group, one.state]));
        call.line(&table(&[("GROUP", AtLeast(15)), ("STATE", Fixed(0))], &rows));
    } else {
        groups.iter().for_each(|one| call.line(&escape_control(&one.group)));
    }
    Ok(())
}

async fn describe(call: &ScriptCall, admin: &OsAdmin, names: &BTreeSet<Str>) -> ScriptOutcome {
    let mut groups = Vec::new();
    for name in names {
        groups.push(admin.describe_share_group(name).await?);
    }
    let is_verbose = call.flags.has("verbose");
    for group in &groups {
        if !call.flags.any(&["members", "state"]) {
            say!(call, "\n{}", offsets(admin, &group.group, is_verbose).await?);
            continue;
        }
        if group.members.is_empty() {
            note(&format!(
                "\nShare group '{}' has no active members.",
                output::escape_control(&group.group)
            ));
        }
        if call.flags.has("state") {
            say!(call, "\n{}", state(admin, group, is_verbose));
        } else if !group.members.is_empty() {
            say!(call, "\n{}", members(group, is_verbose));
        }
    }
    Ok(())
}

async fn offsets(admin: &OsAdmin, group: &Str, is_verbose: bool) -> ScriptOutcome<String> {
    let offsets = admin.share_group_offsets(group).await?;
    if offsets.is_empty() {
        return Ok(format!("Share group '{}' has no offset information.", escape_control(group)));
    }
    let rows = offsets.iter().map(|(one, offset)| {
        let start = or(offset.start, "-");
        let lag = or(offset.lag, "-");
        row![group, one.topic, one.partition, or(offset.leader_epoch, "-"), start, lag]
    });
    let columns = [
        ("GROUP", AtLeast(15)),
        ("TOPIC", AtLeast(15)),
        ("PARTITION", Fixed(10)),
        ("LEADER-EPOCH", Fixed(13).only_if(is_verbose)),
        ("START-OFFSET", Fixed(13)),
        ("LAG", Fixed(0)),
    ];
    Ok(table(&columns, &Vec::from_iter(rows)))
}

fn members(group: &ShareGroupDescription, is_verbose: bool) -> String {
    let rows = group.members.iter().map(|one| {
        let assigned = assignment(one.assignment.iter().map(|at| (&at.topic, at.partition)));
        let count = one.assignment.len();
        let assigned =
            assigned.strip_prefix('-').filter(|rest| rest.is_empty()).unwrap_or(&assigned);
        row![group.group, one.member_id, one.host, one.client_id, count, one.member_epoch, assigned]
    });
    let columns = [
        ("GROUP", AtLeast(15)),
        ("CONSUMER-ID", AtLeast(15)),
        ("HOST", AtLeast(15)),
        ("CLIENT-ID", AtLeast(15)),
        ("#PARTITIONS", Fixed(12)),
        ("MEMBER-EPOCH", Fixed(13).only_if(is_verbose)),
        ("ASSIGNMENT", Fixed(0)),
    ];
    table(&columns, &Vec::from_iter(rows))
}

fn state(admin: &OsAdmin, group: &ShareGroupDescription, is_verbose: bool) -> String {
    let address = admin.client().cluster().brokers.get(&group.coordinator).map(|one| one.address());
    let coordinator = format!("{}  ({})", or(address, "-"), group.coordinator);
    let columns = [
        ("GROUP", AtLeast(15)),
        ("COORDINATOR (ID)", AtLeast(25)),
        ("STATE", Fixed(15)),
        ("GROUP-EPOCH", Fixed(12).only_if(is_verbose)),
        ("ASSIGNMENT-EPOCH", Fixed(17).only_if(is_verbose)),
        ("#MEMBERS", Fixed(0)),
    ];
    let epoch = group.group_epoch;
    let members = group.members.len();
    table(
        &columns,
        &[row![group.group, coordinator, group.state, epoch, group.assignment_epoch, members]],
    )
}

async fn delete(call: &ScriptCall, admin: &OsAdmin, groups: &BTreeSet<Str>) -> ScriptOutcome {
    // Check first that each group is a share group, because DeleteGroups would delete a group of any type.
    let listed = admin.list_share_groups().await?;
    let states = listed.into_iter().map(|one| (one.group, one.state)).collect_map();
    let mut deleted = Vec::new();
    let mut failures = Vec::new();
    for group in groups {
        let name = format!("'{}'", escape_control(group));
        let fault = match states.get(group) {
            None => Some(format!(
                "org.apache.kafka.common.errors.GroupIdNotFoundException: Group {name} is not a share group."
            )),
            Some(state) if *state != "Empty" => Some(format!(
                "org.apache.kafka.common.errors.GroupNotEmptyException: Share group {name} is not EMPTY."
            )),
            Some(_) => admin.delete_group(group).await.err().map(|error| java::exception(&error)),
        };
        match fault {
            None => deleted.push(name),
            Some(fault) => {
                failures.push(format!("* Group {name} could not be deleted due to: {fault}"))
            }
        }
    }
    let deleted = deleted.join(",");
    if failures.is_empty() {
        say!(call, "Deletion of requested share groups ({deleted}) was successful.");
        return Ok(());
    }
    say!(call, "\nError: Deletion of some share groups failed:\n{}", failures.join("\n"));
    if !deleted.is_empty() {
        say!(call, "\nThese share groups were deleted successfully: {deleted}");
    }
    Ok(())
}

async fn delete_offsets(call: &ScriptCall, admin: &OsAdmin, group: &Str) -> ScriptOutcome {
    let topics = call.flags.all("topic").into_iter().map(Str::copy_from).collect_set();
    let topics = Vec::from_iter(topics);
    let results = admin.delete_share_group_offsets(group, &topics).await.unwrap_or_else(|error| {
        say!(call, "\nError: {}", java::message(&error));
        topics.iter().map(|topic| (topic.clone(), Err(error.clone()))).collect_map()
    });
    let rows = results.iter().map(|(topic, result)| {
        let error = result.as_ref().err().map(|error| format!("Error: {}", java::message(error)));
        row![topic, or(error, "Successful")]
    });
    say!(
        call,
        "\n{}",
        table(&[("TOPIC", AtLeast(15)), ("STATUS", Fixed(0))], &Vec::from_iter(rows))
    );
    Ok(())
}

async fn reset_offsets(call: &ScriptCall, admin: &OsAdmin, group: &Str) -> ScriptOutcome {
    let goal = reset::goal(call)?;
    match admin.describe_share_group(group).await {
        Ok(described) if !described.members.is_empty() => {
            note(&format!("Share group '{}' is not empty.", output::escape_control(group)));
            return Err(ScriptError::Exit(1));
        }
        Err(error) if error.code() != Some(ErrorCode::GroupIdNotFound) => return Err(error.into()),
        _ => {}
    }
    // Fetch the metadata of all topics once, so that the partition leaders are known when the new offsets are looked up.
    admin.list_topics().await?;
    let before = admin.share_group_offsets(group).await?;
    let offsets = reset::plan(call, admin, group, &goal, Some(&before)).await?;
    if call.flags.has("execute") && !offsets.is_empty() {
        admin.set_share_group_offsets(group, &offsets).await?;
    }
    let rows = offsets.iter().map(|(one, offset)| row![group, one.topic, one.partition, offset]);
    reset::print(call, &Vec::from_iter(rows));
    Ok(())
}
