//! The marker group: a consumer group that marks a restored topic as unfinished. Its name contains the topic's id and the number of
//! the restore point. The metadata of its committed offset stores the decisions that a resumed restore must take over.

use std::collections::{BTreeMap, BTreeSet};

use ottla_archive::point::BackupPoint;
use ottla_client::cluster::Topic;
use ottla_client::offsets::Committed;
use ottla_client::{Admin, Result, TopicPartition};
use ottla_env::Env;
use ottla_protocol::{Str, Uuid};
use ottla_trees::CollectTree;

/// The decisions of the restore that has created the topic.
pub(super) struct RestoreNotes {
    pub(super) producer_id: i64,
    /// The inherited settings for which the target cluster has the same default. They are saved because a cluster reports its
    /// defaults only while the topic does not exist yet.
    pub(super) same_defaults: BTreeSet<String>,
}

impl RestoreNotes {
    /// Reads the notes from the marker group. Returns `None` if release 0.4.0 began the restore.
    pub(super) async fn read<E: Env>(
        admin: &Admin<E>,
        group: &Str,
    ) -> Result<Option<RestoreNotes>> {
        Ok(admin.group_offsets(group).await?.into_values().find_map(|committed| {
            let mut words = committed.metadata.split_whitespace();
            let producer_id = words.next()?.parse().ok()?;
            Some(RestoreNotes {
                producer_id,
                same_defaults: words.map(str::to_owned).collect_set(),
            })
        }))
    }

    pub(super) async fn write<E: Env>(
        &self,
        admin: &Admin<E>,
        group: &Str,
        topic: &Topic,
    ) -> Result<()> {
        let keys = Vec::from_iter(self.same_defaults.iter().map(String::as_str));
        let metadata = format!("{} {}", self.producer_id, keys.join(" ")).into();
        let committed = Committed { offset: 0, leader_epoch: -1, metadata };
        admin
            .set_committed_offsets(
                group,
                &BTreeMap::from([(TopicPartition::new(&topic.name, 0), committed)]),
            )
            .await
    }
}

/// The name of the group for the topic with this id. `original` is the topic's name in the restore point.
pub(super) fn mark(id: Uuid, point: &BackupPoint, original: &str) -> Str {
    let source = point.topic(original).map_or(Uuid::ZERO, |chain| chain.id);
    format!("{MARK_PREFIX}{id}-{}.{source}", point.head.number).into()
}

pub(super) const MARK_PREFIX: &str = "ottla-restore-";
