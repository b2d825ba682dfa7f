//! Schemas that another registry or an earlier release has stored, and schemas in contexts.

use md5::{Digest, Md5};
use serde_json::Value;

use super::*;
use crate::limits::MAX_CACHED_SCHEMA_BYTES;
use crate::{ParsedSchema, SchemaFormat};

impl Site {
    fn inherit(&mut self, subject: &str, id: i32, mut value: Value) {
        value["id"] = id.into();
        let key = json!({"keytype": "SCHEMA", "subject": subject, "version": 1, "magic": 1});
        self.foreign(&key.to_string(), &value.to_string());
    }

    fn found(&self, subject: &str, draft: &SchemaDraft) -> Option<i32> {
        let found =
            self.registry.look_up(&Subject::new(subject), draft, false, SoftDeleted::Hidden);
        found.ok().map(|version| version.id)
    }
}

fn with_fields(fields: Value) -> Value {
    json!({"schema": json!({"type": "record", "name": "R", "fields": fields}).to_string()})
}

#[test]
fn a_stored_flaw_goes_on_and_a_new_one_is_refused() {
    let field = |name: &str| json!({"name": name, "type": "string", "default": null});
    let mut site = Site::new();
    site.inherit("a", 1, with_fields(json!([field("x")])));
    assert_eq!(site.add("a", &draft(with_fields(json!([field("x")])))), Ok((1, 1)));
    let good = json!({"name": "n", "type": "int", "default": 0});
    assert_eq!(site.add("a", &draft(with_fields(json!([field("x"), good])))), Ok((2, 2)));
    let worse = draft(with_fields(json!([field("x"), field("y")])));
    assert_eq!(site.add("a", &worse), Err(RegistryCode::InvalidSchema));
    site.configure("a", json!({"validateNewSchemas": false}));
    assert_eq!(site.add("a", &worse), Ok((3, 3)));
}

#[test]
fn a_text_that_does_not_parse_keeps_its_id() {
    let (mut site, value) =
        (Site::new(), json!({"schemaType": "JSON", "schema": r#"{"type":"any"}"#}));
    site.inherit("a", 7, value.clone());
    assert_eq!(
        (site.found("a", &draft(value.clone())), site.add("a", &draft(value))),
        (Some(7), Ok((7, 1)))
    );
}

#[test]
fn a_schema_with_rules_has_confluents_guid_and_that_of_release_0_3() {
    let rule = json!({"name": "r", "kind": "CONDITION", "mode": "WRITE", "type": "CEL", "disabled": false});
    let mut site = Site::new();
    site.inherit("a", 1, json!({"schema": "\"int\"", "ruleSet": {"domainRules": [rule]}}));
    site.inherit("b", 2, json!({"schema": "\"long\"", "md5": "BwcHBwcHBwcHBwcHBwcHBw=="}));
    site.drop_version("b", 1, false).unwrap();
    let digest = |tail: &str| Md5::digest(format!("\"int\"\x01rCONDITIONWRITECEL{tail}")).into();
    let site = site.restarted();
    let ids = [digest(""), digest("\0"), [7; 16]]
        .map(|guid| site.registry.with_guid(SchemaGuid(guid)).next().map(|one| one.id));
    assert_eq!(ids, [Some(1), Some(1), Some(2)]);
}

#[test]
fn a_generated_class_finds_its_version() {
    let money = json!({"type": "fixed", "name": "Money", "size": 8});
    let mut site = Site::new();
    site.add("money", &draft(json!({"schema": money.to_string()}))).unwrap();
    let mut order = with_fields(json!([{"name": "total", "type": "Money"}]));
    order["references"] = json!([{"name": "Money", "subject": "money", "version": 1}]);
    site.add("a", &draft(order)).unwrap();
    let written_out = draft(with_fields(json!([{"name": "total", "type": money}])));
    assert_eq!((site.found("a", &written_out), site.add("a", &written_out)), (Some(2), Ok((2, 1))));
}

#[test]
fn a_descriptor_finds_the_text_that_release_0_3_made_of_it() {
    for (nested, registered) in [("", (1, 1)), ("message N {}", (2, 2))] {
        let text =
            format!("syntax = \"proto3\"; message M {{ map<string, bool> m = 1; {nested} }}");
        let parsed = ParsedSchema::parse(SchemaFormat::Protobuf, &text, &[]).unwrap();
        let mut site = Site::new();
        site.inherit("a", 1, json!({"schemaType": "PROTOBUF", "schema": parsed.canonical()}));
        let descriptor = draft(json!({"schemaType": "PROTOBUF", "schema": parsed.serialized()}));
        assert_eq!(
            (site.found("a", &descriptor), site.add("a", &descriptor)),
            (Some(1), Ok(registered))
        );
    }
}

#[test]
fn an_id_is_that_of_the_context_in_which_the_topic_has_it() {
    let mut site = Site::new();
    let subjects =
        ["other-value", ":.a:pay-value", ":.b:log-shop.Line", ":.c:twice-value", ":.d:twice-value"];
    for (fields, subject) in subjects.into_iter().enumerate() {
        assert_eq!(site.add(subject, &record(fields as _)), Ok((1, 1)));
    }
    for (hint, expected) in [
        ("pay-value", Some(":.a:pay-value")),
        ("pay-key", Some(":.a:pay-value")),
        ("log-value", Some(":.b:log-shop.Line")),
        ("unknown-value", Some("other-value")),
        ("twice-value", None),
        (":.d:twice-value", Some(":.d:twice-value")),
    ] {
        let found = site.registry.with_id(1, &Subject::new(hint)).next();
        assert_eq!(found.as_ref().map(|one| one.subject.as_str()), expected, "{hint}");
    }
}

#[test]
fn the_cache_keeps_to_its_memory() {
    let mut site = Site::new();
    let text = json!({"description": "a".repeat(1 << 20)}).to_string();
    for id in 1..=8 {
        site.inherit(&format!("s{id}"), id, json!({"schemaType": "JSON", "schema": text}));
        let version = site.registry.with_id(id, &Subject::default()).next().unwrap();
        site.registry.parsed(&version).unwrap();
        assert!(site.registry.already_parsed(&version).is_some());
    }
    let cache = site.registry.cache();
    assert!(cache.memory_bytes <= MAX_CACHED_SCHEMA_BYTES && cache.schemas.len() == 5);
}
