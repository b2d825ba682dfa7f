//! A record of a topic, and the schemas that its key and its value name.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_client::ConsumedRecord;
use ottla_console::pages::records::TransactionMark;
use ottla_console::payload::DecodedPayload;
use ottla_env::Env;
use ottla_http::call::HttpCall;
use ottla_http::error::HttpResult;
use ottla_http::memory::{HeldMemory, HttpMemory};
use ottla_http::started::StartedNode;
use ottla_http_records::finder::SchemaAudience;
pub(super) use ottla_http_records::finder::SchemaName;
use ottla_http_records::payload::{self, RecordPart};
use ottla_http_records::schemas::RecordSchemas;
use ottla_protocol::records::RecordRef;
use ottla_schema::limits::MAX_CACHED_SCHEMA_BYTES;
use ottla_schema::{JsonStyle, ParsedSchema, SchemaFormat, TypedJson, framing};
use ottla_table::{PartView, RecordView};
use ottla_trees::CollectTree;

/// Binary data often looks as if it began with a schema id, and each unknown id costs a request. After this many unknown ids, only
/// ids that are small enough to be real are looked up.
const UNKNOWN_MAX: usize = 16;
const LIKELY_ID_MAX: i32 = 1 << 20;
const NAMES_MAX: usize = 1024;
/// The maximum number of headers that are copied from a record. A compressed batch of a few kilobytes can have millions of empty
/// headers, and each copy costs memory.
const HEADERS_KEPT_MAX: usize = 10_000;
const LOOK_UP_MAX: Duration = Duration::from_secs(2);

/// A copy of a record, so that it does not keep the whole fetch response in memory.
#[derive(Debug, Clone)]
pub(super) struct StoredRecord {
    pub(super) partition: i32,
    pub(super) offset: i64,
    pub(super) timestamp: i64,
    pub(super) is_append_time: bool,
    pub(super) transaction: Option<TransactionMark>,
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    /// The first headers. The record has `headers_count` in all.
    headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    pub(super) headers_count: usize,
    size: usize,
    _memory: Arc<HeldMemory>,
}

impl StoredRecord {
    pub(super) fn of(
        partition: i32,
        record: &RecordRef<'_>,
        (is_append_time, transaction): (bool, Option<TransactionMark>),
        memory: &Arc<HttpMemory>,
    ) -> HttpResult<StoredRecord> {
        let size = size_of_parts(record.key, record.value, record.headers());
        Ok(StoredRecord {
            _memory: Arc::new(memory.hold_if_large(size)?),
            partition,
            offset: record.offset,
            timestamp: record.timestamp,
            is_append_time,
            transaction,
            key: record.key.map(<[u8]>::to_vec),
            value: record.value.map(<[u8]>::to_vec),
            headers: record
                .headers()
                .take(HEADERS_KEPT_MAX)
                .map(|(name, value)| (name.to_vec(), value.map(<[u8]>::to_vec)))
                .collect(),
            headers_count: record.headers_count,
            size,
        })
    }

    pub(super) fn of_consumed(
        record: &ConsumedRecord,
        memory: &Arc<HttpMemory>,
    ) -> HttpResult<StoredRecord> {
        let size = payload::size_of_record(record);
        let headers = record.headers.iter().take(HEADERS_KEPT_MAX);
        Ok(StoredRecord {
            _memory: Arc::new(memory.hold_if_large(size)?),
            partition: record.partition,
            offset: record.offset,
            timestamp: record.timestamp,
            is_append_time: false,
            transaction: None,
            key: record.key.as_deref().map(<[u8]>::to_vec),
            value: record.value.as_deref().map(<[u8]>::to_vec),
            headers: headers
                .map(|(name, value)| {
                    (name.as_bytes().to_vec(), value.as_deref().map(<[u8]>::to_vec))
                })
                .collect(),
            headers_count: record.headers.len(),
            size,
        })
    }

    pub(super) fn has_all_headers(&self) -> bool {
        self.headers.len() == self.headers_count
    }

