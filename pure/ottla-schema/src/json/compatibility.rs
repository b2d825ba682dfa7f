//! Decides whether a reader's JSON Schema accepts every value that a writer's accepts. In doubt it refuses.
//!
//! As in Confluent's registry, `oneOf` counts as `anyOf`, and a required property with a default may be absent.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use ottla_trees::CollectTree;
use serde_json::Value;

use super::graph::SchemaGraph;
use super::keywords::Subschema;
use super::rules::{
    CONDITION_CHANGED, ENUM_NARROWED, LIMIT_NARROWED, SUM_NARROWED, TYPE_NARROWED, narrower_limits,
};
use super::schema::JsonSchema;
use super::writer::{ARRAY, OBJECT, WrittenValues, identity, kind_names, kinds_of};
use crate::error::{MAX_NAME_BYTES, shortened};
use crate::incompatibility::{Incompatibility, Rule};
use crate::limits::{MAX_COMPARISON_DEPTH, MAX_COMPARISON_STEPS, MAX_INCOMPATIBILITIES};
use crate::pattern::CountedPattern;

impl JsonSchema {
    pub(crate) fn cannot_read(&self, writer: &Self) -> Vec<Incompatibility> {
        let mut inclusion = JsonInclusion::new(&self.graph, &writer.graph);
        let readable = inclusion.reads(0, &[0]);
        if inclusion.steps > MAX_COMPARISON_STEPS {
            return vec![Incompatibility::too_complex()];
        }
        if !readable && inclusion.found.is_empty() {
            inclusion.refuse(&TYPE_NARROWED, "the reader accepts fewer values than the writer");
        }
        inclusion.found
    }
}

pub(super) struct JsonInclusion<'a> {
    pub(super) reader: &'a SchemaGraph,
    pub(super) writer: &'a SchemaGraph,
    /// The results so far for a reader's subschema against a set of the writer's subschemas. A pair counts as readable while it is
    /// being compared, so that the comparison of recursive schemas ends.
    known: BTreeMap<(usize, Vec<usize>), bool>,
    /// The pairs that `known` counts as readable, in the order in which they were added. When a pair turns out unreadable, the
    /// results of the later ones may have relied on it.
    assumed: Vec<(usize, Vec<usize>)>,
    /// For pairs of a reader's and a writer's subschema, whether they are already known to be identical or to differ.
    same: BTreeMap<(usize, usize), bool>,
    pub(super) patterns: BTreeMap<&'a str, Option<CountedPattern>>,
    pub(super) pattern_bytes_left: usize,
    path: Vec<String>,
    found: Vec<Incompatibility>,
    /// The number of speculative comparisons in progress. While there is one, no reasons for failures are recorded.
    tries: usize,
    depth: usize,
    steps: usize,
}

impl<'a> JsonInclusion<'a> {
    fn new(reader: &'a SchemaGraph, writer: &'a SchemaGraph) -> Self {
        let (known, assumed, same, patterns, path, found) = Default::default();
        Self {
            reader,
            writer,
            known,
            assumed,
            same,
            patterns,
            pattern_bytes_left: crate::limits::MAX_COMPILED_PATTERN_BYTES,
            path,
            found,
            tries: 0,
            depth: 0,
            steps: 0,
        }
    }

    /// Whether `reader` accepts the values that fit all of `writers`. No writers means any value.
    pub(super) fn reads(&mut self, reader: usize, writers: &[usize]) -> bool {
        let pair = (reader, writers.to_vec());
        match self.known.get(&pair) {
            // A failure during a speculative comparison recorded no reasons, so compute it again when the reasons are wanted.
            Some(false) if self.tries == 0 && self.found.is_empty() => {}
            Some(verdict) => return *verdict,
            None => {}
        }
        let assumed_before = self.assumed.len();
        self.known.insert(pair.clone(), true);
        self.assumed.push(pair.clone());
        let verdict =
            self.spend(1) && self.accepts(reader, &WrittenValues::of(self.writer, writers));
        if !verdict {
            for relying in self.assumed.drain(assumed_before..) {
                self.known.remove(&relying);
            }
            self.known.insert(pair, false);
        }
        verdict
    }

