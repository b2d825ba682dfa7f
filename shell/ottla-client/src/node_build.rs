//! The version and the commit of a node. It reports them in a tagged field of DescribeLogDirs, which Kafka ignores.

use std::fmt;
use std::sync::OnceLock;

use ottla_protocol::private_fields::BuildName;

/// The program sets its git commit here at startup. If the commit were compiled into a library, every commit would rebuild all
/// crates.
static COMMIT: OnceLock<&str> = OnceLock::new();

/// The build of Ottla that a node runs. It prints as `0.4.0 (1a2b3c4d)`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeBuild {
    /// The release, such as `0.4.0`.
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

    /// Converts the build to its wire format.
    #[doc(hidden)]
    pub fn name(self) -> BuildName {
        BuildName { version: self.version, commit: self.commit.unwrap_or_default() }
    }

    pub(crate) fn named(name: &BuildName) -> NodeBuild {
        NodeBuild::new(&name.version, &name.commit)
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
