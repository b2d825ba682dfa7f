//! The pages of the web console. A page is one struct: its template makes HTML of it, and serde makes JSON and CSV.
//! Templates escape all text. `ottla-http-console` fills the structs (ADR 41).
//!
//! A module uses only modules that stand before it in this file.

pub mod assets;

pub mod link;

pub mod place;

pub mod name;

pub mod shown;

pub mod payload;

pub mod command;

pub mod table;

pub mod plot;

pub mod layout;

pub mod pages;
