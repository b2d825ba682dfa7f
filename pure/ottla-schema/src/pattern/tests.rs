//! Tests of the regular expressions of JSON Schema.

use super::{CountedPattern, OutOfSteps};
use crate::limits::MAX_COMPILED_PATTERN_BYTES;

fn compiled(pattern: &str) -> Result<CountedPattern, String> {
    CountedPattern::compile(pattern, &mut { MAX_COMPILED_PATTERN_BYTES })
}

fn matches(pattern: &str, text: &str) -> bool {
    let compiled = compiled(pattern).unwrap_or_else(|error| panic!("{pattern}: {error}"));
    compiled.is_match(text, &mut 1_000_000).unwrap()
}

#[test]
fn patterns_mean_what_they_mean_in_javascript_and_java() {
    for (pattern, fitting, other) in [
        (r"^[\w-.]+$", "a-b.c", "a/b"),
        (r"^[\w-\.]+@[a-z]+$", "a-.@x", "ä@x"),
        (r"^[+-\d]$", "-", ","),
        (r"^.{0,65535}$", "abc", "a\nb"),
        (r"^[\p{L}\p{N} ]{0,1024}$", "Käse 7", "a!"),
        (r"^[\u0020-\uD7FF\uD800\uDC00-\uDBFF\uDFFF]*$", "a😀", "\t"),
        (r"^\uD83D\uDE00\u{e4}\x41\cJ\/\<$", "😀äA\n/<", "😀"),
        (r"^[^\uD800-\uDFFF]$", "😀", ""),
        (r"^[^[\]]+$", "ab", "a["),
        (r"^[^]$", "\n", ""),
        (r"^[a-z&&[^b]]$", "a", "b"),
        (r"^[[:alpha:]]\p{Alnum}\P{Lu}$", "a1b", "a1B"),
        (r"^\Qa.b\E{2}$", "a.bb", "axbb"),
        (r"(?i)^straße$", "STRAßE", "strase"),
        (r"^{a}$", "{a}", "a"),
        (r"^\d\s\S\b", "1\u{a0}a", "٣ a"),
        (r#"^(?<q>['"]).*\k<q>$"#, "'a'", "'a\""),
        (r"(?<!\d{2,})x", "1x", "12x"),
        (r"^a*+b\R$", "aab\r\n", "aa"),
        (r"(?<=\1(a))b", "aab", "cab"),
    ] {
        assert_eq!(
            (matches(pattern, fitting), matches(pattern, other)),
            (true, false),
            "{pattern}"
        );
    }
    for invalid in ["(", "[a", "a{3,2}", "[z-a]", r"\p{Nope}", r"(a)\2", "\\", "(ab){9999999}"] {
        assert!(compiled(invalid).is_err(), "{invalid}");
    }
}

struct Dice(u64);

impl Dice {
    fn pick<'a>(&mut self, among: &[&'a str]) -> &'a str {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        among[(self.0 >> 33) as usize % among.len()]
    }

    fn pattern(&mut self, depth: usize) -> String {
        let atom = self.pick(&["a", "b", "ä", ".", "[ab]", "[^a]"]);
        let count = self.pick(&["", "", "*", "+", "?", "{2}", "{1,3}", "{2,}", "{0,2}?", "*?"]);
        if depth == 0 {
            return format!("{atom}{count}");
        }
        let one = self.pattern(depth - 1);
        let other = self.pattern(depth - 1);
        match self.pick(&["", "", "|", "(", "(?=", "(?!", "(?<=", "(?<!", "^", "$"]) {
            "" => one + &other,
            "|" => format!("(?:{one}|{other})"),
            "(" => format!("({atom}{one}){count}"),
            "^" => format!("^{one}{other}"),
            "$" => format!("{one}{other}$"),
            behind @ ("(?<=" | "(?<!") => format!("{one}{behind}{atom}b){other}"),
            ahead => format!("{ahead}{one}){other}"),
        }
    }
}

#[test]
fn both_matchers_agree_with_the_library() {
    let mut dice = Dice(1);
    for _ in 0..600 {
        let pattern = dice.pattern(3);
        let library = fancy_regex::Regex::new(&pattern).unwrap();
        // Adding an atomic group that does not change the result forces the second pattern to use the backtracking matcher.
        let own = [pattern.clone(), format!("{pattern}(?>z?)")].map(|one| compiled(&one).unwrap());
        for length in 0..10 {
            let text: String = (0..length).map(|_| dice.pick(&["a", "a", "b", "ä"])).collect();
            let expected = library.is_match(&text).unwrap();
            let found = own.each_ref().map(|one| one.is_match(&text, &mut 1_000_000));
            assert_eq!(found, [Ok(expected), Ok(expected)], "{pattern} on {text}");
        }
    }
}

#[test]
fn steps_grow_with_the_text_and_end_at_their_limit() {
    let text = "a".repeat(20_000);
    for pattern in [r"(?=.*[0-9])(?=.*[A-Z]).{8,}", "^(a+)+b", "[a-z]+@", ".{0,65535}b", "(a|aa)*c"]
    {
        let steps = &mut (8 * text.len());
        assert_eq!(compiled(pattern).unwrap().is_match(&text, steps), Ok(false), "{pattern}");
    }
    let mut steps = 100_000;
    assert_eq!(compiled(r"^(a+)+\1b").unwrap().is_match(&text, &mut steps), Err(OutOfSteps));
    assert_eq!(steps, 0);
}

#[test]
fn a_counted_class_takes_little_memory() {
    let mut left = 16 << 10;
    assert!(CountedPattern::compile(r"^[\p{L}\p{N} ]{1,65535}$", &mut left).is_ok());
}
