//! Compiles the graph of a JSON Schema for the check of payloads.
//!
//! `jsonschema` has a validator too, and the tests compare with it. It cannot count the steps or the memory of its patterns,
//! and a recursive schema lets a small payload take exponential time in it.

use std::collections::BTreeMap;

use ottla_trees::CollectTree;
use serde_json::Value;

use super::checks::{KeywordCheck, count_of};
use super::graph::SchemaGraph;
use super::keywords::Subschema;
use crate::error::SchemaError;
use crate::limits::{MAX_COMPILED_PATTERN_BYTES, MAX_PATTERNS};
use crate::pattern::CountedPattern;

/// A compiled JSON Schema. The `usize` values in it are indexes into `nodes`, and are the same as in the schema's graph.
pub(super) struct BoundedValidator {
    pub(super) nodes: Vec<CompiledSubschema>,
    /// The compiled patterns, each with its text. Another registry may have stored a schema with an invalid pattern. Then only the
    /// values that must be checked against that pattern are rejected.
    pub(super) patterns: Vec<(String, Result<CountedPattern, SchemaError>)>,
    pub(super) pattern_bytes: usize,
}

pub(super) struct CompiledSubschema {
    pub(super) checks: Vec<KeywordCheck>,
    pub(super) pattern: Option<usize>,
    pub(super) in_place: Vec<InPlaceRule>,
    pub(super) object: Option<Box<ObjectRules>>,
    pub(super) array: Option<Box<ArrayRules>>,
}

/// A keyword whose subschemas apply to the value itself, and not to its members or items.
pub(super) enum InPlaceRule {
    Always(usize),
    AnyOf(Vec<usize>),
    OneOf(Vec<usize>),
    Not(usize),
    If(usize, Option<usize>, Option<usize>),
    WithProperty(String, usize),
}

#[derive(Default, PartialEq)]
pub(super) struct ObjectRules {
    pub(super) named: BTreeMap<String, usize>,
    /// The `patternProperties`, as pairs of a pattern's index and a subschema's index.
    pub(super) by_pattern: Vec<(usize, usize)>,
    pub(super) additional: Option<usize>,
    pub(super) names: Option<usize>,
    pub(super) unevaluated: Option<usize>,
}

#[derive(Default, PartialEq)]
pub(super) struct ArrayRules {
    pub(super) prefix: Vec<usize>,
    pub(super) rest: Option<usize>,
    /// The `contains` subschema, and the minimum and maximum number of items that must fit it.
    pub(super) contains: Option<(usize, u64, u64)>,
    pub(super) unevaluated: Option<usize>,
}

impl BoundedValidator {
    pub(super) fn compile(graph: &SchemaGraph) -> Result<Self, SchemaError> {
        let mut numbers = BTreeMap::new();
        let nodes = graph.nodes.iter().map(|node| CompiledSubschema::of(node, &mut numbers));
        let nodes = nodes.collect::<Result<_, _>>()?;
        if numbers.len() > MAX_PATTERNS {
            return Err(SchemaError::new(format_args!(
                "the schema has {} patterns; the limit is {MAX_PATTERNS}",
                numbers.len()
            )));
        }
        let mut texts: Vec<_> = numbers.into_iter().collect();
        texts.sort_by_key(|(_, number)| *number);
        let mut bytes_left = MAX_COMPILED_PATTERN_BYTES;
        let patterns = texts.into_iter().map(|(text, _)| {
            let compiled = CountedPattern::compile(text, &mut bytes_left).map_err(|reason| {
                SchemaError::new(reason).within(format_args!("invalid pattern {text}"))
            });
            (text.to_owned(), compiled)
        });
        let patterns = patterns.collect();
        Ok(Self { nodes, patterns, pattern_bytes: MAX_COMPILED_PATTERN_BYTES - bytes_left })
    }
}

impl CompiledSubschema {
    fn of<'a>(
        node: &'a Subschema,
        patterns: &mut BTreeMap<&'a str, usize>,
    ) -> Result<Self, SchemaError> {
        let mut numbered = |text| {
            let next = patterns.len();
            *patterns.entry(text).or_insert(next)
        };
        let object = ObjectRules {
            named: node.named("properties").map(|(name, at)| (name.to_owned(), at)).collect_map(),
            by_pattern: node
                .named("patternProperties")
                .map(|(text, at)| (numbered(text), at))
                .collect(),
            additional: node.only("additionalProperties"),
            names: node.only("propertyNames"),
            unevaluated: node.only("unevaluatedProperties"),
        };
        let count =
            |keyword, default| node.checks.get(keyword).and_then(count_of).unwrap_or(default);
        let contains = |at| (at, count("minContains", 1), count("maxContains", u64::MAX));
        let array = ArrayRules {
            prefix: node.all("prefixItems").collect(),
            rest: node.only("items"),
            contains: node.only("contains").map(contains),
            unevaluated: node.only("unevaluatedItems"),
        };
        let listed =
            |keyword| node.below.contains_key(keyword).then(|| node.all(keyword).collect());
        let dependent = node.named("dependentSchemas");
        let in_place = (node.all("$ref").chain(node.all("allOf")).map(InPlaceRule::Always))
            .chain(listed("anyOf").map(InPlaceRule::AnyOf))
            .chain(listed("oneOf").map(InPlaceRule::OneOf))
            .chain(node.only("not").map(InPlaceRule::Not))
            .chain(
                node.only("if").map(|at| InPlaceRule::If(at, node.only("then"), node.only("else"))),
            )
            .chain(dependent.map(|(name, at)| InPlaceRule::WithProperty(name.to_owned(), at)));
        Ok(Self {
            checks: KeywordCheck::read_all(&node.checks)?,
            pattern: node.checks.get("pattern").and_then(Value::as_str).map(numbered),
            in_place: in_place.collect(),
            object: (object != ObjectRules::default()).then(|| Box::new(object)),
            array: (array != ArrayRules::default()).then(|| Box::new(array)),
        })
    }
}
