//! The cells of JSON values, with declared columns and with a JSON Schema.

use ottla_iceberg::proposal::ValueSample;
use ottla_random::SplitMix;
use ottla_schema::SchemaFormat;
use serde_json::{Value, json};

use crate::table::TestTable;

fn without_text(columns: &str) -> TestTable {
    let mut table = TestTable::with_columns(columns);
    table.state.metadata.properties.settings.drops_json_text = true;
    table
}

#[test]
fn each_type_takes_only_what_it_can_hold_exactly() {
    let cases = [
        (
            "long",
            "-7 21.0 1e3 9223372036854775807",
            "-7 21 1000 9223372036854775807",
            r#"21.5 "7" true 9223372036854775808 1e999999999 [1]"#,
        ),
        ("double", "9.9 12 -1e2", "9.9 12.0 -1E2", r#""9.9" 1e999 false"#),
        ("boolean", "true false", "true false", r#"1 "true""#),
        ("string", r#""Zürich" "a\"\u00e9""#, r#"Zürich a"é"#, r#"5 "\ud800" {}"#),
        (
            "decimal(10,2)",
            r#"12.3 "-0.05" 1e2 0.100"#,
            "12.30 -0.05 100.00 0.10",
            r#"0.001 "" "x" 1e36"#,
        ),
        ("date", r#""1970-01-03" "1969-12-31""#, "2d -1d", r#""1970-02-30" 2"#),
        (
            "timestamp",
            r#""1970-01-01T01:00:01.5+01:00""#,
            "1500000us",
            r#""1970-01-01T00:00:01" 1000"#,
        ),
        ("timestamp_ntz", r#""1970-01-01T00:00:01""#, "1000000us", r#""1970-01-01T00:00:01Z""#),
        ("timestamp_ms", "1500 0.0019", "1500000us 1us", r#"1e15 "1500""#),
        ("json", r#"{"a":[1.10]} "x""#, r#"{"a":[1.10]} "x""#, ""),
    ];
    for (of, fitting, cells, others) in cases {
        let mut table = without_text(&format!("x:{of}"));
        let values = |all: &str| {
            Vec::from_iter(all.split_whitespace().map(|one| format!(r#"{{"x": {one} }}"#)))
        };
        let expected = Vec::from_iter(cells.split(' ').map(|cell| format!("x={cell}")));
        assert_eq!(table.commit(&values(fitting)), expected, "{of}");
        for value in values(others) {
            let row = table.commit(&[&value]).remove(0);
            assert!(
                row.starts_with(&format!("kafka_value={value} kafka_error=value: field x: "))
                    && !row.contains(" x="),
                "{of}: {row}"
            );
        }
        assert_eq!(table.state.metadata.properties.error_rows.count, values(others).len() as u64);
    }
}

#[test]
fn a_value_that_does_not_fit_keeps_its_text_and_its_other_fields() {
    let values: [&[u8]; 8] = [
        br#"{"room": "a", "celsius": "warm"}"#,
        b"\xef\xbb\xbf{\"c\\u0065lsius\": 1, \"other\": [{}], \"celsius\": 2}",
        br#"{"room": "a", "celsius": 1"#,
        b"[1]",
        b"\xff",
        br#"{"other": "is all that it has"}"#,
        b"null",
        br#"{"room": null, "celsius": 3}"#,
    ];
    let expected = [
        r#"kafka_value={"room": "a", "celsius": "warm"} kafka_error=value: field celsius: "warm" does not fit the type double room=a"#,
        "celsius=2.0",
        r#"kafka_value={"room": "a", "celsius": 1 kafka_error=value: this is not JSON: EOF while parsing an object at line 1 column 26"#,
        "kafka_value=[1] kafka_error=value: this JSON is not an object",
        "kafka_value_bytes=[255] kafka_error=value: this is not JSON: it is not text in UTF-8",
        r#"kafka_value={"other": "is all that it has"}"#,
        "kafka_value=null",
        "celsius=3.0",
    ];
    let mut table = without_text("celsius:double,room:string,humidty:long");
    assert_eq!(table.commit(&values), expected);
    assert_eq!(table.empty_columns, ["humidty"]);
}

#[test]
fn nested_values_keep_their_shape() {
    let mut table =
        without_text("items[].sku:string,items[].sizes[]:long,labels{}:long,place.city:string");
    let values = [
        r#"{"items": [{"sizes": [1, null, 2]}, null, {"sku": "b", "sizes": []}], "labels": {"b": 1, "a": null, "b": 2}}"#,
        r#"{"items": [], "labels": {}, "place": {}}"#,
        r#"{"place": {"city": "Oslo"}}"#,
    ];
    let expected = [
        r#"items=[{sku: null, sizes: [1, null, 2]}, null, {sku: "b", sizes: []}] labels={"a" -> null, "b" -> 2}"#,
        r#"kafka_value={"items": [], "labels": {}, "place": {}} items=[] labels={} place={city: null}"#,
        r#"place={city: "Oslo"}"#,
    ];
    assert_eq!(table.commit(&values), expected);
}

#[test]
fn columns_that_come_late_say_that_earlier_rows_lack_them() {
    let mut table = TestTable::new();
    table.commit(&[r#"{"a": 1}"#]);
    table.state.metadata.properties.settings.columns = "a:long".parse().unwrap();
    assert_eq!(table.commit(&[r#"{"a": 2}"#]), [r#"kafka_value={"a": 2} a=2"#]);
    assert!(table.notes[0].starts_with("the new columns are null in the 1 earlier rows"));
    table.commit(&[r#"{"a": 3}"#]);
    assert!(table.notes.is_empty());
}

#[test]
fn a_json_schema_gives_columns_and_the_text_stays() {
    let mut table = TestTable::new();
    let reading = r#"{"title": "Reading", "properties": {"celsius": {"type": "number"}}}"#;
    let values = [
        table.value(SchemaFormat::Json, reading, &[], r#" {"celsius":9.9} "#),
        table.value(SchemaFormat::Json, reading, &[], "["),
        table.value(SchemaFormat::Json, "{}", &[], r#"{"celsius":1.10}"#),
        table.value(
            SchemaFormat::Json,
            r#"{"type": "array", "items": {"type": "integer"}}"#,
            &[],
            "[1]",
        ),
    ];
    let expected = [
        r#"kafka_value={"celsius":9.9} kafka_value_type=Reading celsius=9.9"#,
        "kafka_value_bytes=[0, 0, 0, 0, 2, 91] kafka_error=value: this is not JSON: EOF while parsing a list at line 1 column 1",
        r#"kafka_value={"celsius":1.10} celsius=1.1"#,
        "kafka_value=[1] value=[1]",
    ];
    assert_eq!(table.commit(&values), expected);
}

#[test]
fn a_declaration_replaces_the_type_of_a_property() {
    let schema = r#"{"properties": {"n": {"type": "integer"}, "seen": {"properties": {"at": {"type": "string", "format": "date-time"}, "by": {"type": "string"}}}}}"#;
    let json = r#"{"n": 1, "seen": {"at": "1970-01-01T00:00:01", "by": "ann"}}"#;
    let mut table = TestTable::new();
    let value = table.value(SchemaFormat::Json, schema, &[], json);
    assert!(table.commit(&[value])[0].contains("declare --columns seen.at:timestamp_ntz"));

    let mut table = without_text("seen.at:timestamp_ntz");
    let value = table.value(SchemaFormat::Json, schema, &[], json);
    let row = table.commit(&[value]).remove(0);
    assert!(
        row.starts_with("n=1 seen={at: 1970-01-01 00:00:01") && row.ends_with(r#"by: "ann"}"#),
        "{row}"
    );
}

#[test]
fn a_table_with_rows_of_format_1_gets_only_declared_columns() {
    let mut table = TestTable::new();
    table.commit(&[r#"{"city": "Oslo"}"#]);
    table.return_to_format_1();
    table.commit(&[""; 0]);
    assert_eq!(table.state.metadata.snapshot_count(), 2, "its manifest list is written again");
    assert!(
        !table.state.metadata.has_only_expired_history(i64::MAX),
        "a stream may name the old one"
    );

    let schema = r#"{"properties": {"city": {"type": "string"}}}"#;
    let values = [table.value(SchemaFormat::Json, schema, &[], r#"{"city":"Lima"}"#)];
    assert_eq!(table.commit(&values), [r#"kafka_value={"city":"Lima"}"#]);
    table.state.metadata.properties.settings.columns = "city:string".parse().unwrap();
    assert_eq!(table.commit(&values), [r#"kafka_value={"city":"Lima"} city=Lima"#]);
}

#[test]
fn plain_json_fills_the_columns_of_the_json_schemas() {
    let mut table = TestTable::new();
    let schema = r#"{"properties": {"c": {"type": "number"}}}"#;
    let values =
        [br#"{"c":10}"#.to_vec(), table.value(SchemaFormat::Json, schema, &[], r#"{"c":1}"#)];
    assert_eq!(
        table.commit(&values),
        [r#"kafka_value={"c":10} c=10.0"#, r#"kafka_value={"c":1} c=1.0"#]
    );
    assert!(table.notes.is_empty());
    let other = r#"{"properties": {"c": {"type": "integer"}}}"#;
    let value = table.value(SchemaFormat::Json, other, &[], "{}");
    table.commit(&[value]);
    assert_eq!(table.commit(&[r#"{"c":20}"#]), [r#"kafka_value={"c":20} c=20.0"#]);
}

#[test]
fn the_declaration_of_a_pattern_takes_no_name_in_a_table_without_json() {
    let mut table = TestTable::with_columns("amount:double");
    table.is_named = false;
    assert_eq!(table.commit(&["{main} up"]), ["kafka_value={main} up"]);
    let schema =
        r#"{"type": "record", "name": "Order", "fields": [{"name": "amount", "type": "long"}]}"#;
    let value = table.value(SchemaFormat::Avro, schema, &[], r#"{"amount": 5}"#);
    assert_eq!(table.commit(&[value]), ["kafka_value_type=Order amount=5"]);
    assert!(table.notes.is_empty());
}

#[test]
fn a_snapshot_without_files_does_not_end_the_one_that_a_stream_has_read() {
    let mut table = TestTable::new();
    table.commit(&["{}"]);
    table.state.metadata.properties.settings.columns = "a:long".parse().unwrap();
    table.commit(&[""; 0]);
    for (hours, snapshots) in [(2, 3), (4, 2)] {
        table.now_ms = hours * 3_600_000;
        table.commit(&["{}"]);
        assert_eq!(table.state.metadata.snapshot_count(), snapshots);
    }
}

/// Parquet's writer fails if the levels of a row are wrong, and its reader assembles them again.
#[test]
fn proposed_columns_fit_their_sample_and_any_other_value_is_one_row() {
    for seed in 0..200 {
        let mut random = SplitMix::new(seed);
        let mut object = || {
            json!({"a": any_json(&mut random, 3), "b": any_json(&mut random, 3), "c": 1})
                .to_string()
        };
        let sampled = [object(), object()];
        let others = Vec::from_iter((0..20).map(|_| object()));
        let mut sample = ValueSample::default();
        sampled.iter().for_each(|value| sample.add(value.as_bytes()));
        let mut table = without_text(&sample.propose().unwrap().columns.to_string());
        let alone = table.commit(&sampled);
        assert_eq!(table.state.metadata.properties.error_rows.count, 0, "seed {seed}: {alone:?}");
        let among_others = table.commit(&[&others[..], &sampled].concat());
        assert_eq!(among_others[others.len()..], alone, "seed {seed}");
    }
}

fn any_json(random: &mut SplitMix, depth: usize) -> Value {
    match random.below(if depth == 0 { 1 } else { 4 }) {
        0 => random
            .pick(&[
                Value::Null,
                json!(1),
                json!(u64::MAX),
                json!(0.5),
                json!("2027-01-05"),
                json!("x"),
                json!(true),
            ])
            .clone(),
        1 => (0..random.below(3)).map(|_| any_json(random, depth - 1)).collect(),
        _ => Value::Object(
            (0..random.below(3))
                .map(|_| {
                    ((*random.pick(&["p", "P", "a.b", ""])).to_owned(), any_json(random, depth - 1))
                })
                .collect(),
        ),
    }
}
