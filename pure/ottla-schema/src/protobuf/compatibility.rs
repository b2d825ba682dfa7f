//! Decides whether one Protobuf schema reads the data of another. Fields match by number, messages by name.

use std::collections::{BTreeSet, VecDeque};
use std::fmt;

use ottla_trees::CollectTree;
use prost_reflect::{Cardinality, FieldDescriptor, Kind, MessageDescriptor, OneofDescriptor};

use super::compile::ProtobufSchema;
use crate::incompatibility::{Incompatibility, Rule};
use crate::limits::{MAX_COMPARISON_STEPS, MAX_INCOMPATIBILITIES};

impl ProtobufSchema {
    pub(crate) fn cannot_read(&self, writer: &Self) -> Vec<Incompatibility> {
        let mut comparison = MessageComparison::default();
        let ours = self.resolved.package_name();
        let theirs = writer.resolved.package_name();
        if ours != theirs {
            comparison.refuse(
                "",
                &PACKAGE,
                format_args!("the reader has the package {ours:?}, the writer {theirs:?}"),
            );
        }
        let mut declared: VecDeque<_> = writer.resolved.messages().collect();
        while let Some(written) = declared.pop_front() {
            let name = format!("{ours}.{}", local_name(&written));
            match self.resolved.parent_pool().get_message_by_name(name.trim_start_matches('.')) {
                Some(read) => {
                    declared.extend(written.child_messages().filter(|child| !child.is_map_entry()));
                    comparison.queue(&read, &written);
                }
                None => comparison.refuse(
                    local_name(&written),
                    &MESSAGE_REMOVED,
                    "the reader lacks the message",
                ),
            }
        }
        let mut steps = 0;
        while let Some((read, written)) = comparison.pending.pop_front() {
            steps += 1 + read.fields().len() + written.fields().len();
            if steps > MAX_COMPARISON_STEPS {
                return vec![Incompatibility::too_complex()];
            }
            comparison.fields(&read, &written);
            comparison.oneofs(&read, &written);
        }
        comparison.found
    }
}

#[derive(Default)]
struct MessageComparison {
    /// Pairs of the reader's and the writer's message.
    pending: VecDeque<(MessageDescriptor, MessageDescriptor)>,
    queued: BTreeSet<(String, String)>,
    found: Vec<Incompatibility>,
}

impl MessageComparison {
    fn queue(&mut self, read: &MessageDescriptor, written: &MessageDescriptor) {
        if self.queued.insert((read.full_name().to_owned(), written.full_name().to_owned())) {
            self.pending.push_back((read.clone(), written.clone()));
        }
    }

    fn fields(&mut self, read: &MessageDescriptor, written: &MessageDescriptor) {
        for ours in read.fields() {
            let theirs = written.get_field(ours.number());
            if is_required(&ours) && !theirs.as_ref().is_some_and(is_required) {
                self.refuse(
                    &place(&ours),
                    &REQUIRED_ADDED,
                    "the reader requires the field and the writer does not",
                );
            }
            if let Some(theirs) = theirs {
                self.types(&ours, &theirs);
            }
        }
        for theirs in written
            .fields()
            .filter(|theirs| is_required(theirs) && read.get_field(theirs.number()).is_none())
        {
            self.refuse(
                &place(&theirs),
                &REQUIRED_REMOVED,
                "the writer requires the field and the reader lacks it",
            );
        }
    }

    fn types(&mut self, ours: &FieldDescriptor, theirs: &FieldDescriptor) {
        let broken = match (ours.kind(), theirs.kind()) {
            _ if ours.is_map() != theirs.is_map() || ours.is_group() != theirs.is_group() => &KIND,
            (Kind::Message(read), Kind::Message(written))
                if ours.is_map() || local_name(&read) == local_name(&written) =>
            {
                return self.queue(&read, &written);
            }
            (Kind::Message(_), Kind::Message(_)) => &NAMED_TYPE,
            (Kind::Message(_), _) | (_, Kind::Message(_)) => &KIND,
            (read, written) if encoding(&read) != encoding(&written) => &SCALAR_KIND,
            (Kind::String | Kind::Bytes, _) => return,
            // A repeated field can read a single number. Confluent's registry allows that change only if the writer's field does
            // not track presence, as an `optional` one does.
            _ if ours.is_list() == theirs.is_list()
                || ours.is_list() && !theirs.supports_presence() =>
            {
                return;
            }
            _ => &NUMERIC_LABEL,
        };
        self.refuse(
            &place(ours),
            broken,
            format_args!("the reader has {}, the writer {}", described(ours), described(theirs)),
        );
    }

