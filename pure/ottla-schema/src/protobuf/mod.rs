//! Protobuf (proto2, proto3 and editions). `protox` parses the text, and `prost-reflect` resolves it and makes payloads from JSON.

mod bounds;
mod builtin;
mod compatibility;
mod compile;
mod confluent_meta;
mod custom_options;
mod decode;
mod editions;
mod option_lists;
mod payload;
mod print;
mod serialized;
mod spelling;
mod tree;
mod well_known;
mod wire;

pub(crate) use compile::ProtobufSchema;
pub(crate) use print::without_options;
