//! A search text. It matches the stored bytes, and also each form in which the pages show them: JSON with other escapes and
//! spacing, an integer, hex digits, and a header as `name=value`.

use std::fmt::Write as _;
use std::ops::Range;

use ottla_console::payload;
use ottla_http::error::{HttpError, HttpResult};
use regex::bytes::{Regex, RegexBuilder};

const PATTERN_BYTES_MAX: usize = 2 << 20;
const JSON_SIGNS: &str = "{}[]:,";
const ANY_SPACE: &str = r"(?-u:\s)*";

pub(super) struct SearchText {
    pattern: Regex,
    is_regex: bool,
    /// Whether the text may be in the digits of an integer, in an indented line, or in a header with its name.
    may_be_number: bool,
    may_be_indented: bool,
    may_be_pair: bool,
    /// The bytes that the text spells in hex.
    hex_pattern: Option<Regex>,
}

impl SearchText {
    /// The search for a plain text is case-insensitive.
    pub(super) fn new(text: &str, is_regex: bool) -> HttpResult<SearchText> {
        let source = if is_regex { text.to_owned() } else { pattern_of(text) };
        let pattern = RegexBuilder::new(&source)
            .case_insensitive(!is_regex)
            .size_limit(PATTERN_BYTES_MAX)
            .build();
        let pattern = pattern.map_err(|error| {
            let reason = error.to_string();
            let reason = reason.rsplit("error: ").next().unwrap_or_default();
            let refusal =
                if is_regex { "this is not a regular expression" } else { "the text is too long" };
            HttpError::new(422, format!("{refusal}: {reason}"))
        })?;
        Ok(SearchText {
            pattern,
            is_regex,
            may_be_number: is_regex
                || text.bytes().all(|byte| byte.is_ascii_digit() || b"-()".contains(&byte)),
            may_be_indented: is_regex && text.contains("\": "),
            may_be_pair: text.contains('='),
            hex_pattern: hex_pattern(text).filter(|_| !is_regex),
        })
    }

    pub(super) fn find(&self, bytes: &[u8]) -> Option<Range<usize>> {
        self.pattern.find(bytes).map(|hit| hit.range())
    }

    /// A quick pre-check: false if no record in the batch contains the text in its bytes. One pass over the batch is much faster
    /// than one per record.
    pub(super) fn may_be_in(&self, batch: &[u8]) -> bool {
        self.is_regex || self.pattern.is_match(batch)
    }

    /// `may_be_in` is the result of the pre-check of the batch. `as_number` says that the list shows all such bytes as an integer.
    pub(super) fn is_in(&self, bytes: &[u8], may_be_in: bool, as_number: bool) -> bool {
        let has = |text: &str| self.pattern.is_match(text.as_bytes());
        let as_integer = || {
            let number =
                payload::integer(bytes).filter(|_| as_number || payload::readable(bytes).is_none());
            number.is_some_and(|number| {
                has(&number.to_string()) || !self.is_regex && has(&format!("({number})"))
            })
        };
        // Only a regular expression needs this. The pattern of a plain text already covers the JSON forms.
        let as_json = || {
            let json = payload::readable(bytes).filter(|text| payload::is_json(text));
            json.is_some_and(|json| {
                has(&unescaped(&if self.may_be_indented {
                    payload::indented(json)
                } else {
                    json.to_owned()
                }))
            })
        };
        may_be_in && self.pattern.is_match(bytes)
            || self.may_be_number && as_integer()
            || self.hex_pattern.as_ref().is_some_and(|hex_pattern| hex_pattern.is_match(bytes))
            || self.is_regex && (self.may_be_indented || bytes.contains(&b'\\')) && as_json()
    }

    pub(super) fn is_in_header(
        &self,
        (name, value): (&[u8], Option<&[u8]>),
        may_be_in: bool,
    ) -> bool {
        let value = value.unwrap_or_default();
        self.is_in(name, may_be_in, false)
            || self.is_in(value, may_be_in, false)
            || self.may_be_pair && self.pattern.is_match(&[name, b"=", value].concat())
    }
}

/// A pattern for the text, however JSON may escape its characters and space its tokens.
fn pattern_of(text: &str) -> String {
    // A line of indented JSON begins with spaces.
    let text = if text.starts_with("  ") && !text.trim().is_empty() { text.trim() } else { text };
    let is_json = text.contains(['"', '{', '}', '[', ']']);
    let mut pattern = String::new();
    let mut rest = text;
    while let Some(one) = rest.chars().next() {
        let sign = rest.trim_ascii_start();
        if is_json && sign.starts_with(|sign| JSON_SIGNS.contains(sign)) {
            let before = &text[..text.len() - rest.len()];
            let after = sign[1..].trim_ascii_start();
            // A comma between two words is treated as ordinary text and not as JSON syntax, unless the indentation of a next line
            // follows it.
            let is_prose = !sign[1..].starts_with("  ")
                && before.ends_with(char::is_alphabetic)
                && after.starts_with(char::is_alphabetic);
            if !is_prose {
                let spaces = |beside: &str| if beside.is_empty() { "" } else { ANY_SPACE };
                pattern.extend([spaces(before), &regex::escape(&sign[..1]), spaces(after)]);
                rest = after;
                continue;
            }
        }
        let (shown, length) = parse_escape(rest).unwrap_or((one, one.len_utf8()));
        let mut forms = vec![regex::escape(&rest[..length])];
        if !shown.is_ascii_alphanumeric() && shown != ' ' {
            forms.extend(escapes_of(shown));
        }
        pattern.extend(["(?:", &forms.join("|"), ")"]);
        rest = &rest[length..];
    }
    pattern
}

