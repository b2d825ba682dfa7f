//! Finds the type of a property of a JSON Schema.

use std::collections::BTreeSet;

use ottla_trees::CollectTree;
use serde_json::Value;

use super::keywords::{Subschema, SubschemaKey};
use super::schema::JsonSchema;
use super::wide;
use crate::outline::{EmptyField, FieldKind, FieldOutline};

impl JsonSchema {
    /// The subschemas of the property to which `names` lead, and whether it is required.
    fn property(&self, names: &[&str]) -> (Vec<&Subschema>, bool) {
        let mut nodes = self.in_place(vec![0]);
        let mut is_required = true;
        for name in names {
            let key = SubschemaKey::Name((*name).to_owned());
            is_required = nodes.iter().any(|node| listed(node, "required").any(|one| one == *name));
            nodes = self
                .in_place(nodes.iter().filter_map(|node| node.at("properties", &key)).collect());
        }
        (nodes, is_required)
    }

    pub(crate) fn property_names(&self, names: &[&str]) -> Vec<&str> {
        let nodes = self.property(names).0.into_iter();
        nodes.flat_map(|node| node.named("properties")).map(|(name, _)| name).collect()
    }

    pub(crate) fn outline(&self, names: &[&str]) -> Option<FieldOutline> {
        let (nodes, is_required) = self.property(names);
        nodes.first()?;
        let named = nodes.iter().flat_map(|node| listed(node, "type")).filter_map(Value::as_str);
        let of_values = nodes.iter().flat_map(|node| listed(node, "enum")).map(type_of);
        let mut types: BTreeSet<&str> = named.chain(of_values).collect_set();
        let is_nullable = types.remove("null");
        let kind = match Vec::from_iter(types)[..] {
            ["string"] => FieldKind::Text,
            ["boolean"] => FieldKind::Boolean,
            ["integer"] => FieldKind::Integer,
            ["number"] | ["integer", "number"] => FieldKind::Number,
            ["object" | "array"] => FieldKind::Nested,
            _ => FieldKind::Any,
        };
        let when_empty = match kind {
            _ if is_nullable => EmptyField::Null,
            FieldKind::Text | FieldKind::Nested if is_required => EmptyField::Empty,
            _ => EmptyField::Absent,
        };
        let is_limited =
            |keyword: &&str| nodes.iter().any(|node| listed(node, keyword).next().is_some());
        let is_free_text = kind == FieldKind::Text
            && !nodes.iter().any(|node| node.has_format)
            && !["enum", "pattern", "minLength"].iter().any(is_limited);
        Some(FieldOutline { kind, when_empty, is_free_text })
    }

    /// Returns the subschemas in `pending`, and all that apply to the same value through `$ref`, `allOf` and the like.
    fn in_place(&self, pending: Vec<usize>) -> Vec<&Subschema> {
        self.positions_in_place(pending).into_iter().map(|at| &self.graph.nodes[at]).collect()
    }

    pub(super) fn positions_in_place(&self, mut pending: Vec<usize>) -> BTreeSet<usize> {
        let mut seen = BTreeSet::new();
        while let Some(at) = pending.pop() {
            if seen.insert(at) {
                let keywords = ["$ref", "allOf", "anyOf", "oneOf"];
                pending.extend(keywords.iter().flat_map(|one| self.graph.nodes[at].all(one)));
            }
        }
        seen
    }
}

/// The items of a keyword's list, or its only value.
pub(super) fn listed<'a>(node: &'a Subschema, keyword: &str) -> std::slice::Iter<'a, Value> {
    match node.checks.get(keyword) {
        Some(Value::Array(items)) => items.iter(),
        Some(only) => std::slice::from_ref(only).iter(),
        None => [].iter(),
    }
}

pub(super) fn type_of(value: &Value) -> &str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) if wide::literal(value).is_some() => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}
