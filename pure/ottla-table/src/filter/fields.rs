//! The fields that a filter names, and their values in one record. One pass over an object finds all of its fields.
//!
//! A "slot" is one variable of the compiled filter, and stands for one field path. A "node" is the key, the value, or a member
//! inside one of them. A "part" is the key or the value.

use std::borrow::Cow;
use std::cell::Cell;
use std::fmt;

use cel::common::types::{
    CelBool, CelBytes, CelInt, CelList, CelMap, CelMapKey, CelNull, CelString,
};
use cel::common::value::{CowVal, Val};
use cel::context::VariableResolver;
use ottla_schema::{QuotedType, TypedJson};
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

use super::cost;
use super::number::FilterNumber;
use super::typed::{self, FieldValue, TypedScalar};
use crate::json;
use crate::record::{PartView, RecordView};

/// The record fields that a filter reads. In the compiled expression, entry N of `slots` is the variable `@N`.
pub(super) struct FieldPlan {
    slots: Vec<(FieldLocation, FieldUse)>,
    /// For each node, the name and the node index of each member that the filter needs. Nodes 0 and 1 are the key and the value,
    /// and each node comes after its parent.
    nodes: Vec<Vec<(String, usize)>>,
    pub(super) reads_parts: [bool; 2],
    pub(super) reads_headers: bool,
    pub(super) asks_presence: bool,
    /// The fields that `has` tests in computed values, such as the items of a loop.
    pub(super) tested_members: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum FieldLocation {
    /// A key or value, or a field inside it. The first number is 0 for the key and 1 for the value, and the second is an index into
    /// [`FieldPlan::nodes`].
    Node(usize, usize),
    AsText(usize),
    Headers,
    Header(String),
    Partition,
    Offset,
    Timestamp,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FieldUse {
    Value,
    /// The filter compares the field with a number.
    Number,
    Presence,
}

impl FieldPlan {
    pub(super) fn new() -> FieldPlan {
        let slots = Vec::new();
        let nodes = vec![Vec::new(); 2];
        FieldPlan {
            slots,
            nodes,
            reads_parts: [false; 2],
            reads_headers: false,
            asks_presence: false,
            tested_members: Vec::new(),
        }
    }

    pub(super) fn member(&mut self, node: usize, name: &str) -> usize {
        if let Some((_, known)) = self.nodes[node].iter().find(|(own, _)| own == name) {
            return *known;
        }
        let new = self.nodes.len();
        self.nodes[node].push((name.to_owned(), new));
        self.nodes.push(Vec::new());
        new
    }

    /// Returns the name of the variable (`@N`) for a field, and adds a slot for it if it is new.
    pub(super) fn slot(&mut self, place: FieldLocation, usage: FieldUse) -> String {
        match place {
            FieldLocation::Node(part, _) | FieldLocation::AsText(part) => {
                self.reads_parts[part] = true
            }
            FieldLocation::Headers | FieldLocation::Header(_) => self.reads_headers = true,
            _ => {}
        }
        self.asks_presence |= usage == FieldUse::Presence;
        let slot = (place, usage);
        let at = self.slots.iter().position(|known| *known == slot).unwrap_or(self.slots.len());
        if at == self.slots.len() {
            self.slots.push(slot);
        }
        format!("@{at}")
    }
}

#[derive(Default)]
pub(super) struct FieldValues<'a> {
    /// The value of each variable, with the number of steps that reading it costs. `None` if the record has no readable value for
    /// it.
    slots: Vec<Option<(FieldValue<'a>, usize)>>,
    pub(super) lacks_field: bool,
    pub(super) has_null: bool,
    /// The reason why a field may exist, but cannot be read.
    pub(super) unreadable: Option<&'static str>,
}

/// The maximum number of CEL values that are built from one record. A value takes several times the memory of its JSON.
const VALUES_MAX: usize = 500_000;

impl<'a> FieldValues<'a> {
    /// # Errors
    /// The limit that the named fields exceed.
    pub(super) fn of(plan: &FieldPlan, record: &RecordView<'a>) -> Result<FieldValues<'a>, String> {
        let parts = [record.key, record.value];
        let scope =
            ValueScope { left: Cell::new(VALUES_MAX), tested_members: &plan.tested_members };
        let found = find_nodes(plan, parts);
        let mut values =
            FieldValues { slots: Vec::with_capacity(plan.slots.len()), ..Self::default() };
        for (place, usage) in &plan.slots {
            let header =
                |name: &str| record.headers.iter().rfind(|(own, _)| *own == name.as_bytes());
            let value: Option<FieldValue<'a>> = match place {
                FieldLocation::Node(part, node)
                    if *node > 1 && found[*node].is_none() && parts[*part].is_binary() =>
                {
                    values.unreadable =
                        Some("the key or value is binary, and no known schema decodes it");
                    None
                }
                FieldLocation::Node(part, 0 | 1) | FieldLocation::AsText(part)
                    if *usage == FieldUse::Presence =>
                {
                    Some(flag(!matches!(parts[*part], PartView::Null)))
                }
                FieldLocation::Node(part, node) if *usage == FieldUse::Presence => {
                    Some(flag(found[*node].is_some_and(|json| {
                        parts[*part].decoded().is_none_or(|typed| typed.is_set(json))
                    })))
                }
                FieldLocation::Node(part, node) if *node > 1 => found[*node].and_then(|json| {
                    let typed = parts[*part].decoded();
                    let is_loose = *usage == FieldUse::Number && typed.is_some();
                    let value = from_json(json, typed, is_loose, &scope);
                    values.unreadable = values.unreadable.or(value.is_none().then_some(BAD_JSON));
                    value
                }),
                FieldLocation::Node(part, _) => {
                    let value = whole(parts[*part], *usage, &scope);
                    values.unreadable = values.unreadable.or(value.is_none().then_some(BAD_JSON));
                    value
                }
                FieldLocation::AsText(part) => {
                    Some(text(String::from_utf8_lossy(parts[*part].bytes())))
                }
                FieldLocation::Header(name) if *usage == FieldUse::Presence => {
                    Some(flag(header(name).is_some()))
                }
                FieldLocation::Header(name) => {
                    header(name).map(|(_, value)| plain(PartView::new(*value, None), *usage))
                }
                _ if *usage == FieldUse::Presence => Some(flag(true)),
                FieldLocation::Headers => Some(headers(record, &scope.left)),
                FieldLocation::Partition => {
                    Some(Box::new(CelInt::from(i64::from(record.partition))))
                }
                FieldLocation::Offset => Some(Box::new(CelInt::from(record.offset))),
                FieldLocation::Timestamp => Some(Box::new(CelInt::from(record.timestamp))),
            };
            if scope.left.get() == 0 {
                return Err(format!("reads more than {VALUES_MAX} values"));
            }
            values.lacks_field |= value.is_none();
            values.has_null |=
                value.as_ref().is_some_and(|one| one.downcast_ref::<CelNull>().is_some());
            values.slots.push(value.map(|value| {
                let steps = cost::size_of(value.as_ref());
                (value, steps)
            }));
        }
        Ok(values)
    }
}

const BAD_JSON: &str = "a field nests too deeply, has a number or an escape that is out of range, or is a decimal that needs --json-style plain";

impl VariableResolver for FieldValues<'_> {
    fn resolve<'b>(&'b self, variable: &str) -> Option<CowVal<'b, 'b>> {
        let (value, steps) =
            self.slots.get(variable.strip_prefix('@')?.parse::<usize>().ok()?)?.as_ref()?;
        let value: &'b (dyn Val + 'b) = value.as_ref();
        cost::spend(*steps).then_some(CowVal::Borrowed(value))
    }
}

