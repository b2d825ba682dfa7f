//! Turns pending records into data files. Each record becomes one row, whatever its bytes are.

use std::borrow::Cow;

use ottla_schema::framing::{FramedPayload, RecordPart};
use ottla_schema::{JsonStyle, ParsedSchema, SchemaFormat};
use parquet::errors::ParquetError;

use crate::data_file::{
    DataFileWriter, EncodedFile, EncodingHints, ROW_GROUP_BYTES, SMALL_FILE_BYTES,
};
use crate::evolution::SchemaEvolution;
use crate::json_shredder::{JsonFit, whole_json};
use crate::leaf::LeafBuffer;
use crate::masks::{HashKey, MaskKind, MaskTree};
use crate::parquet_schema;
use crate::pending::{PendingRecord, PendingRecords};
use crate::properties::TableProperties;
use crate::schema::{KAFKA_LEAVES, KafkaLeaf, TIMESTAMPS_MS, TableSchema};
use crate::value_plans::{KnownSchemas, PlanOrReason, ValuePlans, declared_fields};

pub struct RowEncoder<'a> {
    records: &'a PendingRecords,
    known: &'a KnownSchemas,
    plans: ValuePlans,
    masks: MaskTree,
    /// The index of the next record.
    next: usize,
    /// The empty buffers of the last file.
    leaves: Option<Vec<LeafBuffer>>,
    hints: EncodingHints,
    /// For each leaf, whether a row has had a value in it.
    is_filled: Vec<bool>,
    /// The table's schema, with the columns that these records add.
    pub schema: TableSchema,
    /// The table's properties, with these columns and the rows that are encoded so far.
    pub properties: TableProperties,
    /// What the user should know about the new columns.
    pub notes: Vec<String>,
    /// The first new row with a `kafka_error`.
    pub first_error: Option<String>,
}

/// A key or a value in Kafka's own columns.
#[derive(Default)]
struct PlainCells<'a> {
    text: Option<Cow<'a, str>>,
    bytes: Option<&'a [u8]>,
}

#[derive(Default)]
struct ValueCells<'a> {
    plain: PlainCells<'a>,
    /// Whether the leaves after Kafka's own have this row.
    is_shredded: bool,
    type_name: Option<&'a str>,
    error: Option<String>,
}

