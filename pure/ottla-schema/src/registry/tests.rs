//! Tests of the registry's state machine, with its topic as a list in memory.

use std::collections::BTreeMap;

use serde_json::json;

use super::*;
use crate::CompatibilityLevel;
use crate::framing::frame;

mod contracts;
mod inherited;

/// A registry and its topic.
struct Site {
    registry: Registry,
    log: Vec<RegistryRecord>,
}

impl Site {
    fn new() -> Site {
        Site { registry: Registry::new(CompatibilityLevel::Backward), log: Vec::new() }
    }

    fn append(&mut self, records: Vec<RegistryRecord>) {
        for record in records {
            self.registry.replay(&record.key, record.value.as_deref()).unwrap();
            self.log.push(record);
        }
    }

    fn foreign(&mut self, key: &str, value: &str) {
        self.append(vec![RegistryRecord { key: key.into(), value: Some(value.into()) }]);
    }

    fn change<T>(
        &mut self,
        decide: impl FnOnce(&Registry) -> Result<RegistryChange<T>, RegistryError>,
    ) -> Result<T, RegistryCode> {
        let change = decide(&self.registry).map_err(|error| error.code)?;
        self.append(change.records);
        Ok(change.reply)
    }

    /// Returns id and version.
    fn add(&mut self, subject: &str, draft: &SchemaDraft) -> Result<(i32, i32), RegistryCode> {
        let added = self.change(|registry| registry.register(&Subject::new(subject), draft, false));
        added.map(|added| (added.id, added.version))
    }

    fn delete(&mut self, subject: &str, is_permanent: bool) -> Result<Vec<i32>, RegistryCode> {
        self.change(|registry| registry.delete_subject(&Subject::new(subject), is_permanent))
    }

    fn drop_version(
        &mut self,
        subject: &str,
        version: i32,
        hard: bool,
    ) -> Result<i32, RegistryCode> {
        let choice = VersionChoice::Number(version);
        self.change(|registry| registry.delete_version(&Subject::new(subject), choice, hard))
    }

    fn configure(&mut self, subject: &str, body: serde_json::Value) {
        let update = serde_json::from_value(body).unwrap();
        self.change(|registry| registry.configure(&Subject::new(subject), &update)).unwrap();
    }

    fn set_mode(
        &mut self,
        subject: &str,
        mode: RegistryMode,
    ) -> Result<RegistryMode, RegistryCode> {
        self.change(|registry| registry.set_mode(&Subject::new(subject), mode, false))
    }

    /// A registry that starts after a full compaction.
    fn restarted(&self) -> Site {
        let last: BTreeMap<_, _> =
            self.log.iter().enumerate().map(|(at, one)| (&one.key, at)).collect();
        let kept = self
            .log
            .iter()
            .enumerate()
            .filter(|(at, one)| last[&one.key] == *at && one.value.is_some());
        let mut site = Site::new();
        site.append(kept.map(|(_, one)| one.clone()).collect());
        site
    }

    fn lines(&self) -> Vec<String> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let line = |one: &RegistryRecord| {
            format!("{} {}", text(&one.key), one.value.as_deref().map_or("null".into(), text))
        };
        self.log.iter().map(line).collect()
    }

    fn contents(&self) -> Vec<(String, i32, i32, bool, SchemaGuid)> {
        let subjects = self.registry.subjects(":*:", SoftDeleted::Included).into_iter();
        let versions =
            subjects.flat_map(|one| self.registry.versions(&one, SoftDeleted::Included).unwrap());
        versions
            .map(|v| (v.subject.to_string(), v.version, v.id, v.is_deleted, v.schema.guid))
            .collect()
    }
}

fn draft(body: serde_json::Value) -> SchemaDraft {
    serde_json::from_value(body).unwrap()
}

/// Returns an Avro record schema with one optional field. All schemas from this function are compatible with each other.
fn record(field: usize) -> SchemaDraft {
    let fields = json!([{"name": format!("f{field}"), "type": "int", "default": 0}]);
    let schema = json!({"type": "record", "name": "Order", "namespace": "shop", "fields": fields});
    draft(json!({"schema": schema.to_string()}))
}

fn primitive(name: &str) -> SchemaDraft {
    draft(json!({"schema": format!("\"{name}\"")}))
}

