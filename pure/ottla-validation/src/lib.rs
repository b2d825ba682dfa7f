//! The schema validation that a topic requires for its records, and the trait through which a broker has them checked. The broker
//! knows the schema registry only through this trait, so it can be built without the schema libraries (ADR 55).

use std::future::ready;
use std::pin::Pin;

use bytes::Bytes;
use ottla_protocol::records::BatchError;

/// Checks batches against the schemas of a registry.
pub trait SchemaJudge: Send + Sync {
    /// Checks one batch of a topic against the schemas in memory, without any I/O. `waited` is the result of the last call of
    /// `read_schemas` since the batch arrived.
    fn check_batch(
        &self,
        topic: (&str, &TopicValidation),
        batch: &Bytes,
        waited: RegistryWait,
    ) -> BatchVerdict;

    /// Reads new schemas from the registry's topic. It reads only briefly if `may_be_brief` is set and the registry's state is
    /// merely stale; otherwise it reads to the end of the topic.
    fn read_schemas(&self, may_be_brief: bool) -> ReadingSchemas<'_>;
}

pub type ReadingSchemas<'a> = Pin<Box<dyn Future<Output = RegistryWait> + Send + 'a>>;

/// How the schema registry last updated its state for one produce request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RegistryWait {
    None,
    Refreshed,
    CaughtUp,
    Failed,
}

/// The validation that a topic requires: for its keys, for its values, or both.
#[derive(Debug, PartialEq, Eq)]
pub struct TopicValidation {
    pub demands: Vec<SchemaDemand>,
    /// Limit for a decompressed batch.
    pub unpacked_bytes_max: usize,
}

/// A topic's validation settings for its keys, or for its values.
#[derive(Debug, PartialEq, Eq)]
pub struct SchemaDemand {
    pub is_key: bool,
    /// The Java class that names the subject of a record.
    pub strategy: String,
    /// The context of the subjects and the ids. Empty for the default one.
    pub context: String,
    /// Whether the payload must decode.
    pub decodes: bool,
}

/// The result of the check of a batch.
#[derive(Debug, PartialEq, Eq)]
pub enum BatchVerdict {
    Accepted,
    /// The registry's state is stale. A brief read of its topic is enough.
    NeedsRefresh,
    /// The registry is not loaded, lacks a schema, or is too busy. It must read its topic to the end.
    NeedsCatchUp,
    /// The index of each bad record, with the reason.
    Refused(Vec<(i32, String)>),
    Unreadable(BatchError),
}

/// The validator of a build without a schema registry. It rejects every batch, because accepting one would ignore the topic's
/// settings.
pub struct WithoutSchemas;

impl SchemaJudge for WithoutSchemas {
    fn check_batch(&self, _: (&str, &TopicValidation), _: &Bytes, _: RegistryWait) -> BatchVerdict {
        let reason = "The topic validates its records, and this broker was built without the feature `schemas`. \
                      Build it with that feature, or turn the topic's validation off.";
        BatchVerdict::Refused(vec![(0, reason.to_owned())])
    }

    fn read_schemas(&self, _: bool) -> ReadingSchemas<'_> {
        Box::pin(ready(RegistryWait::Failed))
    }
}