    pub(super) fn bytes(&self, part: RecordPart) -> Option<&[u8]> {
        if part == RecordPart::Key { self.key.as_deref() } else { self.value.as_deref() }
    }

    pub(super) fn header_pairs(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        self.headers.iter().map(|(name, value)| (&name[..], value.as_deref()))
    }

    pub(super) fn size(&self) -> usize {
        self.size
    }

    pub(super) fn framed(&self, part: RecordPart) -> Option<FramedPayload<'_>> {
        FramedPayload::of(self.bytes(part)?, part, self.header_pairs())
    }
}

/// The bytes of key, value and headers.
pub(super) fn size_of_parts<'a>(
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
) -> usize {
    let size = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    size(key) + size(value) + headers.map(|(name, value)| name.len() + size(value)).sum::<usize>()
}

/// A key or value that seems to name a schema.
pub(super) struct FramedPayload<'a> {
    pub(super) name: SchemaName,
    /// The payload after the schema id.
    pub(super) rest: &'a [u8],
    whole: &'a [u8],
}

impl<'a> FramedPayload<'a> {
    pub(super) fn of(
        whole: &'a [u8],
        part: RecordPart,
        headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> Option<FramedPayload<'a>> {
        let header =
            if part == RecordPart::Key { framing::KEY_HEADER } else { framing::VALUE_HEADER };
        let guid = headers.filter(|(name, _)| *name == header.as_bytes()).last();
        let (name, rest) = match guid.and_then(|(_, value)| framing::header_guid(value?)) {
            Some((guid, rest)) => (SchemaName::Guid(guid), rest),
            None => framing::schema_id(whole)
                .filter(|(id, _)| *id > 0)
                .map(|(id, rest)| (SchemaName::Id(id, part == RecordPart::Key), rest))?,
        };
        Some(FramedPayload { name, rest, whole })
    }
}

/// The schemas that have been looked up.
#[derive(Clone, Default)]
pub(super) struct KnownSchemas {
    found: BTreeMap<SchemaName, Option<Arc<ParsedSchema>>>,
    unknown: usize,
    /// The topic of the records, and who reads them. If `None`, no schema is found.
    scope: Option<(String, SchemaAudience)>,
    /// The memory of the schemas in `found`.
    held_bytes: usize,
}

impl KnownSchemas {
    pub(super) fn new(call: &HttpCall) -> HttpResult<KnownSchemas> {
        let audience = SchemaAudience::Caller(Arc::clone(call.node()?), call.caller.clone());
        let scope = Some((call.parameter("topic").to_owned(), audience));
        Ok(KnownSchemas { scope, ..KnownSchemas::default() })
    }

    /// Whether [`Self::look_up`] would ask for this name.
    pub(super) fn lacks(&self, name: SchemaName) -> bool {
        let is_likely = self.unknown < UNKNOWN_MAX || name <= SchemaName::Id(LIKELY_ID_MAX, true);
        let has_room = self.found.len() < NAMES_MAX && self.held_bytes < MAX_CACHED_SCHEMA_BYTES;
        is_likely && has_room && !self.found.contains_key(&name)
    }

    /// A schema that the registry does not give in time counts as unknown, and its records are shown as bytes.
    pub(super) async fn look_up(&mut self, node: &StartedNode, names: BTreeSet<SchemaName>) {
        let reading = RecordSchemas::of(node).ok().zip(self.scope.clone());
        let reading =
            reading.map(|(schemas, (topic, audience))| (schemas.for_audience(audience), topic));
        let deadline = node.env.now() + LOOK_UP_MAX;
        for name in names {
            if !self.lacks(name) {
                continue;
            }
            let asking = async {
                let (schemas, topic) = reading.as_ref()?;
                schemas.finder.find(name, topic).await.ok()
            };
            let schema = node
                .env
                .timeout(deadline - node.env.now().min(deadline), asking)
                .await
                .ok()
                .flatten();
            self.unknown += usize::from(schema.is_none());
            self.held_bytes += schema.as_ref().map_or(0, |schema| schema.memory_bytes());
            self.found.insert(name, schema);
        }
    }

