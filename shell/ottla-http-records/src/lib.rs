//! Records as JSON, by their schemas, for the routes of the proxy and of the console.
//!
//! A module uses only modules that stand before it in this file.

pub mod context;

pub mod filtering;

pub mod finder;

mod naming;

mod room;

pub mod schemas;

pub mod payload;

pub mod key_text;

pub mod reading;

pub mod topics;

pub mod leadership;

pub mod views;