/// Parses an escape, as pages display them, at the start of the text. Returns its character and the escape's length.
fn parse_escape(text: &str) -> Option<(char, usize)> {
    let rest = text.strip_prefix('\\')?;
    match rest.chars().next()? {
        'n' => Some(('\n', 2)),
        'r' => Some(('\r', 2)),
        't' => Some(('\t', 2)),
        _ => {
            let (digits, _) = rest.strip_prefix("u{")?.split_once('}')?;
            Some((char::from_u32(u32::from_str_radix(digits, 16).ok()?)?, digits.len() + 4))
        }
    }
}

/// The patterns for a character itself, and for its escapes in JSON in either case.
fn escapes_of(one: char) -> Vec<String> {
    let mut cases: Vec<char> = [one].into();
    cases.extend(
        [one.to_lowercase().collect(), one.to_uppercase().collect()].into_iter().filter_map(
            |case: Vec<char>| {
                if let [only] = case[..] { Some(only).filter(|only| *only != one) } else { None }
            },
        ),
    );
    let long = cases.into_iter().map(|case| {
        case.encode_utf16(&mut [0; 2]).iter().fold(String::new(), |mut text, unit| {
            let _memory_takes_all = write!(text, r"\\u{unit:04x}");
            text
        })
    });
    let short = matches!(one, '"' | '\\' | '/').then(|| format!(r"\\\x{:02x}", u32::from(one)));
    long.chain(short).chain([format!(r"\x{{{:x}}}", u32::from(one))]).collect()
}

/// A pattern for the bytes of `00 ff 1a`, or of a line of a dump.
fn hex_pattern(text: &str) -> Option<Regex> {
    let columns: Vec<&str> = text.trim().splitn(3, "  ").collect();
    let pairs = if columns.len() > 1 && columns[0].len() == 4 { columns[1] } else { columns[0] };
    let bytes = payload::from_hex(pairs)
        .filter(|bytes| bytes.len() > 1 && pairs.len() == 3 * bytes.len() - 1)?;
    let escaped = format!(r"(?-u)\x{}", payload::hex(&bytes).replace(' ', r"\x"));
    RegexBuilder::new(&escaped).size_limit(PATTERN_BYTES_MAX).build().ok()
}

/// JSON with each string as the text that it means.
fn unescaped(json: &str) -> String {
    let meant =
        |token: &str| serde_json::from_str::<String>(token).map(|text| format!("\"{text}\""));
    let each = payload::tokens(json).map(|token| match token.contains('\\') {
        true => meant(token).unwrap_or_else(|_| token.to_owned()),
        false => token.to_owned(),
    });
    each.collect()
}

#[cfg(test)]
mod tests {
    use ottla_console::payload::{DisplayPayload, PayloadView};

    use super::*;

    fn finds(text: &str, is_regex: bool, bytes: &[u8]) -> bool {
        let search_text = SearchText::new(text, is_regex).unwrap();
        search_text.is_in(bytes, search_text.may_be_in(bytes), false)
    }

    #[test]
    fn each_line_of_a_records_page_finds_the_record() {
        let json =
            r#"{"city" :"K\u00f6ln","say":"a, b: \"c\"","list":[1,true,null,{"x":[]}],"n":-1.50}"#;
        for bytes in [json.as_bytes(), &(0..40).collect::<Vec<u8>>(), b"two\nlines"] {
            let page = DisplayPayload::whole(Some(bytes), None, PayloadView::Auto).text;
            for line in page.lines() {
                assert!(finds(line, false, bytes) && finds(line.trim(), false, bytes), "{line}");
            }
        }
        assert!(finds(&payload::indented(json).replace('\n', " "), false, json.as_bytes()));
    }

    #[test]
    fn a_text_is_found_behind_escapes_and_as_a_number() {
        let json = br#"{"city": "K\u00F6ln \ud83d\ude8b", "url": "a\/b\u0026c", "say": "a,b"}"#;
        let long = 4711_i64.to_be_bytes();
        for (text, is_regex, bytes, is_found) in [
            ("Köln", false, &json[..], true),
            ("KÖLN 🚋", false, json, true),
            ("Kaln", false, json, false),
            ("a/b&c", false, json, true),
            (r#""say":"a,b""#, false, json, true),
            (r#""say": "a, b""#, false, json, false),
            ("K[öü]ln", true, json, true),
            (r#"^  "n": \d"#, true, br#"{"n":1}"#, false),
            (r#""n": \d"#, true, br#"{"n":1}"#, true),
            ("4711", false, &long, true),
            ("(4711)", false, &long, true),
            ("^4711$", true, &long, true),
            ("4712", false, &long, false),
            ("00 12 67", false, &long, true),
            (r"two\nlines\u{202e}", false, "two\nlines\u{202e}".as_bytes(), true),
        ] {
            assert_eq!(finds(text, is_regex, bytes), is_found, "{text}");
        }
        assert!(
            SearchText::new("trace=ab", false)
                .unwrap()
                .is_in_header((b"trace", Some(b"abc")), false)
        );
    }
}
