//! Translates an expression into the syntax of the crates regex and fancy-regex. The result spells out every class and
//! every flag, and its brackets are balanced, so a caller can wrap it in anchors.

mod class;
mod escape;

use escape::EscapeMeaning;

use crate::cursor::{PatternCursor as _, by_number};

/// Largest count of a repetition in RE2.
const RE2_REPEATS_MAX: u32 = 1000;
/// The maximum number of Unicode classes in one expression. Each can take milliseconds to compile, before any size limit applies.
const WIDE_CLASSES_MAX: usize = 32;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dialect {
    Java,
    Re2,
}

pub(crate) fn translate(pattern: &str, dialect: Dialect) -> Result<String, String> {
    let plain = without_quotes(pattern);
    let flags = PatternFlags { unicode_case: dialect == Dialect::Re2, ..PatternFlags::default() };
    let mut reader =
        PatternReader { rest: &plain, dialect, flags, outer: Vec::new(), wide_classes: 0 };
    reader.all().map_err(str::to_owned)
}

type Translated<T = String> = Result<T, &'static str>;

struct PatternReader<'a> {
    rest: &'a str,
    dialect: Dialect,
    flags: PatternFlags,
    /// For each open group, the flags that apply again once the group is closed.
    outer: Vec<PatternFlags>,
    wide_classes: usize,
}

#[derive(Clone, Copy, Default)]
struct PatternFlags {
    any_case: bool,
    /// Without this flag, `any_case` applies only to ASCII letters.
    unicode_case: bool,
    unicode_classes: bool,
    multi_line: bool,
    dot_all: bool,
    unix_lines: bool,
    comments: bool,
}

impl<'a> PatternReader<'a> {
    fn all(&mut self) -> Translated {
        let mut result = String::new();
        let mut may_repeat = false;
        loop {
            self.skip_comments();
            if let Some(repetition) = self.repetition()? {
                if !std::mem::take(&mut may_repeat) {
                    return Err("missing argument to repetition operator");
                }
                result.push_str(&repetition);
                continue;
            }
            let Some(next) = self.rest.next_char() else { break };
            may_repeat = !matches!(next, '(' | '|');
            result.push_str(&self.element(next)?);
        }
        if self.outer.is_empty() { Ok(result) } else { Err("missing closing )") }
    }

    fn element(&mut self, first: char) -> Translated {
        let PatternFlags { multi_line, dot_all, unix_lines, .. } = self.flags;
        let has_java_lines = self.is_java() && !unix_lines;
        let text = match first {
            '(' => return self.group(),
            ')' => {
                self.flags = self.outer.pop().ok_or("unexpected )")?;
                ")"
            }
            '[' => return self.class(),
            '\\' => return self.escape_outside_class(),
            '|' => "|",
            '.' if dot_all => "(?s:.)",
            '.' if has_java_lines => r"[^\n\r\x{85}\x{2028}\x{2029}]",
            '.' => ".",
            '^' if multi_line => "(?m:^)",
            '$' if multi_line => "(?m:$)",
            '^' => "^",
            '$' => "$",
            '{' if self.is_java() => return Err("illegal repetition"),
            other => return Ok(self.literal(other)),
        };
        Ok(text.to_owned())
    }

    fn repetition(&mut self) -> Translated<Option<String>> {
        let length = match self.rest.as_bytes().first() {
            Some(b'*' | b'+' | b'?') => 1,
            Some(b'{') => {
                let inner = self.rest[1..].bytes().take_while(|b| b.is_ascii_digit() || *b == b',');
                let (counts, after) = self.rest[1..].split_at(inner.count());
                let (least, most) = counts.split_once(',').unwrap_or((counts, ""));
                if !after.starts_with('}') || least.is_empty() || most.contains(',') {
                    return Ok(None);
                }
                let limit = if self.is_java() { u32::MAX } else { RE2_REPEATS_MAX };
                let number = |text: &str| text.parse().ok().filter(|count: &u32| *count <= limit);
                let range = number(least).zip(number(if most.is_empty() { least } else { most }));
                range.filter(|(least, most)| least <= most).ok_or("invalid repeat count")?;
                counts.len() + 2
            }
            _ => return Ok(None),
        };
        let (text, rest) = self.rest.split_at(length);
        self.rest = rest;
        let manner = match () {
            () if self.rest.eat("?") => "?",
            () if self.is_java() && self.rest.eat("+") => "+",
            () => "",
        };
        Ok(Some(format!("{text}{manner}")))
    }

