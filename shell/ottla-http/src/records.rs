//! Records as JSON, for the REST proxy and the event streams.

pub(crate) mod filtering;

pub(crate) mod finder;

mod naming;

mod room;

pub(crate) mod schemas;

pub(crate) mod payload;

pub(crate) mod reading;

pub(crate) mod topics;
