//! The codes in ACLs, with Kafka's names for them.

use std::fmt;

/// In a filter, the code that matches every resource type, pattern type, operation or permission.
pub const ANY: i8 = 1;
/// In a filter, the pattern type that matches every ACL which applies to the name (KIP-290).
pub const MATCH: i8 = 2;
/// As a literal resource name, this stands for all resources of a type. As a host, it stands for all hosts.
pub const WILDCARD: &str = "*";
/// Stands for all principals.
pub const ALL_USERS: &str = "User:*";
/// The beginning of the principal of a group of users. Apache Kafka stores such ACLs, but applies them to nobody.
pub const GROUP_PREFIX: &str = "Group:";

/// Checks an ACL's principal, if it is that of a group of users.
///
/// # Errors
/// If the ACL would not do what it says.
pub fn check_group_principal(
    principal: &str,
    permission: AclPermission,
) -> Result<(), &'static str> {
    match principal.strip_prefix(GROUP_PREFIX) {
        Some("" | WILDCARD) => Err("name one group; the user * stands for everybody"),
        Some(_) if permission == AclPermission::Deny => Err(GROUPS_ONLY_GRANT),
        _ => Ok(()),
    }
}

/// The reason why an ACL cannot deny a group of users.
pub const GROUPS_ONLY_GRANT: &str = "an ACL cannot deny a group, because a token that lacks the group would escape it; deny its users";
/// Name of the only resource of type [`AclResourceType::Cluster`].
pub const CLUSTER_NAME: &str = "kafka-cluster";

macro_rules! codes {
    ($(#[$doc:meta])* $kind:ident { $($variant:ident = $code:literal $name:literal,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum $kind {
            $($variant = $code,)*
        }

        impl $kind {
            /// All values, in the order of their codes.
            pub const VALUES: &[Self] = &[$(Self::$variant,)*];

            pub const fn code(self) -> i8 {
                self as i8
            }

            /// `None` for unknown codes, and for those that only filters have.
            pub const fn from_code(code: i8) -> Option<Self> {
                match code {
                    $($code => Some(Self::$variant),)*
                    _ => None,
                }
            }

            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }

        impl fmt::Display for $kind {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())
            }
        }
    };
}

codes! {
    /// The kind of thing that an ACL protects.
    AclResourceType {
        Topic = 2 "TOPIC",
        Group = 3 "GROUP",
        Cluster = 4 "CLUSTER",
        TransactionalId = 5 "TRANSACTIONAL_ID",
        DelegationToken = 6 "DELEGATION_TOKEN",
        User = 7 "USER",
    }
}

codes! {
    /// Says whether the name in an ACL is a whole name or the beginning of names.
    AclPatternType {
        Literal = 3 "LITERAL",
        Prefixed = 4 "PREFIXED",
    }
}

codes! {
    /// The action that an ACL allows or denies.
    AclOperation {
        All = 2 "ALL",
        Read = 3 "READ",
        Write = 4 "WRITE",
        Create = 5 "CREATE",
        Delete = 6 "DELETE",
        Alter = 7 "ALTER",
        Describe = 8 "DESCRIBE",
        ClusterAction = 9 "CLUSTER_ACTION",
        DescribeConfigs = 10 "DESCRIBE_CONFIGS",
        AlterConfigs = 11 "ALTER_CONFIGS",
        IdempotentWrite = 12 "IDEMPOTENT_WRITE",
        CreateTokens = 13 "CREATE_TOKENS",
        DescribeTokens = 14 "DESCRIBE_TOKENS",
        TwoPhaseCommit = 15 "TWO_PHASE_COMMIT",
    }
}

codes! {
    /// The effect of an ACL. If two ACLs disagree, the one that denies wins.
    AclPermission {
        Deny = 2 "DENY",
        Allow = 3 "ALLOW",
    }
}

impl AclOperation {
    /// The operation's bit in a set of authorized operations (KIP-430).
    pub const fn bit(self) -> i32 {
        1 << self.code()
    }
}

impl AclResourceType {
    /// The operations that have a meaning for this type, as [bits](AclOperation::bit).
    pub const fn operations(self) -> i32 {
        use AclOperation::*;
        let configs = DescribeConfigs.bit() | AlterConfigs.bit();
        let group = Read.bit() | Delete.bit() | Describe.bit() | configs;
        match self {
            Self::Topic => group | Write.bit() | Create.bit() | Alter.bit(),
            Self::Group => group,
            Self::Cluster => {
                let own = ClusterAction.bit() | IdempotentWrite.bit();
                own | Create.bit() | Alter.bit() | Describe.bit() | configs
            }
            Self::TransactionalId => Write.bit() | Describe.bit() | TwoPhaseCommit.bit(),
            Self::DelegationToken => Describe.bit(),
            Self::User => CreateTokens.bit() | DescribeTokens.bit(),
        }
    }
}
