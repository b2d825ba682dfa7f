//! Writes a Parquet file, from new rows or by merging others.

use bytes::Bytes;
use parquet::basic::{Compression, Encoding, PageType, Type as PhysicalType, ZstdLevel};
use parquet::column::reader::{ColumnReader, get_typed_column_reader};
use parquet::column::writer::{ColumnWriter, ColumnWriterImpl};
use parquet::data_type::DataType;
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::{PageEncodingStats, RowGroupMetaData};
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::file::statistics::Statistics;
use parquet::file::writer::{SerializedColumnWriter, SerializedFileWriter};
use parquet::schema::types::{SchemaDescriptor, TypePtr};

use crate::leaf::LeafBuffer;
use crate::manifest::{ColumnMetrics, DataFile, encode_metrics};

/// A data file with its content.
pub type EncodedFile = (DataFile, Bytes);

/// Joins files of one schema, in their order.
///
/// # Errors
/// If a file is damaged.
pub fn merge(name: String, sources: &[EncodedFile]) -> Result<EncodedFile> {
    let mismatch = || ParquetError::General("the files are not as their manifest says".to_owned());
    let readers: Vec<_> = sources
        .iter()
        .map(|(_, bytes)| SerializedFileReader::new(bytes.clone()))
        .collect::<Result<_>>()?;
    let schema = readers
        .first()
        .ok_or_else(mismatch)?
        .metadata()
        .file_metadata()
        .schema_descr()
        .root_schema_ptr();
    if readers.iter().any(|reader| *reader.metadata().file_metadata().schema() != *schema) {
        return Err(mismatch());
    }
    let groups = readers
        .iter()
        .flat_map(|reader| (0..reader.num_row_groups()).map(|index| reader.get_row_group(index)));
    let groups: Vec<_> = groups.collect::<Result<_>>()?;
    let mut bytes = 0;
    let runs = groups.chunk_by(|last, next| {
        bytes += last.metadata().total_byte_size();
        let fits = bytes + next.metadata().total_byte_size() <= ROW_GROUP_BYTES as i64;
        if !fits {
            bytes = 0;
        }
        fits
    });
    let mut file = DataFileWriter::new(schema, &EncodingHints::default())?;
    for run in runs {
        file.add_row_group(&mut |index, mut column| {
            run.iter().try_for_each(|group| {
                copy_column(group.get_column_reader(index)?, column.untyped())
            })?;
            column.close()
        })?;
    }
    let merged = file.finish(name)?;
    if merged.0.rows != sources.iter().map(|(file, _)| file.rows).sum::<i64>() {
        return Err(mismatch());
    }
    Ok(merged)
}

pub(crate) struct DataFileWriter(SerializedFileWriter<Vec<u8>>);

/// What one file suggests for the next of the same commit.
#[derive(Default)]
pub(crate) struct EncodingHints {
    /// The indexes of the columns whose dictionary has overflowed. They get none.
    plain_leaves: Vec<usize>,
    bytes: usize,
}

impl DataFileWriter {
    pub(crate) fn new(schema: TypePtr, hints: &EncodingHints) -> Result<DataFileWriter> {
        let mut properties = WriterProperties::builder()
            .set_compression(Compression::ZSTD(ZstdLevel::default()))
            .set_dictionary_page_size_limit(DICTIONARY_BYTES_MAX)
            .set_statistics_enabled(EnabledStatistics::Chunk)
            .set_column_dictionary_enabled("kafka_offset".into(), false)
            .set_column_dictionary_enabled("kafka_timestamp".into(), false)
            .set_data_page_size_limit(PAGE_BYTES)
            .set_offset_index_disabled(true);
        let descriptor = SchemaDescriptor::new(schema.clone());
        for index in &hints.plain_leaves {
            properties = properties
                .set_column_dictionary_enabled(descriptor.column(*index).path().clone(), false);
        }
        for column in descriptor.columns() {
            // Bounds leave NaN out, which SQL takes for the largest number. So they would hide rows from a filter.
            if matches!(column.physical_type(), PhysicalType::FLOAT | PhysicalType::DOUBLE) {
                properties = properties
                    .set_column_statistics_enabled(column.path().clone(), EnabledStatistics::None);
            }
        }
        SerializedFileWriter::new(
            Vec::with_capacity(hints.bytes + hints.bytes / 8),
            schema,
            properties.build().into(),
        )
        .map(DataFileWriter)
    }

    pub(crate) fn empty_leaves(&self) -> Vec<LeafBuffer> {
        self.0.schema_descr().columns().iter().map(|column| LeafBuffer::new(column)).collect()
    }

    pub(crate) fn add_leaves(&mut self, leaves: &mut [LeafBuffer]) -> Result<()> {
        self.add_row_group(&mut |index, column| leaves[index].write(column))
    }

