//! Writes the values of a decoded payload as JSON, and remembers the types that JSON cannot express.

use std::fmt::{self, Write as _};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use crate::avro::{MAX_DECIMAL_DIGITS, decimal_text};
use crate::calendar::{TimeKind, fraction_text};
use crate::error::PayloadError;
use crate::format::{JsonStyle, SchemaFormat};
use crate::json_text::Quoted;
use crate::limits::json_bytes;
use crate::value_walk::{ScalarValue, ValueStep, ValueVisitor};

/// A payload as one line of JSON, with the types of its values.
///
/// JSON has no longs, decimals or times, so they are written as strings. A reader that compared those as text would find
/// "10000" less than "2000". It asks [`TypedJson::type_of`] for each string instead.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TypedJson {
    pub text: String,
    /// Whether a number without a point or an exponent is an integer. JSON Schema has only one kind of number.
    pub has_integers: bool,
    /// The byte offset in `text` and the real type of each string that stands for a long, a decimal or the like. They are sorted by
    /// offset.
    marks: Vec<(u32, QuotedType)>,
    /// The byte offsets of the values of Protobuf fields that are not set, in order. The text shows their defaults.
    unset: Vec<u32>,
}

/// The type of a value that is written as a string, and is not text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QuotedType {
    Long,
    Decimal,
    /// A decimal in [`JsonStyle::Standard`], which has a character for each of its bytes.
    DecimalBytes,
    /// A floating-point NaN or infinity, which JSON cannot write as a number.
    Double,
    /// A date, or a date with a time.
    Time,
    Duration,
}

impl TypedJson {
    /// JSON whose values have only the types of JSON.
    pub fn untyped(text: String) -> TypedJson {
        TypedJson { text, ..TypedJson::default() }
    }

    /// `string` is a slice of [`Self::text`] that begins with the quote of a string. `None` means that it is text.
    pub fn type_of(&self, string: &str) -> Option<QuotedType> {
        let offset = string.as_ptr().addr().checked_sub(self.text.as_ptr().addr())?;
        let at = self.marks.binary_search_by_key(&offset, |(own, _)| *own as usize).ok()?;
        Some(self.marks[at].1)
    }

    /// `value` is a slice of [`Self::text`] that begins with the value of a field. False if Protobuf counts that field as not set.
    pub fn is_set(&self, value: &str) -> bool {
        let offset = value.as_ptr().addr().wrapping_sub(self.text.as_ptr().addr());
        self.unset.binary_search_by_key(&offset, |own| *own as usize).is_err()
    }

    pub fn memory_bytes(&self) -> usize {
        self.text.len() + size_of_val(&self.marks[..]) + size_of_val(&self.unset[..])
    }
}

/// Writes the steps of a walk, or those of one of its values, as JSON.
pub struct JsonVisitor {
    pub json: TypedJson,
    format: SchemaFormat,
    style: JsonStyle,
    bytes_max: usize,
}

impl ValueVisitor for JsonVisitor {
    fn visit(&mut self, step: ValueStep<'_>) -> Result<(), PayloadError> {
        let is_plain = self.style == JsonStyle::Plain;
        let text = &mut self.json.text;
        match step {
            ValueStep::BeginBranch { is_optional: true, .. }
            | ValueStep::EndBranch { is_optional: true }
                if is_plain => {}
            ValueStep::EndObject | ValueStep::EndBranch { .. } => text.push('}'),
            ValueStep::EndList => text.push(']'),
            ValueStep::BeginObject => self.begin().push('{'),
            ValueStep::BeginList => self.begin().push('['),
            ValueStep::Member { name, json_name, is_set } => {
                push_quoted(self.begin(), if is_plain { name } else { json_name });
                self.json.text.push(':');
                if !is_set {
                    self.json.unset.push(self.json.text.len() as u32);
                }
            }
            ValueStep::BeginBranch { label, .. } => self.put(format_args!("{{{}:", Quoted(label))),
            ValueStep::Scalar(value) => self.scalar(value)?,
        }
        match self.bytes_max {
            most if self.json.text.len() <= most => Ok(()),
            most => Err(PayloadError::new(format_args!("the JSON is longer than {most} bytes"))),
        }
    }
}

impl JsonVisitor {
    pub fn new(format: SchemaFormat, style: JsonStyle, payload_bytes: usize) -> Self {
        let json = TypedJson { has_integers: true, ..TypedJson::default() };
        JsonVisitor { json, format, style, bytes_max: json_bytes(payload_bytes) }
    }

