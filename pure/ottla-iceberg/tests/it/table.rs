//! A table in memory. Each commit passes through the stored form of its metadata.

use bytes::Bytes;
use ottla_iceberg::metadata::TableMetadata;
use ottla_iceberg::names;
use ottla_iceberg::pending::PendingRecords;
use ottla_iceberg::rows::RowEncoder;
use ottla_iceberg::table::{TableChange, TableState};
use ottla_iceberg::value_plans::KnownSchemas;
use ottla_protocol::records::RecordRef;
use ottla_schema::framing::{RecordPart, SchemaIdentifier};
use ottla_schema::{JsonStyle, ParsedSchema, SchemaFormat};
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::record::Field;
use serde_json::Value;

pub(crate) struct TestTable {
    pub(crate) state: TableState,
    known: KnownSchemas,
    pub(crate) is_named: bool,
    pub(crate) now_ms: i64,
    /// The warnings of the last commit.
    pub(crate) notes: Vec<String>,
    pub(crate) empty_columns: Vec<String>,
}

impl TestTable {
    pub(crate) fn new() -> TestTable {
        let metadata = TableMetadata::new("/t".to_owned(), Default::default(), [7; 16]);
        let state = TableState { metadata, sealed_manifests: Vec::new(), recent_files: Vec::new() };
        TestTable {
            state,
            known: KnownSchemas::new(),
            is_named: true,
            now_ms: 0,
            notes: Vec::new(),
            empty_columns: Vec::new(),
        }
    }

    pub(crate) fn with_columns(columns: &str) -> TestTable {
        let mut table = TestTable::new();
        table.state.metadata.properties.settings.columns = columns.parse().unwrap();
        table
    }

    /// Registers a schema, and returns the value for this JSON. `path` is Protobuf's message path.
    pub(crate) fn value(
        &mut self,
        format: SchemaFormat,
        schema: &str,
        path: &[i32],
        json: &str,
    ) -> Vec<u8> {
        let schema = ParsedSchema::parse(format, schema, &[]).unwrap();
        let id = self.known.len() as i32 + 1;
        let payload = match format {
            SchemaFormat::Json => json.into(),
            _ => schema.from_json_in(JsonStyle::Plain, path, json).unwrap(),
        };
        self.known.insert((RecordPart::Value, SchemaIdentifier::Id(id)), Ok(schema));
        let path = path.iter().flat_map(|index| [2, 2 * *index as u8]);
        [0].into_iter().chain(id.to_be_bytes()).chain(path).chain(payload).collect()
    }

    /// Returns the new files.
    pub(crate) fn commit_files(
        &mut self,
        values: &[impl AsRef<[u8]>],
        rows_max: usize,
    ) -> Vec<Bytes> {
        let mut pending = PendingRecords::default();
        for (offset, value) in values.iter().enumerate() {
            pending.push(0, &RecordRef::of_legacy(offset as i64, 0, None, Some(value.as_ref())));
        }
        let metadata = &self.state.metadata;
        let properties = metadata.properties.clone();
        let mut encoder = RowEncoder::new(
            &mut pending,
            &self.known,
            metadata.schema(),
            properties,
            self.state.rows(),
            self.is_named,
            Some(&ottla_iceberg::masks::HashKey::new(b"a key of 16 bytes").unwrap()),
        );
        let version = metadata.version + 1;
        let mut files = Vec::new();
        let mut contents = Vec::new();
        while !encoder.is_done() {
            let name = names::data_file(version, encoder.schema.schema_id, files.len() as u64);
            let (file, bytes) = encoder.next_file(name, rows_max).unwrap();
            files.push(file);
            contents.push(bytes);
        }
        self.empty_columns = encoder.empty_declared_columns();
        let RowEncoder { schema, properties, notes, .. } = encoder;
        self.notes = notes;
        let change = TableChange::Append {
            files,
            schema,
            position: Default::default(),
            properties: Box::new(properties),
        };
        self.state = self.state.prepare(change, "/t", self.now_ms, 2 * version as u64).next;
        assert_eq!(
            TableMetadata::decode(version, &self.state.metadata.encode()).unwrap(),
            self.state.metadata
        );
        contents
    }

    /// Returns the new rows, with the cells that come from the value and are not null.
    pub(crate) fn commit(&mut self, values: &[impl AsRef<[u8]>]) -> Vec<String> {
        const OTHERS: [&str; 5] = [
            "kafka_partition",
            "kafka_offset",
            "kafka_timestamp",
            "kafka_tombstone",
            "kafka_headers",
        ];
        let mut rows = Vec::new();
        for file in self.commit_files(values, 100_000) {
            for row in SerializedFileReader::new(file).unwrap().get_row_iter(None).unwrap() {
                let cells = row.unwrap().into_columns().into_iter();
                let cells = cells.filter(|(name, cell)| {
                    *cell != Field::Null && !OTHERS.contains(&name.as_str())
                });
                rows.push(
                    Vec::from_iter(cells.map(|(name, cell)| format!("{name}={}", shown(&cell))))
                        .join(" "),
                );
            }
        }
        rows
    }

    /// Makes the table one that release 0.6.0 has left.
    pub(crate) fn return_to_format_1(&mut self) {
        let metadata = &mut self.state.metadata;
        let mut file: Value = serde_json::from_slice(&metadata.encode()).unwrap();
        file["properties"]["ottla.lake.format"] = "1".into();
        *metadata = TableMetadata::decode(metadata.version, file.to_string().as_bytes()).unwrap();
    }
}

fn shown(cell: &Field) -> String {
    match cell {
        Field::Str(text) => text.clone(),
        Field::TimestampMicros(micros) => format!("{micros}us"),
        Field::Date(days) => format!("{days}d"),
        other => other.to_string(),
    }
}
