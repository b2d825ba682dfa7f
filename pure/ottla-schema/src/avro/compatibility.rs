//! Decides whether one Avro schema reads the data of another, by the specification's "Schema Resolution".
//!
//! Unlike in Java's checker, two logical types must give a number the same meaning.

use std::collections::BTreeMap;
use std::fmt;

use super::model::{AvroField, AvroSchema, AvroShape, AvroType, split_name};
use crate::calendar::TimeKind;
use crate::incompatibility::{Incompatibility, Rule};
use crate::limits::{MAX_COMPARISON_DEPTH, MAX_COMPARISON_STEPS, MAX_INCOMPATIBILITIES};

impl AvroSchema {
    pub(crate) fn cannot_read(&self, writer: &Self) -> Vec<Incompatibility> {
        let (known, assumed, path, found) = Default::default();
        let mut resolution = AvroResolution {
            reader: self,
            writer,
            known,
            assumed,
            path,
            found,
            depth: 0,
            steps: 0,
        };
        let readable = resolution.reads(self.root, writer.root);
        if resolution.steps > MAX_COMPARISON_STEPS {
            return vec![Incompatibility::too_complex()];
        }
        if !readable && resolution.found.is_empty() {
            resolution.refuse(&TYPE_MISMATCH, "the types differ");
        }
        resolution.found
    }
}

struct AvroResolution<'a> {
    reader: &'a AvroSchema,
    writer: &'a AvroSchema,
    /// The results so far for pairs of a reader's and a writer's named type. A pair counts as readable while it is being compared,
    /// so that the comparison of recursive types ends.
    known: BTreeMap<(usize, usize), bool>,
    /// The pairs that `known` counts as readable, in the order in which they were added. When a pair turns out unreadable, the
    /// later ones are forgotten, because their results may have relied on it.
    assumed: Vec<(usize, usize)>,
    path: Vec<&'a str>,
    found: Vec<Incompatibility>,
    depth: usize,
    steps: usize,
}

impl<'a> AvroResolution<'a> {
    fn reads(&mut self, reader: usize, writer: usize) -> bool {
        self.steps += if self.depth < MAX_COMPARISON_DEPTH { 1 } else { MAX_COMPARISON_STEPS };
        if self.steps > MAX_COMPARISON_STEPS {
            return false;
        }
        if let Some(verdict) = self.known.get(&(reader, writer)) {
            return *verdict;
        }
        let named =
            self.reader.types[reader].name.is_some() && self.writer.types[writer].name.is_some();
        let assumed_before = self.assumed.len();
        if named {
            self.known.insert((reader, writer), true);
            self.assumed.push((reader, writer));
        }
        self.depth += 1;
        let verdict = self.compare(reader, writer);
        self.depth -= 1;
        if named && !verdict {
            for pair in self.assumed.drain(assumed_before..) {
                self.known.remove(&pair);
            }
            self.known.insert((reader, writer), false);
        }
        verdict
    }

    fn compare(&mut self, reader_at: usize, writer_at: usize) -> bool {
        let reader = &self.reader.types[reader_at];
        let writer = &self.writer.types[writer_at];
        match (&reader.shape, &writer.shape) {
            (_, AvroShape::Union(branches)) => {
                branches.iter().filter(|of| !self.reads(reader_at, **of)).count() == 0
            }
            (AvroShape::Union(branches), _) => self.some_branch_reads(branches, writer_at),
            _ if !kinds_match(reader, writer) => self.refuse(
                &TYPE_MISMATCH,
                format_args!(
                    "the reader's {} cannot take the writer's {}",
                    reader.label(),
                    writer.label()
                ),
            ),
            _ if !names_match(reader, writer) => self.refuse(
                &NAME_MISMATCH,
                format_args!(
                    "the reader names the type {}, the writer {}",
                    reader.label(),
                    writer.label()
                ),
            ),
            _ if let Some(difference) = changed_unit(reader, writer) => {
                self.refuse(&UNIT_MISMATCH, difference)
            }
            (AvroShape::Array(ours), AvroShape::Array(theirs))
            | (AvroShape::Map(ours), AvroShape::Map(theirs)) => {
                self.below("[]", |this| this.reads(*ours, *theirs))
            }
            (AvroShape::Fixed(ours), AvroShape::Fixed(theirs)) if ours != theirs => self.refuse(
                &FIXED_SIZE,
                format_args!(
                    "the reader's {} has {ours} bytes, the writer's {theirs}",
                    reader.label()
                ),
            ),
            (AvroShape::Enum { positions, default: None, .. }, AvroShape::Enum { symbols, .. }) => {
                self.steps += symbols.len() / 16;
                let missing: Vec<_> = symbols
                    .iter()
                    .filter(|symbol| !positions.contains_key(*symbol))
                    .map(String::as_str)
                    .collect();
                missing.is_empty()
                    || self.refuse(
                        &ENUM_SYMBOLS,
                        format_args!(
                            "the reader's {} lacks {}",
                            reader.label(),
                            missing.join(", ")
                        ),
                    )
            }
            (
                AvroShape::Record { fields, .. },
                AvroShape::Record { fields: written, positions, .. },
            ) => {
                let unreadable = |field: &&'a AvroField| {
                    !self.below(&field.name, |this| this.field(field, written, positions))
                };
                fields.iter().filter(unreadable).count() == 0
            }
            _ => true,
        }
    }

    fn field(
        &mut self,
        field: &AvroField,
        written: &[AvroField],
        positions: &BTreeMap<String, usize>,
    ) -> bool {
        self.steps += 1 + field.aliases.len();
        if self.steps > MAX_COMPARISON_STEPS {
            return false;
        }
        let mut sources =
            [&field.name].into_iter().chain(&field.aliases).filter_map(|name| positions.get(name));
        match sources.next() {
            Some(first) if sources.any(|other| other != first) => self.refuse(
                &AMBIGUOUS_ALIAS,
                "the reader's name and aliases match several fields of the writer",
            ),
            Some(source) => self.reads(field.of, written[*source].of),
            None => {
                field.default.is_some()
                    || self.refuse(
                        &NO_DEFAULT,
                        "the writer lacks the field and the reader has no default",
                    )
            }
        }
    }

    fn some_branch_reads(&mut self, branches: &[usize], writer_at: usize) -> bool {
        let types = &self.reader.types;
        let writer = &self.writer.types[writer_at];
        self.steps += branches.len() / 16;
        if self.steps > MAX_COMPARISON_STEPS {
            return false;
        }
        let found_before = self.found.len();
        let mut tried = false;
        for branch in branches
            .iter()
            .filter(|of| kinds_match(&types[**of], writer) && names_match(&types[**of], writer))
        {
            if self.reads(*branch, writer_at) {
                self.found.truncate(found_before);
                return true;
            }
            tried = true;
        }
        // Keep the more specific reason that a union branch of the right kind has already given.
        if tried && !self.found.is_empty() {
            return false;
        }
        self.refuse(
            &UNION_BRANCH,
            format_args!("no branch of the reader's union takes the writer's {}", writer.label()),
        )
    }

    fn below(&mut self, step: &'a str, compare: impl FnOnce(&mut Self) -> bool) -> bool {
        self.path.push(step);
        let verdict = compare(self);
        self.path.pop();
        verdict
    }

    fn refuse(&mut self, rule: &'static Rule, problem: impl fmt::Display) -> bool {
        if self.found.len() < MAX_INCOMPATIBILITIES {
            self.steps += self.path.iter().map(|step| step.len()).sum::<usize>() / 64;
            self.found.push(Incompatibility::new(
                &self.path.join(".").replace(".[]", "[]"),
                rule,
                problem,
            ));
        }
        false
    }
}

