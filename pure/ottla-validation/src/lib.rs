//! The demands of a topic on the schemas of its records, and the trait by which a broker has them checked. The broker
//! knows the schema registry only by this trait, so it builds without the libraries for schemas (ADR 55).

use std::future::ready;
use std::pin::Pin;

use bytes::Bytes;
use ottla_protocol::records::BatchError;

/// Checks batches against the schemas of a registry.
pub trait SchemaJudge: Send + Sync {
    /// Checks one batch of a topic, without a request. `waited` is the last read since the batch arrived.
    fn check_batch(
        &self,
        topic: (&str, &TopicValidation),
        batch: &Bytes,
        waited: RegistryWait,
    ) -> BatchVerdict;

    /// Reads the registry's topic: briefly if `may_be_brief` and the state is only old, and otherwise to its end.
    fn read_schemas(&self, may_be_brief: bool) -> ReadingSchemas<'_>;
}

pub type ReadingSchemas<'a> = Pin<Box<dyn Future<Output = RegistryWait> + Send + 'a>>;

/// The last thing that the schema registry did for one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RegistryWait {
    None,
    Refreshed,
    CaughtUp,
    Failed,
}

/// The demands of a topic: one for its keys, one for its values, or both.
#[derive(Debug, PartialEq, Eq)]
pub struct TopicValidation {
    pub demands: Vec<SchemaDemand>,
    /// Limit for a decompressed batch.
    pub unpacked_bytes_max: usize,
}

/// The settings of a topic for its keys, or for its values.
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
    /// The registry's state is old. A brief read is enough.
    NeedsRefresh,
    /// The registry is not loaded, lacks a schema, or is too busy. It must read to the end.
    NeedsCatchUp,
    /// The index of each bad record, with the reason.
    Refused(Vec<(i32, String)>),
    Unreadable(BatchError),
}

/// The judge of a program without a registry. It refuses every batch: to accept one would ignore its topic's settings.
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
