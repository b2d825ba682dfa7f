//! `kafka-consumer-groups`.

use std::collections::BTreeSet;

use ottla_client::{CoordinatorKind, Error, Target, TopicPartition};
use ottla_pattern::NamePattern;
use ottla_protocol::Str;
use ottla_protocol::messages::OffsetDeleteRequest;
use ottla_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use ottla_trees::CollectTree;

use crate::scripts::call::{OsAdmin, ScriptCall, say};
use crate::scripts::error::ScriptOutcome;
use crate::scripts::flags::{FlagSyntax, ScriptFlags, parsed};
use crate::scripts::java;
use crate::scripts::layout::ColumnWidth::{AtLeast, Fixed};
use crate::scripts::layout::{escape_control, longest, or, row, table};
use crate::scripts::requests;
use crate::scripts::script::{CONFIG, ClientScript, SERVER, ZOOKEEPER};

mod csv;
pub(crate) mod describe;
pub(crate) mod reset;

pub(crate) const SCRIPT: ClientScript = ClientScript {
    name: "kafka-consumer-groups",
    about: "lists, describes and deletes consumer groups, and moves their offsets.",
    help: &[SERVER, CONFIG, ZOOKEEPER, HELP],
    syntax: FlagSyntax::Jopt,
    main: |call| Box::pin(main(call)),
};

const HELP: &str = "
  --list                          Print the names of groups.
  --describe                      Print offsets and lag.
  --delete                        Delete groups without members.
  --delete-offsets                Delete a group's offsets in some topics.
  --reset-offsets                 Move the offsets of groups without members.
  --validate-regex REGEX          Check a pattern for a subscription.
  --group NAME                    A group; may be repeated.
  --all-groups                    All groups.
  --topic NAME[:0,1]              A topic, or some of its partitions; may be repeated.
  --all-topics                    All partitions in which the group has offsets.
  --offsets                       Describe the offsets. This is the default.
  --members                       Describe the members.
  --state [STATES]                Describe the state, or list the groups in these states.
  --type [TYPES]                  List the groups of these types: classic, consumer.
  --verbose                       Describe epochs and assignments too.
  --to-earliest                   Move to the first record.
  --to-latest                     Move to the end.
  --to-current                    Stay at the committed offsets.
  --to-offset OFFSET              Move to an offset.
  --to-datetime TIME              Move to a time such as 2026-01-31T18:00:00.000, in UTC unless it has a zone.
  --by-duration DURATION          Move to a time so long ago: PT1H30M.
  --shift-by N                    Move so many records forward, or back if negative.
  --from-file FILE                Move to the offsets of a file that --export wrote.
  --dry-run                       Only print the new offsets. This is the default.
  --execute                       Commit the new offsets.
  --export                        Print the new offsets as CSV.
  --timeout MS                    Time limit for each request with its retries.
  --new-consumer                  Ignored.";

async fn main(call: &mut ScriptCall) -> ScriptOutcome {
    call.properties.set_from(&call.flags, &[("timeout", "default.api.timeout.ms")])?;
    call.properties.set_default("default.api.timeout.ms", "30000");
    let flags = &call.flags;
    let action = flags.one_of(&[
        "list",
        "describe",
        "delete",
        "reset-offsets",
        "delete-offsets",
        "validate-regex",
    ])?;
    if let Some(pattern) = flags.text("validate-regex")? {
        let verdict = if NamePattern::compile(pattern).is_ok() { "valid" } else { "invalid" };
        say!(call, "The regular expression `{pattern}` is {verdict}.");
        return Ok(());
    }
    if action != "list" {
        flags.one_of(&["group", "all-groups"])?;
    }
    flags.excludes("topic", &["list", "describe", "delete"])?;
    flags.excludes("members", &["offsets", "state"])?;
    flags.excludes("offsets", &["state"])?;
    flags.excludes("dry-run", &["execute", "delete", "delete-offsets"])?;
    flags.only_with(&["delete-offsets"], "topic")?;
    match act(call, action).await {
        // Exit with 0, as Kafka's script does. Shell scripts with `set -e` rely on that when they delete a group that may not
        // exist. But nothing may go on after a reset that has failed (ADR 20).
        Err(error) if error.is_failure() => {
            say!(call, "\nError: Executing consumer group command failed due to {error}");
            if call.flags.has("reset-offsets") {
                call.fail_at_end();
            }
            Ok(())
        }
        other => other,
    }
}

async fn act(call: &ScriptCall, action: &str) -> ScriptOutcome {
    let admin = call.connect().await?;
    let mut groups: BTreeSet<Str> =
        call.flags.all("group").into_iter().map(Str::copy_from).collect_set();
    if call.flags.has("all-groups") {
        groups.extend(
            crate::scripts::groups::listed(&admin, true).await?.into_iter().map(|one| one.group),
        );
    }
    match action {
        "list" => list(call, &admin).await?,
        "delete" => delete(call, &admin, &groups).await,
        "delete-offsets" => {
            let group = Str::from(call.flags.needed::<String>("group")?);
            let partitions = named_partitions(&call.flags, &admin, "topic").await?;
            delete_offsets(call, &admin, &group, partitions).await?
        }
        "reset-offsets" => reset::run(call, &admin, &groups).await?,
        _ => describe::run(call, &admin, &groups).await?,
    }
    Ok(())
}

