//! The escapes that mean the same inside and outside of square brackets.

use super::{PatternReader, Translated};
use crate::cursor::PatternCursor as _;

pub(super) enum EscapeMeaning {
    Character(char),
    /// A character class, written so that it may also stand inside another class.
    Class(String),
}

const INVALID: &str = "invalid escape sequence";
const UNKNOWN_CLASS: &str = "unknown or unsupported character class";
const POSIX_NAMES: &str =
    "alnum alpha ascii blank cntrl digit graph lower print punct space upper word xdigit";

impl PatternReader<'_> {
    /// Reads an escape, after its backslash.
    pub(super) fn escape(&mut self) -> Translated<EscapeMeaning> {
        let is_java = self.is_java();
        let before = self.rest;
        let kind = self.rest.next_char().ok_or("trailing backslash at end of expression")?;
        let code = match kind {
            'd' | 'D' | 's' | 'S' | 'w' | 'W' => return self.short_class(kind),
            'h' | 'H' | 'v' | 'V' if is_java => return self.short_class(kind),
            'p' | 'P' => return self.named_class(kind == 'P').map(EscapeMeaning::Class),
            'a' => Some(0x07),
            't' => Some(0x09),
            'n' => Some(0x0a),
            'v' => Some(0x0b),
            'f' => Some(0x0c),
            'r' => Some(0x0d),
            'e' if is_java => Some(0x1b),
            'c' if is_java => self.rest.next_char().map(|letter| u32::from(letter) ^ 0x40),
            'u' if is_java => self.rest.number(16, 4, 4),
            'x' if self.rest.eat("{") => self.rest.number(16, 1, 8).filter(|_| self.rest.eat("}")),
            'x' => self.rest.number(16, 2, 2),
            '0' if is_java => {
                let most = if self.rest.starts_with(['0', '1', '2', '3']) { 3 } else { 2 };
                self.rest.number(8, 1, most)
            }
            // In RE2 this is an octal escape. A single digit other than 0 would be a back-reference instead.
            '0'..='7' if !is_java => {
                self.rest = before;
                self.rest.number(8, if kind == '0' { 1 } else { 2 }, 3)
            }
            _ if kind.is_ascii_alphanumeric() => None,
            _ => Some(kind.into()),
        };
        code.and_then(char::from_u32).map(EscapeMeaning::Character).ok_or(INVALID)
    }

    pub(super) fn posix_class(&self, name: &str, is_negated: bool) -> Option<String> {
        POSIX_NAMES.split(' ').find(|known| *known == name)?;
        let is_cased = self.flags.any_case && matches!(name, "lower" | "upper");
        Some(bracketed(&format!("[:{}:]", if is_cased { "alpha" } else { name }), is_negated))
    }

    fn short_class(&mut self, kind: char) -> Translated<EscapeMeaning> {
        let members = match kind.to_ascii_lowercase() {
            'h' => r"\x20\t\xa0\x{1680}\x{180e}\x{2000}-\x{200a}\x{202f}\x{205f}\x{3000}",
            'v' => r"\n-\r\x{85}\x{2028}\x{2029}",
            _ if self.flags.unicode_classes => {
                self.count_wide_class()?;
                return Ok(EscapeMeaning::Class(format!(r"\{kind}")));
            }
            'd' => "0-9",
            'w' => "0-9A-Za-z_",
            _ if self.is_java() => r"\t-\r\x20",
            _ => r"\t\n\x0c\r\x20",
        };
        Ok(EscapeMeaning::Class(bracketed(members, kind.is_ascii_uppercase())))
    }

    /// Reads the rest of `\pL` or `\p{Name}`.
    fn named_class(&mut self, mut is_negated: bool) -> Translated {
        let name = if self.rest.eat("{") {
            is_negated ^= !self.is_java() && self.rest.eat("^");
            self.until('}').map(str::to_owned)
        } else {
            self.rest.next_char().map(String::from)
        };
        let is_plain = |b: u8| b.is_ascii_alphanumeric() || b == b'_' || b == b'=';
        let name = name.filter(|name| name.bytes().all(is_plain)).ok_or(UNKNOWN_CLASS)?;
        let is_capital = name.starts_with(|first: char| first.is_ascii_uppercase());
        if self.is_java()
            && is_capital
            && !self.flags.unicode_classes
            && let Some(class) = self.posix_class(&name.to_ascii_lowercase(), is_negated)
        {
            return Ok(class);
        }
        let property = match name.as_str() {
            "Lu" | "Ll" | "Lt" if self.flags.any_case => "gc=LC".to_owned(),
            _ if is_capital && name.len() <= 2 => format!("gc={name}"),
            "Any" if !self.is_java() => name,
            _ if !self.is_java() && name.starts_with("Is") => return Err(UNKNOWN_CLASS),
            _ if !self.is_java() => format!("sc={name}"),
            "javaLowerCase" | "javaUpperCase" if self.flags.any_case => "Cased".to_owned(),
            "javaLowerCase" => "Lowercase".to_owned(),
            "javaUpperCase" => "Uppercase".to_owned(),
            "javaLetter" => "L".to_owned(),
            "javaDigit" | "IsDigit" => "Nd".to_owned(),
            _ if name.contains('=') => name,
            _ => name.strip_prefix("Is").ok_or(UNKNOWN_CLASS)?.to_owned(),
        };
        self.count_wide_class()?;
        Ok(bracketed(&format!(r"\p{{{property}}}"), is_negated))
    }
}

fn bracketed(members: &str, is_negated: bool) -> String {
    format!("[{}{members}]", if is_negated { "^" } else { "" })
}
