//! Splits a JSON value into Parquet's columns.
//!
//! A member without a column is skipped. A member that does not fit its column becomes null, and the others are still taken, so that
//! one odd field does not change the sums of the rest. Of two members with one name the last counts, as in JavaScript.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use ottla_schema::calendar::TimeKind;
use serde::de::{DeserializeSeed, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use crate::declared::type_name;
use crate::fields::FieldType;
use crate::leaf::{LeafBuffer, NULLS_MAX};
use crate::plan::{NodeKind, PlanNode, ShreddingPlan, StructPlan};
use crate::schema::{DECIMAL_DIGITS, Primitive, TIMESTAMPS_MS};

pub(crate) enum JsonFit {
    Fits,
    /// The value has none of the fields, so the row has nothing of it.
    Empty,
    /// The reason for the first member that does not fit.
    Misfit(String),
}

impl ShreddingPlan {
    /// Adds one row to each leaf after Kafka's own.
    ///
    /// # Errors
    /// If no part of the value can be taken. The leaves may then have a part of the row.
    pub(crate) fn shred_json(
        &self,
        text: &str,
        leaves: &mut [LeafBuffer],
    ) -> Result<JsonFit, String> {
        let NodeKind::Struct(plan) = &self.root.kind else { unreachable!("a row is a struct") };
        // Some programs on Windows begin a text with a byte order mark.
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        let members = if self.is_record {
            find_members(plan, text).or_else(|_| match whole_json(text)? {
                NULL => Ok(vec![NULL; plan.members.len()]),
                _ => Err("this JSON is not an object".to_owned()),
            })?
        } else {
            vec![whole_json(text)?]
        };
        let mut shredder = JsonShredder { leaves, nulls: 0, misfit: None, has_value: false };
        shredder.add_members(&self.root, plan, &members, 0)?;
        Ok(match shredder.misfit {
            Some(reason) => JsonFit::Misfit(reason),
            None if shredder.has_value => JsonFit::Fits,
            None => JsonFit::Empty,
        })
    }
}

/// The text of one JSON value, without the white space around it.
pub(crate) fn whole_json(text: &str) -> Result<&str, String> {
    let parsed = serde_json::from_str(text).map(RawValue::get);
    parsed.map_err(|error| format!("this is not JSON: {error}"))
}

struct JsonShredder<'a> {
    leaves: &'a mut [LeafBuffer],
    nulls: usize,
    misfit: Option<String>,
    /// Whether a column that is not nested has got a value.
    has_value: bool,
}

impl JsonShredder<'_> {
    fn add_members(
        &mut self,
        node: &PlanNode,
        plan: &StructPlan,
        members: &[&str],
        repetition: i16,
    ) -> Result<(), String> {
        for ((_, member), json) in plan.members.iter().zip(members) {
            self.add(member, json, repetition)?;
        }
        self.add_nulls(plan.other_leaves.iter().copied(), node.definition, repetition)
    }

    /// `json` is valid, and has no white space around it.
    fn add(&mut self, node: &PlanNode, json: &str, repetition: i16) -> Result<(), String> {
        if json != NULL {
            if self.try_add(node, json, repetition)? {
                self.has_value |= !matches!(
                    node.kind,
                    NodeKind::Struct(_) | NodeKind::List(_) | NodeKind::Map(_)
                );
                return Ok(());
            }
            self.misfit.get_or_insert_with(|| misfit(node, json));
        }
        self.add_nulls(node.leaves.clone(), node.definition - 1, repetition)
    }

    /// Returns false, and adds nothing, if the value is not of the node's type.
    fn try_add(&mut self, node: &PlanNode, json: &str, repetition: i16) -> Result<bool, String> {
        let leaf = &mut self.leaves[node.leaves.start];
        match &node.kind {
            NodeKind::Primitive(of) => return Ok(add_scalar(leaf, *of, json, repetition).is_some()),
            NodeKind::EpochMillis => {
                let micros = scaled(json, 3, Rounding::Cut).and_then(|all| i64::try_from(all).ok());
                match micros {
                    Some(micros) if TIMESTAMPS_MS.contains(&micros.div_euclid(1000)) => {
                        leaf.push_number(micros, repetition)
                    }
                    _ => return Ok(false),
                }
            }
            NodeKind::Json => leaf.push_bytes(json.as_bytes(), repetition),
            NodeKind::Struct(plan) => {
                let Ok(members) = find_members(plan, json) else { return Ok(false) };
                self.add_members(node, plan, &members, repetition)?;
            }
            NodeKind::List(element) => {
                let Ok(items) = serde_json::from_str::<Vec<&RawValue>>(json) else {
                    return Ok(false);
                };
                if items.is_empty() {
                    self.add_nulls(node.leaves.clone(), node.definition, repetition)?;
                }
                for (index, item) in items.iter().enumerate() {
                    self.add(
                        element,
                        item.get(),
                        if index == 0 { repetition } else { element.depth },
                    )?;
                }
            }
            NodeKind::Map(value) => {
                let Ok(entries) = serde_json::from_str::<BTreeMap<String, &RawValue>>(json) else {
                    return Ok(false);
                };
                if entries.is_empty() {
                    self.add_nulls(node.leaves.clone(), node.definition, repetition)?;
                }
                for (index, (key, item)) in entries.iter().enumerate() {
                    let repetition = if index == 0 { repetition } else { value.depth };
                    self.leaves[node.leaves.start].push_bytes(key.as_bytes(), repetition);
                    self.add(value, item.get(), repetition)?;
                }
            }
        }
        Ok(true)
    }

    fn add_nulls(
        &mut self,
        leaves: impl Iterator<Item = usize>,
        definition: i16,
        repetition: i16,
    ) -> Result<(), String> {
        for leaf in leaves {
            self.leaves[leaf].push_levels(definition, repetition);
            self.nulls += 1;
        }
        if self.nulls > NULLS_MAX {
            return Err(format!("the row would have more than {NULLS_MAX} nulls"));
        }
        Ok(())
    }
}

