//! Keys of principals, tokens and authorization.

use crate::check::{Check, at_least};
use crate::keys::reason::NO_JVM;
use crate::value::Password;

keys! {
    /// Principals, tokens and authorization.
    SecurityConfig in Broker for AllNodes;
    fields {
        /// `org.apache.kafka.metadata.authorizer.StandardAuthorizer` makes the node enforce ACLs. If empty, all is allowed.
        authorizer_class_name: String = "", Check::NonNull, "authorizer.class.name", ReadOnly, Low;
        /// Whether all users have access to a resource without any ACL.
        allow_everyone_if_no_acl_found: bool = "false", Check::Any, "allow.everyone.if.no.acl.found", ReadOnly, Low;
        /// Principals that no ACL restricts, separated by semicolons: `User:admin;User:node`.
        super_users: String = "", Check::Any, "super.users", ReadOnly, Low;
        /// Interval of the checks for expired delegation tokens.
        token_expiry_check_interval_ms: i64 = "3600000", at_least(1), "delegation.token.expiry.check.interval.ms",
            ReadOnly, Low, for Controllers;
        /// Lifetime of a delegation token before it must be renewed.
        token_expiry_time_ms: i64 = "86400000", at_least(1), "delegation.token.expiry.time.ms", ReadOnly, Medium, for Controllers;
        /// Longest lifetime of a delegation token.
        token_max_lifetime_ms: i64 = "604800000", at_least(1), "delegation.token.max.lifetime.ms", ReadOnly, Medium, for Controllers;
        /// The secret that signs delegation tokens. All nodes need the same one. Without it there are no tokens.
        token_secret_key: Option<Password> = null, Check::Any, "delegation.token.secret.key", ReadOnly, Medium;
    }
    shared {
    }
    accepted {
        /// A Java class that makes a principal out of a connection.
        Class "principal.builder.class" = "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
            Check::Any, PerBroker, Medium => NO_JVM;
        /// Java security providers.
        String "security.providers" = null, Check::Any, ReadOnly, Low => NO_JVM;
    }
}

impl SecurityConfig {
    /// The secret of delegation tokens. `None` if they are off.
    pub fn token_secret(&self) -> Option<&str> {
        self.token_secret_key.as_ref().map(Password::reveal).filter(|secret| !secret.is_empty())
    }
}
