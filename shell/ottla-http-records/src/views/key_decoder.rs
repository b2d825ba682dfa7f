//! Finds the text forms of the keys that a view reads. A view is the node's in-memory table of a compacted topic.
//!
//! One key alone does not tell whether it is a number: the bytes of some ints are letters, and some longs are valid records of another
//! topic's key schema. So all keys count as numbers while they have the same size, and one of them can be nothing else.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client::ConsumedRecord;
use ottla_env::{Env, MonoTime};
use ottla_http::error::HttpResult;
use ottla_http::started::StartedNode;
use ottla_http::work::WorkOwner;

use super::key_kind::KeyKind;
use crate::finder::{KeySubject, SchemaName};
use crate::key_text;
use crate::schemas::RecordSchemas;
use crate::topics::FoundTopic;

/// It outlasts a reload of its view, so that the new load knows the kind of the keys from the start.
pub(super) struct KeyDecoder<'a> {
    node: &'a StartedNode,
    topic: &'a FoundTopic,
    pub(super) kind: KeyKind,
    /// Whether an earlier key would get another text form if the kind changed.
    has_ambiguous_key: bool,
    may_skip_registry: bool,
    /// Some of the schemas that keys name, and that the registry has lacked, each with the last kind of subject that would change its key.
    missing: BTreeMap<SchemaName, KeySubject>,
    checked_at: MonoTime,
}

pub(super) struct DecodedKey {
    /// The result of [`key_text::of_record`].
    pub(super) text: Option<String>,
    /// Whether the key has a schema of the subject `TOPIC-key`.
    pub(super) has_own_schema: bool,
}

impl<'a> KeyDecoder<'a> {
    pub(super) fn new(node: &'a StartedNode, topic: &'a FoundTopic) -> KeyDecoder<'a> {
        KeyDecoder {
            node,
            topic,
            kind: KeyKind::Unknown,
            has_ambiguous_key: false,
            may_skip_registry: true,
            missing: BTreeMap::new(),
            checked_at: node.env.now(),
        }
    }

    /// `None` if earlier keys need other text forms, so that the view must be loaded again.
    pub(super) async fn decode(
        &mut self,
        records: &[ConsumedRecord],
    ) -> HttpResult<Option<Vec<DecodedKey>>> {
        let mut keys = self.decode_each(records).await?;
        let had_numbers = matches!(self.kind, KeyKind::Numbers(_));
        let mut ambiguous = Vec::new();
        for (record, decoded) in records.iter().zip(&mut keys) {
            let Some(key) = &record.key else { continue };
            let is_number =
                decoded.text.as_ref().is_some_and(|text| key_text::shows_number(key, text));
            self.kind = match decoded.has_own_schema {
                true => KeyKind::Mixed,
                false => self.kind.with_key(key, is_number),
            };
            if !is_number {
                ambiguous.extend(key_text::number_of(key).map(|number| (decoded, number)));
            }
        }
        let has_numbers = matches!(self.kind, KeyKind::Numbers(_));
        if had_numbers != has_numbers && std::mem::take(&mut self.has_ambiguous_key) {
            return Ok(None);
        }
        self.has_ambiguous_key |= !ambiguous.is_empty();
        if has_numbers {
            ambiguous
                .into_iter()
                .for_each(|(decoded, number)| decoded.text = Some(number.to_string()));
        }
        Ok(Some(keys))
    }

    async fn decode_each(&mut self, records: &[ConsumedRecord]) -> HttpResult<Vec<DecodedKey>> {
        if !records.iter().any(key_text::may_have_schema) {
            let texts = records.iter().map(|record| key_text::of_bytes(record.key.as_ref()?));
            return Ok(texts.map(|text| DecodedKey { text, has_own_schema: false }).collect());
        }
        let schemas = RecordSchemas::of(self.node)?;
        let work = self.node.workers.work(&WorkOwner::Topic(self.topic.id), true);
        let decoding = async {
            let mut keys = Vec::with_capacity(records.len());
            for record in records {
                keys.push(self.decode_one(&schemas, record).await?);
                work.yield_if_due().await;
            }
            Ok(keys)
        };
        let keys = work.run(decoding).await;
        schemas
            .finder
            .missing()
            .into_iter()
            .for_each(|name| self.note_missing(name, KeySubject::OfValues));
        keys
    }

    /// Numbers and UUIDs may begin like a schema id, and must not wait for a registry that is away.
    async fn decode_one(
        &mut self,
        schemas: &RecordSchemas,
        record: &ConsumedRecord,
    ) -> HttpResult<DecodedKey> {
        let key = record.key.as_deref().unwrap_or_default();
        let plain = || DecodedKey { text: key_text::of_bytes(key), has_own_schema: false };
        let mut has_own_schema = false;
        if let Some(id) = key_text::schema_id(record) {
            if self.may_skip_registry && self.kind == KeyKind::Numbers(key.len()) {
                self.has_ambiguous_key |= id > 0;
                self.note_missing(SchemaName::Id(id, true), KeySubject::Own);
                return Ok(plain());
            }
            let subject = schemas.finder.key_subject(id, &self.topic.name).await?;
            if subject >= KeySubject::Unknown {
                let may_be_long = key.len() == size_of::<i64>();
                self.note_missing(
                    SchemaName::Id(id, true),
                    if may_be_long { KeySubject::Other } else { KeySubject::OfValues },
                );
                return Ok(plain());
            }
            has_own_schema = subject == KeySubject::Own;
        }
        Ok(DecodedKey { text: key_text::of_record(schemas, record).await?, has_own_schema })
    }

    fn note_missing(&mut self, name: SchemaName, subject: KeySubject) {
        if self.missing.len() < MISSING_MAX {
            self.missing.entry(name).or_insert(subject);
        }
    }

    /// Whether a schema has come after its records, as in an import. The view must then be loaded again.
    pub(super) async fn has_new_schema(&mut self) -> bool {
        let env = &self.node.env;
        if self.missing.is_empty() || env.now().since(self.checked_at) < CHECK_INTERVAL {
            return false;
        }
        self.checked_at = env.now();
        let Ok(schemas) = RecordSchemas::of(self.node) else { return false };
        let checking = async {
            for (name, wanted) in &self.missing {
                let is_found = match name {
                    SchemaName::Id(id, _) => schemas
                        .finder
                        .key_subject(*id, &self.topic.name)
                        .await
                        .is_ok_and(|subject| subject <= *wanted),
                    SchemaName::Guid(_) => {
                        schemas.finder.find(*name, &self.topic.name).await.is_ok()
                    }
                };
                if is_found {
                    return true;
                }
            }
            false
        };
        let is_found = env.timeout(CHECK_MAX, checking).await.unwrap_or(false);
        if is_found {
            // The new load must ask the registry about each key, or it could miss the same schema again.
            *self =
                KeyDecoder { may_skip_registry: false, ..KeyDecoder::new(self.node, self.topic) };
        }
        is_found
    }
}

const MISSING_MAX: usize = 16;
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The view reads no records during a check.
const CHECK_MAX: Duration = Duration::from_millis(200);
