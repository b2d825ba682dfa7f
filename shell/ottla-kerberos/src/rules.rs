//! `sasl.kerberos.principal.to.local.rules`: turns a principal into a user's name.

use ottla_pattern::JavaPattern;

use crate::principal::Principal;

/// The first rule that applies decides.
pub(crate) struct NameRules {
    rules: Vec<NameRule>,
    setting: RulesSetting,
    default_realm: String,
}

/// The value of `sasl.kerberos.principal.to.local.rules`, and the key that has it, which may be that of one listener.
#[derive(Clone, PartialEq)]
pub struct RulesSetting {
    pub key: String,
    pub value: String,
}

enum NameRule {
    /// `DEFAULT`: the first component of each principal of the default realm.
    FirstComponent,
    /// `RULE:[count:format](filter)s/pattern/replacement/g/L`
    Custom(Box<CustomRule>),
}

struct CustomRule {
    component_count: usize,
    /// `$0` is the realm, and `$1` the first component.
    format: String,
    filter: Option<JavaPattern>,
    substitution: Option<Substitution>,
    case: fn(&str) -> String,
}

struct Substitution {
    pattern: JavaPattern,
    replacement: String,
    is_global: bool,
}

pub const RULES_KEY: &str = "sasl.kerberos.principal.to.local.rules";

impl NameRules {
    pub(crate) fn parse(list: &str, default_realm: &str) -> Result<NameRules, String> {
        NameRules::of(&RulesSetting { key: RULES_KEY.into(), value: list.into() }, default_realm)
    }

    /// As in Kafka, each comma ends a rule.
    pub(crate) fn of(setting: &RulesSetting, default_realm: &str) -> Result<NameRules, String> {
        let RulesSetting { key, value } = setting;
        let rule =
            |text: &str| parse_rule(text).map_err(|fault| format!("{key}: {text:?}: {fault}"));
        let rules: Vec<NameRule> = value
            .split(',')
            .map(str::trim)
            .filter(|text| !text.is_empty())
            .map(rule)
            .collect::<Result<_, _>>()?;
        if rules.is_empty() {
            return Err(format!("{key} has no rule, so nobody could log in; write DEFAULT"));
        }
        Ok(NameRules { rules, setting: setting.clone(), default_realm: default_realm.to_owned() })
    }

    /// A rule that fails ends the search, because a later one may name another user.
    pub(crate) fn user_of(&self, principal: &Principal) -> Result<String, String> {
        let RulesSetting { key, value } = &self.setting;
        let parts = Vec::from_iter(
            [&principal.realm].into_iter().chain(&principal.components).map(String::as_str),
        );
        if !(2..=3).contains(&parts.len()) || parts.iter().any(|part| part.contains(['/', '@'])) {
            return Err(format!(
                "{principal} is neither NAME@REALM nor NAME/HOST@REALM; log in as another principal"
            ));
        }
        for (index, rule) in self.rules.iter().enumerate() {
            let user = match rule {
                NameRule::FirstComponent => {
                    Ok((principal.realm == self.default_realm).then(|| parts[1].to_owned()))
                }
                NameRule::Custom(rule) => rule.apply(&parts),
            };
            let fault = match user {
                Ok(None) => continue,
                Ok(Some(user)) if !user.is_empty() && !user.contains(['/', '@']) => {
                    return Ok(user);
                }
                Ok(Some(user)) => {
                    format!("it gives {user:?}, but a name must not be empty or have / or @")
                }
                Err(fault) => fault.to_owned(),
            };
            return Err(format!("rule {} of {key} fails for {principal}: {fault}", index + 1));
        }
        // The advice keeps the present rules, and gives the new realm other names. Its `kafka` must not become this realm's super user.
        let count = principal.components.len();
        let realm = principal.realm.escape_debug().to_string();
        let suffix = if principal.realm == self.default_realm {
            String::new()
        } else {
            format!("-{}", realm.to_lowercase())
        };
        Err(format!(
            "no rule maps {principal} to a user; to admit such principals of its realm, set {key} to {},RULE:[{count}:$1@$0](.*@{})s/@.*/{suffix}/",
            value.trim(),
            realm.replace('.', "[.]")
        ))
    }
}

