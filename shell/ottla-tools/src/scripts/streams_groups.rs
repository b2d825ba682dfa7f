//! `kafka-streams-groups`.

use std::collections::BTreeSet;

use ottla_client::TopicPartition;
use ottla_client::admin::StreamsGroupDescription;
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;

use crate::scripts::call::{OsAdmin, ScriptCall, say};
use crate::scripts::consumer_groups::{self, reset};
use crate::scripts::error::{ScriptError, ScriptOutcome, fail, usage};
use crate::scripts::flags::{FlagSyntax, ScriptFlags};
use crate::scripts::java;
use crate::scripts::layout::ColumnWidth::{AtLeast, Fixed};
use crate::scripts::layout::{escape_control, joined, row, table};
use crate::scripts::script::{CONFIG, ClientScript, SERVER};

mod describe;

pub(crate) const SCRIPT: ClientScript = ClientScript {
    name: "kafka-streams-groups",
    about: "lists, describes and deletes streams groups, and moves their offsets.",
    help: &[SERVER, CONFIG, HELP],
    syntax: FlagSyntax::Jopt,
    main: |call| Box::pin(main(call)),
};

const HELP: &str = "
  --list                          Print the names of groups.
  --describe                      Print the lag of the active tasks.
  --delete                        Delete groups without members.
  --delete-offsets                Delete a group's offsets in some topics.
  --reset-offsets                 Move the offsets of groups without members.
  --group NAME                    A group; may be repeated.
  --all-groups                    All streams groups.
  --input-topic NAME[:0,1]        A topic, or some of its partitions; may be repeated.
  --all-input-topics              All partitions of source topics in which the group has offsets.
  --delete-internal-topic NAME    Delete this topic with the reset; may be repeated.
  --delete-all-internal-topics    Delete the repartition topics and changelogs with the reset, or with the group.
  --offsets                       Describe the offsets. This is the default.
  --members                       Describe the members and their tasks.
  --state [STATES]                Describe the state, or list the groups in these states.
  --topology                      Fails: only a Java plugin of Kafka keeps descriptions of topologies.
  --verbose                       Describe epochs, offsets and target tasks too.
  --to-earliest                   Move to the first record.
  --to-latest                     Move to the end.
  --to-current                    Stay at the committed offsets.
  --to-offset OFFSET              Move to an offset.
  --to-datetime TIME              Move to a time such as 2026-01-31T18:00:00.000, in UTC unless it has a zone.
  --by-duration DURATION          Move to a time so long ago: PT1H30M.
  --shift-by N                    Move so many records forward, or back if negative.
  --from-file FILE                Move to the offsets of a file that --export wrote.
  --dry-run                       Only print the new offsets.
  --execute                       Commit the new offsets.
  --export                        Print the new offsets as CSV.
  --timeout MS                    Time limit for each request with its retries.";

async fn main(call: &mut ScriptCall) -> ScriptOutcome {
    call.properties.set_from(&call.flags, &[("timeout", "default.api.timeout.ms")])?;
    call.properties.set_default("default.api.timeout.ms", "30000");
    let action = checked_action(&call.flags)?;
    match act(call, action).await {
        Err(error) if error.is_failure() => {
            say!(call, "\nError: Executing streams group command failed due to {error}");
            Err(ScriptError::Exit(1))
        }
        other => other,
    }
}

fn checked_action(flags: &ScriptFlags) -> ScriptOutcome<&'static str> {
    let action =
        flags.one_of(&["list", "describe", "delete", "reset-offsets", "delete-offsets"])?;
    if action != "list" {
        flags.one_of(&["group", "all-groups"])?;
    }
    flags.only_with(&["members", "offsets", "topology", "verbose"], "describe")?;
    flags.only_with(&["dry-run", "execute"], "reset-offsets")?;
    flags.only_with(&["delete-internal-topic"], "execute")?;
    flags.only_with(&["delete-offsets"], "group")?;
    flags.excludes("members", &["offsets", "state"])?;
    flags.excludes("offsets", &["state"])?;
    for scope in ["input-topic", "all-input-topics"] {
        flags.excludes(scope, &["list", "describe", "delete"])?;
    }
    if action == "reset-offsets" {
        flags.one_of(&["dry-run", "execute"])?;
    }
    if action == "delete-offsets" || (action == "reset-offsets" && !flags.has("from-file")) {
        flags.one_of(&["input-topic", "all-input-topics"])?;
    }
    if flags.has("delete-all-internal-topics") && !flags.any(&["delete", "execute"]) {
        return usage("Option [delete-all-internal-topics] takes [delete] or [execute].");
    }
    Ok(action)
}