async fn list(call: &ScriptCall, admin: &OsAdmin) -> ScriptOutcome {
    const STATES: [&str; 7] = [
        "PreparingRebalance",
        "CompletingRebalance",
        "Stable",
        "Dead",
        "Empty",
        "Assigning",
        "Reconciling",
    ];
    let flags = &call.flags;
    let states = flags.choices("state", &STATES)?;
    let kinds = flags.choices("type", &["Classic", "Consumer"])?;
    let mut groups = crate::scripts::groups::listed(admin, true).await?;
    groups.retain(|one| states.is_empty() || states.contains(&&*one.state));
    groups.retain(|one| kinds.is_empty() || kinds.contains(&&*one.kind));
    if !flags.any(&["state", "type"]) {
        groups.iter().for_each(|one| call.line(&escape_control(&one.group)));
        return Ok(());
    }
    let rows: Vec<_> = groups.iter().map(|one| row![one.group, one.kind, one.state]).collect();
    let columns = [
        ("GROUP", Fixed(longest(&rows, 0).max(15) + 10)),
        ("TYPE", Fixed(20).only_if(flags.has("type"))),
        ("STATE", Fixed(20).only_if(flags.has("state"))),
    ];
    call.line(&table(&columns, &rows));
    Ok(())
}

async fn delete(call: &ScriptCall, admin: &OsAdmin, groups: &BTreeSet<Str>) {
    let mut deleted = Vec::new();
    let mut failures = Vec::new();
    for group in groups {
        let name = format!("'{}'", escape_control(group));
        match admin.delete_group(group).await {
            Ok(()) => deleted.push(name),
            Err(error) => failures.push(format!(
                "* Group {name} could not be deleted due to: {}",
                java::exception(&error)
            )),
        }
    }
    let deleted = deleted.join(", ");
    if failures.is_empty() {
        return say!(call, "Deletion of requested consumer groups ({deleted}) was successful.");
    }
    say!(call, "\nError: Deletion of some consumer groups failed:\n{}", failures.join("\n"));
    if !deleted.is_empty() {
        say!(call, "\nThese consumer groups were deleted successfully: {deleted}");
    }
}

pub(super) async fn delete_offsets(
    call: &ScriptCall,
    admin: &OsAdmin,
    group: &Str,
    partitions: Vec<TopicPartition>,
) -> ScriptOutcome {
    let coordinator =
        Target::Broker(admin.client().coordinator(CoordinatorKind::Group, group).await?);
    let mut verdict = format!("Request succeeded for deleting offsets from group {group}.");
    let mut rows = Vec::new();
    for TopicPartition { topic, partition } in partitions {
        let partitions = vec![OffsetDeleteRequestPartition { partition_index: partition }];
        let topics = vec![OffsetDeleteRequestTopic { name: topic.clone(), partitions }];
        let request = OffsetDeleteRequest { group_id: group.clone(), topics };
        let answered =
            requests::ask(admin, coordinator, &request, |answer| vec![(answer.error_code, None)])
                .await;
        let deleted = answered.inspect_err(|error| verdict = format!("\nError: {}", error.message())).and_then(|answer| {
            let code = answer.topics.iter().flat_map(|topic| &topic.partitions).next().map_or(-1, |one| one.error_code);
            if code != 0 {
                verdict = "\nError: Encountered some partition-level error, see the follow-up details.".to_owned();
            }
            Ok(Error::check(code, || "delete the offset".to_owned(), None)?)
        });
        rows.push(row![
            topic,
            partition,
            or(deleted.err().map(|error| format!("Error: {error}")), "Successful")
        ]);
    }
    let columns = [("TOPIC", AtLeast(15)), ("PARTITION", Fixed(10)), ("STATUS", Fixed(15))];
    say!(call, "{verdict}\n\n{}", table(&columns, &rows));
    Ok(())
}

/// The partitions of all flags with this name, in order.
pub(super) async fn named_partitions(
    flags: &ScriptFlags,
    admin: &OsAdmin,
    flag: &str,
) -> ScriptOutcome<Vec<TopicPartition>> {
    let mut found = BTreeSet::new();
    for text in flags.all(flag) {
        let Some((topic, indexes)) = text.split_once(':') else {
            found.extend(requests::partitions(admin, &[Str::copy_from(text)]).await?);
            continue;
        };
        for index in indexes.split(',') {
            found.insert(TopicPartition::new(topic.to_owned(), parsed(flag, index)?));
        }
    }
    Ok(Vec::from_iter(found))
}
