//! Why a command failed, its error text, and the exit code.

use ottla_client::Error;
use ottla_client::issuer::ProviderError;
use ottla_protocol::ErrorCode;

use crate::escape::escape_control;
use crate::exit::Exit;

/// Reason for a failed command.
#[derive(Debug)]
pub enum Failure {
    /// The cluster rejected the request, or could not be reached.
    Client(Error),
    /// The command line or the input is invalid.
    Input(String),
    /// An I/O error on standard input or output, on a file, or with a child process.
    Io(std::io::Error),
    /// The named topic, group or node does not exist.
    NotFound(String),
    /// The schema registry cannot be reached.
    Unreachable(String),
    /// The schema registry denied access with these credentials.
    Denied(String),
    /// The schema registry does not answer.
    TimedOut(String),
    /// Any other error.
    Other(String),
}

impl Failure {
    pub fn text(&self) -> String {
        match self {
            Failure::Client(error) => escape_control(&error.to_string()).into_owned(),
            Failure::Input(text)
            | Failure::NotFound(text)
            | Failure::Unreachable(text)
            | Failure::Denied(text)
            | Failure::TimedOut(text)
            | Failure::Other(text) => text.clone(),
            Failure::Io(error) => error.to_string(),
        }
    }

    pub fn exit(&self) -> Exit {
        match self {
            Failure::Input(_) => Exit::Usage,
            Failure::NotFound(_) => Exit::NotFound,
            Failure::Unreachable(_) => Exit::CannotConnect,
            Failure::Denied(_) => Exit::Denied,
            Failure::TimedOut(_) => Exit::TimedOut,
            Failure::Io(_) | Failure::Other(_) => Exit::Failed,
            Failure::Client(error) => exit_of(error),
        }
    }

    /// Whether the topic, group or node does not exist.
    pub fn is_not_found(&self) -> bool {
        self.exit() == Exit::NotFound
    }

    /// Whether the broker answered with this error code.
    pub fn is(&self, code: ErrorCode) -> bool {
        matches!(self, Failure::Client(error) if error.code() == Some(code))
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::Client(error)
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Failure {
        Failure::Io(error)
    }
}

impl From<ProviderError> for Failure {
    fn from(error: ProviderError) -> Failure {
        match error.code.as_str() {
            "" => Failure::Other(error.message),
            "invalid_scope" | "not_allowed" => Failure::Denied(format!(
                "{}; ask for less, such as --scope \"openid profile\"",
                error.message
            )),
            "invalid_client" | "unauthorized_client" => Failure::Denied(format!(
                "{}; check --client-id, its secret, and that it may use the device flow",
                error.message
            )),
            _ => Failure::Denied(error.message),
        }
    }
}

fn exit_of(error: &Error) -> Exit {
    match error {
        Error::Connect { .. } | Error::Disconnected { .. } | Error::Protocol { .. } => {
            Exit::CannotConnect
        }
        Error::Timeout { .. } => Exit::TimedOut,
        Error::Answer { code, .. } => match code {
            ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::GroupIdNotFound
            | ErrorCode::ResourceNotFound
            | ErrorCode::DelegationTokenNotFound
            | ErrorCode::TransactionalIdNotFound => Exit::NotFound,
            ErrorCode::TopicAuthorizationFailed
            | ErrorCode::TransactionalIdAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed
            | ErrorCode::DelegationTokenAuthorizationFailed
            | ErrorCode::DelegationTokenOwnerMismatch
            | ErrorCode::DelegationTokenRequestNotAllowed
            | ErrorCode::SaslAuthenticationFailed => Exit::Denied,
            ErrorCode::InconsistentClusterId => Exit::CannotConnect,
            ErrorCode::RequestTimedOut => Exit::TimedOut,
            _ => Exit::Failed,
        },
        _ => Exit::Failed,
    }
}
