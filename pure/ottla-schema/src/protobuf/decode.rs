//! Walks a checked payload in the shape of Protobuf's JSON mapping. It builds no message, so it needs little memory.

use std::collections::BTreeMap;

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::compile::ProtobufSchema;
use super::wire::{SIZED, WireField, split_fields, take_packed};
use crate::error::PayloadError;
use crate::json_text::Quoted;
use crate::limits::{MAX_CHECK_STEPS, MAX_JSON_VALUES, MAX_PAYLOAD_DEPTH};
use crate::value_walk::{ScalarValue, ValueStep, ValueVisitor};

pub(super) struct ProtobufDecoder<'a> {
    schema: &'a ProtobufSchema,
    visitor: &'a mut dyn ValueVisitor,
    steps: usize,
    /// The number of further field occurrences that the payload may have. Each takes 24 bytes of memory while its message is
    /// decoded.
    fields_left: usize,
    depth: usize,
}

pub(super) type Decoded<T = ()> = Result<T, PayloadError>;

impl<'a> ProtobufDecoder<'a> {
    pub(super) fn whole(
        schema: &'a ProtobufSchema,
        visitor: &'a mut dyn ValueVisitor,
        of: &MessageDescriptor,
        payload: &[u8],
    ) -> Decoded {
        let mut decoder = Self {
            schema,
            visitor,
            steps: MAX_CHECK_STEPS,
            fields_left: MAX_JSON_VALUES,
            depth: 0,
        };
        decoder.message(of, &[WireField::sized(payload)], None)
    }

    /// Decodes a message. If it occurs several times in the payload, its `parts` are merged. `url` is the type URL if the message
    /// is inside an `Any`.
    pub(super) fn message(
        &mut self,
        of: &MessageDescriptor,
        parts: &[WireField<'_>],
        url: Option<&str>,
    ) -> Decoded {
        if self.depth >= MAX_PAYLOAD_DEPTH {
            return Err(PayloadError::new(format_args!(
                "messages nest deeper than {MAX_PAYLOAD_DEPTH} levels"
            )));
        }
        self.depth += 1;
        let found = self.fields_of(of, parts)?;
        if !self.well_known(of, &found, url)? {
            self.object(of, &found, url)?;
        }
        self.depth -= 1;
        Ok(())
    }

    /// Returns the message's field occurrences, sorted by field number and then in payload order. Those that a later field of the
    /// same oneof has cleared are left out.
    fn fields_of<'p>(
        &mut self,
        of: &MessageDescriptor,
        parts: &[WireField<'p>],
    ) -> Decoded<Vec<WireField<'p>>> {
        let mut found = Vec::new();
        for part in parts {
            split_fields(part.bytes, &mut found, &mut self.fields_left)?;
        }
        let steps = self.steps.checked_sub(1 + of.fields().len());
        self.steps = steps.ok_or_else(|| {
            PayloadError::new(format_args!("the decoding takes over {MAX_CHECK_STEPS} steps"))
        })?;
        if of.oneofs().len() > 0 {
            // Setting a field of a oneof clears the other fields. So only the last consecutive occurrences of one field number
            // count.
            let mut last_numbers = BTreeMap::new();
            found.reverse();
            found.retain(|one| {
                let field = of.get_field(one.number);
                let oneof = field.and_then(|field| field.field_descriptor_proto().oneof_index);
                oneof.is_none_or(|oneof| {
                    let last = last_numbers.entry(oneof).or_insert(Some(one.number));
                    last.take_if(|last| *last != one.number);
                    last.is_some()
                })
            });
            found.reverse();
        }
        found.sort_by_key(|one| one.number);
        Ok(found)
    }

