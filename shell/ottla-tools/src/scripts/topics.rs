//! `kafka-topics`.

use std::collections::BTreeSet;

use ottla_client::cluster::Topic;
use ottla_client::{NewTopic, Target};
use ottla_protocol::messages::CreatePartitionsRequest;
use ottla_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use ottla_protocol::{ErrorCode, Str, Uuid};

use crate::scripts::call::{OsAdmin, ScriptCall, note, say};
use crate::scripts::error::{ScriptOutcome, fail};
use crate::scripts::flags::{FlagSyntax, ScriptFlags, parsed};
use crate::scripts::layout::joined;
use crate::scripts::requests::{self, TIMEOUT_MS, TopicPattern};
use crate::scripts::script::{CONFIG, ClientScript, SERVER, ZOOKEEPER};

mod describe;

pub(crate) const SCRIPT: ClientScript = ClientScript {
    name: "kafka-topics",
    about: "creates, lists, describes, extends and deletes topics.",
    help: &[SERVER, CONFIG, ZOOKEEPER, HELP],
    syntax: FlagSyntax::Jopt,
    main: |call| Box::pin(main(call)),
};

const HELP: &str = "
  --create                        Create a topic.
  --list                          Print the names of topics.
  --describe                      Print topics with their partitions.
  --alter                         Add partitions.
  --delete                        Delete topics with their records.
  --topic NAME                    The topic. Except with --create, a regular expression.
  --topic-id ID                   The topic to describe.
  --partitions N                  Number of partitions.
  --replication-factor N          Number of replicas of each partition.
  --replica-assignment LIST       Brokers of each partition: 1:2,2:3.
  --config KEY=VALUE              A setting of the new topic; may be repeated.
  --delete-config KEY             Ignored, as in Kafka 4: use kafka-configs.
  --if-exists                     A missing topic is no error.
  --if-not-exists                 An existing topic is no error.
  --exclude-internal              Leave out Kafka's own topics.
  --topics-with-overrides         Describe only topics with settings, without their partitions.
  --under-replicated-partitions   Describe only partitions with a replica that is out of sync.
  --under-min-isr-partitions      Describe only partitions below min.insync.replicas.
  --at-min-isr-partitions         Describe only partitions at min.insync.replicas.
  --unavailable-partitions        Describe only partitions without a leader.
  --partition-size-limit-per-response N  Most partitions in one answer of a broker.";

async fn main(call: &ScriptCall) -> ScriptOutcome {
    let flags = &call.flags;
    let action = flags.one_of(&["list", "describe", "create", "alter", "delete"])?;
    flags.only_with(&["create", "alter", "delete"], "topic")?;
    flags.only_with(&["alter"], "partitions")?;
    flags.only_with(&["config", "replication-factor", "if-not-exists"], "create")?;
    flags.only_with(&describe::FILTERS, "describe")?;
    flags.only_with(&["topics-with-overrides", "topic-id"], "describe")?;
    flags.excludes("topics-with-overrides", &describe::FILTERS)?;
    flags.excludes("if-exists", &["create", "list"])?;
    flags.excludes("exclude-internal", &["create", "alter", "delete"])?;
    match action {
        "create" => flags.excludes("replica-assignment", &["partitions", "replication-factor"])?,
        "alter" => {}
        _ => flags.excludes(action, &["partitions", "replica-assignment"])?,
    }
    if flags.has("delete-config") {
        note("warning: --delete-config has no effect; use kafka-configs --alter --delete-config.");
    }
    act(call, action).await.inspect_err(|error| {
        if error.is_failure() {
            say!(call, "Error while executing topic command : {}", error.message());
        }
    })
}

async fn act(call: &ScriptCall, action: &str) -> ScriptOutcome {
    if action == "create" {
        return create(call).await;
    }
    let admin = call.connect().await?;
    let topics = chosen(&call.flags, &admin).await?;
    match action {
        "list" => call.line(&joined(topics.iter().map(|topic| &topic.name), "\n")),
        _ if topics.is_empty() => {}
        "describe" => describe::print(call, &admin, &topics).await?,
        "alter" => extend(&call.flags, &admin, &topics).await?,
        _ => {
            for topic in &topics {
                admin.delete_topic(&topic.name).await?;
            }
        }
    }
    Ok(())
}

