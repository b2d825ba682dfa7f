//! One step of a plan, and the line that shows it.

use std::fmt::{self, Display};

use ottla_client::admin::{AclBinding, NewTopic, QuotaHolder, Resource, UserListing};
use ottla_protocol::Str;
use ottla_protocol::acl::{AclPatternType, WILDCARD};

use crate::declaration::DeclaredUser;
use crate::own_format::DEFAULT_ENTITY;
use crate::yaml::FileLocation;

pub struct PlanStep {
    pub(crate) change: Change,
    /// `None` for a deletion.
    pub(crate) location: Option<FileLocation>,
    /// The lines of the settings that the step has.
    pub(crate) settings: Vec<(String, FileLocation)>,
    /// Says which records it costs, if it needs `--allow-data-loss`.
    pub cost: Option<String>,
    /// The settings that cause the cost.
    pub(crate) costly_keys: Vec<String>,
}

pub(crate) enum Change {
    CreateTopic(NewTopic),
    AddPartitions {
        topic: Str,
        from: usize,
        to: i32,
    },
    AddReplicas {
        topic: Str,
        from: usize,
        to: usize,
    },
    /// The settings of one resource change together, because they may be valid only together.
    Configure(Resource, Vec<SettingChange>),
    DeleteTopic(Str),
    /// `None` deletes a limit.
    AlterQuota(QuotaHolder, Vec<(Str, Option<f64>)>),
    SetPassword {
        name: Str,
        user: DeclaredUser,
        is_new: bool,
    },
    DeleteUser(UserListing),
    CreateAcl(AclBinding),
    DeleteAcl(AclBinding),
}

pub(crate) struct SettingChange {
    pub(crate) key: String,
    pub(crate) old: Option<String>,
    /// After a reset it is the default, or `None` if that is not known.
    pub(crate) new: Option<String>,
    pub(crate) is_reset: bool,
}

impl Change {
    pub(crate) fn is_acl(&self) -> bool {
        matches!(self, Change::CreateAcl(_) | Change::DeleteAcl(_))
    }
}

impl PlanStep {
    /// Puts file and line before an error: those of a setting if the error names one.
    pub fn error(&self, text: impl Display) -> String {
        let text = text.to_string();
        let named = self
            .settings
            .iter()
            .filter_map(|(key, location)| Some((text.find(key.as_str())?, location)))
            .min_by_key(|(at, _)| *at);
        match named.map(|(_, location)| location).or(self.location.as_ref()) {
            Some(location) => location.error(text),
            None => text,
        }
    }
}

impl Display for PlanStep {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (subject, details): (_, Vec<_>) = match &self.change {
            Change::CreateTopic(topic) => {
                let counts = [
                    topic.partitions.map(|count| format!("partitions {count}")),
                    topic.replication_factor.map(|count| format!("replicas {count}")),
                ];
                let settings = topic.configs.iter().map(|(key, value)| format!("{key} {value}"));
                (
                    format!("create topic {}", topic.name),
                    counts.into_iter().flatten().chain(settings).collect(),
                )
            }
            Change::AddPartitions { topic, from, to } => {
                (format!("change topic {topic}"), vec![format!("partitions {from} -> {to}")])
            }
            Change::AddReplicas { topic, from, to } => {
                (format!("change topic {topic}"), vec![format!("replicas {from} -> {to}")])
            }
            Change::Configure(resource, settings) => {
                let subject = format!("change {}", resource_text(resource));
                (subject, settings.iter().map(ToString::to_string).collect())
            }
            Change::DeleteTopic(name) => {
                (format!("delete topic {name} with all its records"), Vec::new())
            }
            Change::AlterQuota(holder, limits) => {
                let verb = if limits.iter().any(|(_, limit)| limit.is_some()) {
                    "change"
                } else {
                    "delete"
                };
                let limits = limits.iter().map(|(key, limit)| {
                    limit.map_or_else(|| key.to_string(), |limit| format!("{key} {limit}"))
                });
                (format!("{verb} {}", quota_text(holder)), limits.collect())
            }
            Change::SetPassword { name, is_new: true, .. } => {
                (format!("create user {name}"), Vec::new())
            }
            Change::SetPassword { name, .. } => {
                (format!("change user {name}"), vec!["password".to_owned()])
            }
            Change::DeleteUser(user) => (format!("delete user {}", user.name), Vec::new()),
            Change::CreateAcl(acl) => ("create ACL".to_owned(), vec![acl_text(acl)]),
            Change::DeleteAcl(acl) => ("delete ACL".to_owned(), vec![acl_text(acl)]),
        };
        write!(
            out,
            "{subject}{}{}",
            if details.is_empty() { "" } else { ": " },
            details.join(", ")
        )?;
        self.cost.iter().try_for_each(|cost| write!(out, " ({cost})"))
    }
}

impl Display for SettingChange {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let SettingChange { key, old, new, is_reset } = self;
        let old = old.as_deref().unwrap_or_default();
        match new.as_deref().unwrap_or_default() {
            "" if *is_reset => write!(out, "{key} {old} -> the default"),
            new if *is_reset => write!(out, "{key} {old} -> the default {new}"),
            new if old != new && !old.is_empty() => write!(out, "{key} {old} -> {new}"),
            new => write!(out, "{key} {new}"),
        }
    }
}

pub(crate) fn resource_text(resource: &Resource) -> String {
    match resource {
        Resource::Topic(name) => format!("topic {name}"),
        Resource::Group(name) => format!("queue {name}"),
        Resource::Broker(_) => "broker".to_owned(),
    }
}

pub(crate) fn quota_text(holder: &QuotaHolder) -> String {
    let parts = holder
        .iter()
        .map(|(part, name)| format!(" {part} {}", name.as_deref().unwrap_or(DEFAULT_ENTITY)));
    format!("quota of{}", String::from_iter(parts))
}

pub(crate) fn acl_text(acl: &AclBinding) -> String {
    let AclBinding { resource_type, name, pattern_type, principal, host, operation, permission } =
        acl;
    let prefix = if *pattern_type == AclPatternType::Prefixed { "prefix " } else { "" };
    let host = if *host == WILDCARD { String::new() } else { format!(" from {host}") };
    format!("{permission} {principal}{host} {operation} on {resource_type} {prefix}{name}")
}
