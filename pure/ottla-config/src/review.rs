//! Finds valid settings that do not do what their author meant. No message contains a setting's value, which may be secret.

use crate::connection_overrides::ConnectionOverrides;
use crate::definition::{KeyDef, KeyEffect, Scope};
use crate::keys::reason::NO_DELETE_DELAY;
use crate::layers::Layers;
use crate::placeholder::{BARE_NAME, has_bare_name};
use crate::setting::Setting;
use crate::{keys, list, resolve, secured};

/// A setting that is almost certainly wrong.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SettingMistake {
    pub message: String,
    /// The file or directory that the node would create under a wrong name.
    pub path: Option<String>,
}

/// The mistakes in the startup settings.
pub fn mistakes(layers: &Layers) -> Vec<SettingMistake> {
    let mistake = |(setting, def): (&Setting, &KeyDef)| {
        let is_path = PATHS.contains(&def.name);
        let elements =
            if is_path { list::elements(&setting.value) } else { vec![setting.value.trim()] };
        elements.into_iter().find_map(|text| {
            let advice = match text {
                _ if has_comment(text) => COMMENT,
                _ if is_path && text.starts_with(['~', '$']) => {
                    "only a shell replaces ~ and $NAME; write the whole path"
                }
                _ if has_bare_name(text) && def.name != "ssl.principal.mapping.rules" => {
                    "nothing replaces ${NAME}; write the value, or ${env:NAME} with config.providers"
                }
                _ if def.name == "super.users" && has_comma_between_users(text) => {
                    "a comma makes one name of several users; separate them by semicolons"
                }
                _ => return None,
            };
            let message = format!("{}: {}: {advice}", setting.origin, setting.key);
            Some(SettingMistake { message, path: is_path.then(|| text.to_owned()) })
        })
    };
    as_written(layers).filter(|(_, def)| !def.sensitive()).filter_map(mistake).collect()
}

/// Warnings about startup settings that protect less than they seem to.
pub fn warnings(layers: &Layers) -> Vec<String> {
    let mut lines = Vec::new();
    for Setting { key, value, origin } in layers.fixed_settings() {
        if foreign_guard(key, value).is_some() {
            continue;
        }
        let line = missing_protection(key, value);
        let line = if is_of_dotted_listener(layers, key) {
            line
        } else {
            line.or_else(|| misuse(key, value))
        };
        lines.extend(line.map(|line| format!("{origin}: {line}")));
    }
    for (Setting { key, value, origin }, def) in as_written(layers) {
        let has_options = ["sasl.jaas.config", "ottla.scram.first.users"].contains(&def.name);
        if def.sensitive() && !has_options && has_comment(value) {
            lines.push(format!("{origin}: {key}: {COMMENT}"));
        }
    }
    let is_given = |key| layers.fixed(key).filter(|set| !set.value.trim().is_empty());
    if let Some(Setting { key, origin, .. }) = is_given("ottla.initial.controllers")
        && is_given("controller.quorum.voters").is_some()
    {
        lines.push(format!("{origin}: {key} has no effect: controller.quorum.voters is set"));
    }
    if is_given("authorizer.class.name").is_none() {
        let closed = is_given("allow.everyone.if.no.acl.found")
            .filter(|set| set.value.trim().eq_ignore_ascii_case("false"));
        for Setting { key, origin, .. } in is_given("super.users").into_iter().chain(closed) {
            lines.push(format!(
                "{origin}: {key} has no effect without authorizer.class.name: every client may do everything"
            ));
        }
    }
    lines
}

/// Warnings about keys in `written` (the user's settings) whose prefix names a listener that the node does not have. `complete` is
/// the same settings plus the listeners that were derived from other keys.
pub fn keys_without_listener(written: &Layers, complete: &Layers) -> Vec<String> {
    let controllers =
        resolve::broker_text(complete, "controller.listener.names").unwrap_or_default();
    let mut names: Vec<String> = secured::protocols(complete).into_keys().collect();
    names.extend(list::elements(&controllers).into_iter().map(str::to_ascii_uppercase));
    names.retain(|name| !name.is_empty());
    names.sort();
    names.dedup();
    // The `https://` addresses read their TLS keys as if they were a listener named `https`.
    let prefixes = names.iter().map(String::as_str).chain(["https"]).map(secured::listener_prefix);
    let prefixes: Vec<String> = prefixes.collect();
    let fits = |key: &str| prefixes.iter().any(|prefix| key.starts_with(prefix));
    let warning = |Setting { key, origin, .. }: &Setting| {
        if keys::listener_base(key).is_none() || fits(key) {
            return None;
        }
        let why = match fits(&key.to_ascii_lowercase()) {
            true => "write the name of the listener in lower case".to_owned(),
            false => format!("this node has no such listener, only {}", names.join(", ")),
        };
        Some(format!("{origin}: {key} has no effect: {why}"))
    };
    written.fixed_settings().filter_map(warning).collect()
}