async fn chosen(flags: &ScriptFlags, admin: &OsAdmin) -> ScriptOutcome<Vec<Topic>> {
    let name = flags.text("topic")?;
    let id = flags.get::<Uuid>("topic-id")?.filter(|id| !id.is_zero());
    let pattern = TopicPattern::of_list(name.unwrap_or(".*"))?;
    let cluster = admin.list_topics().await?;
    let topics = cluster
        .topics
        .values()
        .filter(|topic| !(topic.is_internal && flags.has("exclude-internal")));
    let names = pattern.select(topics.clone().map(|topic| &topic.name))?;
    let topics =
        topics.filter(|topic| id.map_or_else(|| names.contains(&topic.name), |id| topic.id == id));
    let topics: Vec<Topic> = topics.cloned().collect();
    let is_missing = topics.is_empty() && !flags.any(&["list", "if-exists"]);
    match (id, name) {
        (Some(id), _) if is_missing => fail(format!("TopicId '{id}' does not exist as expected")),
        (_, Some(name)) if is_missing => fail(format!("Topic '{name}' does not exist as expected")),
        _ => Ok(topics),
    }
}

async fn create(call: &ScriptCall) -> ScriptOutcome {
    let flags = &call.flags;
    let mut topic = NewTopic::new(flags.needed::<String>("topic")?);
    topic.partitions = flags.get("partitions")?;
    topic.replication_factor = flags.get("replication-factor")?;
    topic.assignments = assignments(flags)?;
    for pair in flags.all("config") {
        let Some((key, value)) = pair.split_once('=') else {
            return fail(
                "requirement failed: Invalid topic config: all configs to be added must be in the format \"key=val\".",
            );
        };
        topic.configs.retain(|(earlier, _)| earlier != key.trim());
        topic.configs.push((Str::copy_from(key.trim()), Str::copy_from(value.trim())));
    }
    if topic.name.contains(['.', '_']) {
        call.line(
            "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could \
             collide. To avoid issues it is best to use either, but not both.",
        );
    }
    if topic.replication_factor.is_some_and(|factor| factor < 1) {
        return fail("The replication factor must be between 1 and 32767 inclusive");
    }
    if topic.partitions.is_some_and(|count| count < 1) {
        return fail("The partitions must be greater than 0");
    }
    match call.connect().await?.create_topic(&topic, false).await {
        Ok(_) => say!(call, "Created topic {}.", topic.name),
        Err(error)
            if error.code() == Some(ErrorCode::TopicAlreadyExists)
                && flags.has("if-not-exists") => {}
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

fn assignments(flags: &ScriptFlags) -> ScriptOutcome<Vec<Vec<i32>>> {
    let replicas = |text: &String| {
        let ids = text.split(':').map(|id| parsed("replica-assignment", id.trim()));
        let ids: Vec<i32> = ids.collect::<ScriptOutcome<_>>()?;
        let mut seen = BTreeSet::new();
        match ids.iter().find(|id| !seen.insert(**id)) {
            Some(id) => {
                fail(format!("Partition replica lists may not contain duplicate entries: {id}"))
            }
            None => Ok(ids),
        }
    };
    flags.list::<String>("replica-assignment")?.iter().map(replicas).collect()
}

async fn extend(flags: &ScriptFlags, admin: &OsAdmin, topics: &[Topic]) -> ScriptOutcome {
    let count = flags.needed("partitions")?;
    let assignments = assignments(flags)?;
    let topics = topics.iter().map(|topic| {
        // `--replica-assignment` also lists the existing partitions, so skip those.
        let added = assignments.iter().skip(topic.partitions.len()).cloned();
        let added =
            added.map(|broker_ids| CreatePartitionsAssignment { broker_ids, ..Default::default() });
        let assignments = (!assignments.is_empty()).then(|| added.collect());
        CreatePartitionsTopic { name: topic.name.clone(), count, assignments, ..Default::default() }
    });
    let request = CreatePartitionsRequest {
        topics: topics.collect(),
        timeout_ms: TIMEOUT_MS,
        ..Default::default()
    };
    let answered = requests::ask(admin, Target::Controller, &request, |answer| {
        answer.results.iter().map(|one| (one.error_code, one.error_message.as_deref())).collect()
    });
    answered.await.map(|_| ())
}
