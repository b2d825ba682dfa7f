//! Reports the outcome of a login to the audit log, and counts failures towards the limit per address.

use ottla_env::Env;

use super::pace;
use crate::api::context::RequestContext;
use crate::node::Node;
use crate::security::audit::AuditEvent;

pub(crate) fn login<E: Env>(node: &Node<E>, context: &RequestContext) {
    if node.security.audit.is_on() {
        let detail = if context.principal.token_authenticated { "delegation token" } else { "" };
        node.security.audit.record(
            AuditEvent::Login,
            &context.audit_source(&node.env),
            &[("detail", detail)],
        );
    }
}

pub(crate) fn failed_login<E: Env>(node: &Node<E>, context: &RequestContext, reason: &str) {
    pace::count_failed_login(node, context.peer.ip());
    if node.security.audit.is_on() {
        node.security.audit.record(
            AuditEvent::LoginFailed,
            &context.audit_source(&node.env),
            &[("error", reason)],
        );
    }
}
