//! Avro (specification 1.12).

mod compatibility;
mod decimal;
mod decode;
mod encode;
mod flaws;
mod logical;
mod model;
mod outline;
mod print;
mod read;
mod structure;

pub(crate) use model::AvroSchema;
