//! Checks that the records of a restored topic decode in their cluster as they did in the source.

use std::collections::BTreeSet;

use ottla_archive::names::SCHEMAS_TOPIC;
use ottla_archive::point::BackupPoint;
use ottla_client::copying::creation::find;
use ottla_client::copying::schemas::{NamedSchema, SchemaDefinitions};
use ottla_client::copying::walk::{RecordWalk, offset};
use ottla_client::{Client, Isolation, OffsetSpec, TopicPartition};
use ottla_env::Env;
use ottla_protocol::records::Record;
use ottla_trees::CollectTree;

use super::RestoredTopic;
use crate::committed_reader::replay;
use crate::error::BackupResult;
use crate::reader::PackAccess;

/// The schemas of a restore point, and those of them that the restored records name.
#[derive(Default)]
pub(super) struct UsedSchemas {
    definitions: SchemaDefinitions,
    known: BTreeSet<i32>,
    used: BTreeSet<i32>,
}

impl UsedSchemas {
    pub(super) async fn read<E: Env>(
        access: &PackAccess<'_, E>,
        point: &BackupPoint,
        losses: &mut Vec<String>,
    ) -> BackupResult<UsedSchemas> {
        let mut definitions = SchemaDefinitions::default();
        let apply = |record| {
            definitions.apply(&record);
            Ok(())
        };
        losses.extend(replay(access, point.topic(SCHEMAS_TOPIC), apply).await?);
        Ok(UsedSchemas {
            known: definitions.ids().collect_set(),
            definitions,
            used: BTreeSet::new(),
        })
    }

    pub(super) fn note(&mut self, record: &Record) {
        for named in NamedSchema::in_record(record) {
            if let NamedSchema::Id(id) = named
                && self.known.contains(&id)
            {
                self.used.insert(id);
            }
        }
    }

    pub(super) async fn compare<E: Env>(
        &self,
        target: &Client<E>,
        restored: &mut RestoredTopic,
    ) -> BackupResult {
        if self.used.is_empty() {
            return Ok(());
        }
        let faults = match read_target(target).await {
            Ok(theirs) => Vec::from_iter(
                self.used.iter().filter_map(|id| self.definitions.difference(*id, &theirs)),
            ),
            Err(error) if error.is_retriable() => return Err(error.into()),
            Err(error) => {
                vec![format!("the schemas that its records name cannot be checked: {error}")]
            }
        };
        restored.faults.extend(faults.iter().map(|fault| format!("{fault}; {ADVICE}")));
        Ok(())
    }
}

async fn read_target<E: Env>(target: &Client<E>) -> ottla_client::Result<SchemaDefinitions> {
    let partition = TopicPartition::new(SCHEMAS_TOPIC, 0);
    let mut definitions = SchemaDefinitions::default();
    let cluster = target.metadata(Some(std::slice::from_ref(&partition.topic))).await?;
    if find(&cluster, &partition.topic)?.is_some() {
        let end = offset(target, &partition, OffsetSpec::Latest, Isolation::ReadCommitted).await?;
        let mut walk = RecordWalk::new(target, &partition, 0..end);
        while let Some(record) = walk.next().await? {
            definitions.apply(&record);
        }
    }
    Ok(definitions)
}

const ADVICE: &str = "restore the topic _schemas into a cluster without one, or copy the schemas with `ottla mirror` from a \
                      restored cluster. --no-schemas turns this check off";
