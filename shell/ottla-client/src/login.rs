//! The user as which a client logs in.

use std::fmt;

use ottla_sasl::scram::ScramMechanism;

/// How a client logs in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LoginMechanism {
    /// The password goes over the network as it is.
    Plain,
    /// SCRAM-SHA-256. The password does not go over the network.
    Scram256,
    /// SCRAM-SHA-512. The password does not go over the network.
    Scram512,
}

impl LoginMechanism {
    /// Finds a mechanism by Kafka's name for it, in any letter case.
    pub fn by_name(name: &str) -> Option<LoginMechanism> {
        match ScramMechanism::by_name(name) {
            Some(ScramMechanism::Sha256) => Some(LoginMechanism::Scram256),
            Some(ScramMechanism::Sha512) => Some(LoginMechanism::Scram512),
            None if name.eq_ignore_ascii_case("PLAIN") => Some(LoginMechanism::Plain),
            None => None,
        }
    }

    /// The SCRAM variant of this mechanism. `None` for PLAIN.
    pub(crate) fn scram(self) -> Option<ScramMechanism> {
        match self {
            LoginMechanism::Plain => None,
            LoginMechanism::Scram256 => Some(ScramMechanism::Sha256),
            LoginMechanism::Scram512 => Some(ScramMechanism::Sha512),
        }
    }
}

/// A user and the user's password.
#[derive(Clone, PartialEq, Eq)]
pub struct Login {
    /// The SASL mechanism. The listener must have it enabled.
    pub mechanism: LoginMechanism,
    /// The user name, without `User:`.
    pub user: String,
    /// The password in clear text. `Debug` does not print it.
    pub password: String,
}

/// Does not show the password.
impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login")
            .field("mechanism", &self.mechanism)
            .field("user", &self.user)
            .finish_non_exhaustive()
    }
}
