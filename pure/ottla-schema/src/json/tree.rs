//! The types that a JSON Schema names, as a [`TypeTree`].
//!
//! A value has all types that any of its subschemas names, also those of `allOf`, `anyOf` and `oneOf`. A value with no named type, or with
//! several, is [`ValueType::Json`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ottla_trees::CollectTree;
use serde_json::Value;

use super::keywords::Subschema;
use super::outline::{listed, type_of};
use super::schema::JsonSchema;
use crate::type_tree::{FieldIdentity, RecordType, TypeTree, ValueType};

impl JsonSchema {
    pub(crate) fn type_tree(&self) -> TypeTree {
        let mut builder = JsonTreeBuilder {
            schema: self,
            types: vec![ValueType::Json],
            known: BTreeMap::new(),
            pending: VecDeque::new(),
            steps: 0,
        };
        let root = builder.index_of(vec![0]);
        while let Some((at, nodes)) = builder.pending.pop_front() {
            if builder.steps < STEPS_MAX {
                builder.types[at] = builder.type_of(&nodes);
            }
        }
        TypeTree { types: builder.types, root, has_required_fields: false }
    }
}

struct JsonTreeBuilder<'a> {
    schema: &'a JsonSchema,
    /// The first is [`ValueType::Json`], and so is each that is still pending.
    types: Vec<ValueType>,
    /// The index of the type for each set of subschemas.
    known: BTreeMap<Vec<usize>, usize>,
    pending: VecDeque<(usize, Vec<&'a Subschema>)>,
    steps: usize,
}

impl<'a> JsonTreeBuilder<'a> {
    /// The type of a value to which these subschemas apply.
    fn index_of(&mut self, subschemas: Vec<usize>) -> usize {
        if self.steps >= STEPS_MAX {
            return 0;
        }
        let nodes = &self.schema.graph.nodes;
        let mut positions = Vec::from_iter(self.schema.positions_in_place(subschemas));
        self.steps += 1 + positions.len();
        // All references to one subschema get one type, so that a recursion is seen at once.
        positions.retain(|at| !is_only_a_reference(&nodes[*at]));
        *self.known.entry(positions).or_insert_with_key(|positions| {
            let at = self.types.len();
            self.types.push(ValueType::Json);
            self.pending.push_back((at, positions.iter().map(|at| &nodes[*at]).collect()));
            at
        })
    }

    fn type_of(&mut self, nodes: &[&'a Subschema]) -> ValueType {
        let mut names = BTreeSet::new();
        for node in nodes {
            self.steps += listed(node, "enum").len();
            if node.checks.contains_key("type") {
                names.extend(listed(node, "type").filter_map(Value::as_str));
            } else {
                let name_of =
                    |value: &'a Value| if value.is_i64() { "integer" } else { type_of(value) };
                names.extend(listed(node, "enum").map(name_of));
            }
        }
        names.remove("null");
        let has = |keyword| nodes.iter().any(|node| node.below.contains_key(keyword));
        match Vec::from_iter(names)[..] {
            ["boolean"] => ValueType::Boolean,
            ["integer"] => ValueType::Integer { bits: 64, is_signed: true },
            ["number"] | ["integer", "number"] => ValueType::Double,
            ["string"] => text_type(nodes),
            [] | ["object"] if has("properties") => self.record(nodes),
            ["object"] if has("additionalProperties") && !has("patternProperties") => {
                self.inner(nodes, "additionalProperties", ValueType::Map)
            }
            ["array"] if has("items") && !has("prefixItems") => {
                self.inner(nodes, "items", ValueType::List)
            }
            _ => ValueType::Json,
        }
    }

    fn record(&mut self, nodes: &[&'a Subschema]) -> ValueType {
        let mut properties = BTreeMap::<_, Vec<_>>::new();
        for (name, at) in nodes.iter().flat_map(|node| node.named("properties")) {
            self.steps += 1;
            properties.entry(name).or_default().push(at);
        }
        let fields = Vec::from_iter(
            properties.into_iter().map(|(name, all)| (name.to_owned(), self.index_of(all))),
        );
        ValueType::Record(RecordType {
            name: String::new(),
            by_name: fields.iter().cloned().collect_map(),
            identities: vec![FieldIdentity::Name; fields.len()],
            fields,
        })
    }

    fn inner(
        &mut self,
        nodes: &[&Subschema],
        keyword: &str,
        wrap: fn(usize) -> ValueType,
    ) -> ValueType {
        wrap(self.index_of(nodes.iter().filter_map(|node| node.only(keyword)).collect()))
    }
}

/// A text is a time only if no subschema names a text of another format.
fn text_type(nodes: &[&Subschema]) -> ValueType {
    let names_text = |node: &Subschema| {
        listed(node, "type").any(|name| name == "string")
            || listed(node, "enum").any(Value::is_string)
    };
    let mut times = nodes.iter().filter(|node| names_text(node)).map(|node| node.time);
    match times.next().flatten() {
        Some(kind) if times.all(|other| other == Some(kind)) => ValueType::Time(kind),
        _ => ValueType::Text,
    }
}

fn is_only_a_reference(node: &Subschema) -> bool {
    node.checks.is_empty() && node.below.keys().all(|keyword| *keyword == "$ref")
}

/// A few subschemas that name each other can give millions of combinations. The types that are not found by then stay JSON.
const STEPS_MAX: usize = 500_000;
