//! The background tasks that manage this node's replicas. A module may use only the modules that are declared above it in this
//! file.

pub(crate) mod fetchers;

pub(crate) mod replica;

pub(crate) mod isr;

pub(crate) mod shutdown;

pub(crate) mod moves;

pub(crate) mod repair;

pub(crate) mod cleaner;

pub(crate) mod tier;
