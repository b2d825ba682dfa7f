//! The struct of each page. Its template has the same name.

pub mod access;
pub mod balance;
pub mod broker;
pub mod cluster;
pub mod flow;
pub mod groups;
pub mod overview;
pub mod records;
pub mod schemas;
pub mod topic;
pub mod topics;
pub mod waits;
