//! Sets the offsets of the consumer groups and share groups of a restored topic, and the settings that they lack.

use std::collections::{BTreeMap, BTreeSet};

use ottla_archive::chain::TopicChain;
use ottla_archive::groups::{GroupPositions, OffsetTranslation};
use ottla_archive::layout::own_settings;
use ottla_archive::names::{OFFSETS_TOPIC, SHARE_TOPIC};
use ottla_archive::point::BackupPoint;
use ottla_client::admin::{ConfigChange, Resource};
use ottla_client::cluster::Topic;
use ottla_client::copying::creation::find;
use ottla_client::copying::description::{GROUPS, describe};
use ottla_client::copying::queues::{
    DEAD_LETTER_TOPIC, QueueProgress, QueueStates, finish_jobs, joined,
};
use ottla_client::offsets::Committed;
use ottla_client::{Admin, Client, Error, TopicPartition};
use ottla_env::Env;
use ottla_metadata::image::ResourceType;
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;

use super::RestoredTopic;
use super::mark::MARK_PREFIX;
use crate::committed_reader::replay;
use crate::error::{BackupError, BackupResult};
use crate::reader::PackAccess;

/// The groups that a topic has in a restore point, by name and partition.
#[derive(Default)]
pub(super) struct StoredGroups {
    consumers: BTreeMap<Str, BTreeMap<i32, (i64, Str)>>,
    /// The share groups, each with the offset of its first unfinished record.
    queues: BTreeMap<Str, BTreeMap<i32, (i64, QueueProgress)>>,
}

impl StoredGroups {
    pub(super) async fn read<E: Env>(
        access: &PackAccess<'_, E>,
        (point, chain): (&BackupPoint, &TopicChain),
        losses: &mut Vec<String>,
    ) -> BackupResult<StoredGroups> {
        let mut positions = GroupPositions::default();
        let apply = |record| Ok(positions.apply_offset(&chain.name, record)?);
        losses.extend(replay(access, point.topic(OFFSETS_TOPIC), apply).await?);
        let mut states = QueueStates::default();
        let apply = |record| Ok(states.apply(record, |_, id| id == chain.id)?);
        losses.extend(replay(access, point.topic(SHARE_TOPIC), apply).await?);
        let exists =
            |partition: i32| usize::try_from(partition).is_ok_and(|at| at < chain.partitions.len());
        let mut groups = StoredGroups::default();
        for ((group, partition), position) in positions.0 {
            if exists(partition) && !group.starts_with(MARK_PREFIX) {
                groups.consumers.entry(group).or_default().insert(partition, position);
            }
        }
        for ((group, _, partition), progress) in states.0 {
            if let Some(start) = progress.start().filter(|_| exists(partition)) {
                groups.queues.entry(group).or_default().insert(partition, (start, progress));
            }
        }
        Ok(groups)
    }

    /// Fails if a group has members.
    ///
    /// A consumer outlives the deletion of its topic, and reads the restored one as soon as it exists. Its offsets cannot
    /// be set while it runs, so it would process all records again. So the restore must refuse before it creates the topic.
    pub(super) async fn check_idle<E: Env>(&self, admin: &Admin<E>) -> BackupResult {
        let names = self.names();
        if names.is_empty() {
            return Ok(());
        }
        let is_idle =
            |state: &str| ["", "Empty", "Dead"].iter().any(|one| one.eq_ignore_ascii_case(state));
        let listed = admin.list_groups().await?.into_iter();
        let active = listed.filter(|one| names.contains(&one.group) && !is_idle(&one.state));
        let active = Vec::from_iter(active.map(|one| format!("\"{}\"", one.group)));
        if active.is_empty() {
            return Ok(());
        }
        Err(BackupError::Refused(format!(
            "these groups of the topic have members, which would read it before their offsets are set: {}. Stop them and \
             repeat the command, or repeat it with --no-groups. Nothing was changed",
            active.join(", ")
        )))
    }

    /// For each partition, a translation of all offsets that the groups need.
    pub(super) fn translations(&self, chain: &TopicChain) -> Vec<OffsetTranslation> {
        let mut positions = vec![Vec::new(); chain.partitions.len()];
        for (partition, (offset, _)) in self.consumers.values().flatten() {
            positions[*partition as usize].push(*offset);
        }
        for (partition, (start, progress)) in self.queues.values().flatten() {
            let bounds =
                progress.finished_from(*start).into_iter().flat_map(|one| [one.start, one.end]);
            positions[*partition as usize].extend(bounds.chain([*start]));
        }
        positions.into_iter().map(OffsetTranslation::of).collect()
    }

