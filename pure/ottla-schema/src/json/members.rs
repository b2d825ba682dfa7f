//! The part of JSON Schema's compatibility check that compares the keywords for the properties of objects and the items of arrays.

use ottla_trees::CollectTree;
use serde_json::Value;

use super::compatibility::JsonInclusion;
use super::graph::SchemaGraph;
use super::keywords::{IN_PLACE, Subschema, SubschemaKey};
use super::rules::{
    ADDED_TO_OPEN, CLOSED, CONDITION_CHANGED, DEPENDENCY_ADDED, LIMIT_NARROWED,
    REMOVED_FROM_CLOSED, REQUIRED_ADDED,
};
use super::writer::{OBJECT, STRING, WrittenValues};
use crate::limits::MAX_COMPARISON_STEPS;
use crate::pattern::CountedPattern;

impl<'a> JsonInclusion<'a> {
    pub(super) fn object(&mut self, node: &'a Subschema, written: &WrittenValues<'a>) -> bool {
        let names = written
            .nodes()
            .chain([node])
            .flat_map(|part| part.named("properties"))
            .map(|(name, _)| name);
        let mut verdict = true;
        for name in names.collect_set() {
            verdict &= self.spend(written.parts.len())
                && self.below(name, |this| this.property(name, node, written));
        }
        verdict
            & self.unnamed_properties(node, written)
            & self.required(node, written)
            & self.dependencies(node, written)
    }

    fn property(&mut self, name: &str, node: &'a Subschema, written: &WrittenValues<'a>) -> bool {
        let ours = self.governing(self.reader, node, name);
        if ours.is_empty() {
            return true;
        }
        let theirs: Vec<_> =
            written.nodes().flat_map(|part| self.governing(self.writer, part, name)).collect();
        let (rule, problem) = if self.forbids(&ours) {
            (
                &REMOVED_FROM_CLOSED,
                "the writer has the property, and the reader's object is closed and lacks it",
            )
        } else if theirs.is_empty() {
            (
                &ADDED_TO_OPEN,
                "the writer's object is open, so its data may hold any value under this name",
            )
        } else {
            return ours.iter().all(|one| self.reads(*one, &theirs));
        };
        self.quietly(|this| ours.iter().all(|one| this.reads(*one, &theirs)))
            || self.refuse(rule, problem)
    }

    /// The subschemas of `node` that apply to the property `name`.
    fn governing(&mut self, graph: &'a SchemaGraph, node: &'a Subschema, name: &str) -> Vec<usize> {
        let mut found = self.naming(node, name);
        if found.is_empty() {
            let unevaluated = || {
                node.only("unevaluatedProperties").filter(|_| !self.evaluates(graph, node, name))
            };
            found.extend(node.only("additionalProperties").or_else(unevaluated));
        }
        found
    }

    fn naming(&mut self, node: &'a Subschema, name: &str) -> Vec<usize> {
        let by_pattern = node
            .named("patternProperties")
            .filter(|(pattern, _)| self.matches(pattern, name))
            .map(|(_, at)| at);
        node.at("properties", &SubschemaKey::Name(name.to_owned()))
            .into_iter()
            .chain(by_pattern)
            .collect()
    }

    fn evaluates(&mut self, graph: &'a SchemaGraph, node: &'a Subschema, name: &str) -> bool {
        let mut in_place = IN_PLACE
            .iter()
            .filter(|keyword| **keyword != "not")
            .flat_map(|keyword| node.all(keyword));
        self.spend(1)
            && (!self.naming(node, name).is_empty()
                || in_place.any(|at| self.evaluates(graph, &graph.nodes[at], name)))
    }

    fn matches(&mut self, pattern: &'a str, name: &str) -> bool {
        if !self.spend(1) {
            return false;
        }
        let bytes_left = &mut self.pattern_bytes_left;
        let compile = || CountedPattern::compile(pattern, bytes_left).ok();
        let known = self.patterns.entry(pattern).or_insert_with(compile);
        let mut steps = MAX_COMPARISON_STEPS;
        let matched = known.as_ref().and_then(|pattern| pattern.is_match(name, &mut steps).ok());
        // If the pattern is invalid or runs out of steps, all steps are charged, so that the comparison ends as too complex.
        self.spend(MAX_COMPARISON_STEPS - matched.map_or(0, |_| steps)) && matched == Some(true)
    }

    fn forbids(&self, ours: &[usize]) -> bool {
        WrittenValues::of(self.reader, ours).kinds == 0
    }

