//! Tests of record filters in CEL: their results, their errors and their limits.

use ottla_schema::{JsonStyle, ParsedSchema, SchemaFormat, TypedJson};

use super::FilterVerdict::{EvalError, Match, MissingField, NoMatch};
use super::*;
use crate::record::PartView;

const ORDER: &str = r#"{"city": "K\u00f6ln", "total": 120.5, "id": 9007199254740993, "note": null, "Order Date": "x",
    "address": {"zip": "01067"}, "items": [{"sku": "a", "count": 2}, {"sku": "b", "count": 7}], "text": "250"}"#;

fn judge(filter: &str, key: PartView<'_>, value: PartView<'_>) -> Result<FilterVerdict, String> {
    let headers = [(&b"tries"[..], Some(&b"1"[..])), (b"tries", Some(b"3")), (b"trace-id", None)];
    let partition = 2;
    let offset = 40;
    let timestamp = 1_795_370_400_000;
    let record =
        RecordView { topic: "t", partition, offset, timestamp, key, value, headers: &headers };
    filter
        .parse::<RecordFilter>()
        .unwrap_or_else(|syntax_error| panic!("{filter}: {syntax_error}"))
        .judge(&record)
}

fn on_order(filter: &str) -> Result<FilterVerdict, String> {
    judge(filter, PartView::Bytes(b"42"), PartView::Bytes(ORDER.as_bytes()))
}

#[test]
fn a_filter_sees_each_part_of_a_record() {
    for filter in [
        r#"value.city == "Köln" && value.total > 100"#,
        "value.id == 9007199254740993 && value.id != 9007199254740992",
        r#"value.address.zip.startsWith("01") && value["Order Date"] == value.`Order Date`"#,
        "value.items.exists(item, item.count > 5) && value.items[0].sku == 'a' && size(value.items) == 2",
        "value.items.map(value, value.sku) == ['a', 'b'] && value.items.filter(i, has(i.sku)).size() == 2",
        "has(value.note) && value.note == null && !has(value.absent.deeper) && 'city' in value",
        "value.city.matches('(?i)^kö') && matches(value.city, 'n$') && value.city.lowerAscii() == 'köln'",
        "key == '42' && key == 42 && key in [41, 42] && type(value.total) == double",
        "headers.tries > 2 && headers['trace-id'] == null && !has(headers.other) && size(headers) == 2",
        "partition == 2 && offset >= 40 && timestamp == timestamp('2026-11-22T19:00:00+01:00')",
        "record.value.city == 'Köln' && record.keyAsText == '42' && record.timestampMs > timestamp('2026-11-22')",
        "value.absent == 1 || value.total > -1",
    ] {
        assert_eq!(on_order(filter), Ok(Match), "{filter}");
    }
}

