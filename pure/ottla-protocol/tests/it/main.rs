//! Black-box tests of the wire protocol.

mod defaults;
mod kafka_records;
mod memory;
mod mutation;
mod private_fields;
mod records;
mod second_crate;
mod vectors;
