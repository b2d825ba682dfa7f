//! Runs `jsonschema` with a bound on its steps and on its stack.
//!
//! The library has neither bound, and a recursive schema lets a small payload take exponential time. So it gets the graph
//! as one document, in which a keyword of ours stands before every shared subschema and every branch of a list, and
//! beside the keywords of every subschema that has others below it.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use jsonschema::{Draft, Keyword, PatternOptions, ValidationError, Validator};
use serde_json::{Map, Value, json};

use super::graph::SchemaGraph;
use super::keywords::SubschemaKey;
use crate::error::{PayloadError, SchemaError};
use crate::limits::MAX_PATTERNS;

pub(super) struct BoundedValidator {
    validator: Validator,
}

impl BoundedValidator {
    pub(super) fn compile(graph: &SchemaGraph) -> Result<Self, SchemaError> {
        let patterns = graph.nodes.iter().flat_map(|node| {
            node.named("patternProperties")
                .map(|(pattern, _)| pattern)
                .chain(node.checks.get("pattern").and_then(Value::as_str))
        });
        let patterns = patterns.collect::<BTreeSet<_>>().len();
        if patterns > MAX_PATTERNS {
            return Err(SchemaError::new(format_args!(
                "the schema has {patterns} patterns; the limit is {MAX_PATTERNS}"
            )));
        }
        let engine = PatternOptions::fancy_regex()
            .backtrack_limit(MAX_BACKTRACKS)
            .size_limit(PATTERN_BYTES / patterns.max(4));
        let shared: BTreeSet<_> = graph.nodes.iter().filter_map(|node| node.only("$ref")).collect();
        let definitions: Map<_, _> = shared
            .iter()
            .map(|at| (at.to_string(), metered(spelled(graph, &shared, *at))))
            .collect();
        let mut document = placed(graph, &shared, 0);
        if let (Some(members), false) = (document.as_object_mut(), definitions.is_empty()) {
            members.insert("$defs".to_owned(), definitions.into());
        }
        let options = jsonschema::options()
            .offline()
            .with_draft(Draft::Draft202012)
            .with_pattern_options(engine);
        let validator = options
            .with_keyword(METER, |_, _, _| Ok(Box::new(StepMeter)))
            .build(&document)
            .map_err(|error| {
                let keyword = error
                    .instance_path()
                    .as_str()
                    .rsplit('/')
                    .next()
                    .unwrap_or_default()
                    .to_owned();
                SchemaError::new(error).within(format_args!("invalid {keyword:?}"))
            })?;
        Ok(Self { validator })
    }

    pub(super) fn check(&self, value: &Value, steps: &mut usize) -> Result<(), PayloadError> {
        let verdict = within_budget(*steps, || self.validator.is_valid(value));
        *steps = BUDGET.get().0;
        match verdict {
            Some(true) => Ok(()),
            // An explanation keeps the errors of all branches in memory, so it gets few steps.
            Some(false) => Err(within_budget(MAX_STEPS_TO_EXPLAIN, || {
                self.validator.validate(value).err().map(|error| explained(&error))
            })
            .flatten()
            .unwrap_or_else(|| PayloadError::new("the value does not fit the schema"))),
            None => Err(PayloadError::new(
                "checking this value against the schema takes too many steps or levels",
            )),
        }
    }
}

const METER: &str = "x-meter";
const MAX_BACKTRACKS: usize = 100_000;
const MAX_STEPS_TO_EXPLAIN: usize = 100_000;
/// Memory for all compiled patterns of a schema.
const PATTERN_BYTES: usize = 128 << 20;
/// Threads have 2 MiB. The rest is for the caller, and for the levels between two meters.
const MAX_STACK_BYTES: usize = 768 << 10;

/// Names the field, and leaves its value out: the message may reach a log.
fn explained(error: &ValidationError<'_>) -> PayloadError {
    let steps = error.instance_path().as_str().split('/').skip(1).collect::<Vec<_>>();
    steps.iter().rev().fold(PayloadError::new(error.masked_with("the value")), |error, step| {
        match step.parse::<usize>() {
            Ok(index) => error.in_item(index),
            Err(_) => error.in_field(&step.replace("~1", "/").replace("~0", "~")),
        }
    })
}

fn placed(graph: &SchemaGraph, shared: &BTreeSet<usize>, at: usize) -> Value {
    if shared.contains(&at) {
        json!({ "$ref": format!("#/$defs/{at}") })
    } else {
        spelled(graph, shared, at)
    }
}

fn spelled(graph: &SchemaGraph, shared: &BTreeSet<usize>, at: usize) -> Value {
    let node = &graph.nodes[at];
    if node.checks.get("enum").and_then(Value::as_array).is_some_and(Vec::is_empty) {
        return false.into();
    }
    let mut members = node.checks.clone();
    for (keyword, below) in &node.below {
        let value = match below.first_key_value() {
            Some((_, target)) if *keyword == "$ref" => format!("#/$defs/{target}").into(),
            Some((SubschemaKey::Only, only)) => placed(graph, shared, *only),
            Some((SubschemaKey::Index(_), _)) => {
                below.values().map(|child| metered(placed(graph, shared, *child))).collect()
            }
            _ => node
                .named(keyword)
                .map(|(name, child)| (name, placed(graph, shared, child)))
                .collect(),
        };
        members.insert((*keyword).to_owned(), value);
        members.insert(METER.to_owned(), true.into());
    }
    members.into()
}

fn metered(schema: Value) -> Value {
    Value::from_iter([("allOf", vec![json!({ METER: true }), schema])])
}

thread_local! {
    /// Steps left for the running check, and the place in the stack at which it began. A keyword has no other way to them.
    static BUDGET: Cell<(usize, usize)> = const { Cell::new((0, 0)) };
}

fn within_budget<T>(steps: usize, work: impl FnOnce() -> T) -> Option<T> {
    BUDGET.set((steps, stack_position()));
    catch_unwind(AssertUnwindSafe(work)).ok()
}

fn stack_position() -> usize {
    let local = 0_u8;
    std::ptr::from_ref(std::hint::black_box(&local)).addr()
}

struct StepMeter;

impl<'i> Keyword<'i> for StepMeter {
    fn validate(&self, instance: &'i Value) -> Result<(), ValidationError<'i>> {
        self.is_valid(instance);
        Ok(())
    }

    fn is_valid(&self, instance: &'i Value) -> bool {
        // The subschema may look at each part of the value without passing another meter.
        let parts = match instance {
            Value::String(text) => text.len() / 64,
            Value::Array(items) => items.len() / 4,
            Value::Object(members) => members.len() / 4,
            _ => 0,
        };
        let (steps, start) = BUDGET.get();
        if steps == 0 || start.abs_diff(stack_position()) > MAX_STACK_BYTES {
            // Answering "invalid" would only send the library into the next branch. This does not call the panic hook.
            resume_unwind(Box::new(()));
        }
        BUDGET.set((steps.saturating_sub(1 + parts), start));
        true
    }
}