#[test]
fn records_that_lack_a_field_or_have_another_type_are_told_apart() {
    for (filter, verdict) in [
        ("value.total > 200", NoMatch),
        ("has(value.absent) && value.absent > 1", NoMatch),
        ("value.absent != 1", MissingField),
        ("value.total > 200 && value.absent == 1", MissingField),
        ("value.note > 1", MissingField),
        ("value.city.deeper == 1", MissingField),
        ("value.items[2].sku == 'c'", MissingField),
        ("headers.other == 'x'", MissingField),
        ("value.text > 100", EvalError("> does not take string and int".to_owned())),
        ("value.total", EvalError("the filter gives neither true nor false".to_owned())),
    ] {
        assert_eq!(on_order(filter), Ok(verdict), "{filter}");
    }
    let total = |value| judge("value.total > 100", PartView::Null, value).unwrap();
    for value in [PartView::Null, PartView::Bytes(b"text"), PartView::Bytes(br#"{"total":500,"#)] {
        assert_eq!(total(value), MissingField);
    }
    assert!(matches!(total(PartView::Bytes(b"\0\0\0\0\x07\x02")), EvalError(_)));
    let digits = TypedJson::untyped(r#"{"total":"120.50"}"#.to_owned());
    assert_eq!(total(PartView::Decoded(&digits)), Match);
    assert_eq!(
        judge("key == 7 && value == null", PartView::Bytes(&7_i64.to_be_bytes()), PartView::Null),
        Ok(Match)
    );
}

#[test]
fn a_mistake_has_its_column_in_characters() {
    for (filter, column, reason) in [
        (r#"value.a == "Köln" && value.b = 1"#, 30, "write == to compare"),
        (r#"value.a == "Köln" && city == 1"#, 22, "city is unknown"),
        ("value.a == 'ö' and true", 16, "write &&"),
        ("value.a == 'ö' &&\n value.b.has('x')", 28, "has cannot be called"),
        ("value.a == Köln", 13, "a text needs quotes"),
        ("value.a == 'open", 12, "this text lacks"),
        ("value.a >", 10, "the filter ends too early"),
        ("", 1, "the filter ends too early"),
        ("key.matches('(')", 13, "this is not a regular expression"),
        ("key.matches(value)", 5, "matches takes a pattern"),
        ("timestamp > timestamp('3/4/26')", 23, "write a time"),
    ] {
        let syntax_error = filter.parse::<RecordFilter>().unwrap_err();
        assert!(
            syntax_error.column == column && syntax_error.reason.starts_with(reason),
            "{filter}: {syntax_error}"
        );
    }
    assert_eq!("key = 1".parse::<RecordFilter>().unwrap_err().pointer(), "key = 1\n    ^");
}

#[test]
fn loops_and_growing_values_end_at_the_limit() {
    let list = "[0,1,2,3,4,5,6,7,8,9]";
    let nested = (0..8).fold("true".to_owned(), |inner, _| format!("{list}.all(x, {inner})"));
    let doubled = format!("size([valueAsText]{}) > 0", ".map(x, x+x+x+x+x+x+x+x)".repeat(10));
    for filter in [format!("{nested} || true"), doubled] {
        assert!(
            on_order(&filter).unwrap_err().contains("steps for offset 40 of partition 2"),
            "{filter}"
        );
    }
    let long = |count: usize| format!(r#"{{"a":[{}1]}}"#, "0,".repeat(count));
    let search = |json: &str| {
        judge("value.a.exists(x, x == 1)", PartView::Null, PartView::Bytes(json.as_bytes()))
    };
    assert_eq!(search(&long(20_000)), Ok(Match));
    assert!(search(&long(500_000)).unwrap_err().contains("values"));
}

/// No filter and no record may overflow the stack. The test runs with half the stack of a network thread.
#[test]
fn no_filter_and_no_record_overflows_the_stack() {
    let check = || {
        let forms = [
            ("(", ")"),
            ("[", "]"),
            ("!(", ")"),
            ("size(", ")"),
            ("", "+1"),
            ("", ".a"),
            ("", "[0]"),
        ];
        for (open, close) in
            forms.into_iter().chain([("true?1:", ""), ("{1:", "}"), ("[1].all(x,", ")"), ("-", "")])
        {
            for depth in [19, 300, 4000 / (open.len() + close.len())] {
                let filter = format!("{}key{}", open.repeat(depth), close.repeat(depth));
                match filter.parse::<RecordFilter>() {
                    Ok(filter) => assert!(filter.judge(&RecordView::default()).is_ok()),
                    Err(syntax_error) => {
                        assert_eq!(syntax_error.reason, "the filter nests too deeply", "{filter}")
                    }
                }
            }
        }
        let deep = format!(r#"{{"a":{}{}}}"#, "[".repeat(50_000), "]".repeat(50_000));
        assert!(matches!(
            judge("size(value.a) > 0", PartView::Null, PartView::Bytes(deep.as_bytes())),
            Ok(EvalError(_))
        ));
    };
    std::thread::Builder::new().stack_size(1 << 20).spawn(check).unwrap().join().unwrap();
}

#[test]
fn an_integer_key_is_a_number_also_if_its_bytes_are_utf8() {
    let key = 20_000_000_i32.to_be_bytes();
    assert_eq!(judge("key == 20000000", PartView::Bytes(&key), PartView::Null), Ok(Match));
}

#[test]
fn the_pieces_of_a_split_count_as_steps() {
    let text = "a".repeat(10_000);
    let on_text = |filter: &str| judge(filter, PartView::Null, PartView::Bytes(text.as_bytes()));
    assert_eq!(on_text("size(value.split('')) == 10000"), Ok(Match));
    let many = format!("size([{}0].map(x, value.split(''))) > 0", "0,".repeat(50));
    assert!(on_text(&many).unwrap_err().contains("steps"));
}

#[test]
fn a_pattern_pays_for_its_repetitions() {
    let text = "ab".repeat(10_000);
    let on_text = |filter: &str| judge(filter, PartView::Null, PartView::Bytes(text.as_bytes()));
    assert_eq!(on_text("value.matches('^(ab){3}[ab]{100}')"), Ok(Match));
    assert!(on_text("value.matches('a[ab]{1000}[ab]{1000}c')").unwrap_err().contains("steps"));
}

fn decoded(format: SchemaFormat, schema: &str, style: JsonStyle, json: &str) -> TypedJson {
    let schema = ParsedSchema::parse(format, schema, &[]).unwrap();
    let payload = schema.from_json_in(JsonStyle::Plain, &[], json).unwrap();
    schema.to_typed_json(style, &[], &payload).unwrap()
}

fn assert_all_match(value: PartView<'_>, filters: &[&str]) {
    for filter in filters {
        assert_eq!(judge(filter, PartView::Null, value), Ok(Match), "{filter}");
        let opposite = judge(&format!("!({filter})"), PartView::Null, value);
        assert_eq!(opposite, Ok(NoMatch), "{filter}");
    }
}

#[test]
fn longs_and_durations_of_protobuf_are_numbers_wherever_they_stand() {
    let schema = r#"syntax = "proto3"; import "google/protobuf/duration.proto";
        message Bill { int64 paid = 1; int64 due = 2; repeated Item items = 3; repeated uint64 refs = 4;
        map<string, sint64> by_name = 5; google.protobuf.Duration took = 6; string code = 7; double rate = 8;
        message Item { string note = 1; int64 sku = 2; } }"#;
    let json = r#"{"paid":900,"due":1200,"items":[{"note":"a\"1","sku":5}],"refs":[7,"18446744073709551615"],
        "by_name":{"7":-3},"took":"10s","code":"900","rate":"Infinity"}"#;
    for style in [JsonStyle::Plain, JsonStyle::Standard] {
        let bill = decoded(SchemaFormat::Protobuf, schema, style, json);
        assert_all_match(
            PartView::Decoded(&bill),
            &[
                "value.paid < value.due && value.due - value.paid == 300 && -value.paid == -900",
                "value.items.exists(i, i.sku == 5) && value.items[0].note == 'a\"1'",
                "7 in value.refs && value.refs == [7, 18446744073709551615u]",
                "value.refs[1] != 18446744073709551614u && value.refs.exists_one(r, r > 7)",
                "value.paid / value.due * 100 == 75 && int(value.paid) / int(value.due) == 0 && value.paid / value.due > 0.5",
                "value.paid == '900' && string(value.paid) == value.code && int(value.due) == 1200",
                "value.paid.startsWith('9') && value.due.matches('^12') && type(value.paid) == int",
                "int(value.refs[1] / 1000) == 18446744073709551",
                "value.took > '9s' && value.took == 10000 && value.rate > 1e300",
            ],
        );
    }
}

#[test]
fn a_protobuf_field_with_its_default_is_not_set() {
    let schema = r#"syntax = "proto3"; message M { string a = 1; int64 b = 2; repeated M items = 3; optional int32 c = 4; }"#;
    let order = decoded(
        SchemaFormat::Protobuf,
        schema,
        JsonStyle::Plain,
        r#"{"b":1,"c":0,"items":[{"a":"x"},{}]}"#,
    );
    assert_all_match(
        PartView::Decoded(&order),
        &[
            "!has(value.a) && value.a == '' && has(value.b) && has(value.c) && has(value.items)",
            "value.items.exists_one(i, has(i.a)) && value.items.all(i, !has(i.items) && !has(i.b) && i.b == 0) && !has(value.items[1].a)",
        ],
    );
    let schema = ParsedSchema::parse(SchemaFormat::Protobuf, schema, &[]).unwrap();
    let written_defaults =
        schema.to_typed_json(JsonStyle::Plain, &[], b"\x0a\x00\x10\x00").unwrap();
    assert_all_match(PartView::Decoded(&written_defaults), &["!has(value.a) && !has(value.b)"]);
}

#[test]
fn a_date_without_quotes_and_a_time_in_seconds_are_rejected() {
    let refusal = |time: &str| {
        format!("timestamp > {time}").parse::<RecordFilter>().err().map(|error| error.to_string())
    };
    for date in ["2099-12-31", "2026-04-03T10:00Z", "2026/4/3", "03/04/2026", "2026-04"] {
        assert!(refusal(date).unwrap().contains("a date needs quotes"), "{date}");
    }
    assert!(refusal("1767225600 - 60 * 60").unwrap().contains("seconds"));
    for time in [
        "offset + 2026 - 4 - 3",
        "timestamp('2026-04-03')",
        "offset/2000/10/5",
        "1767225600 * 1000",
    ] {
        assert_eq!(refusal(time), None);
    }
}

#[test]
fn decimals_and_times_of_avro_are_exact() {
    let money = r#"{"type":"bytes","logicalType":"decimal","precision":30,"scale":2}"#;
    let schema = format!(
        r#"{{"type":"record","name":"R","fields":[{{"name":"price","type":{money}}},{{"name":"cost","type":["null",{money}]}},
        {{"name":"large","type":{money}}},{{"name":"day","type":{{"type":"int","logicalType":"date"}}}},
        {{"name":"at","type":{{"type":"array","items":{{"type":"long","logicalType":"timestamp-micros"}}}}}}]}}"#
    );
    let json = r#"{"price":"100.10","cost":"20.20","large":"9007199254740992.01","day":"2026-04-03",
        "at":["2026-04-03T09:05:00Z","2026-04-03T09:05:00.000250Z"]}"#;
    let sale = decoded(SchemaFormat::Avro, &schema, JsonStyle::Plain, json);
    assert_all_match(
        PartView::Decoded(&sale),
        &[
            "value.price > value.cost && value.price + value.cost == 120.3 && value.price == '100.1'",
            "value.cost * 3 == 60.6 && value.price / 10 > 10 && string(value.price) == '100.10'",
            "value.large > 9007199254740992 && value.large - 9007199254740992 == 0.01",
            "value.at[0] < value.at[1] && value.at[1] == timestamp('2026-04-03 09:05:00.00025 UTC')",
            "value.day < value.at[0] && value.day == '2026-04-03' && value.day >= '2026-04'",
            "timestamp(value.day) < timestamp && value.at[0].startsWith('2026-04-03T')",
        ],
    );
    let packed = decoded(SchemaFormat::Avro, &schema, JsonStyle::Standard, json);
    let verdict = judge("value.price > value.large", PartView::Null, PartView::Decoded(&packed));
    assert!(
        matches!(&verdict, Ok(EvalError(reason)) if reason.contains("--json-style")),
        "{verdict:?}"
    );
}

#[test]
fn json_has_one_kind_of_number_and_keeps_long_integers() {
    let json = br#"{"a":3,"b":4,"c":10.5,"at":"2026-04-03T09:05:00","one":1,
        "ids":[9007199254740993,36893488147419103233,36893488147419103232],"list":[0.30000000000000004,"x"]}"#;
    assert_all_match(
        PartView::Bytes(json),
        &[
            "value.a / value.b == 0.75 && value.c * value.b == 42 && value.a * 1.5 > value.b",
            "value.b % 2 == 0 && type(value.a) == double && string(value.a) == '3' && 3 / 4 > 0.5",
            "value.list[value.one] == 'x' && value.at.substring(value.a, value.b) == '6'",
            "value.ids[0] != 9007199254740992.0 && value.ids[0] % 2 == 1 && value.ids[1] > value.ids[2]",
            "value.ids[0] / value.ids[1] > 0 && string(value.ids[1]) == '36893488147419103233'",
            "value.list[0] == 0.1 + 0.2 && 'x' in value.list && !('y' in value.list)",
            "value.at > timestamp('2026-04-03T10:00+01:00') && timestamp(value.at) < timestamp",
        ],
    );
}

