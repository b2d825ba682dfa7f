//! Translates character classes in square brackets, and case-insensitive matching. Rust's `(?i)` would also match the Kelvin sign
//! for a `k`, so it is used only for classes that reach beyond ASCII.

use std::fmt::Write as _;

use super::escape::EscapeMeaning;
use super::{PatternReader, Translated};
use crate::cursor::{PatternCursor as _, by_number};

/// The limit for the nesting of classes.
const DEPTH_MAX: usize = 32;
const UNCLOSED: &str = "missing closing ]";

impl PatternReader<'_> {
    /// Reads a class, after its opening bracket.
    pub(super) fn class(&mut self) -> Translated {
        let mut is_wide = false;
        let class = self.nested_class(0, &mut is_wide)?;
        if is_wide && self.folds_unicode() {
            self.count_wide_class()?;
            return Ok(format!("(?i:{class})"));
        }
        Ok(class)
    }

    pub(super) fn literal(&self, character: char) -> String {
        match character {
            _ if !character.is_ascii() && self.folds_unicode() => {
                format!("(?i:{})", by_number(character))
            }
            'a'..='z' | 'A'..='Z' if self.flags.any_case => {
                format!("[{}]", self.range(character, character))
            }
            _ => by_number(character),
        }
    }

    fn nested_class(&mut self, depth: usize, is_wide: &mut bool) -> Translated {
        if depth > DEPTH_MAX {
            return Err("classes are nested too deeply");
        }
        let opening = if self.rest.eat("^") { "[^" } else { "[" };
        let mut items = String::new();
        loop {
            self.skip_comments();
            if !items.is_empty() && self.rest.eat("]") {
                return Ok(format!("{opening}{items}]"));
            }
            let item = if self.is_java() && self.rest.eat("[") {
                self.nested_class(depth + 1, is_wide)?
            } else if self.is_java() && self.rest.eat("&&") {
                let has_operands = !items.is_empty() && !self.rest.starts_with([']', '&']);
                has_operands.then(|| "&&".to_owned()).ok_or("&& needs a class on each side")?
            } else if let Some(class) = self.bracketed_name()? {
                class
            } else {
                self.member_or_range(is_wide)?
            };
            items.push_str(&item);
        }
    }

    /// Reads a named class of RE2, such as `[:alpha:]`, if one comes next.
    fn bracketed_name(&mut self) -> Translated<Option<String>> {
        let Some(inner) = self.rest.strip_prefix("[:") else { return Ok(None) };
        let name = inner.strip_prefix('^').unwrap_or(inner);
        let is_negated = name.len() < inner.len();
        let (name, after) = name.split_at(name.bytes().take_while(u8::is_ascii_alphabetic).count());
        let Some(rest) = after.strip_prefix(":]") else { return Ok(None) };
        self.rest = rest;
        self.posix_class(name, is_negated).map(Some).ok_or(BAD_RANGE)
    }

    /// Reads one member of a class, or a range. A hyphen after a class such as `\w` begins no range, so the next call reads it as a
    /// literal.
    fn member_or_range(&mut self, is_wide: &mut bool) -> Translated {
        let first = match self.member()? {
            EscapeMeaning::Character(first) => first,
            EscapeMeaning::Class(class) => return Ok(class),
        };
        let is_last = self.rest.starts_with("-]") || self.is_java() && self.rest.starts_with("-[");
        let mut last = first;
        if !is_last && self.rest.eat("-") {
            last = match self.member()? {
                EscapeMeaning::Character(last) if first <= last => last,
                _ => return Err(BAD_RANGE),
            };
        }
        *is_wide |= !last.is_ascii();
        Ok(self.range(first, last))
    }

    fn member(&mut self) -> Translated<EscapeMeaning> {
        match self.rest.next_char().ok_or(UNCLOSED)? {
            '\\' => self.escape(),
            other => Ok(EscapeMeaning::Character(other)),
        }
    }

    /// A range for the inside of a class, with the other case of its ASCII letters if the flag is set.
    fn range(&self, first: char, last: char) -> String {
        let mut text = format!("{}-{}", by_number(first), by_number(last));
        let other = |letter: char| char::from(letter as u8 ^ b' ');
        for (start, end) in [('a', 'z'), ('A', 'Z')] {
            let start = first.max(start);
            let end = last.min(end);
            if self.flags.any_case && start <= end {
                let _infallible = write!(text, "{}-{}", other(start), other(end));
            }
        }
        text
    }

    fn folds_unicode(&self) -> bool {
        self.flags.any_case && self.flags.unicode_case
    }
}

const BAD_RANGE: &str = "invalid character class range";