    /// Compares `patternProperties` and `additionalProperties`. Two patterns are assumed to match different names unless their text
    /// is the same.
    fn unnamed_properties(&mut self, node: &'a Subschema, written: &WrittenValues<'a>) -> bool {
        let rest = |part: &Subschema| {
            part.only("additionalProperties").or(part.only("unevaluatedProperties"))
        };
        let patterns = written
            .nodes()
            .chain([node])
            .flat_map(|part| part.named("patternProperties"))
            .map(|(pattern, _)| Some(pattern));
        let mut verdict = true;
        for pattern in patterns.chain([None]).collect_set() {
            let key = pattern.map(|pattern| SubschemaKey::Name(pattern.to_owned()));
            let governing = |part: &Subschema| {
                key.as_ref().and_then(|key| part.at("patternProperties", key)).or(rest(part))
            };
            let Some(ours) = governing(node) else { continue };
            let theirs: Vec<_> = written.nodes().filter_map(governing).collect();
            verdict &= if self.forbids(&[ours]) {
                self.quietly(|this| this.reads(ours, &theirs))
                    || self.refuse(&CLOSED, "the reader's object is closed and the writer's is not")
            } else {
                self.below(pattern.unwrap_or("*"), |this| this.reads(ours, &theirs))
            };
        }
        if let Some(ours) = node.only("propertyNames") {
            let theirs: Vec<_> =
                written.nodes().filter_map(|part| part.only("propertyNames")).collect();
            let names = WrittenValues::of(self.writer, &theirs).only_kinds(STRING);
            verdict &= self.below("propertyNames", |this| this.accepts(ours, &names));
        }
        verdict
    }

    fn required(&mut self, node: &Subschema, written: &WrittenValues<'a>) -> bool {
        let present = written.checks("required").flat_map(names).collect_set();
        let mut verdict = self.spend(present.len());
        for name in node
            .checks
            .get("required")
            .into_iter()
            .flat_map(names)
            .filter(|name| !present.contains(name))
        {
            let property = node.at("properties", &SubschemaKey::Name(name.to_owned()));
            if self.spend(1)
                && !WrittenValues::of(self.reader, property.as_slice())
                    .nodes()
                    .any(|part| part.has_default)
            {
                verdict = self.below(name, |this| {
                    this.refuse(
                        &REQUIRED_ADDED,
                        "the reader requires the property and the writer does not",
                    )
                });
            }
        }
        verdict
    }

    fn dependencies(&mut self, node: &'a Subschema, written: &WrittenValues<'a>) -> bool {
        let mut verdict = true;
        for (name, needed) in
            node.checks.get("dependentRequired").and_then(Value::as_object).into_iter().flatten()
        {
            let lists = written
                .checks("dependentRequired")
                .filter_map(|all| all.get(name))
                .chain(written.checks("required"));
            let present = lists.flat_map(names).collect_set();
            if !self.spend(1 + present.len()) {
                return false;
            }
            if let Some(missing) = names(needed).find(|needed| !present.contains(needed)) {
                let problem = format_args!(
                    "with this property the reader requires {missing:?} and the writer does not"
                );
                verdict = self.below(name, |this| this.refuse(&DEPENDENCY_ADDED, problem));
            }
        }
        for (name, ours) in node.named("dependentSchemas") {
            let key = SubschemaKey::Name(name.to_owned());
            let theirs = written.nodes().filter_map(|part| part.at("dependentSchemas", &key));
            let narrowed = theirs.fold(written.clone().only_kinds(OBJECT), WrittenValues::and);
            verdict &= self.quietly(|this| this.accepts(ours, &narrowed))
                || self.below(name, |this| {
                    this.refuse(
                        &DEPENDENCY_ADDED,
                        "with this property the reader demands more than the writer",
                    )
                });
        }
        verdict
    }

    pub(super) fn array(&mut self, node: &'a Subschema, written: &WrittenValues<'a>) -> bool {
        let tuple = written
            .nodes()
            .chain([node])
            .filter_map(|part| part.below.get("prefixItems"))
            .map(|items| items.len())
            .max()
            .unwrap_or(0);
        let mut verdict = true;
        for index in 0..=tuple {
            let governing = |part: &Subschema| {
                part.at("prefixItems", &SubschemaKey::Index(index))
                    .or(part.only("items"))
                    .or(part.only("unevaluatedItems"))
            };
            let Some(ours) = governing(node).filter(|_| self.spend(written.parts.len())) else {
                continue;
            };
            let theirs: Vec<_> = written.nodes().filter_map(governing).collect();
            verdict &= if self.forbids(&[ours]) {
                self.quietly(|this| this.reads(ours, &theirs))
                    || self.refuse(
                        &LIMIT_NARROWED,
                        format_args!("the reader allows {index} items and the writer more"),
                    )
            } else {
                self.below(
                    &if index < tuple { format!("[{index}]") } else { "[]".to_owned() },
                    |this| this.reads(ours, &theirs),
                )
            };
        }
        if let Some(ours) = node.only("contains") {
            let mut theirs = written.nodes().filter_map(|part| part.only("contains"));
            verdict &= theirs.any(|theirs| self.quietly(|this| this.reads(ours, &[theirs])))
                || self.refuse(
                    &CONDITION_CHANGED,
                    "the reader's \"contains\" excludes arrays that the writer allows",
                );
        }
        verdict
    }
}

fn names(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str)
}
