//! The settings of a mirror.

pub use ottla_pattern::NameChoice;
pub(crate) use ottla_pattern::NameRefusal;
use ottla_protocol::Str;
use ottla_protocol::records::crc32c;

/// The settings of a [`crate::Mirror`].
#[derive(Debug, Clone, Default)]
pub struct MirrorOptions {
    /// The name under which the target stores the mirror's state. By default it is the id of the source cluster.
    pub name: Option<String>,
    pub topics: NameChoice,
    /// The groups whose offsets are translated.
    pub groups: NameChoice,
    /// Text before the name of each topic in the target.
    pub prefix: String,
    /// The maximum number of bytes per second that are sent to the target. 0 sets no limit.
    pub bytes_per_second: u64,
    /// The replication factor of the topics that the mirror creates.
    pub replication_factor: Option<i16>,
    /// Ends the mirror once it has copied all records that the source had at the start.
    pub until_caught_up: bool,
    /// Retries even a refused login at the start. Without it, such an error ends a mirror that has not worked yet.
    pub never_gives_up: bool,
    /// Does not copy schemas.
    pub without_schemas: bool,
    /// Changes no setting of an existing topic, and copies to it even if it retains less data than the source.
    pub keeps_settings: bool,
    /// Records of other writers in the target's topics do not fail a one-off mirror.
    pub allows_other_writers: bool,
    pub with_acls: bool,
    pub with_quotas: bool,
    /// The node that runs the mirror. Such a mirror stands by while another instance has its name.
    pub node_id: Option<i32>,
}

/// The most lasting way in which a mirror of one name has ever run. It tells a standby from the target of a migration.
#[derive(
    Debug,
    Clone,
    Copy,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    serde::Serialize,
    serde::Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub(crate) enum MirrorRole {
    #[default]
    OneOff,
    Continuous,
    InNode,
}

impl MirrorOptions {
    pub(crate) fn role(&self) -> MirrorRole {
        match (self.until_caught_up, self.never_gives_up) {
            (true, _) => MirrorRole::OneOff,
            (false, false) => MirrorRole::Continuous,
            (false, true) => MirrorRole::InNode,
        }
    }

    /// # Errors
    /// If the name or the prefix cannot be a part of a topic's name, or the replication factor is 0.
    pub fn check(&self) -> Result<(), String> {
        let is_legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        for (what, text) in [("name", self.name.as_deref().unwrap_or("")), ("prefix", &self.prefix)]
        {
            if text.len() > NAME_BYTES_MAX || !text.chars().all(is_legal) {
                return Err(format!(
                    "the {what} {text:?} must have at most {NAME_BYTES_MAX} letters, digits, dots, hyphens and underscores"
                ));
            }
        }
        match (self.name.as_deref(), self.replication_factor) {
            (Some(""), _) => Err("the name must not be empty".to_owned()),
            (_, Some(..=0)) => Err("the replication factor must be at least 1".to_owned()),
            _ if self.prefix.starts_with("__") => {
                Err("the prefix must not begin with two underscores, as internal topics do"
                    .to_owned())
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn target_name(&self, topic: &str) -> Str {
        format!("{}{topic}", self.prefix).into()
    }

    /// A text that is equal for mirrors that copy the same topics to the same names.
    pub(crate) fn selection(&self) -> String {
        let texts = self.topics.patterns();
        let text = serde_json::json!([self.prefix, texts]).to_string();
        format!("{:08x}", crc32c(text.as_bytes()))
    }
}

/// The topic of the schema registry. The mirror merges it into the target's, and never copies it as it is.
pub(crate) const SCHEMAS: &str = "_schemas";
const NAME_BYTES_MAX: usize = 200;
