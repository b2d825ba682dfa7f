//! JSON Schema, drafts 4 to 2020-12. `jsonschema` resolves references and validates payloads, with no network and no files.

mod compatibility;
mod graph;
mod keywords;
mod members;
mod rules;
mod schema;
mod validator;
mod writer;

pub(crate) use schema::JsonSchema;
