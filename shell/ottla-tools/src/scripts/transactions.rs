//! `kafka-transactions` (KIP-664).

use std::time::Duration;

use ottla_client::admin::{HangingTransaction, TransactionFilter};
use ottla_client::{Target, TopicPartition};
use ottla_env::Env;
use ottla_protocol::Str;
use ottla_protocol::messages::DescribeProducersRequest;
use ottla_protocol::messages::describe_producers_request::TopicRequest;

use crate::scripts::call::{OsAdmin, ScriptCall};
use crate::scripts::error::{ScriptOutcome, usage};
use crate::scripts::flags::{FlagSyntax, ScriptFlags};
use crate::scripts::layout::{joined, or, row, tabbed};
use crate::scripts::requests;
use crate::scripts::script::{CONFIG, ClientScript, SERVER};

pub(crate) const SCRIPT: ClientScript = ClientScript {
    name: "kafka-transactions",
    about: "lists, describes and aborts transactions.",
    help: &[SERVER, CONFIG, HELP],
    syntax: FlagSyntax::Argparse { words: 0, help_code: 1 },
    main: |call| Box::pin(main(call)),
};

const HELP: &str = "
  --version, -v                   The same as above.
list: Print the transactional ids.
  --duration-filter MS            Only transactions that have run longer.
  --transactional-id-pattern REGEX  Only ids that match.
describe: Print the state of a transactional id.
  --transactional-id ID
describe-producers: Print the producers that a partition remembers.
  --topic NAME
  --partition N
  --broker-id ID                  Ask this replica, and not the leader.
find-hanging: Print open transactions that no coordinator knows.
  --broker-id ID                  Search the partitions of this broker.
  --topic NAME                    Search this topic.
  --partition N                   Search only this partition of it.
  --max-transaction-timeout MINUTES  Leave out producers that wrote more recently. The default is 15.
abort: Abort a hanging transaction in one partition.
  --topic NAME
  --partition N
  --start-offset OFFSET           The first offset of the transaction.
  --producer-id ID                With --producer-epoch, in place of the offset.
  --producer-epoch N
  --coordinator-epoch N           Ignored: the partition's leader tells it.
forceTerminateTransaction: Fence the producer of a transactional id, and abort its transaction.
  --transactionalId, --transactional-id ID";

async fn main(call: &ScriptCall) -> ScriptOutcome {
    let flags = &call.flags;
    let admin = call.connect().await?;
    let text = match flags.verb {
        "list" => list(flags, &admin).await?,
        "describe" => describe(call, &admin).await?,
        "describe-producers" => producers(call, &admin).await?,
        "find-hanging" => hanging(call, &admin).await?,
        "abort" => return abort(flags, &admin).await,
        _ => {
            return Ok(admin
                .abort_transaction(&flags.needed::<String>("transactionalId")?.into())
                .await?);
        }
    };
    call.line(&text);
    Ok(())
}

async fn list(flags: &ScriptFlags, admin: &OsAdmin) -> ScriptOutcome<String> {
    let mut filter = TransactionFilter::default();
    filter.any_state = true;
    filter.longer_than = flags
        .get::<i64>("duration-filter")?
        .and_then(|ms| ms.try_into().ok())
        .map(Duration::from_millis);
    filter.pattern = flags.text("transactional-id-pattern")?.map(Str::copy_from);
    let found = admin.list_transactions_by(&filter).await?;
    let rows = found
        .iter()
        .map(|one| row![one.transactional_id, one.coordinator, one.producer_id, one.state]);
    Ok(tabbed("TransactionalId Coordinator ProducerId TransactionState", &Vec::from_iter(rows)))
}

async fn describe(call: &ScriptCall, admin: &OsAdmin) -> ScriptOutcome<String> {
    let one = admin
        .describe_transaction(&call.flags.needed::<String>("transactional-id")?.into())
        .await?;
    let start = Some(one.start_ms).filter(|ms| *ms >= 0);
    let cells = row![
        one.coordinator,
        one.transactional_id,
        one.producer_id,
        one.producer_epoch,
        one.state,
        one.timeout_ms,
        or(start, "None"),
        or(start.map(|ms| call.env.wall_ms() - ms), "None"),
        joined(&one.partitions, ","),
    ];
    let titles = "CoordinatorId TransactionalId ProducerId ProducerEpoch TransactionState TransactionTimeoutMs \
                  CurrentTransactionStartTimeMs TransactionDurationMs TopicPartitions";
    Ok(tabbed(titles, &[cells]))
}

