//! Committed offsets: commit, fetch, delete, expire. These functions change state only through records.

pub(crate) mod replaced_topics;
pub(crate) mod commit;
pub(crate) mod delete;
pub(crate) mod expire;
pub(crate) mod fetch;