async fn act(call: &ScriptCall, action: &str) -> ScriptOutcome {
    let admin = call.connect().await?;
    let mut groups: BTreeSet<Str> =
        call.flags.all("group").into_iter().map(Str::copy_from).collect_set();
    if call.flags.has("all-groups") {
        groups.extend(listed(&admin).await?.into_iter().map(|(group, _)| group));
    }
    match action {
        "list" => list(call, &admin).await,
        "delete" => delete(call, &admin, &groups).await,
        "delete-offsets" => {
            let group = Str::from(call.flags.needed::<String>("group")?);
            let partitions = scope(call, &admin, &group).await?;
            consumer_groups::delete_offsets(call, &admin, &group, partitions).await
        }
        "reset-offsets" => reset_offsets(call, &admin, &groups).await,
        _ => describe::run(call, &admin, &groups).await,
    }
}

/// The streams groups with their states.
async fn listed(admin: &OsAdmin) -> ScriptOutcome<Vec<(Str, Str)>> {
    let groups = admin.list_groups().await?.into_iter();
    let groups = groups.filter(|one| one.kind.eq_ignore_ascii_case("streams"));
    Ok(groups.map(|one| (one.group, one.state)).collect())
}

async fn list(call: &ScriptCall, admin: &OsAdmin) -> ScriptOutcome {
    const STATES: [&str; 6] = ["Stable", "Dead", "Empty", "Assigning", "Reconciling", "NotReady"];
    let states = call.flags.choices("state", &STATES)?;
    let mut groups = listed(admin).await?;
    groups.retain(|(_, state)| states.is_empty() || states.contains(&state.as_str()));
    if call.flags.has("state") {
        let rows: Vec<_> = groups.iter().map(|(group, state)| row![group, state]).collect();
        call.line(&table(&[("GROUP", AtLeast(15)), ("STATE", Fixed(0))], &rows));
    } else {
        groups.iter().for_each(|(group, _)| call.line(&escape_control(group)));
    }
    Ok(())
}

async fn delete(call: &ScriptCall, admin: &OsAdmin, groups: &BTreeSet<Str>) -> ScriptOutcome {
    let states = listed(admin).await?.collect_map();
    let mut deleted = Vec::new();
    let mut failures = Vec::new();
    let mut topics = Vec::new();
    for group in groups {
        let name = format!("'{}'", escape_control(group));
        let fault = match states.get(group) {
            None => format!(
                "java.lang.IllegalArgumentException: Group {name} does not exist or is not a streams group."
            ),
            Some(state) if state != "Empty" => format!(
                "org.apache.kafka.common.errors.GroupNotEmptyException: Streams group {name} is not EMPTY."
            ),
            Some(_) => {
                let own = topics_to_delete(call, admin, group).await?;
                let Err(error) = admin.delete_group(group).await else {
                    topics.extend((!own.is_empty()).then(|| (name.clone(), own)));
                    deleted.push(name);
                    continue;
                };
                java::exception(&error)
            }
        };
        failures.push(format!("* Group {name} could not be deleted due to: {fault}"));
    }
    let deleted = deleted.join(", ");
    if failures.is_empty() {
        let deleted = if deleted.is_empty() { "''" } else { &deleted };
        say!(call, "Deletion of requested streams groups ({deleted}) was successful.");
    } else {
        say!(call, "\nError: Deletion of some streams groups failed:\n{}", failures.join("\n"));
        if !deleted.is_empty() {
            say!(call, "\nThese streams groups were deleted successfully: {deleted}.");
        }
    }
    if !topics.is_empty() {
        delete_topics(admin, topics.iter().flat_map(|(_, own)| own)).await?;
        let names = joined(topics.iter().map(|(name, _)| name), ", ");
        say!(
            call,
            "Deletion of associated internal topics of the streams groups ({names}) was successful."
        );
    }
    Ok(())
}

