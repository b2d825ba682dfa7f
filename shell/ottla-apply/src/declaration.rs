//! The state that files declare, whatever their format.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use ottla_client::admin::{AclBinding, NewTopic, QuotaHolder};
use ottla_config::{Scope, alter, review, units};
use ottla_protocol::Str;
use ottla_schema::CompatibilityLevel;
use ottla_schema::SchemaFormat;
use serde_json::Value;

use crate::yaml::{FileLocation, Parsed, YamlNode};

/// A section is `None` if no file has it. The cluster is then not asked about it, and nothing of its kind is deleted.
#[derive(Default)]
pub struct Declaration {
    pub(crate) topics: Option<Section<Str, DeclaredTopic>>,
    pub(crate) queues: Section<Str, DeclaredSettings>,
    pub(crate) acls: Option<BTreeMap<AclBinding, FileLocation>>,
    pub(crate) quotas: Option<Section<QuotaHolder, BTreeMap<Str, f64>>>,
    pub(crate) users: Option<Section<Str, DeclaredUser>>,
    /// The declared users and groups of users, with or without a password, such as `User:ann`.
    pub(crate) principals: BTreeSet<Str>,
    /// Whether the section `acls` or `quotas` is only a heading, or is only implied by the declared users.
    pub(crate) has_bare_acls: bool,
    pub(crate) has_bare_quotas: bool,
    pub subjects: Section<String, DeclaredSubject>,
    pub errors: Vec<String>,
    pub warnings: Vec<String>,
}

pub(crate) type Section<K, V> = BTreeMap<K, (V, FileLocation)>;
pub(crate) type DeclaredSettings = BTreeMap<String, (String, FileLocation)>;

pub(crate) struct DeclaredTopic {
    pub(crate) partitions: Option<i32>,
    pub(crate) replicas: Option<i16>,
    pub(crate) settings: DeclaredSettings,
    /// A topic of this name that exists stays as it is.
    pub(crate) is_only_created: bool,
    /// The topic is meant to have no other settings than these.
    pub(crate) owns_settings: bool,
}

impl Declaration {
    /// A section of rights goes with its last line, or is left as a bare heading. With `--exact` the declared users then lose these
    /// rights. The file may also have been cut, so such a section gives `--prune` no rights of others to delete.
    pub fn read_empty_sections(&mut self, is_exact: bool) {
        let owns_rights = is_exact && !self.principals.is_empty();
        self.has_bare_acls = self.acls.is_none() && (self.has_bare_acls || owns_rights);
        self.has_bare_quotas = self.quotas.is_none() && (self.has_bare_quotas || owns_rights);
        let is_ignored = [("acls", self.has_bare_acls), ("quotas", self.has_bare_quotas)];
        if is_exact {
            self.acls = self.acls.take().or(self.has_bare_acls.then(BTreeMap::new));
            self.quotas = self.quotas.take().or(self.has_bare_quotas.then(BTreeMap::new));
        } else if !self.principals.is_empty() {
            let ignored = is_ignored.into_iter().filter(|(_, is_ignored)| *is_ignored);
            self.warnings.extend(ignored.map(|(name, _)| {
                format!("the empty section {name} counts only with --exact, or as `{name}: []`")
            }));
        }
    }

    /// Warnings about the settings that a cluster accepts, and then drops or does not use.
    pub(crate) fn idle_settings(&self) -> Vec<String> {
        let topics =
            self.topics.iter().flatten().map(|(_, (topic, _))| (Scope::Topic, &topic.settings));
        let queues = self.queues.values().map(|(settings, _)| (Scope::Group, settings));
        let mut warnings = Vec::new();
        for (scope, settings) in topics.chain(queues) {
            for (key, (value, location)) in settings {
                let (stored, _) = alter::without_removed([(key.clone(), value.clone())].into());
                let warning = match Vec::from_iter(stored.into_keys()).join(" and ") {
                    same if same == *key => review::without_effect(scope, key, value),
                    none if none.is_empty() => Some(format!(
                        "{key} has no effect in Ottla, which drops it: Kafka 4.0 has removed it"
                    )),
                    others => {
                        Some(format!("Ottla stores {key} as {others}: Kafka 4.0 has removed it"))
                    }
                };
                warnings.extend(warning.map(|warning| location.error(warning)));
            }
        }
        warnings
    }
}

