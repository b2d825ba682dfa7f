//! Checks that an accepted setting has its effect: some code reads each key that is not declared as ignored, and a test outside
//! `ottla-config` sets each key of durability, access or retention.

use crate::source::Source;

const KEYS_FOLDER: &str = "pure/ottla-config/src/keys/";
/// A topic's settings are copied to the structs of this file, so their fields need a reader too.
const LOG_CONFIG: &str = "pure/ottla-format/src/config.rs";
/// The file that copies them.
const LOG_CONFIG_SOURCE: &str = "shell/ottla-replica-manager/src/drivers/replica/log_config.rs";
/// Code may add one of these beginnings to the rest of a name.
const SHARED_BEGINNINGS: [&str; 3] = ["sasl.oauthbearer.", "ottla.console.", "ssl."];
/// A key with one of these words decides on durability, access or retention.
const CRITICAL_WORDS: [&str; 24] = [
    "acl",
    "allow",
    "allowed",
    "anonymous",
    "auth",
    "authorizer",
    "compaction",
    "connections",
    "delete",
    "expected",
    "expiration",
    "expiry",
    "flush",
    "insync",
    "isr",
    "lifetime",
    "login",
    "mechanisms",
    "reauth",
    "retention",
    "skew",
    "super",
    "ttl",
    "unclean",
];

/// `scripts` are the tests that are not written in Rust.
pub(super) fn check(rust: &[Source], scripts: &[Source]) -> Vec<String> {
    let is_product = |file: &&Source| {
        (file.path.starts_with("pure/") || file.path.starts_with("shell/"))
            && !(file.is_test() || file.is_generated() || file.path.starts_with("shell/ottla-sim/"))
    };
    let product = || rust.iter().filter(is_product);
    let code: String = product().map(|file| without_tests(&file.text)).collect();
    let tests = rust.iter().filter(|file| file.is_test()).chain(scripts);
    let tests = tests.filter(|file| !file.path.starts_with("pure/ottla-config/"));
    let tests: String = tests.map(|file| file.text.as_str()).collect();
    let mut faults = Vec::new();
    for file in product().filter(|file| file.path.starts_with(KEYS_FOLDER)) {
        for key in declared_keys(&file.text) {
            if !key.is_read(&code) {
                faults.push(format!(
                    "{}: no code reads {}; use it, or move it to `accepted`",
                    file.path, key.name
                ));
            }
            if key.is_critical() && !has_name(&tests, key.name) {
                faults.push(format!(
                    "{}: {} needs a test in which two values behave differently",
                    file.path, key.name
                ));
            }
        }
    }
    let readers = product().filter(|file| file.path != LOG_CONFIG_SOURCE);
    let readers: String = readers.map(|file| without_tests(&file.text)).collect();
    for file in product().filter(|file| file.path == LOG_CONFIG) {
        let fields =
            file.text.lines().filter_map(|line| field_of(line.trim().strip_prefix("pub ")?));
        let unread = fields.filter(|field| !has_field(&readers, field));
        faults.extend(unread.map(|field| format!("{LOG_CONFIG}: no code reads {field}")));
    }
    faults
}

/// A key of the sections `fields` or `shared` of `keys!`.
#[derive(Debug, PartialEq)]
struct DeclaredKey<'a> {
    name: &'a str,
    field: Option<&'a str>,
}

impl DeclaredKey<'_> {
    fn is_read(&self, code: &str) -> bool {
        let quoted = |name: &str| code.matches(&format!("\"{name}\"")).count();
        // The declaration has the name once.
        let is_named = quoted(self.name) > 1;
        let mut rests = SHARED_BEGINNINGS.iter().filter_map(|one| self.name.strip_prefix(one));
        is_named
            || self.field.is_some_and(|field| has_field(code, field))
            || rests.any(|rest| quoted(rest) > 0)
    }

    fn is_critical(&self) -> bool {
        self.name.ends_with("cleanup.policy")
            || self.name.split('.').any(|word| CRITICAL_WORDS.contains(&word))
    }
}

fn declared_keys(text: &str) -> Vec<DeclaredKey<'_>> {
    let mut keys = Vec::new();
    for group in text.split("    fields {\n").skip(1) {
        let in_effect = group.split("    accepted {").next().unwrap_or_default();
        // A row ends with a semicolon, and its comment stands before it.
        for row in in_effect.split(";\n") {
            let comment_end = row.rfind("///").and_then(|at| Some(at + row[at..].find('\n')?));
            let Some(row) = comment_end.map(|at| row[at..].trim()) else { continue };
            let field = field_of(row);
            // Synonyms may follow the way of updating.
            let ends = [" ReadOnly,", " PerBroker,", " ClusterWide,"].map(|word| row.find(word));
            let row = &row[..ends.into_iter().flatten().min().unwrap_or(row.len())];
            let mut texts = row.split('"').skip(1).step_by(2);
            let name = if field.is_some() { texts.last() } else { texts.next() };
            keys.extend(name.map(|name| DeclaredKey { name, field }));
        }
    }
    keys
}

/// The name in `name: Type`.
fn field_of(text: &str) -> Option<&str> {
    let (name, _) = text.split_once(": ")?;
    name.chars().all(is_of_word).then_some(name)
}

fn has_field(code: &str, field: &str) -> bool {
    let access = format!(".{field}");
    let mut ends = code.match_indices(&access).map(|(at, _)| &code[at + access.len()..]);
    ends.any(|rest| !rest.starts_with(|next| is_of_word(next) || next == '(' || next == '"'))
}

/// `log.retention.ms` does not count for `retention.ms`, but a prefix for a listener does.
fn has_name(text: &str, name: &str) -> bool {
    text.match_indices(name).any(|(at, _)| {
        let before =
            text[..at].rsplit(|one| !is_of_word(one) && one != '.').next().unwrap_or_default();
        let is_longer = text[at + name.len()..].starts_with(|next| is_of_word(next) || next == '.');
        !is_longer && (!before.ends_with('.') || before.starts_with("listener.name."))
    })
}

fn is_of_word(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || letter == '_'
}

fn without_tests(text: &str) -> &str {
    text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: &str = r#"    fields {
        /// A "doc"; with signs.
        delay_ms: i64 = "1", Check::OneOf(&["1"]),
            "a.delete.delay.ms", ReadOnly, High, from &[own("z.ms")];
    }
    shared {
        /// Doc.
        Long "b.ms" = "2", Check::Any, ReadOnly, High;
    }
    accepted {
        /// Doc.
        Long "c.retention.ms" = "3", Check::Any, ReadOnly, High => REASON;
    }"#;

    #[test]
    fn a_key_needs_a_reader_and_a_critical_one_a_test() {
        let count = |code: &str, test: &str| {
            let file = |path: &str, text: &str| Source { path: path.into(), text: text.into() };
            let rust =
                [file("pure/ottla-config/src/keys/a.rs", KEYS), file("shell/a/src/a.rs", code)];
            check(&rust, &[file("conformance/a.py", test)]).len()
        };
        let reads = "config.delay_ms + number(\"b.ms\")";
        assert_eq!(count(reads, "a.delete.delay.ms=1"), 0);
        assert_eq!(count(reads, "listener.name.x.a.delete.delay.ms=1"), 0);
        assert_eq!(count(reads, "log.a.delete.delay.ms=1"), 1);
        assert_eq!(count("config.delay_ms_max + other.delay_ms()", "a.delete.delay.ms=1"), 2);
    }
}