/// The warning for a setting that protects something in Kafka and has no effect in Ottla.
pub fn missing_protection(key: &str, value: &str) -> Option<String> {
    protection_instead(key, value).map(|instead| format!("{key} has no effect in Ottla: {instead}"))
}

fn protection_instead(key: &str, value: &str) -> Option<&'static str> {
    let def = keys::find_broker(key);
    let value = value.trim();
    let name = def.map_or(key, |def| def.name);
    let fits = |guard: &str| name == guard || guard.ends_with('.') && name.starts_with(guard);
    let (_, instead) = PROTECTIONS.iter().find(|(guard, _)| fits(guard))?;
    // Ottla has the behaviour of Kafka's own classes built in.
    let is_built_in = value.starts_with("org.apache.kafka.common.security.");
    let is_usual = value.is_empty() || def.is_some_and(|def| def.default == Some(value));
    (!is_built_in && !is_usual).then_some(instead)
}

/// The error for a Java class that decides who gets in, or what a client may do. A node that ignored it would allow more than its
/// operator means.
pub fn foreign_guard(key: &str, value: &str) -> Option<String> {
    const GUARDS: [&str; 5] = [
        "alter.config.policy.class.name",
        "create.topic.policy.class.name",
        "principal.builder.class",
        "sasl.oauthbearer.jwt.validator.class",
        "sasl.server.callback.handler.class",
    ];
    keys::find_broker(key).filter(|def| GUARDS.contains(&def.name))?;
    let instead = protection_instead(key, value)?;
    Some(format!("Ottla cannot load this Java class; remove the key if you accept that {instead}"))
}

/// The warning for a setting of a running cluster that Ottla stores and does not use.
pub fn without_effect(scope: Scope, key: &str, value: &str) -> Option<String> {
    let def = if scope == Scope::Broker { keys::find_broker(key) } else { keys::find(scope, key) }?;
    match def.effect {
        KeyEffect::Accepted(reason) if def.default != Some(value.trim()) => {
            Some(format!("{key} has no effect in Ottla: {reason}"))
        }
        _ if def.name == "num.io.threads" => Some(format!(
            "{key} has no effect when the cluster stores it: set it in the node's own settings, and restart the node"
        )),
        _ if scope == Scope::Broker => misuse(key, value),
        _ => None,
    }
}

/// The warning for a broker key with a prefix that it does not take, or with entries that are ignored.
fn misuse(key: &str, value: &str) -> Option<String> {
    let def = keys::find_broker(key).filter(|def| def.effect == KeyEffect::InEffect)?;
    if let Some(fault) = def.usage.fault_of_prefix(def.name, key) {
        return Some(format!("{key} has no effect: {fault}"));
    }
    let ignored = match key {
        _ if value.contains("${") => return None,
        ConnectionOverrides::KEY if !ConnectionOverrides::parse(value).malformed.is_empty() => {
            "write each as ADDRESS:COUNT"
        }
        "cordoned.log.dirs" if !matches!(value.trim(), "" | "*") => {
            "write *, because this version cannot close a single directory"
        }
        _ => return None,
    };
    Some(format!("{key} has entries without effect: {ignored}"))
}

/// The second part of such a listener's name looks like a mechanism.
fn is_of_dotted_listener(layers: &Layers, key: &str) -> bool {
    let protocols = layers.set_value("listener.security.protocol.map").unwrap_or_default();
    let mut names = protocols.split(',').filter_map(|entry| Some(entry.split_once(':')?.0.trim()));
    names.any(|name| {
        name.contains('.') && key.starts_with(&format!("listener.name.{}.", name.to_lowercase()))
    })
}

