//! The types of Google that have a JSON form of their own. A value that this form cannot express shows its fields instead.

use prost_reflect::{MessageDescriptor, ReflectMessage};

use super::decode::{Decoded, ProtobufDecoder, numbered};
use super::spelling::camel_case;
use super::wire::{WireField, check_outline};
use crate::calendar::TimeKind;
use crate::value_walk::{ScalarValue, ValueStep};

/// The maximum length of a `Duration`, which is ten thousand years.
const DURATION_SECONDS_MAX: u64 = 315_576_000_000;
/// The valid seconds of a `Timestamp`, which cover the years 1 to 9999.
const TIMESTAMP_SECONDS: std::ops::Range<i64> = -62_135_596_800..253_402_300_800;
const NANOS_PER_SECOND: u32 = 1_000_000_000;

impl ProtobufDecoder<'_> {
    /// Writes a well-known type in its special JSON form and returns true, or returns false if it has none. `url` is the type URL
    /// if the message is inside an `Any`.
    pub(super) fn well_known(
        &mut self,
        of: &MessageDescriptor,
        found: &[WireField<'_>],
        url: Option<&str>,
    ) -> Decoded<bool> {
        let Some(name) = of.full_name().strip_prefix("google.protobuf.") else { return Ok(false) };
        let last = |number| numbered(found, number).last().copied().unwrap_or_default();
        let seconds = last(1).bits() as i64;
        let nanos = last(2).bits() as i32;
        let mask = (name == "FieldMask").then(|| mask_text(numbered(found, 1))).flatten();
        let scalar = match name {
            "Timestamp" => timestamp(seconds, nanos),
            "Duration" => duration(seconds, nanos),
            "FieldMask" => mask.as_deref().map(ScalarValue::Text),
            _ => None,
        };
        let inner = match name {
            "Value" => found.iter().find_map(|one| of.get_field(one.number)).or(of.get_field(1)),
            "Struct" | "ListValue" | "BoolValue" | "BytesValue" | "DoubleValue" | "FloatValue"
            | "Int32Value" | "Int64Value" | "StringValue" | "UInt32Value" | "UInt64Value" => {
                of.get_field(1)
            }
            _ => None,
        };
        if scalar.is_none() && inner.is_none() && name != "Any" {
            return Ok(false);
        }
        if url.is_some() {
            self.begin_object(url)?;
            self.put(ValueStep::member("value"))?;
        }
        match (scalar, inner) {
            (Some(scalar), _) => self.scalar(scalar)?,
            (_, Some(inner)) => self.field(&inner, numbered(found, inner.number()))?,
            _ => self.any(of, &String::from_utf8_lossy(last(1).bytes), last(2).bytes)?,
        }
        url.map_or(Ok(()), |_| self.put(ValueStep::EndObject)).map(|()| true)
    }

    /// A schema seldom imports the types that its `Any` holds. Their bytes are then shown in base64.
    fn any(&mut self, any: &MessageDescriptor, url: &str, bytes: &[u8]) -> Decoded {
        let name = url.rsplit('/').next().unwrap_or_default();
        let built_in = || ().descriptor().parent_pool().get_message_by_name(name);
        let known = any.parent_pool().get_message_by_name(name).or_else(built_in);
        match known.filter(|of| check_outline(of, bytes).is_ok()) {
            Some(of) => self.message(&of, &[WireField::sized(bytes)], Some(url)),
            None if url.is_empty() && bytes.is_empty() => {
                self.begin_object(None)?;
                self.put(ValueStep::EndObject)
            }
            None => {
                self.begin_object(Some(url))?;
                self.put(ValueStep::member("@bytes"))?;
                self.scalar(ScalarValue::Bytes(bytes))?;
                self.put(ValueStep::EndObject)
            }
        }
    }
}

fn timestamp(seconds: i64, nanos: i32) -> Option<ScalarValue<'static>> {
    let nanos = u32::try_from(nanos).ok().filter(|nanos| *nanos < NANOS_PER_SECOND)?;
    let count = i128::from(seconds) * i128::from(NANOS_PER_SECOND) + i128::from(nanos);
    let time = ScalarValue::Time { kind: TimeKind::Instant, count, unit_nanos: 1 };
    TIMESTAMP_SECONDS.contains(&seconds).then_some(time)
}

fn duration(seconds: i64, nanos: i32) -> Option<ScalarValue<'static>> {
    let has_one_sign = seconds.signum() * i64::from(nanos.signum()) >= 0;
    let is_in_range =
        seconds.unsigned_abs() <= DURATION_SECONDS_MAX && nanos.unsigned_abs() < NANOS_PER_SECOND;
    let nanos = i128::from(seconds) * i128::from(NANOS_PER_SECOND) + i128::from(nanos);
    (has_one_sign && is_in_range).then_some(ScalarValue::Duration { nanos })
}

/// Formats a `FieldMask` as its paths in camel case, separated by commas. `None` if a path could not be converted back from camel
/// case.
fn mask_text(paths: &[WireField<'_>]) -> Option<String> {
    let each = paths.iter().map(|path| {
        let path = std::str::from_utf8(path.bytes).ok()?;
        let comes_back = !path.contains(|one: char| one.is_ascii_uppercase() || one == ',')
            && path
                .split('_')
                .skip(1)
                .all(|word| word.starts_with(|c: char| c.is_ascii_lowercase()));
        comes_back.then(|| camel_case(path, false))
    });
    Some(each.collect::<Option<Vec<_>>>()?.join(","))
}
