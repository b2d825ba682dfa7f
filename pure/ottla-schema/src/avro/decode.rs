//! Walks Avro's binary encoding, to check it or to write it as JSON. A check allocates nothing.

use std::fmt::{self, Write};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use super::decimal::{MAX_DECIMAL_DIGITS, decimal_text};
use super::model::{AvroField, AvroSchema, AvroShape, AvroType};
use crate::error::PayloadError;
use crate::format::JsonStyle;
use crate::framing::take_zigzag;
use crate::json_text::Quoted;
use crate::limits::{MAX_CHECK_STEPS, MAX_PAYLOAD_DEPTH, json_bytes, payload_steps};

impl AvroSchema {
    pub(crate) fn validate(&self, payload: &[u8], steps: &mut usize) -> Result<(), PayloadError> {
        let mut decoder = self.decoder(None, payload, *steps);
        let checked = decoder.whole();
        *steps = decoder.steps;
        checked
    }

    pub(crate) fn to_json(&self, style: JsonStyle, payload: &[u8]) -> Result<String, PayloadError> {
        let steps = payload_steps(payload.len()).min(MAX_CHECK_STEPS);
        let mut decoder = self.decoder(Some(style), payload, steps);
        decoder.whole().map(|()| decoder.json)
    }

    fn decoder<'a>(
        &'a self,
        style: Option<JsonStyle>,
        rest: &'a [u8],
        steps: usize,
    ) -> AvroDecoder<'a> {
        let json_bytes_max = json_bytes(rest.len());
        AvroDecoder { schema: self, rest, style, json: String::new(), json_bytes_max, steps }
    }
}

struct AvroDecoder<'a> {
    schema: &'a AvroSchema,
    rest: &'a [u8],
    /// None writes no JSON.
    style: Option<JsonStyle>,
    json: String,
    json_bytes_max: usize,
    steps: usize,
}

impl<'a> AvroDecoder<'a> {
    fn whole(&mut self) -> Result<(), PayloadError> {
        let root = &self.schema.types[self.schema.root];
        // Confluent's serializers write a value of the schema "bytes" without its length.
        if matches!(root.shape, AvroShape::Bytes) {
            return self.binary(root, self.rest);
        }
        self.value(self.schema.root, 0)?;
        match self.rest.len() {
            0 => Ok(()),
            left => Err(PayloadError::new(format_args!(
                "{left} bytes follow the value: the writer used another schema"
            ))),
        }
    }

    fn value(&mut self, of: usize, depth: usize) -> Result<(), PayloadError> {
        self.check_limits(depth)?;
        let this = &self.schema.types[of];
        match &this.shape {
            AvroShape::Record { fields, .. } => self.record(fields, depth + 1),
            AvroShape::Array(of) => self.blocks(*of, false, depth + 1),
            AvroShape::Map(of) => self.blocks(*of, true, depth + 1),
            AvroShape::Union(branches) => self.union(branches, depth),
            _ => self.scalar(this),
        }
    }

    fn check_limits(&mut self, depth: usize) -> Result<(), PayloadError> {
        self.steps = self
            .steps
            .checked_sub(1)
            .ok_or_else(|| PayloadError::new("too many values take no bytes"))?;
        if depth > MAX_PAYLOAD_DEPTH {
            return Err(PayloadError::new(format_args!(
                "values nest deeper than {MAX_PAYLOAD_DEPTH} levels"
            )));
        }
        if self.json.len() > self.json_bytes_max {
            return Err(PayloadError::new(format_args!(
                "the JSON is longer than {} bytes",
                self.json_bytes_max
            )));
        }
        Ok(())
    }

    fn scalar(&mut self, this: &AvroType) -> Result<(), PayloadError> {
        match &this.shape {
            AvroShape::Boolean => match self.array()? {
                [byte @ (0 | 1)] => self.put(byte == 1),
                [byte] => {
                    return Err(PayloadError::new(format_args!("a boolean is 0 or 1, not {byte}")));
                }
            },
            AvroShape::Int | AvroShape::Long => {
                let number = self.long()?;
                if matches!(this.shape, AvroShape::Int) && i32::try_from(number).is_err() {
                    return Err(PayloadError::new(format_args!("{number} does not fit an int")));
                }
                let time = this.time.filter(|_| self.style == Some(JsonStyle::Plain));
                match time.and_then(|time| time.text(number)) {
                    Some(text) => self.put(Quoted(&text)),
                    None => self.put(number),
                }
            }
            AvroShape::Float => self.array().map(|bytes| self.real(f32::from_le_bytes(bytes)))?,
            AvroShape::Double => self.array().map(|bytes| self.real(f64::from_le_bytes(bytes)))?,
            AvroShape::String => self.string().map(|text| self.put(Quoted(text)))?,
            AvroShape::Bytes => self.sized().and_then(|bytes| self.binary(this, bytes))?,
            AvroShape::Fixed(size) => {
                self.take(*size).and_then(|bytes| self.binary(this, bytes))?
            }
            AvroShape::Enum { symbols, .. } => {
                self.choice(symbols, "symbol").map(|symbol| self.put(Quoted(symbol)))?
            }
            _ => self.put("null"),
        }
        Ok(())
    }