    fn scalar(&mut self, value: ScalarValue<'_>) -> Result<(), PayloadError> {
        let is_avro = self.format == SchemaFormat::Avro;
        let is_standard_avro = is_avro && self.style == JsonStyle::Standard;
        match value {
            ScalarValue::Null => self.put("null"),
            ScalarValue::Boolean(value) => self.put(value),
            ScalarValue::Int(number) => self.put(number),
            ScalarValue::Long(number) if is_avro => self.put(number),
            ScalarValue::Long(number) => self.put_typed(QuotedType::Long, &number.to_string()),
            ScalarValue::Float(number) => self.real(number),
            ScalarValue::Double(number) => self.real(number),
            ScalarValue::Text(text) | ScalarValue::Symbol(text) => push_quoted(self.begin(), text),
            ScalarValue::Bytes(bytes) if is_standard_avro => self.put(Quoted(&characters(bytes))),
            ScalarValue::Bytes(bytes) => self.put(Quoted(&BASE64_STANDARD.encode(bytes))),
            ScalarValue::Decimal { unscaled, .. } if is_standard_avro => {
                self.put_typed(QuotedType::DecimalBytes, &characters(unscaled));
            }
            ScalarValue::Decimal { unscaled, scale } => {
                let text = decimal_text(unscaled, scale).ok_or_else(|| {
                    PayloadError::new(format_args!(
                        "the decimal has more than {MAX_DECIMAL_DIGITS} digits"
                    ))
                })?;
                self.put_typed(QuotedType::Decimal, &text);
            }
            ScalarValue::Time { count, .. } if is_standard_avro => self.put(count),
            ScalarValue::Time { kind, count, unit_nanos } => {
                match kind.text(count * i128::from(unit_nanos)) {
                    Some(text) if kind == TimeKind::TimeOfDay => self.put(Quoted(&text)),
                    Some(text) => self.put_typed(QuotedType::Time, &text),
                    None => self.put(count),
                }
            }
            ScalarValue::Duration { nanos } => {
                self.put_typed(QuotedType::Duration, &duration_text(nanos));
            }
        }
        Ok(())
    }

    /// JSON has no numbers for NaN and the infinities. Java's libraries write these strings.
    fn real(&mut self, number: impl Into<f64> + serde::Serialize + fmt::Debug + Copy) {
        match number.into() {
            wide if wide.is_nan() => self.put_typed(QuotedType::Double, "NaN"),
            f64::INFINITY => self.put_typed(QuotedType::Double, "Infinity"),
            f64::NEG_INFINITY => self.put_typed(QuotedType::Double, "-Infinity"),
            _ if self.format == SchemaFormat::Avro => self.put(format_args!("{number:?}")),
            _ => self.put(serde_json::to_string(&number).unwrap_or_default()),
        }
    }

    /// Separates a new value or member from the last one.
    fn begin(&mut self) -> &mut String {
        let text = &mut self.json.text;
        if !matches!(text.as_bytes().last(), None | Some(b'{' | b'[' | b':')) {
            text.push(',');
        }
        text
    }

    fn put(&mut self, text: impl fmt::Display) {
        let _infallible = write!(self.begin(), "{text}");
    }

    fn put_typed(&mut self, of: QuotedType, text: &str) {
        // The offset fits into 32 bits, because the size limit of the JSON is far below 4 GiB.
        let offset = self.begin().len() as u32;
        self.json.marks.push((offset, of));
        push_quoted(&mut self.json.text, text);
    }
}

/// Appends a text as a JSON string. Most texts need no escapes, so they are appended directly.
fn push_quoted(json: &mut String, text: &str) {
    let mut rest = text.as_bytes();
    while let [first, later @ ..] = rest {
        if matches!(first, ..b' ' | b'"' | b'\\') {
            let _infallible = write!(json, "{}", Quoted(text));
            return;
        }
        rest = later;
    }
    json.push('"');
    json.push_str(text);
    json.push('"');
}

fn characters(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

fn duration_text(nanos: i128) -> String {
    const NANOS_PER_SECOND: u128 = 1_000_000_000;
    let sign = if nanos < 0 { "-" } else { "" };
    let fraction = fraction_text((nanos.unsigned_abs() % NANOS_PER_SECOND) as u32);
    format!("{sign}{}{fraction}s", nanos.unsigned_abs() / NANOS_PER_SECOND)
}