#[test]
fn records_have_confluents_bytes() {
    let mut site = Site::new();
    site.add("a", &primitive("int")).unwrap();
    site.add(":.x:b", &primitive("int")).unwrap();
    site.configure("", json!({"compatibility": "full"}));
    site.set_mode("c", RegistryMode::ReadOnly).unwrap();
    site.drop_version(":.x:b", 1, false).unwrap();
    site.delete("a", false).unwrap();
    site.delete("a", true).unwrap();
    let expected = [
        r#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":1} {"subject":"a","version":1,"id":1,"schema":"\"int\"","deleted":false}"#,
        r#"{"keytype":"CONTEXT","tenant":"default","context":".x","magic":0} {"tenant":"default","context":".x"}"#,
        r#"{"keytype":"SCHEMA","subject":":.x:b","version":1,"magic":1} {"subject":":.x:b","version":1,"id":1,"schema":"\"int\"","deleted":false}"#,
        r#"{"keytype":"CONFIG","magic":0} {"compatibilityLevel":"FULL"}"#,
        r#"{"keytype":"MODE","subject":"c","magic":0} {"subject":"c","mode":"READONLY"}"#,
        r#"{"keytype":"SCHEMA","subject":":.x:b","version":1,"magic":1} {"subject":":.x:b","version":1,"id":1,"schema":"\"int\"","deleted":true}"#,
        r#"{"keytype":"DELETE_SUBJECT","subject":"a","magic":0} {"subject":"a","version":1}"#,
        r#"{"keytype":"NOOP", "magic":0} {"highestIds":{".":1}}"#,
        r#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":1} null"#,
        r#"{"keytype":"DELETE_SUBJECT","subject":"a","magic":0} null"#,
    ];
    assert_eq!(site.lines(), expected);
}

#[test]
fn a_schema_has_one_id_in_all_subjects_and_one_version_in_each() {
    let mut site = Site::new();
    assert_eq!(site.add("a", &record(1)), Ok((1, 1)));
    assert_eq!(site.add("a", &record(2)), Ok((2, 2)));
    assert_eq!(site.add("b", &record(2)), Ok((2, 1)));
    let spaced = SchemaDraft { schema: record(1).schema.replace(',', " ,\n"), ..record(1) };
    assert_eq!(site.add("a", &spaced), Ok((1, 1)));
    assert_eq!(site.log.len(), 3);
    assert_eq!(site.add("a", &primitive("int")), Err(RegistryCode::Incompatible));
    assert_eq!(site.add("a", &primitive("integer")), Err(RegistryCode::InvalidSchema));
    assert_eq!(site.add("a\n", &record(1)), Err(RegistryCode::InvalidSubject));
    let find = |subject, draft: &SchemaDraft| {
        let found =
            site.registry.look_up(&Subject::new(subject), draft, false, SoftDeleted::Hidden);
        found.map(|found| found.version).map_err(|error| error.code)
    };
    assert_eq!(find("a", &spaced), Ok(1));
    assert_eq!(find("b", &spaced), Err(RegistryCode::NoSchema));
    assert_eq!(find("c", &spaced), Err(RegistryCode::NoSubject));
    // The MD5 digest of "int" with its quotes.
    site.add("d", &primitive("int")).unwrap();
    let guid = SchemaGuid::parse("ef524ea1b91e73173d938ade36c1db32").unwrap();
    assert_eq!(site.registry.with_guid(guid).map(|one| one.id).collect::<Vec<_>>(), [3]);
}

#[test]
fn transitive_levels_look_at_all_live_versions() {
    let mut site = Site::new();
    site.configure("", json!({"compatibility": "NONE"}));
    site.add("a", &primitive("string")).unwrap();
    site.add("a", &primitive("int")).unwrap();
    site.configure("a", json!({"compatibility": "BACKWARD_TRANSITIVE"}));
    assert_eq!(site.add("a", &primitive("long")), Err(RegistryCode::Incompatible));
    site.drop_version("a", 1, false).unwrap();
    assert_eq!(site.add("a", &primitive("long")), Ok((3, 3)));
}

