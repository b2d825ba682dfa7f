//! The audit log: logins, denials and changes, each as a line of JSON. `drivers/audit` writes the lines. No request
//! waits for that, and no line has a secret.

use std::net::SocketAddr;
use std::sync::Arc;

use ottla_config::BrokerConfig;
use ottla_env::{Env, MonoTime};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::line_limit::LineLimit;

/// Limit for the lines that wait for one destination, in bytes.
const WAITING_BYTES_MAX: usize = 8 << 20;
/// Texts are cut after so many bytes: clients choose them.
const TEXT_BYTES_MAX: usize = 1024;
/// Limit for failures in the audit log per second. Logins and other requests each have this limit.
const FAILURES_PER_SECOND: u16 = 100;
/// Limit for lines about rejected clients in the node's own log per second.
const WARNINGS_PER_SECOND: u16 = 20;

pub(crate) struct AuditLog {
    node_id: i32,
    pub(crate) queues: Vec<Arc<AuditQueue>>,
    /// Separate from `failures`, so that unauthenticated clients cannot crowd out the denials of users.
    failed_logins: LineLimit,
    failures: LineLimit,
    warning_limit: LineLimit,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AuditEvent {
    Login,
    LoginFailed,
    Denied,
    Change,
    ChangeFailed,
}

/// The client that causes an event, and the time.
#[derive(Clone)]
pub(crate) struct AuditSource {
    now: MonoTime,
    fields: Value,
}

impl AuditSource {
    pub(crate) fn new(
        env: &impl Env,
        principal: &str,
        peer: SocketAddr,
        listener: &str,
        client_id: &str,
    ) -> AuditSource {
        let fields = json!({
            "time_ms": env.wall_ms(),
            "principal": cut(principal),
            "host": peer.ip().to_canonical().to_string(),
            "listener": listener,
            "client_id": cut(client_id),
        });
        AuditSource { now: env.now(), fields }
    }

    /// Adds a list of the user's groups, unless it is empty. Of a long list, the first names stay, with the number of the others.
    pub(crate) fn with_groups<'a>(
        mut self,
        field: &str,
        names: impl ExactSizeIterator<Item = &'a str>,
    ) -> AuditSource {
        const GROUPS_MAX: usize = 50;
        if names.len() > GROUPS_MAX {
            self.fields[format!("{field}_left_out")] = (names.len() - GROUPS_MAX).into();
        }
        if names.len() > 0 {
            self.fields[field] = names.take(GROUPS_MAX).map(cut).collect();
        }
        self
    }
}

impl AuditLog {
    pub(crate) fn new(config: &BrokerConfig) -> AuditLog {
        let file = config.ottla.audit_file.clone().map(AuditDestination::File);
        let topic = config.ottla.audit_topic.clone().map(AuditDestination::Topic);
        let queue = |destination| {
            Arc::new(AuditQueue {
                destination,
                lines: Mutex::default(),
                unwritten: watch::Sender::new(0),
            })
        };
        AuditLog {
            node_id: config.node_id,
            queues: file.into_iter().chain(topic).map(queue).collect(),
            failed_logins: LineLimit::new(FAILURES_PER_SECOND),
            failures: LineLimit::new(FAILURES_PER_SECOND),
            warning_limit: LineLimit::new(WARNINGS_PER_SECOND),
        }
    }

    pub(crate) fn is_on(&self) -> bool {
        !self.queues.is_empty()
    }

    pub(crate) fn record(&self, event: AuditEvent, source: &AuditSource, details: &[(&str, &str)]) {
        let (name, limit) = match event {
            AuditEvent::Login => ("login", None),
            AuditEvent::LoginFailed => ("login_failed", Some(&self.failed_logins)),
            AuditEvent::Denied => ("denied", Some(&self.failures)),
            AuditEvent::Change => ("change", None),
            AuditEvent::ChangeFailed => ("change_failed", Some(&self.failures)),
        };
        let Some(left_out) = limit.map_or(Some(0), |limit| limit.pass(source.now)) else { return };
        let mut line = source.fields.clone();
        (line["event"], line["node"]) = (name.into(), self.node_id.into());
        for (key, text) in details.iter().filter(|(_, text)| !text.is_empty()) {
            line[*key] = cut(text).into();
        }
        self.queues.iter().for_each(|queue| queue.push(line.clone(), left_out));
    }

    /// Whether the node's own log may get another line about a rejected client.
    pub(crate) fn may_warn(&self, now: MonoTime) -> bool {
        let passed = self.warning_limit.pass(now);
        if let Some(count @ 1..) = passed {
            tracing::info!(count, "left out lines about rejected clients: there are too many");
        }
        passed.is_some()
    }

    /// Waits until all lines are written.
    pub(crate) async fn written(&self) {
        for queue in &self.queues {
            drop(queue.unwritten.subscribe().wait_for(|bytes| *bytes == 0).await);
        }
    }
}

#[derive(Debug, Clone)]
pub(crate) enum AuditDestination {
    File(String),
    Topic(String),
}

/// The lines that wait for one destination.
pub(crate) struct AuditQueue {
    pub(crate) destination: AuditDestination,
    /// The lines, and the number of events that were dropped since the last line because the queue was full.
    lines: Mutex<(String, u64)>,
    /// Bytes that wait or are being written.
    unwritten: watch::Sender<usize>,
}

impl AuditQueue {
    fn push(&self, mut line: Value, left_out_before: u64) {
        let (lines, left_out) = &mut *self.lines.lock();
        *left_out += left_out_before;
        if *self.unwritten.borrow() >= WAITING_BYTES_MAX {
            *left_out += 1;
            return;
        }
        if *left_out > 0 {
            line["left_out"] = std::mem::take(left_out).into();
        }
        let text = format!("{line}\n");
        lines.push_str(&text);
        self.unwritten.send_modify(|bytes| *bytes += text.len());
    }

    /// Waits for lines. The caller reports them with [`Self::done`] before it calls this again.
    pub(crate) async fn take(&self) -> String {
        drop(self.unwritten.subscribe().wait_for(|bytes| *bytes > 0).await);
        std::mem::take(&mut self.lines.lock().0)
    }

    pub(crate) fn done(&self, lines: &str) {
        self.unwritten.send_modify(|bytes| *bytes -= lines.len());
    }
}

fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}