fn kinds_match(reader: &AvroType, writer: &AvroType) -> bool {
    use AvroShape::{Bytes, Double, Float, Int, Long, String};
    std::mem::discriminant(&reader.shape) == std::mem::discriminant(&writer.shape)
        || matches!(
            (&reader.shape, &writer.shape),
            (Long, Int)
                | (Float, Int | Long)
                | (Double, Int | Long | Float)
                | (String, Bytes)
                | (Bytes, String)
        )
}

fn names_match(reader: &AvroType, writer: &AvroType) -> bool {
    let (Some(ours), Some(theirs)) = (&reader.name, &writer.name) else { return true };
    split_name(&ours.full).1 == split_name(&theirs.full).1 || ours.aliases.contains(&theirs.full)
}

/// Says how the reader would misread the writer's numbers. A higher precision is harmless, and so is a logical type on one side only.
fn changed_unit(reader: &AvroType, writer: &AvroType) -> Option<String> {
    if let Some((ours, theirs)) = reader.decimal.zip(writer.decimal) {
        return (ours.scale != theirs.scale || ours.precision < theirs.precision).then(|| {
            format!(
                "the reader's decimal has precision {} and scale {}, the writer's {} and {}",
                ours.precision, ours.scale, theirs.precision, theirs.scale
            )
        });
    }
    let (ours, theirs) = reader.time.zip(writer.time)?;
    let is_of_day = |kind| kind == TimeKind::TimeOfDay;
    (ours.unit_nanos != theirs.unit_nanos || is_of_day(ours.kind) != is_of_day(theirs.kind)).then(
        || "the reader's logical type counts time in another unit than the writer's".to_owned(),
    )
}

const TYPE_MISMATCH: Rule = Rule {
    name: "TYPE_MISMATCH",
    for_new_reader: "Keep the type, widen it (int, long, float, double), or use a union that includes the old type",
    for_new_writer: "Keep the type, and add a new field for the new type",
};
const UNIT_MISMATCH: Rule = Rule {
    name: "TYPE_MISMATCH",
    for_new_reader: "Keep the logical type as it was, and add a new field for the new one",
    for_new_writer: "Keep the logical type as it was, and add a new field for the new one",
};
const NAME_MISMATCH: Rule = Rule {
    name: "NAME_MISMATCH",
    for_new_reader: "Keep the name, or list the old full name in the type's \"aliases\"",
    for_new_writer: "Keep the name",
};
const FIXED_SIZE: Rule =
    Rule::symmetric("FIXED_SIZE_MISMATCH", "Keep the size, and add a new field for the new size");
const ENUM_SYMBOLS: Rule = Rule {
    name: "MISSING_ENUM_SYMBOLS",
    for_new_reader: "Keep the symbols, or give the enum a \"default\"",
    for_new_writer: "First register a version whose enum has a \"default\", then add symbols",
};
const NO_DEFAULT: Rule = Rule {
    name: "READER_FIELD_MISSING_DEFAULT_VALUE",
    for_new_reader: "Give the field a \"default\", or list its old name in \"aliases\"",
    for_new_writer: "Keep the field, or first register a version that gives it a \"default\"",
};
const UNION_BRANCH: Rule = Rule {
    name: "MISSING_UNION_BRANCH",
    for_new_reader: "Add that type to the union",
    for_new_writer: "Leave that type out, and add a new field for it",
};
const AMBIGUOUS_ALIAS: Rule = Rule {
    name: "AMBIGUOUS_ALIAS",
    for_new_reader: "Remove the alias that names another field",
    for_new_writer: "Do not give a field a name that is an alias of another field",
};
