//! Tests of the export of records as CSV.

use super::*;

fn exported(mut columns: ExportColumns, records: &[RecordView<'_>]) -> Vec<String> {
    if columns.scope != ColumnScope::Chosen {
        records.iter().for_each(|record| columns.add_columns(record).unwrap());
        columns.sort();
    }
    let rows = records.iter().map(|record| columns.row(record).unwrap());
    std::iter::once(columns.header()).chain(rows).map(|line| line.trim_end().to_owned()).collect()
}

fn with_value(json: &str) -> RecordView<'_> {
    RecordView { value: PartView::Bytes(json.as_bytes()), ..RecordView::default() }
}

#[test]
fn each_field_of_any_record_has_a_column_and_text_stays_text() {
    let headers = [(&b"h"[..], Some(&b"1"[..])), (b"h", Some(b"2")), (b"raw", Some(b"\xff"))];
    let late = ottla_schema::TypedJson::untyped(r#"{"late":"-12.30"}"#.to_owned());
    let records = [
        with_value(
            r#"{"a": {"b": "=1+1", "c": [1, 2]}, "a.b": 18446744073709551617, "zip": "01067"}"#,
        ),
        RecordView {
            key: PartView::Bytes(b"k"),
            offset: 1,
            timestamp: 1500,
            headers: &headers,
            ..with_value("plain")
        },
        RecordView {
            value: PartView::Decoded(&late),
            key: PartView::Bytes(&[0, 1]),
            ..with_value("")
        },
    ];
    assert_eq!(
        exported(ExportColumns::all(false), &records),
        [
            r#"partition,offset,timestamp,key,key_base64,value.a.b,value.a.c,"value[""a.b""]",value.zip,value,value.late,headers.h,headers_base64.raw,exact_json"#,
            r#"0,0,1970-01-01T00:00:00.000Z,,,"'=1+1","[1,2]",18446744073709551617,"01067",,,,,"#,
            r#"0,1,1970-01-01T00:00:01.500Z,"k",,,,,,"plain",,"[""1"",""2""]","/w==","{""headers.h"":[""1"",""2""]}""#,
            r#"0,0,1970-01-01T00:00:00.000Z,,"AAE=",,,,,,"-12.30",,,"#,
        ]
    );
    let chosen = ExportColumns::chosen(&["value.a".to_owned()]).unwrap();
    assert_eq!(
        exported(chosen, &records[..2]),
        ["value.a", r#""{""b"":""=1+1"",""c"":[1,2]}""#, r#""""#]
    );
    assert!(ExportColumns::chosen(&["zip".to_owned()]).unwrap_err().contains("value.zip"));
}

#[test]
fn an_export_fails_rather_than_lose_a_field() {
    let mut columns = ExportColumns::fields();
    columns.add_columns(&with_value(r#"{"a":1}"#)).unwrap();
    assert!(!columns.needs_mark && columns.row(&with_value(r#"{"b":1}"#)).is_err());
    columns.add_columns(&with_value(r#"{"a":"K\u00f6ln"}"#)).unwrap();
    assert!(columns.needs_mark);
    let wide: Vec<String> = (0..COLUMNS_MAX).map(|number| format!(r#""{number}":0"#)).collect();
    assert!(columns.add_columns(&with_value(&format!("{{{}}}", wide.join(",")))).is_err());
}

#[test]
fn a_chosen_column_does_not_hide_bytes_that_are_not_text() {
    let record = RecordView { key: PartView::Bytes(&[0, 0, 0, 7]), ..with_value("v") };
    let row = |names: &str| {
        let names: Vec<String> = names.split(',').map(str::to_owned).collect();
        ExportColumns::chosen(&names).unwrap().row(&record)
    };
    assert!(row("key,value").unwrap_err().ends_with("add key_base64 to --columns"));
    assert_eq!(row("key,key_base64").unwrap(), ",\"AAAABw==\"\r\n");
    assert_eq!(row("value").unwrap(), "\"v\"\r\n");
}

#[test]
fn a_chosen_field_that_no_record_has_is_named() {
    let mut columns =
        ExportColumns::chosen(&["offset", "value.city", "value.ctiy"].map(str::to_owned)).unwrap();
    columns.note_fields(&RecordView {
        value: PartView::Bytes(br#"{"city":"Bonn"}"#),
        ..RecordView::default()
    });
    assert_eq!(columns.unseen_fields(), ["value.ctiy"]);
}