/// Finds the JSON text of each node of the plan. If the key or the value is not a valid JSON object, its members are absent.
fn find_nodes<'a>(plan: &FieldPlan, parts: [PartView<'a>; 2]) -> Vec<Option<&'a str>> {
    let mut found = vec![None; plan.nodes.len()];
    for (node, wanted) in plan.nodes.iter().enumerate().filter(|(_, wanted)| !wanted.is_empty()) {
        let Some(object) = parts.get(node).map_or(found[node], |part| part.text()) else {
            continue;
        };
        let is_valid = json::members(object, |name, value| {
            if let Some((_, member)) = wanted.iter().find(|(own, _)| *own == name) {
                found[*member] = Some(value);
            }
        });
        if !is_valid {
            wanted.iter().for_each(|(_, member)| found[*member] = None);
        }
    }
    found
}

fn flag<'a>(is_set: bool) -> FieldValue<'a> {
    Box::new(CelBool::from(is_set))
}

fn text(text: Cow<'_, str>) -> FieldValue<'_> {
    Box::new(CelString::from(text))
}

/// A whole key or value: JSON if it is an object, an array or a string. `None` if it has a schema, and cannot be read.
fn whole<'a>(
    part: PartView<'a>,
    usage: FieldUse,
    scope: &ValueScope<'_>,
) -> Option<FieldValue<'a>> {
    let is_loose = usage == FieldUse::Number;
    if let Some(typed) = part.decoded() {
        return from_json(&typed.text, Some(typed), is_loose, scope);
    }
    let json = part.text().filter(|text| text.trim_ascii_start().starts_with(['{', '[', '"']));
    let value = json.and_then(|json| from_json(json, None, is_loose, scope));
    Some(value.unwrap_or_else(|| plain(part, usage)))
}