    fn object(
        &mut self,
        of: &MessageDescriptor,
        found: &[WireField<'_>],
        url: Option<&str>,
    ) -> Decoded {
        self.begin_object(url)?;
        for field in of.fields() {
            let own = numbered(found, field.number());
            if own.is_empty() && self.schema.has_presence(&field) {
                continue;
            }
            let is_set = !has_default(&field, own) || self.schema.has_presence(&field);
            self.put(ValueStep::Member {
                name: field.name(),
                json_name: field.json_name(),
                is_set,
            })?;
            self.field(&field, own).map_err(|error| error.in_field(field.name()))?;
        }
        let others = found.chunk_by(|a, b| a.number == b.number);
        for own in others.filter(|own| of.get_field(own[0].number).is_none()) {
            self.steps = self.steps.saturating_sub(of.extensions().len());
            let Some(extension) = of.get_extension(own[0].number) else { continue };
            self.put(ValueStep::member(extension.json_name()))?;
            let kind = extension.kind();
            let written =
                if extension.is_list() { self.list(&kind, own) } else { self.single(&kind, own) };
            written.map_err(|error| error.in_field(extension.full_name()))?;
        }
        self.put(ValueStep::EndObject)
    }

    pub(super) fn field(&mut self, field: &FieldDescriptor, own: &[WireField<'_>]) -> Decoded {
        match field.kind() {
            Kind::Message(entry) if field.is_map() => self.map(&entry, own),
            kind if field.is_list() => self.list(&kind, own),
            kind => self.single(&kind, own),
        }
    }

    fn list(&mut self, kind: &Kind, own: &[WireField<'_>]) -> Decoded {
        self.put(ValueStep::BeginList)?;
        let wire_type = kind.wire_type() as u64;
        for one in own {
            if one.wire_type() == SIZED && wire_type != SIZED {
                let mut packed = one.bytes;
                while !packed.is_empty() {
                    self.single(kind, &[take_packed(wire_type, &mut packed)?])?;
                }
            } else {
                self.single(kind, std::slice::from_ref(one))?;
            }
        }
        self.put(ValueStep::EndList)
    }

    /// The entries are sorted, so that equal maps give the same text. Of two with one key, the last counts.
    fn map(&mut self, entry: &MessageDescriptor, own: &[WireField<'_>]) -> Decoded {
        let key = entry.map_entry_key_field().kind();
        let value = entry.map_entry_value_field().kind();
        let mut entries = BTreeMap::new();
        for one in own {
            let mut found = self.fields_of(entry, std::slice::from_ref(one))?;
            let last = numbered(&found, 1).last().copied().unwrap_or_default();
            let name = match key {
                Kind::String => String::from_utf8_lossy(last.bytes).into_owned(),
                Kind::Bool => (last.bits() != 0).to_string(),
                _ => integer(&key, last.bits()).to_string(),
            };
            found.retain(|one| one.number == 2);
            entries.insert(name, found.into_boxed_slice());
        }
        self.put(ValueStep::BeginObject)?;
        for (name, found) in &entries {
            self.put(ValueStep::member(name))?;
            self.single(&value, found).map_err(|error| error.in_item(Quoted(name)))?;
        }
        self.put(ValueStep::EndObject)
    }

    /// Decodes a field that is not repeated. If the field does not occur, its value is the zero value of its type.
    fn single(&mut self, kind: &Kind, own: &[WireField<'_>]) -> Decoded {
        let last = own.last().copied().unwrap_or_default();
        match kind {
            Kind::Message(of) => self.message(of, own, None),
            Kind::String => self.scalar(ScalarValue::Text(&String::from_utf8_lossy(last.bytes))),
            Kind::Bytes => self.scalar(ScalarValue::Bytes(last.bytes)),
            Kind::Bool => self.scalar(ScalarValue::Boolean(last.bits() != 0)),
            Kind::Float => self.scalar(ScalarValue::Float(f32::from_bits(last.bits() as u32))),
            Kind::Double => self.scalar(ScalarValue::Double(f64::from_bits(last.bits()))),
            Kind::Enum(of) if of.full_name() == "google.protobuf.NullValue" => {
                self.scalar(ScalarValue::Null)
            }
            Kind::Enum(of) => match of.get_value(last.bits() as i32) {
                Some(value) => self.scalar(ScalarValue::Symbol(value.name())),
                None => self.scalar(ScalarValue::Int((last.bits() as i32).into())),
            },
            Kind::Int64 | Kind::Uint64 | Kind::Sint64 | Kind::Fixed64 | Kind::Sfixed64 => {
                self.scalar(ScalarValue::Long(integer(kind, last.bits())))
            }
            _ => self.scalar(ScalarValue::Int(integer(kind, last.bits()) as i64)),
        }
    }

    /// Inside an `Any`, an object begins with the `url` of its type.
    pub(super) fn begin_object(&mut self, url: Option<&str>) -> Decoded {
        self.put(ValueStep::BeginObject)?;
        let Some(url) = url else { return Ok(()) };
        self.put(ValueStep::member("@type"))?;
        self.scalar(ScalarValue::Text(url))
    }

    pub(super) fn scalar(&mut self, value: ScalarValue<'_>) -> Decoded {
        self.put(ValueStep::Scalar(value))
    }

    pub(super) fn put(&mut self, step: ValueStep<'_>) -> Decoded {
        self.visitor.visit(step)
    }
}

/// The occurrences of one field.
pub(super) fn numbered<'a, 'p>(found: &'a [WireField<'p>], number: u32) -> &'a [WireField<'p>] {
    let rest = &found[found.partition_point(|one| one.number < number)..];
    &rest[..rest.partition_point(|one| one.number == number)]
}

fn integer(kind: &Kind, bits: u64) -> i128 {
    let unfolded = |bits: u64| (bits >> 1) as i64 ^ -((bits & 1) as i64);
    match kind {
        Kind::Int32 | Kind::Sfixed32 => (bits as i32).into(),
        Kind::Uint32 | Kind::Fixed32 => (bits as u32).into(),
        Kind::Sint32 => unfolded(u64::from(bits as u32)).into(),
        Kind::Int64 | Kind::Sfixed64 => (bits as i64).into(),
        Kind::Sint64 => unfolded(bits).into(),
        _ => bits.into(),
    }
}

/// Whether a field is zero or empty. Some encoders write such a value, although they need not.
fn has_default(field: &FieldDescriptor, own: &[WireField<'_>]) -> bool {
    match own.last() {
        None => true,
        Some(_) if field.is_list() || field.is_map() => {
            field.is_packed() && own.iter().all(|one| one.bytes.is_empty())
        }
        Some(last) if last.wire_type() == SIZED => last.bytes.is_empty(),
        Some(last) => last.bytes.iter().all(|byte| *byte == 0),
    }
}