    /// The library checks that all columns get the same number of rows.
    fn add_row_group(
        &mut self,
        fill: &mut dyn FnMut(usize, SerializedColumnWriter<'_>) -> Result<()>,
    ) -> Result<()> {
        let mut group = self.0.next_row_group()?;
        let mut index = 0;
        while let Some(column) = group.next_column()? {
            fill(index, column)?;
            index += 1;
        }
        group.close().map(drop)
    }

    pub(crate) fn hints(&self) -> EncodingHints {
        let columns = self.0.flushed_row_groups().last().map_or(&[][..], RowGroupMetaData::columns);
        let is_plain = |pages: &PageEncodingStats| {
            pages.page_type == PageType::DATA_PAGE && pages.encoding == Encoding::PLAIN
        };
        let plain_leaves = (0..columns.len())
            .filter(|index| {
                columns[*index].page_encoding_stats().is_some_and(|all| all.iter().any(is_plain))
            })
            .collect();
        EncodingHints { plain_leaves, bytes: self.bytes() }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.0.bytes_written()
    }

    pub(crate) fn finish(self, name: String) -> Result<EncodedFile> {
        let groups = self.0.flushed_row_groups();
        let rows = groups.iter().map(RowGroupMetaData::num_rows).sum();
        let columns = self.0.schema_descr().columns().iter().enumerate();
        let measured = columns
            .filter(|(_, column)| column.max_def_level() == 1)
            .filter_map(|(index, column)| metrics(groups, index, column.get_basic_info().id()));
        let metrics = encode_metrics(rows, &Vec::from_iter(measured.take(MEASURED_COLUMNS_MAX)));
        let bytes = self.0.into_inner()?;
        Ok((
            DataFile { name, rows, bytes: bytes.len() as i64, metrics, ..DataFile::default() },
            bytes.into(),
        ))
    }
}

/// The statistics of a column over all row groups. `None` unless it has integers or times.
fn metrics(groups: &[RowGroupMetaData], index: usize, id: i32) -> Option<ColumnMetrics> {
    let mut nulls = 0;
    let mut extremes = Vec::new();
    let mut width = size_of::<i64>();
    for group in groups {
        let statistics = group.column(index).statistics()?;
        nulls += statistics.null_count_opt()? as i64;
        match statistics {
            Statistics::Int64(own) => {
                extremes.extend(own.min_opt().into_iter().chain(own.max_opt()).copied())
            }
            Statistics::Int32(own) => {
                width = size_of::<i32>();
                extremes.extend(
                    own.min_opt().into_iter().chain(own.max_opt()).map(|number| i64::from(*number)),
                );
            }
            _ => return None,
        }
    }
    let bounds = extremes.iter().min().zip(extremes.iter().max());
    let bounds =
        bounds.map(|(low, high)| [low, high].map(|bound| bound.to_le_bytes()[..width].to_vec()));
    Some(ColumnMetrics { id, nulls, bounds })
}

fn copy_column(reader: ColumnReader, writer: &mut ColumnWriter<'_>) -> Result<()> {
    match writer {
        ColumnWriter::BoolColumnWriter(typed) => copy_values(reader, typed),
        ColumnWriter::Int32ColumnWriter(typed) => copy_values(reader, typed),
        ColumnWriter::Int64ColumnWriter(typed) => copy_values(reader, typed),
        ColumnWriter::FloatColumnWriter(typed) => copy_values(reader, typed),
        ColumnWriter::DoubleColumnWriter(typed) => copy_values(reader, typed),
        ColumnWriter::ByteArrayColumnWriter(typed) => copy_values(reader, typed),
        ColumnWriter::FixedLenByteArrayColumnWriter(typed) => copy_values(reader, typed),
        ColumnWriter::Int96ColumnWriter(_) => {
            Err(ParquetError::General("no column has INT96".to_owned()))
        }
    }
}

fn copy_values<T: DataType>(
    reader: ColumnReader,
    writer: &mut ColumnWriterImpl<'_, T>,
) -> Result<()> {
    const ROWS_AT_ONCE: usize = 256;
    let mut reader = get_typed_column_reader::<T>(reader);
    let is_repeated = writer.get_descriptor().max_rep_level() > 0;
    loop {
        let mut definitions = Vec::new();
        let mut repetitions = Vec::new();
        let mut values = Vec::new();
        reader.read_records(
            ROWS_AT_ONCE,
            Some(&mut definitions),
            Some(&mut repetitions),
            &mut values,
        )?;
        if definitions.is_empty() {
            return Ok(());
        }
        writer.write_batch(&values, Some(&definitions), is_repeated.then_some(&repetitions[..]))?;
    }
}

/// Opening a file costs a reader about as much as reading so many bytes, so no limit of rows keeps a file below this size.
pub(crate) const SMALL_FILE_BYTES: usize = 1 << 20;
/// Before compression.
pub(crate) const ROW_GROUP_BYTES: usize = 8 << 20;
/// A page of this size stays in the processor's cache while it is encoded and compressed.
const PAGE_BYTES: usize = 256 << 10;
/// A column with more distinct values is faster and smaller without a dictionary.
const DICTIONARY_BYTES_MAX: usize = 64 << 10;
/// The number of columns whose bounds a manifest has. Parquet's own footer has those of the others.
const MEASURED_COLUMNS_MAX: usize = 16;
