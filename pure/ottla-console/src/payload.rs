//! Keys, values and headers as people read them. Nothing is rounded or dropped silently: numbers keep their digits, invisible
//! characters get escapes, and a text that is cut says so.

use std::fmt::{self, Display, Formatter, Write as _};
use std::ops::Range;

use askama::filters::{Escaper as _, Html, HtmlSafe};
use serde::Serialize;

use crate::shown::DisplayBytes;

/// The maximum size of the text in a row of the record list, and on a record's own page.
const LINE_BYTES_MAX: usize = 280;
const WHOLE_BYTES_MAX: usize = 200_000;
const DUMP_BYTES_MAX: usize = 16_000;
const HEADER_BYTES_MAX: usize = 8000;
/// The number of bytes that a row shows before a search hit.
const LEAD_BYTES: usize = 32;
/// The maximum indentation level. JSON that is nested deeper is not indented further.
const INDENT_MAX: usize = 24;

/// The way in which a user wants bytes to be read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum PayloadView {
    /// Decodes the bytes with their schema, or shows them as JSON, text or hex. The first form that fits is used.
    #[default]
    Auto,
    Text,
    Hex,
    /// A signed big-endian integer, as Kafka's serializers write it.
    Number,
}

/// Bytes that a schema has turned into JSON.
#[derive(Debug, Clone)]
pub struct DecodedPayload {
    pub kind: &'static str,
    /// The schema id. `None` if a record header names the schema instead.
    pub id: Option<i32>,
    pub json: String,
}

#[derive(Debug, Clone, Default, Serialize)]
pub struct DisplayPayload {
    /// `null`, `empty`, `JSON`, `text`, `hex`, `number`, or the format of a schema.
    pub kind: &'static str,
    pub bytes: DisplayBytes,
    pub text: String,
    pub is_cut: bool,
    pub schema_id: Option<i32>,
    /// The bytes as an integer, if they have the length of one and are not text.
    pub number: Option<String>,
    #[serde(skip)]
    is_json: bool,
    #[serde(skip)]
    is_line: bool,
    #[serde(skip)]
    hit: Option<Range<usize>>,
}

/// Finds the first hit of a search in a text.
pub type HitFinder<'a> = &'a dyn Fn(&str) -> Option<Range<usize>>;

impl PayloadView {
    pub fn by_name(name: &str) -> PayloadView {
        match name {
            "text" => PayloadView::Text,
            "hex" => PayloadView::Hex,
            "number" => PayloadView::Number,
            _ => PayloadView::Auto,
        }
    }
}

impl DisplayPayload {
    /// Formats a key or value for one row of the record list. The row shows the first search hit, even if that is far into the
    /// text.
    pub fn line(
        bytes: Option<&[u8]>,
        reading: Option<&DecodedPayload>,
        view: PayloadView,
        find: HitFinder<'_>,
    ) -> DisplayPayload {
        let (mut shown, text) = DisplayPayload::classified(bytes, reading, view);
        shown.is_line = true;
        let Some(text) = text else {
            let bytes = bytes.unwrap_or_default();
            shown.is_cut = bytes.len() > LINE_BYTES_MAX / 3;
            return DisplayPayload {
                text: hex(&bytes[..bytes.len().min(LINE_BYTES_MAX / 3)]),
                ..shown
            };
        };
        let hit = find(&text).filter(|hit| !hit.is_empty() && text.get(hit.clone()).is_some());
        let lead = hit.as_ref().map(|hit| hit.start).filter(|start| *start > 2 * LEAD_BYTES);
        let start = lead.map_or(0, |start| text.floor_char_boundary(start - LEAD_BYTES));
        let end = text.floor_char_boundary(start + LINE_BYTES_MAX);
        let dots = if start > 0 { "…" } else { "" };
        shown.hit =
            hit.map(|hit| hit.start - start + dots.len()..hit.end.min(end) - start + dots.len());
        DisplayPayload {
            text: format!("{dots}{}", &text[start..end]),
            is_cut: end < text.len(),
            ..shown
        }
    }

