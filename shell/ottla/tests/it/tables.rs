//! Loading a table, asking about a topic, and exporting the answer, with the commands.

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
    let (code, shown, _) = run(&session, "ottla produce t -i csv --key-field id --dry-run < t.csv");
    assert_eq!(
        (code, shown.as_str()),
        (2, "1\t{\"id\":1,\"zip\":\"01067\"}\n2\t{\"id\":2,\"zip\":50667}\n")
    );
    assert_eq!(run(&session, "ottla topic describe t").0, 5);
    let (code, _, err) = run(&session, "ottla produce t -i csv < t.csv");
    assert!(code == 2 && err.contains("error: row 5: it has 1 cell"), "{err}");
    assert!(err.ends_with("sent rows 2 to 4 (2 records); to go on, add --first-row 5\n"), "{err}");
    out(&session, "ottla produce t -i csv --first-row 5 --short-rows < t.csv");
    let all = out(&session, "ottla consume t -o csv --columns value.id,value.zip -e");
    assert_eq!(all, "\u{feff}value.id,value.zip\r\n1,\"01067\"\r\n2,50667\r\n3,\r\n4,\"x\"\r\n");

    let (code, _, err) = run(&session, "ottla produce once -i csv --transactional-id x < t.csv");
    assert!(code == 2 && err.contains("nothing was committed"), "{err}");
    assert_eq!(out(&session, "ottla consume once --count"), "0\n");
    out(&session, "ottla topic create keyed -c cleanup.policy=compact");
    let (code, _, err) =
        run(&session, r#"echo '[{"k":null}]' | ottla produce keyed -i json --key-field k"#);
    assert!(code == 1 && err.contains("has acknowledged none of document 1"), "{err}");
}

#[test]
fn questions_stop_at_their_end_and_tell_what_they_left_out() {
    let session = session();
    session.folder.file("in", "a:{\"n\":1}\nb:{\"n\":2}\nc:{\"n\":3}\na:{\"n\":4,\"o\":{\"x\":\"=1\"}}\nc:\nd:{\"n\":\"many\"}\n");
    out(&session, "ottla produce t -K : -Z < in");
    let (_, count, err) = run(&session, "ottla consume t --count --where 'value.n > 1'");
    assert_eq!(count, "3\n");
    let notes = "note: 1 record was left out: a field of the filter is missing\n\
        note: 1 record was left out: the filter fails, first on t/0@5: > does not take string and int\n";
    assert_eq!(err, notes);
    assert_eq!(out(&session, "ottla consume t --from 1 --until 3 -f %o"), "12");
    assert_eq!(out(&session, "ottla consume t --last-by-key -f %k%o"), "b1a3d5");
    // The filter looks at the state, so an earlier value of a key is no hit.
    assert_eq!(out(&session, "ottla consume t --last-by-key --where 'value.n < 3' -f %k"), "b");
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
