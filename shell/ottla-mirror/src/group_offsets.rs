//! Reads and writes the offsets of consumer groups and share groups alike, and the settings of share groups.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client::admin::{ConfigChange, Resource};
use ottla_client::copying::description::{DescribedSettings, GROUPS, describe};
use ottla_client::copying::queues::DEAD_LETTER_TOPIC;
use ottla_client::offsets::Committed;
use ottla_client::{Admin, Client, CoordinatorKind, Error, Lane, Result, Target, TopicPartition};
use ottla_env::Env;
use ottla_protocol::messages::OffsetCommitRequest;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;

use crate::context::MirrorContext;
use crate::error::{MirrorError, MirrorResult};
use crate::settings;
use crate::share_starts::ShareStarts;

/// A group of the source.
#[derive(Debug, Clone)]
pub(crate) struct SourceGroup {
    pub(crate) name: Str,
    pub(crate) is_share: bool,
}

pub(crate) type OffsetsOfGroup = BTreeMap<TopicPartition, Committed>;

impl SourceGroup {
    pub(crate) async fn list<E: Env>(source: &Client<E>) -> Result<Vec<SourceGroup>> {
        let listed = Admin::new(source.clone()).list_groups().await?.into_iter();
        let groups = listed.map(|one| SourceGroup {
            name: one.group.detach(),
            is_share: one.kind.eq_ignore_ascii_case("share"),
        });
        Ok(groups.collect())
    }

    /// Reads the group's offsets. For a share group, the offset is that of its first unfinished record.
    pub(crate) async fn offsets<E: Env>(&self, client: &Client<E>) -> Result<OffsetsOfGroup> {
        let admin = Admin::new(client.clone());
        if !self.is_share {
            return admin.group_offsets(&self.name).await;
        }
        let found = match admin.share_group_offsets(&self.name).await {
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => BTreeMap::new(),
            found => found?,
        };
        let start = |offset| Committed { offset, leader_epoch: -1, metadata: Str::default() };
        Ok(found.into_iter().filter_map(|(at, one)| Some((at, start(one.start?)))).collect_map())
    }

    /// Fails with NON_EMPTY_GROUP if the group has members.
    pub(crate) async fn set_offsets<E: Env>(
        &self,
        target: &Client<E>,
        offsets: &OffsetsOfGroup,
    ) -> Result<()> {
        if self.is_share {
            let starts = offsets.iter().map(|(at, one)| (at.clone(), one.offset)).collect_map();
            return Admin::new(target.clone()).set_share_group_offsets(&self.name, &starts).await;
        }
        let deadline = target.env().now() + target.options().api_timeout;
        loop {
            match self.commit(target, offsets).await {
                // The coordinator may still be loading, or may not know a new topic yet.
                Err(error) if error.is_retriable() && target.env().now() < deadline => {
                    target.env().sleep(RETRY_PAUSE).await;
                }
                committed => return committed,
            }
        }
    }

    async fn commit<E: Env>(&self, target: &Client<E>, offsets: &OffsetsOfGroup) -> Result<()> {
        let mut topics = BTreeMap::<Str, Vec<_>>::new();
        for (at, one) in offsets {
            topics.entry(at.topic.clone()).or_default().push(OffsetCommitRequestPartition {
                partition_index: at.partition,
                committed_offset: one.offset,
                committed_metadata: Some(one.metadata.clone()),
                ..Default::default()
            });
        }
        let topic = |(name, partitions)| OffsetCommitRequestTopic {
            name,
            partitions,
            ..Default::default()
        };
        let group_id = self.name.clone();
        let topics = topics.into_iter().map(topic).collect();
        let request = OffsetCommitRequest { group_id, topics, ..Default::default() };
        let coordinator =
            Target::Broker(target.coordinator(CoordinatorKind::Group, &self.name).await?);
        let response = target.call(coordinator, Lane::default(), &request, Duration::ZERO).await?;
        let doing = || format!("set the offsets of group \"{}\"", self.name);
        let mut answers = response.topics.iter().flat_map(|topic| &topic.partitions);
        answers.try_for_each(|answer| match ErrorCode::from_code(answer.error_code) {
            Some(ErrorCode::UnknownMemberId) => {
                Error::check(ErrorCode::NonEmptyGroup.code(), doing, None)
            }
            _ => Error::check(answer.error_code, doing, None),
        })
    }

