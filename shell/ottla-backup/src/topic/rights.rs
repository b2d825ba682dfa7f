//! Checks the user's rights before the restore of a topic changes anything.

use std::collections::BTreeSet;

use ottla_client::admin::AclOperation::{AlterConfigs, DescribeConfigs, Read, Write};
use ottla_client::copying::rights::{denied_on_topics, may_delete_unused_group, may_read_group};
use ottla_client::{Client, Error};
use ottla_env::Env;
use ottla_protocol::{ErrorCode, Str};

use super::mark::MARK_PREFIX;
use crate::error::BackupResult;

/// Fails with the first right that is missing. The validation of the new topic checks CREATE.
pub(super) async fn check<E: Env>(
    client: &Client<E>,
    topic: &Str,
    groups: BTreeSet<&Str>,
) -> BackupResult {
    let denied = |code: ErrorCode, rights: String| {
        let message = format!("The user needs {rights}. Nothing was changed");
        Err(Error::answer(code.code(), format!("restore topic \"{topic}\""), Some(&message)).into())
    };
    let rights = [Read, Write, DescribeConfigs, AlterConfigs];
    if !denied_on_topics(client, vec![topic.clone()], &rights).await?.is_empty() {
        let rights = "CREATE, READ, WRITE, DESCRIBE_CONFIGS and ALTER_CONFIGS on the topic";
        return denied(ErrorCode::TopicAuthorizationFailed, rights.to_owned());
    }
    let unused = Str::from(format!("{MARK_PREFIX}{:016x}", client.env().random_u64()));
    if !may_read_group(client, &unused).await? || !may_delete_unused_group(client, &unused).await? {
        let rights = format!(
            "READ and DELETE on the groups with the prefix {MARK_PREFIX}, which mark unfinished topics"
        );
        return denied(ErrorCode::GroupAuthorizationFailed, rights);
    }
    for group in groups {
        if !may_read_group(client, group).await? {
            let rights = format!(
                "READ on group \"{group}\" to set its offsets, unless you give --no-groups"
            );
            return denied(ErrorCode::GroupAuthorizationFailed, rights);
        }
    }
    Ok(())
}
