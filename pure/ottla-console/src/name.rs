//! A name that a client has chosen, as pages show it and as forms carry it.

use std::fmt::{self, Display, Formatter, Write as _};

use serde::Serialize;

use crate::link;

/// The maximum number of characters of a name that a page shows. Links, JSON and CSV have the whole name.
const SHOWN_MAX: usize = 300;

/// A name that a client has chosen, prepared for display. Invisible characters are written as escapes.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct DisplayName(pub String);

impl DisplayName {
    pub fn of(name: &str) -> DisplayName {
        DisplayName(name.to_owned())
    }

    /// Percent-encodes the name for a hidden form field, because HTML would change line ends and zero bytes.
    pub fn field(&self) -> String {
        link::escaped(&self.0)
    }

    /// The reverse of [`DisplayName::field`].
    pub fn from_field(field: &str) -> DisplayName {
        DisplayName(percent_encoding::percent_decode_str(field).decode_utf8_lossy().into_owned())
    }
}

impl Display for DisplayName {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return out.write_str("(empty)");
        }
        let mut previous = ' ';
        for (at, one) in self.0.char_indices().take(SHOWN_MAX) {
            // A browser drops a space at the start or end of a text, and shows several spaces as one, so such spaces are written as
            // escapes.
            let is_lost = one == ' ' && (previous == ' ' || at + 1 == self.0.len());
            let is_layout = matches!(one, '\u{200b}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}');
            match one {
                '\n' | '\r' | '\t' => write!(out, "{}", one.escape_default())?,
                _ if one.is_control() || is_layout || is_lost => {
                    write!(out, "\\u{:04x}", u32::from(one))?
                }
                _ => out.write_char(one)?,
            }
            previous = one;
        }
        if self.0.chars().nth(SHOWN_MAX).is_some() { out.write_char('…') } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_visible_and_its_field_is_exact() {
        let name = DisplayName::of(" a  b\r\n\0\u{202e}%41ü ");
        assert_eq!(name.to_string(), r"\u0020a \u0020b\r\n\u0000\u202e%41ü\u0020");
        assert_eq!(DisplayName::from_field(&name.field()), name);
        assert_eq!(DisplayName::of("").to_string(), "(empty)");
        assert_eq!(DisplayName::of(&"ü".repeat(999)).to_string().chars().count(), SHOWN_MAX + 1);
    }
}
