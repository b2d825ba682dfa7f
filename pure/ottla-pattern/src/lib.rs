//! Regular expressions in the two dialects that Kafka uses. Operators write Java's dialect, in settings and for scripts. Clients
//! send the dialect of RE2/J. Both are translated, because the same text often means something else to Rust's libraries.
//!
//! A module uses only those listed above it.

pub mod cursor;
mod syntax;
mod java;
mod re2;
mod choice;

pub use choice::{NameChoice, NameRefusal};
pub use java::{JavaPattern, SeparatorPattern};
pub use re2::NamePattern;
