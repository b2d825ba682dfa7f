//! Refuses a change of a topic that costs records, by the rules of `ottla apply`, unless the user allows it.

use ottla_apply::data_loss;
use ottla_client::admin::{ConfigChange, ConfigSource, Resource};
use ottla_client::copying::description::DescribedSettings;
use ottla_client::{Admin, Isolation};
use ottla_config::resolve;
use ottla_env::os::OsEnv;
use ottla_protocol::{ErrorCode, Str};

use super::position::{self, Position};
use super::{CommandResult, Failure, consume};

#[derive(Debug, clap::Args)]
pub struct LossGuard {
    /// Also make a change that costs a topic records, such as a shorter retention, or more partitions with compaction.
    #[arg(long)]
    allow_data_loss: bool,
}

impl LossGuard {
    pub(super) async fn check(
        &self,
        admin: &Admin<OsEnv>,
        topic: &Str,
        changes: &[ConfigChange],
        partitions: Option<i32>,
    ) -> CommandResult<()> {
        if self.allow_data_loss || changes.is_empty() && partitions.is_none() {
            return Ok(());
        }
        let cluster = match admin.client().topics(std::slice::from_ref(topic), false).await {
            Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => None,
            cluster => Some(cluster?),
        };
        let count = cluster.and_then(|cluster| Some(cluster.topic(topic)?.partitions.len()));
        let adds_partitions = partitions.and_then(|wanted| usize::try_from(wanted).ok()) > count;
        let entries = match admin.describe_configs(&Resource::Topic(topic.clone())).await {
            // Whoever may change settings may read them, so this user can only add partitions.
            Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
                return Ok(());
            }
            entries => entries?,
        };
        let values = entries
            .iter()
            .filter_map(|one| Some((one.name.to_string(), one.value.as_ref()?.to_string())));
        let found = DescribedSettings { values: values.collect(), ..Default::default() };
        let new_value = |change: &ConfigChange| match change {
            ConfigChange::Set(key, value) => Some((key.to_string(), value.to_string())),
            ConfigChange::Delete(key) => {
                let synonyms = &entries.iter().find(|one| one.name == *key)?.synonyms;
                let default = match synonyms.iter().find(|one| one.2 != ConfigSource::Topic) {
                    Some((name, default, _)) => in_milliseconds(name, default.as_ref()?)?,
                    None => {
                        resolve::topic_key(&Default::default(), &Default::default(), key)?.value?
                    }
                };
                Some((key.to_string(), default))
            }
            _ => None,
        };
        let mut costs =
            data_loss::of_new_values(&found, &Vec::from_iter(changes.iter().filter_map(new_value)));
        costs.extend(data_loss::of_more_partitions(&found).filter(|_| adds_partitions));
        if costs.is_empty() || is_empty(admin, topic).await {
            return Ok(());
        }
        Err(Failure::Input(format!(
            "{topic} is unchanged: {}; add --allow-data-loss if that is meant",
            costs.join(", and ")
        )))
    }
}

/// Whether the topic is known to have no records.
async fn is_empty(admin: &Admin<OsEnv>, topic: &Str) -> bool {
    let compare = async {
        let topics = std::slice::from_ref(topic);
        admin.client().topics(topics, false).await?;
        let partitions = consume::partitions(admin.client(), topics, &[])?;
        let find = |at| position::find(admin, &partitions, at, Isolation::ReadUncommitted, 0);
        CommandResult::Ok(find(Position::Beginning).await? == find(Position::End).await?)
    };
    compare.await.unwrap_or(false)
}

/// The brokers' default of a time may have another unit than the topic's setting.
fn in_milliseconds(key: &str, value: &str) -> Option<String> {
    let unit_ms: i64 = match key.rsplit('.').next()? {
        "hours" => 3_600_000,
        "minutes" => 60_000,
        _ => return Some(value.to_owned()),
    };
    Some(value.parse::<i64>().ok()?.saturating_mul(unit_ms).to_string())
}
