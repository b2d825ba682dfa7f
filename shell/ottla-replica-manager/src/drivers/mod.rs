//! The background tasks that keep this node's replicas. A task may use only those above it in this list.

pub(crate) mod fetchers;

pub(crate) mod replica;

pub(crate) mod isr;

pub(crate) mod moves;

pub(crate) mod repair;

pub(crate) mod cleaner;

pub(crate) mod tier;