    /// Moves a share group's offsets in the copied partitions to its first unfinished records. That costs more requests, so a
    /// mirror does it only at its end. Also returns the finished records after those offsets.
    pub(crate) async fn advance_to_unfinished<E: Env>(
        &self,
        context: &MirrorContext<E>,
        offsets: &mut OffsetsOfGroup,
    ) -> Result<ShareStarts> {
        if !self.is_share {
            return Ok(ShareStarts::default());
        }
        let copied = Vec::from_iter(
            offsets.keys().filter(|one| context.options.topics.has(&one.topic)).cloned(),
        );
        let found = ShareStarts::find(&context.source, &self.name, &copied).await?;
        for (at, start) in &found.starts {
            offsets.entry(at.clone()).and_modify(|committed| committed.offset = *start);
        }
        Ok(found)
    }

    /// Returns the settings that a share group lacks in the target, and a warning if some cannot be copied.
    pub(crate) async fn missing_settings<E: Env>(
        &self,
        context: &MirrorContext<E>,
    ) -> MirrorResult<(Vec<(String, String)>, Option<String>)> {
        if !self.is_share {
            return Ok((Vec::new(), None));
        }
        let mut wanted = self.settings(&context.source).await.map_err(MirrorError::Source)?;
        let found = self.settings(&context.target).await.map_err(MirrorError::Target)?;
        wanted.values.retain(|key, _| wanted.own.contains(key));
        let is_on = |key: &str| wanted.values.get(key).is_some_and(|one| one == "true");
        let has_bare_letters =
            wanted.values.get(DEAD_LETTER_TOPIC).is_some_and(|one| !one.is_empty())
                && !is_on("errors.deadletterqueue.copy.record.enable");
        // Share consumers must not receive the copies that were aborted after a failure of the mirror.
        wanted.values.insert("share.isolation.level".to_owned(), "read_committed".to_owned());
        let lacking_topic = wanted
            .values
            .get(DEAD_LETTER_TOPIC)
            .filter(|one| !one.is_empty() && !context.options.topics.has(one));
        let lacking_topic = lacking_topic
            .map(|topic| format!("has the dead-letter topic \"{topic}\", which is not copied"));
        if let Some(topic) = wanted.values.get_mut(DEAD_LETTER_TOPIC)
            && context.options.topics.has(topic)
        {
            *topic = context.options.target_name(topic).to_string();
        }
        wanted
            .values
            .retain(|key, value| !found.own.contains(key) || found.values.get(key) != Some(value));
        let replaces = wanted.values.keys().any(|key| found.own.contains(key));
        // After a failover, the target's settings are the newer ones.
        if replaces && (context.options.keeps_settings || self.has_workers(&context.target).await?)
        {
            wanted.values.retain(|key, _| !found.own.contains(key));
        }
        // Check Ottla's own settings separately, because Apache Kafka would reject all settings of a request that contained one of
        // them.
        let (additions, mut missing): (Vec<_>, Vec<_>) =
            wanted.values.into_iter().partition(|(key, _)| key.starts_with("ottla."));
        if !self.takes(&context.target, &additions).await.map_err(MirrorError::Target)? {
            let warning =
                format!("loses {}, which the target does not know", settings::listed(&additions));
            return Ok((missing, Some(warning)));
        }
        missing.splice(..0, additions);
        let warning = "has dead letters that name their records by the source's offsets; only the source can redrive them";
        Ok((missing, lacking_topic.or(has_bare_letters.then(|| warning.to_owned()))))
    }

    async fn takes<E: Env>(&self, target: &Client<E>, values: &[(String, String)]) -> Result<bool> {
        if values.is_empty() {
            return Ok(true);
        }
        let changes = Vec::from_iter(
            values.iter().map(|(key, value)| ConfigChange::Set(key.into(), value.into())),
        );
        let admin = Admin::new(target.clone());
        let group = Resource::Group(self.name.clone());
        match admin.alter_configs(&group, &changes, true).await {
            Err(error) if error.code() == Some(ErrorCode::InvalidConfig) => Ok(false),
            checked => checked.map(|()| true),
        }
    }

    async fn settings<E: Env>(&self, client: &Client<E>) -> Result<DescribedSettings> {
        let names = std::slice::from_ref(&self.name);
        let described = describe(client, GROUPS, names, None).await?.pop();
        Ok(described.transpose()?.unwrap_or_default())
    }

    async fn has_workers<E: Env>(&self, target: &Client<E>) -> MirrorResult<bool> {
        match Admin::new(target.clone()).describe_share_group(&self.name).await {
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Ok(false),
            described => Ok(!described.map_err(MirrorError::Target)?.members.is_empty()),
        }
    }
}

const RETRY_PAUSE: Duration = Duration::from_millis(200);
