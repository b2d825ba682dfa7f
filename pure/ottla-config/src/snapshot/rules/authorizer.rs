//! Rules for the keys of the authorizer.

use crate::snapshot::{BrokerConfig, ConfigError};

/// Kafka's own authorizer. Ottla has its rules built in.
const STANDARD: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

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
        if !self.has_authorizer() {
            return;
        }
        let class = &self.security.authorizer_class_name;
        if class != STANDARD {
            let message = format!("Ottla cannot load the Java class {class}; use {STANDARD}");
            self.reject("authorizer.class.name", message, errors);
        }
        for user in self.super_users().filter(|user| !user.contains(':')) {
            let message = format!("{user} is not a principal; write User:{user}");
            self.reject("super.users", message, errors);
        }
    }
}
