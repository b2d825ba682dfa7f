//! `ottla queue`: topics as work queues, through share groups (KIP-932).
//!
//! A dead letter is the copy of, or a pointer to, a record that the group has given up. Brokers write it to a dead-letter topic. A
//! redrive sends such records back to their original topic.

use clap::Subcommand;
use ottla_client::Admin;
use ottla_client::admin::queue_setup::DEAD_LETTER_TOPIC as DEAD_LETTER_KEY;
use ottla_client::admin::{ConfigEntry, Resource};
use ottla_env::os::OsEnv;
use ottla_protocol::{ErrorCode, Str};

use super::{ClusterFlags, CommandResult};
use crate::exit::Exit;

pub(super) mod show;
mod originals;
mod current_values;
mod setup;
mod redrive;
mod reset;
mod start;
mod tally;
mod decoder;
mod worker;
mod work;
mod push;

/// `ottla queue ...`
#[derive(Debug, Subcommand)]
pub enum QueueCommand {
    /// List share groups with their members and unfinished records.
    #[command(alias = "ls")]
    List(show::ListQueues),
    /// Show a share group's partitions, members, settings and dead letters.
    Describe(show::DescribeQueue),
    /// Run a command for each record of a topic, with the record on its standard input.
    ///
    /// Exit code 0 accepts the record, 65 rejects it, and any other gives it back for another try, until the
    /// group gives it up. A new group keeps such records as dead letters. Start as many workers as you like: they share the records. The command gets OTTLA_QUEUE_GROUP, OTTLA_QUEUE_TOPIC, OTTLA_QUEUE_PARTITION,
    /// OTTLA_QUEUE_OFFSET and OTTLA_QUEUE_DELIVERY. Ctrl-C waits for running commands; a second one kills them.
    Work(work::WorkFlags),
    /// Post each committed record of a topic to a URL, at least once.
    ///
    /// An answer with 2xx accepts the record. If a record fails while others pass, 400, 413, 415 and 422 make it a dead letter,
    /// and anything else gives it back for another try, ten in all. Several failures in a row, or no connection, pause the worker
    /// until the receiver is back, and cost no try; with --exit it fails after five minutes. A new group keeps the order of each
    /// key. Redirects are not followed.
    Push(push::PushFlags),
    /// Send a share group's dead letters back to their topics. The next run sends only new ones.
    Redrive(redrive::RedriveFlags),
    /// Move a share group's start: later records run again, and earlier ones are skipped. Stop its workers first.
    #[command(aliases = ["seek", "reset-offsets"])]
    Reset(reset::ResetFlags),
}

pub fn run(command: &QueueCommand) -> Exit {
    crate::warnings::show_consumer_warnings();
    match command {
        QueueCommand::List(flags) => {
            flags.connection.run(|client| show::list(Admin::new(client), flags))
        }
        QueueCommand::Describe(flags) => {
            flags.connection.run(|client| show::describe(Admin::new(client), flags))
        }
        QueueCommand::Work(flags) => {
            flags.connection.run(|client| work::run(Admin::new(client), flags))
        }
        QueueCommand::Push(flags) => ClusterFlags::run_unconnected(|env| push::run(env, flags)),
        QueueCommand::Redrive(flags) => {
            flags.connection.run(|client| redrive::run(Admin::new(client), flags))
        }
        QueueCommand::Reset(flags) => {
            flags.connection.run(|client| reset::run(Admin::new(client), flags))
        }
    }
}

/// Whether a dead-letter topic exists. The node may create it only for the first dead letter.
async fn exists(admin: &Admin<OsEnv>, topic: &Str) -> CommandResult<bool> {
    match admin.client().topics(std::slice::from_ref(topic), false).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => Ok(false),
        found => Ok(found.map(|_| true)?),
    }
}

/// Returns the settings that are set explicitly for this group, without the defaults.
async fn own_settings(admin: &Admin<OsEnv>, group: &Str) -> CommandResult<Vec<(Str, Str)>> {
    Ok(topic_overrides(admin.describe_configs(&Resource::Group(group.clone())).await?))
}

fn topic_overrides(entries: Vec<ConfigEntry>) -> Vec<(Str, Str)> {
    let is_own = |entry: &ConfigEntry| entry.source == ottla_client::admin::ConfigSource::Group;
    let own = entries.into_iter().filter(is_own);
    let mut settings = Vec::from_iter(own.filter_map(|entry| Some((entry.name, entry.value?))));
    settings.sort();
    settings
}

/// The value of a setting, unless it is empty.
fn setting(settings: &[(Str, Str)], name: &str) -> Option<Str> {
    let found = settings.iter().find(|(key, value)| *key == name && !value.is_empty());
    found.map(|(_, value)| value.clone())
}

/// The name of the consumer group whose committed offsets record which dead letters `ottla queue redrive` has sent back.
/// Ottla never expires the offsets of a group with this suffix.
fn redrive_group(group: &str) -> Str {
    Str::from(format!("{group}.redrive"))
}
