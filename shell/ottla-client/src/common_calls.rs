//! Compiles the calls that most users of the client make, for the operating system. The commands, the console and the REST proxy do
//! not depend on each other, so each would otherwise compile its own copy (ADR 31).

use std::collections::BTreeMap;
use std::pin::Pin;
use std::time::Duration;

use ottla_env::os::OsEnv;
use ottla_protocol::Str;

use crate::admin::{Admin, Resource};
use crate::client::Client;
use crate::consumer::{Consumer, ConsumerOptions};
use crate::error::Result;
use crate::offsets::Isolation;
use crate::options::ClientOptions;
use crate::producer::{Producer, ProducerOptions, ProducerRecord};

/// Nothing calls this function.
#[inline(never)]
pub fn make_all(env: OsEnv, name: Str) -> Pin<Box<dyn Future<Output = Result<()>>>> {
    Box::pin(async move {
        let client = Client::connect(env, ClientOptions::new("")).await?;
        let producer = Producer::new(client.clone(), ProducerOptions::default())?;
        producer.send_and_wait(ProducerRecord::new(&name, "")).await?;
        producer.close().await;
        let mut consumer = Consumer::new(client.clone(), ConsumerOptions::default());
        consumer.subscribe([name.clone()])?;
        consumer.poll(Duration::ZERO).await?;
        consumer.close().await?;

        let admin = Admin::new(client);
        admin.cluster_status().await?;
        admin.describe_topic(&name).await?;
        admin.list_offsets(&[], Isolation::ReadCommitted).await?;
        admin.describe_configs(&Resource::Broker(None)).await?;
        admin.alter_configs(&Resource::Broker(None), &[], true).await?;
        admin.create_acls(&[]).await?;
        admin.survey_groups(&|_| true).await?;
        admin.group_lags(&[admin.describe_group(&name).await?]).await?;
        admin.set_group_offsets(&name, &BTreeMap::new()).await?;
        admin.describe_share_group(&name).await?;
        admin.share_group_offsets(&name).await?;
        admin.set_share_group_offsets(&name, &BTreeMap::new()).await
    })
}
