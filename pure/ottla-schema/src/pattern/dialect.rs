//! Translates the patterns of JavaScript and Java into the syntax of `fancy-regex`.

use std::fmt::Write as _;

use ottla_pattern::cursor::{PatternCursor as _, by_number};

/// The maximum nesting depth of character classes.
const CLASS_DEPTH_MAX: usize = 32;
const NO_CHARACTER: &str = r"[^\x{0}-\x{10ffff}]";
const SPACES: &str =
    r"\t-\r\x20\xa0\x{1680}\x{2000}-\x{200a}\x{2028}\x{2029}\x{202f}\x{205f}\x{3000}\x{feff}";
const BLANKS: &str = r"\t\x20\xa0\x{1680}\x{180e}\x{2000}-\x{200a}\x{202f}\x{205f}\x{3000}";

/// Translates a pattern. It is first read as Java's, where a `[` inside a class begins a nested class. If that leaves a class open,
/// it is read as JavaScript's.
pub(super) fn translate(pattern: &str) -> Result<String, &'static str> {
    let read = |nests_classes| DialectReader { rest: pattern, nests_classes }.all();
    read(true).or_else(|_| read(false))
}

struct DialectReader<'a> {
    rest: &'a str,
    nests_classes: bool,
}

enum PatternAtom {
    /// A code point, or half of a surrogate pair.
    Code(u32),
    /// Text in the library's syntax.
    Spelled(String),
}

