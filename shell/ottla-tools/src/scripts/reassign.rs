//! `kafka-reassign-partitions`.

use ottla_client::admin::Fates;
use ottla_trees::CollectTree;

use crate::scripts::call::{OsAdmin, ScriptCall, say};
use crate::scripts::error::{ScriptError, ScriptOutcome};
use crate::scripts::flags::FlagSyntax;
use crate::scripts::java;
use crate::scripts::layout::joined;
use crate::scripts::script::{CONFIG, CONTROLLER, ClientScript, SERVER, ZOOKEEPER};

mod plan;
mod directories;
mod generate;
mod throttles;

use directories::ReplicaDirectories;
use plan::ReplicaPlan;

pub(crate) const SCRIPT: ClientScript = ClientScript {
    name: "kafka-reassign-partitions",
    about: "moves replicas between brokers and between data directories.",
    help: &[SERVER, CONTROLLER, CONFIG, ZOOKEEPER, HELP],
    syntax: FlagSyntax::Jopt,
    main: |call| Box::pin(main(call)),
};

const HELP: &str = r#"
  --generate                      Propose a plan.
  --topics-to-move-json-file FILE  For these topics: {"topics":[{"topic":"t"}]}
  --broker-list IDS               On these brokers, separated by commas.
  --disable-rack-aware            Without regard to racks.
  --execute                       Start a plan.
  --verify                        Print the state of a plan, and remove the throttles once it is complete.
  --cancel                        Stop a plan.
  --list                          Print the reassignments in progress.
  --reassignment-json-file FILE   The plan: {"partitions":[{"topic":"t","partition":0,"replicas":[1,2]}]}
  --additional                    Start although other reassignments are in progress.
  --disallow-replication-factor-change  Reject a plan that changes the number of replicas.
  --throttle BYTES                Most bytes a second between brokers.
  --replica-alter-log-dirs-throttle BYTES  Most bytes a second between data directories.
  --preserve-throttles            Leave the throttles in place.
  --timeout MS                    Longest wait for a new replica that is to move to a directory."#;

async fn main(call: &ScriptCall) -> ScriptOutcome {
    act(call).await.inspect_err(|error| {
        if error.is_failure() {
            say!(call, "Error: {error}\n");
        }
    })
}

async fn act(call: &ScriptCall) -> ScriptOutcome {
    let flags = &call.flags;
    let action = flags.one_of(&["generate", "execute", "verify", "cancel", "list"])?;
    flags.only_with(
        &["topics-to-move-json-file", "broker-list", "disable-rack-aware"],
        "generate",
    )?;
    flags.only_with(
        &[
            "additional",
            "throttle",
            "replica-alter-log-dirs-throttle",
            "disallow-replication-factor-change",
        ],
        "execute",
    )?;
    flags.excludes("bootstrap-controller", &["generate", "execute", "verify"])?;
    let plan = || plan::read(&flags.needed::<String>("reassignment-json-file")?);
    let admin = call.connect().await?;
    match action {
        "generate" => generate::run(call, &admin).await,
        "execute" => execute(call, &admin, &plan()?).await,
        "verify" => verify(call, &admin, &plan()?).await,
        "cancel" => cancel(call, &admin, &plan()?).await,
        _ => list(call, &admin).await,
    }
}

async fn list(call: &ScriptCall, admin: &OsAdmin) -> ScriptOutcome {
    let active = admin.list_reassignments().await?;
    call.line(if active.is_empty() {
        "No partition reassignments found."
    } else {
        "Current partition reassignments:"
    });
    for (partition, one) in active {
        let lists =
            [("replicas", one.replicas), ("adding", one.adding), ("removing", one.removing)];
        let lists = lists.iter().filter(|(_, ids)| !ids.is_empty());
        say!(
            call,
            "{partition}: {}",
            joined(lists.map(|(title, ids)| format!("{title}: {}.", joined(ids, ","))), " ")
        );
    }
    Ok(())
}

