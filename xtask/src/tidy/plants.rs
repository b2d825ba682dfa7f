//! Checks that every planted bug (a deliberate bug behind a switch, see `ottla-plant`) is in the code, and that a job of `.ci/run`
//! searches for it or runs its test.

use crate::source::{self, Source};

const LIST: &str = "pure/ottla-plant/src/lib.rs";
const LANES: &str = "shell/ottla-sim/seeds/plants.tsv";
const FORMS: &str = "its seed, `long` or `test PACKAGE NAME`";

pub(super) fn check(rust: &[Source]) -> Result<Vec<String>, String> {
    let read = |path| {
        std::fs::read_to_string(source::root().join(path)).map_err(|e| format!("{path}: {e}"))
    };
    let is_product = |file: &&Source| !file.is_test() && !file.path.starts_with("shell/ottla-sim/");
    let code: String = rust.iter().filter(is_product).map(|file| file.text.as_str()).collect();
    let has_test = |package: &str, test: &str| {
        let folder = format!("/{package}/tests/it/");
        let head = format!("fn {}()", test.rsplit("::").next().unwrap_or(test));
        rust.iter().any(|file| file.path.contains(&folder) && file.text.contains(&head))
    };
    Ok(faults(&read(LIST)?, &read(LANES)?, &code, has_test))
}

fn faults(
    list: &str,
    lanes: &str,
    code: &str,
    has_test: impl Fn(&str, &str) -> bool,
) -> Vec<String> {
    let declared = list.split_once("plants! {\n").map_or("", |(_, rest)| rest);
    let names = declared.lines().filter_map(|line| Some(line.trim().split_once(": \"")?.0));
    let names: Vec<&str> = names.filter(|name| !name.starts_with("//")).collect();
    let rows: Vec<(&str, &str)> =
        lanes.lines().map(|row| row.split_once('\t').unwrap_or((row, ""))).collect();
    let mut faults = Vec::new();
    for name in &names {
        if rows.iter().filter(|row| row.0 == *name).count() != 1 {
            faults.push(format!("{LANES}: {name} needs one row, with {FORMS}"));
        }
        if !code.contains(&format!("Plant::{name}")) {
            faults.push(format!("{LIST}: no code has the switch {name}"));
        }
    }
    for (name, lane) in rows {
        if !names.contains(&name) {
            faults.push(format!("{LANES}: {name} is not a planted bug"));
        } else if let ["test", package, test] = lane.split(' ').collect::<Vec<_>>()[..] {
            if !has_test(package, test) {
                faults.push(format!("{LANES}: {name}: {package} has no test {test} in tests/it"));
            }
        } else if lane != "long" && lane.parse::<u64>().is_err() {
            faults.push(format!("{LANES}: {name} has no lane; write {FORMS}"));
        }
    }
    faults
}

#[cfg(test)]
mod tests {
    use super::faults;

    #[test]
    fn a_plant_needs_a_lane_and_a_switch() {
        let list = "plants! {\n    /// Doc.\n    A: \"a\",\n    B: \"b\",\n}";
        let has_test = |package: &str, test: &str| (package, test) == ("p", "m::t");
        let count = |lanes, code| faults(list, lanes, code, has_test).len();
        assert_eq!(count("A\t7\nB\ttest p m::t\n", "Plant::A Plant::B"), 0);
        assert_eq!(count("A\ttest p\nB\ttest p m::u\n", "Plant::A Plant::B"), 2);
        assert_eq!(count("A\t7\nB\tlong\n", "Plant::A Plant::B"), 0);
        assert_eq!(count("A\t7\nB\t-\n", "Plant::A Plant::B"), 1);
        assert_eq!(count("A\t7\n", "Plant::A Plant::B"), 1);
        assert_eq!(count("A\t7\nB\t1\nC\t1\n", "Plant::A Plant::B"), 1);
        assert_eq!(count("A\t7\nB\t1\n", "Plant::A"), 1);
    }
}
