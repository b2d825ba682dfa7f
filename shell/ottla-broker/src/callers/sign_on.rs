//! The node's part in the console's sign-on: the names that people may have, the groups that matter, and the audit log.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ottla_env::Env;
use ottla_sasl::LoginRefusal;
use ottla_trees::CollectTree;

use super::{CallerGateway, HttpCaller};
use crate::security::audit::AuditEvent;
use crate::security::node_users;

impl<E: Env> CallerGateway<E> {
    /// # Errors
    /// If a node logs in with this name, or may do so.
    pub fn check_name_of_person(&self, user: &str) -> Result<(), LoginRefusal> {
        node_users::check(&self.config(), self.node().config.keyring(), Some(&self.image()), user)
    }

    /// The groups that an ACL or `super.users` names.
    pub fn named_groups(&self) -> BTreeSet<String> {
        let image = self.image();
        let authorizer = self.node().security.authorizer.iter();
        authorizer
            .flat_map(|authorizer| authorizer.named_groups(&image))
            .map(str::to_owned)
            .collect_set()
    }

    pub fn report_sign_on(&self, caller: &HttpCaller) {
        let node = self.node();
        let source = self.login_context(caller).audit_source(&node.env);
        node.security.audit.record(AuditEvent::Login, &source, &[("detail", "sign-on")]);
    }

    /// The failure does not count for `ottla.login.failures.per.ip`. Nothing can be guessed here, and behind a proxy an outage of the
    /// provider would block all passwords.
    pub fn report_failed_sign_on(&self, host: IpAddr, reason: &str) {
        let node = self.node();
        let source = self.login_context(&HttpCaller::anonymous(host)).audit_source(&node.env);
        node.security.audit.record(
            AuditEvent::LoginFailed,
            &source,
            &[("detail", "sign-on"), ("error", reason)],
        );
        if node.security.audit.may_warn(node.env.now()) {
            tracing::info!(peer = %host, reason, "sign-on to the console failed");
        }
    }
}
