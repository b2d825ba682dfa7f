//! Checks that names which were retired as unclear are not used again.

use crate::source::Source;

/// Prefixes of names that were retired because they were unclear, each with the name to use instead.
const RETIRED: [(&str, &str); 7] = [
    ("Crew", "NodeTasks"),
    ("Doorway", "ListenerContext"),
    ("Office", "ReplicaContext"),
    ("Porter", "a name with Listener"),
    ("Lobby", "a name for connections before their login"),
    ("ImageSecurity", "a name without Image, which means metadata"),
    ("ottla_scripts", "ottla_tools"),
];

pub(super) fn check(rust: &[Source]) -> Vec<String> {
    let mut faults = Vec::new();
    for file in rust.iter().filter(|file| !file.is_generated() && file.path != file!()) {
        for (number, line) in file.text.lines().enumerate() {
            faults.extend(fault(line).map(|text| format!("{}:{}: {text}", file.path, number + 1)));
        }
    }
    faults
}

fn fault(line: &str) -> Option<String> {
    if line.trim_start().starts_with("//") {
        return None;
    }
    let outside_strings = line.split('"').step_by(2);
    let mut names =
        outside_strings.flat_map(|code| code.split(|c: char| !c.is_alphanumeric() && c != '_'));
    names.find_map(|name| {
        let row = name.strip_prefix("row_").and_then(|rest| rest.split_once('_'));
        if row.is_some_and(|(number, _)| number.ends_with(|c: char| c.is_ascii_digit())) {
            return Some(format!("`{name}` cites a row of a list; state the bug instead"));
        }
        let (_, better) = RETIRED.iter().find(|(old, _)| name.starts_with(old))?;
        Some(format!("`{name}` is a retired name; use {better}"))
    })
}

#[cfg(test)]
mod tests {
    use super::fault;

    #[test]
    fn rows_and_retired_names_are_refused() {
        for line in ["fn row_23_a() {", "struct LobbySeat;"] {
            assert!(fault(line).is_some(), "{line}");
        }
        for line in ["/// Which Office.", "let row_of_table = 1;", "let name = \"Office\";"] {
            assert_eq!(fault(line), None, "{line}");
        }
    }
}
