//! Why a login is refused. For this node's log only: a client learns no reason.

use std::fmt;

/// The reason for a refused login. It never holds a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LoginRefusal {
    /// The bytes are not a message of this mechanism.
    Malformed(&'static str),
    /// The user is unknown, or the password is wrong. Nobody should be able to tell which.
    WrongPassword,
    /// The client asks to act for another user.
    OtherIdentity,
    /// A token is refused. The text completes "the token …".
    Token(&'static str),
}

impl fmt::Display for LoginRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LoginRefusal::Malformed(what) => write!(f, "the client's message is invalid: {what}"),
            LoginRefusal::Token(fault) => write!(f, "the token {fault}"),
            LoginRefusal::WrongPassword => f.write_str("unknown user or wrong password"),
            LoginRefusal::OtherIdentity => {
                f.write_str("the client asks to act for another user, which is not supported")
            }
        }
    }
}

impl std::error::Error for LoginRefusal {}
