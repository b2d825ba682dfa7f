//! The struct of each page. Its template has the same name.

pub mod overview;
pub mod topics;
