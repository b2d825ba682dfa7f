//! The version and the commit of a node. It reports them in a tagged field of DescribeLogDirs, which Kafka ignores.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::OnceLock;

use ottla_protocol::RawTaggedField;

/// Far above the tags that Kafka gives out.
const TAG: u32 = 10_100;
const CONTROLLERS_TAG: u32 = 10_110;

/// A constant of the program, which the libraries learn at its start: compiled into them, each commit would rebuild all.
static COMMIT: OnceLock<&str> = OnceLock::new();

/// The build of Ottla that a node runs. It prints as `0.4.0 (1a2b3c4d)`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeBuild {
    pub version: String,
    /// `None` for a build from sources without git, and for a broker within another program.
    pub commit: Option<String>,
}

impl NodeBuild {
    /// The build of this program.
    pub fn own() -> NodeBuild {
        NodeBuild::new(env!("CARGO_PKG_VERSION"), COMMIT.get().unwrap_or(&""))
    }

    /// Names the commit of this program. Only the first call counts.
    #[doc(hidden)]
    pub fn name_own_commit(commit: &'static str) {
        COMMIT.get_or_init(|| commit);
    }

    /// The tagged field of a request that asks for the build.
    #[doc(hidden)]
    pub fn question() -> RawTaggedField {
        RawTaggedField { tag: TAG, data: bytes::Bytes::new() }
    }

    #[doc(hidden)]
    pub fn is_asked(fields: &[RawTaggedField]) -> bool {
        fields.iter().any(|field| field.tag == TAG)
    }

    /// The tagged field of the answer: words between blanks, so that a later release can add some.
    #[doc(hidden)]
    pub fn field(&self) -> RawTaggedField {
        RawTaggedField { tag: TAG, data: self.words().into() }
    }

    #[doc(hidden)]
    pub fn among(fields: &[RawTaggedField]) -> Option<NodeBuild> {
        let field = fields.iter().find(|field| field.tag == TAG)?;
        NodeBuild::parse(std::str::from_utf8(&field.data).ok()?)
    }

    /// The tagged field with a line for each controller, which begins with its id. A request has it without any.
    #[doc(hidden)]
    pub fn controllers_field(builds: &[(i32, NodeBuild)]) -> RawTaggedField {
        let line = |(id, build): &(i32, NodeBuild)| format!("{id} {}\n", build.words());
        let lines: String = builds.iter().map(line).collect();
        RawTaggedField { tag: CONTROLLERS_TAG, data: lines.into() }
    }

    /// `None` without the field.
    #[doc(hidden)]
    pub fn of_controllers(fields: &[RawTaggedField]) -> Option<BTreeMap<i32, NodeBuild>> {
        let field = fields.iter().find(|field| field.tag == CONTROLLERS_TAG)?;
        let lines = std::str::from_utf8(&field.data).ok()?.lines();
        let builds = lines.filter_map(|line| {
            let (id, words) = line.split_once(' ')?;
            Some((id.parse().ok()?, NodeBuild::parse(words)?))
        });
        Some(builds.collect())
    }

    fn words(&self) -> String {
        format!("{} {}", self.version, self.commit.as_deref().unwrap_or_default())
    }

    fn parse(words: &str) -> Option<NodeBuild> {
        let mut words = words.split(' ');
        let version = words.next().filter(|version| !version.is_empty())?;
        Some(NodeBuild::new(version, words.next().unwrap_or_default()))
    }

    fn new(version: &str, commit: &str) -> NodeBuild {
        let commit = (!commit.is_empty()).then(|| commit.to_owned());
        NodeBuild { version: version.to_owned(), commit }
    }
}

impl fmt::Display for NodeBuild {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.version)?;
        self.commit.iter().try_for_each(|commit| write!(out, " ({commit})"))
    }
}