    pub(super) fn accepts(&mut self, reader: usize, written: &WrittenValues<'a>) -> bool {
        if !self.spend(if self.depth < MAX_COMPARISON_DEPTH {
            written.weight()
        } else {
            MAX_COMPARISON_STEPS
        }) {
            return false;
        }
        if written.kinds == 0 || written.parts.iter().any(|part| self.is_same(reader, *part)) {
            return true;
        }
        self.depth += 1;
        let node = &self.reader.nodes[reader];
        let conjuncts = node
            .all("$ref")
            .chain(node.all("allOf"))
            .filter(|part| !self.accepts(*part, written))
            .count()
            == 0;
        let verdict = conjuncts & self.each_choice(node, written);
        self.depth -= 1;
        verdict
    }

    /// Whether the reader's subschema `node` accepts all of the writer's values. It first compares them as a whole, and if that
    /// fails, each branch of the writer's `anyOf` or `oneOf` separately.
    fn each_choice(&mut self, node: &'a Subschema, written: &WrittenValues<'a>) -> bool {
        let mut rest = written.clone();
        let Some(branches) = rest.choices.pop() else { return self.keywords(node, written) };
        if self.quietly(|this| this.keywords(node, written)) {
            return true;
        }
        self.depth += 1;
        let fits = |branch: &usize| {
            self.spend(if self.depth < MAX_COMPARISON_DEPTH {
                rest.weight()
            } else {
                MAX_COMPARISON_STEPS
            }) && self.each_choice(node, &rest.clone().and(*branch))
        };
        let verdict = branches.iter().all(fits);
        self.depth -= 1;
        verdict
    }

    /// Compares all keywords but `$ref` and `allOf`.
    fn keywords(&mut self, node: &'a Subschema, written: &WrittenValues<'a>) -> bool {
        let lost = written.kinds & !kinds_of(node);
        if lost != 0 {
            return self.refuse(
                &TYPE_NARROWED,
                format_args!("the writer allows {} and the reader does not", kind_names(lost)),
            );
        }
        if written.kinds == 0 {
            return true;
        }
        let mut verdict = self.values(node, written);
        for limit in narrower_limits(node, written) {
            verdict = self.refuse(
                &LIMIT_NARROWED,
                format_args!("the reader has {limit} and the writer allows more"),
            );
        }
        verdict &= written.kinds & OBJECT == 0 || self.object(node, written);
        verdict &= written.kinds & ARRAY == 0 || self.array(node, written);
        for keyword in
            ["anyOf", "oneOf"].into_iter().filter(|keyword| node.below.contains_key(keyword))
        {
            verdict &= self.some_branch(&node.all(keyword).collect::<Vec<_>>(), written);
        }
        verdict & self.conditions(node, written)
    }

    fn values(&mut self, node: &Subschema, written: &WrittenValues<'a>) -> bool {
        let Some(Value::Array(listed)) = node.checks.get("enum") else { return true };
        let Some(values) = &written.values else {
            return self.refuse(
                &ENUM_NARROWED,
                format_args!("the reader allows {} values and the writer any", listed.len()),
            );
        };
        self.spend(listed.len());
        let allowed = listed.iter().map(identity).collect_set();
        let lost: Vec<_> = values
            .iter()
            .map(|value| identity(value))
            .filter(|value| !allowed.contains(value))
            .collect();
        lost.is_empty()
            || self.refuse(
                &ENUM_NARROWED,
                format_args!("the writer allows {} and the reader does not", lost.join(", ")),
            )
    }

    fn some_branch(&mut self, branches: &[usize], written: &WrittenValues<'a>) -> bool {
        if branches.iter().any(|branch| self.quietly(|this| this.accepts(*branch, written))) {
            return true;
        }
        let parts = written.divided();
        if !parts.is_empty() {
            return parts.iter().all(|part| self.some_branch(branches, part));
        }
        // If only one of the reader's branches has the right JSON type, as in an optional object, that branch gives the better
        // error message.
        let of_kind = |branch: &&usize| {
            WrittenValues::of(self.reader, &[**branch]).kinds & written.kinds != 0
        };
        let found_before = self.found.len();
        if self.tries == 0
            && let [only] = branches.iter().filter(of_kind).take(2).collect::<Vec<_>>()[..]
        {
            self.accepts(*only, written);
        }
        let problem = format_args!(
            "no branch of the reader takes the writer's {}",
            kind_names(written.kinds)
        );
        self.found.len() == found_before && self.refuse(&SUM_NARROWED, problem)
    }