    fn oneofs(&mut self, read: &MessageDescriptor, written: &MessageDescriptor) {
        for ours in read.oneofs() {
            let sources = ours.fields().filter_map(|field| written.get_field(field.number()));
            let origins = sources
                .map(|field| {
                    real_oneof(&field).map_or(field.name().to_owned(), |of| of.name().to_owned())
                })
                .collect_set();
            if origins.len() > 1 {
                let origins = origins.into_iter().collect::<Vec<_>>().join(" and ");
                let problem = format_args!(
                    "the writer can set {origins} together, but the reader's oneof keeps only one"
                );
                self.refuse(
                    &format!("{}.{}", local_name(read), ours.name()),
                    &MOVED_TO_ONEOF,
                    problem,
                );
            }
        }
        let kept = read.oneofs().map(|oneof| oneof.name().to_owned()).collect_set();
        for theirs in written.oneofs().filter(|oneof| !oneof.is_synthetic()) {
            let (known, unknown): (Vec<_>, Vec<_>) =
                theirs.fields().partition(|field| read.get_field(field.number()).is_some());
            if !known.is_empty() || kept.contains(theirs.name()) {
                for field in unknown {
                    self.refuse(
                        &place(&field),
                        &ONEOF_FIELD,
                        format_args!("the reader would take the oneof {} for unset", theirs.name()),
                    );
                }
            }
        }
    }

    fn refuse(&mut self, field: &str, rule: &'static Rule, problem: impl fmt::Display) {
        if self.found.len() < MAX_INCOMPATIBILITIES {
            self.found.push(Incompatibility::new(field, rule, problem));
        }
    }
}

/// Names the wire encoding of a scalar type. Types with the same encoding can read each other's data.
fn encoding(kind: &Kind) -> &'static str {
    match kind {
        Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => {
            "varint"
        }
        Kind::Sint32 | Kind::Sint64 => "zigzag",
        Kind::Fixed32 | Kind::Sfixed32 => "fixed32",
        Kind::Fixed64 | Kind::Sfixed64 => "fixed64",
        Kind::Float => "float",
        Kind::Double => "double",
        Kind::String | Kind::Bytes => "bytes",
        Kind::Message(_) => "message",
    }
}

fn real_oneof(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    field.containing_oneof().filter(|oneof| !oneof.is_synthetic())
}

fn is_required(field: &FieldDescriptor) -> bool {
    field.cardinality() == Cardinality::Required
}

fn local_name(message: &MessageDescriptor) -> &str {
    message.full_name()[message.package_name().len()..].trim_start_matches('.')
}

fn place(field: &FieldDescriptor) -> String {
    format!("{}.{} = {}", local_name(field.parent_message()), field.name(), field.number())
}

fn described(field: &FieldDescriptor) -> String {
    match field.kind() {
        _ if field.is_map() => "a map".to_owned(),
        kind if field.is_list() => format!("repeated {kind:?}"),
        kind => format!("{kind:?}"),
    }
}

const NEW_NUMBER: &str = "Keep the field as it was, and add a field with a new number";
const KIND: Rule = Rule::symmetric("FIELD_KIND_CHANGED", NEW_NUMBER);
const SCALAR_KIND: Rule = Rule::symmetric("FIELD_SCALAR_KIND_CHANGED", NEW_NUMBER);
const NAMED_TYPE: Rule = Rule::symmetric("FIELD_NAMED_TYPE_CHANGED", NEW_NUMBER);
const NUMERIC_LABEL: Rule = Rule::symmetric("FIELD_NUMERIC_LABEL_CHANGED", NEW_NUMBER);
const PACKAGE: Rule = Rule::symmetric("PACKAGE_CHANGED", "Keep the package, or use a new subject");
const MESSAGE_REMOVED: Rule = Rule {
    name: "MESSAGE_REMOVED",
    for_new_reader: "Keep the message under its name",
    for_new_writer: "Import the new message from a subject of its own, or use the level BACKWARD",
};
const REQUIRED_ADDED: Rule = Rule {
    name: "REQUIRED_FIELD_ADDED",
    for_new_reader: "Make the field optional",
    for_new_writer: "Keep the field required",
};
const REQUIRED_REMOVED: Rule = Rule {
    name: "REQUIRED_FIELD_REMOVED",
    for_new_reader: "Keep the field",
    for_new_writer: "Make the field optional",
};
const MOVED_TO_ONEOF: Rule = Rule {
    name: "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
    for_new_reader: "Move at most one existing field, and only into a new oneof",
    for_new_writer: "Keep the fields in their oneof",
};
const ONEOF_FIELD: Rule = Rule {
    name: "ONEOF_FIELD_REMOVED",
    for_new_reader: "Keep the field in the oneof, and mark it as deprecated",
    for_new_writer: "Add the field outside the oneof, or use the level BACKWARD",
};