    /// Formats a key or value for the page of one record: as indented JSON, as text, or as a hex dump.
    pub fn whole(
        bytes: Option<&[u8]>,
        reading: Option<&DecodedPayload>,
        view: PayloadView,
    ) -> DisplayPayload {
        let (shown, text) = DisplayPayload::classified(bytes, reading, view);
        let Some(text) = text else {
            let bytes = bytes.unwrap_or_default();
            let text = dump(&bytes[..bytes.len().min(DUMP_BYTES_MAX)]);
            return DisplayPayload { text, is_cut: bytes.len() > DUMP_BYTES_MAX, ..shown };
        };
        let part = &text[..text.floor_char_boundary(WHOLE_BYTES_MAX)];
        let is_cut = part.len() < text.len();
        DisplayPayload {
            text: if shown.is_json { indented(part) } else { part.to_owned() },
            is_cut,
            ..shown
        }
    }

    /// The name or the value of a header, in one line.
    pub fn header(bytes: Option<&[u8]>) -> DisplayPayload {
        match bytes.and_then(readable).filter(|text| (1..=HEADER_BYTES_MAX).contains(&text.len())) {
            Some(text) => DisplayPayload {
                kind: "text",
                bytes: (text.len() as u64).into(),
                text: text.to_owned(),
                is_line: true,
                ..Self::default()
            },
            None => DisplayPayload::line(bytes, None, PayloadView::Auto, &|_| None),
        }
    }

    /// Also shows the bytes as an integer if they can be one. Keys need this: a long from Kafka's serializers begins with a zero
    /// byte, like a schema id, so it may have been decoded with a schema by mistake.
    pub fn with_integer(self, bytes: Option<&[u8]>) -> DisplayPayload {
        let bytes = bytes.filter(|bytes| self.kind != "number" && readable(bytes).is_none());
        let number = bytes.and_then(integer).map(|number| number.to_string());
        DisplayPayload { number, ..self }
    }

    /// Decides in which form the bytes are shown, and returns their text. The text is `None` for bytes that are shown as hex.
    fn classified<'a>(
        bytes: Option<&'a [u8]>,
        reading: Option<&'a DecodedPayload>,
        view: PayloadView,
    ) -> (DisplayPayload, Option<std::borrow::Cow<'a, str>>) {
        let size = bytes.map(|bytes| bytes.len() as u64).into();
        let of = |kind, is_json| DisplayPayload {
            kind,
            is_json,
            bytes: size,
            ..DisplayPayload::default()
        };
        let Some(bytes) = bytes else { return (of("null", false), Some("".into())) };
        match (view, reading, integer(bytes)) {
            _ if bytes.is_empty() => (of("empty", false), Some("".into())),
            (PayloadView::Auto, Some(reading), _) => (
                DisplayPayload { schema_id: reading.id, ..of(reading.kind, true) },
                Some((&reading.json).into()),
            ),
            (PayloadView::Text, ..) => (of("text", false), Some(String::from_utf8_lossy(bytes))),
            (PayloadView::Number, _, Some(number)) => {
                (of("number", false), Some(number.to_string().into()))
            }
            (_, _, number) => match readable(bytes).filter(|_| view == PayloadView::Auto) {
                Some(text) if is_json(text) => (of("JSON", true), Some(text.into())),
                Some(text) => (of("text", false), Some(text.into())),
                None => (
                    DisplayPayload {
                        number: number.map(|one| one.to_string()),
                        ..of("hex", false)
                    },
                    None,
                ),
            },
        }
    }

    /// Whether a row shows a badge with the kind of the payload. Text and JSON are recognizable without one.
    pub fn needs_badge(&self) -> bool {
        !matches!(self.kind, "text" | "JSON")
    }

    /// Writes a part of the text.
    fn write_text(&self, out: &mut Formatter<'_>, text: &str) -> fmt::Result {
        let is_kept = |one: char| matches!(one, '\n' | '\t') && (!self.is_line || self.is_json);
        let mut rest = text;
        while let Some((at, one)) =
            rest.char_indices().find(|(_, one)| is_invisible(*one) && !is_kept(*one))
        {
            Html.write_escaped_str(&mut *out, &rest[..at])?;
            write!(out, "<u>{}</u>", one.escape_default())?;
            rest = &rest[at + one.len_utf8()..];
        }
        Html.write_escaped_str(out, rest)
    }

    fn write_json(&self, out: &mut Formatter<'_>) -> fmt::Result {
        let mut tokens = tokens(&self.text).peekable();
        while let Some(token) = tokens.next() {
            let class = match token.as_bytes()[0] {
                b'"' if tokens.peek() == Some(&":") => "k",
                b'"' => "s",
                b'-' | b'0'..=b'9' | b't' | b'f' | b'n' => "n",
                _ => {
                    self.write_text(out, token)?;
                    // JSON without spaces would otherwise wrap inside a word.
                    if self.is_line && matches!(token, "," | ":") {
                        out.write_str("<wbr>")?;
                    }
                    continue;
                }
            };
            write!(out, "<i class={class}>")?;
            self.write_text(out, token)?;
            out.write_str("</i>")?;
        }
        Ok(())
    }
}

