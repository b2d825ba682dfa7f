use super::FilterVerdict::{Lacking, Match, NoMatch, Unfit};
use super::*;
use crate::record::PartView;

const ORDER: &str = r#"{"city": "K\u00f6ln", "total": 120.5, "id": 9007199254740993, "note": null, "Order Date": "x",
    "address": {"zip": "01067"}, "items": [{"sku": "a", "count": 2}, {"sku": "b", "count": 7}], "text": "250"}"#;

fn judge(filter: &str, key: PartView<'_>, value: PartView<'_>) -> Result<FilterVerdict, String> {
    let headers = [(&b"tries"[..], Some(&b"1"[..])), (b"tries", Some(b"3")), (b"trace-id", None)];
    let (partition, offset, timestamp) = (2, 40, 1_795_370_400_000);
    let record =
        RecordView { topic: "t", partition, offset, timestamp, key, value, headers: &headers };
    filter
        .parse::<RecordFilter>()
        .unwrap_or_else(|mistake| panic!("{filter}: {mistake}"))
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
        ("value.absent != 1", Lacking),
        ("value.total > 200 && value.absent == 1", Lacking),
        ("value.note > 1", Lacking),
        ("value.city.deeper == 1", Lacking),
        ("value.items[2].sku == 'c'", Lacking),
        ("headers.other == 'x'", Lacking),
        ("value.text > 100", Unfit("> does not take string and int".to_owned())),
        ("value.total", Unfit("the filter gives neither true nor false".to_owned())),
    ] {
        assert_eq!(on_order(filter), Ok(verdict), "{filter}");
    }
    let total = |value| judge("value.total > 100", PartView::Null, value).unwrap();
    for value in [PartView::Null, PartView::Bytes(b"text"), PartView::Bytes(br#"{"total":500,"#)] {
        assert_eq!(total(value), Lacking);
    }
    assert!(matches!(total(PartView::Bytes(b"\0\0\0\0\x07\x02")), Unfit(_)));
    assert_eq!(total(PartView::Decoded(r#"{"total":"120.50"}"#)), Match);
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
        let mistake = filter.parse::<RecordFilter>().unwrap_err();
        assert!(
            mistake.column == column && mistake.reason.starts_with(reason),
            "{filter}: {mistake}"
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

/// A network thread has twice this stack.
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
                    Err(mistake) => {
                        assert_eq!(mistake.reason, "the filter nests too deeply", "{filter}")
                    }
                }
            }
        }
        let deep = format!(r#"{{"a":{}{}}}"#, "[".repeat(50_000), "]".repeat(50_000));
        assert!(matches!(
            judge("size(value.a) > 0", PartView::Null, PartView::Bytes(deep.as_bytes())),
            Ok(Unfit(_))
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
