//! Protobuf: text, the serialized form, compatibility and payloads.

use ottla_schema::{JsonStyle, ParsedSchema, SchemaFormat, framing};

fn proto(text: &str) -> ParsedSchema {
    ParsedSchema::parse(SchemaFormat::Protobuf, text, &[])
        .unwrap_or_else(|error| panic!("{error}: {text}"))
}

fn proto3(body: &str) -> ParsedSchema {
    proto(&format!("syntax = \"proto3\"; {body}"))
}

const ORDER: &str = r#"syntax = "proto3";
package shop;

import "google/protobuf/timestamp.proto";
import "confluent/meta.proto";

option java_package = "a\"b";

message Order {
  reserved 9 to 11;
  reserved "old";

  int64 order_id = 1 [(confluent.field_meta) = { doc : "x" }];
  optional bytes note = 2 [json_name = "memo"];
  map<string, .shop.Order.Line> lines = 3;
  .google.protobuf.Timestamp at = 4;

  oneof payment {
    string card = 5;
    uint64 cash = 6;
  }

  message Line {
    repeated sint32 sizes = 1;
  }
  enum State {
    NEW = 0;
  }
}
"#;

#[test]
fn comments_and_white_space_leave_the_canonical_text_alone() {
    assert_eq!(proto(&format!("// note\n{}", ORDER.replace('\n', " /* x */ "))).canonical(), ORDER);
}

