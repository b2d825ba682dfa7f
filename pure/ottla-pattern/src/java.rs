//! Regular expressions in the dialect of `java.util.regex`, which operators write in settings and for scripts. Look-around,
//! back-references and possessive repetition need backtracking, which has a limit. All other expressions take linear time.

use fancy_regex::{BytesMode, Captures, Regex, RegexBuilder};

use crate::syntax::{self, Dialect};

/// The limit of backtracking steps in one search. That many take some milliseconds.
const BACKTRACKS_MAX: usize = 1_000_000;
const TOO_COSTLY: &str = "the regular expression backtracks too much; simplify it";

/// A Java regular expression for matching and rewriting names.
#[derive(Debug, Clone)]
pub struct JavaPattern {
    whole: Regex,
    part: Regex,
}

/// A Java regular expression for field separators, in bytes that need not be valid text.
#[derive(Debug, Clone)]
pub struct SeparatorPattern(Regex);

impl JavaPattern {
    /// # Errors
    /// The reason why the expression is invalid.
    pub fn compile(pattern: &str) -> Result<JavaPattern, String> {
        let part = syntax::translate(pattern, Dialect::Java)?;
        let whole = build(&format!(r"\A(?:{part})\z"), BytesMode::Unicode)?;
        Ok(JavaPattern { whole, part: build(&part, BytesMode::Unicode)? })
    }

    /// Whether the expression matches the whole name.
    ///
    /// # Errors
    /// If the search reaches its limit.
    pub fn matches(&self, name: &str) -> Result<bool, &'static str> {
        self.whole.is_match(name).map_err(|_| TOO_COSTLY)
    }

    /// Java's `replaceAll`. Unlike Rust's, it finds an empty match right after another match.
    ///
    /// # Errors If a search reaches its limit, or the replacement is invalid.
    pub fn replace_all(&self, name: &str, replacement: &str) -> Result<String, &'static str> {
        self.replace(name, replacement, true)
    }

    /// Java's `replaceFirst`.
    ///
    /// # Errors
    /// Those of [`JavaPattern::replace_all`].
    pub fn replace_first(&self, name: &str, replacement: &str) -> Result<String, &'static str> {
        self.replace(name, replacement, false)
    }

    fn replace(
        &self,
        name: &str,
        replacement: &str,
        takes_all: bool,
    ) -> Result<String, &'static str> {
        let mut result = String::new();
        let mut copied = 0;
        let mut from = Some(0);
        while let Some(start) = from
            && let Some(groups) =
                self.part.captures_from_pos(name, start).map_err(|_| TOO_COSTLY)?
            && let Some(found) = groups.get(0)
        {
            result.push_str(&name[copied..found.start()]);
            expand(replacement, &groups, &mut result)
                .ok_or("the replacement names no group, or ends in a backslash")?;
            copied = found.end();
            from = match found.as_str() {
                _ if !takes_all => None,
                "" => name[copied..].chars().next().map(|next| copied + next.len_utf8()),
                _ => Some(copied),
            };
        }
        Ok(result + &name[copied..])
    }
}

impl SeparatorPattern {
    /// # Errors
    /// The reason why the expression is invalid.
    pub fn compile(pattern: &str) -> Result<SeparatorPattern, String> {
        let translated = syntax::translate(pattern, Dialect::Java)?;
        build(&translated, BytesMode::UnicodeBytes).map(SeparatorPattern)
    }

    /// The fields that are not empty.
    ///
    /// # Errors
    /// If a search reaches its limit.
    pub fn split<'a>(&self, bytes: &'a [u8]) -> Result<Vec<&'a [u8]>, &'static str> {
        let mut fields = Vec::new();
        let mut start = 0;
        for found in self.0.find_iter(bytes) {
            let found = found.map_err(|_| TOO_COSTLY)?;
            fields.push(&bytes[start..found.start()]);
            start = found.end();
        }
        fields.push(&bytes[start..]);
        fields.retain(|field| !field.is_empty());
        Ok(fields)
    }
}

fn build(translated: &str, mode: BytesMode) -> Result<Regex, String> {
    let mut builder = RegexBuilder::new(translated);
    let built = builder.bytes_mode(mode).backtrack_limit(BACKTRACKS_MAX).build();
    built.map_err(|error| match error {
        // Leave out the error's position, because it refers to the translated expression.
        fancy_regex::Error::ParseError(_, reason) => reason.to_string(),
        other => other.to_string(),
    })
}

/// Fills in `$1` and `${name}`. As in Kafka, a number that is no group stays as it is written.
fn expand(replacement: &str, groups: &Captures<'_, str>, result: &mut String) -> Option<()> {
    let mut rest = replacement;
    while let Some(at) = rest.find(['\\', '$']) {
        result.push_str(&rest[..at]);
        let (sign, after) = rest[at..].split_at(1);
        let digits = after.bytes().take_while(u8::is_ascii_digit).count();
        let number = |length: usize| Some((after[..length].parse::<usize>().ok()?, length));
        let numbered = (1..=digits).rev().filter_map(number).find(|(n, _)| *n < groups.len());
        let (text, length) = if sign == "\\" {
            let length = after.chars().next()?.len_utf8();
            (&after[..length], length)
        } else if let Some((number, length)) = numbered {
            (groups.get(number).map_or("", |group| group.as_str()), length)
        } else if let Some(named) = after.strip_prefix('{') {
            let (name, _) = named.split_once('}')?;
            (groups.name(name)?.as_str(), name.len() + 2)
        } else {
            (sign, 0)
        };
        result.push_str(text);
        rest = &after[length..];
    }
    result.push_str(rest);
    Some(())
}
