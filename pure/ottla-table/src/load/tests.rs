//! Tests of loading CSV and JSON files as records.

use ottla_schema::{JsonStyle, SchemaFormat};

use super::*;

/// The rows as `NUMBER KEY VALUE`, and then the refusal. The outcome must not depend on the size of the pieces.
fn load_for(bytes: &[u8], options: &LoadOptions, schemas: LoadSchemas<'_>) -> Vec<String> {
    let [whole, others @ ..] = [1 << 20, 1, 7].map(|size| {
        let mut loader = TableLoader::new(options.clone());
        let mut rows = Vec::new();
        for piece in bytes.chunks(size).chain([&[][..]]) {
            loader.push(piece);
            rows.extend(std::iter::from_fn(|| loader.next_row(schemas)).map(|row| match row {
                Ok(row) => format!(
                    "{} {}{}",
                    row.number,
                    row.key.map_or(String::new(), |key| String::from_utf8(key).unwrap() + " "),
                    String::from_utf8(row.value.unwrap()).unwrap()
                ),
                Err(refusal) => refusal,
            }));
        }
        rows
    });
    assert!(others.iter().all(|other| *other == whole), "{whole:?} {others:?}");
    whole
}

fn load(text: &str, options: LoadOptions) -> Vec<String> {
    load_for(text.as_bytes(), &options, LoadSchemas::default())
}

fn values(rows: Vec<String>) -> Vec<String> {
    rows.iter().map(|row| row.split_once(' ').unwrap().1.to_owned()).collect()
}

fn csv() -> LoadOptions {
    LoadOptions::default()
}

fn json() -> LoadOptions {
    LoadOptions { format: TableFormat::Json, ..csv() }
}

#[test]
fn every_form_of_a_spreadsheet_gives_the_same_records() {
    let expected = [
        r#"{"id":1,"city":"Köln €","note":"a,b;\"c\"\nd"}"#,
        r#"{"id":2,"city":"Zoë","note":null}"#,
    ];
    let table = "id~city~note¶1~Köln €~\"a,b;\"\"c\"\"\nd\"¶¶~~¶2~Zoë~";
    let titles =
        ["", "Orders¶", "Orders~~¶~~¶", "Orders, all¶¶", "Made on:~2026-01-31¶¶", "sep=~¶"];
    for (delimiter, title) in
        [",", ";", "\t"].into_iter().flat_map(|one| titles.map(|title| (one, title)))
    {
        for (line_end, last) in [("\n", ""), ("\r\n", "¶¶"), ("\r", "¶")] {
            let text =
                format!("{title}{table}{last}").replace('~', delimiter).replace('¶', line_end);
            let marked = format!("\u{feff}{text}");
            let files = [
                marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
                marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
                text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
                encoding_rs::WINDOWS_1252.encode(&text).0.into_owned(),
                marked.into_bytes(),
                text.clone().into_bytes(),
            ];
            for file in files {
                assert_eq!(
                    values(load_for(&file, &csv(), LoadSchemas::default())),
                    expected,
                    "{text:?}"
                );
            }
        }
    }
}

