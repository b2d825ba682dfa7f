//! Avro: text, compatibility and payloads.

use ottla_schema::{CompatibilityLevel, JsonStyle, ParsedSchema, SchemaFormat};

fn avro(text: &str) -> ParsedSchema {
    ParsedSchema::parse(SchemaFormat::Avro, text, &[])
        .unwrap_or_else(|error| panic!("{error}: {text}"))
}

fn record(fields: &str) -> String {
    format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#)
}

#[test]
fn the_canonical_text_orders_members_like_java_and_keeps_properties() {
    let schema = avro(
        r#"/* licence */ { "z": 1.50, "fields": [ // first
            {"b": 2, "a": 1, "default": null, "type": {"type": "string"}, "name": "größe", "order": "ascending"},
            {"name": "e", "type": {"type": "enum", "name": "my-app.E", "symbols": ["A"]}},
            {"name": "f", "type": ["null", "my-app.E", "my-app.R"], "doc": "a // b"}],
            "name": "my-app.R", "type": "record", "aliases": ["Q", "x.P"] }"#,
    );
    let canonical = concat!(
        r#"{"type":"record","name":"R","namespace":"my-app","fields":[{"name":"größe","type":"string","default":null,"b":2,"a":1},"#,
        r#"{"name":"e","type":{"type":"enum","name":"E","symbols":["A"]}},{"name":"f","type":["null","E","R"],"doc":"a // b"}],"#,
        r#""z":1.50,"aliases":["Q","x.P"]}"#
    );
    assert_eq!(schema.canonical(), canonical);
    assert_eq!(avro(canonical).canonical(), canonical);
    assert_eq!(schema.normalized(), canonical.replace(r#""b":2,"a":1"#, r#""a":1,"b":2"#));
}

#[test]
fn a_referenced_type_stays_a_name() {
    let references =
        [("n.A", r#"{"type":"record","name":"n.A","fields":[{"name":"x","type":"int"}]}"#)];
    let schema =
        ParsedSchema::parse(SchemaFormat::Avro, r#"[ "null", "n.A" ]"#, &references).unwrap();
    assert_eq!(schema.canonical(), r#"["null","n.A"]"#);
    assert_eq!(schema.to_json(&[], &[2, 6]).unwrap(), r#"{"n.A":{"x":3}}"#);
}

#[test]
fn a_type_may_be_used_before_its_definition_or_be_repeated() {
    let fixed = r#"{"type":"fixed","name":"F","size":1}"#;
    let fields = |a: &str, b: &str| {
        record(&format!(r#"{{"name":"a","type":{a}}},{{"name":"b","type":{b}}}"#))
    };
    assert_eq!(avro(&fields(r#""F""#, fixed)).canonical(), fields(fixed, r#""F""#));
    assert_eq!(avro(&fields(fixed, fixed)).canonical(), fields(fixed, r#""F""#));
    let link = |n| {
        format!(
            r#"{{"type":"record","name":"T{n}","fields":[{{"name":"a","type":"T{}"}}]}}"#,
            (n + 1) % 5000
        )
    };
    let chain = format!("[{}]", (0..5000).map(link).collect::<Vec<_>>().join(","));
    assert!(ParsedSchema::parse(SchemaFormat::Avro, &chain, &[]).is_err());
}

#[test]
fn invalid_schemas_are_refused_with_the_reason() {
    let twice = r#"{"name":"a","type":"int"},{"name":"a","type":"int"}"#;
    for (text, reason) in [
        (record(r#"{"name":"a","type":"Nope"}"#), "the type \"Nope\" is unknown"),
        (record(twice), "a"),
        (record(&format!(r#"{{"name":"a","type":{}}}"#, record(""))), "two different definitions"),
        (r#"["int",{"type":"int","logicalType":"date"}]"#.to_owned(), "duplicate"),
        (r#"["int",["long"]]"#.to_owned(), "union"),
        (r#"{"type":"enum","name":"E","symbols":["A"],"default":"B"}"#.to_owned(), "default"),
        (r#"{"type":"fixed","name":"F","size":-1}"#.to_owned(), "size"),
        ("[".repeat(100_000), "127 levels"),
        (" ".repeat(5 << 20), "the limit is"),
        (
            format!(
                r#"{{"type":"fixed","size":1,"name":"{}.a","aliases":[{}"b"]}}"#,
                "-".repeat(1000),
                r#""b","#.repeat(14_000)
            ),
            "the names take over",
        ),
    ] {
        let error = ParsedSchema::parse(SchemaFormat::Avro, &text, &[]).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn every_rule_holds_alone_and_inside_a_union_an_array_and_a_map() {
    let enumeration = |rest: &str| format!(r#"{{"type":"enum","name":"E",{rest}}}"#);
    let fixed = |name: &str, rest: &str| format!(r#"{{"type":"fixed","name":"{name}",{rest}}}"#);
    let decimal = |scale: u8| {
        format!(r#"{{"type":"bytes","logicalType":"decimal","precision":9,"scale":{scale}}}"#)
    };
    let field = |rest: &str| record(&format!(r#"{{"name":"a",{rest}}}"#));
    let rows = [
        (field(r#""type":["null","int"],"default":null"#), record(""), ""),
        (field(r#""type":["null","int"]"#), record(""), "READER_FIELD_MISSING_DEFAULT_VALUE"),
        (record(""), field(r#""type":"int""#), ""),
        (record(r#"{"name":"b","type":"int","aliases":["a"]}"#), field(r#""type":"int""#), ""),
        (field(r#""type":"double""#), field(r#""type":"long""#), ""),
        (field(r#""type":"int""#), field(r#""type":"long""#), "TYPE_MISMATCH"),
        (field(r#""type":"bytes""#), field(r#""type":"string""#), ""),
        (
            field(r#""type":["null","int"]"#),
            field(r#""type":["null","int","string"]"#),
            "MISSING_UNION_BRANCH",
        ),
        (
            enumeration(r#""symbols":["A"]"#),
            enumeration(r#""symbols":["A","B"]"#),
            "MISSING_ENUM_SYMBOLS",
        ),
        (
            enumeration(r#""symbols":["A"],"default":"A""#),
            enumeration(r#""symbols":["A","B"]"#),
            "",
        ),
        (fixed("F", r#""size":1"#), fixed("F", r#""size":2"#), "FIXED_SIZE_MISMATCH"),
        (fixed("x.F", r#""size":1"#), fixed("y.F", r#""size":1"#), ""),
        (fixed("G", r#""size":1,"aliases":["F"]"#), fixed("F", r#""size":1"#), ""),
        (decimal(2), decimal(3), "TYPE_MISMATCH"),
    ];
    for (reader, writer, rule) in rows {
        for frame in [
            "@",
            r#"["null",@]"#,
            r#"{"type":"array","items":@}"#,
            r#"{"type":"map","values":["null",@]}"#,
        ] {
            let found =
                avro(&frame.replace('@', &reader)).cannot_read(&avro(&frame.replace('@', &writer)));
            assert_eq!(
                found.iter().map(|one| one.rule()).collect::<String>(),
                rule,
                "{reader} {writer} {frame}"
            );
        }
    }
}

#[test]
fn a_level_picks_the_versions_and_the_way_out() {
    let [first, second, new] =
        [r#"{"name":"a","type":"int"}"#, r#"{"name":"a","type":"int","default":0}"#, ""]
            .map(|fields| avro(&record(fields)));
    let earlier = [(2, &second), (1, &first)];
    let refusing: Vec<_> = CompatibilityLevel::ALL
        .into_iter()
        .filter(|level| !level.check(&new, &earlier).is_empty())
        .collect();
    assert_eq!(
        refusing,
        [CompatibilityLevel::ForwardTransitive, CompatibilityLevel::FullTransitive]
    );
    let reason = "FORWARD_TRANSITIVE: version 1 (reader) cannot read data of the new schema (writer): at a, the writer lacks \
        the field and the reader has no default (READER_FIELD_MISSING_DEFAULT_VALUE). Keep the field, or first register a \
        version that gives it a \"default\".";
    assert_eq!(refusing[0].check(&new, &earlier), [reason]);
}

#[test]
fn longs_decimals_and_bytes_survive_both_styles() {
    let schema = avro(&record(
        r#"{"name":"n","type":"long"},{"name":"b","type":["null","bytes"]},{"name":"u","type":["int","long"]},
        {"name":"d","type":{"type":"bytes","logicalType":"decimal","precision":40,"scale":2}},
        {"name":"f","type":{"type":"fixed","name":"F","size":3,"logicalType":"decimal","precision":6,"scale":3}},
        {"name":"m","type":{"type":"map","values":{"type":"array","items":"float"}},"default":{"k":[0.1,"NaN"]}}"#,
    ));
    let given = r#"{"n":-9223372036854775807,"b":"AP8=","u":{"long":1},"d":"-12345678901234567890123456789012345678.90","f":"-0.001""#;
    let payload = schema.from_json_in(JsonStyle::Plain, &[], &format!("{given}}}")).unwrap();
    assert_eq!(
        schema.to_json_in(JsonStyle::Plain, &[], &payload).unwrap(),
        format!(r#"{given},"m":{{"k":[0.1,"NaN"]}}}}"#)
    );
    let standard = schema.to_json(&[], &payload).unwrap();
    assert!(
        standard.contains(r#""b":{"bytes":"\u0000ÿ"}"#) && standard.contains(r#""f":"ÿÿÿ""#),
        "{standard}"
    );
    assert_eq!(schema.from_json(&[], &standard).unwrap(), payload);
    for (from, to, error) in [
        ("-0.001", "0.0001", "field f: 0.0001 has more than 3 digits after the point"),
        ("-0.001", "1e3", "field f: 1e3 has more than 3 digits before the point"),
        ("807", "809", "field n: -9223372036854775809 is not a valid long"),
        ("\"n\"", "\"x\"", "field x: the schema has no such field"),
    ] {
        let refusal = schema
            .from_json_in(JsonStyle::Plain, &[], &format!("{}}}", given.replace(from, to)))
            .unwrap_err();
        assert_eq!(refusal.to_string(), error);
    }
    for length in 0..payload.len() {
        assert!(schema.validate(&[], &payload[..length]).is_err());
    }
}

#[test]
fn decimals_have_the_bytes_of_twos_complement() {
    let schema = avro(r#"{"type":"bytes","logicalType":"decimal","precision":9}"#);
    for (text, bytes) in [
        ("0", &[0][..]),
        ("127", &[127]),
        ("128", &[0, 128]),
        ("-128", &[128]),
        ("-129", &[255, 127]),
    ] {
        assert_eq!(schema.from_json(&[], text).unwrap(), bytes);
        assert_eq!(schema.to_json_in(JsonStyle::Plain, &[], bytes).unwrap(), format!("\"{text}\""));
    }
}

#[test]
fn no_count_or_length_in_a_payload_decides_the_work() {
    let huge = [0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f];
    for (schema, payload, error) in [
        (
            r#"{"type":"array","items":"null"}"#.to_owned(),
            &huge[..],
            "too many values take no bytes",
        ),
        (r#""string""#.to_owned(), &huge, "only 0 are left"),
        (record(r#"{"name":"r","type":"R"}"#), &[], "deeper than 100"),
        (record(r#"{"name":"r","type":["null","R"]}"#), &[2; 100_000], "deeper than 100"),
        (
            record(r#"{"name":"a","type":{"type":"array","items":"boolean"}}"#),
            &[4, 1, 7],
            "field a[1]: a boolean is 0 or 1",
        ),
        (r#""int""#.to_owned(), &[2, 2], "1 bytes follow"),
    ] {
        let schema = avro(&schema);
        assert!(
            schema.validate(&[], payload).unwrap_err().to_string().contains(error),
            "{schema:?}"
        );
        assert!(
            schema.to_json(&[], payload).unwrap_err().to_string().contains(error),
            "{schema:?}"
        );
    }
    let endless = avro(&record(r#"{"name":"r","type":"R","default":{}}"#));
    assert!(endless.from_json(&[], "{}").unwrap_err().to_string().contains("deeper than 100"));
}

#[test]
fn a_long_chain_of_names_is_too_complex_to_compare() {
    let link = |n: usize| {
        format!(
            r#"{{"type":"record","name":"T{n}","fields":[{{"name":"a","type":"T{}"}}]}}"#,
            n.saturating_sub(1)
        )
    };
    let links: Vec<_> = (0..1000).map(link).collect();
    let references: Vec<_> = links.iter().map(|text| ("link", text.as_str())).collect();
    let schema = ParsedSchema::parse(SchemaFormat::Avro, r#""T999""#, &references).unwrap();
    assert_eq!(schema.cannot_read(&schema)[0].rule(), "TOO_COMPLEX");
}

#[test]
fn dates_and_times_are_text_in_the_plain_style() {
    let of = |kind: &str, name: &str| {
        avro(&format!(r#"["null",{{"type":"{kind}","logicalType":"{name}"}}]"#))
    };
    for (kind, name, number, text) in [
        ("int", "date", 20_800_i64, r#""2026-12-13""#),
        ("int", "date", -719_162, r#""0001-01-01""#),
        ("int", "date", 3_000_000, "3000000"),
        ("int", "time-millis", 36_000_500, r#""10:00:00.500""#),
        ("long", "time-micros", 1, r#""00:00:00.000001""#),
        ("long", "timestamp-millis", -1, r#""1969-12-31T23:59:59.999Z""#),
        ("long", "timestamp-nanos", i64::MAX, r#""2262-04-11T23:47:16.854775807Z""#),
        ("long", "local-timestamp-micros", 1_797_156_000_000_000, r#""2026-12-13T10:00:00""#),
        ("long", "date", 5, "5"),
    ] {
        let schema = of(kind, name);
        let payload = schema.from_json(&[], &number.to_string()).unwrap();
        assert_eq!(schema.to_json_in(JsonStyle::Plain, &[], &payload).unwrap(), text);
        assert_eq!(schema.from_json(&[], text).unwrap(), payload);
        assert_eq!(schema.to_json(&[], &payload).unwrap(), format!(r#"{{"{kind}":{number}}}"#));
    }
    let instant = |text: &str| of("long", "timestamp-millis").from_json(&[], &format!("{text:?}"));
    assert_eq!(instant("2026-12-13T12:30+02:30").unwrap(), instant("1797156000000").unwrap());
    for wrong in
        ["2026-12-13T10:00:00", "2026-12-13", "2026-02-30T10:00:00Z", "2026-12-13T10:00:00.0001Z"]
    {
        assert!(instant(wrong).unwrap_err().to_string().contains(wrong));
    }
}

#[test]
fn wrong_defaults_and_names_are_flaws() {
    let record = |name: &str, field: &str| {
        format!(r#"{{"type":"record","name":"{name}","fields":[{{"name":"f",{field}}}]}}"#)
    };
    for (name, field, flaw) in [
        (
            "R",
            r#""type":"string","default":null"#,
            "field R.f: the default null is not a valid string",
        ),
        ("R", r#""type":"int","default":"1""#, "is not a valid int"),
        ("R", r#""type":{"type":"array","items":"int"},"default":[1.5]"#, "is not a valid array"),
        ("R", r#""type":"R","default":{}"#, "is not a valid R"),
        ("a-b.R", r#""type":"int""#, "the name \"a-b\" is invalid"),
        ("a.R", r#""type":["string","null"],"default":null"#, ""),
        ("R", r#""type":"double","default":"NaN""#, ""),
    ] {
        let found: String =
            avro(&record(name, field)).flaws().iter().map(ToString::to_string).collect();
        assert!(found.contains(flaw) && found.is_empty() == flaw.is_empty(), "{field}: {found}");
    }
}
