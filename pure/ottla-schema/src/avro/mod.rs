//! Avro (specification 1.12).

mod compatibility;
mod decimal;
mod decode;
mod encode;
mod flaws;
mod logical;
mod model;
mod print;
mod read;
mod structure;
mod tree;

pub(crate) use decimal::{MAX_DECIMAL_DIGITS, decimal_text};
pub(crate) use model::AvroSchema;
