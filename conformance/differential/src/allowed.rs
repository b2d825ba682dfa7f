//! The allowed differences between Kafka's and Ottla's responses, with their reasons, from `allowed.toml`. Each rule counts how
//! often it matches, so that unused rules can be reported.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

use ottla_protocol::json::{Map, Value};
use serde::Deserialize;

use crate::script::NULL;

/// The text that replaces a masked value, which is a value that is only checked for presence.
const MASK: &str = "*";
const NO_ID: &str = "AAAAAAAAAAAAAAAAAAAAAA";

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct AllowedDifferences {
    /// Values that differ between brokers. Only their presence is compared.
    #[serde(default)]
    mask: Vec<MaskedField>,
    /// Lists whose order has no meaning.
    #[serde(default)]
    unordered: Vec<MaskedField>,
    /// Lists whose elements are matched by a field instead of their position.
    #[serde(default)]
    keyed: Vec<Keyed>,
    /// Intended differences.
    #[serde(default)]
    allow: Vec<Allow>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct MaskedField {
    /// `Api/field/*/field`: `*` matches one part of the path, `**` any number of parts.
    path: String,
    reason: String,
    /// The rule applies only to clusters.
    #[serde(default)]
    cluster: bool,
    #[serde(skip)]
    used: AtomicUsize,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Keyed {
    path: String,
    /// The field that identifies an element. Of several, separated by `|`, the first one that exists counts.
    by: String,
    reason: String,
    /// The rule applies only to clusters.
    #[serde(default)]
    cluster: bool,
    #[serde(skip)]
    used: AtomicUsize,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Allow {
    /// Name of the script; `*` matches any text.
    script: String,
    /// The path of the field that may differ. It is empty for the whole response.
    #[serde(default)]
    path: String,
    kafka: Option<Value>,
    ottla: Option<Value>,
    /// Several differences with one reason: each a path below `path`, Kafka's value and Ottla's.
    #[serde(default)]
    fields: Vec<(String, Value, Value)>,
    /// If the rule does not name both values exactly, this says why one of them varies.
    #[serde(default)]
    varies: String,
    reason: String,
    /// The rule applies only to clusters.
    #[serde(default)]
    cluster: bool,
    #[serde(skip)]
    used: AtomicUsize,
}

impl Allow {
    /// Splits a rule into one rule per field, so that each can be reported as unused.
    fn spread(self) -> Vec<Allow> {
        let of_field = |(path, kafka, ottla): &(String, Value, Value)| Allow {
            script: self.script.clone(),
            path: format!("{}/{path}", self.path).trim_start_matches('/').to_owned(),
            kafka: Some(kafka.clone()),
            ottla: Some(ottla.clone()),
            fields: Vec::new(),
            varies: String::new(),
            reason: self.reason.clone(),
            cluster: self.cluster,
            used: AtomicUsize::new(0),
        };
        if self.fields.is_empty() { vec![self] } else { self.fields.iter().map(of_field).collect() }
    }

    /// Rejects a rule that would allow more differences than it names.
    fn check(&self) -> Result<(), String> {
        let is_exact = self.kafka.is_some() && self.ottla.is_some();
        let fault = if self.kafka.is_none() && self.ottla.is_none() {
            "names no value"
        } else if !is_exact && self.varies.trim().is_empty() {
            "needs both values, or `varies` with the reason why one of them varies"
        } else if self.path.starts_with("ApiVersions") && self.path.contains('*') {
            "must name each API and feature"
        } else if !is_exact && self.path.contains("**") {
            "leaves a value open, so its path may not have `**`"
        } else {
            return Ok(());
        };
        Err(format!("the rule for {} {} {fault}", self.script, self.path))
    }
}

/// A field in which the two responses differ.
#[derive(Debug, Clone, serde::Serialize)]
pub(crate) struct Difference {
    pub(crate) step: usize,
    pub(crate) path: String,
    pub(crate) kafka: Value,
    pub(crate) ottla: Value,
}

impl AllowedDifferences {
    /// Loads the rules for a single broker and, if `cluster` is set, also those for clusters.
    pub(crate) fn load(path: &Path, cluster: bool) -> Result<AllowedDifferences, String> {
        let text = std::fs::read_to_string(path).map_err(|e| format!("{}: {e}", path.display()))?;
        AllowedDifferences::parse(&text, cluster).map_err(|e| format!("{}: {e}", path.display()))
    }

    fn parse(text: &str, cluster: bool) -> Result<AllowedDifferences, String> {
        let mut allowed: AllowedDifferences = toml::from_str(text).map_err(|e| e.to_string())?;
        allowed.allow = allowed.allow.into_iter().flat_map(Allow::spread).collect();
        allowed.allow.iter().try_for_each(Allow::check)?;
        allowed.mask.retain(|rule| cluster || !rule.cluster);
        allowed.unordered.retain(|rule| cluster || !rule.cluster);
        allowed.keyed.retain(|rule| cluster || !rule.cluster);
        allowed.allow.retain(|rule| cluster || !rule.cluster);
        let reasons = allowed.mask.iter().chain(&allowed.unordered).map(|field| &field.reason);
        let reasons = reasons.chain(allowed.keyed.iter().map(|keyed| &keyed.reason));
        let reasons = reasons.chain(allowed.allow.iter().map(|allow| &allow.reason));
        match reasons.into_iter().any(|reason| reason.trim().is_empty()) {
            true => Err("a rule has no reason".to_owned()),
            false => Ok(allowed),
        }
    }

    /// Masks values and sorts lists as the rules say. Repeating it changes nothing.
    pub(crate) fn normalise(&self, outcomes: &mut [Value]) {
        for outcome in outcomes {
            self.walk(&mut Vec::new(), outcome);
        }
    }

    fn walk(&self, path: &mut Vec<String>, value: &mut Value) {
        match value {
            Value::Object(fields) => {
                for (name, value) in fields {
                    path.push(name.clone());
                    self.walk(path, value);
                    path.pop();
                }
            }
            Value::Array(values) => {
                for (i, value) in values.iter_mut().enumerate() {
                    path.push(i.to_string());
                    self.walk(path, value);
                    path.pop();
                }
                if let Some(rule) = self.unordered.iter().find(|rule| rule.covers(path)) {
                    rule.used.fetch_add(1, Ordering::Relaxed);
                    values.sort_by_cached_key(Value::to_string);
                }
                let keyed = |rule: &&Keyed| path_matches(&parts(&rule.path), path);
                if let Some(rule) = self.keyed.iter().find(keyed) {
                    rule.used.fetch_add(1, Ordering::Relaxed);
                    *value = by_key(values, &rule.by);
                }
            }
            _ => {}
        }
        if let Some(rule) = self.mask.iter().find(|rule| rule.covers(path)) {
            rule.used.fetch_add(1, Ordering::Relaxed);
            if is_present(value) {
                *value = MASK.into();
            }
        }
    }

    /// The reason why a difference is allowed, if a rule matches it.
    pub(crate) fn reason(&self, script: &str, difference: &Difference) -> Option<&str> {
        let path: Vec<String> = difference.path.split('/').map(str::to_owned).collect();
        let rule = self.allow.iter().find(|rule| {
            text_matches(&rule.script, script)
                && path_matches(&parts(&rule.path), &path)
                && rule.kafka.as_ref().is_none_or(|value| is(value, &difference.kafka))
                && rule.ottla.as_ref().is_none_or(|value| is(value, &difference.ottla))
        })?;
        rule.used.fetch_add(1, Ordering::Relaxed);
        Some(&rule.reason)
    }

    /// Returns the rules that never matched. `cluster` selects the rules for clusters or those for a single broker.
    pub(crate) fn stale(&self, cluster: bool) -> Vec<String> {
        let unused = |used: &AtomicUsize| used.load(Ordering::Relaxed) == 0;
        let applies = |of_cluster: bool| of_cluster == cluster;
        let fields = self.mask.iter().chain(&self.unordered);
        let fields = fields.filter(|rule| unused(&rule.used) && applies(rule.cluster));
        let allows = self.allow.iter();
        let allows = allows.filter(|rule| unused(&rule.used) && applies(rule.cluster));
        let keyed = self.keyed.iter().filter(|rule| unused(&rule.used) && applies(rule.cluster));
        fields
            .map(|rule| format!("{} ({})", rule.path, rule.reason))
            .chain(keyed.map(|rule| format!("{} ({})", rule.path, rule.reason)))
            .chain(allows.map(|rule| format!("{} {} ({})", rule.script, rule.path, rule.reason)))
            .collect()
    }
}

impl MaskedField {
    fn covers(&self, path: &[String]) -> bool {
        path_matches(&parts(&self.path), path)
    }
}

/// Converts a list to an object. If two elements have the same key, both are kept.
fn by_key(values: &[Value], by: &str) -> Value {
    let mut fields = Map::new();
    for (i, value) in values.iter().enumerate() {
        let name = by.split('|').find_map(|field| match value.get(field) {
            Some(Value::String(name)) if !name.is_empty() => Some(name.clone()),
            Some(Value::Number(number)) => Some(number.to_string()),
            _ => None,
        });
        let name = name.unwrap_or_else(|| format!("#{i}"));
        let name = if fields.contains_key(&name) { format!("{name}#{i}") } else { name };
        fields.insert(name, value.clone());
    }
    Value::Object(fields)
}

/// Whether a value matches that of a rule. Files write null as `<null>`.
fn is(rule: &Value, value: &Value) -> bool {
    match (rule, value) {
        (Value::Array(rules), Value::Array(values)) => {
            rules.len() == values.len()
                && rules.iter().zip(values).all(|(rule, value)| is(rule, value))
        }
        (Value::Object(rules), Value::Object(values)) => {
            let fits =
                |(name, rule)| values.get::<String>(name).is_some_and(|value| is(rule, value));
            rules.len() == values.len() && rules.iter().all(fits)
        }
        _ => rule == value || (rule == NULL && value.is_null()),
    }
}

/// Whether a value is present: not null, empty, negative or the zero id.
fn is_present(value: &Value) -> bool {
    match value {
        Value::Null => false,
        // A captured variable (`$name`) is not masked. It is compared, because it shows that a value equals an earlier one.
        Value::String(text) => !text.is_empty() && text != NO_ID && !text.starts_with('$'),
        Value::Number(number) => number.as_f64().is_some_and(|number| number >= 0.0),
        Value::Array(values) => !values.is_empty(),
        _ => true,
    }
}

fn parts(path: &str) -> Vec<&str> {
    path.split('/').collect()
}

fn path_matches(pattern: &[&str], path: &[String]) -> bool {
    match (pattern, path) {
        ([], []) => true,
        (["**", rest @ ..], _) => {
            path_matches(rest, path) || (!path.is_empty() && path_matches(pattern, &path[1..]))
        }
        ([first, rest @ ..], [name, others @ ..]) => {
            (*first == "*" || first == name) && path_matches(rest, others)
        }
        _ => false,
    }
}

/// Whether `text` matches `pattern`, in which `*` matches any text.
pub(crate) fn text_matches(pattern: &str, text: &str) -> bool {
    match pattern.split_once('*') {
        None => pattern == text,
        Some((start, rest)) => text.strip_prefix(start).is_some_and(|left| {
            (0..=left.len())
                .filter(|at| left.is_char_boundary(*at))
                .any(|at| text_matches(rest, &left[at..]))
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::{AllowedDifferences, Difference};

    fn rule(body: &str) -> Result<AllowedDifferences, String> {
        AllowedDifferences::parse(&format!("[[allow]]\nscript = 's'\nreason = 'r'\n{body}"), false)
    }

    #[test]
    fn the_rules_of_the_repository_load() {
        AllowedDifferences::parse(include_str!("../allowed.toml"), true).unwrap();
    }

    #[test]
    fn wide_rules_are_refused() {
        for (body, fault) in [
            ("path = 'A/b'\nvaries = 'v'", "names no value"),
            ("path = 'A/b'\nkafka = 1", "needs both values"),
            ("path = 'A/**'\nkafka = 1\nvaries = 'v'", "leaves a value open"),
            ("path = 'ApiVersions/apiKeys/*'\nottla = '<null>'\nvaries = 'v'", "each API"),
        ] {
            assert!(rule(body).unwrap_err().contains(fault), "{body}");
        }
    }

    #[test]
    fn each_field_allows_only_its_values_and_must_be_used() {
        let rules = rule("path = 'A'\nfields = [['b', 1, 2], ['c', 3, 4]]").unwrap();
        let found = |ottla: i32| Difference {
            step: 0,
            path: "A/b".into(),
            kafka: 1.into(),
            ottla: ottla.into(),
        };
        assert_eq!((rules.reason("s", &found(2)), rules.reason("s", &found(4))), (Some("r"), None));
        assert_eq!(rules.stale(false), ["s A/c (r)"]);
    }
}
