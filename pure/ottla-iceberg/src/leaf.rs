//! The values of one of Parquet's columns in one row group, with their definition and repetition levels.

use std::ops::Range;

use bytes::Bytes;
use parquet::basic::Type as PhysicalType;
use parquet::column::writer::ColumnWriter;
use parquet::data_type::ByteArray;
use parquet::errors::{ParquetError, Result};
use parquet::file::writer::SerializedColumnWriter;
use parquet::schema::types::ColumnDescriptor;

pub(crate) struct LeafBuffer {
    /// The definition level of a value that is not null.
    defined: i16,
    is_repeated: bool,
    has_bytes: bool,
    definitions: Vec<i16>,
    /// It stays empty outside of lists and maps.
    repetitions: Vec<i16>,
    /// For each value that is not null: the integer, the bits of the float, or the end in `bytes`.
    numbers: Vec<i64>,
    bytes: Vec<u8>,
    rows: usize,
}

impl LeafBuffer {
    pub(crate) fn new(column: &ColumnDescriptor) -> LeafBuffer {
        LeafBuffer {
            defined: column.max_def_level(),
            is_repeated: column.max_rep_level() > 0,
            has_bytes: matches!(
                column.physical_type(),
                PhysicalType::BYTE_ARRAY | PhysicalType::FIXED_LEN_BYTE_ARRAY
            ),
            definitions: Vec::new(),
            repetitions: Vec::new(),
            numbers: Vec::new(),
            bytes: Vec::new(),
            rows: 0,
        }
    }

    /// Without a value, this adds a null or an empty list.
    #[inline(always)]
    pub(crate) fn push_levels(&mut self, definition: i16, repetition: i16) {
        self.definitions.push(definition);
        if self.is_repeated {
            self.repetitions.push(repetition);
        }
        self.rows += usize::from(repetition == 0);
    }

    #[inline(always)]
    pub(crate) fn push_number(&mut self, number: i64, repetition: i16) {
        self.push_levels(self.defined, repetition);
        self.numbers.push(number);
    }

    pub(crate) fn push_bytes(&mut self, bytes: &[u8], repetition: i16) {
        self.bytes.extend_from_slice(bytes);
        self.push_number(self.bytes.len() as i64, repetition);
    }

    #[inline]
    pub(crate) fn push_optional(&mut self, bytes: Option<&[u8]>, repetition: i16) {
        match bytes {
            Some(bytes) => self.push_bytes(bytes, repetition),
            None => self.push_levels(self.defined - 1, repetition),
        }
    }

    /// Whether two of the last `count` values have the same bytes.
    pub(crate) fn has_duplicate(&self, count: usize) -> bool {
        let last = self.numbers.len() - count..self.numbers.len();
        let mut values = Vec::from_iter(
            last.map(|index| &self.bytes[self.start_of(index)..self.start_of(index + 1)]),
        );
        values.sort_unstable();
        values.windows(2).any(|pair| pair[0] == pair[1])
    }

    fn start_of(&self, index: usize) -> usize {
        index.checked_sub(1).map_or(0, |before| self.numbers[before] as usize)
    }

    /// Removes the part of a row whose value has turned out not to fit.
    pub(crate) fn truncate(&mut self, rows: usize) {
        while self.rows > rows {
            if self.definitions.pop() == Some(self.defined) {
                self.numbers.pop();
            }
            self.rows -= usize::from(self.repetitions.pop().unwrap_or(0) == 0);
        }
        if self.has_bytes {
            self.bytes.truncate(self.start_of(self.numbers.len()));
        }
    }

    /// Whether a value is not null.
    pub(crate) fn has_values(&self) -> bool {
        !self.numbers.is_empty()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        2 * (self.definitions.len() + self.repetitions.len())
            + 8 * self.numbers.len()
            + self.bytes.len()
    }

    /// Writes the column, and empties this buffer. It keeps about the memory that these rows have needed, for the next ones.
    pub(crate) fn write(&mut self, mut column: SerializedColumnWriter<'_>) -> Result<()> {
        let bytes = Bytes::from(std::mem::take(&mut self.bytes));
        // A batch must not end inside of a row.
        let step = if self.is_repeated { self.definitions.len().max(1) } else { BATCH_ROWS };
        let mut values = 0..0;
        for definitions in self.definitions.chunks(step) {
            let count = definitions.iter().filter(|level| **level == self.defined).count();
            values = values.end..values.end + count;
            self.write_batch(definitions, values.clone(), &bytes, column.untyped())?;
        }
        column.close()?;
        self.bytes = bytes.try_into_mut().map(Vec::from).unwrap_or_default();
        recycle(&mut self.bytes);
        recycle(&mut self.numbers);
        recycle(&mut self.definitions);
        recycle(&mut self.repetitions);
        self.rows = 0;
        Ok(())
    }

    fn write_batch(
        &self,
        definitions: &[i16],
        values: Range<usize>,
        bytes: &Bytes,
        writer: &mut ColumnWriter<'_>,
    ) -> Result<usize> {
        let definitions = Some(definitions);
        let repetitions = self.is_repeated.then_some(&self.repetitions[..]);
        let numbers = self.numbers[values.clone()].iter().copied();
        let arrays = values.clone().map(|index| {
            ByteArray::from(bytes.slice(self.start_of(index)..self.start_of(index + 1)))
        });
        macro_rules! write_all {
            ($writer:ident, $values:expr) => {
                $writer.write_batch(&Vec::from_iter($values), definitions, repetitions)
            };
        }
        match writer {
            ColumnWriter::BoolColumnWriter(typed) => {
                write_all!(typed, numbers.map(|number| number != 0))
            }
            ColumnWriter::Int32ColumnWriter(typed) => {
                write_all!(typed, numbers.map(|number| number as i32))
            }
            ColumnWriter::Int64ColumnWriter(typed) => {
                typed.write_batch(&self.numbers[values], definitions, repetitions)
            }
            ColumnWriter::FloatColumnWriter(typed) => {
                write_all!(typed, numbers.map(|bits| f32::from_bits(bits as u32)))
            }
            ColumnWriter::DoubleColumnWriter(typed) => {
                write_all!(typed, numbers.map(|bits| f64::from_bits(bits as u64)))
            }
            ColumnWriter::ByteArrayColumnWriter(typed) => write_all!(typed, arrays),
            ColumnWriter::FixedLenByteArrayColumnWriter(typed) => {
                write_all!(typed, arrays.map(Into::into))
            }
            ColumnWriter::Int96ColumnWriter(_) => {
                Err(ParquetError::General("no column has INT96".to_owned()))
            }
        }
    }
}

fn recycle<T>(buffer: &mut Vec<T>) {
    buffer.shrink_to(2 * buffer.len());
    buffer.clear();
}

/// The library passes over a batch several times, and one of this size stays in the processor's cache.
const BATCH_ROWS: usize = 512;
/// The limit for one row. One byte of a payload can stand for a null in thousands of leaves.
pub(crate) const NULLS_MAX: usize = 8_000_000;
