//! Says what belongs to the things that the files declare, so that `--exact` may remove it (ADR 64).
//!
//! A declared topic or queue owns its settings, and a declared user its ACLs and quotas. A user whom only an ACL names owns nothing.
//! Otherwise a team that lets another team's user read its topic would take away all other rights of that user.

use ottla_client::admin::Resource;
use ottla_client::copying::description::{BATCH_BYTES, DescribedSettings, POLICY};
use ottla_config::alter::without_removed;
use ottla_trees::CollectTree;

use crate::cluster_state::{TAKES_DEAD_LETTERS, is_internal};
use crate::declaration::{Declaration, DeclaredSettings, DeclaredTopic};
use crate::yaml::FileLocation;

/// A topic or queue that both the files and the cluster have.
pub(crate) struct DeclaredResource<'a> {
    pub(crate) resource: Resource,
    /// The settings of the files, as the brokers store them.
    pub(crate) settings: DeclaredSettings,
    pub(crate) found: &'a DescribedSettings,
    pub(crate) location: &'a FileLocation,
    owns_settings: bool,
}

impl<'a> DeclaredResource<'a> {
    pub(crate) fn topic(
        name: &str,
        (topic, location): &'a (DeclaredTopic, FileLocation),
        found: &'a DescribedSettings,
    ) -> DeclaredResource<'a> {
        let mut settings = topic.settings.clone();
        // A broker that does not know this key drops or renames all keys that Kafka 4.0 has removed.
        if !found.values.contains_key("message.format.version") {
            let values = settings.iter().map(|(key, (value, _))| (key.clone(), value.clone()));
            let line = |key: &String| topic.settings.get(key).map_or(location, |(_, line)| line);
            let stored = without_removed(values.collect_map()).0.into_iter();
            settings =
                stored.map(|(key, value)| (key.clone(), (value, line(&key).clone()))).collect_map();
        }
        DeclaredResource {
            resource: Resource::Topic(name.to_owned().into()),
            settings,
            found,
            location,
            // The brokers give an internal topic the settings that it needs.
            owns_settings: topic.owns_settings && !is_internal(name),
        }
    }

    pub(crate) fn queue(
        name: &str,
        (settings, location): &'a (DeclaredSettings, FileLocation),
        found: &'a DescribedSettings,
    ) -> DeclaredResource<'a> {
        let resource = Resource::Group(name.to_owned().into());
        DeclaredResource {
            resource,
            settings: settings.clone(),
            found,
            location,
            owns_settings: true,
        }
    }

    /// The keys that are set in the cluster and not in the files, and that `--exact` resets.
    pub(crate) fn extra_keys(&self) -> impl Iterator<Item = &'a String> {
        self.undeclared_keys().filter(|key| !WORKER_KEYS.contains(&key.as_str()))
    }

    /// The undeclared keys that stay, because a worker may have set them, and relies on them.
    pub(crate) fn worker_keys(&self) -> impl Iterator<Item = &'a String> {
        self.undeclared_keys()
            .filter(|key| WORKER_KEYS.contains(&key.as_str()) && *key != PUSH_URLS)
    }

    /// Throttles belong to a move that is running, and the settings of dead letters to the queue that has made them.
    fn undeclared_keys(&self) -> impl Iterator<Item = &'a String> {
        let takes_dead_letters = self.found.values.get(TAKES_DEAD_LETTERS);
        let takes_dead_letters =
            takes_dead_letters.is_some_and(|on| on.eq_ignore_ascii_case("true"));
        self.found.own.iter().filter(move |key| {
            let is_of_dead_letters = key.starts_with("errors.deadletterqueue.")
                || key.starts_with("ottla.share.dead.letters.")
                || takes_dead_letters
                    && [BATCH_BYTES, POLICY, "retention.ms"].contains(&key.as_str());
            self.owns_settings
                && !self.settings.contains_key(*key)
                && !key.ends_with(".throttled.replicas")
                && !is_of_dead_letters
        })
    }
}

/// Whether the files own the rights of a principal: they declare it, or it is a user with a prefix of `--prune`. The prefix covers a
/// user that has left the files. Strimzi names the user of a certificate `CN=NAME`.
pub(crate) fn owns_principal(declared: &Declaration, prefixes: &[String], principal: &str) -> bool {
    let has_prefix = |name: &str| prefixes.iter().any(|prefix| name.starts_with(prefix));
    let name = principal.strip_prefix("User:");
    declared.principals.contains(principal)
        || name.is_some_and(|name| {
            has_prefix(name) || name.strip_prefix("CN=").is_some_and(has_prefix)
        })
}

/// Whether an application has made this topic for itself, by its name: the state of Kafka Streams, or dead letters.
pub(crate) fn is_of_application(topic: &str) -> bool {
    let topic = topic.to_ascii_lowercase();
    let is_of_join = topic.ends_with("-topic")
        && ["-subscription-registration-", "-subscription-response-"]
            .iter()
            .any(|part| topic.contains(part));
    is_of_join || APPLICATION_SUFFIXES.iter().any(|suffix| topic.ends_with(suffix))
}

const APPLICATION_SUFFIXES: [&str; 6] =
    ["-changelog", "-repartition", "-dlq", ".dlq", "-dlt", ".dlt"];

/// `queue push` records its URLs here, so no file declares it.
const PUSH_URLS: &str = "ottla.share.push.url.hashes";

/// The keys that `queue work`, `queue push` and the HTTP routes give a queue that lacks them.
const WORKER_KEYS: [&str; 5] = [
    "ottla.share.order.by.key",
    PUSH_URLS,
    "ottla.share.retry.backoff.ms",
    "share.delivery.count.limit",
    "share.isolation.level",
];
