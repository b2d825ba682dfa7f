//! Starts nodes of Ottla and of Apache Kafka as processes, for tests and benchmarks. It shares no code with Ottla.
//! `harness/python` does the same for programs in Python.

mod programs;
mod process;
mod node;
pub mod kafka;

pub use node::{SingleNode, free_port, server};
pub use process::NodeProcess;
pub use programs::{cargo, debug_program, ottla_binary, root, target};
