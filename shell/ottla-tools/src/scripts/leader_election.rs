//! `kafka-leader-election`.

use std::collections::BTreeMap;

use ottla_client::admin::Fates;
use ottla_client::{Error, Target, TopicPartition};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::ElectLeadersRequest;
use ottla_protocol::messages::elect_leaders_request::TopicPartitions;

use crate::scripts::call::{OsAdmin, ScriptCall, say};
use crate::scripts::error::{ScriptOutcome, fail, usage};
use crate::scripts::files;
use crate::scripts::flags::FlagSyntax;
use crate::scripts::java;
use crate::scripts::layout::joined;
use crate::scripts::requests::{self, TIMEOUT_MS};
use crate::scripts::script::{ClientScript, SERVER};

pub(crate) const SCRIPT: ClientScript = ClientScript {
    name: "kafka-leader-election",
    about: "elects leaders of partitions.",
    help: &[SERVER, HELP],
    syntax: FlagSyntax::Jopt,
    main: |call| Box::pin(main(call)),
};

const HELP: &str = r#"
  --command-config, --admin.config FILE  Settings of the client, such as TLS and login.
  --election-type TYPE            preferred, or unclean, which may lose records.
  --topic NAME                    With --partition, one partition.
  --partition N
  --all-topic-partitions          All partitions.
  --path-to-json-file FILE        {"partitions":[{"topic":"t","partition":0}]}"#;

async fn main(call: &ScriptCall) -> ScriptOutcome {
    let flags = &call.flags;
    let [kind] = flags.choices("election-type", &["PREFERRED", "UNCLEAN"])?[..] else {
        return usage("Missing required option(s): election-type");
    };
    flags.only_with(&["partition"], "topic")?;
    let partitions = match flags.one_of(&["topic", "all-topic-partitions", "path-to-json-file"])? {
        "topic" => Some(vec![flags.partition()?]),
        "all-topic-partitions" => None,
        file => Some(
            files::partitions(&flags.needed::<String>(file)?, "", |_| Some(()))?
                .into_keys()
                .collect(),
        ),
    };
    let mut elected = Vec::new();
    let mut unchanged = Vec::new();
    let mut failed = Vec::new();
    for (partition, outcome) in elect(&call.connect().await?, kind == "UNCLEAN", partitions).await?
    {
        match outcome {
            Ok(()) => elected.push(partition),
            Err(error) if error.code() == Some(ErrorCode::ElectionNotNeeded) => {
                unchanged.push(partition)
            }
            Err(error) => failed.push(format!("{partition}: {}", java::exception(&error))),
        }
    }
    if !elected.is_empty() {
        say!(
            call,
            "Successfully completed leader election ({kind}) for partitions {}",
            joined(elected, ", ")
        );
    }
    if !unchanged.is_empty() {
        say!(call, "Valid replica already elected for partitions {}", joined(unchanged, ", "));
    }
    for failure in &failed {
        say!(call, "Error completing leader election ({kind}) for partition: {failure}");
    }
    if failed.is_empty() {
        Ok(())
    } else {
        fail(format!("{} replica(s) could not be elected", failed.len()))
    }
}

/// Runs the elections. Unlike the method of the admin client, this also reports the partitions that needed no election.
async fn elect(
    admin: &OsAdmin,
    is_unclean: bool,
    partitions: Option<Vec<TopicPartition>>,
) -> ScriptOutcome<Fates> {
    let topic_partitions = partitions.map(|sorted| {
        let topics = sorted.chunk_by(|a, b| a.topic == b.topic).map(|run| TopicPartitions {
            topic: run[0].topic.clone(),
            partitions: run.iter().map(|one| one.partition).collect(),
            ..Default::default()
        });
        topics.collect()
    });
    let request = ElectLeadersRequest {
        election_type: is_unclean.into(),
        topic_partitions,
        timeout_ms: TIMEOUT_MS,
        ..Default::default()
    };
    let answer = requests::ask(admin, Target::Controller, &request, |answer| {
        vec![(answer.error_code, None)]
    })
    .await?;
    let mut outcomes = BTreeMap::new();
    for topic in answer.replica_election_results {
        for one in topic.partition_result {
            let outcome = Error::check(
                one.error_code,
                || "elect a leader".to_owned(),
                one.error_message.as_deref(),
            );
            outcomes.insert(TopicPartition::new(&topic.topic, one.partition_id), outcome);
        }
    }
    Ok(outcomes)
}
