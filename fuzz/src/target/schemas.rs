//! Schemas, payloads and patterns, as any client of the registry may send them.

use std::sync::LazyLock;

use ottla_schema::{JsonStyle, ParsedSchema, SchemaFormat, framing};

use crate::FuzzTarget;

/// The memory allowance. It covers the limits on compiled patterns, on a payload's JSON and on backtracking, and the growth of
/// their buffers.
const LIMITS: usize = 96 << 20;

/// The first byte chooses the format; the rest is the text.
pub const SCHEMA: FuzzTarget =
    FuzzTarget { name: "schema", constant: LIMITS, run: schema, seeds: texts };

/// The first byte chooses one of the sample schemas; the rest is a payload, without the schema id before it.
pub const PAYLOAD: FuzzTarget =
    FuzzTarget { name: "payload", constant: LIMITS, run: payload, seeds: payloads };

/// A pattern, a line break, and a text to match.
pub const PATTERN: FuzzTarget =
    FuzzTarget { name: "pattern", constant: LIMITS, run: pattern, seeds: patterns };

/// For each format, in the order of [`SchemaFormat::ALL`], a schema and a value of it.
const SAMPLES: [(&str, &str); 3] = [
    (
        r#"{"type":"record","name":"a.R","fields":[{"name":"next","type":["null","R"],"default":null},
            {"name":"m","type":{"type":"map","values":{"type":"array","items":"string"}}},
            {"name":"at","type":{"type":"long","logicalType":"timestamp-micros"}},
            {"name":"d","type":{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}}]}"#,
        r#"{"next":{"m":{},"at":0,"d":0},"m":{"k":["v"]},"at":"2026-12-13T10:00:00Z","d":"-1.25"}"#,
    ),
    (
        r#"edition = "2023"; import "google/protobuf/any.proto"; import "google/protobuf/timestamp.proto";
            message M { map<sint32, M> m = 1; google.protobuf.Any a = 2; repeated double d = 3; reserved old;
            oneof o { google.protobuf.Timestamp t = 4; N n = 5 [features.message_encoding = DELIMITED]; }
            message N { string s = 1 [default = "a"]; } }"#,
        r#"{"m":{"-1":{"n":{"s":"x"}}},"a":{"@type":"x/M","d":[1]},"d":[0.5],"t":"2026-12-13T10:00:00Z"}"#,
    ),
    (
        r##"{"properties":{"s":{"pattern":"^(?=.*b)[\\w-.]{1,9}$"},"n":{"multipleOf":0.1}},"unevaluatedProperties":false,
            "patternProperties":{"^l":{"uniqueItems":true,"items":{"anyOf":[{"enum":[1]},{"$ref":"#"}]}}}}"##,
        r#"{"s":"a-b","n":0.3,"list":[1,{"s":"b"}]}"#,
    ),
];

static PARSED: LazyLock<Vec<ParsedSchema>> = LazyLock::new(|| {
    let each = SchemaFormat::ALL.into_iter().zip(SAMPLES);
    each.map(|(format, (text, _))| ParsedSchema::parse(format, text, &[]).expect("a sample"))
        .collect()
});

fn schema(data: &[u8]) {
    let [choice, text @ ..] = data else { return };
    let Ok(text) = std::str::from_utf8(text) else { return };
    let format = SchemaFormat::ALL[usize::from(*choice) % 3];
    let Some(parsed) = answered(ParsedSchema::parse(format, text, &[])) else { return };
    let again = ParsedSchema::parse(format, parsed.canonical(), &[]).expect("a stored text parses");
    assert_eq!(again.canonical(), parsed.canonical(), "a stored text stays as it is");
    let sample = &PARSED[usize::from(*choice) % 3];
    drop((
        parsed.normalized(),
        parsed.flaws(),
        parsed.cannot_read(sample),
        sample.cannot_read(&parsed),
    ));
    answered(parsed.from_json(&[], SAMPLES[usize::from(*choice) % 3].1));
}

fn payload(data: &[u8]) {
    let [choice, framed @ ..] = data else { return };
    let schema = &PARSED[usize::from(*choice) % 3];
    let Ok((path, payload)) = framing::message_path(schema.format(), framed) else { return };
    answered(schema.validate(&path, payload));
    for style in [JsonStyle::Standard, JsonStyle::Plain] {
        let Some(json) = answered(schema.to_json_in(style, &path, payload)) else { continue };
        let checked = serde_json::from_str::<&serde_json::value::RawValue>(&json);
        assert!(checked.is_ok(), "{json} is JSON");
        answered(schema.from_json_in(style, &path, &json));
    }
}

fn pattern(data: &[u8]) {
    let data = String::from_utf8_lossy(data);
    let (pattern, text) = data.split_once('\n').unwrap_or((&data, ""));
    let text = serde_json::Value::from(text).to_string();
    let verdict = |document: serde_json::Value| {
        let schema = answered(ParsedSchema::parse(SchemaFormat::Json, &document.to_string(), &[]))?;
        answered(schema.validate(&[], text.as_bytes()))
    };
    let plain = serde_json::json!({"pattern": pattern});
    let verdicts = (verdict(serde_json::json!({"not": plain})), verdict(plain));
    assert_ne!(verdicts, (Some(()), Some(())), "a text fits a pattern or its opposite");
}

/// The schema crate turns a panic into an error. The fuzzer must still see it as a crash.
fn answered<T>(result: Result<T, impl std::fmt::Display>) -> Option<T> {
    result.inspect_err(|error| assert!(!error.to_string().starts_with("Ottla failed"))).ok()
}

fn texts() -> Vec<Vec<u8>> {
    (0..).zip(SAMPLES).map(|(choice, (text, _))| [&[choice], text.as_bytes()].concat()).collect()
}

fn payloads() -> Vec<Vec<u8>> {
    let each = (0..).zip(SAMPLES).zip(&*PARSED).map(|((choice, (_, json)), schema)| {
        let payload = schema.from_json_in(JsonStyle::Plain, &[], json).expect("a sample");
        [&[choice], &framing::frame(0, schema.format(), &[], &payload)[5..]].concat()
    });
    each.collect()
}

fn patterns() -> Vec<Vec<u8>> {
    let texts = [
        "^(?=.*[0-9])(?<!x)[\\w-.\\p{L}]{2,64}(?:@|\\u00e4)+$\nab1@",
        "(?i)(?<q>['\"])(a+|[^[\\]])*+\\k<q>\\b\n'aaa'b",
    ];
    texts.iter().map(|text| text.as_bytes().to_vec()).collect()
}
