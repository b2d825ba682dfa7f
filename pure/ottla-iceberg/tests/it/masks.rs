//! The fields that a table omits or hashes.

use ottla_iceberg::masks::{HashKey, MaskKind, MaskedField};
use ottla_schema::SchemaFormat::{Avro, Json, Protobuf};

use crate::table::TestTable;

fn masked() -> TestTable {
    let mut table = TestTable::new();
    table.state.metadata.properties.settings.masks.fields =
        [("customer.address".to_owned(), MaskKind::Omit), ("email".to_owned(), MaskKind::Hash)]
            .into();
    table
}

fn hash() -> String {
    HashKey::new(b"a key of 16 bytes").unwrap().hash(b"ann@secret")
}

#[test]
fn plain_json_loses_the_fields_in_each_spelling() {
    for (value, expected) in [
        (
            r#"{"n": 1.50, "customer": {"Address": "secret", "id": 7}}"#,
            r#"{"n":1.50,"customer":{"id":7}}"#,
        ),
        (r#"[{"customer": [{"address": {"street": "secret"}}]}]"#, r#"[{"customer":[{}]}]"#),
        (r#"{"customer.address": "secret", "customer.id": 7}"#, r#"{"customer.id":7}"#),
        (r#"{"customer": "{\"address\": \"secret\"}"}"#, r#"{"customer":"{}"}"#),
        (r#"{"customer": "Ann", "email": null}"#, r#"{"customer":"Ann","email":null}"#),
        (r#"{"email": "ann@secret"}"#, &format!(r#"{{"email":"{}"}}"#, hash())),
    ] {
        assert_eq!(masked().commit(&[value]), [format!("kafka_value={expected}")]);
    }
}

#[test]
fn a_value_that_cannot_be_searched_is_left_out() {
    for value in [&b"{\"email\": \"secret\""[..], b"secret", b"\xffsecret", b"\0\0\0\0\x09secret"] {
        let row = masked().commit(&[value]).remove(0);
        assert!(row.starts_with("kafka_error=value: left out") && !row.contains("secret"), "{row}");
    }
}

#[test]
fn each_format_of_schema_gives_the_same_hash() {
    let avro = r#"{"type": "record", "name": "Order", "fields": [{"name": "email", "type": ["null", "string"]},
        {"name": "customer", "type": {"type": "record", "name": "Customer", "fields": [
            {"name": "address", "type": "string"}, {"name": "id", "type": "int"}]}}]}"#;
    let protobuf = r#"syntax = "proto3"; message Order { string email = 1; Customer customer = 2; }
        message Customer { string address = 1; int32 id = 2; }"#;
    let json = r#"{"type": "object", "properties": {"email": {"type": "string"}, "customer": {"type": "object",
        "properties": {"address": {"type": "string"}, "id": {"type": "integer"}}}}}"#;
    let order = r#"{"email": "ann@secret", "customer": {"address": "secret", "id": 7}}"#;
    for (format, schema, path) in
        [(Avro, avro, &[][..]), (Protobuf, protobuf, &[0]), (Json, json, &[])]
    {
        let mut table = masked();
        let value = table.value(format, schema, path, order);
        let row = table.commit(&[value]).remove(0);
        assert!(
            row.contains(&format!("email={}", hash())) && row.contains("customer={id: 7}"),
            "{row}"
        );
        assert!(!row.contains("secret") && !row.contains("address"), "{row}");
    }
}

#[test]
fn json_within_a_string_of_a_schema_is_masked() {
    let schema = r#"{"type": "record", "name": "Outbox", "fields": [{"name": "customer", "type": "string"}]}"#;
    let mut table = masked();
    let value =
        table.value(Avro, schema, &[], r#"{"customer": "{\"address\": \"secret\", \"id\": 7}"}"#);
    assert_eq!(table.commit(&[value]), [r#"kafka_value_type=Outbox customer={"id":7}"#]);
}

#[test]
fn a_mask_follows_a_renamed_field() {
    let protobuf = |name| format!(r#"syntax = "proto3"; message Order {{ string {name} = 1; }}"#);
    let avro = |name| {
        format!(
            r#"{{"type": "record", "name": "Order", "fields": [{{"name": "{name}", "type": "string", "aliases": ["email"]}}]}}"#
        )
    };
    for (format, schemas, path) in [
        (Protobuf, ["email", "mail"].map(protobuf), &[0][..]),
        (Avro, ["email", "mail"].map(avro), &[]),
    ] {
        let mut table = masked();
        for (schema, name) in schemas.iter().zip(["email", "mail"]) {
            let value =
                table.value(format, schema, path, &format!(r#"{{"{name}": "ann@secret"}}"#));
            assert_eq!(
                table.commit(&[value]),
                [format!("kafka_value_type=Order email={}", hash())]
            );
        }
    }
}

#[test]
fn a_path_that_would_hide_nothing_is_refused() {
    for path in ["kafka_key.email?", "kafka_value.email?", "kafka_value", "a..b", "user.*"] {
        assert!(path.parse::<MaskedField>().is_err(), "{path}");
    }
}
