//! `kafka-log-dirs`.

use ottla_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use ottla_trees::CollectTree;

use crate::scripts::call::{ScriptCall, say};
use crate::scripts::error::{ScriptOutcome, fail};
use crate::scripts::flags::FlagSyntax;
use crate::scripts::layout::{joined, quoted};
use crate::scripts::requests;
use crate::scripts::script::{CONFIG, ClientScript, SERVER};

pub(crate) const SCRIPT: ClientScript = ClientScript {
    name: "kafka-log-dirs",
    about: "prints the sizes of replicas, as JSON on the last line.",
    help: &[SERVER, CONFIG, HELP],
    syntax: FlagSyntax::Jopt,
    main: |call| Box::pin(main(call)),
};

const HELP: &str = "
  --describe                      Print the data directories.
  --broker-list IDS               Only these brokers, separated by commas.
  --topic-list NAMES              Only these topics, separated by commas.";

async fn main(call: &ScriptCall) -> ScriptOutcome {
    call.flags.one_of(&["describe"])?;
    let mut ids = call.flags.list("broker-list")?.collect_set();
    let topics = call.flags.list("topic-list")?;
    let admin = call.connect().await?;
    let running = &admin.client().cluster().brokers;
    if let Some(id) = ids.iter().find(|id| !running.contains_key(id)) {
        return fail(format!(
            "broker {id} is not running; the cluster has {}",
            joined(running.keys(), ",")
        ));
    }
    if ids.is_empty() {
        ids.extend(running.keys());
    }
    call.line("Querying brokers for log directories information");
    let mut brokers = Vec::new();
    for id in &ids {
        let directories = joined(
            requests::log_dirs(&admin, *id).await?.iter().map(|one| json(one, &topics)),
            ",",
        );
        brokers.push(format!(r#"{{"broker":{id},"logDirs":[{directories}]}}"#));
    }
    say!(call, "Received log directory information from brokers {}", joined(ids, ","));
    say!(call, r#"{{"brokers":[{}],"version":1}}"#, brokers.join(","));
    Ok(())
}

fn json(directory: &DescribeLogDirsResult, topics: &[String]) -> String {
    let mut replicas = requests::replicas_in(directory);
    replicas.retain(|one, _| topics.is_empty() || topics.iter().any(|topic| one.topic == *topic));
    let replicas = replicas.iter().map(|(partition, one)| {
        let name = quoted(&partition.to_string());
        let size = one.partition_size;
        let lag = one.offset_lag;
        format!(
            r#"{{"partition":{name},"size":{size},"offsetLag":{lag},"isFuture":{}}}"#,
            one.is_future_key
        )
    });
    let error = if directory.error_code == 0 {
        "null"
    } else {
        "\"org.apache.kafka.common.errors.KafkaStorageException\""
    };
    format!(
        r#"{{"partitions":[{}],"error":{error},"logDir":{}}}"#,
        joined(replicas, ","),
        quoted(&directory.log_dir)
    )
}