/// The error for a secret that contains an unreplaced `${NAME}`.
pub fn name_in_secret(key: &str, value: &str) -> Option<String> {
    keys::find_broker(key).filter(|def| def.sensitive() && def.effect == KeyEffect::InEffect)?;
    has_bare_name(value).then(|| format!("{key}: {BARE_NAME}"))
}

/// Warnings about JVM options that protect something in Kafka, and have no effect here.
pub fn jvm_warnings(options: &str) -> Vec<String> {
    const GUARDING: [&str; 6] = [
        "com.sun.net.ssl.checkRevocation",
        "java.security.manager",
        "java.security.properties",
        "jdk.tls.",
        "org.apache.kafka.allowed.login.modules",
        "org.apache.kafka.disallowed.login.modules",
    ];
    let names =
        options.split_whitespace().filter_map(|word| word.strip_prefix("-D")?.split('=').next());
    let names = names.filter(|name| GUARDING.iter().any(|prefix| name.starts_with(prefix)));
    names
        .map(|name| {
            format!("environment variable KAFKA_OPTS: {name} has no effect: Ottla has no JVM")
        })
        .collect()
}

/// The settings in effect whose values do not come from a config provider.
fn as_written(layers: &Layers) -> impl Iterator<Item = (&Setting, &'static KeyDef)> {
    let known = layers.fixed_settings().filter_map(|set| Some((set, keys::find_broker(&set.key)?)));
    known.filter(|(set, def)| {
        let is_replaced = def.name == "log.dir" && layers.is_set("log.dirs");
        def.effect == KeyEffect::InEffect
            && !is_replaced
            && layers.provided(&set.key, &set.value).is_none()
    })
}

fn has_comment(text: &str) -> bool {
    text.contains(" #") || text.contains("\t#")
}

/// Whether `super.users` is separated by commas instead of semicolons. A certificate's name has commas too, but none of them is
/// followed by `User:`.
fn has_comma_between_users(text: &str) -> bool {
    text.split(',').skip(1).any(|rest| rest.trim_start().starts_with("User:"))
}

const COMMENT: &str =
    "the # and the text after it are part of the value; put a comment on a line of its own";
/// Keys whose files or directories the node creates.
const PATHS: [&str; 4] = ["log.dirs", "log.dir", "metadata.log.dir", "ottla.audit.file"];

const OWN_TLS: &str = "TLS uses Ottla's own library, and checks no revocations";
const OWN_LOGIN: &str = "this node logs in to others as sasl.jaas.config says";
const NO_QUOTA: &str = "only the quotas of `ottla quota` limit clients";
const OTHER_PRODUCT: &str = "only Kafka's own logins and ACLs protect this node";

/// Keys that protect something in Kafka and have no effect in Ottla (or their prefixes, which end with a dot), each with what the
/// node does instead.
const PROTECTIONS: [(&str, &str); 23] = [
    ("alter.config.policy.class.name", "no policy checks changes of settings"),
    ("client.quota.callback.class", NO_QUOTA),
    ("confluent.authorizer.", OTHER_PRODUCT),
    ("confluent.security.", OTHER_PRODUCT),
    ("create.topic.policy.class.name", "no policy checks new topics"),
    ("ldap.", OTHER_PRODUCT),
    ("log.segment.delete.delay.ms", NO_DELETE_DELAY),
    ("max.connections.creation.rate", "set max.connection.creation.rate"),
    ("principal.builder.class", "ACLs see the name of a client's login or certificate"),
    ("quota.consumer.default", NO_QUOTA),
    ("quota.producer.default", NO_QUOTA),
    ("sasl.client.callback.handler.class", OWN_LOGIN),
    ("sasl.login.callback.handler.class", OWN_LOGIN),
    ("sasl.login.class", OWN_LOGIN),
    ("sasl.oauthbearer.jwt.retriever.class", OWN_LOGIN),
    (
        "sasl.oauthbearer.jwt.validator.class",
        "only signature, issuer, audience and times of a token are checked",
    ),
    (
        "sasl.server.callback.handler.class",
        "the users of sasl.jaas.config, SCRAM users and the issuer's tokens are let in",
    ),
    ("security.providers", OWN_TLS),
    ("ssl.engine.factory.class", OWN_TLS),
    ("ssl.keymanager.algorithm", OWN_TLS),
    ("ssl.provider", OWN_TLS),
    ("ssl.secure.random.implementation", OWN_TLS),
    ("ssl.trustmanager.algorithm", OWN_TLS),
];
