//! Describes the set of values that the writer's JSON Schema allows, in as much detail as a compatibility check needs.

use std::collections::BTreeSet;

use ottla_trees::CollectTree;
use serde_json::{Number, Value};

use super::graph::SchemaGraph;
use super::keywords::Subschema;
use super::wide;

/// The set of values that satisfy all of some subschemas of the writer.
#[derive(Clone)]
pub(super) struct WrittenValues<'a> {
    graph: &'a SchemaGraph,
    /// The subschemas, with `$ref` and `allOf` followed.
    pub(super) parts: BTreeSet<usize>,
    /// For each `anyOf` and `oneOf` in `parts` for which no branch has been chosen yet, the list of its branches.
    pub(super) choices: Vec<Vec<usize>>,
    /// The JSON types that the values may have, as bits of [`KINDS`].
    pub(super) kinds: u8,
    /// The only possible values, if there is an `enum`.
    pub(super) values: Option<Vec<&'a Value>>,
}

pub(super) const INTEGER: u8 = 1;
pub(super) const NUMBER: u8 = 1 | 2;
pub(super) const STRING: u8 = 4;
pub(super) const ARRAY: u8 = 8;
pub(super) const OBJECT: u8 = 16;
const ANY_KIND: u8 = 127;
pub(super) const KINDS: [(&str, u8); 7] = [
    ("number", NUMBER),
    ("integer", INTEGER),
    ("string", STRING),
    ("array", ARRAY),
    ("object", OBJECT),
    ("boolean", 32),
    ("null", 64),
];

impl<'a> WrittenValues<'a> {
    pub(super) fn of(graph: &'a SchemaGraph, subschemas: &[usize]) -> Self {
        let any = Self {
            graph,
            parts: BTreeSet::new(),
            choices: Vec::new(),
            kinds: ANY_KIND,
            values: None,
        };
        subschemas.iter().fold(any, |all, at| all.and(*at))
    }

    pub(super) fn and(mut self, at: usize) -> Self {
        if !self.parts.insert(at) {
            return self;
        }
        let node = &self.graph.nodes[at];
        if let Some(Value::Array(listed)) = node.checks.get("enum") {
            let allowed = listed.iter().map(identity).collect_set();
            self.values
                .get_or_insert_with(|| listed.iter().collect())
                .retain(|value| allowed.contains(&identity(value)));
        }
        self = self.only_kinds(kinds_of(node));
        let choices = ["anyOf", "oneOf"].map(|keyword| node.all(keyword).collect::<Vec<_>>());
        self.choices.extend(choices.into_iter().filter(|branches| !branches.is_empty()));
        node.all("$ref").chain(node.all("allOf")).fold(self, Self::and)
    }

    pub(super) fn only_kinds(mut self, kinds: u8) -> Self {
        self.kinds &= kinds;
        if let Some(values) = &mut self.values {
            values.retain(|value| kind_of(value) & self.kinds != 0);
            self.kinds = values.iter().fold(0, |kinds, value| kinds | kind_of(value));
        }
        self
    }

    /// Splits this set into one set for each `enum` value, or else for each JSON type. Returns an empty list if that gives fewer
    /// than two sets.
    pub(super) fn divided(&self) -> Vec<Self> {
        let kinds = KINDS.iter().filter(|(_, kind)| *kind != INTEGER && kind & self.kinds != 0);
        let parts: Vec<_> = match &self.values {
            Some(values) => {
                let alone = |value| Self {
                    values: Some(vec![value]),
                    parts: self.parts.clone(),
                    choices: Vec::new(),
                    ..*self
                };
                values.iter().map(|value| alone(*value).only_kinds(ANY_KIND)).collect()
            }
            None => kinds.map(|(_, kind)| self.clone().only_kinds(*kind)).collect(),
        };
        if parts.len() > 1 { parts } else { Vec::new() }
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = &'a Subschema> {
        self.parts.iter().map(|at| &self.graph.nodes[*at])
    }

    pub(super) fn checks(&self, keyword: &str) -> impl Iterator<Item = &'a Value> {
        self.nodes().filter_map(move |node| node.checks.get(keyword))
    }

    /// Estimates the number of steps that one pass over this set of values takes.
    pub(super) fn weight(&self) -> usize {
        1 + self.parts.len()
            + self.choices.iter().map(Vec::len).sum::<usize>() / 16
            + self.values.as_ref().map_or(0, Vec::len)
    }
}

/// The kinds that a subschema's `type` allows.
pub(super) fn kinds_of(node: &Subschema) -> u8 {
    let bits =
        |name: &Value| KINDS.iter().find(|(known, _)| name == known).map_or(0, |(_, kind)| *kind);
    match node.checks.get("type") {
        None => ANY_KIND,
        Some(Value::Array(names)) => names.iter().map(bits).fold(0, |all, kind| all | kind),
        Some(name) => bits(name),
    }
}

pub(super) fn kind_names(mut kinds: u8) -> String {
    // JSON Schema has no type name for non-integers alone, so `number` includes `integer`.
    kinds |= (kinds & NUMBER) >> 1;
    let mut names = Vec::new();
    for (name, kind) in KINDS {
        if kinds & kind == kind {
            names.push(name);
            kinds &= !kind;
        }
    }
    names.join(", ")
}

fn kind_of(value: &Value) -> u8 {
    match value {
        Value::Number(number) if whole(number).is_some() => INTEGER,
        Value::Number(_) => NUMBER & !INTEGER,
        Value::String(_) if wide::literal(value).is_some() => INTEGER,
        Value::String(_) => STRING,
        Value::Array(_) => ARRAY,
        Value::Object(_) => OBJECT,
        Value::Bool(_) => 32,
        Value::Null => 64,
    }
}

pub(super) fn whole(number: &Number) -> Option<i128> {
    number.as_i128().or_else(|| {
        number
            .as_f64()
            .filter(|real| real.fract() == 0.0 && real.abs() < 1e38)
            .map(|real| real as i128)
    })
}

/// A text that is the same for equal values, such as 1 and 1.0.
pub(super) fn identity(value: &Value) -> String {
    wide::digits(value).unwrap_or_else(|| value.to_string())
}
