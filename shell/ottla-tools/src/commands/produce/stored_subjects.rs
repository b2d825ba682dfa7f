//! Looks for a topic's subjects in `_schemas`, when the registry does not answer. Most topics have none, and need not wait for it.

use std::time::Duration;

use ottla_client::{Admin, Client, Consumer, ConsumerOptions, Isolation, OffsetSpec};
use ottla_env::Env;
use ottla_env::os::OsEnv;
use ottla_protocol::Str;
use serde_json::Value;

use crate::commands::position::{self, Position};
use crate::commands::{CommandResult, Failure, consume};

const READING_MAX: Duration = Duration::from_secs(10);

/// Whether `TOPIC-key` or `TOPIC-value` is or was a subject, in any context.
pub(super) async fn has_subject_of(client: &Client<OsEnv>, topic: &str) -> CommandResult<bool> {
    let is_of_topic = |key: Value| {
        let subject = key["subject"].as_str().and_then(|subject| subject.rsplit(':').next());
        matches!(subject.and_then(|subject| subject.strip_prefix(topic)), Some("-key" | "-value"))
    };
    let search = async {
        let topics = [Str::from_static("_schemas")];
        client.topics(&topics, false).await?;
        let partitions = consume::partitions(client, &topics, &[])?;
        let admin = Admin::new(client.clone());
        let ends =
            position::find(&admin, &partitions, Position::End, Isolation::ReadUncommitted, 0)
                .await?;
        let options = ConsumerOptions { reset: Some(OffsetSpec::Earliest), ..Default::default() };
        let mut consumer = Consumer::new(client.clone(), options);
        consumer.assign(partitions);
        while !consume::is_at_end(&consumer, &ends) {
            let records = consumer.poll(Duration::from_millis(100)).await?;
            let mut keys =
                records.iter().filter_map(|one| serde_json::from_slice(one.key.as_ref()?).ok());
            if keys.any(is_of_topic) {
                return Ok(true);
            }
        }
        Ok(false)
    };
    let searched = client.env().timeout(READING_MAX, search).await;
    searched.unwrap_or_else(|_| Err(Failure::TimedOut("cannot read _schemas".to_owned())))
}