async fn execute(call: &ScriptCall, admin: &OsAdmin, plan: &ReplicaPlan) -> ScriptOutcome {
    let active = admin.list_reassignments().await?;
    if !active.is_empty() && !call.flags.has("additional") {
        call.line("Cannot execute because there is an existing partition assignment.  Use --additional to override this and \
             create a new partition assignment in addition to the existing one. The --additional flag can also be used \
             to change the throttle by resubmitting the current reassignment.");
        return Err(ScriptError::Exit(1));
    }
    plan::check_brokers(admin, plan.values().flat_map(|one| &one.brokers))?;
    let current = directories::current(admin, plan.keys()).await?;
    say!(call, "Current partition replica assignment\n\n{}\n", plan::json(&current));
    call.line("Save this to use as the --reassignment-json-file option during rollback");
    throttles::set(call, admin, &active, &current, plan).await?;
    let wanted = plan.iter().map(|(partition, one)| (partition.clone(), one.brokers.clone()));
    let outcomes = if call.flags.has("disallow-replication-factor-change") {
        admin.move_replicas(&wanted.collect_map()).await?
    } else {
        admin
            .alter_reassignments(
                &wanted.map(|(partition, ids)| (partition, Some(ids))).collect_map(),
            )
            .await?
    };
    report(call, "Error reassigning partition(s):", &outcomes)?;
    say!(
        call,
        "Successfully started partition reassignment{} for {}",
        plural(plan.len()),
        joined(plan.keys(), ",")
    );
    for (partition, broker, directory) in plan::directory_moves(plan) {
        directories::start_move(call, admin, partition, broker, directory).await?;
    }
    Ok(())
}

async fn verify(call: &ScriptCall, admin: &OsAdmin, plan: &ReplicaPlan) -> ScriptOutcome {
    let active = admin.list_reassignments().await?;
    let cluster = admin.list_topics().await?;
    call.line("Status of partition reassignment:");
    for (partition, wanted) in plan {
        let found =
            cluster.topic(&partition.topic).and_then(|topic| topic.partition(partition.partition));
        let now = joined(found.iter().flat_map(|one| &one.replicas), ",");
        let wanted = joined(&wanted.brokers, ",");
        if active.contains_key(partition) {
            say!(call, "Reassignment of partition {partition} is still in progress.");
        } else if now == wanted {
            say!(call, "Reassignment of partition {partition} is completed.");
        } else {
            say!(
                call,
                "There is no active reassignment of partition {partition}, but replica set is {now} rather than {wanted}."
            );
        }
    }
    let moves = plan::directory_moves(plan);
    let found = ReplicaDirectories::read(admin, moves.iter().map(|one| one.1)).await?;
    call.line(&joined(
        moves.iter().map(|(partition, broker, wanted)| found.state(partition, *broker, wanted)),
        "\n",
    ));
    if active.is_empty()
        && moves.iter().all(|(partition, broker, _)| found.future(partition, *broker).is_none())
    {
        throttles::clear(call, admin, plan).await?;
    }
    Ok(())
}

async fn cancel(call: &ScriptCall, admin: &OsAdmin, plan: &ReplicaPlan) -> ScriptOutcome {
    let active = admin.list_reassignments().await?.into_keys();
    let ended = active.filter(|one| plan.contains_key(one)).map(|one| (one, None)).collect_map();
    if ended.is_empty() {
        call.line("None of the specified partition reassignments are active.");
    } else {
        report(
            call,
            "Error cancelling partition reassignments for:",
            &admin.alter_reassignments(&ended).await?,
        )?;
        say!(
            call,
            "Successfully cancelled partition reassignment{} for: {}",
            plural(ended.len()),
            joined(ended.keys(), ",")
        );
    }
    let mut moves = plan::directory_moves(plan);
    let found = ReplicaDirectories::read(admin, moves.iter().map(|one| one.1)).await?;
    moves.retain(|(partition, broker, _)| found.future(partition, *broker).is_some());
    if moves.is_empty() {
        // Kafka's script prints no line end here.
        call.write(b"None of the specified partition moves are active.");
    }
    for (partition, broker, _) in moves {
        if let Some(directory) = found.present(partition, broker) {
            directories::start_move(call, admin, partition, broker, directory).await?;
        }
    }
    throttles::clear(call, admin, plan).await
}

/// Prints the errors, and fails if there is one.
fn report(call: &ScriptCall, title: &str, outcomes: &Fates) -> ScriptOutcome {
    let errors = outcomes.iter().filter_map(|(partition, outcome)| {
        Some(format!("\n{partition}: {}", java::message(outcome.as_ref().err()?)))
    });
    let errors = joined(errors, "");
    if errors.is_empty() {
        return Ok(());
    }
    say!(call, "{title}{errors}");
    Err(ScriptError::Exit(1))
}

fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}