async fn reset_offsets(
    call: &ScriptCall,
    admin: &OsAdmin,
    groups: &BTreeSet<Str>,
) -> ScriptOutcome {
    let goal = reset::goal(call)?;
    // Fetch the metadata of all topics once, so that the partition leaders are known when each group's new offsets are looked up.
    admin.list_topics().await?;
    // All groups are planned first, so that a mistake in the flags changes none of them.
    let mut plans = Vec::new();
    for group in groups {
        let state = admin.describe_streams_group(group).await?.state;
        if state != "Empty" {
            let group = escape_control(group);
            say!(
                call,
                "\nError: Assignments can only be reset if the group '{group}' is inactive, but the current state is {state}."
            );
            call.fail_at_end();
            continue;
        }
        let partitions = scope(call, admin, group).await?;
        let offsets = reset::plan_for(call, admin, group, &goal, partitions, None).await?;
        plans.push((group, offsets, topics_to_delete(call, admin, group).await?));
    }
    let mut rows = Vec::new();
    for (group, offsets, topics) in plans {
        if call.flags.has("execute") && !offsets.is_empty() {
            admin.set_group_offsets(group, &offsets).await?;
        }
        delete_topics(admin, topics.iter()).await?;
        rows.extend(
            offsets.iter().map(|(one, offset)| row![group, one.topic, one.partition, offset]),
        );
    }
    let columns = [
        ("GROUP", Fixed(30)),
        ("TOPIC", Fixed(30)),
        ("PARTITION", Fixed(10)),
        ("NEW-OFFSET", Fixed(15)),
    ];
    reset::print_in(call, &columns, &rows);
    Ok(())
}

/// The partitions that the flags select.
async fn scope(
    call: &ScriptCall,
    admin: &OsAdmin,
    group: &Str,
) -> ScriptOutcome<Vec<TopicPartition>> {
    if !call.flags.has("all-input-topics") {
        return consumer_groups::named_partitions(&call.flags, admin, "input-topic").await;
    }
    let described = admin.describe_streams_group(group).await?;
    let sources = source_topics(&described);
    let committed = admin.group_offsets(group).await?.into_keys();
    Ok(committed.filter(|one| sources.contains(&one.topic)).collect())
}

/// The topics that the flags ask to delete. A group's record may name any topic as internal, so the name must also be
/// one that Kafka Streams gives to the topics of this application.
async fn topics_to_delete(
    call: &ScriptCall,
    admin: &OsAdmin,
    group: &Str,
) -> ScriptOutcome<Vec<Str>> {
    if !call.flags.any(&["delete-all-internal-topics", "delete-internal-topic"]) {
        return Ok(Vec::new());
    }
    let described = admin.describe_streams_group(group).await?;
    let parts = described.subtopologies.iter();
    let sources = source_topics(&described);
    let internal =
        parts.flat_map(|part| part.repartition_topics.iter().chain(&part.changelog_topics));
    let mut internal: BTreeSet<&Str> =
        internal.filter(|name| !sources.contains(name)).collect_set();
    if !call.flags.has("delete-all-internal-topics") {
        let named: Vec<Str> =
            call.flags.all("delete-internal-topic").into_iter().map(Str::copy_from).collect();
        return match named.iter().find(|name| !internal.contains(name)) {
            Some(name) => {
                fail(format!("'{name}' is no internal topic of group '{}'", escape_control(group)))
            }
            None => Ok(named),
        };
    }
    internal.retain(|name| {
        let is_own = has_internal_name(name, group);
        if !is_own {
            say!(
                call,
                "\nError: The internal topic '{name}' is not inferred as internal and thus will not be deleted with the group '{}'.",
                escape_control(group)
            );
        }
        is_own
    });
    Ok(internal.into_iter().cloned().collect())
}

fn has_internal_name(topic: &str, group: &str) -> bool {
    const ENDS: [&str; 4] = [
        "-changelog",
        "-repartition",
        "-subscription-registration-topic",
        "-subscription-response-topic",
    ];
    let is_of_join = topic.contains("-KTABLE-FK-JOIN-SUBSCRIPTION-") && topic.ends_with("-topic");
    topic.strip_prefix(group).is_some_and(|rest| rest.starts_with('-'))
        && (is_of_join || ENDS.iter().any(|end| topic.ends_with(end)))
}

fn source_topics(group: &StreamsGroupDescription) -> BTreeSet<&Str> {
    group.subtopologies.iter().flat_map(|part| &part.source_topics).collect_set()
}

/// Topics that are gone already count as deleted.
async fn delete_topics(admin: &OsAdmin, topics: impl Iterator<Item = &Str>) -> ScriptOutcome {
    for topic in topics {
        match admin.delete_topic(topic).await {
            Err(error) if error.code() != Some(ErrorCode::UnknownTopicOrPartition) => {
                return Err(error.into());
            }
            _ => {}
        }
    }
    Ok(())
}