/// Converts a key or value that is not JSON to a CEL value. If the filter compares it with a number, it is read as one: from its
/// digits, or as a big-endian integer of Kafka's serializers.
fn plain(part: PartView<'_>, usage: FieldUse) -> FieldValue<'_> {
    let bytes = part.bytes();
    let wants_number = usage == FieldUse::Number;
    let number = match part.text() {
        _ if matches!(part, PartView::Null) => return Box::new(CelNull),
        Some(digits) if wants_number && json::is_number(digits) => {
            FilterNumber::of_json(digits).map(typed::value_of)
        }
        Some(other) => return text(other.into()),
        None if wants_number => {
            let short = || Some(i16::from_be_bytes(bytes.try_into().ok()?).into());
            let int = || Some(i32::from_be_bytes(bytes.try_into().ok()?).into());
            let number: Option<i64> =
                bytes.try_into().ok().map(i64::from_be_bytes).or_else(int).or_else(short);
            number.map(|number| Box::new(CelInt::from(number)) as FieldValue<'_>)
        }
        None => None,
    };
    number.unwrap_or_else(|| Box::new(CelBytes::from(bytes)))
}

fn headers<'a>(record: &RecordView<'a>, left: &Cell<usize>) -> FieldValue<'a> {
    let mut map = CelMap::default().into_inner();
    for (name, value) in record.headers.iter().take(left.get()) {
        let name = CelMapKey::String(String::from_utf8_lossy(name).into());
        map.insert(name, plain(PartView::new(*value, None), FieldUse::Value));
    }
    left.set(left.get().saturating_sub(record.headers.len()));
    Box::new(CelMap::from(map))
}

/// Converts JSON to a CEL value. `json` must be a slice of `typed`, if that is given. With `is_loose`, a string of digits becomes a
/// number.
fn from_json<'a>(
    json: &'a str,
    typed: Option<&'a TypedJson>,
    is_loose: bool,
    scope: &ValueScope<'_>,
) -> Option<FieldValue<'a>> {
    let maker = ValueMaker { scope, typed, rest: &Cell::new(json) };
    if json.starts_with(|first: char| first == '-' || first.is_ascii_digit()) {
        return maker.number(json);
    }
    let inner = json.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    if let Some(digits) = inner.filter(|inner| is_loose && json::is_number(inner))
        && typed.is_none_or(|typed| typed.type_of(json).is_none())
    {
        return FilterNumber::of_json(digits).map(typed::value_of);
    }
    let mut from = serde_json::Deserializer::from_str(json);
    maker.deserialize(&mut from).ok().filter(|_| from.end().is_ok())
}

/// The state that all values of one record share.
struct ValueScope<'a> {
    /// The number of values that may still be built.
    left: Cell<usize>,
    tested_members: &'a [String],
}

