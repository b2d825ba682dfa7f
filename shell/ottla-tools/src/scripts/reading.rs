//! The consumer of the scripts that read records. It follows new topics and partitions, outlasts a broker's restart,
//! and ends on a signal or when nobody reads standard output.

use std::pin::Pin;
use std::time::Duration;

use ottla_client::{ConsumedRecord, Consumer, Error, Target, TopicPartition};
use ottla_env::os::{OsEnv, ShutdownSignals, output_closed, shutdown_signal};
use ottla_env::{Env, MonoTime};
use ottla_protocol::messages::MetadataRequest;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::{ErrorCode, Str};

use crate::scripts::call::{OsAdmin, ScriptCall, note};
use crate::scripts::error::{ScriptError, ScriptOutcome};
use crate::scripts::requests::{self, TopicPattern};

pub(crate) struct ScriptReader<'a> {
    pub(crate) following: FollowingConsumer<'a>,
    signals: ShutdownSignals,
    stdout_closed: Pin<Box<dyn Future<Output = ()>>>,
    /// Reading ends after this long without a record.
    pub(crate) idle_max: Option<Duration>,
    /// Time spent waiting since the last record. A slow reader of standard output does not add to it.
    idle: Duration,
}

pub(crate) enum ReadScope {
    Topics(Vec<Str>),
    Matching(TopicPattern),
    Partitions(Vec<TopicPartition>),
}

pub(crate) struct FollowingConsumer<'a> {
    pub(crate) consumer: Consumer<OsEnv>,
    call: &'a ScriptCall,
    admin: &'a OsAdmin,
    scope: ReadScope,
    /// The topics that existed at the last metadata check, or `None` before the first.
    topics: Option<Vec<Str>>,
    next_refresh: MonoTime,
}

impl ReadScope {
    /// From `--topic` or `--include`.
    pub(crate) fn of(call: &ScriptCall) -> ScriptOutcome<Self> {
        let flag = call.flags.one_of(&["topic", "include"])?;
        let text: String = call.flags.needed(flag)?;
        Ok(if flag == "topic" {
            Self::Topics(vec![text.into()])
        } else {
            Self::Matching(TopicPattern::new(&text)?)
        })
    }
}

impl<'a> ScriptReader<'a> {
    /// Creates the consumer. It joins a group only if `group.id` is set and the script does not read explicitly chosen partitions.
    pub(crate) fn open(
        call: &'a ScriptCall,
        admin: &'a OsAdmin,
        scope: ReadScope,
    ) -> ScriptOutcome<Self> {
        let mut consumer = consumer(call, admin)?;
        if let ReadScope::Partitions(partitions) = &scope {
            consumer.assign(partitions.iter().cloned());
        }
        let now = call.env.now();
        Ok(ScriptReader {
            following: FollowingConsumer {
                consumer,
                call,
                admin,
                scope,
                topics: None,
                next_refresh: now,
            },
            signals: shutdown_signal()?,
            stdout_closed: Box::pin(output_closed()),
            idle_max: None,
            idle: Duration::ZERO,
        })
    }

    /// The records that arrive within `wait`, or `None` if reading has ended. It must not be called after that.
    pub(crate) async fn next(
        &mut self,
        wait: Duration,
    ) -> ScriptOutcome<Option<Vec<ConsumedRecord>>> {
        let env = &self.following.call.env;
        let began = env.now();
        let left = self.idle_max.unwrap_or_default().saturating_sub(self.idle);
        let records = tokio::select! {
            biased;
            signal = self.signals.next() => return Err(signal.into()),
            () = &mut self.stdout_closed => return Ok(None),
            records = self.following.poll(wait) => records?,
            () = env.sleep(left), if self.idle_max.is_some() => {
                note("org.apache.kafka.common.errors.TimeoutException: no record arrived within the time limit");
                return Ok(None);
            }
        };
        self.idle =
            if records.is_empty() { self.idle + env.now().since(began) } else { Duration::ZERO };
        Ok(Some(records))
    }

    /// Seeks back to these records, which were not written to the output, so that their offsets are not committed.
    pub(crate) fn seek_back(&mut self, records: &[ConsumedRecord]) -> ScriptOutcome {
        for record in records.iter().rev() {
            self.following
                .consumer
                .seek(&TopicPartition::new(&record.topic, record.partition), record.offset)?;
        }
        Ok(())
    }