async fn producers(call: &ScriptCall, admin: &OsAdmin) -> ScriptOutcome<String> {
    let flags = &call.flags;
    let partition = flags.partition()?;
    let broker =
        flags.get("broker-id")?.unwrap_or(requests::existing(admin, &partition).await?.leader);
    let topic = TopicRequest {
        name: partition.topic,
        partition_indexes: vec![partition.partition],
        ..Default::default()
    };
    let request = DescribeProducersRequest { topics: vec![topic], ..Default::default() };
    let replica = call.node(admin, broker).await?;
    let answered = requests::ask(&replica, Target::Any, &request, |answer| {
        answer
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .map(|one| (one.error_code, None))
            .collect()
    });
    let partitions = answered.await?.topics.into_iter().flat_map(|topic| topic.partitions);
    let rows = partitions.flat_map(|one| one.active_producers).map(|one| {
        let start = or(Some(one.current_txn_start_offset).filter(|offset| *offset >= 0), "None");
        row![
            one.producer_id,
            one.producer_epoch,
            one.coordinator_epoch,
            one.last_sequence,
            one.last_timestamp,
            start
        ]
    });
    let titles = "ProducerId ProducerEpoch LatestCoordinatorEpoch LastSequence LastTimestamp CurrentTransactionStartOffset";
    Ok(tabbed(titles, &Vec::from_iter(rows)))
}

async fn hanging(call: &ScriptCall, admin: &OsAdmin) -> ScriptOutcome<String> {
    let flags = &call.flags;
    flags.only_with(&["partition"], "topic")?;
    let broker = flags.get::<i32>("broker-id")?;
    let index = flags.get::<i32>("partition")?;
    let topics = match flags.text("topic")? {
        Some(name) => vec![admin.describe_topic(&Str::copy_from(name)).await?],
        None if broker.is_some() => admin.list_topics().await?.topics.values().cloned().collect(),
        None => return usage("find-hanging needs --topic or --broker-id"),
    };
    let partitions = topics.iter().flat_map(|topic| {
        let chosen =
            topic.partitions.iter().filter(|one| index.is_none_or(|index| one.index == index));
        let chosen = chosen.filter(|one| broker.is_none_or(|id| one.replicas.contains(&id)));
        chosen.map(|one| TopicPartition::new(&topic.name, one.index))
    });
    let idle = Duration::from_secs(60) * flags.get::<u32>("max-transaction-timeout")?.unwrap_or(15);
    let found = admin.hanging_transactions(&Vec::from_iter(partitions), idle).await?;
    let rows = found.iter().map(|HangingTransaction { partition, producer }| {
        row![
            partition.topic,
            partition.partition,
            producer.producer_id,
            producer.producer_epoch,
            producer.coordinator_epoch,
            or(producer.transaction_start, "-1"),
            producer.last_timestamp,
            call.env.wall_ms().saturating_sub(producer.last_timestamp) / 60_000,
        ]
    });
    let titles = "Topic Partition ProducerId ProducerEpoch CoordinatorEpoch StartOffset LastTimestamp Duration(min)";
    Ok(tabbed(titles, &Vec::from_iter(rows)))
}

async fn abort(flags: &ScriptFlags, admin: &OsAdmin) -> ScriptOutcome {
    let partition = flags.partition()?;
    requests::existing(admin, &partition).await?;
    let mut start = flags.get("start-offset")?;
    if flags.one_of(&["start-offset", "producer-id"])? == "producer-id" {
        let named = (flags.needed("producer-id")?, flags.needed("producer-epoch")?);
        let producers = admin.describe_producers(&partition).await?;
        start = producers
            .iter()
            .find(|one| (one.producer_id, one.producer_epoch) == named)
            .and_then(|one| one.transaction_start);
    }
    let start =
        start.ok_or_else(|| format!("this producer has no open transaction in {partition}"))?;
    Ok(admin.abort_hanging(&partition, start).await?)
}
