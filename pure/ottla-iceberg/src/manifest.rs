//! Manifests, which list data files, and manifest lists, which list the manifests of a snapshot. The `.avsc` files have their fields.

use ottla_schema::framing::{put_zigzag, take_zigzag};

use crate::container::{self, put_bytes, put_longs, skip_pairs, take_longs};
use crate::names;
use crate::pending::take_field;
use crate::schema::TableSchema;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DataFile {
    pub name: String,
    pub rows: i64,
    pub bytes: i64,
    /// The counts and bounds of its columns, as a manifest encodes them.
    pub(crate) metrics: Vec<u8>,
    /// The snapshot that has added the file.
    pub(crate) snapshot_id: i64,
    pub(crate) sequence_number: i64,
}

/// An entry of a manifest list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ManifestFile {
    pub name: String,
    bytes: i64,
    sequence_number: i64,
    min_sequence_number: i64,
    snapshot_id: i64,
    /// The numbers of added, existing and deleted files, and of their rows.
    files: [i64; 3],
    rows: [i64; 3],
}

/// The statistics of one column of integers or times, by which readers skip a file.
pub(crate) struct ColumnMetrics {
    pub(crate) id: i32,
    pub(crate) nulls: i64,
    /// The lowest and the highest value in little-endian bytes. `None` if all are null.
    pub(crate) bounds: Option<[Vec<u8>; 2]>,
}

/// The snapshot for which manifests are written.
pub(crate) struct ManifestWriter<'a> {
    pub(crate) location: &'a str,
    pub(crate) schema: &'a TableSchema,
    pub(crate) snapshot_id: i64,
    pub(crate) sequence_number: i64,
}

impl ManifestWriter<'_> {
    pub(crate) fn manifest(
        &self,
        name: String,
        live: &[DataFile],
        deleted: &[DataFile],
    ) -> (ManifestFile, Vec<u8>) {
        let ManifestWriter { location, schema, snapshot_id, sequence_number } = *self;
        let status = |file: &DataFile| {
            if file.sequence_number == sequence_number { ADDED } else { EXISTING }
        };
        let entries = Vec::from_iter(
            live.iter()
                .map(|file| (status(file), file))
                .chain(deleted.iter().map(|file| (DELETED, file))),
        );
        let mut block = Vec::new();
        for (status, file) in &entries {
            let changed_by = if *status == DELETED { snapshot_id } else { file.snapshot_id };
            put_longs(
                &mut block,
                &[
                    *status,
                    PRESENT,
                    changed_by,
                    PRESENT,
                    file.sequence_number,
                    PRESENT,
                    file.sequence_number,
                    CONTENT_DATA,
                ],
            );
            put_bytes(&mut block, format!("{location}/{}", file.name).as_bytes());
            put_bytes(&mut block, b"PARQUET");
            put_longs(&mut block, &[file.rows, file.bytes]);
            block.extend_from_slice(&file.metrics);
        }
        let properties = [
            ("schema", &*serde_json::to_string(schema).expect("a schema has only text keys")),
            ("schema-id", &schema.schema_id.to_string()),
            ("partition-spec", "[]"),
            ("partition-spec-id", "0"),
            ("format-version", "2"),
            ("content", "data"),
        ];
        let bytes = container::encode(
            include_str!("manifest_entry.avsc"),
            &properties,
            entries.len(),
            &block,
        );
        let sums = |value: fn(&DataFile) -> i64| {
            [ADDED, EXISTING, DELETED].map(|wanted| {
                entries
                    .iter()
                    .filter(|(status, _)| *status == wanted)
                    .map(|(_, file)| value(file))
                    .sum()
            })
        };
        let listed = ManifestFile {
            name,
            bytes: bytes.len() as i64,
            sequence_number,
            min_sequence_number: live
                .iter()
                .map(|file| file.sequence_number)
                .fold(sequence_number, i64::min),
            snapshot_id,
            files: sums(|_| 1),
            rows: sums(|file| file.rows),
        };
        (listed, bytes)
    }

    pub(crate) fn list(&self, manifests: &[ManifestFile]) -> Vec<u8> {
        let mut block = Vec::new();
        for manifest in manifests {
            put_bytes(&mut block, format!("{}/{}", self.location, manifest.name).as_bytes());
            put_longs(
                &mut block,
                &[
                    manifest.bytes,
                    PARTITION_SPEC_ID,
                    CONTENT_DATA,
                    manifest.sequence_number,
                    manifest.min_sequence_number,
                    manifest.snapshot_id,
                ],
            );
            put_longs(&mut block, &manifest.files);
            put_longs(&mut block, &manifest.rows);
            put_longs(&mut block, &NO_PARTITION_SUMMARIES);
        }
        let properties = [
            ("format-version", "2"),
            ("snapshot-id", &self.snapshot_id.to_string()),
            ("sequence-number", &self.sequence_number.to_string()),
        ];
        container::encode(include_str!("manifest_file.avsc"), &properties, manifests.len(), &block)
    }
}

