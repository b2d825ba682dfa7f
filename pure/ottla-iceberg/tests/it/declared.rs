//! The text of declared columns, and the columns of a JSON Schema or a sample.

use ottla_iceberg::declared::DeclaredColumns;
use ottla_iceberg::proposal::ValueSample;
use ottla_random::SplitMix;

#[test]
fn a_declaration_has_one_stored_form() {
    let given = " a : INT ,\n b.c:float, \"x.y\"[][]:decimal(9, 2), b.d{}:bool, user name:text,";
    let stored = r#"a:long,b.c:double,b.d{}:boolean,"x.y"[][]:decimal(38,2),"user name":string"#;
    assert_eq!(given.parse::<DeclaredColumns>().unwrap().to_string(), stored);
    assert_eq!("none".parse(), Ok(DeclaredColumns::default()));
}

#[test]
fn a_wrong_declaration_names_its_entry() {
    for (text, fault) in [
        ("", r#""" is not NAME:TYPE"#),
        ("a:long,b", r#""b" is not NAME:TYPE"#),
        ("a:long[]", r#""a:long[]" has an unknown type"#),
        ("a:decimal(39,0)", "has an unknown type"),
        ("a:long,a.b:long", r#""a.b:long" repeats or contradicts"#),
        ("\"a:long", "has a quote that does not end"),
        ("a:decimal(9,2) b:long", "a comma is missing"),
        (&("a.".repeat(16) + "a:long"), "has more than 16 levels"),
    ] {
        let found = text.parse::<DeclaredColumns>().unwrap_err();
        assert!(found.contains(fault), "{found}");
    }
}

#[test]
fn any_declaration_that_is_accepted_can_be_stored() {
    let parts = [
        "a",
        "é",
        "\"a,\"",
        ".",
        ",",
        "[]",
        "{}",
        ":long",
        ":json",
        ":decimal(",
        "5,",
        "2)",
        " ",
        "\"",
    ];
    let mut random = SplitMix::new(1);
    let texts =
        (0..20_000).map(|_| String::from_iter((0..random.below(7)).map(|_| *random.pick(&parts))));
    let accepted = Vec::from_iter(texts.filter_map(|text| text.parse::<DeclaredColumns>().ok()));
    assert!(accepted.len() > 100);
    for columns in accepted {
        assert_eq!(columns.to_string().parse(), Ok(columns));
    }
}

#[test]
fn a_json_schema_gives_the_types_that_it_names() {
    let schema = r##"{
        "allOf": [{"$ref": "#/$defs/base"}],
        "oneOf": [{"properties": {"kind": {"const": "a"}, "n": {"type": "integer"}}}, {"properties": {"n": {"type": "number"}}}],
        "properties": {
            "at": {"anyOf": [{"type": "string", "format": "date-time"}, {"type": "null"}]},
            "either": {"type": ["string", "integer"]},
            "free": {"type": "object"},
            "labels": {"type": "object", "additionalProperties": {"type": "string"}},
            "level": {"enum": [1, 2]},
            "pair": {"type": "array", "items": [{"type": "string"}]},
            "tree": {"$ref": "#/$defs/node"}
        },
        "$defs": {
            "base": {"properties": {"id": {"type": ["string", "null"]}}},
            "node": {"type": "object", "properties": {"children": {"type": "array", "items": {"$ref": "#/$defs/node"}}}}
        }
    }"##;
    let expected = "at:timestamp,either:json,free:json,id:string,kind:string,labels{}:string,level:long,n:double,pair:json,tree.children[]:json";
    assert_eq!(DeclaredColumns::of_json_schema(schema).unwrap().to_string(), expected);
    for other in
        [r#"{"celsius": 21.5}"#, r#"{"type": "record", "name": "A", "fields": []}"#, "syntax"]
    {
        assert!(
            DeclaredColumns::of_json_schema(other).unwrap_err().contains("write a JSON Schema")
        );
    }
}

#[test]
fn a_proposal_has_the_narrowest_types_and_says_what_it_cannot_know() {
    let mut sample = ValueSample::default();
    for value in [
        r#"{"celsius": 21, "count": 1, "at": "2027-01-05T10:00:00Z", "note": "2027-01-05", "tags": [], "odd": 1, "gone": null}"#,
        r#"{"celsius": 21.5, "count": 2, "note": "soon", "tags": ["a"], "odd": "x", "place": {"room": "a"}}"#,
        "text",
    ] {
        sample.add(value.as_bytes());
    }
    let proposal = sample.propose().unwrap();
    let expected = "at:timestamp,celsius:double,count:long,note:string,odd:json,place.room:string,tags[]:string";
    assert_eq!(proposal.columns.to_string(), expected);
    assert_eq!(proposal.whole_numbers, ["count"]);
    assert_eq!(proposal.unknown, ["gone"]);
    assert_eq!((sample.objects, sample.others), (2, 1));
}
