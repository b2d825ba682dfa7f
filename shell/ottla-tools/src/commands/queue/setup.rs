//! Reads the settings of a worker's share group, and gives it those that it lacks.

use ottla_client::admin::queue_setup::{DeadLetterChoice, QueueSetup, value_in};
use ottla_client::admin::{ConfigEntry, Resource, SHARE_BACKOFF_KEY};
use ottla_client::{Admin, Error};
use ottla_env::os::OsEnv;
use ottla_protocol::{ErrorCode, Str};

use super::super::{CommandResult, Failure};
use super::{DEAD_LETTER_KEY, setting};
use crate::output::escape_control;

/// The settings of a group, for a worker that may read them.
pub(super) struct WorkerSettings {
    pub(super) own: Vec<(Str, Str)>,
    pub(super) delivery_limit: Option<i16>,
}

pub(super) const DELIVERY_LIMIT_KEY: &str = "share.delivery.count.limit";
pub(super) const ORDER_KEY: &str = "ottla.share.order.by.key";

/// The flags that change a worker's group.
#[derive(Debug, clap::Args)]
pub(super) struct GroupFlags {
    /// Set the group's pause after a record's first failure; each further pause is twice as long. A new group gets 1s.
    #[arg(long, value_name = "SECONDS", value_parser = crate::units::seconds)]
    backoff: Option<std::time::Duration>,
    /// Keep the records that the group gives up in this topic, which is created if it is missing. A new group keeps them in
    /// dlq.TOPIC.
    #[arg(long, value_name = "TOPIC", require_equals = true)]
    dead_letters: Option<Option<String>>,
    /// Give the group no topic for dead letters, so that it drops the records that it gives up.
    #[arg(long, conflicts_with = "dead_letters")]
    no_dead_letters: bool,
}

impl WorkerSettings {
    /// Reads the group's settings. Returns `None` if the worker is not authorized to read them.
    pub(super) async fn read(admin: &Admin<OsEnv>, group: &Str) -> CommandResult<Option<Self>> {
        let entries = match admin.describe_configs(&Resource::Group(group.clone())).await {
            Err(error) if error.code() == Some(ErrorCode::GroupAuthorizationFailed) => {
                return Ok(None);
            }
            entries => entries?,
        };
        let delivery_limit = number_in(&entries, DELIVERY_LIMIT_KEY);
        let mut own = super::topic_overrides(entries);
        // If the brokers write no dead letters, ignore the setting, so that the worker does not report a dropped record as
        // dead-lettered.
        if setting(&own, DEAD_LETTER_KEY).is_some() && !admin.supports_dead_letters().await? {
            own.retain(|(key, _)| *key != DEAD_LETTER_KEY);
        }
        Ok(Some(WorkerSettings { own, delivery_limit }))
    }

    pub(super) fn orders_by_key(&self) -> bool {
        setting(&self.own, ORDER_KEY).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    pub(super) fn dead_letter_topic(&self) -> Option<Str> {
        setting(&self.own, DEAD_LETTER_KEY)
    }
}

impl GroupFlags {
    /// Gives the group the settings of the flags, and those of `setup` that it lacks. Returns its settings.
    pub(super) async fn apply(
        &self,
        admin: &Admin<OsEnv>,
        (group, topic): (&Str, &Str),
        mut setup: Option<QueueSetup>,
    ) -> CommandResult<Option<WorkerSettings>> {
        if let Some(named) = &self.dead_letters {
            let none = QueueSetup { settings: Vec::new(), ..QueueSetup::usual() };
            let choice = DeadLetterChoice::Demanded(named.as_ref().map(Str::from));
            setup.get_or_insert(none).dead_letters = choice;
        }
        if let Some(setup) = &mut setup {
            if self.no_dead_letters {
                setup.dead_letters = DeadLetterChoice::Unchanged;
            }
            set_up(admin, (group, topic), setup).await?;
        }
        let settings = WorkerSettings::read(admin, group).await?;
        let known =
            settings.as_ref().and_then(|settings| setting(&settings.own, SHARE_BACKOFF_KEY));
        if let Some(pause) = self.backoff
            && known.is_none_or(|known| *known != pause.as_millis().to_string())
        {
            admin.set_share_group_backoff(group, pause).await?;
            return WorkerSettings::read(admin, group).await;
        }
        Ok(settings)
    }
}

/// Whether the group has never had a start offset. Only such a group gets the usual settings, because others may rely on theirs.
pub(super) async fn is_new(admin: &Admin<OsEnv>, group: &Str) -> CommandResult<bool> {
    Ok(admin.share_group_offsets(group).await?.is_empty())
}

pub(super) async fn set_up(
    admin: &Admin<OsEnv>,
    (group, topic): (&Str, &Str),
    setup: &QueueSetup,
) -> CommandResult<()> {
    let name = escape_control(group);
    match admin.set_up_queue(group, topic, setup).await {
        Err(Error::Invalid(cause)) => Err(Failure::Other(format!(
            "{cause}; a worker with --no-dead-letters drops the records that group {name} gives up"
        ))),
        Err(error) if error.code() == Some(ErrorCode::GroupAuthorizationFailed) => {
            Err(Failure::Other(format!(
                "setting up group {name} needs DESCRIBE_CONFIGS and ALTER_CONFIGS on it, or else it would run the jobs of \
                 aborted transactions and drop those that fail: `ottla acl allow USER --worker --topic {topic} --group {name}` \
                 gives these rights"
            )))
        }
        set_up => Ok(set_up?),
    }
}

pub(super) fn number_in<T: std::str::FromStr>(entries: &[ConfigEntry], name: &str) -> Option<T> {
    value_in(entries, name)?.parse().ok()
}
