//! Tests of reading and writing client histories as JSON lines.

use ottla_judge::lines::line;
use ottla_judge::{History, judge};

use super::generate::{correct, history};

#[test]
fn a_history_can_be_read_from_its_lines() {
    for seed in 0..20 {
        let written = history(&correct(seed, 200));
        let mut read = History::default();
        for event in written.events() {
            read.push_line(&line(&event)).unwrap();
        }
        assert!(written.events().eq(read.events()), "seed {seed}");
    }
}

/// Lines from the files of several clients, one file after the other.
#[test]
fn events_are_judged_in_order_of_time() {
    let lines = r#"
        {"t":30,"who":"c","ev":"final","topic":"t","p":0,"o":0,"v":"p1:0"}
        {"t":31,"who":"c","ev":"committed","topic":"t","p":0,"group":"g","o":7}

        {"t":1,"who":"p1","ev":"idempotent"}
        {"t":2,"who":"p1","ev":"send","topic":"t","v":"p1:0"}
        {"t":5,"who":"p1","ev":"ack","topic":"t","p":0,"o":0,"v":"p1:0"}
        {"t":9,"who":"c","ev":"commit","topic":"t","p":0,"group":"g","o":7}"#;
    let mut history = History::default();
    for line in lines.lines() {
        history.push_line(line).unwrap();
    }
    assert!(judge(&mut history).is_good());
    history.push_line(r#"{"t":6,"who":"p1","ev":"ack","topic":"t","p":0,"v":"p1:1"}"#).unwrap();
    assert_eq!(judge(&mut history).broken(), ["lost"]);
}

/// A request that was sent before the first commit was acknowledged may return no offset.
#[test]
fn an_offset_fetch_before_the_first_commit_may_return_nothing() {
    let broken = |asked: u64| {
        let mut history = History::default();
        for line in [
            r#"{"t":1,"who":"c","ev":"try_commit","topic":"t","p":0,"group":"g","o":7}"#.to_owned(),
            r#"{"t":4,"who":"c","ev":"commit","topic":"t","p":0,"group":"g","o":7}"#.to_owned(),
            format!(
                r#"{{"t":9,"who":"w","ev":"committed","topic":"t","p":0,"group":"g","o":-1,"since":{asked}}}"#
            ),
        ] {
            history.push_line(&line).unwrap();
        }
        judge(&mut history).broken()
    };
    assert_eq!(broken(3), [""; 0]);
    assert_eq!(broken(5), ["committed"]);
}

#[test]
fn invalid_lines_are_rejected_with_a_reason() {
    let mut history = History::default();
    let mut wrong = |line: &str| history.push_line(line).unwrap_err().to_string();
    assert_eq!(wrong(r#"{"t":1,"ev":"sent"}"#), r#"unknown event "sent""#);
    assert_eq!(
        wrong(r#"{"t":1,"ev":"read","topic":"t","p":0,"v":"x"}"#),
        r#"event "read" at t 1 has no field "o""#
    );
    assert!(wrong(r#"{"t":1,"ev":"ordered","offset":1}"#).contains("unknown field `offset`"));
    assert!(history.is_empty());
}

#[test]
fn a_duplicate_is_allowed_only_after_a_deletion_and_a_restarted_log() {
    let is_doubled = |deleted_to: i64, (t, p, start): (u64, i32, i64)| {
        let lines = format!(
            r#"{{"t":1,"who":"p","ev":"idempotent"}}
            {{"t":2,"who":"p","ev":"send","topic":"t","p":0,"v":"p:0"}}
            {{"t":3,"who":"c","ev":"read","topic":"t","p":0,"o":5,"v":"p:0"}}
            {{"t":4,"who":"a","ev":"try_delete","topic":"t","p":0,"o":{deleted_to}}}
            {{"t":{t},"who":"n","ev":"began_anew","topic":"t","p":{p},"o":{start}}}
            {{"t":6,"who":"p","ev":"ack","topic":"t","p":0,"o":6,"v":"p:0"}}"#
        );
        let mut history = History::default();
        for line in lines.lines() {
            history.push_line(line.trim()).unwrap();
        }
        judge(&mut history).broken().contains(&"doubled")
    };
    assert!(!is_doubled(6, (5, 0, 6)));
    assert!(is_doubled(5, (5, 0, 6)), "the first copy was not deleted");
    assert!(is_doubled(6, (5, 0, 5)), "the new log has the first copy");
    assert!(is_doubled(7, (5, 0, 7)), "the new log begins after both copies");
    assert!(is_doubled(6, (7, 0, 6)), "the second copy is older than the new log");
    assert!(is_doubled(6, (5, 1, 6)), "the new log is of another partition");
}
