//! `ottla cluster elect`: runs a preferred leader election, or an unclean election, which may lose data.

use clap::Args;
use ottla_client::admin::Election;
use ottla_client::{Admin, TopicPartition};
use ottla_env::os::OsEnv;
use ottla_protocol::Str;

use super::{ClusterFlags, CommandResult, Failure};
use crate::exit::Exit;
use crate::output;

#[derive(Debug, Args)]
pub struct Elect {
    /// Partitions, as TOPIC or TOPIC:PARTITION; all of the cluster by default.
    partitions: Vec<String>,
    /// Elect the live replica with the most data if none is in sync. Records may be lost.
    #[arg(long, requires = "partitions")]
    unclean: bool,
    #[command(flatten)]
    pub(super) connection: ClusterFlags,
}

pub(super) async fn elect(admin: &Admin<OsEnv>, flags: &Elect) -> CommandResult {
    let election = if flags.unclean { Election::Unclean } else { Election::Preferred };
    let mut named = Vec::new();
    for word in &flags.partitions {
        named.extend(partitions_of(admin, word).await?);
    }
    let wanted = if flags.partitions.is_empty() { None } else { Some(named.as_slice()) };
    let outcomes = admin.elect_leaders(election, wanted).await?;
    let mut elected = 0;
    let mut failed = 0;
    for (partition, outcome) in outcomes {
        match outcome {
            Ok(()) => elected += 1,
            Err(error) => {
                failed += 1;
                output::eprint_line(&format!("{partition}: {error}"));
            }
        }
    }
    output::print(&format!("{elected} partitions have the right leader\n"));
    Ok(if failed == 0 { Exit::Done } else { Exit::Failed })
}

pub(super) async fn partitions_of(
    admin: &Admin<OsEnv>,
    word: &str,
) -> CommandResult<Vec<TopicPartition>> {
    if let Some((topic, partition)) = word.rsplit_once(':') {
        let wrong = || Failure::Input(format!("\"{word}\" is not TOPIC or TOPIC:PARTITION"));
        let partition = partition.parse().map_err(|_| wrong())?;
        return Ok(vec![TopicPartition::new(Str::copy_from(topic), partition)]);
    }
    let topic = admin.describe_topic(&Str::copy_from(word)).await?;
    let partitions = topic.partitions.iter();
    Ok(partitions.map(|found| TopicPartition::new(topic.name.clone(), found.index)).collect())
}
