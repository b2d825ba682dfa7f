//! The result of a dry run, of `verify`, or of a one-off mirror.

use serde::Serialize;

/// One line for each topic, group and subject, and for each fault.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MirrorReport {
    pub lines: Vec<MirrorLine>,
}

/// One statement about one thing of the source.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct MirrorLine {
    pub verdict: MirrorVerdict,
    /// "topic", "group", "queue", "schema", "acl", "quota" or "user".
    pub kind: &'static str,
    pub name: String,
    pub detail: String,
}

/// The meaning of a line for the copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum MirrorVerdict {
    /// The target has it.
    Ok,
    /// A mirror would copy it. Only a dry run reports this.
    Copy,
    LeftOut,
    /// The copy is complete, but unlike its original. This is no fault.
    Differs,
    /// A mirror would fail, or the target differs.
    Fault,
}

impl MirrorReport {
    pub fn faults(&self) -> usize {
        self.lines.iter().filter(|line| line.verdict == MirrorVerdict::Fault).count()
    }
}

pub(crate) fn counted(count: u64, thing: &str) -> String {
    format!("{count} {thing}{}", if count == 1 { "" } else { "s" })
}

impl MirrorVerdict {
    pub fn word(self) -> &'static str {
        match self {
            MirrorVerdict::Ok => "ok",
            MirrorVerdict::Copy => "copy",
            MirrorVerdict::LeftOut => "left out",
            MirrorVerdict::Differs => "differs",
            MirrorVerdict::Fault => "FAULT",
        }
    }
}
