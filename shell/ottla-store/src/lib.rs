//! Object stores behind [`ottla_env::store::Store`]: a folder, S3, Google Cloud Storage and Azure.
//!
//! Credentials come from the variables that each cloud's own tools read, and never from a URL. No error text contains them.
//!
//! Modules are listed lowest first: each uses only those above it.

mod variables;
mod progress;
mod transport;
mod failure;
mod bucket;
mod clouds;
mod address;

pub use address::{open, open_shared};
pub use variables::StoreVariables;