/// The name of the further entry by which a map says that one of its Protobuf fields is not set.
pub(super) fn unset_mark(name: &str) -> String {
    format!("\0{name}")
}

/// Makes a value of CEL from JSON.
#[derive(Clone, Copy)]
struct ValueMaker<'c, 'a> {
    scope: &'c ValueScope<'c>,
    typed: Option<&'a TypedJson>,
    /// The JSON after the last string or number. The parser reports neither their positions nor their digits.
    rest: &'c Cell<&'a str>,
}

impl<'a> ValueMaker<'_, 'a> {
    fn next_literal(self) -> &'a str {
        let (literal, rest) = json::split_literal(self.rest.get());
        self.rest.set(rest);
        literal
    }

    fn number(self, digits: &str) -> Option<FieldValue<'a>> {
        let has_integers = self.typed.is_some_and(|typed| typed.has_integers);
        let whole = has_integers.then(|| digits.parse().ok()).flatten().map(FilterNumber::Integer);
        Some(typed::value_of(whole.or_else(|| FilterNumber::of_json(digits))?))
    }

    fn next_number<E: de::Error>(self) -> Result<FieldValue<'a>, E> {
        self.number(self.next_literal()).ok_or_else(|| E::custom("a number is out of range"))
    }

    fn next_string<E: de::Error>(self, string: Cow<'a, str>) -> Result<FieldValue<'a>, E> {
        let literal = self.next_literal();
        let Some(kind) = self.typed.and_then(|typed| typed.type_of(literal)) else {
            return Ok(text(string));
        };
        let scalar = TypedScalar::parse(kind, &string).ok_or_else(|| E::custom("out of range"))?;
        Ok(if kind == QuotedType::Double {
            typed::value_of(scalar.number)
        } else {
            Box::new(scalar)
        })
    }
}

impl<'a> DeserializeSeed<'a> for ValueMaker<'_, 'a> {
    type Value = FieldValue<'a>;

    fn deserialize<D: Deserializer<'a>>(self, from: D) -> Result<FieldValue<'a>, D::Error> {
        let left = self.scope.left.get().checked_sub(1);
        self.scope.left.set(left.ok_or_else(|| de::Error::custom("too many values"))?);
        from.deserialize_any(self)
    }
}

impl<'a> Visitor<'a> for ValueMaker<'_, 'a> {
    type Value = FieldValue<'a>;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Self::Value, E> {
        Ok(Box::new(CelNull))
    }

    fn visit_bool<E>(self, value: bool) -> Result<Self::Value, E> {
        Ok(flag(value))
    }

    fn visit_i64<E: de::Error>(self, _: i64) -> Result<Self::Value, E> {
        self.next_number()
    }

    fn visit_u64<E: de::Error>(self, _: u64) -> Result<Self::Value, E> {
        self.next_number()
    }

    fn visit_f64<E: de::Error>(self, _: f64) -> Result<Self::Value, E> {
        self.next_number()
    }

    fn visit_borrowed_str<E: de::Error>(self, value: &'a str) -> Result<Self::Value, E> {
        self.next_string(value.into())
    }

    fn visit_str<E: de::Error>(self, value: &str) -> Result<Self::Value, E> {
        self.next_string(value.to_owned().into())
    }

    fn visit_seq<S: SeqAccess<'a>>(self, mut from: S) -> Result<Self::Value, S::Error> {
        let mut items = Vec::new();
        while let Some(item) = from.next_element_seed(self)? {
            items.push(item);
        }
        Ok(Box::new(CelList::from(items)))
    }

    fn visit_map<M: MapAccess<'a>>(self, mut from: M) -> Result<Self::Value, M::Error> {
        let mut map = CelMap::default().into_inner();
        while let Some(name) = from.next_key::<String>()? {
            self.next_literal();
            if self.scope.tested_members.contains(&name)
                && self
                    .typed
                    .is_some_and(|typed| !typed.is_set(self.rest.get().trim_start_matches(':')))
            {
                map.insert(CelMapKey::from(unset_mark(&name)), flag(true));
            }
            map.insert(CelMapKey::from(name), from.next_value_seed(self)?);
        }
        Ok(Box::new(CelMap::from(map)))
    }
}