impl DeclaredTopic {
    pub(crate) fn to_new_topic(&self, name: &Str) -> NewTopic {
        NewTopic {
            partitions: self.partitions,
            replication_factor: self.replicas,
            configs: self
                .settings
                .iter()
                .map(|(key, (value, _))| (key.into(), value.into()))
                .collect(),
            ..NewTopic::new(name.clone())
        }
    }
}

#[derive(Clone)]
pub(crate) enum DeclaredUser {
    PasswordInVariable(String),
    PasswordInFile(PathBuf),
}

pub struct DeclaredSubject {
    pub(crate) compatibility: Option<CompatibilityLevel>,
    pub(crate) versions: Vec<DeclaredSchema>,
}

pub(crate) struct DeclaredSchema {
    pub(crate) format: SchemaFormat,
    pub(crate) text: String,
    /// The name of each import, and its `SUBJECT` or `SUBJECT@VERSION`.
    pub(crate) references: Vec<(String, String)>,
    pub(crate) metadata: Option<Value>,
    pub(crate) rule_set: Option<Value>,
    /// It is registered even if it does not fit the versions before it.
    pub(crate) is_forced: bool,
    pub(crate) location: FileLocation,
}

/// Two declarations of one thing could differ, and the order of the files must not decide.
pub(crate) fn declare<K: Ord, V>(
    section: &mut Section<K, V>,
    key: K,
    value: V,
    node: &YamlNode,
) -> Parsed<()> {
    match section.entry(key) {
        Entry::Occupied(first) => {
            return Err(node.error(format_args!(
                "this is declared at {} too; keep one of them",
                first.get().1
            )));
        }
        Entry::Vacant(free) => free.insert((value, node.location.clone())),
    };
    Ok(())
}

impl DeclaredTopic {
    pub(crate) fn read(
        [partitions, replicas, config]: [Option<&YamlNode>; 3],
    ) -> Parsed<DeclaredTopic> {
        Ok(DeclaredTopic {
            partitions: partitions.map(count).transpose()?,
            replicas: replicas.map(count).transpose()?,
            settings: settings(config)?,
            is_only_created: false,
            owns_settings: true,
        })
    }
}

impl DeclaredUser {
    /// The source of a password that the file does not name.
    pub(crate) fn by_name(name: &str) -> DeclaredUser {
        let name =
            name.to_ascii_uppercase().replace(|letter: char| !letter.is_ascii_alphanumeric(), "_");
        DeclaredUser::PasswordInVariable(format!("PASSWORD_{name}"))
    }
}

/// A list becomes a text with commas, and a time or a size with its unit becomes a number.
pub(crate) fn settings(config: Option<&YamlNode>) -> Parsed<DeclaredSettings> {
    let setting = |(key, node): &(String, YamlNode)| {
        let value = match node.items() {
            [] => node.text()?.to_owned(),
            items => items.iter().map(YamlNode::text).collect::<Parsed<Vec<_>>>()?.join(","),
        };
        Ok((
            key.clone(),
            (
                units::setting(key, &value).map_err(|error| node.error(error))?,
                node.location.clone(),
            ),
        ))
    };
    config.map_or(Ok(&[][..]), YamlNode::entries)?.iter().map(setting).collect()
}

pub(crate) fn quota_limit(key: &str, node: &YamlNode) -> Parsed<(Str, f64)> {
    let limit = node.read(|text| {
        let number =
            units::setting(key, text)?.parse().ok().filter(|number: &f64| number.is_finite());
        number.ok_or_else(|| "write a number, or a size such as 1MB".to_owned())
    })?;
    Ok((Str::copy_from(key), limit))
}

/// Some readers of YAML take `010` for eight, so a leading zero is rejected.
fn count<T: std::str::FromStr>(node: &YamlNode) -> Parsed<T> {
    node.read(|text| match text.parse() {
        Ok(count) if !text.starts_with(['0', '-', '+']) => Ok(count),
        _ => Err("write a whole number from 1 on, in plain digits"),
    })
}
