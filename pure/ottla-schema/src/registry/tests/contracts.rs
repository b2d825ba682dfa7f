//! Registrations of a schema that inherits metadata and rules.

use super::*;

fn with_properties(properties: serde_json::Value) -> SchemaDraft {
    draft(json!({"schema": "\"string\"", "metadata": {"properties": properties}}))
}

#[test]
fn a_schema_adds_a_version_only_if_its_inherited_contract_is_new() {
    let mut site = Site::new();
    let bare = draft(json!({"schema": "\"string\""}));
    site.configure("a", json!({"defaultMetadata": {"properties": {"team": "shop"}}}));
    assert_eq!(site.add("a", &with_properties(json!({"purpose": "notes"}))), Ok((1, 1)));
    assert_eq!([site.add("a", &bare), site.add("a", &bare)], [Ok((1, 1)); 2]);
    site.configure("a", json!({"defaultMetadata": {"properties": {"site": "north"}}}));
    assert_eq!([site.add("a", &bare), site.add("a", &bare)], [Ok((2, 2)); 2]);
    site.configure("a", json!({"overrideMetadata": {"properties": {"team": "store"}}}));
    assert_eq!([site.add("a", &bare), site.add("a", &bare)], [Ok((3, 3)); 2]);
}

#[test]
fn the_number_in_the_metadata_finds_its_version_or_makes_the_next() {
    let mut site = Site::new();
    site.add("a", &draft(json!({"schema": "\"string\""}))).unwrap();
    let mut add =
        |number: &str| site.add("a", &with_properties(json!({"confluent:version": number})));
    assert_eq!(
        ["1", "2", "2", "1", "9"].map(&mut add),
        [Ok((1, 1)), Ok((2, 2)), Ok((2, 2)), Ok((1, 1)), Ok((2, 2))]
    );
}
