//! JSON Schema: text, references, compatibility and payloads.

use ottla_schema::{ParsedSchema, SchemaFormat};
use serde_json::{Value, json};

fn schema(document: &Value) -> ParsedSchema {
    ParsedSchema::parse(SchemaFormat::Json, &document.to_string(), &[])
        .unwrap_or_else(|error| panic!("{error}: {document}"))
}

#[test]
fn the_text_keeps_its_order_and_its_digits() {
    let schema =
        ParsedSchema::parse(SchemaFormat::Json, r#"{ "type": "number", "maximum": 1.10e30 }"#, &[])
            .unwrap();
    assert_eq!(schema.canonical(), r#"{"type":"number","maximum":1.10e30}"#);
    assert_eq!(schema.normalized(), r#"{"maximum":1.10e30,"type":"number"}"#);
    assert_eq!(schema.indented(), "{\n  \"type\": \"number\",\n  \"maximum\": 1.10e30\n}\n");
    assert_eq!(
        schema.to_json(&[], b" 123456789012345678901234.50\n").unwrap(),
        "123456789012345678901234.50"
    );
}

#[test]
fn a_ref_finds_a_reference_by_its_name() {
    let other = r#"{"definitions":{"n":{"type":"integer"}}}"#;
    for (id, name) in [
        ("", "n.json"),
        ("https://a.example/x/root.json", "n.json"),
        ("", "https://b.example/n.json"),
        ("", "../n-value"),
    ] {
        let mut root = json!({"properties": {"a": {"$ref": "#/$defs/a"}}, "$defs": {"a": {"items": {"$ref": format!("{name}#/definitions/n")}}}});
        if !id.is_empty() {
            root["$id"] = id.into();
        }
        let schema =
            ParsedSchema::parse(SchemaFormat::Json, &root.to_string(), &[(name, other)]).unwrap();
        assert_eq!(schema.validate(&[], br#"{"a":[1]}"#), Ok(()));
        assert_eq!(
            schema.validate(&[], br#"{"a":[1,"x"]}"#).unwrap_err().to_string(),
            "field a[1]: the value is not of type \"integer\""
        );
    }
}

#[test]
fn an_error_shows_the_allowed_values_as_json() {
    let schema = schema(&json!({"enum": [[{"b": 2.0, "a": [1, 2]}]]}));
    assert_eq!(schema.validate(&[], br#"[{"a":[1,2],"b":2}]"#), Ok(()));
    let error = schema.validate(&[], br#"[{"a":[12],"b":2}]"#).unwrap_err().to_string();
    assert!(error.ends_with(r#"the value is not one of [{"a":[1,2],"b":2}]"#), "{error}");
}

#[test]
fn each_draft_keeps_its_meaning() {
    let four = "http://json-schema.org/draft-04/schema#";
    let latest = "https://json-schema.org/draft/2020-12/schema";
    for (document, valid, invalid) in [
        (json!({"$schema": four, "minimum": 1, "exclusiveMinimum": true}), "2", "1"),
        (
            json!({"items": [{"type": "string"}], "additionalItems": false}),
            r#"["a"]"#,
            r#"["a",1]"#,
        ),
        (
            json!({"dependencies": {"a": ["b"]}, "$schema": "https://unknown.example/meta"}),
            "{}",
            r#"{"a":1}"#,
        ),
        (json!({"$ref": "#/$defs/a", "minimum": 5, "$defs": {"a": {"maximum": 9}}}), "1", "10"),
        (
            json!({"$schema": latest, "$ref": "#/$defs/a", "minimum": 5, "$defs": {"a": {"maximum": 9}}}),
            "5",
            "1",
        ),
        (
            json!({"$schema": latest, "$ref": "#/$defs/a", "unevaluatedProperties": false, "$defs": {"a": {"properties": {"a": {}}}}}),
            r#"{"a":1}"#,
            r#"{"b":1}"#,
        ),
    ] {
        let schema = schema(&document);
        assert_eq!(
            (
                schema.validate(&[], valid.as_bytes()),
                schema.validate(&[], invalid.as_bytes()).is_ok()
            ),
            (Ok(()), false),
            "{document}"
        );
    }
}

/// Definitions 0 to `count`, of which each refers to the next.
fn chain(count: usize, link: impl Fn(Value) -> Value) -> Value {
    let links =
        (0..count).map(|at| (at.to_string(), link(json!({"$ref": format!("#/$defs/{}", at + 1)}))));
    json!({"$ref": "#/$defs/0", "$defs": links.chain([(count.to_string(), json!({}))]).collect::<Value>()})
}

#[test]
fn invalid_schemas_are_refused_with_the_reason() {
    for (document, reason) in [
        (json!({"type": "text"}), "invalid \"type\""),
        (json!({"properties": {"a": 5}}), "an object or a boolean"),
        (json!({"$ref": "#/nowhere"}), "nowhere"),
        (json!({"$ref": "other.json"}), "the $ref \"other.json\" is unknown"),
        (json!({"$ref": "file:///schema.json"}), "fetches nothing"),
        (json!({"allOf": [{"$ref": "#"}]}), "form a loop"),
        (chain(2000, |next| next), "deeper than 40"),
        (chain(18, |next| json!({"anyOf": [next, next]})), "expand to more than"),
        (json!({"properties": {"a".repeat(100_000): {"allOf": vec![true; 700]}}}), "the paths"),
        (json!({"$id": "a".repeat(100_000), "allOf": vec![json!({"$id": "b"}); 700]}), "the paths"),
    ] {
        let error = ParsedSchema::parse(SchemaFormat::Json, &document.to_string(), &[])
            .unwrap_err()
            .to_string();
        assert!(error.contains(reason), "{reason}: {error}");
    }
}

#[test]
fn a_recursive_schema_gives_a_payload_no_hold_on_time_or_stack() {
    let nested = |levels| format!("{}1{}", "[".repeat(levels), "]".repeat(levels));
    let again = json!({"type": "array", "items": {"$ref": "#"}});
    assert!(
        schema(&json!({"anyOf": [again, again]})).validate(&[], nested(120).as_bytes()).is_err()
    );
    assert_eq!(
        schema(&json!({"items": {"$ref": "#"}})).validate(&[], nested(120).as_bytes()),
        Ok(())
    );
    assert!(
        schema(&json!({}))
            .validate(&[], nested(100_000).as_bytes())
            .unwrap_err()
            .to_string()
            .contains("recursion limit")
    );
    let mut tall = chain(35, |next| next);
    tall["$defs"]["35"] = again;
    assert!(schema(&tall).validate(&[], nested(120).as_bytes()).is_err());
    let long = |last: Value| {
        let mut document = chain(3000, |next| json!({"properties": {"a": next}}));
        document["$defs"]["3000"] = last;
        schema(&document)
    };
    let any = long(json!({}));
    let text = long(json!({"type": "string"}));
    assert_eq!(
        (any.cannot_read(&any), text.cannot_read(&any)[0].rule()),
        (Vec::new(), "TOO_COMPLEX")
    );
}

#[test]
fn a_wide_schema_or_payload_has_no_hold_on_time_or_memory() {
    let refusal = |document: Value, payload: String| {
        schema(&document).validate(&[], payload.as_bytes()).unwrap_err().to_string()
    };
    let list = |item: &str, count| format!("[{}]", vec![item; count].join(","));
    let tree = (0..3).fold(json!({"minimum": 0}), |inner, _| json!({"allOf": vec![inner; 8]}));
    assert!(refusal(json!({"items": tree}), list("1", 100)).contains("too many steps"));
    let rows = json!({"allOf": vec![json!({"items": {"items": {"minimum": 0}}}); 1500]});
    assert!(refusal(rows, list(&list("1", 1000), 1)).contains("too many steps"));
    for payload in [list("{}", 250_001), list("1", 2_000_001)] {
        assert!(refusal(json!({}), payload).contains("the JSON has over"));
    }
    let text = format!("\"{}\"", "{".repeat(250_001));
    assert_eq!(schema(&json!({})).validate(&[], text.as_bytes()), Ok(()));
    // Nested as deep as JSON may be, with work that counts against the step limit on each level.
    let deep =
        (0..25).fold(json!({}), |inner, _| json!({"items": {"allOf": [{"anyOf": [inner]}]}}));
    assert_eq!(schema(&deep).validate(&[], b"[[1]]"), Ok(()));
}

#[test]
fn every_rule_holds_alone_and_inside_a_union_an_array_and_a_map() {
    let open = |properties: Value| json!({"type": "object", "properties": properties});
    let closed = |properties: Value| json!({"type": "object", "properties": properties, "additionalProperties": false});
    let a = json!({"a": {"type": "string"}});
    let none = json!({});
    for (reader, writer, rule) in [
        (open(a.clone()), open(none.clone()), "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL"),
        (open(none.clone()), open(a.clone()), ""),
        (closed(a.clone()), closed(none.clone()), ""),
        (closed(none.clone()), closed(a.clone()), "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL"),
        (closed(a.clone()), open(a.clone()), "ADDITIONAL_PROPERTIES_REMOVED"),
        (
            open(a.clone()),
            json!({"type": "object", "patternProperties": {"^a": {"type": "string"}}}),
            "",
        ),
        (json!({"type": "object", "required": ["a"]}), open(none), "REQUIRED_ATTRIBUTE_ADDED"),
        (json!({"properties": {"a": {"default": 1}}, "required": ["a"]}), open(a), ""),
        (json!({"type": "number"}), json!({"type": "integer"}), ""),
        (json!({"type": "integer"}), json!({"type": "number"}), "TYPE_NARROWED"),
        (json!({"enum": [1, 2]}), json!({"enum": [1, 3]}), "ENUM_ARRAY_NARROWED"),
        (json!({"type": "string", "pattern": "a"}), json!({"type": "string"}), "LIMIT_NARROWED"),
        (json!({"multipleOf": 0.1}), json!({"multipleOf": 0.3}), ""),
        (
            json!({"oneOf": [{"type": "string"}, {"type": "integer"}]}),
            json!({"type": ["string", "integer"]}),
            "",
        ),
    ] {
        let frames: [fn(&Value) -> Value; 4] = [
            Value::clone,
            |inner| json!({"anyOf": [{"type": "null"}, {"allOf": [inner, {"not": {"type": "null"}}]}]}),
            |inner| json!({"type": "array", "items": inner}),
            |inner| json!({"additionalProperties": {"$ref": "#/$defs/a"}, "$defs": {"a": inner}}),
        ];
        for frame in frames {
            let found = schema(&frame(&reader)).cannot_read(&schema(&frame(&writer)));
            assert_eq!(
                found.first().map_or("", |one| one.rule()),
                rule,
                "{} / {}",
                frame(&reader),
                frame(&writer)
            );
        }
    }
}

/// A seeded choice among `count`.
fn pick(seed: &mut u64, count: usize) -> usize {
    *seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
    (*seed >> 33) as usize % count
}

fn generated(seed: &mut u64, depth: usize) -> Value {
    let mut members = serde_json::Map::new();
    for _ in 0..=pick(seed, 2) {
        let kind = pick(seed, if depth == 0 { 7 } else { 15 });
        let small = pick(seed, 3);
        let mut below = || generated(seed, depth.saturating_sub(1));
        let (keyword, value) = match kind {
            0 => ("type", json!(["integer", "number", "string"][small])),
            1 => (
                "type",
                json!([["object", "null"], ["array", "string"], ["object", "integer"]][small]),
            ),
            2 => ("enum", json!([small, "a"])),
            3 => (["minimum", "exclusiveMinimum", "maximum"][small], json!(1)),
            4 => (["maxLength", "minItems", "maxProperties"][small], json!(1)),
            5 => ("required", json!([["a"], ["b"], ["a"]][small])),
            6 => (["additionalProperties", "items", "additionalProperties"][small], json!(false)),
            7 | 8 => ("properties", json!({ ["a", "b", "a"][small]: below() })),
            9 => (["additionalProperties", "items", "contains"][small], below()),
            10 | 11 => ("anyOf", json!([below(), below()])),
            12 => ("allOf", json!([below(), below()])),
            13 => ("not", below()),
            _ => (["items", "additionalProperties", "items"][small], json!({"$ref": "#"})),
        };
        members.insert(keyword.to_owned(), value);
    }
    members.into()
}

#[test]
fn a_compatible_reader_accepts_every_value_of_the_writer() {
    let scalars = ["null", "0", "1", "2", "1.5", "\"a\"", "\"abc\"", "[]", "{}"];
    let frames = ["@", "[@]", r#"{"a":@}"#, r#"{"b":@}"#, r#"{"a":1,"c":@}"#, r#"{"a":{"a":@}}"#];
    let values: Vec<_> =
        frames.iter().flat_map(|frame| scalars.map(|scalar| frame.replace('@', scalar))).collect();
    let mut seed = 1;
    let schemas: Vec<_> = (0..100).map(|_| schema(&generated(&mut seed, 2))).collect();
    let accepted: Vec<Vec<_>> = schemas
        .iter()
        .map(|one| values.iter().map(|value| one.validate(&[], value.as_bytes()).is_ok()).collect())
        .collect();
    let mut compatible = 0;
    for (reader, reads) in schemas.iter().zip(&accepted) {
        assert_eq!(reader.cannot_read(reader), []);
        for (writer, writes) in schemas
            .iter()
            .zip(&accepted)
            .filter(|(writer, _)| reader.cannot_read(writer).is_empty())
        {
            let lost =
                (0..values.len()).find(|at| writes[*at] && !reads[*at]).map(|at| &values[at]);
            assert_eq!(lost, None, "{reader:?} / {writer:?}");
            compatible += 1;
        }
    }
    assert!(compatible > 300, "{compatible}");
}

#[test]
fn a_pattern_with_look_ahead_is_not_taken_for_one_that_does_not_match() {
    let writer =
        schema(&json!({"properties": {"a": {"type": "string"}}, "additionalProperties": false}));
    let reader = schema(&json!({"patternProperties": {"^(?!x)": {"type": "integer"}}}));
    assert!(reader.validate(&[], br#"{"a":"s"}"#).is_err());
    assert_eq!(reader.cannot_read(&writer)[0].rule(), "TYPE_NARROWED");
    assert!(reader.cannot_read(&reader).is_empty());
}
