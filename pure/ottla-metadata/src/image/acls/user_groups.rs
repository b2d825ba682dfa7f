//! The groups to which a user belongs, according to the issuer of the user's token (ADR 65).

use std::sync::Arc;

use ottla_protocol::acl::GROUP_PREFIX;

/// Sorted principals such as `Group:ops`. A clone is cheap, and costs nothing for a user without groups.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct UserGroups(Option<Arc<[String]>>);

impl UserGroups {
    pub fn new(names: impl IntoIterator<Item = impl AsRef<str>>) -> UserGroups {
        let mut principals = Vec::from_iter(
            names.into_iter().map(|name| format!("{GROUP_PREFIX}{}", name.as_ref())),
        );
        principals.sort_unstable();
        principals.dedup();
        UserGroups((!principals.is_empty()).then(|| principals.into()))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub fn names(&self) -> impl ExactSizeIterator<Item = &str> {
        self.principals().iter().map(|principal| &principal[GROUP_PREFIX.len()..])
    }

    pub(crate) fn has_principal(&self, principal: &[u8]) -> bool {
        includes(self.principals(), principal)
    }

    pub(crate) fn principals(&self) -> &[String] {
        self.0.as_deref().unwrap_or_default()
    }
}

/// Whether sorted principals include this one.
pub(super) fn includes(principals: &[String], principal: &[u8]) -> bool {
    principals.binary_search_by(|own| own.as_bytes().cmp(principal)).is_ok()
}
