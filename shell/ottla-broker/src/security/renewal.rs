//! The outcome of a node's last attempts to renew its certificates, keytabs and the keys of token issuers.
//!
//! A node that cannot renew them goes on with the old ones, and stays ready. So it may admit a client whom its operator has shut out, and
//! `ottla cluster health` must fail.

use std::collections::BTreeMap;

use ottla_protocol::findings::NodeFinding;
use parking_lot::Mutex;

#[derive(Default)]
pub struct RenewalStatus {
    /// The names of the listeners. The causes stay in the log, because they may quote settings that a caller must not read.
    failed: Mutex<BTreeMap<RenewedPart, Vec<String>>>,
    /// The time of day at which the certificate of each listener expires.
    certificates: Mutex<BTreeMap<String, i64>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RenewedPart {
    Listeners,
    Issuers,
    Https,
}

impl RenewalStatus {
    /// Replaces the listeners for which the last attempt has failed.
    pub fn note_failed(&self, part: RenewedPart, listeners: Vec<String>) {
        self.failed.lock().insert(part, listeners);
    }

    pub fn note_certificate(&self, listener: &str, expires_at_ms: i64) {
        self.certificates.lock().insert(listener.to_owned(), expires_at_ms);
    }

    pub(crate) fn certificates(&self) -> BTreeMap<String, i64> {
        self.certificates.lock().clone()
    }

    pub(crate) fn findings(&self, wall_ms: i64) -> Vec<NodeFinding> {
        const OUTDATED: &str = "nodes cannot renew their security settings, so old ones may be in force: the node's log says why";
        const EXPIRED: &str = "certificates have expired: replace their files";
        let finding = |problem: &str, listener: &str| NodeFinding {
            problem: problem.to_owned(),
            place: format!("listener {listener}"),
        };
        let mut findings =
            Vec::from_iter(self.failed.lock().values().flatten().map(|one| finding(OUTDATED, one)));
        let expired = self.certificates().into_iter().filter(|(_, end_ms)| *end_ms < wall_ms);
        findings.extend(expired.map(|(listener, _)| finding(EXPIRED, &listener)));
        findings
    }
}
