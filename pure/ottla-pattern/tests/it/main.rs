//! Tests both dialects against the recorded answers of Java and RE2/J (`facts/Facts.java`), and tests their limits.

#![allow(clippy::unwrap_used)]

use ottla_pattern::{JavaPattern, NamePattern, SeparatorPattern};

#[test]
fn patterns_mean_the_same_as_in_java_and_re2j() {
    let mut rows = include_str!("../facts/answers.tsv").lines();
    let text = |hex: &str| {
        let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        String::from_utf8((0..hex.len()).step_by(2).map(byte).collect()).unwrap()
    };
    let names: Vec<String> = rows.next().unwrap().split('\t').map(text).collect();
    let answers = |matches: &dyn Fn(&str) -> bool| -> String {
        names.iter().map(|name| if matches(name) { 'x' } else { '.' }).collect()
    };
    let mut differences = Vec::new();
    for pattern in include_str!("../facts/patterns.txt").lines() {
        let java =
            JavaPattern::compile(pattern).map(|it| answers(&|name| it.matches(name).unwrap()));
        let re2 = NamePattern::compile(pattern).map(|it| answers(&|name| it.matches(name)));
        let found = [java, re2].map(|one| one.unwrap_or_else(|_| "invalid".to_owned())).join("\t");
        let expected = rows.next().unwrap();
        if found != expected {
            differences.push(format!("{pattern}\n{found}\n{expected}"));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn a_letter_that_only_looks_alike_does_not_match() {
    for pattern in ["(?i)k", "(?i)[a-z]", r"(?i)\w", r"(?i)\p{Lower}"] {
        assert_eq!(
            JavaPattern::compile(pattern).unwrap().matches("\u{212a}"),
            Ok(false),
            "{pattern}"
        );
    }
}

#[test]
fn backtracking_ends_in_an_error() {
    let pattern = JavaPattern::compile(r"(a|a(?=a)|aa)+\1b").unwrap();
    assert!(pattern.matches(&"a".repeat(100)).unwrap_err().contains("backtracks"));
}

#[test]
fn a_client_cannot_buy_much_work_with_a_short_pattern() {
    assert!(!NamePattern::compile("(a|aa)+b").unwrap().matches(&"a".repeat(10_000)));
    for costly in [
        r"\pL".repeat(10_000),
        r"(?i)[\x00-\x{10ffff}]".repeat(1000),
        "((a{1000}){1000}){1000}".to_owned(),
        "(".repeat(10_000) + &")".repeat(10_000),
    ] {
        assert!(NamePattern::compile(&costly).is_err(), "{}", &costly[..20]);
    }
}

#[test]
fn a_separator_splits_any_bytes() {
    let split = |pattern, bytes| SeparatorPattern::compile(pattern).unwrap().split(bytes).unwrap();
    assert_eq!(split(r"\Q|\E", b"a||\xff|b"), [b"a", b"\xff", b"b"]);
    assert_eq!(split(r"(?<!\\),", br"a\,b,c"), [&br"a\,b"[..], b"c"]);
}

#[test]
fn the_largest_repetition_of_a_wide_class_fits() {
    for pattern in [r"\S{1,1000}", ".{1,1000}", "[^-]{1,1000}"] {
        assert!(NamePattern::compile(pattern).unwrap().matches("orders"), "{pattern}");
    }
}