/// Writes the payload as HTML, with all its text escaped.
impl Display for DisplayPayload {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match &self.hit {
            Some(hit) => {
                self.write_text(out, &self.text[..hit.start])?;
                out.write_str("<mark>")?;
                self.write_text(out, &self.text[hit.clone()])?;
                out.write_str("</mark>")?;
                self.write_text(out, &self.text[hit.end..])?;
            }
            None if self.is_json => self.write_json(out)?,
            None => self.write_text(out, &self.text)?,
        }
        out.write_str(if self.is_cut { "…" } else { "" })
    }
}

impl HtmlSafe for DisplayPayload {}

/// The bytes as text, unless they have control characters that text does not have.
pub fn readable(bytes: &[u8]) -> Option<&str> {
    let is_binary = |byte: &u8| *byte < b' ' && !b"\t\n\r\x1b".contains(byte);
    std::str::from_utf8(bytes).ok().filter(|_| !bytes.iter().any(is_binary))
}

/// Control characters, and characters that are invisible or reverse the direction of text.
pub fn is_invisible(one: char) -> bool {
    one.is_control()
        || matches!(one, '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}')
}

/// Whether the text is a JSON object or a JSON array.
pub fn is_json(text: &str) -> bool {
    text.trim_start().starts_with(['{', '['])
        && serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok()
}

/// Formats bytes as hex digits, such as `00 ff 1a`.
pub fn hex(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(3 * bytes.len());
    for byte in bytes {
        let _memory_takes_all = write!(text, "{byte:02x} ");
    }
    text.pop();
    text
}

/// Parses hex digits, and ignores spaces between them.
pub fn from_hex(text: &str) -> Option<Vec<u8>> {
    let digits = text.chars().filter(|one| !one.is_whitespace()).map(|one| one.to_digit(16));
    let digits: Vec<u8> = digits.map(|digit| u8::try_from(digit?).ok()).collect::<Option<_>>()?;
    let (pairs, rest) = digits.as_chunks();
    rest.is_empty().then(|| pairs.iter().map(|[high, low]| high << 4 | low).collect())
}

/// Reads the bytes as a big-endian short, int or long, as Kafka's serializers write them.
pub fn integer(bytes: &[u8]) -> Option<i64> {
    match bytes.len() {
        2 => Some(i16::from_be_bytes(bytes.try_into().ok()?).into()),
        4 => Some(i32::from_be_bytes(bytes.try_into().ok()?).into()),
        _ => Some(i64::from_be_bytes(bytes.try_into().ok()?)),
    }
}

fn dump(bytes: &[u8]) -> String {
    let line = |(number, part): (usize, &[u8])| {
        let letters = part
            .iter()
            .map(|byte| if (b' '..=b'~').contains(byte) { char::from(*byte) } else { '.' });
        format!("{:04x}  {:47}  {}", number * 16, hex(part), letters.collect::<String>())
    };
    bytes.chunks(16).enumerate().map(line).collect::<Vec<_>>().join("\n")
}