    pub(super) async fn look_up_for(&mut self, node: &StartedNode, record: &StoredRecord) {
        let names = [RecordPart::Key, RecordPart::Value]
            .into_iter()
            .filter_map(|part| Some(record.framed(part)?.name));
        self.look_up(node, names.collect_set()).await;
    }

    /// A subject and a version with the schema of a key or a value, if that schema has been found.
    pub(super) async fn subject_of(
        &self,
        call: &HttpCall,
        record: &StoredRecord,
        part: RecordPart,
    ) -> Option<(String, i32)> {
        let name = record.framed(part)?.name;
        self.found.get(&name)?.as_ref()?;
        let (topic, audience) = self.scope.clone()?;
        let schemas = RecordSchemas::of(call.node().ok()?).ok()?.for_audience(audience);
        let found = schemas.finder.version_to_show(name, &topic, part.name()).await?;
        Some((found.subject.to_string(), found.version))
    }

    /// `None` unless the schema is known and all bytes fit it.
    pub(super) fn read(&self, framed: &FramedPayload<'_>) -> Option<DecodedPayload> {
        let (schema, json) = self.decode(framed)?;
        let id = if let SchemaName::Id(id, _) = framed.name { Some(id) } else { None };
        let kind = match schema.format() {
            SchemaFormat::Avro => "Avro",
            SchemaFormat::Protobuf => "Protobuf",
            SchemaFormat::Json => "JSON Schema",
        };
        Some(DecodedPayload { kind, id, json: json.text })
    }

    /// Like [`Self::read`], for a filter or an export.
    pub(super) fn typed(&self, framed: &FramedPayload<'_>) -> Option<TypedJson> {
        self.decode(framed).map(|(_, json)| json)
    }

    /// Presents a record to a filter or an export. The view lacks the record's position in the log.
    pub(super) fn view<T>(
        &self,
        record: &StoredRecord,
        look: impl FnOnce(&RecordView<'_>) -> T,
    ) -> T {
        let parts = [RecordPart::Key, RecordPart::Value];
        let typed = parts.map(|part| self.typed(&record.framed(part)?));
        let [key, value] =
            [0, 1].map(|at| PartView::new(record.bytes(parts[at]), typed[at].as_ref()));
        let headers: Vec<_> = record.header_pairs().collect();
        look(&RecordView { key, value, headers: &headers, ..RecordView::default() })
    }

    fn decode(&self, framed: &FramedPayload<'_>) -> Option<(&ParsedSchema, TypedJson)> {
        let schema = self.found.get(&framed.name)?.as_ref()?;
        let (path, payload) = framing::message_path(schema.format(), framed.rest).ok()?;
        let payload = if let SchemaName::Guid(_) = framed.name { framed.whole } else { payload };
        let json = ottla_env::contained(|| schema.to_typed_json(JsonStyle::Plain, &path, payload));
        Some((schema, json.ok()?.ok()?))
    }

    /// Whether encoding a part's JSON again gives the same bytes. It may not, for example if the bytes have fields that the schema
    /// does not know.
    pub(super) fn can_rewrite(&self, record: &StoredRecord, part: RecordPart, json: &str) -> bool {
        let compare = || {
            let framed = record.framed(part)?;
            let schema = self.found.get(&framed.name)?.as_ref()?;
            let (path, payload) = framing::message_path(schema.format(), framed.rest).ok()?;
            let mut old = payload.to_vec();
            let mut new = schema.from_json_in(JsonStyle::Plain, &path, json).ok()?;
            // A key must keep exactly its bytes. A value may differ in the order of its fields and map entries, and in the spaces
            // of its JSON.
            if part == RecordPart::Value {
                old.sort_unstable();
                new.sort_unstable();
            }
            Some(old == new || part == RecordPart::Value && schema.format() == SchemaFormat::Json)
        };
        compare() == Some(true)
    }

    pub(super) fn read_part(
        &self,
        record: &StoredRecord,
        part: RecordPart,
    ) -> Option<DecodedPayload> {
        self.read(&record.framed(part)?)
    }
}
