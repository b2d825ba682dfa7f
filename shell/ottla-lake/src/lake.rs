//! Finds the topics, runs a writer for each, and decides when the command ends.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use ottla_client::copying::walk::offsets;
use ottla_client::{Isolation, OffsetSpec, TopicPartition};
use ottla_env::Env;
use ottla_env::store::{list_page, with_retries};
use ottla_iceberg::names;
use ottla_protocol::Str;

use crate::context::Lake;
use crate::error::{LakeError, LakeResult};
use crate::objects::TableObjects;
use crate::upkeep::clean_up_while_writes_fail;
use crate::writer::{keep_table, unfinished};

impl<E: Env> Lake<E> {
    /// Runs until each table has ended. [`Self::progress`] then has their outcomes.
    ///
    /// # Errors
    /// If the store or the topics cannot be used. Nothing has been written then.
    pub async fn run(&self) -> Result<(), LakeError> {
        let checks = async {
            self.check_store().await?;
            self.first_topics().await
        };
        let mut started =
            self.unless_stopping(checks).await.ok_or(LakeError::Unfinished(None))??;
        let mut writers = FuturesUnordered::from_iter(
            started.iter().map(|topic| self.run_table(topic.clone(), false)),
        );
        let mut surveying = Box::pin(self.survey());
        let mut ending = Box::pin(self.until_given_up());
        loop {
            let waits_for_topics = started.is_empty() || self.options.outlasts_tables;
            if writers.is_empty() && (!waits_for_topics || self.is_stopping()) {
                break;
            }
            tokio::select! {
                biased;
                Some(()) = writers.next() => {}
                () = &mut ending => break,
                () = self.until_stopping(), if writers.is_empty() => {}
                topics = &mut surveying => {
                    surveying.set(self.survey());
                    if !self.options.until_caught_up {
                        let new = topics.into_iter().filter(|topic| started.insert(topic.clone()));
                        writers.extend(new.map(|topic| self.run_table(topic, true)));
                    }
                }
            }
        }
        for topic in
            started.iter().filter(|topic| !self.progress.update(topic, |table| table.has_ended))
        {
            self.end_table(topic, Err(unfinished(self, topic)));
        }
        drop(writers);
        join_all(
            started
                .iter()
                .map(async |topic| TableObjects { lake: self, topic }.discard_uploads().await),
        )
        .await;
        Ok(())
    }

    async fn run_table(&self, topic: Str, is_late: bool) {
        self.progress.update(&topic, |_| ());
        let outcome = tokio::select! {
            biased;
            outcome = keep_table(self, &topic, is_late) => outcome,
            never = Box::pin(clean_up_while_writes_fail(self, &topic)) => match never {},
        };
        if let (Err(error), false) = (&outcome, self.options.until_caught_up || self.is_stopping())
        {
            tracing::error!("the table of {topic} has stopped: {error}");
        }
        self.end_table(&topic, outcome);
    }

    fn end_table(&self, topic: &Str, outcome: LakeResult) {
        self.progress.update(topic, |table| {
            table.has_ended = true;
            table.pause = None;
            table.failure = outcome.err();
        });
    }

    /// A store that does not answer at the start is more likely a wrong address than an outage.
    async fn check_store(&self) -> LakeResult {
        let url = self.store.url();
        let listed = with_retries(&self.env, 0, || {
            list_page(&*self.store, names::METADATA, Some(names::VERSION_PREFIX), 1)
        })
        .await;
        let listed = listed.map_err(|error| LakeError::Store(format!("list {url}"), error))?;
        if listed.iter().any(|object| names::parse_version(&object.name).is_some()) {
            return Err(LakeError::Refused(format!(
                "{url} is a table itself; --to takes the folder above it"
            )));
        }
        Ok(())
    }

