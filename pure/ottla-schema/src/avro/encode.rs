//! Makes Avro's binary encoding from JSON. It refuses unknown fields, and never rounds an integer or a decimal.

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use super::decimal::{decimal_bytes, sign_byte};
use super::model::{AvroField, AvroSchema, AvroShape, AvroType, split_name};
use crate::error::PayloadError;
use crate::format::JsonStyle;
use crate::framing::put_zigzag;
use crate::json_text::{JsonMembers, JsonText, Quoted};
use crate::limits::{MAX_CHECK_STEPS, MAX_CONVERTED_BYTES, MAX_PAYLOAD_DEPTH, payload_steps};

impl AvroSchema {
    pub(crate) fn encode(&self, style: JsonStyle, json: &str) -> Result<Vec<u8>, PayloadError> {
        let value = JsonText::parse(json)
            .map_err(|error| PayloadError::new(format_args!("this is not JSON: {error}")))?;
        // The step limit also grows with the schema, because a short JSON text can need every default value of a large schema.
        let steps = payload_steps(json.len() + self.types.len()).min(MAX_CHECK_STEPS);
        let mut encoder =
            AvroEncoder { schema: self, style, in_default: false, out: Vec::new(), steps };
        let root = &self.types[self.root];
        // Confluent's serializers write a value of the schema "bytes" without its length.
        if matches!(root.shape, AvroShape::Bytes) {
            return encoder.binary(root, &value);
        }
        encoder.value(self.root, &value, 0).map(|()| encoder.out)
    }
}

struct AvroEncoder<'a> {
    schema: &'a AvroSchema,
    style: JsonStyle,
    /// Whether a field's default value is being encoded. Defaults have their own notation: bytes are in Avro's standard form, and
    /// union values have no branch label.
    in_default: bool,
    out: Vec<u8>,
    steps: usize,
}

