//! Turns pending records into data files. Each record becomes one row, whatever its bytes are.

use std::borrow::Cow;
use std::collections::BTreeMap;

use ottla_schema::framing::{FramedPayload, RecordPart, SchemaIdentifier};
use ottla_schema::{JsonStyle, ParsedSchema, SchemaFormat};
use parquet::errors::ParquetError;

use crate::data_file::{DataFileWriter, EncodedFile, EncodingHints, ROW_GROUP_BYTES};
use crate::evolution::ValueMapping;
use crate::leaf::LeafBuffer;
use crate::parquet_schema;
use crate::pending::{PendingRecord, PendingRecords};
use crate::schema::{KAFKA_LEAVES, KafkaLeaf, TableSchema};
use crate::shredder::ShreddingPlan;

/// The registry's answers: a schema, or the reason why there is none. A key or value whose identifier is missing here is not decoded.
pub type KnownSchemas = BTreeMap<(RecordPart, SchemaIdentifier), Result<ParsedSchema, String>>;

pub struct RowEncoder<'a> {
    records: &'a PendingRecords,
    known: &'a KnownSchemas,
    /// By the value's schema, and Protobuf's message path.
    plans: BTreeMap<(SchemaIdentifier, Vec<i32>), Result<ShreddingPlan, String>>,
    /// The index of the next record.
    next: usize,
    /// The empty buffers of the last file.
    leaves: Option<Vec<LeafBuffer>>,
    hints: EncodingHints,
    /// The table's schema, with the columns that these records add.
    pub schema: TableSchema,
    /// What the user should know about the new columns.
    pub notes: Vec<String>,
    /// The number of rows with a `kafka_error`, and the first of these.
    pub error_rows: u64,
    pub first_error: Option<String>,
}

/// A key or a value that has no columns of its own.
#[derive(Default)]
struct PlainCells<'a> {
    text: Option<Cow<'a, str>>,
    bytes: Option<&'a [u8]>,
}