    fn record(&mut self, fields: &[AvroField], depth: usize) -> Result<(), PayloadError> {
        self.put('{');
        for (index, field) in fields.iter().enumerate() {
            self.put(format_args!("{}{}:", if index == 0 { "" } else { "," }, Quoted(&field.name)));
            self.value(field.of, depth).map_err(|error| error.in_field(&field.name))?;
        }
        self.put('}');
        Ok(())
    }

    fn blocks(&mut self, of: usize, is_map: bool, depth: usize) -> Result<(), PayloadError> {
        self.put(if is_map { '{' } else { '[' });
        let mut index = 0_u64;
        loop {
            let count = self.long()?;
            if count == 0 {
                break;
            }
            // A negative count announces the block's size, by which readers skip it.
            let announced = if count < 0 { Some(self.long()?) } else { None };
            let before = self.rest.len();
            for _ in 0..count.unsigned_abs() {
                self.put(if index == 0 { "" } else { "," });
                if is_map {
                    let key = self.string().map_err(|error| error.in_item(index))?;
                    self.put(format_args!("{}:", Quoted(key)));
                    self.value(of, depth).map_err(|error| error.in_item(Quoted(key)))?;
                } else {
                    self.value(of, depth).map_err(|error| error.in_item(index))?;
                }
                index += 1;
            }
            if announced.is_some_and(|size| size != (before - self.rest.len()) as i64) {
                return Err(PayloadError::new("a block does not have the size that it announces"));
            }
        }
        self.put(if is_map { '}' } else { ']' });
        Ok(())
    }

    fn union(&mut self, branches: &[usize], depth: usize) -> Result<(), PayloadError> {
        let of = *self.choice(branches, "branch")?;
        let branch = &self.schema.types[of];
        let bare = self.style != Some(JsonStyle::Standard) && self.schema.is_optional(branches);
        if bare || matches!(branch.shape, AvroShape::Null) {
            return self.value(of, depth);
        }
        self.put(format_args!("{{{}:", Quoted(branch.label())));
        self.value(of, depth).map(|()| self.put('}'))
    }

    fn binary(&mut self, this: &AvroType, bytes: &[u8]) -> Result<(), PayloadError> {
        match (self.style, this.decimal) {
            (None, _) => {}
            (Some(JsonStyle::Standard), _) => {
                self.put(Quoted(&bytes.iter().copied().map(char::from).collect::<String>()))
            }
            (Some(JsonStyle::Plain), None) => self.put(Quoted(&BASE64_STANDARD.encode(bytes))),
            (Some(JsonStyle::Plain), Some(digits)) => {
                let too_long = || {
                    PayloadError::new(format_args!(
                        "the decimal has more than {MAX_DECIMAL_DIGITS} digits"
                    ))
                };
                // The conversion takes time by the square of the digits.
                self.steps = self.steps.saturating_sub(bytes.len().min(500).pow(2) / 8);
                self.put(Quoted(&decimal_text(bytes, digits.scale).ok_or_else(too_long)?));
            }
        }
        Ok(())
    }

    /// JSON has no numbers for NaN and the infinities. Java's library writes these strings.
    fn real(&mut self, number: impl Into<f64> + fmt::Debug + Copy) {
        match number.into() {
            wide if wide.is_finite() => self.put(format_args!("{number:?}")),
            wide if wide.is_nan() => self.put("\"NaN\""),
            wide => self.put(if wide > 0.0 { "\"Infinity\"" } else { "\"-Infinity\"" }),
        }
    }

    fn choice<'b, T>(&mut self, among: &'b [T], what: &str) -> Result<&'b T, PayloadError> {
        let index = self.long()?;
        let chosen = usize::try_from(index).ok().and_then(|index| among.get(index));
        chosen.ok_or_else(|| {
            PayloadError::new(format_args!(
                "{what} {index} does not exist: the schema has {}",
                among.len()
            ))
        })
    }

    fn string(&mut self) -> Result<&'a str, PayloadError> {
        std::str::from_utf8(self.sized()?).map_err(|_| PayloadError::new("the string is not UTF-8"))
    }

    fn sized(&mut self) -> Result<&'a [u8], PayloadError> {
        let length = self.long()?;
        self.take(
            usize::try_from(length)
                .map_err(|_| PayloadError::new(format_args!("the length {length} is negative")))?,
        )
    }

    fn long(&mut self) -> Result<i64, PayloadError> {
        take_zigzag(&mut self.rest).ok_or_else(|| {
            PayloadError::new("the payload ends early, or a number has over 64 bits")
        })
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], PayloadError> {
        self.take(N).map(|bytes| std::array::from_fn(|index| bytes[index]))
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], PayloadError> {
        let left = self.rest.len();
        let taken = self.rest.split_off(..length);
        taken.ok_or_else(|| {
            PayloadError::new(format_args!(
                "the value needs {length} bytes, but only {left} are left"
            ))
        })
    }

    fn put(&mut self, text: impl fmt::Display) {
        if self.style.is_some() {
            // Writing to a string cannot fail.
            let _ = write!(self.json, "{text}");
        }
    }
}
