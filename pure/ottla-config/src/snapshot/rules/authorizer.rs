//! Rules for the keys that decide what a client may do.

use crate::setting::Setting;
use crate::snapshot::{BrokerConfig, ConfigError};
use crate::{edit_distance, keys, review};

/// Kafka's own authorizer. Ottla has its rules built in.
const STANDARD: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const CLASS_KEY: &str = "authorizer.class.name";

impl BrokerConfig {
    /// Whether the node enforces ACLs.
    pub fn has_authorizer(&self) -> bool {
        !self.security.authorizer_class_name.is_empty()
    }

    /// The principals in `super.users`. Semicolons separate them, because the names of certificates contain commas.
    pub fn super_users(&self) -> impl Iterator<Item = &str> {
        self.security.super_users.split(';').map(str::trim).filter(|user| !user.is_empty())
    }

    pub(super) fn authorizer_rules(&self, errors: &mut Vec<ConfigError>) {
        for Setting { key, value, .. } in self.layers.fixed_settings() {
            if let Some(fault) = review::foreign_guard(key, value) {
                self.reject(key, fault, errors);
            } else if is_misspelt_class_key(key)
                || !self.has_authorizer() && names_authorizer(value)
            {
                let fault = format!(
                    "this key sets no authorizer, and a node without an authorizer allows everything; write {CLASS_KEY}, or remove the key"
                );
                self.reject(key, fault, errors);
            }
        }
        if !self.has_authorizer() {
            return;
        }
        let class = &self.security.authorizer_class_name;
        if class != STANDARD {
            let message = format!("Ottla cannot load the Java class {class}; use {STANDARD}");
            self.reject(CLASS_KEY, message, errors);
        }
        for user in self.super_users().filter(|user| !user.contains(':')) {
            let message = format!("{user} is not a principal; write User:{user}");
            self.reject("super.users", message, errors);
        }
    }
}

fn is_misspelt_class_key(key: &str) -> bool {
    let is_similar = || edit_distance::nearest(key, [CLASS_KEY].into_iter()).is_some();
    keys::find_broker(key).is_none() && (key.starts_with("authorizer.") || is_similar())
}

fn names_authorizer(value: &str) -> bool {
    value.trim().ends_with(".StandardAuthorizer")
}
