//! `ottla txn`: lists, describes and aborts transactions, and finds those that hang.

use std::time::Duration;

use clap::{Args, Subcommand};
use ottla_client::admin::{
    HangingTransaction, TransactionDescription, TransactionFilter, TransactionListing,
};
use ottla_client::{Admin, TopicPartition};
use ottla_env::os::OsEnv;
use ottla_protocol::Str;
use serde_json::{Value, json};

use super::{ClusterFlags, CommandResult, Failure, Format, table};
use crate::exit::Exit;
use crate::{output, units};

/// `ottla txn ...`
#[derive(Debug, Subcommand)]
pub enum TxnCommand {
    /// List transactional ids and the state of their transactions.
    #[command(alias = "ls")]
    List(ListTransactions),
    /// Show a transactional id, its producer and the partitions of its open transaction.
    Describe(DescribeTransaction),
    /// Abort an open transaction. Its producer is fenced: restart the application.
    Abort(AbortTransaction),
    /// Find transactions that nobody will end. They keep consumers from reading on.
    FindHanging(FindHanging),
}

#[derive(Debug, Args)]
pub struct ListTransactions {
    /// Only transactions that have been open for longer.
    #[arg(long, value_name = "MS", value_parser = units::millis)]
    duration_filter: Option<Duration>,
    /// Only ids that match this regular expression.
    #[arg(long, value_name = "REGEX")]
    transactional_id_pattern: Option<String>,
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
    #[command(flatten)]
    connection: ClusterFlags,
}

#[derive(Debug, Args)]
pub struct DescribeTransaction {
    /// Transactional id to describe.
    id: String,
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
    #[command(flatten)]
    connection: ClusterFlags,
}

#[derive(Debug, Args)]
pub struct AbortTransaction {
    /// Transactional id whose transaction is aborted.
    #[arg(required_unless_present = "topic")]
    id: Option<String>,
    /// Abort a hanging transaction in a partition of this topic. `find-hanging` lists them.
    #[arg(long, requires = "partition", requires = "start_offset", conflicts_with = "id")]
    topic: Option<String>,
    /// Partition with the hanging transaction.
    #[arg(long, requires = "topic")]
    partition: Option<i32>,
    /// First offset of the hanging transaction.
    #[arg(long, value_name = "OFFSET", requires = "topic")]
    start_offset: Option<i64>,
    #[command(flatten)]
    connection: ClusterFlags,
}

#[derive(Debug, Args)]
pub struct FindHanging {
    /// Look only in this topic.
    #[arg(long)]
    topic: Option<String>,
    /// Look only in this partition.
    #[arg(long, requires = "topic")]
    partition: Option<i32>,
    /// The largest transaction.max.timeout.ms of the brokers, in minutes. Younger transactions do not hang.
    #[arg(long, value_name = "MINUTES", default_value = "15", value_parser = units::minutes)]
    max_transaction_timeout: Duration,
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
    #[command(flatten)]
    connection: ClusterFlags,
}

pub fn run(command: TxnCommand) -> Exit {
    match command {
        TxnCommand::List(flags) => flags.connection.administer(list, &flags),
        TxnCommand::Describe(flags) => flags.connection.administer(describe, &flags),
        TxnCommand::Abort(flags) => flags.connection.administer(abort, &flags),
        TxnCommand::FindHanging(flags) => flags.connection.administer(find_hanging, &flags),
    }
}

async fn list(admin: &Admin<OsEnv>, flags: &ListTransactions) -> CommandResult {
    let mut filter = TransactionFilter::default();
    filter.longer_than = flags.duration_filter;
    filter.pattern = flags.transactional_id_pattern.as_ref().map(Str::from);
    let transactions = admin.list_transactions_by(&filter).await?;
    let to_json = |listed: &TransactionListing| {
        json!({
            "transactional_id": &*listed.transactional_id,
            "producer_id": listed.producer_id,
            "state": &*listed.state,
            "coordinator": listed.coordinator,
        })
    };
    match flags.output {
        Format::Text => {
            let mut table =
                table::table(&["TRANSACTIONAL ID", "STATE", "PRODUCER ID", "COORDINATOR"]);
            for listed in &transactions {
                let producer = listed.producer_id.to_string();
                let coordinator = listed.coordinator.to_string();
                table.add_row([&*listed.transactional_id, &*listed.state, &producer, &coordinator]);
            }
            output::print(&table::text(&table));
        }
        Format::Json => {
            let all: Vec<Value> = transactions.iter().map(to_json).collect();
            output::print(&format!("{:#}\n", Value::from(all)));
        }
        Format::Jsonl => {
            transactions.iter().for_each(|one| output::print(&format!("{}\n", to_json(one))));
        }
    }
    Ok(Exit::Done)
}