/// The loader buffers the first rows as one sample, so the test needs many rows for some of them to be split between input pieces.
#[test]
fn rows_keep_their_numbers_and_cells_across_pieces() {
    let rows = (1..=60).map(|id| format!("{id};\"ö\"\"\r\n\"\r\n\r\n"));
    let expected = (1..=60).map(|id| format!(r#"{} {{"a":{id},"b":"ö\"\r\n"}}"#, 2 * id));
    assert_eq!(
        load(&format!("a;b\r\n{}", rows.collect::<String>()), csv()),
        expected.collect::<Vec<_>>()
    );
}

#[test]
fn a_cell_becomes_a_number_only_if_nothing_is_lost() {
    let cell = |text: &str, options| {
        let row = load(&format!("a;b\n{text};x"), options).remove(0);
        row.strip_prefix(r#"2 {"a":"#).unwrap().strip_suffix(r#","b":"x"}"#).unwrap().to_owned()
    };
    for number in
        ["0", "-5", "12.50", "0.001", "1.5e-05", "9007199254740991", "0.30000000000000004", "true"]
    {
        assert_eq!(cell(number, csv()), number);
    }
    let texts = "01067 9007199254740993 1,5 1.234 03/04/2026 1e5 +49 -0 .5 5. 0.12345678901234567890 1.2.3 NaN";
    for text in texts.split(' ').chain([" 7"]) {
        assert_eq!(cell(text, csv()), format!("\"{text}\""));
    }
    let german = || LoadOptions {
        decimal: Some(DecimalMark::Comma),
        dates: Some(DateOrder::DayFirst),
        ..csv()
    };
    for (text, json) in [
        ("1,5", "1.5"),
        ("1\u{a0}234,5", "1234.5"),
        ("-1.234,50", "-1234.50"),
        ("1.5", "\"1.5\""),
        ("3.4.2026", "\"2026-04-03\""),
    ] {
        assert_eq!(cell(text, german()), json);
    }
    assert_eq!(cell("7", LoadOptions { text_fields: vec!["a".to_owned()], ..csv() }), "\"7\"");
}

#[test]
fn a_refusal_names_its_row_and_the_flag() {
    for (text, loaded, refusal) in [
        ("a,b\n1,2\n\n3,4,5\n6,7", 1, "row 4: it has 3 cells, but the header has 2"),
        ("a,b\n\"x\ny\",2\nz", 1, "row 3: it has 1 cell, but the header has 2; --short-rows"),
        ("a,b\n1,2\n3,\"open\n4,5\n", 1, "row 3: a quoted cell"),
        ("a,b\n1,\"x\"y\n", 0, "row 2: a quoted cell"),
        (
            "1,Bob\n2,Al",
            0,
            "row 1 has \"1\", so it does not look like a header; add --header-row 1",
        ),
        ("a,b\nx,y,z\nu,v,w", 0, "the header may be row 1 or row 2"),
        ("a,a\n1,2", 0, "row 1: two columns are called \"a\""),
        ("[{\"a\":1}]", 0, "the input looks like JSON"),
        ("PK\x03\x04", 0, "the input is a ZIP archive"),
        ("a,b\n1,2\n3,\0", 1, "row 3: the input has a zero byte"),
    ] {
        let rows = load(text, csv());
        assert!(
            rows.len() == loaded + 1 && rows[loaded].starts_with(refusal),
            "{text:?}: {rows:?}"
        );
    }
    let mixed = load_for(b"a,b\n1,\xc3\xb6\n2,\xf6\n", &csv(), LoadSchemas::default());
    assert!(mixed[1].starts_with("row 3: the input began as UTF-8"), "{mixed:?}");
}

#[test]
fn flags_decide_what_a_file_leaves_open() {
    let names = vec!["id".to_owned(), "name".to_owned()];
    let key_field = Some("id".to_owned());
    assert_eq!(
        load("007,Bob", LoadOptions { columns: names, key_field, ..csv() }),
        [r#"1 007 {"id":"007","name":"Bob"}"#]
    );
    assert_eq!(
        load(
            "a,b\n1,2,3\n4",
            LoadOptions { header_row: Some(1), first_row: 3, allows_short_rows: true, ..csv() }
        ),
        [r#"3 {"a":4,"b":null}"#]
    );
    assert_eq!(load("name\nDoe, J\nRoe\nPoe", csv())[0], r#"2 {"name":"Doe, J"}"#);
    assert_eq!(load(",a,b,\n0,x,y,\n,a,b,\n", csv()), [r#"2 {"column_1":0,"a":"x","b":"y"}"#]);
    assert_eq!(load("name,due\nAnn,TBD\nBob,2026-01-02", csv()).len(), 2);
    assert_eq!(load("a, b\n1, 2", csv()), [r#"2 {"a":1,"b":2}"#]);
    assert_eq!([load("", csv()), load("a,b\n", csv())], [[""; 0]; 2]);
}

#[test]
fn guesses_are_told() {
    let mut loader = TableLoader::new(csv());
    [&b"K\xf6ln\nzip;price\n01067;1,5\n50667;2"[..], b""]
        .into_iter()
        .for_each(|piece| loader.push(piece));
    assert_eq!(std::iter::from_fn(|| loader.next_row(LoadSchemas::default())).count(), 2);
    let notes = loader.notes();
    let wanted = [
        "--encoding",
        "the header is row 2",
        "\"01067\" in row 3 make its numbers text",
        "\"1,5\" in row 3",
    ];
    assert!(
        notes.len() == 4 && notes.iter().zip(wanted).all(|(note, part)| note.contains(part)),
        "{notes:?}"
    );
}

#[test]
fn json_is_an_array_or_documents_and_keeps_its_digits() {
    let expected = [r#"1 {"a":1.10,"b":"x ]\" y"}"#, "2 18446744073709551617", r#"3 {"a":[1,{}]}"#];
    let documents =
        ["{\n \"a\": 1.10, \"b\": \"x ]\\\" y\"\n}", "18446744073709551617", "{\"a\": [1, {}]}"];
    for text in [documents.join("\r\n"), format!("\u{feff}[\n{}\n]\n", documents.join(","))] {
        assert_eq!(load(&text, json()), expected);
    }
    for (text, refusal) in [
        ("[{},\n{\n\"a\":}]", "document 2, line 3: this is not JSON: expected value"),
        ("[{}", "document 2, line 1: the input ends before the ]"),
        ("[{} {}]", "document 2, line 1: a comma"),
        ("{}\n{\"a\":", "document 2, line 2: this is not JSON: EOF"),
        ("{},{}", "document 2, line 1: this is not JSON"),
    ] {
        let rows = load(text, json());
        assert!(rows.len() == 2 && rows[1].starts_with(refusal), "{text:?}: {rows:?}");
    }
    let keyed =
        load(r#"{"a":{"b":"k"}} {}"#, LoadOptions { key_field: Some("a.b".to_owned()), ..json() });
    assert_eq!(
        keyed,
        [r#"1 k {"a":{"b":"k"}}"#, r#"document 2, line 1: it has no field "a.b" for the key"#]
    );
}

#[test]
fn a_schema_decides_the_type_of_each_cell() {
    let avro = r#"{"type":"record","name":"R","fields":[{"name":"zip","type":"string"},{"name":"id","type":"long"},
        {"name":"total","type":["null","double"]},{"name":"paid","type":"boolean"},
        {"name":"at","type":{"type":"long","logicalType":"timestamp-millis"}},
        {"name":"to","type":["null",{"type":"record","name":"A","fields":[{"name":"tags","type":{"type":"array","items":"int"}}]}]}]}"#;
    let protobuf = r#"syntax = "proto3"; import "google/protobuf/timestamp.proto"; message R { string zip = 1; int64 id = 2;
        double total = 3; bool paid = 4; google.protobuf.Timestamp at = 5; A to = 6; message A { repeated int32 tags = 1; } }"#;
    let json_schema = r##"{"properties":{"zip":{"type":"string"},"id":{"$ref":"#/$defs/id"},"total":{"type":"number"},
        "paid":{"type":"boolean"},"to":{"type":"object","properties":{"tags":{"type":"array"}}}},"$defs":{"id":{"type":"integer"}}}"##;
    let table = b"zip;id;total;paid;at;to.tags\n50667;9007199254740993;1,5;TRUE;03/04/2026 9:05;[1, 2]\n1;02;;no;2026-01-01T00:00:00Z;";
    let decided = LoadOptions {
        decimal: Some(DecimalMark::Comma),
        dates: Some(DateOrder::MonthFirst),
        utc_offset: "Z".parse().ok(),
        ..csv()
    };
    for (format, text, zone, empty) in [
        (SchemaFormat::Avro, avro, "Z", [r#""total":null,"#, r#","to":null"#]),
        (SchemaFormat::Protobuf, protobuf, "Z", ["", ""]),
        (SchemaFormat::Json, json_schema, "", ["", ""]),
    ] {
        let schema = ParsedSchema::parse(format, text, &[]).unwrap();
        let schemas = LoadSchemas { key: None, value: Some(TargetSchema(&schema, &[])) };
        let rows = values(load_for(table, &decided, schemas));
        let expected = [
            format!(
                r#"{{"zip":"50667","id":9007199254740993,"total":1.5,"paid":true,"at":"2026-03-04T09:05:00{zone}","to":{{"tags":[1,2]}}}}"#
            ),
            format!(
                r#"{{"zip":"1","id":2,{}"paid":false,"at":"2026-01-01T00:00:00Z"{}}}"#,
                empty[0], empty[1]
            ),
        ];
        assert_eq!(rows, expected);
        rows.iter().for_each(|row| drop(schema.from_json_in(JsonStyle::Plain, &[], row).unwrap()));
        let refusal = |options: LoadOptions| load_for(table, &options, schemas).remove(0);
        assert!(refusal(csv()).starts_with(
            r#"row 2: column "total": "1,5" depends on the decimal mark; add --decimal"#
        ));
        let lacking = [
            LoadOptions { dates: None, ..decided.clone() },
            LoadOptions { utc_offset: None, ..decided.clone() },
        ];
        for (options, flag) in lacking.into_iter().zip(["--dates", "--utc-offset"]) {
            assert_eq!(refusal(options).contains(flag), format != SchemaFormat::Json);
        }
    }
}

#[test]
fn a_date_in_the_other_order_is_refused_and_a_short_year_is_told() {
    let mut loader = TableLoader::new(LoadOptions { dates: Some(DateOrder::MonthFirst), ..csv() });
    loader.push(b"id;day\n1;03/04/26\n2;25/04/2026\n");
    loader.push(b"");
    let mut next = || loader.next_row(LoadSchemas::default()).unwrap();
    assert_eq!(next().unwrap().value.unwrap(), br#"{"id":1,"day":"03/04/26"}"#);
    let refusal = next().unwrap_err();
    let wanted = r#"row 3: column "day": "25/04/2026" is a date only with --dates dmy"#;
    assert!(refusal.starts_with(wanted), "{refusal}");
    let notes = loader.notes();
    assert!(notes.len() == 1 && notes[0].contains(r#""03/04/26" in row 2"#), "{notes:?}");
}

#[test]
fn a_count_of_days_or_seconds_is_no_timestamp() {
    let avro = r#"{"type":"record","name":"R","fields":[{"name":"id","type":"long"},
        {"name":"at","type":{"type":"long","logicalType":"timestamp-millis"}}]}"#;
    let schema = ParsedSchema::parse(SchemaFormat::Avro, avro, &[]).unwrap();
    let schemas = LoadSchemas { key: None, value: Some(TargetSchema(&schema, &[])) };
    for (cell, is_refused) in
        [("46023", true), ("1767225600", true), ("1767225600000", false), ("0", false)]
    {
        let row = load_for(format!("id,at\n1,{cell}").as_bytes(), &csv(), schemas).remove(0);
        assert_eq!(row.contains("seems to count days or seconds"), is_refused, "{row}");
    }
}

/// The lines of the plan, and then the notes.
fn plan_and_notes(text: &str, options: LoadOptions) -> Vec<String> {
    let mut loader = TableLoader::new(options);
    loader.push(text.as_bytes());
    loader.push(b"");
    while loader.next_row(LoadSchemas::default()).transpose().unwrap().is_some() {}
    [loader.plan().unwrap(), loader.notes()].concat()
}

#[test]
fn a_flag_that_is_never_set_gets_a_note() {
    let notes = plan_and_notes("id,active,deleted\n1,t,f\n2,f,NA\n", csv());
    assert!(notes.last().unwrap().ends_with("the type boolean makes them false"), "{notes:?}");
}

#[test]
fn a_column_has_one_type_and_the_plan_names_it() {
    let table = ",zip,excel,pg,n,name,version,day,code\n\
        0,50667,TRUE,t,1,NULL,2026.1.5,3.4.2026,\"7\"\n1,01067,False,f,NULL,\"NULL\",2026.2.1,NA,\"8\"\n";
    let options = || LoadOptions { dates: Some(DateOrder::DayFirst), ..csv() };
    assert_eq!(
        values(load(table, options())),
        [
            r#"{"column_1":0,"zip":"50667","excel":true,"pg":true,"n":1,"name":null,"version":"2026.1.5","day":"2026-04-03","code":"7"}"#,
            r#"{"column_1":1,"zip":"01067","excel":false,"pg":false,"n":null,"name":"NULL","version":"2026.2.1","day":null,"code":"8"}"#,
        ]
    );
    let columns = "columns column_1 (number), zip (text), excel (boolean), pg (boolean), n (number), \
        name (auto), version (text), day (date), code (text)";
    assert_eq!(
        plan_and_notes(table, options())[..2],
        ["delimiter \",\", header in row 1", columns]
    );
    assert_eq!(load(",name\n0,Ann\n1,Bob", csv())[0], r#"2 {"column_1":0,"name":"Ann"}"#);
}

#[test]
fn flags_change_single_columns() {
    let options = || LoadOptions {
        types: vec!["zip=integer".parse().unwrap(), "tags=json".parse().unwrap()],
        renamed: vec!["Full Name=name".parse().unwrap()],
        dropped: vec!["id".to_owned()],
        null_words: vec!["zip=-".to_owned()],
        key_field: Some("id".to_owned()),
        ..csv()
    };
    let table = "id,Full Name,zip,tags\n1,-,01067,[1]\n2,Bob,-,\n";
    assert_eq!(
        load(table, options()),
        [
            r#"2 1 {"name":"-","zip":1067,"tags":[1]}"#,
            r#"3 2 {"name":"Bob","zip":null,"tags":null}"#
        ]
    );
    let columns = r#"columns id (dropped), "Full Name" as name (text), zip (integer), tags (json)"#;
    assert_eq!(plan_and_notes(table, options())[1], columns);
    assert!(load("id,zip\n1,2", options())[0].starts_with("row 1: there is no column \"tags\""));
}

#[test]
fn no_row_vanishes_in_silence() {
    for first in ["2026-04-03 10:00:00,INFO", "ann@example.org,Ann", "x,True", "9:05,up"] {
        let refusal = load(&format!("{first}\n{first} \n"), csv()).remove(0);
        assert!(refusal.contains("does not look like a header"), "{first}: {refusal}");
    }
    let stray = "1\t\"Hello\t5\n2\tplain\t6\n3\tsay it\"\t7\n";
    assert_eq!(load(&format!("id\ttext\tn\n{stray}"), csv()).len(), 3);
    let late = format!("id\ttext\tn\n{}{stray}", "0\tx\t0\n".repeat(50));
    assert!(load(&late, csv())[50].contains("--quotes none"));
    assert_eq!(load(&late, LoadOptions { quoting: Some(CellQuoting::None), ..csv() }).len(), 53);
    let notes = plan_and_notes(&format!("id,text,n\n,,\n{}", stray.replace('\t', ",")), csv());
    assert!(
        notes[2].starts_with("row 2 has only empty") && notes[3].contains("look like rows"),
        "{notes:?}"
    );
    assert!(plan_and_notes("name\nAnn\n\n\nBob\n", csv())[2].starts_with("2 rows have only empty"));
}

#[test]
fn a_header_with_several_names_is_no_table_of_one_column() {
    let typed =
        "id, name, tags\na, Ann , \"tea\"\nb, Bob, \"tea, cup\" \nc, Cy, \"tea, cup, pot\"\n";
    assert_eq!(
        values(load(typed, csv()))[..2],
        [r#"{"id":"a","name":"Ann","tags":"tea"}"#, r#"{"id":"b","name":"Bob","tags":"tea, cup"}"#]
    );
    let joined = format!(
        "id,name,remark\n{}",
        "a,Ann,fine\nb,Bob,late, again\nc,Cy,wet, torn, late\n".repeat(20)
    );
    assert!(load(&joined, csv())[1].starts_with("row 3: it has 4 cells, but the header has 3"));
}

#[test]
fn an_unclosed_quote_is_refused_long_before_the_end_of_the_file() {
    let mut loader = TableLoader::new(csv());
    loader.push(b"a,b\n1,\"open\n");
    let piece = "2,plain\n".repeat(1 << 17);
    let refusal = (0..9).find_map(|_| {
        loader.push(piece.as_bytes());
        loader.next_row(LoadSchemas::default())
    });
    assert!(refusal.unwrap().unwrap_err().starts_with("row 2: a quoted cell goes on for 8 MiB"));
}

#[test]
fn a_slow_input_gets_its_plan_from_fewer_rows() {
    let options = LoadOptions { delimiter: ",".parse().ok(), header_row: Some(1), ..csv() };
    let mut loader = TableLoader::new(options);
    loader.push(b"a,b\n1,x\n");
    assert_eq!(loader.next_row(LoadSchemas::default()), None);
    loader.stop_sampling();
    let row = loader.next_row(LoadSchemas::default()).unwrap().unwrap();
    assert_eq!(row.value.unwrap(), br#"{"a":1,"b":"x"}"#);
}

#[test]
fn the_exports_of_other_programs_fit_a_schema() {
    let avro = r#"{"type":"record","name":"R","fields":[{"name":"order_id","type":"long"},
        {"name":"qty","type":["null","int"]},{"name":"paid","type":["null","boolean"]},
        {"name":"at","type":["null",{"type":"long","logicalType":"timestamp-millis"}]}]}"#;
    let schema = ParsedSchema::parse(SchemaFormat::Avro, avro, &[]).unwrap();
    let schemas = LoadSchemas { key: None, value: Some(TargetSchema(&schema, &[])) };
    let table = b",Order ID,QTY,Paid,at\n0,1e+05,3.0,t,2026-04-03 09:05:00 UTC\n1,2,NULL,\\N,2026-04-03 09:05:00 +0200\n";
    let rows = values(load_for(table, &csv(), schemas));
    assert_eq!(
        rows,
        [
            r#"{"order_id":100000,"qty":3,"paid":true,"at":"2026-04-03T09:05:00Z"}"#,
            r#"{"order_id":2,"qty":null,"paid":null,"at":"2026-04-03T09:05:00+0200"}"#,
        ]
    );
    rows.iter().for_each(|row| drop(schema.from_json_in(JsonStyle::Plain, &[], row).unwrap()));
    for (table, refusal) in [
        ("qty,remark\n1,x", "--drop"),
        ("qty,paid\n3.5,t", "not an integer"),
        ("qty,paid\n?,t", "--null-word"),
    ] {
        let row = load_for(table.as_bytes(), &csv(), schemas).remove(0);
        assert!(row.contains(refusal), "{row}");
    }
}

#[test]
fn the_files_of_databases_keep_their_empty_texts_and_escapes() {
    let notes = |text: &str| {
        let mut loader = TableLoader::new(csv());
        [text.as_bytes(), b""].iter().for_each(|piece| loader.push(piece));
        while loader.next_row(LoadSchemas::default()).is_some() {}
        loader.notes().join("\n")
    };
    assert_eq!(
        values(load("id,note\n1,\"\"\n2,\n", csv())),
        [r#"{"id":1,"note":""}"#, r#"{"id":2,"note":null}"#]
    );
    assert!(notes("id,note\n1,\"\"\n2,\"tea\"\n").contains("count as having no value"));
    let copy = "id\tnote\n1\t\"a\\nb\\\\n\n2\t\\N\n3\t\\\\N\n4\t\n";
    assert!(notes(copy).contains("--quotes backslash"));
    assert_eq!(
        values(load(copy, LoadOptions { quoting: Some(CellQuoting::Backslash), ..csv() })),
        [
            r#"{"id":1,"note":"\"a\nb\\n"}"#,
            r#"{"id":2,"note":null}"#,
            r#"{"id":3,"note":"\\N"}"#,
            r#"{"id":4,"note":""}"#
        ]
    );
    let schema = r#"{"type":"record","name":"R","fields":[{"name":"a","type":["null","string"]},
        {"name":"b","type":["null",{"type":"enum","name":"E","symbols":["X"]}]}]}"#;
    let schema = ParsedSchema::parse(SchemaFormat::Avro, schema, &[]).unwrap();
    let schemas = LoadSchemas { key: None, value: Some(TargetSchema(&schema, &[])) };
    assert_eq!(
        values(load_for(b"a,b\n\"\",X\nx,\"\"\n", &csv(), schemas)),
        [r#"{"a":"","b":"X"}"#, r#"{"a":"x","b":null}"#]
    );
    let german = "value.a;value.b\n1.234;1,5\n";
    assert!(load(german, csv())[0].contains("depends on the decimal mark"));
    let options = LoadOptions {
        layout: Some(FileLayout::Export),
        decimal: Some(DecimalMark::Comma),
        ..csv()
    };
    let large = "value.a;value.b;value.ip;value.text\n2.000.000;1,5E+03;192.168.100.200;\"1,5\"\n";
    assert_eq!(
        values(load(large, options.clone())),
        [r#"{"a":2000000,"b":1.5E+03,"ip":"192.168.100.200","text":"1,5"}"#]
    );
    assert_eq!(
        values(load("value.a,value.b\n\"1,5\",2\n", options.clone())),
        [r#"{"a":1.5,"b":2}"#]
    );
    for options in [csv(), options.clone()] {
        assert_eq!(
            values(load("value.a;value.b\n1.234e-7;2\n", options)),
            [r#"{"a":1.234e-7,"b":2}"#]
        );
    }
    assert_eq!(
        values(load("value.a\tvalue.b\n\"1,5\"\t2\n", options.clone())),
        [r#"{"a":"1,5","b":2}"#]
    );
    assert_eq!(values(load(german, options)), [r#"{"a":1234,"b":1.5}"#]);
    let addresses = "value.ip;value.n\n192.168.100.200;1\n";
    assert_eq!(values(load(addresses, csv())), [r#"{"ip":"192.168.100.200","n":1}"#]);
    let saved_export = "value.zip,value.n\n01067,1\n50667,2\n";
    assert_eq!(
        values(load(saved_export, csv())),
        [r#"{"zip":"01067","n":1}"#, r#"{"zip":"50667","n":2}"#]
    );
    assert!(notes(saved_export).contains("lost their quotes"));
}

#[test]
fn a_time_in_another_unit_is_rejected_in_any_input() {
    for (unit, accepted) in [("millis", 3), ("micros", 6), ("nanos", 9)] {
        let schema = format!(r#"{{"type":"long","logicalType":"timestamp-{unit}"}}"#);
        let schema = ParsedSchema::parse(SchemaFormat::Avro, &schema, &[]).unwrap();
        for zeros in [0, 3, 6, 9] {
            let time = format!("1767225600{}", "0".repeat(zeros));
            assert_eq!(
                schema.from_json_in(JsonStyle::Plain, &[], &time).is_ok(),
                zeros == accepted,
                "{time} {unit}"
            );
            assert!(schema.from_json(&[], &time).is_ok());
        }
    }
}