impl AvroEncoder<'_> {
    fn value(&mut self, of: usize, json: &JsonText, depth: usize) -> Result<(), PayloadError> {
        self.check_limits(depth)?;
        let this = &self.schema.types[of];
        match (&this.shape, json) {
            (AvroShape::Union(branches), _) => {
                let (index, inner) = self.branch(branches, json)?;
                put_zigzag(&mut self.out, index as i64);
                self.value(branches[index], inner, depth)
            }
            (AvroShape::Record { fields, positions, .. }, JsonText::Object(members)) => {
                self.record(fields, positions, members, depth + 1)
            }
            (AvroShape::Array(of), JsonText::Array(items)) => {
                put_zigzag(&mut self.out, items.len() as i64);
                for (index, item) in items.iter().enumerate() {
                    self.value(*of, item, depth + 1).map_err(|error| error.in_item(index))?;
                }
                self.out.extend((!items.is_empty()).then_some(0));
                Ok(())
            }
            (AvroShape::Map(of), JsonText::Object(members)) => {
                put_zigzag(&mut self.out, members.len() as i64);
                for (key, item) in members {
                    self.sized(key.as_bytes());
                    self.value(*of, item, depth + 1).map_err(|error| error.in_item(Quoted(key)))?;
                }
                self.out.extend((!members.is_empty()).then_some(0));
                Ok(())
            }
            _ => self.scalar(this, json),
        }
    }

    fn check_limits(&mut self, depth: usize) -> Result<(), PayloadError> {
        self.steps = self
            .steps
            .checked_sub(1)
            .ok_or_else(|| PayloadError::new("the defaults expand to too many values"))?;
        if depth > MAX_PAYLOAD_DEPTH {
            return Err(PayloadError::new(format_args!(
                "values nest deeper than {MAX_PAYLOAD_DEPTH} levels"
            )));
        }
        if self.out.len() > MAX_CONVERTED_BYTES {
            return Err(PayloadError::new(format_args!(
                "the payload is longer than {MAX_CONVERTED_BYTES} bytes"
            )));
        }
        Ok(())
    }

    fn scalar(&mut self, this: &AvroType, json: &JsonText) -> Result<(), PayloadError> {
        let unfit = || PayloadError::new(format_args!("{json} is not a valid {}", this.label()));
        if let (Some(time), JsonText::Number(digits) | JsonText::String(digits)) = (this.time, json)
            && self.style == JsonStyle::Plain
            && !self.in_default
            && let Ok(number) = digits.parse()
        {
            time.check_unit(number)?;
        }
        match (&this.shape, json) {
            (_, JsonText::String(text)) if this.time.is_some() && text.parse::<i64>().is_err() => {
                put_zigzag(&mut self.out, this.time.ok_or_else(unfit)?.number(text)?);
            }
            (AvroShape::Null, JsonText::Null) => {}
            (AvroShape::Boolean, JsonText::Bool(value)) => self.out.push(u8::from(*value)),
            (AvroShape::Int, JsonText::Number(digits)) => {
                put_zigzag(&mut self.out, digits.parse::<i32>().map_err(|_| unfit())?.into());
            }
            // A long may also come as a string, because JavaScript numbers cannot hold every long exactly.
            (AvroShape::Long, JsonText::Number(digits) | JsonText::String(digits)) => {
                put_zigzag(&mut self.out, digits.parse().map_err(|_| unfit())?);
            }
            (AvroShape::Float, JsonText::Number(digits) | JsonText::String(digits)) => {
                let number = digits
                    .parse::<f32>()
                    .ok()
                    .filter(|number| number.is_finite() || is_special(digits));
                self.out.extend(number.ok_or_else(unfit)?.to_le_bytes());
            }
            (AvroShape::Double, JsonText::Number(digits) | JsonText::String(digits)) => {
                let number = digits
                    .parse::<f64>()
                    .ok()
                    .filter(|number| number.is_finite() || is_special(digits));
                self.out.extend(number.ok_or_else(unfit)?.to_le_bytes());
            }
            (AvroShape::String, JsonText::String(text)) => self.sized(text.as_bytes()),
            (AvroShape::Bytes, _) => self.binary(this, json).map(|bytes| self.sized(&bytes))?,
            (AvroShape::Fixed(size), _) => {
                self.binary(this, json).and_then(|bytes| self.fixed(this, *size, &bytes))?
            }
            (AvroShape::Enum { symbols, positions, .. }, JsonText::String(symbol)) => {
                let unknown =
                    || PayloadError::new(format_args!("{json} is none of {}", symbols.join(", ")));
                put_zigzag(&mut self.out, *positions.get(symbol).ok_or_else(unknown)? as i64);
            }
            _ => {
                return Err(PayloadError::new(format_args!(
                    "the schema wants {}, but this is {}",
                    this.label(),
                    json.kind()
                )));
            }
        }
        Ok(())
    }

    fn record(
        &mut self,
        fields: &[AvroField],
        positions: &BTreeMap<String, usize>,
        members: &JsonMembers,
        depth: usize,
    ) -> Result<(), PayloadError> {
        let mut given = vec![None; fields.len()];
        for (name, value) in members {
            match positions.get(name) {
                Some(position) => given[*position] = Some(value),
                None => {
                    return Err(PayloadError::new("the schema has no such field").in_field(name));
                }
            }
        }
        for (field, given) in fields.iter().zip(given) {
            let outer = self.in_default;
            self.in_default |= given.is_none();
            let written = match given.or(field.default.as_ref()) {
                Some(value) => self.value(field.of, value, depth),
                None => Err(PayloadError::new("the field is missing and has no default")),
            };
            self.in_default = outer;
            written.map_err(|error| error.in_field(&field.name))?;
        }
        Ok(())
    }

    /// Chooses the union branch for a JSON value: the branch that its label names, or the first that fits the value's top level. It
    /// never tries to encode a branch in full, because nested unions would multiply the attempts.
    fn branch<'j>(
        &mut self,
        branches: &[usize],
        json: &'j JsonText,
    ) -> Result<(usize, &'j JsonText), PayloadError> {
        self.steps = self.steps.saturating_sub(branches.len() / 16);
        let types = || branches.iter().map(|of| &self.schema.types[*of]);
        let is_time = |branch: &AvroType| {
            branch.time.zip(json.as_str()).is_some_and(|(time, text)| time.number(text).is_ok())
        };
        let bare = types().position(|branch| fits(branch, json));
        let bare = bare.or_else(|| types().position(is_time)).map(|index| (index, json));
        let labelled = match json {
            JsonText::Object(members) if members.len() == 1 => {
                let (label, inner) = &members[0];
                let exact = types().position(|branch| branch.label() == label);
                exact
                    .or_else(|| types().position(|branch| split_name(branch.label()).1 == label))
                    .map(|index| (index, inner))
            }
            _ => None,
        };
        let bare_first =
            self.in_default || self.style == JsonStyle::Plain && self.schema.is_optional(branches);
        // If no branch fits an optional value, use its only non-null branch, because that gives a more exact error message.
        let only = || {
            types()
                .position(|branch| !matches!(branch.shape, AvroShape::Null))
                .map(|index| (index, json))
        };
        let chosen = if bare_first { bare.or(labelled) } else { labelled.or(bare) };
        chosen.or_else(|| only().filter(|_| self.schema.is_optional(branches))).ok_or_else(|| {
            let labels = types().map(AvroType::label).collect::<Vec<_>>().join(", ");
            PayloadError::new(format_args!(
                "{} fits none of {labels}: name the branch, as in {{\"TYPE\": value}}",
                json.kind()
            ))
        })
    }

    fn binary(&self, this: &AvroType, json: &JsonText) -> Result<Vec<u8>, PayloadError> {
        let plain = self.style == JsonStyle::Plain && !self.in_default;
        match (json, this.decimal) {
            (JsonText::Number(text), Some(digits)) => {
                decimal_bytes(text, digits).map_err(PayloadError::new)
            }
            (JsonText::String(text), Some(digits)) if plain => {
                decimal_bytes(text, digits).map_err(PayloadError::new)
            }
            (JsonText::String(text), None) if plain => BASE64_STANDARD
                .decode(text)
                .map_err(|_| PayloadError::new("bytes must be written in base64")),
            (JsonText::String(text), _) => {
                let bytes: Result<_, _> = text.chars().map(u8::try_from).collect();
                bytes.map_err(|_| {
                    PayloadError::new("bytes must be written as characters from \\u0000 to \\u00ff")
                })
            }
            _ => Err(PayloadError::new(format_args!(
                "the schema wants {}, but this is {}",
                this.label(),
                json.kind()
            ))),
        }
    }

    fn fixed(&mut self, this: &AvroType, size: usize, bytes: &[u8]) -> Result<(), PayloadError> {
        match bytes.first() {
            Some(first)
                if this.decimal.is_some() && bytes.len() < size && size <= MAX_CONVERTED_BYTES =>
            {
                self.out.extend(std::iter::repeat_n(sign_byte(*first), size - bytes.len()));
            }
            _ if bytes.len() == size => {}
            _ => {
                return Err(PayloadError::new(format_args!(
                    "{} has {size} bytes, not {}",
                    this.label(),
                    bytes.len()
                )));
            }
        }
        self.out.extend_from_slice(bytes);
        Ok(())
    }

    fn sized(&mut self, bytes: &[u8]) {
        put_zigzag(&mut self.out, bytes.len() as i64);
        self.out.extend_from_slice(bytes);
    }
}