async fn describe(admin: &Admin<OsEnv>, flags: &DescribeTransaction) -> CommandResult {
    let described = admin.describe_transaction(&Str::from(&flags.id)).await?;
    let partitions: Vec<String> = described
        .partitions
        .iter()
        .map(|partition| format!("{}:{}", partition.topic, partition.partition))
        .collect();
    let TransactionDescription { producer_id, producer_epoch, timeout_ms, start_ms, .. } =
        described;
    let state = &*described.state;
    let coordinator = described.coordinator;
    let json = json!({
        "transactional_id": &flags.id,
        "state": state,
        "producer_id": producer_id,
        "producer_epoch": producer_epoch,
        "timeout_ms": timeout_ms,
        "start_ms": start_ms,
        "coordinator": coordinator,
        "partitions": partitions,
    });
    match flags.output {
        Format::Text => {
            output::print(&format!(
                "transaction  {}\nstate        {state}\nproducer     {producer_id}, epoch \
                 {producer_epoch}\ntimeout      {timeout_ms} ms\ncoordinator  {coordinator}\n",
                output::escape_control(&flags.id)
            ));
            if !partitions.is_empty() {
                output::print(&format!("partitions   {}\n", partitions.join(" ")));
            }
        }
        Format::Json => output::print(&format!("{json:#}\n")),
        Format::Jsonl => output::print(&format!("{json}\n")),
    }
    Ok(Exit::Done)
}

async fn abort(admin: &Admin<OsEnv>, flags: &AbortTransaction) -> CommandResult {
    if let (Some(topic), Some(partition), Some(start)) =
        (&flags.topic, flags.partition, flags.start_offset)
    {
        let partition = TopicPartition::new(topic, partition);
        admin.abort_hanging(&partition, start).await?;
        output::print(&format!("transaction at offset {start} of {partition} aborted\n"));
        return Ok(Exit::Done);
    }
    let id = Str::from(flags.id.as_deref().unwrap_or_default().to_owned());
    // Describe the transaction first, so that an unknown id is an error. The request that aborts it would create that id.
    let described = admin.describe_transaction(&id).await?;
    if &*described.state != "Ongoing" {
        output::print(&format!("{} has no open transaction\n", output::escape_control(&id)));
        return Ok(Exit::Done);
    }
    admin.abort_transaction(&id).await?;
    output::print(&format!("{} aborted\n", output::escape_control(&id)));
    Ok(Exit::Done)
}

async fn find_hanging(admin: &Admin<OsEnv>, flags: &FindHanging) -> CommandResult {
    let topics = flags.topic.as_ref().map(|topic| vec![Str::from(topic)]);
    let cluster = admin.client().metadata(topics.as_deref()).await?;
    if let Some(missing) = topics.iter().flatten().find(|name| cluster.topic(name).is_none()) {
        return Err(Failure::NotFound(format!("topic {missing} does not exist")));
    }
    let wanted = |name: &Str| topics.as_ref().is_none_or(|topics| topics.contains(name));
    let topics = cluster.topics.values().filter(|topic| wanted(&topic.name));
    let partitions = topics.flat_map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| partition.index);
        partitions.map(|index| TopicPartition::new(&topic.name, index))
    });
    let partitions: Vec<TopicPartition> =
        partitions.filter(|at| flags.partition.is_none_or(|only| only == at.partition)).collect();
    let idle = flags.max_transaction_timeout;
    let found = admin.hanging_transactions(&partitions, idle).await?;
    let to_json = |found: &HangingTransaction| {
        json!({
            "topic": &*found.partition.topic,
            "partition": found.partition.partition,
            "start_offset": found.producer.transaction_start,
            "producer_id": found.producer.producer_id,
            "producer_epoch": found.producer.producer_epoch,
            "coordinator_epoch": found.producer.coordinator_epoch,
            "last_timestamp": found.producer.last_timestamp,
        })
    };
    match flags.output {
        Format::Text if found.is_empty() => output::print("no transaction hangs\n"),
        Format::Text => {
            let header =
                ["TOPIC", "PARTITION", "START OFFSET", "PRODUCER ID", "EPOCH", "LAST WRITE"];
            let mut table = table::table(&header);
            for HangingTransaction { partition, producer } in &found {
                table.add_row([
                    partition.topic.to_string(),
                    partition.partition.to_string(),
                    producer.transaction_start.unwrap_or(-1).to_string(),
                    producer.producer_id.to_string(),
                    producer.producer_epoch.to_string(),
                    producer.last_timestamp.to_string(),
                ]);
            }
            output::print(&table::text(&table));
        }
        Format::Json => {
            let all: Vec<Value> = found.iter().map(to_json).collect();
            output::print(&format!("{:#}\n", Value::from(all)));
        }
        Format::Jsonl => found.iter().for_each(|one| output::print(&format!("{}\n", to_json(one)))),
    }
    Ok(Exit::Done)
}