impl CustomRule {
    fn apply(&self, parts: &[&str]) -> Result<Option<String>, &'static str> {
        if parts.len() - 1 != self.component_count {
            return Ok(None);
        }
        let mut name = fill_format(&self.format, parts).ok_or(BAD_FORMAT)?;
        if let Some(filter) = &self.filter
            && !filter.matches(&name)?
        {
            return Ok(None);
        }
        if let Some(Substitution { pattern, replacement, is_global }) = &self.substitution {
            let replaced = if *is_global {
                pattern.replace_all(&name, replacement)?
            } else {
                pattern.replace_first(&name, replacement)?
            };
            // The pattern leaves such a `$2` as it is, which would make one user of all principals.
            if replaced.contains('$') && !name.contains('$') && !replacement.contains("\\$") {
                return Err("its replacement names a group that its pattern lacks");
            }
            name = replaced;
        }
        Ok(Some((self.case)(&name)))
    }
}

fn parse_rule(text: &str) -> Result<NameRule, String> {
    const FORM: &str = "write DEFAULT or RULE:[COUNT:FORMAT](FILTER)s/PATTERN/REPLACEMENT/, which may end in g, /L or /U; no part may have a comma, and the filter no parenthesis";
    if text == "DEFAULT" {
        return Ok(NameRule::FirstComponent);
    }
    let (head, mut rest) =
        text.strip_prefix("RULE:[").and_then(|rest| rest.split_once(']')).ok_or(FORM)?;
    let (count, format) = head.split_once(':').ok_or(FORM)?;
    let component_count: u8 = count.parse().map_err(|_| FORM)?;
    fill_format(format, &vec![""; usize::from(component_count) + 1]).ok_or(BAD_FORMAT)?;
    let mut filter = None;
    if let Some((pattern, after)) = rest.strip_prefix('(').and_then(|inner| inner.split_once(')')) {
        filter = Some(JavaPattern::compile(pattern).map_err(|fault| format!("{fault}; {FORM}"))?);
        rest = after;
    }
    let mut substitution = None;
    if let Some(parts) = rest.strip_prefix("s/") {
        let [pattern, replacement, after] = Vec::from_iter(parts.splitn(3, '/'))[..] else {
            return Err(FORM.to_owned());
        };
        rest = after.strip_prefix('g').unwrap_or(after);
        let pattern = JavaPattern::compile(pattern)?;
        substitution = Some(Substitution {
            pattern,
            replacement: replacement.to_owned(),
            is_global: rest != after,
        });
    }
    let case = match rest.strip_prefix('/').unwrap_or(rest) {
        "" => str::to_owned,
        "L" => str::to_lowercase,
        "U" => str::to_uppercase,
        _ => return Err(FORM.to_owned()),
    };
    let component_count = component_count.into();
    Ok(NameRule::Custom(Box::new(CustomRule {
        component_count,
        format: format.to_owned(),
        filter,
        substitution,
        case,
    })))
}

/// `None` if a `$` is not followed by the index of a part.
fn fill_format(format: &str, parts: &[&str]) -> Option<String> {
    let mut pieces = format.split('$');
    let mut filled = pieces.next()?.to_owned();
    for piece in pieces {
        let (index, rest) =
            piece.split_at(piece.find(|one: char| !one.is_ascii_digit()).unwrap_or(piece.len()));
        filled.extend([parts.get(index.parse::<usize>().ok()?)?, rest]);
    }
    Some(filled)
}

const BAD_FORMAT: &str =
    "each $ in the format needs a number from 0, for the realm, up to the count of components";

#[cfg(test)]
mod tests {
    use super::*;

    /// Each row has rules, a principal, and the answer of Kafka's `KerberosShortNamer` with the default realm A.COM.
    #[test]
    fn principals_are_mapped_as_in_kafka() {
        for row in include_str!("../tests/facts/users.tsv").lines() {
            let [rules, name, user] = Vec::from_iter(row.split('\t'))[..] else { panic!("{row}") };
            let principal = Principal::parse(name, None).unwrap();
            let mapped =
                NameRules::parse(rules, "A.COM").and_then(|rules| rules.user_of(&principal));
            assert_eq!(mapped.as_deref().unwrap_or("(none)"), user, "{row}");
        }
    }

    #[test]
    fn the_advised_rules_add_only_that_realm_and_keep_its_users_apart() {
        let user = |rules: &str, name| {
            NameRules::parse(rules, "A")?.user_of(&Principal::parse(name, None)?)
        };
        let advice = user("DEFAULT", "kafka/x@B.COM").unwrap_err();
        let rules = advice.rsplit(' ').next().unwrap();
        assert_eq!(user(rules, "kafka/x@B.COM").as_deref(), Ok("kafka-b.com"));
        assert_eq!(user(rules, "kafka/x@A").as_deref(), Ok("kafka"));
        assert!(user(rules, "kafka/x@BXCOM").is_err());
        assert!(NameRules::parse(" ", "A").is_err());
    }
}