/// Splits JSON into strings, words, runs of spaces and single punctuation characters. The JSON may be truncated anywhere.
pub fn tokens(mut json: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let is_sign = |one: char| "{}[],:\"".contains(one);
        let end = match json.chars().next()? {
            '"' => {
                let mut is_escaped = true;
                let ends = json.bytes().position(|byte| {
                    let was_escaped = std::mem::replace(&mut is_escaped, false);
                    is_escaped = byte == b'\\' && !was_escaped;
                    byte == b'"' && !was_escaped
                });
                ends.map(|at| at + 1)
            }
            sign if is_sign(sign) => Some(1),
            first => {
                json.find(|one: char| is_sign(one) || one.is_whitespace() != first.is_whitespace())
            }
        };
        let token;
        (token, json) = json.split_at(end.unwrap_or(json.len()));
        Some(token)
    })
}

/// Indents JSON. It changes only the spaces between tokens, so numbers and repeated keys stay as they are.
pub fn indented(json: &str) -> String {
    let mut text = String::new();
    let mut depth = 0_usize;
    let mut last = "";
    for token in tokens(json).filter(|token| !token.trim().is_empty()) {
        let opened = matches!(last, "{" | "[");
        let closes = matches!(token, "}" | "]");
        depth = (depth + usize::from(opened)).saturating_sub(usize::from(closes));
        if opened != closes || last == "," {
            text.push('\n');
            text.extend(std::iter::repeat_n("  ", depth.min(INDENT_MAX)));
        }
        text.extend([if last == ":" { " " } else { "" }, token]);
        last = token;
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(bytes: &[u8], search_text: &str) -> DisplayPayload {
        let find = |text: &str| text.find(search_text).map(|at| at..at + search_text.len());
        DisplayPayload::line(Some(bytes), None, PayloadView::Auto, &find)
    }

    #[test]
    fn json_keeps_every_digit_and_every_key() {
        let json = r#"{"a":18446744073709551617, "a" :[1.10,{},[ ]],"b\\":"x\",{"}"#;
        let expected = "{\n  \"a\": 18446744073709551617,\n  \"a\": [\n    1.10,\n    {},\n    []\n  ],\n  \"b\\\\\": \"x\\\",{\"\n}";
        assert_eq!(indented(json), expected);
    }

    #[test]
    fn markup_and_invisible_characters_are_shown() {
        assert_eq!(
            line("<b>\u{202e}\n".as_bytes(), "").to_string(),
            r"&#60;b&#62;<u>\u{202e}</u><u>\n</u>"
        );
        assert_eq!(line(br#"["<b>"]"#, "").to_string(), "[<i class=s>&#34;&#60;b&#62;&#34;</i>]");
    }

    #[test]
    fn a_long_key_is_hex_with_its_number() {
        let shown = line(&i64::MIN.to_be_bytes(), "");
        assert_eq!(
            (shown.text.as_str(), shown.number),
            ("80 00 00 00 00 00 00 00", Some(i64::MIN.to_string()))
        );
        let all: Vec<u8> = (0..=255).collect();
        assert_eq!([from_hex(&hex(&all)), from_hex("a"), from_hex("+1")], [Some(all), None, None]);
    }

    #[test]
    fn a_key_that_decodes_with_a_schema_keeps_its_number() {
        let key = (1_i64 << 24 | 0x04_6869).to_be_bytes();
        let reading = DecodedPayload { kind: "Avro", id: Some(1), json: "\"hi\"".to_owned() };
        let shown = DisplayPayload::whole(Some(&key), Some(&reading), PayloadView::Auto);
        assert_eq!(shown.with_integer(Some(&key)).number.as_deref(), Some("17066089"));
    }

    #[test]
    fn a_row_shows_the_hit_at_any_place() {
        for before in 0..200 {
            let text = format!("{}needle{}", "€".repeat(before), "ä".repeat(300));
            assert!(
                line(text.as_bytes(), "needle").to_string().contains("<mark>needle</mark>ä"),
                "{before}"
            );
        }
    }

    #[test]
    fn json_that_is_cut_anywhere_loses_no_character() {
        let json = r#"{"ä\\\"": [true, -1e5], "€": null}"#;
        for (end, _) in json.char_indices() {
            assert_eq!(tokens(&json[..end]).collect::<String>(), json[..end]);
        }
    }
}
