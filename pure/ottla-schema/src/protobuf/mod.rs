//! Protobuf (proto2 and proto3). `protox` parses the text, and `prost-reflect` resolves it and maps payloads to JSON.

mod bounds;
mod builtin;
mod compatibility;
mod compile;
mod payload;
mod print;
mod serialized;
mod spelling;
mod wire;

pub(crate) use compile::ProtobufSchema;