impl DialectReader<'_> {
    fn all(&mut self) -> Result<String, &'static str> {
        let mut text = String::new();
        while let Some(next) = self.rest.next_char() {
            match next {
                '[' => text += &self.class(0)?,
                '\\' if self.rest.eat("Q") => {
                    let (quoted, rest) = self.rest.split_once(r"\E").unwrap_or((self.rest, ""));
                    text.extend(quoted.chars().map(by_number));
                    self.rest = rest;
                }
                '\\' => match self.escape()? {
                    PatternAtom::Code(code) => {
                        text += &char::from_u32(code).map_or(NO_CHARACTER.to_owned(), by_number);
                    }
                    PatternAtom::Spelled(spelled) => text += &spelled,
                },
                other => text.push(other),
            }
        }
        Ok(text)
    }

    /// Reads a class, after its opening bracket.
    fn class(&mut self, depth: usize) -> Result<String, &'static str> {
        if depth > CLASS_DEPTH_MAX {
            return Err("its classes nest too deeply");
        }
        let opening = if self.rest.eat("^") { "[^" } else { "[" };
        let mut items = String::new();
        if self.nests_classes && self.rest.eat("]") {
            items += r"\]";
        }
        while !self.rest.eat("]") {
            if let Some(name) = self.posix_class() {
                items += &name;
            } else if self.nests_classes && self.rest.eat("[") {
                items += &self.class(depth + 1)?;
            } else if !items.is_empty() && !self.rest.starts_with("&&]") && self.rest.eat("&&") {
                items += "&&";
            } else {
                self.member_or_range(&mut items)?;
            }
        }
        Ok(format!("{opening}{}]", if items.is_empty() { NO_CHARACTER } else { &items }))
    }

    fn posix_class(&mut self) -> Option<String> {
        let inner = self.rest.strip_prefix("[:")?;
        let length = inner.bytes().take_while(|b| b.is_ascii_lowercase() || *b == b'^').count();
        self.rest = inner[length..].strip_prefix(":]")?;
        Some(format!("[:{}:]", &inner[..length]))
    }

    /// A hyphen beside a class such as `\w` makes no range, and stands for itself.
    fn member_or_range(&mut self, items: &mut String) -> Result<(), &'static str> {
        let first = match self.member()? {
            PatternAtom::Code(first) => first,
            PatternAtom::Spelled(class) => {
                *items += &class;
                if self.rest.eat("-") {
                    put_range(items, '-'.into(), '-'.into());
                }
                return Ok(());
            }
        };
        if self.rest.starts_with("-]") || !self.rest.eat("-") {
            put_range(items, first, first);
            return Ok(());
        }
        match self.member()? {
            PatternAtom::Code(last) if last < first => return Err("a range runs backwards"),
            PatternAtom::Code(last) => put_range(items, first, last),
            PatternAtom::Spelled(class) => {
                [first, '-'.into()].into_iter().for_each(|code| put_range(items, code, code));
                *items += &class;
            }
        }
        Ok(())
    }

    fn member(&mut self) -> Result<PatternAtom, &'static str> {
        match self.rest.next_char().ok_or("a class lacks its ]")? {
            '\\' if self.rest.eat("b") => Ok(PatternAtom::Code(8)),
            '\\' => self.escape(),
            other => Ok(PatternAtom::Code(other.into())),
        }
    }

    /// Reads an escape, after its backslash.
    fn escape(&mut self) -> Result<PatternAtom, &'static str> {
        let kind = self.rest.next_char().ok_or("it ends in a backslash")?;
        let class = |members: &str| {
            let sign = if kind.is_ascii_uppercase() { "^" } else { "" };
            Ok(PatternAtom::Spelled(format!("[{sign}{members}]")))
        };
        let code = match kind {
            'd' | 'D' => return class("0-9"),
            'w' | 'W' => return class("0-9A-Za-z_"),
            's' | 'S' => return class(SPACES),
            'h' | 'H' => return class(BLANKS),
            'p' | 'P' => return class(&self.property().ok_or(r"a \p lacks its name")?),
            'a' => Some(0x07),
            't' => Some(0x09),
            'n' => Some(0x0a),
            'v' => Some(0x0b),
            'f' => Some(0x0c),
            'r' => Some(0x0d),
            'e' => Some(0x1b),
            '0' => Some(self.rest.number(8, 1, 3).unwrap_or(0)),
            'c' => self
                .rest
                .next_char()
                .filter(char::is_ascii_alphabetic)
                .map(|one| u32::from(one) % 32),
            'x' | 'u' if self.rest.eat("{") => {
                self.rest.number(16, 1, 6).filter(|_| self.rest.eat("}"))
            }
            'x' => self.rest.number(16, 2, 2),
            'u' => self.rest.number(16, 4, 4).map(|unit| self.with_low_surrogate(unit)),
            'U' => self.rest.number(16, 8, 8),
            _ if kind.is_ascii_alphanumeric() => {
                return Ok(PatternAtom::Spelled(format!("\\{kind}")));
            }
            _ => Some(kind.into()),
        };
        let code = code.filter(|code| *code <= char::MAX.into());
        code.map(PatternAtom::Code).ok_or("an escape is invalid")
    }

    /// The members of `\p{Name}` or `\pL`. Some of Java's names are those of POSIX.
    fn property(&mut self) -> Option<String> {
        if !self.rest.eat("{") {
            return self.rest.next_char().map(|letter| format!(r"\p{{{letter}}}"));
        }
        let (name, rest) = self.rest.split_once('}')?;
        self.rest = rest;
        Some(match name {
            "Alnum" | "Blank" | "Graph" | "Print" | "XDigit" => {
                format!("[:{}:]", name.to_ascii_lowercase())
            }
            _ => format!(r"\p{{{name}}}"),
        })
    }

    fn with_low_surrogate(&mut self, high: u32) -> u32 {
        let before = self.rest;
        if (0xd800..0xdc00).contains(&high)
            && self.rest.eat(r"\u")
            && let Some(low @ 0xdc00..0xe000) = self.rest.number(16, 4, 4)
        {
            return 0x10000 + ((high - 0xd800) << 10) + (low - 0xdc00);
        }
        self.rest = before;
        high
    }
}

/// Appends a range of code points to a class. Surrogates at the ends of the range are dropped, because no string contains a lone
/// surrogate.
fn put_range(items: &mut String, first: u32, last: u32) {
    let first = char::from_u32(first).unwrap_or('\u{e000}');
    let last = char::from_u32(last).unwrap_or('\u{d7ff}');
    if first <= last {
        let _infallible = write!(items, "{}-{}", by_number(first), by_number(last));
    }
}