#[test]
fn a_comparison_across_types_is_told() {
    for (filter, reason) in [
        ("value.text == 250", "== does not take string and int"),
        ("value.total != '120.5'", "!= does not take double and string"),
        ("value.city == true", "== does not take string and bool"),
        ("value.text in [250, 300]", "in does not take string and int"),
        ("value.items.exists(i, i.count == '7')", "== does not take double and string"),
        ("value.note == null && [value.text] == [250]", "== does not take string and int"),
        ("1 in value.address", "in does not take int and string"),
    ] {
        assert_eq!(on_order(filter), Ok(EvalError(reason.to_owned())), "{filter}");
    }
    assert_eq!(on_order("value.text == 250 || value.text == '250'"), Ok(Match));
    assert_eq!(on_order("value.total == null || value.note == 1"), Ok(NoMatch));
}

#[test]
fn filters_in_the_style_of_kafbat_work() {
    let token = PartView::Bytes(b"head.eyJzdWIiOiJhbm4ifQ.mark");
    let filter = "has(record.valueAsText) && has(record.value) && !has(record.key) && !has(record.keyAsText) \
        && has(record.headers) && record.headers.size() == 2 \
        && string(base64.decode(record.valueAsText.split('.')[1])).contains('ann')";
    assert_eq!(judge(filter, PartView::Null, token), Ok(Match));
    assert_eq!(on_order("has(record.keyAsText) && record.keyAsText.matches('^4')"), Ok(Match));
    assert_eq!(on_order("base64.encode(bytes(record.keyAsText)) == 'NDI='"), Ok(Match));
}