#[test]
fn the_serialized_form_parses_to_the_same_schema() {
    let trailing_map = "syntax = \"proto2\"; message M { optional group G = 1 { required bytes b = 2 [default = \"\\377\"]; } \
        map<int32, M> m = 3; optional double d = 4 [default = 1e300]; extensions 10 to max; } extend M { optional string s = 10; } \
        service S { rpc Call (stream M) returns (M) { option deprecated = true; } }";
    for text in [ORDER, trailing_map] {
        let schema = proto(text);
        let again = proto(&schema.serialized().unwrap());
        assert_eq!(again.serialized(), schema.serialized());
        assert_eq!(proto(again.canonical()).canonical(), again.canonical());
        assert!(again.cannot_read(&schema).is_empty());
    }
    assert_eq!(
        proto(&proto(trailing_map).serialized().unwrap()).normalized(),
        proto(trailing_map).normalized()
    );
    // A serializer that sends the serialized descriptor counts the map's entry message in its message paths.
    let registered = proto(&proto(ORDER).serialized().unwrap());
    assert_eq!(registered.path_of_message("Order.Line"), Some(vec![0, 1]));
    assert_eq!(registered.normalized(), proto(ORDER).normalized());
    assert_eq!(registered.to_json(&[0, 1], &[8, 1]).unwrap(), r#"{"sizes":[-1]}"#);
    let shadowed = proto3(
        "package io.confluent; import \"confluent/meta.proto\"; option (.confluent.file_meta).doc = \"x\";",
    );
    assert_eq!(proto(&shadowed.serialized().unwrap()).serialized(), shadowed.serialized());
}

#[test]
fn normalizing_sorts_fields_and_qualifies_names() {
    let spelled = "package p; message M { M b = 2; repeated AEntry a = 1; \
        message AEntry { option map_entry = true; string key = 1; int32 value = 2; } }";
    let normal = "syntax = \"proto3\";\npackage p;\n\nmessage M {\n  map<string, int32> a = 1;\n  .p.M b = 2;\n}\n";
    assert_eq!(proto3(spelled).normalized(), normal);
}

#[test]
fn imports_come_from_references_or_are_built_in() {
    let text = "syntax = \"proto3\"; import \"a/b.proto\"; message M { B b = 1; }";
    let serialized =
        proto3("import \"google/type/money.proto\"; message B { google.type.Money m = 1; }")
            .serialized()
            .unwrap();
    let schema =
        ParsedSchema::parse(SchemaFormat::Protobuf, text, &[("a/b.proto", &serialized)]).unwrap();
    assert_eq!(
        schema.from_json(&[], r#"{"b":{"m":{"units":"7"}}}"#).unwrap(),
        [10, 4, 10, 2, 16, 7]
    );
    let common = "calendar_period color date datetime dayofweek decimal expr fraction interval latlng localized_text money month \
        phone_number postal_address quaternion timeofday";
    let imports: String =
        common.split(' ').map(|name| format!("import \"google/type/{name}.proto\";")).collect();
    let all = proto3(&format!(
        "{imports} import \"confluent/type/decimal.proto\"; message M {{ confluent.type.Decimal d = 1; }}"
    ));
    assert_eq!(all.canonical().matches("import").count(), 18);
    assert!(
        proto3("message M { int32 a = 1 [(not.imported) = { a: 1 }]; }")
            .canonical()
            .contains("(not.imported)")
    );
}

#[test]
fn invalid_schemas_are_refused_with_the_reason() {
    let fields: String =
        (1..10_002).map(|number| format!("optional bool f{number} = {number};")).collect();
    for (text, reason) in [
        ("syntax = \"proto3\";\nmessage M { int32 a = }".to_owned(), "line 2"),
        (
            "syntax = \"proto3\";\n\nmessage M { Nope a = 1; }".to_owned(),
            "line 3:13: name 'Nope' is not defined",
        ),
        (
            "import \"other.proto\"; message M { optional N n = 1; }".to_owned(),
            "add a reference with that name",
        ),
        ("edition = \"2099\"; message M {}".to_owned(), "is not 2023 or 2024"),
        ("message M { option map_entry = true; }".to_owned(), "must have the fields 1 and 2"),
        ("message M {".repeat(10_000), "recursion limit"),
        ("message M { ".to_owned() + &"oneof o { group G = 1 {".repeat(10_000), "recursion limit"),
        (
            format!("option (a) = {{{}{}}};", "a<".repeat(10_000), ">".repeat(10_000)),
            "deeper than 32",
        ),
        (format!("message M {{ {fields} }}"), "over 10000 members"),
        (format!("package a{};", ".a".repeat(1000)), "longer than 1024 bytes"),
        ("abcd".to_owned(), "neither .proto text nor"),
        (String::new(), "empty"),
    ] {
        let error =
            ParsedSchema::parse(SchemaFormat::Protobuf, &text, &[]).unwrap_err().to_string();
        assert!(error.contains(reason), "{reason}: {error}");
    }
}

#[test]
fn every_rule_holds_at_the_top_and_in_an_import() {
    for (reader, writer, rule) in [
        (
            "optional int64 b = 1; optional bool c = 2;",
            "optional int32 a = 1; optional bool d = 3;",
            "",
        ),
        ("repeated bytes a = 1;", "optional string a = 1;", ""),
        ("optional sint32 a = 1;", "optional int32 a = 1;", "FIELD_SCALAR_KIND_CHANGED"),
        ("optional int32 a = 1;", "repeated int32 a = 1;", "FIELD_NUMERIC_LABEL_CHANGED"),
        ("map<string, float> a = 1;", "map<string, int32> a = 1;", "FIELD_SCALAR_KIND_CHANGED"),
        ("optional M a = 1;", "optional bytes a = 1;", "FIELD_KIND_CHANGED"),
        ("optional N a = 1; message N {}", "optional M a = 1;", "FIELD_NAMED_TYPE_CHANGED"),
        ("required bool a = 1;", "", "REQUIRED_FIELD_ADDED"),
        ("", "required bool a = 1;", "REQUIRED_FIELD_REMOVED"),
        ("oneof o { bool a = 1; bool b = 2; }", "optional bool a = 1;", ""),
        (
            "oneof o { bool a = 1; bool b = 2; }",
            "optional bool a = 1; optional bool b = 2;",
            "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
        ),
        ("oneof o { bool a = 1; }", "oneof o { bool a = 1; bool b = 2; }", "ONEOF_FIELD_REMOVED"),
    ] {
        let alone = |body| proto(&format!("message M {{ {body} }}"));
        let imported = |body| {
            let text = "import \"m.proto\"; message Top { repeated M m = 1; }";
            ParsedSchema::parse(
                SchemaFormat::Protobuf,
                text,
                &[("m.proto", alone(body).canonical())],
            )
            .unwrap()
        };
        for found in [
            alone(reader).cannot_read(&alone(writer)),
            imported(reader).cannot_read(&imported(writer)),
        ] {
            assert_eq!(
                found.iter().map(|one| one.rule()).collect::<String>(),
                rule,
                "{reader} / {writer}"
            );
        }
    }
    let found = proto3("package b; message M {}")
        .cannot_read(&proto3("package a; message M { message N {} }"));
    assert_eq!(
        found.iter().map(|one| (one.field(), one.rule())).collect::<Vec<_>>(),
        [("", "PACKAGE_CHANGED"), ("M.N", "MESSAGE_REMOVED")]
    );
}

#[test]
fn payloads_go_to_json_and_back() {
    let schema = proto(ORDER);
    let json = concat!(
        r#"{"order_id":"-9223372036854775807","note":"AP8=","lines":{"a":{"sizes":[-1]},"b":{"sizes":[]},"c":{"sizes":[]}},"#,
        r#""at":"2026-01-02T03:04:05Z","cash":"18446744073709551615"}"#
    );
    let payload = schema.from_json(&[0], json).unwrap();
    assert_eq!(schema.to_json_in(JsonStyle::Plain, &[0], &payload).unwrap(), json);
    assert_eq!(
        schema.to_json(&[0], &payload).unwrap(),
        json.replace("order_id", "orderId").replace("note", "memo")
    );
    assert_eq!(schema.from_json(&[0], r#"{"cash":"x"}"#).unwrap_err().field(), "cash");
    let path = schema.path_of_message("shop.Order.Line").unwrap();
    let framed = framing::frame(7, SchemaFormat::Protobuf, &path, &[8, 1]);
    assert_eq!(framed, [0, 0, 0, 0, 7, 4, 0, 0, 8, 1]);
    let (path, payload) =
        framing::message_path(SchemaFormat::Protobuf, framing::schema_id(&framed).unwrap().1)
            .unwrap();
    assert_eq!(schema.to_json(&path, payload).unwrap(), r#"{"sizes":[-1]}"#);
    assert!(
        schema.validate(&[5], &[]).unwrap_err().to_string().contains("no message at the path [5]")
    );
    assert!(
        framing::message_path(SchemaFormat::Protobuf, &[0xfe, 0xff, 0xff, 0xff, 0x07]).is_err()
    );
}

fn sized(key: u8, bytes: &[u8]) -> Vec<u8> {
    [&[key, bytes.len() as u8 | 0x80, (bytes.len() >> 7) as u8], bytes].concat()
}

#[test]
fn bad_payloads_are_refused_with_their_field() {
    let schema = proto(
        "import \"google/protobuf/any.proto\"; message M { optional M m = 1; optional string s = 2; optional N n = 3; \
         optional google.protobuf.Any any = 4; } message N { required bool b = 1; }",
    );
    let nested = |levels| (0..levels).fold(Vec::new(), |inner, _| sized(10, &inner));
    let packed = (0..200)
        .fold(Vec::new(), |inner, _| sized(34, &[sized(10, b"x/M"), sized(18, &inner)].concat()));
    assert!(schema.to_json(&[], &nested(99)).is_ok());
    assert_eq!(schema.validate(&[], &[0xa0, 6, 1]), Ok(()), "an unknown field");
    for (payload, reason) in [
        (vec![10, 3, 18, 1, 0xff], "field m.s: the string is not UTF-8"),
        (vec![16, 1], "field s: the value has wire type 0"),
        (vec![26, 0], "field n.b: the required field is missing"),
        (vec![18, 0xff, 0xff, 0xff, 0xff, 0x7f], "only 0 are left"),
        (vec![0x7b; 100_000], "deeper than 100"),
        (nested(1000), "deeper than 100"),
        (packed, "deeper than 100"),
    ] {
        assert!(
            schema.validate(&[], &payload).unwrap_err().to_string().contains(reason),
            "{reason}"
        );
        assert!(
            schema.to_json(&[], &payload).unwrap_err().to_string().contains(reason),
            "{reason}"
        );
    }
}

#[test]
fn a_path_behind_a_map_gives_the_writers_message_or_a_refusal() {
    let text = proto3(
        "message E { map<string, string> tags = 1; message Paid { int64 cents = 1; } \
         message Refunded { int64 refund = 1; } message Noted { string note = 1; } }",
    );
    let descriptor = proto(&text.serialized().unwrap());
    assert_eq!(descriptor.to_json(&[0, 1], &[8, 5]).unwrap(), r#"{"cents":"5"}"#);
    assert!(descriptor.cannot_read(&text).is_empty() && text.cannot_read(&descriptor).is_empty());
    let refusal = text.to_json(&[0, 1], &[8, 5]).unwrap_err().to_string();
    assert!(refusal.contains("can mean E.Refunded or E.Paid"), "{refusal}");
    assert_eq!(text.validate(&[0, 1], &[8, 5]), Ok(()));
    assert_eq!(text.to_json(&[0, 2], &[8, 5]).unwrap(), r#"{"refund":"5"}"#);
    assert_eq!(text.to_json(&[0, 3], &[10, 1, b'a']).unwrap(), r#"{"note":"a"}"#);
}

#[test]
fn a_value_without_a_json_form_shows_its_fields() {
    let schema = proto3(
        "import \"google/protobuf/any.proto\"; import \"google/protobuf/timestamp.proto\"; message M { \
         google.protobuf.Any a = 1; google.protobuf.Timestamp t = 2; optional int32 n = 3; }",
    );
    let any = |url: &str, value: &[u8]| {
        sized(10, &[sized(10, url.as_bytes()), sized(18, value)].concat())
    };
    for (payload, json) in [
        (any("x/M", &[24, 1]), r#"{"a":{"@type":"x/M","n":1}}"#),
        (any("x/shop.Other", &[8, 1]), r#"{"a":{"@type":"x/shop.Other","@bytes":"CAE="}}"#),
        (any("x/M", &[24]), r#"{"a":{"@type":"x/M","@bytes":"GA=="}}"#),
        (
            any("x/google.protobuf.Duration", &[8, 1]),
            r#"{"a":{"@type":"x/google.protobuf.Duration","value":"1s"}}"#,
        ),
        (
            vec![18, 7, 8, 128, 128, 128, 128, 128, 32, 24, 7],
            r#"{"t":{"seconds":"1099511627776","nanos":0},"n":7}"#,
        ),
    ] {
        assert_eq!(schema.to_json(&[], &payload).unwrap(), json);
    }
}

#[test]
fn later_occurrences_replace_or_merge() {
    let schema = proto3(
        "message M { oneof o { M m = 1; int32 i = 2; } repeated int32 l = 3; map<bool, int32> k = 4; }",
    );
    for (payload, json) in [
        (&[10, 2, 24, 1, 10, 3, 26, 1, 2][..], r#"{"m":{"l":[1,2],"k":{}},"l":[],"k":{}}"#),
        (&[10, 2, 24, 1, 16, 5, 10, 0], r#"{"m":{"l":[],"k":{}},"l":[],"k":{}}"#),
        (&[10, 0, 16, 5, 34, 2, 16, 1, 34, 0], r#"{"i":5,"l":[],"k":{"false":0}}"#),
    ] {
        assert_eq!(schema.to_json(&[], payload).unwrap(), json);
    }
}

#[test]
fn names_may_differ_in_an_underscore_alone() {
    let schema = proto3(
        "message M { string id = 1; string _id = 2; repeated int32 l = 3; optional bool b = 4; }",
    );
    let payload = schema.from_json(&[], r#"{"_id":"a","l":[1,2]}"#).unwrap();
    assert_eq!(payload, [18, 1, b'a', 26, 2, 1, 2]);
    for schema in [&schema, &proto(&schema.serialized().unwrap())] {
        assert!(schema.canonical().starts_with("syntax = \"proto3\""));
        assert_eq!(schema.to_json(&[], &payload).unwrap(), r#"{"id":"","Id":"a","l":[1,2]}"#);
    }
    let two = proto("message M { optional bool a_b = 1; optional bool aB = 2; }");
    assert_eq!(two.to_json(&[], &[8, 1, 16, 0]).unwrap(), r#"{"a_b":true,"aB":false}"#);
}

#[test]
fn an_edition_keeps_its_text_and_its_features() {
    let text = "edition = \"2023\";\n\nmessage M {\n  reserved old;\n\n  int32 a = 1 [default = 7];\n  \
        int32 b = 2 [features.field_presence = IMPLICIT];\n  M m = 3 [features.message_encoding = DELIMITED];\n  \
        repeated int32 l = 4;\n}\nmessage N {\n  bool r = 1 [features.field_presence = LEGACY_REQUIRED];\n}\n";
    let schema = proto(&format!("// default = 1\n{text}"));
    assert_eq!(schema.canonical(), text);
    let payload = schema.from_json(&[], r#"{"m":{"a":0},"l":[1,2]}"#).unwrap();
    assert_eq!(payload, [27, 8, 0, 28, 34, 2, 1, 2]);
    assert_eq!(
        schema.to_json(&[], &payload).unwrap(),
        r#"{"b":0,"m":{"a":0,"b":0,"l":[]},"l":[1,2]}"#
    );
    assert_eq!(schema.validate(&[1], &[]).unwrap_err().field(), "r");
}

#[test]
fn edition_2024_keeps_its_keywords() {
    let text = "edition = \"2024\";\n\nimport \"google/protobuf/any.proto\";\n\
        import option \"rules.proto\";\n\nexport message M {\n  local message = 1 [(rule) = 1];\n  E e = 2;\n\n  \
        local message local {}\n  export enum E {\n    A = 0;\n  }\n}\nlocal enum F {\n  B = 0;\n}\n";
    let schema = proto(text);
    assert_eq!(schema.canonical(), text);
    assert_eq!(schema.to_json(&[], &[10, 0, 16, 0]).unwrap(), r#"{"message":{},"e":"A"}"#);
    assert!(proto(&schema.normalized()).cannot_read(&schema).is_empty());
    for older in ["export message M {}", "import option \"a.proto\";"] {
        let text = format!("edition = \"2023\"; {older}");
        assert!(ParsedSchema::parse(SchemaFormat::Protobuf, &text, &[]).is_err(), "{text}");
    }
}

#[test]
fn an_import_needs_no_reference_of_its_name() {
    let text = "syntax = \"proto3\"; import \"validate/validate.proto\"; import \"d.proto\"; \
        message M { D d = 1 [(validate.rules).message.required = true]; }";
    let references = [("other.proto", "syntax = \"proto3\"; message D { bool b = 1; }")];
    let schema = ParsedSchema::parse(SchemaFormat::Protobuf, text, &references).unwrap();
    assert_eq!(schema.to_json(&[], &[10, 2, 8, 1]).unwrap(), r#"{"d":{"b":true}}"#);
}
