//! The reasons why a node does not start.

use ottla_config::ConfigError;
use ottla_quorum::RaftStartError;

use crate::drivers::lifecycle::LifecycleError;
use crate::founding::FormatError;
use crate::log::OpenError;

/// The reason why a node did not start. Each text says what to do next.
#[derive(Debug)]
pub enum StartError {
    /// All errors in the configuration.
    Config(Vec<ConfigError>),
    /// The node did not learn which cluster to join.
    Format(FormatError),
    DataDir(OpenError),
    /// The metadata log or the quorum's state cannot be opened.
    Raft(RaftStartError),
    /// This node cannot join its cluster.
    Lifecycle(LifecycleError),
    /// The node cannot listen on an address.
    Listen {
        listener: String,
        address: String,
        source: std::io::Error,
    },
    /// See [`Broker::failed`](super::Broker::failed).
    Failed(String),
}

impl StartError {
    /// Whether this node's copy of the metadata is so damaged that its own files cannot restore it.
    pub(super) fn is_metadata_damage(&self) -> bool {
        match self {
            StartError::DataDir(error) => matches!(error, OpenError::MetadataMissing { .. }),
            StartError::Raft(error) => error.is_damage(),
            _ => false,
        }
    }
}

impl std::fmt::Display for StartError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            StartError::Config(errors) => {
                for (at, error) in errors.iter().enumerate() {
                    if at > 0 {
                        f.write_str("\n")?;
                    }
                    error.fmt(f)?;
                }
                Ok(())
            }
            StartError::Format(error) => error.fmt(f),
            StartError::DataDir(error) => error.fmt(f),
            StartError::Raft(error) => error.fmt(f),
            StartError::Lifecycle(error) => error.fmt(f),
            StartError::Failed(reason) => f.write_str(reason),
            StartError::Listen { listener, address, source } => {
                write!(f, "cannot listen on {address} ({listener}): {source}")?;
                if source.kind() == std::io::ErrorKind::AddrInUse {
                    f.write_str("; stop the process that uses this port, or change `listeners`")?;
                }
                Ok(())
            }
        }
    }
}

impl std::error::Error for StartError {}
