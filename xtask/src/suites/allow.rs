//! Parses the list of tests that may fail, one per line: `NAME  GROUP: REASON`. The results are counted by group.

/// Group of tests that also fail with Apache Kafka.
const KAFKA_TOO: &str = "Apache Kafka fails too";
/// The group of tests that pass only in some runs, for reasons outside Ottla. It is not an error if such a listed test passes.
const UNSTEADY: &str = "unsteady";

/// One line of the list.
#[derive(Debug, PartialEq)]
pub(super) struct AllowedFailure {
    pub(super) name: String,
    pub(super) group: String,
    pub(super) reason: String,
}

impl AllowedFailure {
    /// Whether the test may also fail with Apache Kafka.
    pub(super) fn holds_for_kafka(&self) -> bool {
        self.group == KAFKA_TOO || self.is_flaky()
    }

    /// Whether the test may also pass.
    pub(super) fn is_flaky(&self) -> bool {
        self.group == UNSTEADY
    }
}

/// Parses all lines. Fails at the first line without a reason or with a repeated test.
pub(super) fn parse(text: &str) -> Result<Vec<AllowedFailure>, String> {
    let mut found: Vec<AllowedFailure> = Vec::new();
    for (number, line) in text.lines().enumerate() {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (name, cause) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
        let cause = cause.trim();
        if cause.is_empty() {
            return Err(format!("line {}: {name} has no reason", number + 1));
        }
        if found.iter().any(|allowed| allowed.name == name) {
            return Err(format!("line {}: {name} is listed twice", number + 1));
        }
        let (group, reason) = cause.split_once(": ").unwrap_or((cause, ""));
        found.push(AllowedFailure {
            name: name.to_string(),
            group: group.to_string(),
            reason: reason.to_string(),
        });
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_a_name_a_group_and_a_reason() {
        let text = "# cause\n\n0103_transactions  not served yet: transactions: all of them\n";
        let expected = AllowedFailure {
            name: "0103_transactions".to_string(),
            group: "not served yet".to_string(),
            reason: "transactions: all of them".to_string(),
        };
        assert_eq!(parse(text), Ok(vec![expected]));
    }

    #[test]
    fn lines_without_a_reason_and_repeated_tests_are_errors() {
        assert_eq!(parse("a x\nb"), Err("line 2: b has no reason".to_string()));
        assert_eq!(parse("a x\na y"), Err("line 2: a is listed twice".to_string()));
    }
}
