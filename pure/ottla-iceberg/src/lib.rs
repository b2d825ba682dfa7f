//! Records as rows of an Apache Iceberg table of format 2, without partitions (ADR 66). It reads only tables that it has written.
//!
//! Modules are listed lowest first: each uses only those above it.

pub mod names;
pub mod position;
pub mod schema;
mod evolution;
mod leaf;
mod shredder;
pub mod pending;
mod container;
pub mod manifest;
mod parquet_schema;
pub mod data_file;
pub mod rows;
pub mod metadata;
pub mod upkeep;
pub mod table;