#[test]
fn a_normalized_lookup_finds_a_schema_that_was_stored_plain() {
    let mut site = Site::new();
    let text = |properties| draft(json!({"schema": format!(r#"{{"type":"int",{properties}}}"#)}));
    site.add("a", &text(r#""z":1,"b":2"#)).unwrap();
    let found = site.registry.look_up(
        &Subject::new("a"),
        &text(r#""b":2,"z":1"#),
        true,
        SoftDeleted::Hidden,
    );
    assert_eq!(found.unwrap().id, 1);
}

#[test]
fn references_keep_their_targets() {
    let mut site = Site::new();
    let references = json!([{"name": "shop.Order", "subject": "order", "version": -1}]);
    let user = draft(json!({"schema": r#"["null","shop.Order"]"#, "references": references}));
    assert_eq!(site.add("user", &user), Err(RegistryCode::InvalidSchema));
    site.add("order", &record(1)).unwrap();
    assert_eq!(site.add("user", &user), Ok((2, 1)));
    assert_eq!(site.delete("order", false), Err(RegistryCode::Referenced));
    site.delete("user", false).unwrap();
    site.delete("order", false).unwrap();
    assert_eq!(site.delete("order", true), Err(RegistryCode::Referenced));
    let by_id = site.registry.with_id(2, &Subject::default()).next().unwrap();
    assert!(site.registry.parsed(&by_id).is_ok(), "old records must still decode");
    site.delete("user", true).unwrap();
    assert_eq!(site.delete("order", true), Ok(vec![1]));
}

#[test]
fn deletes_come_in_order() {
    let mut site = Site::new();
    site.add("a", &record(1)).unwrap();
    site.add("a", &record(2)).unwrap();
    assert_eq!(site.drop_version("a", 2, true), Err(RegistryCode::VersionNotSoftDeleted));
    assert_eq!(site.drop_version("a", 2, false), Ok(2));
    assert_eq!(site.drop_version("a", 2, false), Err(RegistryCode::VersionSoftDeleted));
    assert_eq!(site.drop_version("a", 3, false), Err(RegistryCode::NoVersion));
    assert_eq!(site.add("a", &record(2)), Ok((2, 3)));
    assert_eq!(site.delete("a", true), Err(RegistryCode::SubjectNotSoftDeleted));
    assert_eq!(site.delete("a", false), Ok(vec![1, 3]));
    assert_eq!(site.delete("a", false), Err(RegistryCode::SubjectSoftDeleted));
    assert_eq!(site.delete("a", true), Ok(vec![1, 3]));
    assert_eq!(site.delete("a", true), Err(RegistryCode::NoSubject));
    assert_eq!(site.restarted().log.len(), 1, "only the highest id stays");
    assert_eq!(site.restarted().add("b", &record(3)), Ok((3, 1)));
}

#[test]
fn imports_bring_their_ids_and_modes_hold() {
    let mut site = Site::new();
    let with =
        |id, version, field| SchemaDraft { id: Some(id), version: Some(version), ..record(field) };
    assert_eq!(site.add("a", &with(70, 4, 1)), Err(RegistryCode::NotPermitted));
    site.set_mode("", RegistryMode::Import).unwrap();
    assert_eq!(site.add("a", &with(70, 4, 1)), Ok((70, 4)));
    assert_eq!(site.add("a", &with(70, 4, 1)), Ok((70, 4)));
    assert_eq!(site.add("b", &with(70, 1, 2)), Err(RegistryCode::NotPermitted));
    assert_eq!(site.add("a", &with(71, 4, 2)), Err(RegistryCode::NotPermitted));
    assert_eq!(site.add("b", &record(2)), Err(RegistryCode::NotPermitted));
    site.set_mode("", RegistryMode::ReadOnly).unwrap();
    assert_eq!(site.add("a", &record(1)), Ok((70, 4)), "serializers go on");
    assert_eq!(site.add("a", &record(2)), Err(RegistryCode::NotPermitted));
    assert_eq!(site.set_mode("", RegistryMode::Import), Err(RegistryCode::NotPermitted));
    site.set_mode("a", RegistryMode::ReadWrite).unwrap();
    assert_eq!(site.add("a", &record(2)), Ok((71, 5)));
}

#[test]
fn metadata_is_inherited_and_groups_versions() {
    let mut site = Site::new();
    site.configure("a", json!({"compatibilityGroup": "major"}));
    let with = |name, major| SchemaDraft {
        metadata: serde_json::from_value(json!({"properties": {"major": major}})).unwrap(),
        ..primitive(name)
    };
    assert_eq!(site.add("a", &with("string", "1")), Ok((1, 1)));
    assert_eq!(site.add("a", &with("int", "1")), Err(RegistryCode::Incompatible));
    assert_eq!(site.add("a", &with("int", "2")), Ok((2, 2)));
    assert_eq!(site.add("a", &primitive("int")), Ok((2, 2)));
    assert_eq!(site.add("a", &primitive("long")), Ok((3, 3)));
    let latest = site.registry.with_id(3, &Subject::default()).next().unwrap();
    assert_eq!(latest.schema.property("major"), Some("2"));
}

/// Goal: a `_schemas` topic from another registry keeps its ids, and a permanent delete removes its records although their keys are
/// spelled with other bytes.
#[test]
fn records_of_other_registries_are_read_and_deleted_as_they_are_spelled() {
    let mut site = Site::new();
    site.foreign(
        r#"{"subject":"a","version":1,"magic":0,"keytype":"SCHEMA"}"#,
        r#"{"subject":"a","version":1,"id":41,"schema":"{ \"type\": \"int\" }","references":null,"ts":1}"#,
    );
    site.foreign(
        r#"{"keytype":"CONFIG","subject":null,"magic":0}"#,
        r#"{"compatibilityLevel":"NONE"}"#,
    );
    site.foreign(r#"{"keytype":"ASSOC","magic":0}"#, "{}");
    assert!(site.registry.replay(b"junk", Some(b"junk")).is_err());
    assert_eq!(site.add("a", &draft(json!({"schema": r#"{"type":"int"}"#}))), Ok((41, 1)));
    assert_eq!(site.add("a", &primitive("string")), Ok((42, 2)));
    site.drop_version("a", 1, false).unwrap();
    site.drop_version("a", 1, true).unwrap();
    site.change(|registry| registry.unconfigure(&Subject::default())).unwrap();
    let mut site = site.restarted();
    assert_eq!(site.contents().iter().map(|one| one.2).collect::<Vec<_>>(), [42]);
    assert_eq!(site.add("a", &primitive("int")), Err(RegistryCode::Incompatible));
}

/// Goal: after any changes, compaction and a restart change nothing, and no id has ever had two schemas.
#[test]
fn compaction_changes_nothing_and_no_id_is_given_twice() {
    for seed in 0..20_u64 {
        let mut site = Site::new();
        let mut given = BTreeMap::new();
        let mut state = seed;
        let mut below = |limit: u64| {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            ((state >> 33) % limit) as usize
        };
        for _ in 0..150 {
            let subject = ["a", "b", ":.x:a"][below(3)];
            match below(8) {
                0..3 => {
                    let field = below(6);
                    let (id, _) = site.add(subject, &record(field)).unwrap();
                    let context = Subject::new(subject).context().to_owned();
                    assert_eq!(*given.entry((context, id)).or_insert(field), field, "seed {seed}");
                }
                3..5 => drop(site.delete(subject, below(2) == 0)),
                5..7 => drop(site.drop_version(subject, below(3) as i32 + 1, below(2) == 0)),
                _ => {
                    let restarted = site.restarted();
                    assert_eq!(restarted.contents(), site.contents(), "seed {seed}");
                    site = restarted;
                }
            }
        }
    }
}

#[test]
fn topics_admit_only_schemas_of_their_subject() {
    let mut site = Site::new();
    for (subject, field) in [("orders-value", 1), ("shop.Order", 2), ("orders-shop.Order", 3)] {
        site.add(subject, &record(field)).unwrap();
    }
    let admit = |strategy, decodes, header: Option<&[u8]>, bytes: &[u8]| {
        let rule = SubjectRule { is_key: false, strategy, context: String::new(), decodes };
        SchemaCheck::new(&site.registry, "orders", &rule).admit(header, bytes)
    };
    let framed = |id, payload: &[u8]| frame(id, crate::SchemaFormat::Avro, &[], payload);
    use SubjectStrategy::{RecordName, TopicName, TopicRecordName};
    for (own, strategy) in (1..).zip([TopicName, RecordName, TopicRecordName]) {
        for id in 1..=4 {
            let admitted = admit(strategy, true, None, &framed(id, &[2]));
            assert_eq!(matches!(admitted, Err(Unfit::Unregistered(_))), id != own, "{admitted:?}");
            assert_eq!(admitted.is_ok(), id == own);
        }
    }
    assert_eq!(admit(TopicName, false, None, &framed(1, &[])), Ok(()));
    let cut = admit(TopicName, true, None, &framed(1, &[]));
    assert!(matches!(&cut, Err(Unfit::Malformed(text)) if text.contains("field f1")), "{cut:?}");
    assert!(matches!(admit(TopicName, false, None, b"text"), Err(Unfit::Malformed(_))));
    let guid = site.registry.with_id(1, &Subject::default()).next().unwrap().schema.guid;
    assert_eq!(admit(TopicName, true, Some(&[&[1], &guid.0[..]].concat()), &[2]), Ok(()));
}

/// Goal: no spelling of a name writes the records of another subject.
#[test]
fn a_subject_is_replayed_under_the_name_that_it_was_checked_with() {
    for name in [":...:a", ":..:a", ":.::.:a", ":...x:a", ":..x:a"] {
        let mut site = Site::new();
        site.add("a", &record(1)).unwrap();
        site.add(":.x:a", &record(1)).unwrap();
        let before = site.contents();
        let added = site.add(name, &primitive("int"));
        let after = site.restarted().contents();
        assert!(before.iter().all(|one| after.contains(one)), "{name}");
        assert_eq!(after.len(), before.len() + usize::from(added.is_ok()), "{name}");
    }
}

#[test]
fn ids_of_another_registry_stay_used() {
    let key = br#"{"keytype":"SCHEMA","subject":"b","version":1,"magic":1}"#;
    let mut site = Site::new();
    let unreadable = br#"{"id":7,"schema":"{}","metadata":{"properties":{"a":null}}}"#;
    assert!(site.registry.replay(key, Some(unreadable)).is_err());
    assert_eq!(site.add("a", &record(1)), Ok((8, 1)));
    // The other registry assigns a higher id, and then deletes that schema permanently.
    let values = [Some(br#"{"id":9,"schema":"{}"}"#.to_vec()), None];
    site.append(values.map(|value| RegistryRecord { key: key.to_vec(), value }).to_vec());
    site.delete("a", false).unwrap();
    site.delete("a", true).unwrap();
    assert_eq!(site.restarted().add("c", &record(2)), Ok((10, 1)));
}

#[test]
fn the_payloads_of_a_batch_share_their_steps() {
    for (kind, schema, payload) in [
        ("AVRO", r#"{"type":"array","items":"null"}"#, &[12, 0][..]),
        ("JSON", r#"{"items":{"anyOf":[{"minimum":0}]}}"#, b"[1,1,1]"),
    ] {
        let mut site = Site::new();
        site.add("t-value", &draft(json!({"schema": schema, "schemaType": kind}))).unwrap();
        let strategy = SubjectStrategy::TopicName;
        let rule = SubjectRule { is_key: false, strategy, context: String::new(), decodes: true };
        let mut check = SchemaCheck::new(&site.registry, "t", &rule);
        let framed = frame(1, crate::SchemaFormat::Avro, &[], payload);
        assert_eq!(check.admit(None, &framed), Ok(()), "{kind}");
        check.steps = 10;
        assert_eq!(check.admit(None, &framed), Ok(()), "{kind}");
        let second = check.admit(None, &framed);
        assert!(
            matches!(&second, Err(Unfit::Malformed(text)) if text.contains("smaller batches")),
            "{kind}: {second:?}"
        );
    }
}

#[test]
fn a_snapshot_keeps_its_schema_when_the_version_comes_back_with_another() {
    let key = br#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}"#;
    let replay = |registry: &mut Registry, id: i32, text: &str| {
        let value = serde_json::json!({"subject": "s", "version": 1, "id": id, "schema": text, "deleted": false});
        registry.replay(key, Some(value.to_string().as_bytes())).unwrap();
    };
    let text_in = |registry: &Registry| {
        let latest =
            registry.version(&Subject::new("s"), VersionChoice::Latest, SoftDeleted::Hidden);
        registry.parsed(&latest.unwrap()).unwrap().canonical().to_owned()
    };
    let mut registry = Registry::new(CompatibilityLevel::Backward);
    replay(&mut registry, 1, r#""int""#);
    let snapshot = registry.clone();
    replay(&mut registry, 2, r#""long""#);
    assert_eq!([text_in(&snapshot), text_in(&registry)], [r#""int""#, r#""long""#]);
}

#[test]
fn an_imported_protobuf_schema_keeps_the_layout_of_its_options_and_so_its_guid() {
    let stored = "syntax = \"proto3\";\n\nimport \"confluent/meta.proto\";\n\nmessage M {\n  \
        string name = 1 [(confluent.field_meta) = {\n    tags: [\n      \"PII\"\n    ]\n  }];\n}\n";
    let draft = |text: &str, id| SchemaDraft {
        schema: text.to_owned(),
        schema_type: Some("PROTOBUF".to_owned()),
        id,
        ..SchemaDraft::default()
    };
    let mut site = Site::new();
    site.set_mode("", RegistryMode::Import).unwrap();
    let mut guid_of = |subject: &str, text: &str, id| {
        let draft = draft(text, Some(id));
        site.change(|registry| registry.register(&Subject::new(subject), &draft, false))
            .unwrap()
            .schema
            .guid
    };
    assert_eq!(guid_of("a", stored, 7), SchemaGuid::of_text(stored));
    let commented = format!("// A remark.\n{stored}");
    assert_ne!(guid_of("b", &commented, 8), SchemaGuid::of_text(&commented));
    site.set_mode("a", RegistryMode::ReadWrite).unwrap();
    assert_eq!(site.add("a", &draft(&commented, None)), Ok((7, 1)));
}
