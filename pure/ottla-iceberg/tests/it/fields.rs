//! The columns of Avro's and Protobuf's fields, through the versions of their schemas.

use ottla_schema::SchemaFormat::{Avro, Protobuf};

use crate::table::TestTable;

/// Each field is a long, and is written as `NAME` or `NAME<ALIAS`. Their values count from 1.
fn avro(table: &mut TestTable, record: &str, fields: &str) -> Vec<u8> {
    let fields = Vec::from_iter(fields.split(' ').map(|field| Vec::from_iter(field.split('<'))));
    let declared = fields.iter().map(|names| {
        format!(r#"{{"name": "{}", "type": "long", "aliases": {:?}}}"#, names[0], &names[1..])
    });
    let schema = format!(
        r#"{{"type": "record", "name": "{record}", "fields": [{}]}}"#,
        Vec::from_iter(declared).join(",")
    );
    let members =
        fields.iter().zip(1..).map(|(names, value)| format!(r#""{}": {value}"#, names[0]));
    table.value(Avro, &schema, &[], &format!("{{{}}}", Vec::from_iter(members).join(",")))
}

/// Each field is written as `NAME=NUMBER`, and has its number as its value.
fn protobuf(table: &mut TestTable, message: &str, fields: &str) -> Vec<u8> {
    let declared = String::from_iter(fields.split(' ').map(|field| format!("int64 {field};")));
    let schema = format!(r#"syntax = "proto3"; message {message} {{ {declared} }}"#);
    let json = format!("{{\"{}}}", fields.replace('=', "\":").replace(' ', ",\""));
    table.value(Protobuf, &schema, &[0], &json)
}

/// Commits each value alone, and returns the cells of its fields.
fn cells(table: &mut TestTable, values: &[&Vec<u8>]) -> Vec<String> {
    let row = |value: &&Vec<u8>| table.commit(&[value])[0].split_once(' ').unwrap().1.to_owned();
    values.iter().map(row).collect()
}

#[test]
fn a_row_has_the_name_of_its_type() {
    let mut table = TestTable::new();
    let file = r#"syntax = "proto3"; package bank; message A { int64 amount = 1; } message B { int64 amount = 1; }"#;
    let union = r#"["string", {"type": "record", "name": "Closed", "fields": []}]"#;
    let values = [
        avro(&mut table, "bank.Deposited", "amount"),
        avro(&mut table, "bank.Withdrawn", "amount"),
        table.value(Protobuf, file, &[0], r#"{"amount": 5}"#),
        table.value(Protobuf, file, &[1], r#"{"amount": 5}"#),
        table.value(Avro, union, &[], r#"{"Closed": {}}"#),
        table.value(Avro, union, &[], r#"{"string": "x"}"#),
        b"text".to_vec(),
        avro(&mut table, "Odd", "kafka_value_type"),
    ];
    let expected = [
        "kafka_value_type=bank.Deposited amount=1",
        "kafka_value_type=bank.Withdrawn amount=1",
        "kafka_value_type=bank.A amount=5",
        "kafka_value_type=bank.B amount=5",
        r#"kafka_value_type=Closed value={"Closed":{}}"#,
        r#"value={"string":"x"}"#,
        "kafka_value=text",
        "kafka_value_type=Odd kafka_value_type_2=1",
    ];
    assert_eq!(table.commit(&values), expected);
}

#[test]
fn a_field_with_an_alias_fills_the_column_that_exists() {
    let mut table = TestTable::new();
    let [old, renamed, without_alias, again] = ["amount", "total<amount", "total", "sum<total"]
        .map(|fields| avro(&mut table, "Order", fields));
    let other = avro(&mut table, "Refund", "total");
    let found = cells(&mut table, &[&old, &other, &renamed, &without_alias, &again, &other]);
    assert_eq!(found, ["amount=1", "total=1", "amount=1", "amount=1", "amount=1", "total=1"]);

    let mut table = TestTable::new();
    let [old, renamed] = ["amount", "total<amount"].map(|fields| avro(&mut table, "Order", fields));
    assert_eq!(cells(&mut table, &[&renamed, &old]), ["total=1", "total=1"]);
}

#[test]
fn a_field_of_protobuf_is_its_number_within_its_message() {
    let mut table = TestTable::new();
    let [first, shifted, reused] =
        ["a=1 b=2", "b=1 c=2", "x=1 a=3"].map(|fields| protobuf(&mut table, "Order", fields));
    let other = protobuf(&mut table, "Refund", "z=1 a=2");
    let found = cells(&mut table, &[&first, &shifted, &reused, &other, &first]);
    assert_eq!(found, ["a=1 b=2", "a=1 b=2", "a=1 a_2=3", "a=2 z=1", "a=1 b=2"]);
}

#[test]
fn a_nested_message_keeps_its_columns_in_each_place() {
    let mut table = TestTable::new();
    let [old, renamed] = ["city", "town"].map(|name| {
        let schema = format!(
            r#"syntax = "proto3"; message Trip {{ Place from = 1; Place to = 2; }} message Place {{ string {name} = 1; }}"#
        );
        let json = format!(r#"{{"from": {{"{name}": "Oslo"}}, "to": {{"{name}": "Rome"}}}}"#);
        table.value(Protobuf, &schema, &[0], &json)
    });
    assert_eq!(
        cells(&mut table, &[&old, &renamed]),
        [r#"from={city: "Oslo"} to={city: "Rome"}"#; 2]
    );
}

#[test]
fn columns_that_format_1_has_split_stay_split() {
    let mut table = TestTable::new();
    let both = avro(&mut table, "Any", "amount total a x kept");
    table.commit(&[both]);
    table.return_to_format_1();
    let [old, renamed, later] =
        ["amount", "total<amount", "held<kept"].map(|fields| avro(&mut table, "Order", fields));
    let [first, second, third] =
        ["a=1", "x=1", "y=1"].map(|fields| protobuf(&mut table, "Event", fields));
    for _ in 0..2 {
        let found = cells(&mut table, &[&renamed, &old, &later, &first, &second, &third]);
        assert_eq!(found, ["total=1", "amount=1", "kept=1", "a=1", "x=1", "a=1"]);
    }
}

#[test]
fn a_time_of_day_is_text() {
    let mut table = TestTable::new();
    let schema = r#"{"type": "int", "logicalType": "time-millis"}"#;
    let value = table.value(Avro, schema, &[], r#""09:30:00.250""#);
    assert_eq!(table.commit(&[value]), ["value=09:30:00.250"]);
}

#[test]
fn many_small_rows_make_few_files() {
    let values = Vec::from_iter((0..100_000).map(|number| number.to_string()));
    assert_eq!(TestTable::new().commit_files(&values, 2000).len(), 1);
}
