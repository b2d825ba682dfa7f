//! Walks Avro's binary encoding, to check it or to pass its values to a visitor. A check allocates nothing.

use super::model::{AvroField, AvroSchema, AvroShape, AvroType};
use crate::error::PayloadError;
use crate::framing::take_zigzag;
use crate::json_text::Quoted;
use crate::limits::{MAX_CHECK_STEPS, MAX_PAYLOAD_DEPTH, payload_steps};
use crate::value_walk::{ScalarValue, ValueStep, ValueVisitor};

impl AvroSchema {
    pub(crate) fn validate(&self, payload: &[u8], steps: &mut usize) -> Result<(), PayloadError> {
        let mut decoder = AvroDecoder::<dyn ValueVisitor> {
            schema: self,
            rest: payload,
            visitor: None,
            steps: *steps,
        };
        let checked = decoder.whole();
        *steps = decoder.steps;
        checked
    }

    pub(crate) fn walk(
        &self,
        payload: &[u8],
        visitor: &mut impl ValueVisitor,
    ) -> Result<(), PayloadError> {
        let steps = payload_steps(payload.len()).min(MAX_CHECK_STEPS);
        AvroDecoder { schema: self, rest: payload, visitor: Some(visitor), steps }.whole()
    }
}

/// It is compiled for each visitor, so that the optimizer removes the visitor's choice among the kinds of steps.
struct AvroDecoder<'a, V: ?Sized> {
    schema: &'a AvroSchema,
    rest: &'a [u8],
    /// `None` if the payload is only validated.
    visitor: Option<&'a mut V>,
    steps: usize,
}

impl<'a, V: ValueVisitor + ?Sized> AvroDecoder<'a, V> {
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

    #[inline(always)]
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

    #[inline]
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
        Ok(())
    }

    fn scalar(&mut self, this: &AvroType) -> Result<(), PayloadError> {
        let value = match &this.shape {
            AvroShape::Boolean => match self.array()? {
                [byte @ (0 | 1)] => ScalarValue::Boolean(byte == 1),
                [byte] => {
                    return Err(PayloadError::new(format_args!("a boolean is 0 or 1, not {byte}")));
                }
            },
            AvroShape::Int | AvroShape::Long => {
                let number = self.long()?;
                let is_int = matches!(this.shape, AvroShape::Int);
                if is_int && i32::try_from(number).is_err() {
                    return Err(PayloadError::new(format_args!("{number} does not fit an int")));
                }
                match this.time {
                    Some(time) => ScalarValue::Time {
                        kind: time.kind,
                        count: number.into(),
                        unit_nanos: time.unit_nanos,
                    },
                    None if is_int => ScalarValue::Int(number),
                    None => ScalarValue::Long(number.into()),
                }
            }
            AvroShape::Float => ScalarValue::Float(f32::from_le_bytes(self.array()?)),
            AvroShape::Double => ScalarValue::Double(f64::from_le_bytes(self.array()?)),
            AvroShape::String => {
                let text = self.string()?;
                return self.put(ValueStep::Scalar(ScalarValue::Text(text)));
            }
            AvroShape::Bytes => return self.sized().and_then(|bytes| self.binary(this, bytes)),
            AvroShape::Fixed(size) => {
                return self.take(*size).and_then(|bytes| self.binary(this, bytes));
            }
            AvroShape::Enum { symbols, .. } => ScalarValue::Symbol(self.choice(symbols, "symbol")?),
            _ => ScalarValue::Null,
        };
        self.put(ValueStep::Scalar(value))
    }

    #[inline(never)]
    fn record(&mut self, fields: &[AvroField], depth: usize) -> Result<(), PayloadError> {
        self.put(ValueStep::BeginObject)?;
        for field in fields {
            self.put(ValueStep::member(&field.name))?;
            self.value(field.of, depth).map_err(|error| error.in_field(&field.name))?;
        }
        self.put(ValueStep::EndObject)
    }

    #[inline(never)]
    fn blocks(&mut self, of: usize, is_map: bool, depth: usize) -> Result<(), PayloadError> {
        self.put(if is_map { ValueStep::BeginObject } else { ValueStep::BeginList })?;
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
                if is_map {
                    let key = self.string().map_err(|error| error.in_item(index))?;
                    self.put(ValueStep::member(key))?;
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
        self.put(if is_map { ValueStep::EndObject } else { ValueStep::EndList })
    }

    #[inline(never)]
    fn union(&mut self, branches: &[usize], depth: usize) -> Result<(), PayloadError> {
        let of = *self.choice(branches, "branch")?;
        let branch = &self.schema.types[of];
        if self.visitor.is_none() || matches!(branch.shape, AvroShape::Null) {
            return self.value(of, depth);
        }
        let is_optional = self.schema.is_optional(branches);
        self.put(ValueStep::BeginBranch { label: branch.label(), is_optional })?;
        self.value(of, depth)?;
        self.put(ValueStep::EndBranch { is_optional })
    }

    fn binary(&mut self, this: &AvroType, bytes: &[u8]) -> Result<(), PayloadError> {
        let Some(digits) = this.decimal.filter(|_| self.visitor.is_some()) else {
            return self.put(ValueStep::Scalar(ScalarValue::Bytes(bytes)));
        };
        // Charge steps by the square of the length, because converting a decimal to text takes quadratic time.
        self.steps = self.steps.saturating_sub(bytes.len().min(500).pow(2) / 8);
        self.put(ValueStep::Scalar(ScalarValue::Decimal { unscaled: bytes, scale: digits.scale }))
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

    #[inline]
    fn string(&mut self) -> Result<&'a str, PayloadError> {
        std::str::from_utf8(self.sized()?).map_err(|_| PayloadError::new("the string is not UTF-8"))
    }

    #[inline]
    fn sized(&mut self) -> Result<&'a [u8], PayloadError> {
        let length = self.long()?;
        self.take(
            usize::try_from(length)
                .map_err(|_| PayloadError::new(format_args!("the length {length} is negative")))?,
        )
    }

    #[inline]
    fn long(&mut self) -> Result<i64, PayloadError> {
        take_zigzag(&mut self.rest).ok_or_else(|| {
            PayloadError::new("the payload ends early, or a number has over 64 bits")
        })
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], PayloadError> {
        self.take(N).map(|bytes| std::array::from_fn(|index| bytes[index]))
    }

    #[inline]
    fn take(&mut self, length: usize) -> Result<&'a [u8], PayloadError> {
        let left = self.rest.len();
        let taken = self.rest.split_off(..length);
        taken.ok_or_else(|| {
            PayloadError::new(format_args!(
                "the value needs {length} bytes, but only {left} are left"
            ))
        })
    }

    #[inline(always)]
    fn put(&mut self, step: ValueStep<'_>) -> Result<(), PayloadError> {
        match &mut self.visitor {
            Some(visitor) => visitor.visit(step),
            None => Ok(()),
        }
    }
}
