//! Checks that a `let` does not pack separate values into a tuple only to unpack them again.

use crate::source::Source;

pub(super) fn check(rust: &[Source]) -> Vec<String> {
    let mut faults = Vec::new();
    for file in rust.iter().filter(|file| !file.is_generated() && !file.path.starts_with("fuzz/")) {
        for (index, _) in file.text.lines().enumerate().filter(|(_, line)| packs_values(line)) {
            faults.push(format!("{}:{}: bind each value with its own let", file.path, index + 1));
        }
    }
    faults
}

/// A tuple is allowed if a value uses one of the new names, as in a swap: separate statements would mean something else.
fn packs_values(line: &str) -> bool {
    let statement = line.trim().strip_prefix("let (").and_then(|rest| rest.strip_suffix(");"));
    let Some((names, values)) = statement.and_then(|rest| rest.split_once(") = (")) else {
        return false;
    };
    let mut depth = 0;
    let mut has_comma = false;
    for letter in values.chars() {
        match letter {
            '(' | '[' | '{' => depth += 1,
            // The parenthesis closes before the end, as in `(a, b).split()`.
            ')' | ']' | '}' if depth == 0 => return false,
            ')' | ']' | '}' => depth -= 1,
            ',' if depth == 0 => has_comma = true,
            _ => {}
        }
    }
    has_comma && !words(names).any(|name| name != "mut" && words(values).any(|word| word == name))
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_alphanumeric() && letter != '_')
        .filter(|word| !word.is_empty())
}

#[cfg(test)]
mod tests {
    use super::packs_values;

    #[test]
    fn only_separate_values_are_refused() {
        assert!(packs_values("    let (mut a, b) = (0, f(1, 2));"));
        for line in ["let (a, b) = (b, a);", "let (a, b) = f(1, 2);", "let (a, b) = (1, 2).f();"] {
            assert!(!packs_values(line), "{line}");
        }
    }
}
