//! The three formats through the crate's public interface.

mod avro;
mod avro_oracle;
mod json;
mod json_oracle;
mod protobuf;
mod protobuf_options;
mod typed;
