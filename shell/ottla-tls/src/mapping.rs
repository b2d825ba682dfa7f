//! `ssl.principal.mapping.rules` (KIP-371): turns a distinguished name into a user's name.

use regex::bytes::{Captures, Regex, RegexBuilder};

/// The rules in their order. The first that matches the whole name decides.
pub(crate) struct MappingRules(Vec<MappingRule>);

enum MappingRule {
    /// `DEFAULT`
    Keep,
    /// `RULE:pattern/replacement/[L|U]`
    Replace { whole: Regex, pattern: Regex, replacement: String, case: fn(&str) -> String },
}

impl MappingRules {
    pub(crate) fn parse(text: &str) -> Result<MappingRules, String> {
        let mut rules = Vec::new();
        let mut rest = text.trim();
        while !rest.is_empty() {
            let (rule, after) = rule(rest).map_err(|fault| {
                format!("ssl.principal.mapping.rules: rule {}: {fault}", rules.len() + 1)
            })?;
            rules.push(rule);
            rest = after.trim_start_matches(|c: char| c == ',' || c.is_whitespace());
        }
        Ok(MappingRules(rules))
    }

    /// `None` if no rule matches.
    pub(crate) fn apply(&self, name: &str) -> Option<String> {
        for rule in &self.0 {
            let MappingRule::Replace { whole, pattern, replacement, case } = rule else {
                return Some(name.to_owned());
            };
            if whole.is_match(name.as_bytes()) {
                return replace_all(pattern, name.as_bytes(), replacement).map(|user| case(&user));
            }
        }
        None
    }
}

/// The first rule, and the text behind it.
fn rule(text: &str) -> Result<(MappingRule, &str), String> {
    const FORM: &str = "write DEFAULT or RULE:pattern/replacement/, which may end in L or U";
    let (word, rest) = text.split_once(',').unwrap_or((text, ""));
    if word.trim_end() == "DEFAULT" {
        return Ok((MappingRule::Keep, rest));
    }
    let (pattern, rest) = text.strip_prefix("RULE:").and_then(up_to_slash).ok_or(FORM)?;
    let (replacement, rest) = up_to_slash(rest).ok_or(FORM)?;
    let (flag, rest) = rest.split_once(',').unwrap_or((rest, ""));
    let case = match flag.trim_end() {
        "" => str::to_owned,
        "L" => str::to_lowercase,
        "U" => str::to_uppercase,
        _ => return Err(FORM.to_owned()),
    };
    let (pattern, whole) = (compile(pattern)?, compile(&format!(r"\A(?:{pattern})\z"))?);
    Ok((MappingRule::Replace { whole, pattern, replacement: replacement.to_owned(), case }, rest))
}

/// Splits at the first slash that no backslash escapes.
fn up_to_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    text.split_once(|character| {
        let ends = character == '/' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        ends
    })
}

/// Without Unicode, `\w` and `(?i)` mean the same as in Java.
fn compile(pattern: &str) -> Result<Regex, String> {
    let built = RegexBuilder::new(pattern).unicode(false).crlf(true).build();
    built.map_err(|error| error.to_string())
}

/// Java's `replaceAll`. Unlike Rust's, it finds an empty match right behind another match.
fn replace_all(pattern: &Regex, name: &[u8], replacement: &str) -> Option<String> {
    let mut user = Vec::new();
    let (mut copied, mut from) = (0, 0);
    while from <= name.len()
        && let Some(groups) = pattern.captures_at(name, from)
    {
        let found = groups.get(0)?;
        user.extend_from_slice(&name[copied..found.start()]);
        expand(replacement, &groups, &mut user)?;
        copied = found.end();
        from = copied + usize::from(found.is_empty());
    }
    user.extend_from_slice(&name[copied..]);
    String::from_utf8(user).ok()
}

/// Fills in `$1` and `${name}`. As in Kafka, a number that is no group stays as it is written.
fn expand(replacement: &str, groups: &Captures<'_>, user: &mut Vec<u8>) -> Option<()> {
    let mut rest = replacement;
    while let Some(at) = rest.find(['\\', '$']) {
        user.extend_from_slice(&rest.as_bytes()[..at]);
        let (sign, after) = rest[at..].split_at(1);
        let digits = after.bytes().take_while(u8::is_ascii_digit).count();
        let number = |length: usize| Some((after[..length].parse::<usize>().ok()?, length));
        let numbered = (1..=digits).rev().filter_map(number).find(|(n, _)| *n < groups.len());
        let (bytes, length) = if sign == "\\" {
            let length = after.chars().next()?.len_utf8();
            (Some(&after.as_bytes()[..length]), length)
        } else if let Some((number, length)) = numbered {
            (groups.get(number).map(|group| group.as_bytes()), length)
        } else if let Some(named) = after.strip_prefix('{') {
            let (name, _) = named.split_once('}')?;
            (Some(groups.name(name)?.as_bytes()), name.len() + 2)
        } else {
            (Some(sign.as_bytes()), 0)
        };
        user.extend_from_slice(bytes.unwrap_or_default());
        rest = &after[length..];
    }
    user.extend_from_slice(rest.as_bytes());
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each row has rules, a name, and the answer of Kafka's `SslPrincipalMapper`.
    #[test]
    fn names_are_mapped_as_in_kafka() {
        for row in include_str!("../tests/facts/mapping.tsv").lines() {
            let [rules, name, user] = row.split('\t').collect::<Vec<_>>()[..] else { panic!() };
            let mapped = MappingRules::parse(rules).unwrap().apply(name);
            assert_eq!(mapped.as_deref().unwrap_or("(none)"), user, "{row}");
        }
    }

    #[test]
    fn a_bad_rule_is_refused() {
        for rules in
            ["default", "RULE:a/b", "RULE:a/b/X", "DEFAULT,x", "RULE:a)(/b/", "RULE:(?!a)//"]
        {
            assert!(MappingRules::parse(rules).is_err(), "{rules}");
        }
    }
}