impl<'a> RowEncoder<'a> {
    pub fn new(
        records: &'a mut PendingRecords,
        known: &'a KnownSchemas,
        current: &TableSchema,
    ) -> RowEncoder<'a> {
        let mut schema = current.clone();
        let mut notes = Vec::new();
        let mappings = Vec::from_iter(value_schemas(records, known).into_iter().filter_map(
            |(key, parsed)| {
                let mapping =
                    ValueMapping::new(&parsed.type_tree(&key.1)?, &mut schema, &mut notes);
                Some((key, mapping))
            },
        ));
        schema.schema_id += i32::from(schema != *current);
        let plans = mappings
            .into_iter()
            .map(|(key, mapping)| {
                (key, mapping.map(|mapping| ShreddingPlan::new(&mapping, &schema)))
            })
            .collect();
        records.sort_by_time();
        RowEncoder {
            records,
            known,
            plans,
            next: 0,
            leaves: None,
            hints: EncodingHints::default(),
            schema,
            notes,
            error_rows: 0,
            first_error: None,
        }
    }

    pub fn is_done(&self) -> bool {
        self.next == self.records.count()
    }

    /// Encodes the next records, but at most `rows_max`.
    pub fn next_file(
        &mut self,
        name: String,
        rows_max: usize,
    ) -> Result<EncodedFile, ParquetError> {
        let left = self.records.count() - self.next;
        let end = self.next + left.div_ceil(left.div_ceil(rows_max).max(1));
        let mut file = DataFileWriter::new(parquet_schema::of(&self.schema)?, &self.hints)?;
        let mut leaves = self.leaves.take().unwrap_or_else(|| file.empty_leaves());
        while self.next < end && file.bytes() < FILE_BYTES {
            let mut unmeasured_bytes = 0;
            for row in 0..end - self.next {
                let record = self.records.get(self.next);
                self.add_row(&record, row, &mut leaves);
                self.next += 1;
                unmeasured_bytes += leaves.len() + record.value.map_or(0, <[u8]>::len);
                if unmeasured_bytes >= MEASURE_EVERY_BYTES {
                    unmeasured_bytes = 0;
                    if leaves.iter().map(LeafBuffer::memory_bytes).sum::<usize>() >= ROW_GROUP_BYTES
                    {
                        break;
                    }
                }
            }
            file.add_leaves(&mut leaves)?;
        }
        self.leaves = Some(leaves);
        self.hints = file.hints();
        file.finish(name)
    }

    fn add_row(&mut self, record: &PendingRecord<'a>, row: usize, leaves: &mut [LeafBuffer]) {
        let mut errors = Vec::new();
        let mut keep_bytes = |part: RecordPart, reason: String| {
            let bytes = record.part(part);
            if !bytes.is_some_and(|bytes| part == RecordPart::Key && may_be_long(bytes)) {
                errors.push(format!("{}: {reason}", part.name()));
            }
            PlainCells { text: None, bytes }
        };
        let key = self.key(record).unwrap_or_else(|reason| keep_bytes(RecordPart::Key, reason));
        let value = self
            .value(record, leaves)
            .unwrap_or_else(|reason| Some(keep_bytes(RecordPart::Value, reason)));
        if value.is_some() {
            for leaf in &mut leaves[KAFKA_LEAVES..] {
                leaf.truncate(row);
                leaf.push_levels(0, 0);
            }
        }
        let value = value.unwrap_or_default();
        let timestamps = &mut leaves[KafkaLeaf::Timestamp as usize];
        match record.timestamp {
            NO_TIMESTAMP => timestamps.push_levels(0, 0),
            ms if TIMESTAMPS_MS.contains(&ms) => timestamps.push_number(ms * 1000, 0),
            ms => {
                timestamps.push_levels(0, 0);
                errors.push(format!("timestamp: {ms} ms is not in the years 1 to 9999"));
            }
        }
        let error = (!errors.is_empty()).then(|| errors.join("; "));
        leaves[KafkaLeaf::Partition as usize].push_number(record.partition.into(), 0);
        leaves[KafkaLeaf::Offset as usize].push_number(record.offset, 0);
        leaves[KafkaLeaf::Tombstone as usize].push_number(record.value.is_none().into(), 0);
        let mut push =
            |leaf: KafkaLeaf, bytes: Option<&[u8]>| leaves[leaf as usize].push_optional(bytes, 0);
        push(KafkaLeaf::Key, key.text.as_deref().map(str::as_bytes));
        push(KafkaLeaf::KeyBytes, key.bytes);
        push(KafkaLeaf::Value, value.text.as_deref().map(str::as_bytes));
        push(KafkaLeaf::ValueBytes, value.bytes);
        push(KafkaLeaf::Error, error.as_deref().map(str::as_bytes));
        add_headers(record, leaves);
        if let Some(error) = error {
            self.error_rows += 1;
            self.first_error.get_or_insert_with(|| {
                format!("partition {}, offset {}, {error}", record.partition, record.offset)
            });
        }
    }

    fn key(&self, record: &PendingRecord<'a>) -> Result<PlainCells<'a>, String> {
        let Some((framed, schema)) = self.schema_of(record, RecordPart::Key)? else {
            return Ok(PlainCells::of(record.key));
        };
        let json = framed
            .split(schema.format())
            .and_then(|(path, payload)| schema.to_json_in(JsonStyle::Plain, &path, payload));
        let text = Some(json.map_err(|error| error.to_string())?.into());
        Ok(PlainCells { text, bytes: record.key.filter(|key| may_be_long(key)) })
    }

    /// `None` if the value has gone to the columns of its fields.
    fn value(
        &self,
        record: &PendingRecord<'a>,
        leaves: &mut [LeafBuffer],
    ) -> Result<Option<PlainCells<'a>>, String> {
        let Some((framed, schema)) = self.schema_of(record, RecordPart::Value)? else {
            return Ok(Some(PlainCells::of(record.value)));
        };
        let (path, payload) = framed.split(schema.format()).map_err(|error| error.to_string())?;
        if schema.format() == SchemaFormat::Json {
            let json = serde_json::from_slice::<&serde_json::value::RawValue>(payload)
                .map_err(|error| format!("this is not JSON: {error}"))?;
            return Ok(Some(PlainCells { text: Some(json.get().into()), bytes: None }));
        }
        let key = (framed.identifier, path);
        let plan = self.plans.get(&key).ok_or("the schema has no such message")?.as_ref()?;
        plan.shred(schema, &key.1, payload, leaves)
            .map(|()| None)
            .map_err(|error| error.to_string())
    }

    #[inline(always)]
    fn schema_of(
        &self,
        record: &PendingRecord<'a>,
        part: RecordPart,
    ) -> Result<Option<(FramedPayload<'a>, &'a ParsedSchema)>, String> {
        let Some(framed) = record.framed(part) else { return Ok(None) };
        let Some(answer) = self.known.get(&(part, framed.identifier)) else { return Ok(None) };
        Ok(Some((framed, answer.as_ref()?)))
    }
}

impl<'a> PlainCells<'a> {
    /// A small binary number is valid UTF-8, but text has no zero byte.
    fn of(bytes: Option<&'a [u8]>) -> PlainCells<'a> {
        match bytes.map(str::from_utf8) {
            Some(Ok(text)) if !text.contains('\0') => {
                PlainCells { text: Some(text.into()), bytes: None }
            }
            _ => PlainCells { text: None, bytes },
        }
    }
}

/// The schemas of the values, with Protobuf's message paths. They are in the order of their ids, so that the older of two types gets the plain name.
fn value_schemas<'a>(
    records: &PendingRecords,
    known: &'a KnownSchemas,
) -> BTreeMap<(SchemaIdentifier, Vec<i32>), &'a ParsedSchema> {
    let mut used = BTreeMap::new();
    let mut has_paths = false;
    for named in records.identifiers.iter().filter(|(part, _)| *part == RecordPart::Value) {
        match known.get(named) {
            Some(Ok(parsed)) if parsed.format() == SchemaFormat::Protobuf => has_paths = true,
            Some(Ok(parsed)) => drop(used.insert((named.1, Vec::new()), parsed)),
            _ => {}
        }
    }
    if has_paths {
        for index in 0..records.count() {
            if let Some(framed) = records.get(index).framed(RecordPart::Value)
                && let Some(Ok(parsed)) = known.get(&(RecordPart::Value, framed.identifier))
                && let Ok((path, _)) = framed.split(parsed.format())
            {
                used.insert((framed.identifier, path), parsed);
            }
        }
    }
    used
}

