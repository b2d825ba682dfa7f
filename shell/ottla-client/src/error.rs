//! The client's errors. Their texts tell the reader what to do next.

use std::fmt;
use std::time::Duration;

use ottla_protocol::ErrorCode;

/// An error. Cheap to clone: one broken connection fails many calls.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Error {
    /// The connection could not be opened.
    Connect {
        /// The peer's address, as "host:port".
        address: String,
        /// The cause, for people to read.
        reason: String,
    },
    /// The connection was lost before the response arrived.
    Disconnected {
        /// The peer's address, as "host:port".
        address: String,
        /// The cause, for people to read.
        reason: String,
    },
    /// No response, or no successful one, within the time limit.
    Timeout {
        /// The operation that failed, as a phrase for the error text.
        doing: String,
        /// The time limit that has passed.
        after: Duration,
    },
    /// The peer's response is not valid in Kafka's protocol.
    Protocol {
        /// The peer's address, as "host:port".
        address: String,
        /// The cause, for people to read.
        reason: String,
    },
    /// Broker and client have no version of a request in common.
    Unsupported {
        /// The name of the request, such as "ShareFetch".
        api: String,
        /// The peer's address, as "host:port".
        address: String,
        /// The cause, for people to read.
        reason: String,
    },
    /// Kafka answered with an error code.
    Answer {
        /// The error code in the response.
        code: ErrorCode,
        /// The operation that failed, as a phrase for the error text.
        doing: String,
        /// The broker's own explanation, if it sent one.
        message: Option<String>,
    },
    /// The caller asked for something invalid.
    Invalid(String),
    /// The producer, consumer or client was closed.
    Closed,
}

/// Result of the client's calls.
pub type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    /// Creates an error from Kafka's error code. `doing` completes "cannot ...".
    pub fn answer(code: i16, doing: impl Into<String>, message: Option<&str>) -> Error {
        let known = ErrorCode::from_code_or_unknown(code);
        let message = match (message, ErrorCode::from_code(code)) {
            (Some(text), _) if !text.is_empty() => Some(text.to_owned()),
            (_, None) => Some(format!("error code {code}, which this client does not know")),
            _ => None,
        };
        Error::Answer { code: known, doing: doing.into(), message }
    }

    /// Returns `Ok` for code 0.
    ///
    /// # Errors
    /// [`Error::answer`] for any other code.
    pub fn check(code: i16, doing: impl FnOnce() -> String, message: Option<&str>) -> Result<()> {
        if code == 0 { Ok(()) } else { Err(Error::answer(code, doing(), message)) }
    }

    /// Kafka's error code, if that was the response.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Error::Answer { code, .. } => Some(*code),
            _ => None,
        }
    }

    /// Whether a retry may succeed.
    pub fn is_retriable(&self) -> bool {
        match self {
            Error::Connect { .. } | Error::Disconnected { .. } | Error::Timeout { .. } => true,
            Error::Answer { code, .. } => code.is_retriable(),
            _ => false,
        }
    }

    /// Whether no broker could be reached at all.
    pub fn is_connect(&self) -> bool {
        matches!(self, Error::Connect { .. })
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Connect { address, reason } => write!(
                f,
                "cannot connect to {address}: {reason}. Is a broker running there, and is the address right?"
            ),
            Error::Disconnected { address, reason } => {
                write!(f, "lost the connection to {address}: {reason}")
            }
            Error::Timeout { doing, after } => {
                write!(f, "{doing} timed out after {} ms", after.as_millis())
            }
            Error::Protocol { address, reason } => write!(
                f,
                "{address} does not answer as a Kafka broker does: {reason}. Is this a plaintext Kafka listener?"
            ),
            Error::Unsupported { api, address, reason } => {
                write!(f, "{address} supports no version of {api} that this client knows: {reason}")
            }
            Error::Answer { code, doing, message } => {
                write!(f, "cannot {doing}: {code}")?;
                if let Some(message) = message {
                    write!(f, ": {message}")?;
                }
                match advice(*code) {
                    Some(advice) => write!(f, " ({advice})"),
                    None => Ok(()),
                }
            }
            Error::Invalid(what) => f.write_str(what),
            Error::Closed => f.write_str("closed"),
        }
    }
}

impl std::error::Error for Error {}

/// Tells the reader how to solve an error, if its code does not.
fn advice(code: ErrorCode) -> Option<&'static str> {
    Some(match code {
        ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId => {
            "create the topic first, or check its name"
        }
        ErrorCode::TopicAlreadyExists => {
            "use another name, or create the topic only if it is missing"
        }
        ErrorCode::InvalidReplicationFactor => "there must be at least as many brokers as replicas",
        ErrorCode::NonEmptyGroup => "stop the members of the group first",
        ErrorCode::GroupIdNotFound => "no such group: it has no members and no committed offsets",
        ErrorCode::MessageTooLarge => {
            "raise max.message.bytes of the topic or send smaller batches"
        }
        ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch => {
            "another producer with the same transactional id has started, or the transaction took \
             longer than its time-out"
        }
        ErrorCode::InvalidTxnState => {
            "the coordinator has aborted the transaction, because it took longer than its time-out"
        }
        ErrorCode::InvalidProducerIdMapping => {
            "the transactional id was unused for so long that the cluster has forgotten it: start \
             the producer again"
        }
        ErrorCode::InvalidTransactionTimeout => {
            "it must not exceed the brokers' transaction.max.timeout.ms"
        }
        ErrorCode::UnreleasedInstanceId => {
            "another consumer with the same instance id is in the group: stop it, or wait until its \
             session expires"
        }
        ErrorCode::FencedInstanceId => "another consumer with the same instance id has replaced it",
        ErrorCode::InvalidRecordState => {
            "the lock has expired, or the group forbids renewals: finish sooner, or raise the \
             group's share.record.lock.duration.ms"
        }
        ErrorCode::OffsetOutOfRange => {
            "the record at this offset was deleted or is not written yet"
        }
        ErrorCode::NotEnoughReplicas | ErrorCode::NotEnoughReplicasAfterAppend => {
            "fewer replicas are in sync than min.insync.replicas asks for"
        }
        ErrorCode::DelegationTokenAuthDisabled => "set delegation.token.secret.key on all nodes",
        ErrorCode::DelegationTokenRequestNotAllowed => {
            "log in first, and not with a delegation token"
        }
        ErrorCode::DelegationTokenOwnerMismatch => "only its owner and its renewers may do that",
        ErrorCode::DelegationTokenAuthorizationFailed => "that needs CREATE_TOKENS on the owner",
        ErrorCode::TopicAuthorizationFailed
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::ClusterAuthorizationFailed
        | ErrorCode::TransactionalIdAuthorizationFailed => {
            "an administrator must add an ACL that allows it"
        }
        _ => return None,
    })
}
