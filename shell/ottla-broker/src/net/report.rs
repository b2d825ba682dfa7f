//! Tells the audit log and the limit on failures about logins.

use ottla_env::Env;

use super::pace;
use crate::api::context::RequestContext;
use crate::audit::AuditEvent;
use crate::node::Node;

pub(super) fn login<E: Env>(node: &Node<E>, context: &RequestContext) {
    if node.audit.is_on() {
        let detail = if context.principal.token_authenticated { "delegation token" } else { "" };
        node.audit.record(
            AuditEvent::Login,
            &context.audit_source(&node.env),
            &[("detail", detail)],
        );
    }
}

pub(super) fn failed_login<E: Env>(node: &Node<E>, context: &RequestContext, reason: &str) {
    pace::count_failed_login(node, context.peer.ip());
    if node.audit.is_on() {
        node.audit.record(
            AuditEvent::LoginFailed,
            &context.audit_source(&node.env),
            &[("error", reason)],
        );
    }
}
