//! Restores one topic into a live cluster: it checks the target, creates the topic, produces the records, sets the groups, and
//! compares the result with the restore point.
//!
//! The committed records are produced in order, so the n-th record of a partition gets offset n. A restore that was killed resumes
//! at the target's end offsets. While the topic is unfinished, a marker group whose name contains the new topic's id exists, so a
//! resumed restore never writes to any other topic.
//!
//! A restore point is one state of the cluster in a backup. The target is the cluster that receives the topic.

use std::time::Duration;

use ottla_archive::names;
use ottla_archive::point::{BackupPoint, PointHead, StoredTopic};
use ottla_client::cluster::Topic;
use ottla_client::copying::append::new_producer_id;
use ottla_client::{Admin, Client};
use ottla_env::Env;
use ottla_protocol::{ErrorCode, Str, Uuid};

use crate::committed_reader::OutcomeReader;
use crate::error::{BackupError, BackupResult};
use crate::progress::BackupProgress;
use crate::reader::PackAccess;
use crate::vault::{BackupVault, PointChoice};
use crate::{lost_records, namesakes, pins};

mod groups;
mod mark;
mod records;
mod rights;
mod schemas;
mod settings;

use groups::StoredGroups;
use mark::{MARK_PREFIX, RestoreNotes, mark};
use records::TopicLoader;
use schemas::UsedSchemas;
use settings::CopyPlan;

#[derive(Debug, Clone)]
pub struct RestoreTopic {
    /// The name in the backup.
    pub topic: Str,
    /// Chooses among several topics of that name.
    pub topic_id: Option<Uuid>,
    /// The name in the cluster.
    pub name: Str,
    pub choice: PointChoice,
    pub with_groups: bool,
    /// Checks that the cluster has the schemas that the records name.
    pub checks_schemas: bool,
    /// A tiered topic becomes a plain one.
    pub without_tier: bool,
    /// A damaged pack (backup object) loses only its own records, and does not end the restore.
    pub skips_damage: bool,
}

