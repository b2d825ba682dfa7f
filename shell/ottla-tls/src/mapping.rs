//! `ssl.principal.mapping.rules` (KIP-371): turns a distinguished name into a user's name.

use ottla_pattern::JavaPattern;

/// The rules in their order. The first that matches the whole name decides.
pub(crate) struct MappingRules(Vec<MappingRule>);

enum MappingRule {
    /// `DEFAULT`
    Keep,
    /// `RULE:pattern/replacement/[L|U]`
    Replace { pattern: Box<JavaPattern>, replacement: String, case: fn(&str) -> String },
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

    /// `None` if no rule matches. A rule that fails ends the search, because a later one may name another user.
    pub(crate) fn apply(&self, name: &str) -> Result<Option<String>, &'static str> {
        for rule in &self.0 {
            let MappingRule::Replace { pattern, replacement, case } = rule else {
                return Ok(Some(name.to_owned()));
            };
            if pattern.matches(name)? {
                return Ok(Some(case(&pattern.replace_all(name, replacement)?)));
            }
        }
        Ok(None)
    }
}

/// Parses the first rule. Returns it with the text after it.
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
    let pattern = Box::new(JavaPattern::compile(pattern)?);
    Ok((MappingRule::Replace { pattern, replacement: replacement.to_owned(), case }, rest))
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Each row has rules, a name, and the answer of Kafka's `SslPrincipalMapper`.
    #[test]
    fn names_are_mapped_as_in_kafka() {
        for row in include_str!("../tests/facts/mapping.tsv").lines() {
            let [rules, name, user] = row.split('\t').collect::<Vec<_>>()[..] else { panic!() };
            let mapped = MappingRules::parse(rules).unwrap().apply(name).unwrap();
            assert_eq!(mapped.as_deref().unwrap_or("(none)"), user, "{row}");
        }
    }

    #[test]
    fn a_rule_that_backtracks_too_much_does_not_pass_the_name_on() {
        let rules = MappingRules::parse(r"RULE:(a|a(?=a)|aa)+\1b/x/,DEFAULT").unwrap();
        assert!(rules.apply(&"a".repeat(100)).is_err());
    }

    #[test]
    fn a_bad_rule_is_refused() {
        for rules in ["default", "RULE:a/b", "RULE:a/b/X", "DEFAULT,x", "RULE:a)(/b/", "RULE:[a//"]
        {
            assert!(MappingRules::parse(rules).is_err(), "{rules}");
        }
    }
}