    /// Reads the start of a group, after its opening bracket.
    fn group(&mut self) -> Translated {
        self.outer.push(self.flags);
        if !self.rest.eat("?") {
            return Ok("(".to_owned());
        }
        if let Some(kind) = ["=", "!", "<=", "<!", ">"].into_iter().find(|kind| self.rest.eat(kind))
        {
            return if self.is_java() { Ok(format!("(?{kind}")) } else { Err(UNSUPPORTED) };
        }
        if self.rest.eat("<") || !self.is_java() && self.rest.eat("P<") {
            let name = self.group_name()?;
            // The name is dropped for RE2, because only users of Java patterns read capture groups.
            return Ok(if self.is_java() { format!("(?<{name}>") } else { "(".to_owned() });
        }
        let mut is_on = true;
        loop {
            let is_java = self.is_java();
            let letter = self.rest.next_char().ok_or(UNSUPPORTED)?;
            let own = &mut self.flags;
            match letter {
                ':' => return Ok("(?:".to_owned()),
                ')' => {
                    self.outer.pop();
                    return Ok(String::new());
                }
                '-' if is_on => is_on = false,
                'i' => own.any_case = is_on,
                'm' => own.multi_line = is_on,
                's' => own.dot_all = is_on,
                'd' if is_java => own.unix_lines = is_on,
                'u' if is_java => own.unicode_case = is_on,
                'x' if is_java => own.comments = is_on,
                'U' if is_java => (own.unicode_classes, own.unicode_case) = (is_on, is_on),
                // In RE2, this flag makes repetitions lazy, which changes nothing when a whole name must match.
                'U' => {}
                _ => return Err(UNSUPPORTED),
            }
        }
    }

    fn group_name(&mut self) -> Translated<&'a str> {
        let is_name = |name: &&str| {
            !name.is_empty() && name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_')
        };
        self.until('>').filter(is_name).ok_or("invalid named capture")
    }

    fn escape_outside_class(&mut self) -> Translated {
        let is_java = self.is_java();
        let before = self.rest;
        let reference = match self.rest.next_char() {
            Some('A') => return Ok("^".to_owned()),
            Some('z') => return Ok("$".to_owned()),
            Some('Z') if is_java => return Ok(r"(?=(?:\r\n|[\r\n])?$)".to_owned()),
            Some('R') if is_java => {
                return Ok(r"(?:\r\n|[\n-\r\x{85}\x{2028}\x{2029}])".to_owned());
            }
            Some(kind @ ('b' | 'B')) if is_java => return Ok(format!(r"\{kind}")),
            Some(kind @ ('b' | 'B')) => return Ok(format!(r"(?-u:\{kind})")),
            Some('1'..='9')
                if is_java && self.rest.starts_with(|next: char| next.is_ascii_digit()) =>
            {
                return Err("a back-reference has one digit; name the group");
            }
            Some(digit @ '1'..='9') if is_java => format!(r"\{digit}"),
            Some('k') if is_java && self.rest.eat("<") => format!(r"\k<{}>", self.group_name()?),
            _ => {
                self.rest = before;
                return match self.escape()? {
                    EscapeMeaning::Character(one) => Ok(self.literal(one)),
                    EscapeMeaning::Class(class) => Ok(class),
                };
            }
        };
        Ok(format!("(?{}:{reference})", if self.flags.any_case { "i" } else { "" }))
    }

    fn skip_comments(&mut self) {
        while self.flags.comments {
            self.rest = self.rest.trim_ascii_start();
            if !self.rest.eat("#") {
                break;
            }
            self.rest = self.rest.split_once('\n').map_or("", |(_, after)| after);
        }
    }

    fn count_wide_class(&mut self) -> Translated<()> {
        self.wide_classes += 1;
        if self.wide_classes > WIDE_CLASSES_MAX {
            Err("too many classes of Unicode")
        } else {
            Ok(())
        }
    }

    fn is_java(&self) -> bool {
        self.dialect == Dialect::Java
    }

    /// Returns the text before the next `end`, and skips both that text and `end`.
    fn until(&mut self, end: char) -> Option<&'a str> {
        let (text, rest) = self.rest.split_once(end)?;
        self.rest = rest;
        Some(text)
    }
}

/// Replaces each quote `\Q…\E` by escaped text.
fn without_quotes(pattern: &str) -> String {
    let mut plain = String::with_capacity(pattern.len());
    let mut rest = pattern;
    while let Some(at) = rest.find('\\') {
        plain.push_str(&rest[..at]);
        let escape = &rest[at..];
        if let Some(quoted) = escape.strip_prefix(r"\Q") {
            let (text, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            plain.extend(text.chars().map(by_number));
            rest = after;
        } else {
            let end = escape.char_indices().nth(2).map_or(escape.len(), |(end, _)| end);
            plain.push_str(&escape[..end]);
            rest = &escape[end..];
        }
    }
    plain + rest
}

const UNSUPPORTED: &str = "invalid or unsupported Perl syntax";