fn fits(branch: &AvroType, json: &JsonText) -> bool {
    match (&branch.shape, json) {
        (AvroShape::Int, JsonText::Number(digits)) => digits.parse::<i32>().is_ok(),
        (AvroShape::Long, JsonText::Number(digits)) => digits.parse::<i64>().is_ok(),
        (AvroShape::Bytes | AvroShape::Fixed(_), JsonText::Number(_)) => branch.decimal.is_some(),
        (AvroShape::Enum { positions, .. }, JsonText::String(symbol)) => {
            positions.contains_key(symbol)
        }
        (AvroShape::Record { positions, .. }, JsonText::Object(members)) => {
            members.iter().all(|(name, _)| positions.contains_key(name))
        }
        (AvroShape::Null, JsonText::Null)
        | (AvroShape::Boolean, JsonText::Bool(_))
        | (AvroShape::Float | AvroShape::Double, JsonText::Number(_))
        | (AvroShape::String | AvroShape::Bytes | AvroShape::Fixed(_), JsonText::String(_))
        | (AvroShape::Array(_), JsonText::Array(_))
        | (AvroShape::Map(_), JsonText::Object(_)) => true,
        _ => false,
    }
}

fn is_special(text: &str) -> bool {
    matches!(text, "NaN" | "Infinity" | "-Infinity")
}
