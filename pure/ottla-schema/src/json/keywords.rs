//! Reads the keywords of one subschema in any draft, and spells them as draft 2020-12 does.

use std::collections::{BTreeMap, BTreeSet};

use referencing::Draft;
use serde_json::{Map, Value, json};

use crate::calendar::TimeKind;
use crate::error::SchemaError;

/// One subschema without its annotations. `T` is the type that refers to a child subschema, by default an index.
#[derive(Debug)]
pub(super) struct Subschema<T = usize> {
    /// Keywords whose value is no schema. `const` counts as an `enum`, and the schema `false` has an empty one.
    pub(super) checks: Map<String, Value>,
    pub(super) has_default: bool,
    pub(super) has_format: bool,
    /// The meaning of a text, if its `format` is that of a date or an instant.
    pub(super) time: Option<TimeKind>,
    pub(super) below: BTreeMap<&'static str, BTreeMap<SubschemaKey, T>>,
}

/// The place of a subschema in its keyword's value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SubschemaKey {
    Only,
    Index(usize),
    Name(String),
}

/// Keywords whose subschemas apply to the same value as their parent.
pub(super) const IN_PLACE: [&str; 9] =
    ["$ref", "allOf", "anyOf", "oneOf", "not", "if", "then", "else", "dependentSchemas"];

const CHECKS: &str = "type enum minimum maximum exclusiveMinimum exclusiveMaximum multipleOf minLength maxLength pattern \
    minItems maxItems uniqueItems minContains maxContains minProperties maxProperties required dependentRequired";
const SINGLE: &str = "not if then else additionalProperties unevaluatedProperties propertyNames contains unevaluatedItems";

/// Returns the value of a subschema's `$ref`. `$dynamicRef` and `$recursiveRef` are treated like a plain `$ref`.
pub(super) fn reference_of(value: &Value) -> Option<&Value> {
    ["$ref", "$dynamicRef", "$recursiveRef"].into_iter().find_map(|keyword| value.get(keyword))
}

impl<'a> Subschema<&'a Value> {
    /// Reads everything but the reference.
    pub(super) fn read(value: &'a Value, draft: Draft) -> Result<Self, SchemaError> {
        let mut this = Self {
            checks: Map::new(),
            has_format: false,
            time: None,
            has_default: value.get("default").is_some(),
            below: BTreeMap::new(),
        };
        match value {
            Value::Bool(true) => {}
            Value::Bool(false) => drop(this.checks.insert("enum".to_owned(), json!([]))),
            // The early drafts ignore the siblings of a reference.
            Value::Object(members)
                if members.contains_key("$ref")
                    && matches!(draft, Draft::Draft4 | Draft::Draft6 | Draft::Draft7) => {}
            Value::Object(members) => {
                this.has_format = members.contains_key("format");
                this.time = match members.get("format").and_then(Value::as_str) {
                    Some("date") => Some(TimeKind::Date),
                    Some("date-time") => Some(TimeKind::Instant),
                    _ => None,
                };
                this.read_checks(members);
                this.read_below(members)?;
            }
            other => {
                return Err(SchemaError::new(format_args!(
                    "a schema is an object or a boolean, not {other}"
                )));
            }
        }
        Ok(this)
    }

    fn read_checks(&mut self, members: &Map<String, Value>) {
        self.checks.extend(
            CHECKS
                .split(' ')
                .filter_map(|keyword| Some((keyword.to_owned(), members.get(keyword)?.clone()))),
        );
        if let Some(only) = members.get("const") {
            let allowed = members
                .get("enum")
                .and_then(Value::as_array)
                .is_none_or(|values| values.contains(only));
            self.checks.insert(
                "enum".to_owned(),
                Value::Array(allowed.then(|| only.clone()).into_iter().collect()),
            );
        }
        for (bound, exclusive) in [("minimum", "exclusiveMinimum"), ("maximum", "exclusiveMaximum")]
        {
            if let Some(flag) = members.get(exclusive).and_then(Value::as_bool) {
                self.checks.remove(exclusive);
                let moved = if flag { self.checks.remove(bound) } else { None };
                self.checks.extend(moved.map(|limit| (exclusive.to_owned(), limit)));
            }
        }
        if let Some(Value::Array(names)) = self.checks.get_mut("required") {
            let mut seen = BTreeSet::new();
            names.retain(|name| seen.insert(name.to_string()));
        }
    }

    fn read_below(&mut self, members: &'a Map<String, Value>) -> Result<(), SchemaError> {
        let malformed = |keyword: &str, kind: &str| {
            SchemaError::new(format_args!("{keyword:?} must be {kind}"))
        };
        let is_tuple = members.get("items").is_some_and(Value::is_array);
        let rest = if is_tuple { "additionalItems" } else { "items" };
        for (from, to) in
            SINGLE.split(' ').map(|keyword| (keyword, keyword)).chain([(rest, "items")])
        {
            members.get(from).into_iter().for_each(|value| self.put(to, SubschemaKey::Only, value));
        }
        let tuple = if is_tuple { "items" } else { "prefixItems" };
        for (from, to) in
            [("allOf", "allOf"), ("anyOf", "anyOf"), ("oneOf", "oneOf"), (tuple, "prefixItems")]
        {
            let Some(listed) = members.get(from) else { continue };
            let listed = listed.as_array().ok_or_else(|| malformed(from, "an array"))?;
            listed
                .iter()
                .enumerate()
                .for_each(|(index, value)| self.put(to, SubschemaKey::Index(index), value));
        }
        for from in ["properties", "patternProperties", "dependentSchemas", "dependencies"] {
            let Some(named) = members.get(from) else { continue };
            for (name, value) in named.as_object().ok_or_else(|| malformed(from, "an object"))? {
                match from {
                    "dependencies" if value.is_array() => {
                        let all = self
                            .checks
                            .entry("dependentRequired")
                            .or_insert(json!({}))
                            .as_object_mut();
                        all.ok_or_else(|| malformed("dependentRequired", "an object"))?
                            .insert(name.clone(), value.clone());
                    }
                    "dependencies" => {
                        self.put("dependentSchemas", SubschemaKey::Name(name.clone()), value)
                    }
                    _ => self.put(from, SubschemaKey::Name(name.clone()), value),
                }
            }
        }
        Ok(())
    }
}

impl<T: Copy> Subschema<T> {
    pub(super) fn put(&mut self, keyword: &'static str, key: SubschemaKey, value: T) {
        self.below.entry(keyword).or_default().insert(key, value);
    }

    pub(super) fn at(&self, keyword: &str, key: &SubschemaKey) -> Option<T> {
        self.below.get(keyword)?.get(key).copied()
    }

    pub(super) fn only(&self, keyword: &str) -> Option<T> {
        self.at(keyword, &SubschemaKey::Only)
    }

    pub(super) fn all(&self, keyword: &str) -> impl Iterator<Item = T> + use<'_, T> {
        self.below.get(keyword).into_iter().flat_map(|below| below.values().copied())
    }

    pub(super) fn named(&self, keyword: &str) -> impl Iterator<Item = (&str, T)> + use<'_, T> {
        self.below.get(keyword).into_iter().flatten().filter_map(|(key, value)| match key {
            SubschemaKey::Name(name) => Some((name.as_str(), *value)),
            _ => None,
        })
    }
}
