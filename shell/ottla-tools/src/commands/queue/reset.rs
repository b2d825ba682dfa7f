//! `ottla queue reset`: sets the start offsets of a share group.

use clap::Args;
use ottla_client::admin::queue_setup::QueueSetup;
use ottla_client::{Admin, Isolation, TopicPartition};
use ottla_env::Env;
use ottla_env::os::OsEnv;
use ottla_protocol::{ErrorCode, Str};
use serde_json::json;

use super::super::position::{self, Position};
use super::super::{ClusterFlags, CommandResult, Failure, Format, group, table};
use super::show::number;
use crate::exit::Exit;
use crate::output::{self, escape_control};

#[derive(Debug, Args)]
pub struct ResetFlags {
    /// Share group to reset.
    group: String,
    /// New start: beginning, end, an offset, -N (N before the end), @time.
    #[arg(long, value_name = "PLACE", allow_hyphen_values = true)]
    to: Position,
    /// Reset only this topic, or TOPIC:PARTITION; repeat the flag for more. By default, all partitions of the group.
    #[arg(short, long = "topic", value_name = "TOPIC[:PARTITION]")]
    topics: Vec<String>,
    /// Only show the new offsets.
    #[arg(long)]
    dry_run: bool,
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
    #[command(flatten)]
    pub(super) connection: ClusterFlags,
}

pub(super) async fn run(admin: Admin<OsEnv>, flags: &ResetFlags) -> CommandResult {
    let name = Str::from(&flags.group);
    let members = match admin.describe_share_group(&name).await {
        // If topics are given, the group need not exist: the command then prepares a group that no worker has used yet.
        Err(error)
            if error.code() == Some(ErrorCode::GroupIdNotFound) && !flags.topics.is_empty() =>
        {
            0
        }
        described => described?.members.len(),
    };
    if members > 0 {
        let text = format!(
            "group {} has {members} members: stop its workers first",
            escape_control(&name)
        );
        return Err(Failure::Other(text));
    }
    let before = admin.share_group_offsets(&name).await?;
    let mut topics = flags.topics.clone();
    if topics.is_empty() {
        // Take the whole topics, because the group has no offset yet in a partition that was added since a worker last ran.
        topics.extend(before.keys().map(|one| one.topic.to_string()));
        topics.dedup();
    }
    let partitions = group::named_partitions(&admin, &topics).await?;
    if partitions.is_empty() {
        return Err(Failure::Input(format!(
            "group {} has no offsets: name topics with --topic",
            escape_control(&name)
        )));
    }
    let now_ms = admin.client().env().wall_ms();
    let starts =
        position::find(&admin, &partitions, flags.to, Isolation::ReadUncommitted, now_ms).await?;
    flags.to.refuse_beyond(&starts, "--topic TOPIC:PARTITION")?;
    if !flags.dry_run {
        if before.is_empty() {
            let topic = &partitions[0].topic;
            super::setup::set_up(&admin, (&name, topic), &QueueSetup::usual()).await?;
        }
        admin.set_share_group_offsets(&name, &starts).await?;
    }
    let mut table = table::table(&["TOPIC", "PARTITION", "BEFORE", "AFTER"]);
    let mut objects = Vec::new();
    for (one @ TopicPartition { topic, partition }, after) in &starts {
        let before = before.get(one).and_then(|offset| offset.start);
        table.add_row([
            topic.to_string(),
            partition.to_string(),
            number(before),
            after.to_string(),
        ]);
        objects.push(
            json!({ "topic": &**topic, "partition": partition, "before": before, "after": after }),
        );
    }
    output::print(&flags.output.list(&table, objects));
    if flags.dry_run {
        output::eprint_line("nothing was changed: this was a dry run");
    }
    Ok(Exit::Done)
}
