//! Finds the versions of a subject that have a client's schema. Another registry prints schemas in its own way, so texts
//! are compared in the forms that Ottla prints.

use super::contract::ContractMetadata;
use super::queries::{SoftDeleted, SubjectVersion};
use super::state::Registry;
use super::stored::{SchemaGuid, StoredSchema, TextForms};
use super::subject::Subject;
use crate::ParsedSchema;

/// The property by which Confluent's clients tell versions of the same text apart.
pub(super) const VERSION_PROPERTY: &str = "confluent:version";

/// A schema that a client has sent, parsed and ready to be compared with the stored versions.
pub(super) struct SchemaCandidate {
    pub(super) parsed: ParsedSchema,
    pub(super) schema: StoredSchema,
    pub(super) is_normalized: bool,
    /// The digest of the text.
    pub(super) form: SchemaGuid,
    /// For a Protobuf descriptor, the digest of its text with the maps written as `map<K, V>`, because Ottla 0.3 stored that form.
    /// `None` if that form must not match.
    pub(super) short_form: Option<SchemaGuid>,
}

impl Registry {
    /// The versions with the candidate's schema, best first, and among equals newest first. The stored text needs no
    /// parsing.
    pub(super) fn matches<'a>(
        &'a self,
        subject: &'a Subject,
        candidate: &'a SchemaCandidate,
        deleted: SoftDeleted,
    ) -> impl Iterator<Item = SubjectVersion> {
        let own = &candidate.schema;
        let form = usize::from(candidate.is_normalized);
        let similar = move || {
            let versions = self.each_version(subject, deleted).rev();
            versions.filter(|known| candidate.has_contract_of(known))
        };
        let alike = move || similar().filter(|known| candidate.has_references_of(&known.schema));
        let same = alike().filter(|known| known.schema.is_same(own));
        let same_text = alike().filter(|known| known.schema.text == own.text);
        let same_form = alike().filter(move |known| {
            let TextForms { own, generated } = self.forms(known);
            own[form] == candidate.form
                || known.schema.schema_type.as_ref() == "PROTOBUF"
                    && generated[form] == candidate.form
                || Some(own[0]) == candidate.short_form
        });
        // Java's serializer sends a generated Avro class with its references written out.
        let written_out = similar().filter(move |known| {
            (&*own.schema_type, own.references.is_empty()) == ("AVRO", true)
                && !known.schema.references.is_empty()
                && self.forms(known).generated[form] == candidate.form
        });
        same.chain(same_text).chain(same_form).chain(written_out)
    }

    fn forms(&self, of: &SubjectVersion) -> TextForms {
        *of.schema.forms.get_or_init(|| {
            let Ok(parsed) = self.parsed(of) else { return TextForms::default() };
            let generated = [false, true].map(|is_normalized| parsed.as_generated(is_normalized));
            TextForms {
                own: [parsed.canonical(), &parsed.normalized()].map(SchemaGuid::of_text),
                generated: generated
                    .map(|text| text.as_deref().map(SchemaGuid::of_text).unwrap_or_default()),
            }
        })
    }
}

impl SchemaCandidate {
    fn has_references_of(&self, known: &StoredSchema) -> bool {
        self.schema.references == known.references
            || self.is_normalized && {
                let mut sorted = known.references.clone();
                sorted.sort();
                sorted.dedup();
                sorted == self.schema.references
            }
    }

    /// Whether a stored schema has the same type, metadata and rules. If the client has sent no metadata or no rules, as
    /// serializers do, any stored ones match.
    fn has_contract_of(&self, version: &SubjectVersion) -> bool {
        let own = &self.schema;
        let known = &version.schema;
        own.schema_type == known.schema_type
            && (own.rules.is_none() || own.rules == known.rules)
            && (own.metadata.is_none()
                || unversioned(&own.metadata) == unversioned(&known.metadata))
            && own.property(VERSION_PROPERTY).is_none_or(|wanted| {
                wanted == "0"
                    || known
                        .property(VERSION_PROPERTY)
                        .map_or_else(|| wanted.parse() == Ok(version.version), |own| own == wanted)
            })
    }

    /// Whether a stored schema has exactly the same metadata and rules, apart from the number of its version.
    pub(super) fn has_whole_contract_of(&self, known: &StoredSchema) -> bool {
        self.schema.rules == known.rules
            && unversioned(&self.schema.metadata) == unversioned(&known.metadata)
    }
}

fn unversioned(metadata: &Option<Box<ContractMetadata>>) -> ContractMetadata {
    let mut metadata = metadata.as_deref().cloned().unwrap_or_default();
    metadata.properties.remove(VERSION_PROPERTY);
    metadata
}
