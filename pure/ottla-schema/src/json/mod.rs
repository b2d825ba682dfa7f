//! JSON Schema, drafts 4 to 2020-12. `referencing` resolves references, with no network and no files.

mod checks;
mod compatibility;
mod graph;
mod keywords;
mod members;
mod outline;
mod rules;
mod schema;
mod tree;
mod validator;
mod walk;
mod wide;
mod writer;

pub(crate) use schema::JsonSchema;