    /// A plain name must be a topic. A pattern may wait for its first topic, unless the run must end.
    async fn first_topics(&self) -> LakeResult<BTreeSet<Str>> {
        let mut topics = self.chosen_topics().await?;
        let choice = &self.options.topics;
        for (pattern, name) in choice.unmatched::<Str>(topics.iter().map(Str::as_str)) {
            match name {
                Some(name) => {
                    if let Some(refusal) = choice.refusal(&name) {
                        return Err(LakeError::Refused(format!(
                            "{name} is left out: {}",
                            refusal.text()
                        )));
                    }
                    // The answer tells a missing topic from a missing right.
                    if let Err(error) = self.client.topics(std::slice::from_ref(&name), false).await
                    {
                        // The table of a deleted topic may have been moved, and need new paths.
                        TableObjects { lake: self, topic: &name }
                            .get(names::VERSION_HINT, 0)
                            .await?
                            .ok_or(error)?;
                    }
                    topics.insert(name);
                }
                None if self.options.until_caught_up => {
                    return Err(LakeError::NoTopic(pattern.to_string()));
                }
                None => tracing::warn!("{}", LakeError::NoTopic(pattern.to_string())),
            }
        }
        Ok(topics)
    }

    async fn chosen_topics(&self) -> LakeResult<BTreeSet<Str>> {
        let cluster = self.client.metadata(None).await?;
        let existing = cluster.topics.values().filter(|topic| !topic.partitions.is_empty());
        Ok(existing
            .filter(|topic| self.options.topics.has(&topic.name))
            .map(|topic| topic.name.detach())
            .collect())
    }

    /// Refreshes the metadata, and the lag of the tables that wait. The writers report a cluster that does not answer.
    async fn survey(&self) -> BTreeSet<Str> {
        self.env.sleep(SURVEY_PAUSE).await;
        // The next survey asks another broker, if this one hangs.
        let topics = tokio::select! {
            biased;
            topics = self.chosen_topics() => topics.unwrap_or_default(),
            () = self.env.sleep(SURVEY_PAUSE) => BTreeSet::new(),
        };
        let paused = Vec::from_iter(
            self.progress
                .tables()
                .into_iter()
                .filter(|(_, table)| table.pause.is_some())
                .map(|(topic, _)| topic),
        );
        let measuring = async {
            for name in &paused {
                let count =
                    self.client.cluster().topic(name).map_or(0, |topic| topic.partitions.len());
                let partitions = Vec::from_iter(
                    (0..count).map(|index| TopicPartition::new(name.clone(), index as i32)),
                );
                if let Ok(ends) = offsets(
                    &self.client,
                    &partitions,
                    OffsetSpec::Latest,
                    Isolation::ReadUncommitted,
                )
                .await
                {
                    self.progress.update(name, |table| {
                        table.end_offsets = table.end_offsets.max(Some(ends.values().sum()))
                    });
                }
            }
        };
        tokio::select! {
            biased;
            () = measuring => {}
            () = self.env.sleep(SURVEY_PAUSE) => {}
        }
        topics
    }

    /// Returns when the writers have had their time for a last commit.
    async fn until_given_up(&self) {
        if self.options.until_caught_up {
            self.unless_stopping(self.until_stalled(self.options.stall_max)).await;
            self.stop();
        }
        self.until_stopping().await;
        self.until_stalled(LAST_COMMIT_MAX).await;
    }

    /// It counts its own checks, so that a process that was suspended does not give up when it wakes.
    async fn until_stalled(&self, limit: Duration) {
        const CHECK_PAUSE: Duration = Duration::from_secs(1);
        let mut last = Vec::new();
        let mut stalled = Duration::ZERO;
        while stalled < limit {
            self.env.sleep(CHECK_PAUSE).await;
            let state = Vec::from_iter(
                self.progress.tables().values().map(|table| (table.work_done, table.rows)),
            );
            stalled = if state == last { stalled + CHECK_PAUSE } else { Duration::ZERO };
            last = state;
        }
    }
}

const SURVEY_PAUSE: Duration = Duration::from_secs(5);
const LAST_COMMIT_MAX: Duration = Duration::from_secs(7);
