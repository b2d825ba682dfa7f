//! The problems of a node, for `ottla cluster health`. They travel in a tagged field of DescribeLogDirs, which Apache
//! Kafka ignores. A node sends the field only if the request has it.

use crate::decoder::RawTaggedField;

/// Far above the tags that Kafka gives out.
const TAG: u32 = 10_000;

/// One problem of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeFinding {
    /// The kind of problem. Findings with the same text are listed together.
    pub problem: String,
    /// The partition, folder or setting that has it.
    pub place: String,
}

impl NodeFinding {
    /// The field with these findings. A request has one without any.
    pub fn field(findings: &[NodeFinding]) -> RawTaggedField {
        let plain = |text: &str| text.replace(char::is_control, " ");
        let line = |one: &NodeFinding| format!("{}\t{}\n", plain(&one.problem), plain(&one.place));
        RawTaggedField { tag: TAG, data: findings.iter().map(line).collect::<String>().into() }
    }

    /// The findings among the tagged fields of a message. `None` without the field.
    pub fn among(fields: &[RawTaggedField]) -> Option<Vec<NodeFinding>> {
        let text = String::from_utf8_lossy(&fields.iter().find(|field| field.tag == TAG)?.data);
        let lines = text.lines().filter_map(|line| line.split_once('\t'));
        let finding = |(problem, place): (&str, &str)| NodeFinding {
            problem: problem.to_owned(),
            place: place.to_owned(),
        };
        Some(lines.map(finding).collect())
    }
}