/// `None` if the value does not fit.
#[inline]
fn add_scalar(leaf: &mut LeafBuffer, of: Primitive, json: &str, repetition: i16) -> Option<()> {
    let nanos = |kind: TimeKind| kind.nanos(&unquoted(json)?);
    let number = match of {
        Primitive::String => {
            leaf.push_bytes(unquoted(json)?.as_bytes(), repetition);
            return Some(());
        }
        Primitive::Decimal { scale } => {
            // Many programs quote an amount, so that no reader takes it for a float.
            let digits = unquoted(json).unwrap_or(json.into());
            leaf.push_bytes(&scaled(&digits, scale, Rounding::Exact)?.to_be_bytes(), repetition);
            return Some(());
        }
        Primitive::Boolean => json.parse::<bool>().ok()?.into(),
        Primitive::Long => match json.parse() {
            Ok(number) => number,
            Err(_) => scaled(json, 0, Rounding::Exact)?.try_into().ok()?,
        },
        Primitive::Double => {
            json.parse().ok().filter(|number| is_held(*number, json))?.to_bits().cast_signed()
        }
        Primitive::Date => (nanos(TimeKind::Date)? / NANOS_PER_DAY) as i64,
        Primitive::Timestamptz => nanos(TimeKind::Instant)?.div_euclid(1000) as i64,
        Primitive::Timestamp => nanos(TimeKind::LocalInstant)?.div_euclid(1000) as i64,
        Primitive::Int | Primitive::Float | Primitive::Time | Primitive::Binary => return None,
    };
    leaf.push_number(number, repetition);
    Some(())
}

/// Whether a double stands for this number. A fraction may be rounded, but not to 0. An integer may be an id, and must keep its digits.
#[inline]
fn is_held(number: f64, json: &str) -> bool {
    const EXACT_BELOW: f64 = (1_u64 << 53) as f64;
    if number == 0.0 {
        return scaled(json, 0, Rounding::Exact) == Some(0);
    }
    // JavaScript writes a large double as its shortest digits and zeros, and Python as its exact value.
    let is_double = || {
        json.contains(['.', 'e', 'E'])
            || number.to_string() == json
            || format!("{number:.0}") == json
    };
    number.abs() < EXACT_BELOW || number.is_finite() && is_double()
}

/// The content of a JSON string.
#[inline]
fn unquoted(json: &str) -> Option<Cow<'_, str>> {
    let content = json.strip_prefix('"')?.strip_suffix('"')?;
    if content.as_bytes().contains(&b'\\') {
        serde_json::from_str::<String>(json).ok().map(Cow::Owned)
    } else {
        Some(content.into())
    }
}