    fn conditions(&mut self, node: &Subschema, written: &WrittenValues<'a>) -> bool {
        let mut verdict = true;
        if let Some(ours) = node.only("not") {
            let disjoint = WrittenValues::of(self.reader, &[ours]).kinds & written.kinds == 0;
            if !disjoint
                && !written
                    .nodes()
                    .filter_map(|part| part.only("not"))
                    .any(|theirs| self.excludes_less(ours, theirs))
            {
                verdict = self.refuse(
                    &CONDITION_CHANGED,
                    "the reader's \"not\" excludes values that the writer allows",
                );
            }
        }
        if let Some(test) = node.only("if") {
            let alike = written
                .nodes()
                .find(|part| part.only("if").is_some_and(|theirs| self.is_same(test, theirs)));
            for (keyword, ours) in ["then", "else"]
                .into_iter()
                .filter_map(|keyword| Some((keyword, node.only(keyword)?)))
            {
                let narrowed = alike
                    .and_then(|part| part.only(keyword))
                    .into_iter()
                    .fold(written.clone(), WrittenValues::and);
                if !self.quietly(|this| this.accepts(ours, &narrowed)) {
                    verdict = self.refuse(
                        &CONDITION_CHANGED,
                        format_args!(
                            "the reader's {keyword:?} excludes values that the writer allows"
                        ),
                    );
                }
            }
        }
        verdict
    }

    /// Whether the reader's `not` subschema excludes only values that the writer's `not` excludes too. Reader and writer swap their
    /// roles for this comparison.
    fn excludes_less(&mut self, ours: usize, theirs: usize) -> bool {
        let mut swapped = Self {
            tries: 1,
            depth: self.depth,
            steps: self.steps,
            ..Self::new(self.writer, self.reader)
        };
        let verdict = self.is_same(ours, theirs) || swapped.reads(theirs, &[ours]);
        self.steps = self.steps.max(swapped.steps);
        verdict
    }

    /// Whether two subschemas have the same keywords all the way down. Most of a new version is unchanged.
    fn is_same(&mut self, reader: usize, writer: usize) -> bool {
        // This is a breadth-first search. Each pair of subschemas is stored with the index of its parent pair.
        let mut pairs = vec![((reader, writer), 0)];
        let mut seen = BTreeSet::from([(reader, writer)]);
        let mut next = 0;
        while let Some((pair, _)) = pairs.get(next).copied() {
            let ours = &self.reader.nodes[pair.0];
            let theirs = &self.writer.nodes[pair.1];
            let known = self.same.get(&pair).copied();
            let alike = || {
                ours.checks == theirs.checks
                    && ours.below.keys().eq(theirs.below.keys())
                    && ours
                        .below
                        .values()
                        .zip(theirs.below.values())
                        .all(|(ours, theirs)| ours.keys().eq(theirs.keys()))
            };
            if !self.spend(1) || !known.unwrap_or_else(alike) {
                while next > 0 {
                    self.same.insert(pairs[next].0, false);
                    next = pairs[next].1;
                }
                return false;
            }
            if known.is_none() {
                let below = |node: &'a Subschema| {
                    node.below.values().flat_map(|below| below.values().copied())
                };
                pairs.extend(
                    below(ours)
                        .zip(below(theirs))
                        .filter(|pair| seen.insert(*pair))
                        .map(|pair| (pair, next)),
                );
                self.spend(ours.below.values().map(BTreeMap::len).sum());
            }
            next += 1;
        }
        self.same.extend(seen.into_iter().map(|pair| (pair, true)));
        true
    }

    /// Returns false when the comparison has run out of steps.
    pub(super) fn spend(&mut self, steps: usize) -> bool {
        self.steps = self.steps.saturating_add(steps);
        self.steps <= MAX_COMPARISON_STEPS
    }

    /// Runs a comparison without keeping its reasons.
    pub(super) fn quietly(&mut self, compare: impl FnOnce(&mut Self) -> bool) -> bool {
        self.tries += 1;
        let verdict = compare(self);
        self.tries -= 1;
        verdict
    }

    pub(super) fn below(&mut self, step: &str, compare: impl FnOnce(&mut Self) -> bool) -> bool {
        self.path.push(shortened(step, MAX_NAME_BYTES));
        let verdict = compare(self);
        self.path.pop();
        verdict
    }

    pub(super) fn refuse(&mut self, rule: &'static Rule, problem: impl fmt::Display) -> bool {
        if self.tries == 0 && self.found.len() < MAX_INCOMPATIBILITIES {
            self.found.push(Incompatibility::new(
                &self.path.join(".").replace(".[", "["),
                rule,
                problem,
            ));
        }
        false
    }
}
