//! The tree of types, the typed walk, and the parser of times.

use ottla_schema::calendar::{TimeKind, nanos_of};
use ottla_schema::{
    JsonStyle, ParsedSchema, PayloadError, QuotedType, SchemaFormat, ValueStep, ValueType,
    ValueVisitor,
};

const AVRO: &str = r#"{"type":"record","name":"R","fields":[
    {"name":"price","type":["null",{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}]},
    {"name":"days","type":{"type":"array","items":{"type":"int","logicalType":"date"}}},
    {"name":"text","type":"string"},{"name":"next","type":["null","R"]}]}"#;
const VALUE: &str = r#"{"price":"0.07","days":["1970-01-03"],"text":"0.07","next":null}"#;

struct StepLog(Vec<String>);

impl ValueVisitor for StepLog {
    fn visit(&mut self, step: ValueStep<'_>) -> Result<(), PayloadError> {
        if let ValueStep::Scalar(value) = step {
            self.0.push(format!("{value:?}"));
        }
        Ok(())
    }
}

#[test]
fn a_walk_gives_each_value_the_type_of_the_tree() {
    let schema = ParsedSchema::parse(SchemaFormat::Avro, AVRO, &[]).unwrap();
    let tree = schema.type_tree(&[]).unwrap();
    assert_eq!(
        tree.branches(tree.find(&["next", "next", "price"]).unwrap()),
        [&ValueType::Null, &ValueType::Decimal { precision: 9, scale: 2 }]
    );
    let ValueType::List(day) = tree.types[tree.find(&["days"]).unwrap()] else {
        panic!("{tree:?}")
    };
    assert_eq!(tree.types[day], ValueType::Time(TimeKind::Date));

    let payload = schema.from_json_in(JsonStyle::Plain, &[], VALUE).unwrap();
    let mut log = StepLog(Vec::new());
    schema.walk(&[], &payload, &mut log).unwrap();
    let expected = [
        "Decimal { unscaled: [7], scale: 2 }",
        "Time { kind: Date, count: 2, unit_nanos: 86400000000000 }",
        "Text(\"0.07\")",
        "Null",
    ];
    assert_eq!(log.0, expected);

    let json = schema.to_typed_json(JsonStyle::Plain, &[], &payload).unwrap();
    assert_eq!(json.text, VALUE);
    let types = json.text.match_indices("\"0.07\"").map(|(_, string)| json.type_of(string));
    assert_eq!(Vec::from_iter(types), [Some(QuotedType::Decimal), None]);
}

#[test]
fn a_message_that_contains_itself_has_a_finite_tree() {
    let text = r#"syntax = "proto3"; message M { map<string, M> by_name = 1; uint64 id = 2; }"#;
    let schema = ParsedSchema::parse(SchemaFormat::Protobuf, text, &[]).unwrap();
    let tree = schema.type_tree(&[0]).unwrap();
    let id = tree.find(&["byName", "a", "by_name", "b", "id"]).unwrap();
    assert_eq!(tree.types[id], ValueType::Integer { bits: 64, is_signed: false });
    assert_eq!(tree.types.len(), 3);
}

#[test]
fn all_usual_spellings_of_a_time_are_the_same_time() {
    for text in [
        "2023-11-14T09:05:00Z",
        "2023-11-14T09:05Z",
        "2023-11-14 9:05",
        "2023-11-14 09:05:00.000 UTC",
        "2023-11-14 10:05:00+01",
        "2023-11-14 04:05:00 -0500",
    ] {
        assert_eq!(nanos_of(text), Some(1_699_952_700_000_000_000), "{text}");
    }
    for text in ["2023-11", "2023-02-29", "2023-11-14T", "2023-11-14T:05", "2023-11-14 09:05 CET"] {
        assert_eq!(nanos_of(text), None, "{text}");
    }
}
