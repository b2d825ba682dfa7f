//! The scanning steps that all regular expression parsers share, including the one for JSON Schema.

/// The part of an expression that is not read yet.
pub trait PatternCursor {
    fn next_char(&mut self) -> Option<char>;

    /// Skips `text` if it comes next.
    fn eat(&mut self, text: &str) -> bool;

    /// Reads a number of between `least` and `most` digits.
    fn number(&mut self, radix: u32, least: usize, most: usize) -> Option<u32>;
}

impl PatternCursor for &str {
    fn next_char(&mut self) -> Option<char> {
        let next = self.chars().next()?;
        *self = &self[next.len_utf8()..];
        Some(next)
    }

    fn eat(&mut self, text: &str) -> bool {
        self.strip_prefix(text).map(|rest| *self = rest).is_some()
    }

    fn number(&mut self, radix: u32, least: usize, most: usize) -> Option<u32> {
        let length = self.chars().take(most).take_while(|one| one.is_digit(radix)).count();
        let (digits, rest) = self.split_at(length);
        *self = rest;
        if length < least {
            return None;
        }
        u32::from_str_radix(digits, radix).ok()
    }
}

/// The character as a hexadecimal escape, which means the same in every dialect, inside and outside of a class.
pub fn by_number(character: char) -> String {
    format!(r"\x{{{:x}}}", u32::from(character))
}