impl<'a> RowEncoder<'a> {
    /// `is_named` says that this run declares columns for the topic by its name, and not by a pattern.
    pub fn new(
        records: &'a mut PendingRecords,
        known: &'a KnownSchemas,
        current: &TableSchema,
        mut properties: TableProperties,
        table_rows: i64,
        is_named: bool,
        hash_key: Option<&HashKey>,
    ) -> RowEncoder<'a> {
        if !properties.settings.masks.is_empty() {
            for part in [RecordPart::Value, RecordPart::Key] {
                let fields = declared_fields(records, known, part);
                properties.settings.masks.follow_renames(part, &fields);
            }
        }
        let masks = MaskTree::new(&properties.settings.masks, hash_key);
        let mut evolution = SchemaEvolution {
            schema: current.clone(),
            field_columns: std::mem::take(&mut properties.field_columns),
            notes: Vec::new(),
        };
        let plans = ValuePlans::new(
            records,
            known,
            &properties,
            table_rows,
            is_named,
            &masks.value,
            &mut evolution,
        );
        let SchemaEvolution { mut schema, field_columns, notes } = evolution;
        schema.schema_id += i32::from(schema != *current);
        records.sort_by_time();
        RowEncoder {
            records,
            known,
            plans,
            masks,
            next: 0,
            leaves: None,
            hints: EncodingHints::default(),
            is_filled: vec![false; schema.first_leaf(schema.fields.len())],
            schema,
            properties: TableProperties { field_columns, ..properties },
            notes,
            first_error: None,
        }
    }

    /// The paths of the declared columns that are null in all encoded rows. Their names may be mistyped.
    pub fn empty_declared_columns(&self) -> Vec<String> {
        let Some(Ok(plan)) = &self.plans.declared else { return Vec::new() };
        let empty =
            plan.root.scalars().into_iter().filter(|node| !self.is_filled[node.leaves.start]);
        let declared = self.properties.settings.columns.paths();
        empty.map(|node| node.path.clone()).filter(|path| declared.contains(path)).collect()
    }

    /// A field of the records whose name differs only in case from a part of one of these paths.
    pub fn field_in_other_case(&self, paths: &[String]) -> Option<String> {
        fn find(json: &serde_json::Value, path: &str) -> Option<String> {
            if let Some(items) = json.as_array() {
                return items.iter().find_map(|item| find(item, path));
            }
            let (name, rest) = path.split_once('.').unwrap_or((path, ""));
            let name = name.trim_end_matches("[]");
            match json.get(name) {
                Some(inner) => find(inner, rest),
                None => {
                    json.as_object()?.keys().find(|key| key.eq_ignore_ascii_case(name)).cloned()
                }
            }
        }
        let rows = if paths.is_empty() { 0 } else { self.records.count() };
        let values = (0..rows).filter_map(|index| self.records.get(index).value);
        values
            .filter_map(|value| serde_json::from_slice(value).ok())
            .find_map(|json| paths.iter().find_map(|path| find(&json, path)))
    }

    pub fn is_done(&self) -> bool {
        self.next == self.records.count()
    }

    /// Encodes the next records. It takes more than `rows_max` only while the file is small.
    pub fn next_file(
        &mut self,
        name: String,
        rows_max: usize,
    ) -> Result<EncodedFile, ParquetError> {
        let left = self.records.count() - self.next;
        let start = self.next;
        let rows = left.div_ceil(left.div_ceil(rows_max).max(1));
        let mut end = start + rows;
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
            for (is_filled, leaf) in self.is_filled.iter_mut().zip(&leaves) {
                *is_filled |= leaf.has_values();
            }
            file.add_leaves(&mut leaves)?;
            if self.next == end && file.bytes() < SMALL_FILE_BYTES {
                let enough = (end - start).saturating_mul(SMALL_FILE_BYTES) / file.bytes();
                end = (start + enough).max(end + rows).min(self.records.count());
            }
        }
        self.leaves = Some(leaves);
        self.hints = file.hints();
        file.finish(name)
    }

    fn add_row(&mut self, record: &PendingRecord<'a>, row: usize, leaves: &mut [LeafBuffer]) {
        let mut errors = Vec::new();
        let key = self.key(record).unwrap_or_else(|reason| {
            if !record.key.is_some_and(may_be_long) {
                errors.push(format!("key: {reason}"));
            }
            PlainCells { text: None, bytes: record.key }
        });
        let key = self.masked_key(key).unwrap_or_else(|reason| {
            errors.push(format!("key: left out, because it may have a hidden field: {reason}"));
            PlainCells::default()
        });
        let ValueCells { plain: value, is_shredded, type_name, error } =
            self.value(record, leaves).unwrap_or_else(|reason| match self.masks.value.is_empty() {
                true => ValueCells {
                    plain: PlainCells { text: None, bytes: record.value },
                    error: Some(reason),
                    ..ValueCells::default()
                },
                false => ValueCells {
                    error: Some(format!("left out, because it may have a hidden field: {reason}")),
                    ..ValueCells::default()
                },
            });
        errors.extend(error.map(|reason| format!("value: {reason}")));
        if !is_shredded {
            for leaf in &mut leaves[KAFKA_LEAVES..] {
                leaf.truncate(row);
                leaf.push_levels(0, 0);
            }
        }
        if let (Some(leaf), Some(name)) = (self.plans.type_leaf, type_name) {
            leaves[leaf].truncate(row);
            leaves[leaf].push_bytes(name.as_bytes(), 0);
        }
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
        add_headers(record, &self.masks, leaves);
        if let Some(error) = error {
            self.properties.error_rows.count += 1;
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

    /// A key that is a JSON object may have the same fields as the value.
    fn masked_key(&self, key: PlainCells<'a>) -> Result<PlainCells<'a>, String> {
        let text = match (self.masks.of_key, &key.text) {
            // A decoded key is JSON, and a string must get the same hash as in a value.
            (Some(MaskKind::Hash), Some(Cow::Owned(json))) => self.masks.hash_json(json),
            (Some(kind), text) => {
                let bytes = text.as_deref().map(str::as_bytes).or(key.bytes);
                bytes.and_then(|bytes| self.masks.hide(kind, bytes))
            }
            (None, _) if self.masks.value.is_empty() => return Ok(key),
            (None, Some(text)) => match self.masks.mask_text(&self.masks.value, text)? {
                None => return Ok(key),
                masked => masked,
            },
            (None, None) if key.bytes.is_some_and(may_have_schema) => {
                return Err(NOT_TEXT.to_owned());
            }
            (None, None) => return Ok(key),
        };
        Ok(PlainCells { text: text.map(Cow::Owned), bytes: None })
    }

    /// Returns the text itself if the table hides no field.
    fn masked_json(&self, text: &'a str) -> Result<Cow<'a, str>, String> {
        match self.masks.value.is_empty() {
            true => Ok(text.into()),
            false => self.masks.mask_json(text).map(Cow::Owned),
        }
    }

    /// After an error, the row keeps the value's bytes, unless the table hides fields.
    fn value(
        &self,
        record: &PendingRecord<'a>,
        leaves: &mut [LeafBuffer],
    ) -> Result<ValueCells<'_>, String> {
        let Some((framed, schema)) = self.schema_of(record, RecordPart::Value)? else {
            let mut plain = PlainCells::of(record.value);
            if let Some(Cow::Borrowed(text)) = plain.text {
                plain.text = Some(self.masked_json(text)?);
            }
            return match (&self.plans.declared, plain) {
                (Some(plan), PlainCells { text: Some(text), .. }) => {
                    Ok(self.json_value(plan, text, leaves))
                }
                (plan, PlainCells { bytes: Some(_), .. })
                    if plan.is_some() || !self.masks.value.is_empty() =>
                {
                    Err(NOT_TEXT.to_owned())
                }
                (_, plain) => Ok(ValueCells { plain, ..ValueCells::default() }),
            };
        };
        let (path, payload) = framed.split(schema.format()).map_err(|error| error.to_string())?;
        let key = (framed.identifier, path);
        let plan = self.plans.by_schema.get(&key).ok_or("the schema has no such message")?;
        let type_name = plan.type_names.of(payload);
        if schema.format() == SchemaFormat::Json {
            let text = str::from_utf8(payload).map_err(|_| NOT_TEXT)?.trim_matches(JSON_SPACE);
            let cells = match plan.columns.as_ref().or(self.plans.declared.as_ref()) {
                Some(plan) => self.json_value(plan, self.masked_json(text)?, leaves),
                None => ValueCells {
                    plain: PlainCells::text(self.masked_json(text)?),
                    ..ValueCells::default()
                },
            };
            if !cells.is_shredded {
                whole_json(text)?;
            }
            return Ok(ValueCells { type_name, ..cells });
        }
        let columns = plan.columns.as_ref().expect("only a JSON Schema may have no columns");
        columns
            .as_ref()?
            .shred(schema, &key.1, payload, &self.masks, leaves)
            .map_err(|error| error.to_string())?;
        Ok(ValueCells { is_shredded: true, type_name, ..ValueCells::default() })
    }

    fn json_value(
        &self,
        plan: &PlanOrReason,
        text: Cow<'a, str>,
        leaves: &mut [LeafBuffer],
    ) -> ValueCells<'a> {
        let shredded = match plan {
            Ok(plan) => plan.shred_json(&text, leaves),
            Err(reason) => Err(reason.clone()),
        };
        let is_shredded = shredded.is_ok();
        let drops_text =
            self.properties.settings.drops_json_text && matches!(shredded, Ok(JsonFit::Fits));
        let error = match shredded {
            Ok(JsonFit::Fits | JsonFit::Empty) => None,
            Ok(JsonFit::Misfit(reason)) | Err(reason) => Some(reason),
        };
        let plain = if drops_text { PlainCells::default() } else { PlainCells::text(text) };
        ValueCells { plain, is_shredded, type_name: None, error }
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
            Some(Ok(text)) if !text.contains('\0') => PlainCells::text(text),
            _ => PlainCells { text: None, bytes },
        }
    }

    fn text(text: impl Into<Cow<'a, str>>) -> PlainCells<'a> {
        PlainCells { text: Some(text.into()), bytes: None }
    }
}

/// A Java long looks as if it named a schema. So such a key always keeps its bytes, and it is no error if it does not decode.
fn may_be_long(key: &[u8]) -> bool {
    key.len() == size_of::<i64>()
}

/// Whether a key begins like one with a schema, and is too long to be a number.
fn may_have_schema(key: &[u8]) -> bool {
    key.len() > size_of::<i64>() && key[0] == 0
}

fn add_headers(record: &PendingRecord<'_>, masks: &MaskTree, leaves: &mut [LeafBuffer]) {
    const EMPTY_LIST: i16 = 1;
    if record.header_count == 0 {
        leaves[KafkaLeaf::HeaderKey as usize].push_levels(EMPTY_LIST, 0);
        leaves[KafkaLeaf::HeaderValue as usize].push_levels(EMPTY_LIST, 0);
    }
    for (index, (name, value)) in record.headers().enumerate() {
        let repetition = i16::from(index > 0);
        leaves[KafkaLeaf::HeaderKey as usize]
            .push_bytes(String::from_utf8_lossy(name).as_bytes(), repetition);
        let hidden = masks.of_headers.map(|kind| value.and_then(|bytes| masks.hide(kind, bytes)));
        let value = hidden.as_ref().map_or(value, |hash| hash.as_deref().map(str::as_bytes));
        leaves[KafkaLeaf::HeaderValue as usize].push_optional(value, repetition);
    }
}

/// A file of this size gets no further row group. It is held in memory, because a killed upload in parts would keep its space.
const FILE_BYTES: usize = 24 << 20;
const MEASURE_EVERY_BYTES: usize = 4096;
const NO_TIMESTAMP: i64 = -1;
const NOT_TEXT: &str = "this is not JSON: it is not text in UTF-8";
const JSON_SPACE: [char; 4] = [' ', '\t', '\n', '\r'];

#[cfg(test)]
mod tests {
    use ottla_protocol::records::RecordRef;
    use ottla_random::SplitMix;
    use ottla_schema::framing::SchemaIdentifier;
    use ottla_schema::limits::MAX_PAYLOAD_DEPTH;
    use parquet::file::reader::{FileReader, SerializedFileReader};
    use parquet::record::RowAccessor;

    use super::*;

    #[test]
    fn values_and_nulls_keep_their_rows_across_batches_and_after_a_dictionary_has_overflowed() {
        // The keys hardly compress, so that 2,000 of them are no small file.
        let noise = |offset: i64| {
            let mut random = SplitMix::new(offset as u64);
            String::from_iter((0..100).map(|_| format!("{:016x}", random.next_u64())))
        };
        let keys = Vec::from_iter(
            (0..4000).map(|offset| (offset, (offset % 7 > 1).then(|| noise(offset)))),
        );
        let mut pending = PendingRecords::default();
        for (offset, key) in &keys {
            pending.push(
                0,
                &RecordRef::of_legacy(*offset, 0, key.as_deref().map(str::as_bytes), None),
            );
        }
        let known = KnownSchemas::new();
        let mut encoder = RowEncoder::new(
            &mut pending,
            &known,
            &TableSchema::default(),
            TableProperties::default(),
            0,
            true,
            None,
        );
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
            let mut encoder = RowEncoder::new(
                &mut pending,
                &known,
                &TableSchema::default(),
                TableProperties::default(),
                0,
                true,
                None,
            );
            let (file, _) = encoder.next_file(String::new(), 1).unwrap();
            assert_eq!((file.rows, encoder.properties.error_rows.count), (1, errors));
        }
    }
}
