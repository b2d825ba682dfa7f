//! What the commands share with `ottla-apply` and `ottla-webhook`. It reads no flags and prints nothing.
//!
//! Modules are listed lowest first: each uses only those above it.

pub mod escape;
mod exit;
mod failure;
pub mod principals;

#[cfg(feature = "operations")]
pub mod acl_names;
#[cfg(feature = "operations")]
pub mod full_status;
#[cfg(feature = "operations")]
pub mod replicas;
#[cfg(feature = "operations")]
pub mod registry;
#[cfg(feature = "operations")]
pub mod schema_file;

pub use exit::Exit;
pub use failure::Failure;

/// The result of a command: the exit code of the program, or the reason why the command failed.
pub type CommandResult<T = Exit> = Result<T, Failure>;