    pub(super) async fn set<E: Env>(
        &self,
        client: &Client<E>,
        (point, topic): (&BackupPoint, &Topic),
        translations: &[OffsetTranslation],
        restored: &mut RestoredTopic,
    ) -> BackupResult {
        let place = |partition: &i32| TopicPartition::new(&topic.name, *partition);
        let translate =
            |partition: &i32, offset: i64| translations[*partition as usize].translated(offset);
        let admin = Admin::new(client.clone());
        for (group, positions) in &self.consumers {
            let offsets = positions.iter().map(|(partition, (offset, metadata))| {
                let offset = translate(partition, *offset);
                (
                    place(partition),
                    Committed { offset, leader_epoch: -1, metadata: metadata.clone() },
                )
            });
            admin
                .set_committed_offsets(group, &offsets.collect_map())
                .await
                .map_err(|error| refusal(group, error))?;
        }
        for (group, states) in &self.queues {
            let starts = states
                .iter()
                .map(|(partition, (start, _))| (place(partition), translate(partition, *start)));
            admin
                .set_share_group_offsets(group, &starts.collect_map())
                .await
                .map_err(|error| refusal(group, error))?;
            for (partition, (start, progress)) in states {
                let finished = progress.finished_from(*start).into_iter();
                let finished = joined(
                    finished
                        .map(|one| translate(partition, one.start)..translate(partition, one.end)),
                );
                if finished.is_empty() {
                    continue;
                }
                match finish_jobs(client, group, (topic, *partition), &finished).await {
                    Err(error) if !error.is_retriable() => restored.faults.push(format!(
                        "queue \"{group}\" will run {} finished jobs again: {error}",
                        finished.iter().map(|one| one.end - one.start).sum::<i64>()
                    )),
                    outcome => outcome?,
                }
            }
        }
        for group in self.names() {
            match add_settings(client, point, group).await {
                Ok(difference) => restored.differences.extend(difference),
                Err(error) if error.is_retriable() => return Err(error.into()),
                Err(error) => restored
                    .faults
                    .push(format!("group \"{group}\" may lack its settings: {error}")),
            }
        }
        restored.groups = self.consumers.len() + self.queues.len();
        Ok(())
    }

    pub(super) fn names(&self) -> BTreeSet<&Str> {
        self.consumers.keys().chain(self.queues.keys()).collect_set()
    }
}

/// Sets the group settings from the restore point that the group lacks in the target; existing settings are newer, and stay.
/// Reports a dead-letter topic that is missing.
async fn add_settings<E: Env>(
    client: &Client<E>,
    point: &BackupPoint,
    group: &Str,
) -> Result<Option<String>, Error> {
    let stored = own_settings(point, ResourceType::Group, group);
    if stored.is_empty() {
        return Ok(None);
    }
    let described = describe(client, GROUPS, std::slice::from_ref(group), None).await?.pop();
    let mut found = described.transpose()?.unwrap_or_default();
    let mut changes = Vec::new();
    for (key, value) in stored.into_iter().filter(|(key, _)| !found.own.contains(key.as_str())) {
        found.values.insert(key.to_string(), value.to_string());
        changes.push(ConfigChange::Set(key, value));
    }
    if !changes.is_empty() {
        Admin::new(client.clone())
            .alter_configs(&Resource::Group(group.clone()), &changes, false)
            .await?;
    }
    let Some(name) =
        found.values.get(DEAD_LETTER_TOPIC).filter(|name| !name.is_empty()).map(Str::from)
    else {
        return Ok(None);
    };
    let cluster = client.metadata(Some(std::slice::from_ref(&name))).await?;
    let is_missing = match find(&cluster, &name) {
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
            return Ok(Some(format!(
                "this user may not describe \"{name}\", the dead-letter topic of queue \"{group}\"; check that it exists"
            )));
        }
        found => found?.is_none(),
    };
    Ok(is_missing.then(|| format!("the cluster lacks \"{name}\", the dead-letter topic of queue \"{group}\"; restore it too")))
}

fn refusal(group: &Str, error: Error) -> BackupError {
    match error.code() {
        Some(ErrorCode::NonEmptyGroup) => BackupError::Refused(format!(
            "the records are restored, but group \"{group}\" has got members meanwhile, which may have read them; stop \
             them and repeat the command, or repeat it with --no-groups"
        )),
        _ => error.into(),
    }
}
