//! Prints an Avro schema with its members in the order of Java's library, which Confluent's registry stores.

use std::collections::BTreeSet;

use ottla_trees::IndirectSort;

use super::model::{AvroField, AvroSchema, AvroShape, split_name};
use crate::json_text::{JsonMembers, JsonText};

impl AvroSchema {
    pub(crate) fn canonical(&self) -> String {
        self.print(AvroForm::Canonical)
    }

    pub(crate) fn normalized(&self) -> String {
        self.print(AvroForm::Normalized)
    }

    /// The text with the types of the references written out, as a generated class has it.
    pub(crate) fn resolved(&self, is_normalized: bool) -> String {
        let form = if is_normalized { AvroForm::Normalized } else { AvroForm::Canonical };
        self.print_from(0, form)
    }

    fn print(&self, form: AvroForm) -> String {
        self.print_from(self.first_own, form)
    }

    fn print_from(&self, first_own: usize, form: AvroForm) -> String {
        AvroPrinter { schema: self, first_own, form, defined: BTreeSet::new(), depth: 0 }
            .of(self.root, "")
            .to_string()
    }
}

#[derive(Clone, Copy, PartialEq)]
enum AvroForm {
    Canonical,
    Normalized,
}

struct AvroPrinter<'a> {
    schema: &'a AvroSchema,
    /// The index of the first type that is printed in full. The types before it come from references, and are printed only as
    /// names.
    first_own: usize,
    form: AvroForm,
    defined: BTreeSet<usize>,
    depth: usize,
}

impl AvroPrinter<'_> {
    /// A type is defined at its first use, so the text can nest deeper than its source. `structure` rejects a schema whose own
    /// types would exceed the limit on nesting.
    fn of(&mut self, at: usize, enclosing: &str) -> JsonText {
        const CUT: usize = 130;
        self.depth += 1;
        let json = if self.depth > CUT { JsonText::Null } else { self.spelled(at, enclosing) };
        self.depth -= 1;
        json
    }

    fn spelled(&mut self, at: usize, enclosing: &str) -> JsonText {
        let this = &self.schema.types[at];
        let keyword = if matches!(this.shape, AvroShape::Record { is_error: true, .. }) {
            "error"
        } else {
            this.keyword()
        };
        let mut members = vec![member("type", keyword)];
        let mut inner = enclosing;
        if let Some(name) = &this.name {
            let (namespace, simple) = split_name(&name.full);
            if at < self.first_own || !self.defined.insert(at) {
                return if namespace == enclosing { simple } else { &name.full }.into();
            }
            members.push(member("name", simple));
            members.extend((namespace != enclosing).then(|| member("namespace", namespace)));
            members.extend(name.doc.as_deref().map(|doc| member("doc", doc)));
            inner = namespace;
        }
        match &this.shape {
            AvroShape::Union(branches) => {
                return JsonText::Array(branches.iter().map(|of| self.of(*of, inner)).collect());
            }
            AvroShape::Array(of) => members.push(member("items", self.of(*of, inner))),
            AvroShape::Map(of) => members.push(member("values", self.of(*of, inner))),
            AvroShape::Fixed(size) => {
                members.push(member("size", JsonText::Number(size.to_string())))
            }
            AvroShape::Enum { symbols, default, .. } => {
                members.push(member(
                    "symbols",
                    JsonText::Array(symbols.iter().map(|symbol| symbol.as_str().into()).collect()),
                ));
                members.extend(default.as_deref().map(|symbol| member("default", symbol)));
            }
            AvroShape::Record { fields, .. } => {
                members.push(member(
                    "fields",
                    JsonText::Array(fields.iter().map(|field| self.field(field, inner)).collect()),
                ));
            }
            _ => {}
        }
        members.extend(self.properties(&this.properties));
        let relative = |alias: &String| match split_name(alias) {
            (namespace, simple) if namespace == inner => simple.to_owned(),
            (namespace, simple) => format!("{namespace}.{simple}"),
        };
        members.extend(
            self.aliases(this.name.iter().flat_map(|name| &name.aliases).map(relative).collect()),
        );
        if members.len() == 1 { keyword.into() } else { JsonText::Object(members) }
    }

    fn field(&mut self, field: &AvroField, namespace: &str) -> JsonText {
        let mut members =
            vec![member("name", field.name.as_str()), member("type", self.of(field.of, namespace))];
        members.extend(field.doc.as_deref().map(|doc| member("doc", doc)));
        members.extend(field.default.as_ref().map(|default| match self.form {
            AvroForm::Canonical => member("default", default.clone()),
            AvroForm::Normalized => member("default", default.sorted()),
        }));
        members.extend(field.order.as_deref().map(|order| member("order", order)));
        members.extend(self.aliases(field.aliases.clone()));
        members.extend(self.properties(&field.properties));
        JsonText::Object(members)
    }

    fn aliases(&self, mut aliases: Vec<String>) -> Option<(String, JsonText)> {
        if self.form == AvroForm::Normalized {
            aliases.sort();
        }
        (!aliases.is_empty()).then(|| {
            member("aliases", JsonText::Array(aliases.into_iter().map(JsonText::String).collect()))
        })
    }

    fn properties(&self, properties: &JsonMembers) -> JsonMembers {
        match self.form {
            AvroForm::Canonical => properties.clone(),
            AvroForm::Normalized => {
                let mut sorted: JsonMembers =
                    properties.iter().map(|(key, value)| (key.clone(), value.sorted())).collect();
                sorted.indirect_sort_by(|a, b| a.0.cmp(&b.0));
                sorted
            }
        }
    }
}

fn member(name: &str, value: impl Into<JsonText>) -> (String, JsonText) {
    (name.to_owned(), value.into())
}
