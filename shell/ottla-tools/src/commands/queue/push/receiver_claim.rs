//! Ties the default group of `queue push` to one URL. Two receivers in one group would each get only a part of the records.

use ottla_client::Admin;
use ottla_client::admin::{ConfigChange, Resource};
use ottla_env::os::OsEnv;
use ottla_protocol::{ErrorCode, Str};

use crate::commands::queue::setting;
use crate::commands::queue::setup::WorkerSettings;
use crate::commands::{CommandResult, Failure};

/// A list, whose first entry counts. The controller appends atomically, so of two commands that start at once, one is refused.
const KEY: &str = "ottla.share.push.url.hashes";

/// Fails if the group belongs to another URL. With `has_moved`, the group belongs to this one from now on.
pub(super) async fn claim(
    admin: &Admin<OsEnv>,
    group: &Str,
    url_hash: &str,
    has_moved: bool,
) -> CommandResult<()> {
    let read_owner = async || {
        let settings = WorkerSettings::read(admin, group).await?;
        let hashes = settings.and_then(|settings| setting(&settings.own, KEY));
        CommandResult::Ok(hashes.and_then(|list| list.split(',').next().map(str::to_owned)))
    };
    let mut owner = read_owner().await?;
    if owner.as_ref().is_none_or(|owner| has_moved && owner != url_hash) {
        let change = if has_moved { ConfigChange::Set } else { ConfigChange::Append };
        let change = change(KEY.into(), Str::copy_from(url_hash));
        match admin.alter_configs(&Resource::Group(group.clone()), &[change], false).await {
            // Apache Kafka lacks the key. And a group that is set up already needs no right to change it.
            Err(error)
                if matches!(
                    error.code(),
                    Some(ErrorCode::InvalidConfig | ErrorCode::GroupAuthorizationFailed)
                ) => {}
            altered => altered?,
        }
        owner = read_owner().await?;
    }
    if has_moved || owner.is_none_or(|owner| owner == url_hash) {
        return Ok(());
    }
    Err(Failure::Input(format!(
        "group {group} sends to another URL, and two receivers in one group would each miss records: give a second receiver a \
         group of its own with -g NAME, or add -g {group} if the receiver has moved"
    )))
}