impl ManifestFile {
    pub(crate) fn live_files(&self) -> i64 {
        self.files[0] + self.files[1]
    }

    pub(crate) fn live_rows(&self) -> i64 {
        self.rows[0] + self.rows[1]
    }
}

/// The manifests in the order in which they were written. `None` if the manifest list is damaged.
pub fn decode_list(bytes: &[u8]) -> Option<Vec<ManifestFile>> {
    // Format 1 has left the summaries out.
    let has_summaries =
        str::from_utf8(container::schema_of(bytes)?).ok()?.contains("\"partitions\"");
    let mut manifests = container::decode(bytes, |rest| {
        let name = take_name(rest)?;
        let [bytes, _, _, sequence_number, min_sequence_number, snapshot_id] = take_longs(rest)?;
        let files = take_longs(rest)?;
        let rows = take_longs(rest)?;
        if has_summaries && take_longs(rest)? != NO_PARTITION_SUMMARIES {
            return None;
        }
        Some(ManifestFile {
            name,
            bytes,
            sequence_number,
            min_sequence_number,
            snapshot_id,
            files,
            rows,
        })
    })?;
    // From format 2 on, the newest comes first.
    if has_summaries && !manifests.is_empty() {
        manifests.rotate_left(1);
    }
    Some(manifests)
}

/// The live files of a manifest. `None` if it is damaged.
pub fn decode(bytes: &[u8]) -> Option<Vec<DataFile>> {
    let entries = container::decode(bytes, |rest| {
        let [status, _, snapshot_id, _, sequence_number, _, _, _] = take_longs(rest)?;
        let name = take_name(rest)?;
        let _format = take_field(rest)?;
        let [rows, bytes] = take_longs(rest)?;
        let from_metrics = *rest;
        (0..4).try_for_each(|_| skip_pairs(rest, |rest| take_zigzag(rest).map(drop)))?;
        (0..2).try_for_each(|_| skip_pairs(rest, |rest| take_field(rest).map(drop)))?;
        let metrics = from_metrics[..from_metrics.len() - rest.len()].to_vec();
        Some((status != DELETED).then_some(DataFile {
            name,
            rows,
            bytes,
            metrics,
            snapshot_id,
            sequence_number,
        }))
    });
    Some(entries?.into_iter().flatten().collect())
}

/// Encodes the counts of values and of nulls, and the lower and the upper bounds. The sizes and the counts of NaN are empty
/// and not null, because pyiceberg could not show such an entry.
pub(crate) fn encode_metrics(rows: i64, columns: &[ColumnMetrics]) -> Vec<u8> {
    let mut out = Vec::new();
    put_pairs(&mut out, columns, |_| None, put_zigzag);
    put_pairs(&mut out, columns, |_| Some(rows), put_zigzag);
    put_pairs(&mut out, columns, |column| Some(column.nulls), put_zigzag);
    put_pairs(&mut out, columns, |_| None, put_zigzag);
    for side in 0..2 {
        put_pairs(&mut out, columns, |column| Some(&column.bounds.as_ref()?[side][..]), put_bytes);
    }
    out
}

fn put_pairs<'a, T>(
    out: &mut Vec<u8>,
    columns: &'a [ColumnMetrics],
    value: impl Fn(&'a ColumnMetrics) -> Option<T>,
    put: fn(&mut Vec<u8>, T),
) {
    let pairs =
        Vec::from_iter(columns.iter().filter_map(|column| Some((column.id, value(column)?))));
    put_zigzag(out, PRESENT);
    if !pairs.is_empty() {
        put_zigzag(out, pairs.len() as i64);
    }
    for (id, value) in pairs {
        put_zigzag(out, id.into());
        put(out, value);
    }
    put_zigzag(out, 0);
}

fn take_name(rest: &mut &[u8]) -> Option<String> {
    let name = names::of_path(str::from_utf8(take_field(rest)?).ok()?);
    names::written_for(name).map(|_| name.to_owned())
}

const EXISTING: i64 = 0;
const ADDED: i64 = 1;
const DELETED: i64 = 2;
/// The branch of an optional field that is not null.
const PRESENT: i64 = 1;
/// An empty list. The specification allows null, but Spark then fails to show the manifests.
const NO_PARTITION_SUMMARIES: [i64; 2] = [PRESENT, 0];
const CONTENT_DATA: i64 = 0;
const PARTITION_SPEC_ID: i64 = 0;
