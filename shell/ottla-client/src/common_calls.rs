//! Compiles the calls that several parts of the binary make, for the operating system. The broker, the commands, the console and
//! the REST proxy do not all depend on each other, so each would otherwise compile its own copy (ADR 31).
//!
//! The futures that a call passes to [`ottla_env::compile_once`] get this crate's level of optimization. That includes the tasks
//! that read and write a connection's frames. Crates that are optimized for speed compile their own producer and fetches.

use std::collections::BTreeMap;
use std::pin::Pin;

use ottla_env::os::OsEnv;
use ottla_protocol::Str;

use crate::admin::{AclFilter, Admin, NewTopic, Resource};
use crate::client::Client;
use crate::consumer::Consumer;
use crate::error::Result;
use crate::offsets::Isolation;

/// Nothing calls this function.
#[inline(never)]
pub fn make_all(
    client: Client<OsEnv>,
    mut consumer: Consumer<OsEnv>,
    name: Str,
    filter: AclFilter,
) -> Pin<Box<dyn Future<Output = Result<()>>>> {
    Box::pin(async move {
        consumer.wait_for_batches(Default::default()).await?;
        let admin = Admin::new(client);
        admin.cluster_status().await?;
        admin.create_topic(&NewTopic::new(name.clone()), true).await?;
        admin.list_offsets(&[], Isolation::ReadCommitted).await?;
        admin.list_reassignments().await?;
        admin.describe_configs(&Resource::Broker(None)).await?;
        admin.alter_configs(&Resource::Broker(None), &[], true).await?;
        admin.create_acls(&[]).await?;
        admin.list_acls(&filter).await?;
        admin.delete_acls(&[]).await?;
        admin.list_quotas().await?;
        admin.list_users().await?;
        admin.list_groups().await?;
        admin.describe_group(&name).await?;
        admin.survey_groups(&|_| true).await?;
        admin.share_group_offsets(&name).await?;
        admin.set_group_offsets(&name, &BTreeMap::new()).await
    })
}
