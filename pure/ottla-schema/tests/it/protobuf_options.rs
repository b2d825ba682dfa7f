//! Custom options of Protobuf, whose tags tell a serializer which fields to protect.

use ottla_schema::{ParsedSchema, SchemaFormat};

fn proto(text: &str) -> ParsedSchema {
    ParsedSchema::parse(SchemaFormat::Protobuf, text, &[])
        .unwrap_or_else(|error| panic!("{error}: {text}"))
}

fn guest(head: &str, passport: &str, nights: &str) -> ParsedSchema {
    proto(&format!(
        "syntax = \"proto3\"; package io.confluent.hotel; {head} message Guest {{ map<string, bool> seen = 1; \
         message Papers {{ optional string passport = 1 {passport}; }} int32 nights = 2 {nights}; }}"
    ))
}

/// The text that a reader of the descriptor gets.
fn through_descriptor(schema: &ParsedSchema) -> String {
    proto(&schema.serialized().expect("Protobuf has a descriptor")).normalized()
}

const IMPORT: &str = "import \"confluent/meta.proto\";";

#[test]
fn a_tag_stays_in_the_descriptor_whatever_the_other_options_are() {
    let expected =
        through_descriptor(&guest(IMPORT, "[(.confluent.field_meta).tags = \"PII\"]", ""));
    assert!(
        expected.contains("passport = 1 [(.confluent.field_meta) = { tags : [ \"PII\" ] }]"),
        "{expected}"
    );
    for (head, passport, nights) in [
        ("", "[(confluent.field_meta).tags = \"PII\"]", ""),
        (IMPORT, "[(confluent.field_meta).tags = \"PII\"]", "[(shop.unit) = 1]"),
        (IMPORT, "[(shop.unit) = 1, (confluent.field_meta) = { tags: [\"PII\"] }]", ""),
        (IMPORT, "[(confluent.field_meta) = { level: -1.5 tags: 'PII' }]", ""),
        (IMPORT, "[(confluent.field_meta).tags = [\"PII\"]]", "[(confluent.field_meta).doc = 7]"),
    ] {
        assert_eq!(through_descriptor(&guest(head, passport, nights)), expected, "{passport}");
    }
}

#[test]
fn an_option_of_the_schema_itself_stays_beside_an_unknown_one() {
    let head = "import \"google/protobuf/descriptor.proto\"; message Unit { string name = 1; repeated sint32 steps = 2; } \
        extend google.protobuf.FieldOptions { Unit unit = 5000; }";
    let own = "[(unit).name = \"d\", (hotel.unit).steps = -1, (unit).steps = 2]";
    let expected = through_descriptor(&guest(head, "", own));
    assert!(expected.contains("steps : [ - 1 , 2 ]"), "{expected}");
    assert_eq!(through_descriptor(&guest(head, "[(other) = true]", own)), expected);
}

#[test]
fn all_spellings_of_confluents_options_have_one_normal_form() {
    let forms = [
        "[(confluent.field_meta).tags = \"A\", (confluent.field_meta).tags = \"ö\", (confluent.field_meta).doc = \"d\"]",
        "[(confluent.field_meta) = {tags: [\"A\", \"ö\"], doc: \"d\"}]",
        "[(confluent.field_meta) = {doc: 'd'; tags: 'A' tags: 'ö'}]",
        "[(confluent.field_meta).doc = \"d\", (confluent.field_meta).tags = [\"A\",\n\"ö\",]]",
    ];
    let normalized = forms.map(|form| guest(IMPORT, form, "").normalized());
    assert_eq!(normalized, [(); 4].map(|()| proto(&normalized[0]).normalized()));
    let of_message =
        |option| proto(&format!("message M {{ option (confluent.message_meta){option}; }}"));
    assert_eq!(
        of_message(".tags = [\"A\", \"B\"]").normalized(),
        of_message(" = { tags: [\"A\", \"B\"] }").normalized()
    );
}

#[test]
fn an_edition_or_an_own_extension_keeps_the_descriptor_readable() {
    use base64::Engine as _;
    let edition = proto("edition = \"2023\"; message G { string p = 1 [(x) = 1]; }");
    let bytes = base64::prelude::BASE64_STANDARD.decode(edition.serialized().unwrap()).unwrap();
    assert!(!bytes.ends_with(b"\x62\x00"), "the field `syntax` is there, and empty");
    let own = proto(
        "syntax = \"proto3\"; import \"google/protobuf/descriptor.proto\"; \
         extend google.protobuf.FieldOptions { string mine = 1088; } \
         message G { string p = 1 [(confluent.field_meta).tags = \"A\", (mine) = \"kept\"]; }",
    );
    assert!(through_descriptor(&own).contains("kept"));
}

#[test]
fn the_params_of_a_descriptor_have_one_order() {
    let decimal = |keys: [&str; 3]| {
        let params = keys.map(|key| format!("{{key: \"{key}\", value: \"1\"}}")).join(", ");
        guest(IMPORT, &format!("[(confluent.field_meta) = {{params: [{params}]}}]"), "")
    };
    let sorted = decimal(["a", "b", "c"]);
    let other = decimal(["c", "a", "b"]);
    assert_eq!(sorted.normalized(), other.normalized());
    let text = |schema: &ParsedSchema| proto(&schema.serialized().unwrap()).canonical().to_owned();
    for _ in 0..20 {
        assert_eq!(text(&other), text(&sorted));
    }
}
