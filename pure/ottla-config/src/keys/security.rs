//! Keys of principals, tokens and authorization.

use crate::check::{Check, at_least};
use crate::keys::reason::{NO_JVM, NO_SECURITY};

keys! {
    /// Principals, tokens and authorization.
    SecurityConfig in Broker;
    fields {
        /// `org.apache.kafka.metadata.authorizer.StandardAuthorizer` makes the node enforce ACLs. If empty, all is allowed.
        authorizer_class_name: String = "", Check::NonNull, "authorizer.class.name", ReadOnly, Low;
        /// Whether all users have access to a resource without any ACL.
        allow_everyone_if_no_acl_found: bool = "false", Check::Any, "allow.everyone.if.no.acl.found", ReadOnly, Low;
        /// Principals that no ACL restricts, separated by semicolons: `User:admin;User:node`.
        super_users: String = "", Check::Any, "super.users", ReadOnly, Low;
    }
    shared {
    }
    accepted {
        /// A Java class that makes a principal out of a connection.
        Class "principal.builder.class" = "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
            Check::Any, PerBroker, Medium => NO_JVM;
        /// Java security providers.
        String "security.providers" = null, Check::Any, ReadOnly, Low => NO_JVM;
        /// Interval of the checks for expired delegation tokens.
        Long "delegation.token.expiry.check.interval.ms" = "3600000", at_least(1),
            ReadOnly, Low => NO_SECURITY;
        /// Lifetime of a delegation token before it must be renewed.
        Long "delegation.token.expiry.time.ms" = "86400000", at_least(1),
            ReadOnly, Medium => NO_SECURITY;
        /// Longest lifetime of a delegation token.
        Long "delegation.token.max.lifetime.ms" = "604800000", at_least(1),
            ReadOnly, Medium => NO_SECURITY;
        /// The secret that signs delegation tokens.
        Password "delegation.token.secret.key" = null, Check::Any, ReadOnly, Medium => NO_SECURITY;
    }
}
