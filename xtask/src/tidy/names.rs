//! Checks that no two types of a crate have the same name, except in tests.

use std::collections::BTreeMap;

use crate::source::Source;

/// The one allowed duplicate. `ottla-protocol` has two types of this name, and programs written for a release use both.
const RELEASED_TWICE: &str = "Record";

pub(super) fn check(rust: &[Source]) -> Vec<String> {
    let mut defined: BTreeMap<(&str, &str), Vec<String>> = BTreeMap::new();
    let is_test = |file: &Source| file.is_test() || file.path.contains("/examples/");
    for file in rust.iter().filter(|file| !file.is_generated() && !is_test(file)) {
        let folder = file.path.split_once("/src/").map_or("", |(folder, _)| folder);
        for (number, line) in file.text.lines().enumerate() {
            if let Some(name) = type_name(line) {
                defined.entry((folder, name)).or_default().push(format!(
                    "{}:{}",
                    file.path,
                    number + 1
                ));
            }
        }
    }
    defined.retain(|(_, name), places| places.len() > 1 && *name != RELEASED_TWICE);
    let message = |((_, name), places): ((&str, &str), Vec<String>)| {
        format!("{}: `{name}` is a type already, at {}", places[1], places[0])
    };
    defined.into_iter().map(message).collect()
}

/// Name of the type that a line defines. An indented `type` belongs to a trait.
fn type_name(line: &str) -> Option<&str> {
    let code = line.trim_start();
    let code = match code.strip_prefix("pub") {
        Some(rest) => match rest.strip_prefix('(') {
            Some(scope) => scope.split_once(") ")?.1,
            None => rest.trim_start(),
        },
        None => code,
    };
    let (kind, rest) = code.split_once(' ')?;
    let defines = match kind {
        "struct" | "enum" | "trait" | "union" => true,
        "type" => !line.starts_with(' '),
        _ => false,
    };
    let end = rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
    (defines && end > 0).then_some(&rest[..end])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(path: &str, text: &str) -> Source {
        Source { path: path.to_owned(), text: text.to_owned() }
    }

    /// Goal: the second definition is reported with the place of the first. Types of tests and of other crates are ignored.
    #[test]
    fn duplicate_type_names_are_reported() {
        let files = [
            source("a/src/lib.rs", "pub(crate) struct Place;\n    type Item = u8;\n"),
            source("b/src/lib.rs", "struct Place;\n"),
            source("a/src/more.rs", "\npub enum Place<T> {}\n    type Item = u8;\n"),
            source("a/src/tests.rs", "struct Place;\n"),
        ];
        let message = ["a/src/more.rs:2: `Place` is a type already, at a/src/lib.rs:1"];
        assert_eq!(check(&files), message);
    }
}