#[derive(Debug, Clone, Default)]
pub struct RestoredTopic {
    pub head: PointHead,
    pub records: i64,
    pub groups: usize,
    pub partitions: usize,
    pub replicas: usize,
    pub is_tiered: bool,
    /// The limits of retention that are -1 on the restored topic, so that old records are not deleted at once. Each has the value to
    /// set later, or `None` if the topic should inherit it.
    pub paused: Vec<(&'static str, Option<String>)>,
    /// The other topics of this name in the backup.
    pub namesakes: Vec<StoredTopic>,
    /// Says how the topic is unlike its original, although it is complete.
    pub differences: Vec<String>,
    /// Says what the topic or its groups lack. With any of these the restore has failed.
    pub faults: Vec<String>,
    /// The offsets that were in damaged packs.
    pub losses: Vec<String>,
}

/// # Errors
/// If the cluster has the topic, unless an earlier call has left it unfinished. If the cluster cannot take the topic or
/// its groups as they were, before anything is created.
pub async fn restore_topic<E: Env>(
    vault: &BackupVault<E>,
    client: &Client<E>,
    wanted: &RestoreTopic,
    progress: &BackupProgress,
) -> BackupResult<RestoredTopic> {
    if names::is_coordinators(&wanted.name) {
        return Err(BackupError::Refused(format!(
            "only a restore of the whole cluster brings {} back",
            wanted.name
        )));
    }
    let admin = Admin::new(client.clone());
    let mut restored = RestoredTopic::default();
    let (point, unfinished) = match find_unfinished(vault, &admin, wanted).await? {
        Some((point, topic)) => (point, Some(topic)),
        None => {
            let (point, others) =
                namesakes::choose(vault, (&wanted.topic, wanted.topic_id), wanted.choice).await?;
            restored.namesakes = others;
            (point, None)
        }
    };
    let number = point.head.number;
    let choice = if unfinished.is_some() { PointChoice::Number(number) } else { wanted.choice };
    let topic_id = point.topic(&wanted.topic).map(|chain| chain.id);
    restored.differences = lost_records::check_restore(vault, choice, number, topic_id).await?;
    let access = PackAccess { vault, progress, point: number, skips_damage: wanted.skips_damage };
    let restoring = Box::pin(restore_from(access, client, wanted, point, unfinished, restored));
    let target = format!("{:?} {}", client.options().bootstrap, wanted.name);
    pins::while_pinned(vault, number, &target, restoring).await
}

/// Creates the topic, or continues the `unfinished` one, and adds the results to `restored`.
async fn restore_from<E: Env>(
    access: PackAccess<'_, E>,
    client: &Client<E>,
    wanted: &RestoreTopic,
    point: BackupPoint,
    unfinished: Option<Topic>,
    mut restored: RestoredTopic,
) -> BackupResult<RestoredTopic> {
    let admin = Admin::new(client.clone());
    let chain = point.topic(&wanted.topic).expect("the point was chosen for this topic");
    let groups = match wanted.with_groups {
        true => StoredGroups::read(&access, (&point, chain), &mut restored.losses).await?,
        false => StoredGroups::default(),
    };
    rights::check(client, &wanted.name, groups.names()).await?;
    let notes = match &unfinished {
        Some(topic) => RestoreNotes::read(&admin, &mark(topic.id, &point, &wanted.topic)).await?,
        None => None,
    };
    let same_defaults = notes.as_ref().map(|notes| &notes.same_defaults);
    let plan =
        CopyPlan::new(client, (&point, chain), wanted, unfinished.is_some(), same_defaults).await?;
    groups.check_idle(&admin).await?;
    let mut schemas = match wanted.checks_schemas {
        true => UsedSchemas::read(&access, &point, &mut restored.losses).await?,
        false => UsedSchemas::default(),
    };
    let mut reader = OutcomeReader::open(&access, chain).await?;
    let producer_id = match &notes {
        Some(notes) => notes.producer_id,
        None => new_producer_id(client).await?,
    };
    if unfinished.is_some() && notes.is_none() {
        // A restore that release 0.4.0 began used another producer id, so its requests in flight would not be rejected as
        // duplicates. Wait for them.
        client.env().sleep(SETTLE).await;
    }
    let topic = match unfinished {
        Some(topic) => topic,
        None => plan.create(client).await?,
    };
    let group = mark(topic.id, &point, &wanted.topic);
    RestoreNotes { producer_id, same_defaults: plan.same_defaults.clone() }
        .write(&admin, &group, &topic)
        .await?;
    let mut loader =
        TopicLoader::open(client, &topic.name, producer_id, groups.translations(chain)).await?;
    loader.load(&mut reader, &mut schemas).await?;
    restored.losses.extend(reader.packs.losses());
    groups.set(client, (&point, &topic), &loader.translations, &mut restored).await?;
    // Compare before the final settings are applied: compaction is still off, so the topic must have every record.
    loader.compare(&mut restored).await?;
    plan.finish(client, &mut restored).await?;
    schemas.compare(client, &mut restored).await?;
    admin.delete_group(&group).await?;
    Ok(RestoredTopic { head: point.head.clone(), ..restored })
}

/// The restore point and the topic of a restore that has begun. Fails if the cluster has another topic of this name.
async fn find_unfinished<E: Env>(
    vault: &BackupVault<E>,
    admin: &Admin<E>,
    wanted: &RestoreTopic,
) -> BackupResult<Option<(BackupPoint, Topic)>> {
    let name = &wanted.name;
    let topic = match admin.describe_topic(name).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => return Ok(None),
        described => described?,
    };
    let prefix = format!("{MARK_PREFIX}{}-", topic.id);
    let begun = admin.list_groups().await?.into_iter().find_map(|one| {
        let number: u64 = one.group.strip_prefix(&prefix)?.split('.').next()?.parse().ok()?;
        Some((number, one.group))
    });
    let Some((number, group)) = begun else {
        return Err(BackupError::Refused(format!(
            "the cluster has a topic \"{name}\"; restore under another name with --as, or delete it first"
        )));
    };
    let point = vault.point(number).await?.ok_or_else(|| {
        BackupError::NotFound(format!(
            "topic \"{name}\" has an unfinished restore from point {number}, which has expired or is not in {}; delete the \
             topic, and restore it from another point",
            vault.url()
        ))
    })?;
    let is_meant =
        wanted.topic_id.is_none_or(|id| point.topic(&wanted.topic).is_some_and(|one| one.id == id));
    if !is_meant
        || !wanted.choice.agrees_with(number)
        || mark(topic.id, &point, &wanted.topic) != group
    {
        return Err(BackupError::Refused(format!(
            "topic \"{name}\" has an unfinished restore of another topic or point, from point {number}; repeat that \
             command, or delete the topic first"
        )));
    }
    Ok(Some((point, topic)))
}

const SETTLE: Duration = Duration::from_secs(1);
