//! The node's schema registry, and its errors as those of a route.

use std::sync::Arc;

use ottla_registry::SchemaRegistry;
use ottla_schema::registry::RegistryError;

use crate::error::{HttpError, HttpResult};
use crate::started::StartedNode;

impl StartedNode {
    /// The node's schema registry. It checks no rights.
    pub fn schemas(&self) -> HttpResult<&Arc<SchemaRegistry>> {
        self.parts.get().ok_or_else(|| HttpError::new(404, "this node has no schema registry"))
    }
}

impl From<RegistryError> for HttpError {
    fn from(error: RegistryError) -> HttpError {
        // Status 503 makes clients retry, and tells them that the request was not wrong.
        let code = if error.code.status() >= 500 { 50301 } else { error.code as u32 };
        HttpError::new(code, error.message)
    }
}