    /// Commits and leaves the group. A signal ends the wait for a cluster that is gone.
    pub(crate) async fn close(mut self) -> ScriptOutcome {
        tokio::select! {
            biased;
            closed = self.following.consumer.close() => {
                // As in Java, a rebalance at this moment is no failure: the next member reads the records again.
                closed.unwrap_or_else(|error| note(&format!("warning: {error}")));
                Ok(())
            }
            signal = self.signals.next() => Err(signal.into()),
        }
    }
}

impl FollowingConsumer<'_> {
    async fn poll(&mut self, wait: Duration) -> ScriptOutcome<Vec<ConsumedRecord>> {
        let polled = async {
            if self.call.env.now() >= self.next_refresh {
                self.refresh_metadata().await?;
            }
            Ok(self.consumer.poll(wait).await?)
        };
        match polled.await {
            Err(ScriptError::Client(error)) if error.is_retriable() => {
                note(&format!("warning: {error}"));
                self.call.env.sleep(METADATA_RETRY_INTERVAL).await;
                self.next_refresh = self.call.env.now();
                Ok(Vec::new())
            }
            other => other,
        }
    }

    /// Reads the metadata, and takes up new topics and partitions.
    async fn refresh_metadata(&mut self) -> ScriptOutcome {
        let client = self.admin.client();
        let topics: Vec<Str> = match &self.scope {
            ReadScope::Partitions(_) => return Ok(()),
            ReadScope::Topics(names) => {
                if self.topics.is_none()
                    && self.call.properties.is_on("allow.auto.create.topics", true)
                {
                    create(self.admin, names).await?;
                }
                let cluster = client.metadata(Some(names)).await?;
                for topic in cluster.topics.values() {
                    if !ErrorCode::from_code_or_unknown(topic.error_code).is_retriable() {
                        Error::check(
                            topic.error_code,
                            || format!("read topic \"{}\"", topic.name),
                            None,
                        )?;
                    }
                }
                names.iter().filter(|name| cluster.topic(name).is_some()).cloned().collect()
            }
            ReadScope::Matching(pattern) => {
                let hides = self.call.properties.is_on("exclude.internal.topics", true);
                let cluster = client.metadata(None).await?;
                let topics = cluster.topics.values().filter(|topic| !(hides && topic.is_internal));
                pattern.select(topics.map(|topic| &topic.name))?.into_iter().collect()
            }
        };
        let has_changed = self.topics.as_ref() != Some(&topics);
        if has_changed && topics.is_empty() {
            note("warning: UNKNOWN_TOPIC_OR_PARTITION: there is no such topic yet; waiting for it");
        }
        if self.call.properties.text("group.id").is_none() {
            self.consumer.assign(requests::partitions(self.admin, &topics).await?);
        } else if has_changed {
            // The old member must leave first, or the group would wait for its session to expire.
            std::mem::replace(&mut self.consumer, consumer(self.call, self.admin)?).close().await?;
            if !topics.is_empty() {
                self.consumer.subscribe(topics.clone())?;
            }
        }
        self.next_refresh = self.call.env.now()
            + if topics.is_empty() { METADATA_RETRY_INTERVAL } else { METADATA_REFRESH_INTERVAL };
        self.topics = Some(topics);
        Ok(())
    }
}

/// Lets the broker create missing topics, if its settings allow that.
pub(crate) async fn create(admin: &OsAdmin, names: &[Str]) -> ScriptOutcome {
    let topics = names
        .iter()
        .map(|name| MetadataRequestTopic { name: Some(name.clone()), ..Default::default() });
    let request = MetadataRequest {
        topics: Some(topics.collect()),
        allow_auto_topic_creation: true,
        ..Default::default()
    };
    requests::ask(admin, Target::Any, &request, |_| Vec::new()).await?;
    Ok(())
}

fn consumer(call: &ScriptCall, admin: &OsAdmin) -> ScriptOutcome<Consumer<OsEnv>> {
    let consumer =
        Consumer::new(admin.client().clone(), call.properties.consumer(call.env.wall_ms())?);
    Ok(consumer.with_protocol(call.properties.group_protocol()?))
}

/// Pause between two checks of the metadata, and the shorter one while there is nothing to read.
const METADATA_REFRESH_INTERVAL: Duration = Duration::from_secs(5);
const METADATA_RETRY_INTERVAL: Duration = Duration::from_millis(250);
