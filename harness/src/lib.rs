//! Starts nodes of Ottla and of Apache Kafka as processes, for tests and benchmarks. It shares no code with Ottla.
//! `harness/python` does the same for programs in Python.

mod command;
mod wait;
mod programs;
mod process;
mod node;
pub mod kafka;

pub use command::{OwnedChild, error_at, output, run, spawn};
pub use node::{SingleNode, free_port, free_ports, server};
pub use process::{NodeProcess, last_lines};
pub use programs::{cargo, debug_program, ottla_binary, root, target};
pub use wait::{poll, retry};
