//! Tests that Ottla accepts and rejects the same Avro schemas as Apache's own parser for Rust (the "oracle").

use ottla_schema::{ParsedSchema, SchemaFormat};

/// Checks that Ottla accepts `text` exactly if Apache's parser accepts the equivalent schema `same`. Returns whether they accept.
fn is_taken(text: &str, same: &str) -> bool {
    let own = ParsedSchema::parse(SchemaFormat::Avro, text, &[]).map(drop);
    assert_eq!(own.is_ok(), apache_avro::Schema::parse_str(same).is_ok(), "{own:?}: {text}");
    own.is_ok()
}

fn record(name: &str, fields: &[(&str, &str)]) -> String {
    let fields = fields.iter().map(|(name, of)| format!(r#"{{"name":"{name}","type":{of}}}"#));
    format!(
        r#"{{"type":"record","name":"{name}","fields":[{}]}}"#,
        Vec::from_iter(fields).join(",")
    )
}

/// Valid and invalid types. `@` stands for a name, and `Outer` is the record around them.
const TYPES: [&str; 21] = [
    r#""null""#,
    r#""int""#,
    r#""bytes""#,
    r#""Outer""#,
    r#"{"type":"int","logicalType":"date"}"#,
    r#"{"type":"bytes","logicalType":"decimal","precision":3}"#,
    r#"{"type":"array","items":"int"}"#,
    r#"{"type":"array","items":["long","long"]}"#,
    r#"{"type":"map","values":["null","Outer"]}"#,
    r#"[]"#,
    r#"["long"]"#,
    r#"{"type":"fixed","name":"@","size":0}"#,
    r#"{"type":"enum","name":"@","symbols":[]}"#,
    r#"{"type":"enum","name":"@","symbols":["A","B"],"default":"B"}"#,
    r#"{"type":"enum","name":"@","symbols":["A"],"default":"B"}"#,
    r#"{"type":"enum","name":"@","symbols":["A","A"]}"#,
    r#"{"type":"enum","name":"@","symbols":[""]}"#,
    r#"{"type":"record","name":"@","fields":[]}"#,
    r#"{"type":"record","name":"@","fields":[{"name":"a","type":["@","Outer"]}]}"#,
    r#"{"type":"record","name":"@","fields":[{"name":"a","type":["@","@"]}]}"#,
    r#"{"type":"record","name":"@","fields":[{"name":"","type":"int"}]}"#,
];

#[test]
fn each_pair_of_types_has_the_oracles_verdict_in_a_union_and_in_a_record() {
    let mut verdicts = Vec::new();
    for (first, second) in TYPES.iter().flat_map(|first| TYPES.map(|second| (first, second))) {
        let first = first.replace('@', "First");
        let second = second.replace('@', "Second");
        for text in [
            record("Outer", &[("a", &format!("[{first},{second}]"))]),
            record("Outer", &[("a", &first), ("b", &second)]),
            record("Outer", &[("a", &first), ("a", &second)]),
        ] {
            verdicts.push(is_taken(&text, &text));
        }
    }
    assert!(verdicts.contains(&true) && verdicts.contains(&false));
    let keyword_as_name =
        r#"[{"type":"fixed","name":"map","size":1},{"type":"map","values":"int"}]"#;
    assert!(is_taken(keyword_as_name, keyword_as_name));
}

/// A type that is defined after its use is printed at that use, where it lies deeper.
#[test]
fn the_printed_text_may_nest_as_deep_as_the_oracle_reads() {
    let nested = |levels: usize, of: &str| {
        format!("{}{of}{}", r#"{"type":"array","items":"#.repeat(levels), "}".repeat(levels))
    };
    for inner in [
        r#"{"type":"fixed","name":"T","size":1}"#.to_owned(),
        r#"{"type":"enum","name":"T","symbols":["A"]}"#.to_owned(),
        record("T", &[]),
        record("T", &[("a", r#"["int"]"#)]),
    ] {
        let verdicts = Vec::from_iter((120..125).map(|levels| {
            let late = record("R", &[("a", &nested(levels, r#""T""#)), ("b", &inner)]);
            is_taken(&late, &record("R", &[("a", &nested(levels, &inner)), ("b", r#""T""#)]))
        }));
        assert!(verdicts[0] && !verdicts[4], "{inner}: {verdicts:?}");
    }
}
