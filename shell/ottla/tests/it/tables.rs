//! Tests of the commands that produce a CSV or JSON table to a topic, query the topic, and export the result.

use crate::shell::BashSession;

fn session() -> BashSession {
    BashSession::new("", "exec ottla server --listen 127.0.0.1:0 --data data")
}

/// The exit code, the output and the errors of a line whose commands use the node.
fn run(session: &BashSession, line: &str) -> (i32, String, String) {
    let ended = session.run(&format!("export OTTLA_BOOTSTRAP=$B; {line}"));
    (ended.code.unwrap(), ended.out, ended.err)
}

fn out(session: &BashSession, line: &str) -> String {
    let (code, out, err) = run(session, line);
    assert_eq!(code, 0, "{line}: {err}");
    out
}

#[test]
fn a_refusal_says_which_rows_were_sent_and_the_load_goes_on_from_there() {
    let session = session();
    session.folder.file("t.csv", "id;zip\n1;01067\n\n2;50667\n3\n4;x\n");
    let (code, shown, _) = run(&session, "ottla produce t t.csv --key-field id --dry-run");
    assert_eq!(
        (code, shown.as_str()),
        (2, "1\t{\"id\":1,\"zip\":\"01067\"}\n2\t{\"id\":2,\"zip\":\"50667\"}\n")
    );
    assert_eq!(run(&session, "ottla topic describe t").0, 5);
    let (code, _, err) = run(&session, "ottla produce t -i csv < t.csv");
    assert!(code == 2 && err.contains("error: row 5: it has 1 cell"), "{err}");
    assert!(err.ends_with("sent rows 2 to 4 (2 records); to go on, add --first-row 5\n"), "{err}");
    out(&session, "ottla produce t -i csv --first-row 5 --short-rows < t.csv");
    let all = out(&session, "ottla consume t -o csv --columns value.id,value.zip -e");
    assert_eq!(
        all,
        "\u{feff}value.id,value.zip\r\n1,\"01067\"\r\n2,\"50667\"\r\n3,\r\n4,\"x\"\r\n"
    );

    let (code, _, err) = run(&session, "ottla produce once -i csv --transactional-id x < t.csv");
    assert!(code == 2 && err.contains("nothing was committed"), "{err}");
    assert_eq!(out(&session, "ottla consume once --count"), "0\n");
    out(&session, "ottla topic create keyed -c cleanup.policy=compact");
    let (code, _, err) =
        run(&session, r#"echo '[{"k":null}]' | ottla produce keyed -i json --key-field k"#);
    assert!(code == 1 && err.contains("has acknowledged none of document 1"), "{err}");
}

#[test]
fn a_line_that_the_cluster_rejects_is_named() {
    let session = session();
    out(&session, "ottla topic create keyed -c cleanup.policy=compact");
    let keyed = r#"{"key":"k","value":"v"}"#;
    session.folder.file("t.jsonl", &[keyed, r#"{"value":"v"}"#, keyed].join("\n"));
    let (code, _, err) = run(&session, "ottla produce keyed -i jsonl < t.jsonl");
    assert!(code == 1 && err.contains("sent lines 1 to 3 (2 records), except line 2,"), "{err}");
    assert!(err.ends_with("; no later one was sent\n"), "{err}");
}

#[test]
fn questions_stop_at_their_end_and_tell_what_they_left_out() {
    let session = session();
    session.folder.file("in", "a:{\"n\":1}\nb:{\"n\":2}\nc:{\"n\":3}\na:{\"n\":4,\"o\":{\"x\":\"=1\"}}\nc:\nd:{\"n\":\"many\"}\n");
    out(&session, "ottla produce t -K : -Z < in");
    let (code, count, err) = run(&session, "ottla consume t --count --where 'value.n > 1'");
    assert_eq!((code, &*count), (1, "3\n"));
    let notes = "note: 1 record was left out: a field of the filter is missing\n\
        note: 1 record was left out: the filter fails, first on t/0@5: > does not take string and int\n";
    assert!(err.starts_with(notes), "{err}");
    assert_eq!(out(&session, "ottla consume t --from 1 --until 3 -f %o"), "12");
    assert_eq!(out(&session, "ottla consume t --last-by-key -f %k%o"), "b1a3d5");
    // The filter applies to the latest value of each key, so an earlier value does not match.
    assert_eq!(
        out(
            &session,
            "ottla consume t --last-by-key --where 'type(value.n) == double && value.n < 3' -f %k"
        ),
        "b"
    );
    let table = out(&session, "ottla consume t --last-by-key -n 2 -o csv | cut -d, -f2,4-");
    assert_eq!(table, "offset,key,value.n,value.o.x\r\n1,\"b\",2,\r\n3,\"a\",4,\"'=1\"\r\n");
    let (code, _, err) = run(&session, "ottla consume t --where 'value.n = 1'");
    assert!(
        code == 2 && err.ends_with("column 9: write == to compare\nvalue.n = 1\n        ^\n"),
        "{err}"
    );
    assert_eq!(
        out(
            &session,
            "ottla consume t -g g -e --where 'key == \"b\"' -f %o; ottla consume t -g g -e"
        ),
        "1"
    );
}

#[test]
fn an_emptied_topic_keeps_its_offsets_and_a_compacted_one_names_the_cure() {
    let session = session();
    out(&session, "ottla topic create t -p 3; seq 9 | sed 's/$/:x/' | ottla produce t -K :");
    assert_eq!(
        out(&session, "ottla topic empty t --dry-run"),
        "t would be emptied of up to 9 records\n"
    );
    assert_eq!(
        out(&session, "ottla consume t --count; ottla topic empty t; ottla consume t --count"),
        "9\nt emptied\n0\n"
    );
    assert_ne!(out(&session, "echo 1:y | ottla produce t -K :; ottla consume t -e -f %o"), "0");
    let (code, _, err) =
        run(&session, "ottla topic create c -c cleanup.policy=compact; ottla topic empty c");
    assert!(code == 1 && err.contains("set cleanup.policy=compact,delete"), "{err}");
}

#[test]
fn an_export_loads_again_and_tells_of_its_guard() {
    let session = session();
    let lines = [
        r#"{"key":"ann","value":{"phone":"+49 221","zip":"50667","note":null},"headers":{"h":"1"}}"#,
        r#"{"key":"bob","value":"plain"}"#,
        r#"{"key":"bob","value":null}"#,
    ];
    session.folder.file("in", &lines.join("\n"));
    out(&session, "ottla produce a -i jsonl in");
    let (_, _, err) = run(&session, "ottla consume a -o csv > a.csv");
    assert!(err.starts_with("note: 1 cell has got an apostrophe"), "{err}");
    let (_, file, err) = run(&session, "ottla consume a -o csv --no-formula-guard");
    assert!(file.contains(",\"+49 221\",") && err.is_empty(), "{file}{err}");
    let (_, _, err) = run(&session, "ottla produce b a.csv --keep-timestamp");
    assert!(
        err.contains("plan: the file is an export") && err.ends_with("sent 3 records\n"),
        "{err}"
    );
    let records = |topic| out(&session, &format!("ottla consume {topic} -e -o jsonl"));
    assert_eq!(records("b"), records("a").replace(r#""topic":"a""#, r#""topic":"b""#));
}

#[test]
fn a_key_in_two_partitions_has_one_state_and_a_late_timestamp_hides_no_record() {
    let session = session();
    let send = |records: &[(&str, &str, i32, i64)]| {
        let lines = records.iter().map(|(key, value, partition, time)| {
            format!(
                r#"{{"key":"{key}","value":{value},"partition":{partition},"timestamp":{time}}}"#
            )
        });
        session.folder.file("in", &lines.collect::<Vec<_>>().join("\n"));
        out(&session, "ottla produce t -i jsonl --keep-partition --keep-timestamp in");
    };
    out(&session, "ottla topic create t -p 2 -c retention.ms=-1");
    send(&[("a", "1", 1, 30), ("b", "2", 1, 10), ("a", "3", 0, 20), ("b", "null", 0, 40)]);
    let (_, state, err) = run(&session, "ottla consume t --last-by-key -f %k=%v");
    assert!(
        state == "a=1" && err.starts_with("note: 2 keys lie in several partitions"),
        "{state} {err}"
    );
    assert_eq!(out(&session, r"ottla consume t --until @25ms -f '%v\n' | sort"), "2\n3\n");
    assert_eq!(out(&session, "ottla consume t --from @15ms --until @25ms -f %v"), "3");
    send(&[("a", "4", 0, 30)]);
    let (code, state, err) = run(&session, "ottla consume t --last-by-key");
    assert!(code == 1 && state.is_empty() && err.contains("with the same timestamp"), "{err}");
}

#[test]
fn the_partitioner_of_librdkafka_puts_keys_where_kcat_does() {
    let session = session();
    out(
        &session,
        "ottla topic create a -p 7; ottla topic create b -p 7; seq 20 | sed 's/$/:x/' > in",
    );
    out(&session, "ottla produce a in -K : --partitioner crc32; ottla cat -b $B -P -t b -K : < in");
    let places = |topic| out(&session, &format!(r"ottla consume {topic} -e -f '%k %p\n' | sort"));
    assert_eq!(places("a"), places("b"));
}

#[test]
fn a_field_of_a_line_that_is_not_sent_is_named() {
    let (_, _, err) =
        run(&session(), r#"echo '{"ts":17,"value":21.5}' | ottla produce t -i jsonl"#);
    assert!(err.starts_with("note: line 1: the field ts is not sent"), "{err}");
}

#[cfg(target_os = "linux")]
#[test]
fn output_that_cannot_be_written_is_a_failure() {
    let session = session();
    out(&session, "echo 1 | ottla produce t");
    for command in ["consume t --count", "consume t -o csv --where false", "topic list", "version"]
    {
        let (code, _, err) = run(&session, &format!("ottla {command} > /dev/full"));
        assert!(code == 1 && err.contains("cannot write to standard output"), "{command}: {err}");
    }
}

#[test]
fn tables_keep_their_columns_and_their_numbers() {
    let session = session();
    let sparse = format!("a,b\n{}1,6.5\n", "1,NA\n".repeat(1200));
    for (text, flags, last) in [
        (
            "topic,partition,offset,timestamp\nx,0,5,7\n",
            "",
            r#"{"topic":"x","partition":0,"offset":5,"timestamp":7}"#,
        ),
        ("timestamp,value.min\n7,1\n", "", r#""timestamp":7"#),
        ("a;b\n1;\"15\"\n", "--decimal comma", r#"{"a":1,"b":15}"#),
        ("a,b\n1,tbd\n2,tbd\n3,31.01.2026\n", "--dates dmy", r#""b":"2026-01-31""#),
        (&sparse, "", r#""b":6.5"#),
    ] {
        session.folder.file("t.csv", text);
        let loaded = out(
            &session,
            &format!("ottla produce t t.csv {flags} && ottla consume t --from -1 -e"),
        );
        assert!(loaded.contains(last), "{loaded}");
    }
}

#[test]
fn a_table_is_not_sent_while_its_registry_is_away() {
    let session = session();
    session.folder.file("t.csv", "a,b\n1,2\n");
    let load = "ottla produce t t.csv --registry http://$B";
    let (code, _, err) = run(&session, load);
    assert!(code != 0 && err.contains("nothing was sent"), "{err}");
    assert_eq!(out(&session, &format!("{load} --no-schema && ottla consume t --count")), "1\n");
}

#[test]
fn a_file_that_is_not_text_is_sent_only_on_request() {
    let session = session();
    out(&session, "seq 100 | gzip > t.csv.gz; printf 'a\\0b\\n' > t.bin");
    for (input, cause) in [
        ("t.csv.gz", "gzip"),
        ("< t.csv.gz", "gzip"),
        ("-i jsonl t.csv.gz", "gzip"),
        ("t.bin", "zero byte"),
    ] {
        let (code, _, err) = run(&session, &format!("ottla produce t {input}"));
        assert!(code == 2 && err.contains(cause), "{input}: {err}");
    }
    assert_eq!(
        out(
            &session,
            "ottla produce t -i text t.bin; ottla produce t < t.bin; ottla consume t --count"
        ),
        "2\n"
    );
}

#[test]
fn the_words_of_kafkas_scripts_work() {
    let session = session();
    out(
        &session,
        "set -e; seq 3 > lines; ottla topic create --topic t -p 1; ottla produce lines --topic=t",
    );
    out(&session, "ottla group reset --group g --topic t --to 1");
    assert_eq!(
        out(&session, "ottla consume --topic t --group g --from-beginning --max-messages 1"),
        "2\n"
    );
    assert_eq!(run(&session, "ottla group delete --topic g").0, 2);
}