#[derive(PartialEq)]
enum Rounding {
    Exact,
    Cut,
}

/// A decimal number times ten to the power of `scale`, if that has at most 38 digits. It never passes through a float.
fn scaled(text: &str, scale: u8, rounding: Rounding) -> Option<i128> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let unsigned = mantissa.strip_prefix('-').unwrap_or(mantissa);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, "0"));
    let digits = whole.bytes().chain(fraction.bytes());
    if whole.is_empty() || !digits.clone().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let mut places_left =
        whole.len() as i64 + i64::from(exponent.parse::<i32>().ok()?) + i64::from(scale);
    let mut number = 0_i128;
    for digit in digits {
        if places_left > 0 {
            number = number.checked_mul(10)?.checked_add((digit - b'0').into())?;
            places_left -= 1;
        } else if digit != b'0' && rounding == Rounding::Exact {
            return None;
        }
    }
    if number > 0 && places_left > 0 {
        number = number.checked_mul(10_i128.checked_pow(places_left.try_into().ok()?)?)?;
    }
    let sign = if mantissa.starts_with('-') { -1 } else { 1 };
    (number < 10_i128.pow(DECIMAL_DIGITS.into())).then_some(sign * number)
}

#[cold]
fn misfit(node: &PlanNode, json: &str) -> String {
    const SHOWN_BYTES_MAX: usize = 60;
    let wanted = match &node.kind {
        NodeKind::Primitive(of) => {
            let kind = match of {
                Primitive::Date => Some(TimeKind::Date),
                Primitive::Timestamptz => Some(TimeKind::Instant),
                Primitive::Timestamp => Some(TimeKind::LocalInstant),
                _ => None,
            };
            let is_local = |text: Cow<'_, str>| TimeKind::LocalInstant.nanos(&text).is_some();
            let example = match kind {
                Some(TimeKind::Instant) if unquoted(json).is_some_and(is_local) => Some(format!(
                    ", because it has no time zone; declare --columns {}:timestamp_ntz",
                    node.path
                )),
                _ => kind.map(|kind| format!(", which takes \"{}\"", kind.example())),
            };
            type_name(&FieldType::Primitive(*of)) + &example.unwrap_or_default()
        }
        NodeKind::EpochMillis => type_name(&FieldType::EpochMillis),
        NodeKind::List(_) => "array".to_owned(),
        NodeKind::Struct(_) | NodeKind::Map(_) | NodeKind::Json => "object".to_owned(),
    };
    let shown = &json[..json.floor_char_boundary(SHOWN_BYTES_MAX)];
    let cut = if shown.len() < json.len() { "..." } else { "" };
    format!("field {}: {shown}{cut} does not fit the type {wanted}", node.path)
}

/// The JSON of each member that the plan has, in its order. An absent one is null.
fn find_members<'a>(plan: &StructPlan, json: &'a str) -> serde_json::Result<Vec<&'a str>> {
    let mut parser = serde_json::Deserializer::from_str(json);
    let members = parser.deserialize_map(MemberFinder(plan))?;
    parser.end().map(|()| members)
}

struct MemberFinder<'a>(&'a StructPlan);

impl<'de> Visitor<'de> for MemberFinder<'_> {
    type Value = Vec<&'de str>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Self::Value, A::Error> {
        let mut members = vec![NULL; self.0.members.len()];
        while let Some(index) = object.next_key_seed(MemberName(self.0))? {
            let json = object.next_value::<&RawValue>()?.get();
            if let Some(index) = index {
                members[index] = json;
            }
        }
        Ok(members)
    }
}

/// Reads a name as the index of its member, without a copy.
struct MemberName<'a>(&'a StructPlan);

impl<'de> DeserializeSeed<'de> for MemberName<'_> {
    type Value = Option<usize>;

    fn deserialize<D: Deserializer<'de>>(self, name: D) -> Result<Self::Value, D::Error> {
        name.deserialize_str(self)
    }
}

impl Visitor<'_> for MemberName<'_> {
    type Value = Option<usize>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }

    fn visit_str<E>(self, name: &str) -> Result<Self::Value, E> {
        Ok(self.0.find(name.as_bytes()))
    }
}

const NULL: &str = "null";
const NANOS_PER_DAY: i128 = 86_400_000_000_000;