/// A Java long looks as if it named a schema. So such a key always keeps its bytes, and it is no error if it does not decode.
fn may_be_long(key: &[u8]) -> bool {
    key.len() == size_of::<i64>()
}

fn add_headers(record: &PendingRecord<'_>, leaves: &mut [LeafBuffer]) {
    const EMPTY_LIST: i16 = 1;
    if record.header_count == 0 {
        leaves[KafkaLeaf::HeaderKey as usize].push_levels(EMPTY_LIST, 0);
        leaves[KafkaLeaf::HeaderValue as usize].push_levels(EMPTY_LIST, 0);
    }
    for (index, (name, value)) in record.headers().enumerate() {
        let repetition = i16::from(index > 0);
        leaves[KafkaLeaf::HeaderKey as usize]
            .push_bytes(String::from_utf8_lossy(name).as_bytes(), repetition);
        leaves[KafkaLeaf::HeaderValue as usize].push_optional(value, repetition);
    }
}

/// A file of this size gets no further row group. It is held in memory, because a killed upload in parts would keep its space.
const FILE_BYTES: usize = 24 << 20;
const MEASURE_EVERY_BYTES: usize = 4096;
const NO_TIMESTAMP: i64 = -1;
const TIMESTAMPS_MS: std::ops::Range<i64> = -62_135_596_800_000..253_402_300_800_000;

#[cfg(test)]
mod tests {
    use ottla_protocol::records::RecordRef;
    use ottla_schema::limits::MAX_PAYLOAD_DEPTH;
    use parquet::file::reader::{FileReader, SerializedFileReader};
    use parquet::record::RowAccessor;

    use super::*;

    #[test]
    fn values_and_nulls_keep_their_rows_across_batches_and_after_a_dictionary_has_overflowed() {
        let keys = Vec::from_iter(
            (0..4000).map(|offset| (offset, (offset % 7 > 1).then(|| format!("{offset:0100}")))),
        );
        let mut pending = PendingRecords::default();
        for (offset, key) in &keys {
            pending.push(
                0,
                &RecordRef::of_legacy(*offset, 0, key.as_deref().map(str::as_bytes), None),
            );
        }
        let known = KnownSchemas::new();
        let mut encoder = RowEncoder::new(&mut pending, &known, &TableSchema::default());
        let mut found = Vec::new();
        for has_dictionary in [true, false] {
            let reader =
                SerializedFileReader::new(encoder.next_file(String::new(), 2000).unwrap().1)
                    .unwrap();
            let column = reader.metadata().row_group(0).column(KafkaLeaf::Key as usize);
            assert_eq!(column.dictionary_page_offset().is_some(), has_dictionary);
            found.extend(reader.get_row_iter(None).unwrap().map(Result::unwrap).map(|row| {
                (
                    row.get_long(KafkaLeaf::Offset as usize).unwrap(),
                    row.get_string(KafkaLeaf::Key as usize).ok().cloned(),
                )
            }));
        }
        assert_eq!(found, keys);
    }

    #[test]
    fn the_deepest_value_fits_the_stack_and_a_deeper_one_gets_an_error() {
        let text = r#"{"type": "record", "name": "Link", "fields": [{"name": "next", "type": ["null", "Link"]}]}"#;
        let schema = ParsedSchema::parse(SchemaFormat::Avro, text, &[]).unwrap();
        let known =
            KnownSchemas::from([((RecordPart::Value, SchemaIdentifier::Id(1)), Ok(schema))]);
        for (depth, errors) in [(MAX_PAYLOAD_DEPTH, 0), (MAX_PAYLOAD_DEPTH + 1, 1)] {
            let value = [&[0, 0, 0, 0, 1][..], &vec![2; depth - 1], &[0]].concat();
            let mut pending = PendingRecords::default();
            pending.push(0, &RecordRef::of_legacy(0, 0, None, Some(&value)));
            let mut encoder = RowEncoder::new(&mut pending, &known, &TableSchema::default());
            let (file, _) = encoder.next_file(String::new(), 1).unwrap();
            assert_eq!((file.rows, encoder.error_rows), (1, errors));
        }
    }
}
