//! The parts that stand in for a node in a process that is only a schema registry.

use std::sync::Arc;

use ottla_registry::SchemaRegistry;

use crate::memory::HttpMemory;

/// Memory for connections and bodies.
const MEMORY_BYTES: usize = 128 << 20;

pub(crate) struct LoneRegistry {
    pub(crate) schemas: Arc<SchemaRegistry>,
    pub(crate) memory: Arc<HttpMemory>,
}

impl LoneRegistry {
    pub(crate) fn new(schemas: Arc<SchemaRegistry>) -> LoneRegistry {
        LoneRegistry { schemas, memory: HttpMemory::new(MEMORY_BYTES) }
    }
}
