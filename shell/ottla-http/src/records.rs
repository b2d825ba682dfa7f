//! Records as JSON, for the REST proxy and the event streams.

pub(crate) mod finder;

pub(crate) mod schemas;

pub(crate) mod payload;

pub(crate) mod topics;
