//! Reports a node's state to the program that started it: to systemd by its notify socket, and to Testcontainers by a log line.

use std::convert::Infallible;
use std::time::Duration;

use ottla_env::Env;
use ottla_env::os::{self, OsEnv};
use ottla_tools::output::announce;

/// Each message to systemd extends the startup timeout by this much.
const START_EXTENSION: Duration = Duration::from_secs(60);

/// Keeps extending systemd's start timeout, so that a long recovery is not killed and then started all over again. If a disk hangs,
/// the node ends by itself.
pub(crate) async fn extend_start(env: &OsEnv) -> Infallible {
    loop {
        notify(&format!("EXTEND_TIMEOUT_USEC={}", START_EXTENSION.as_micros()));
        env.sleep(START_EXTENSION / 3).await;
    }
}

/// The node accepts clients. With `as_kafka` it also prints the words that scripts look for in Kafka's log.
pub(crate) fn ready(node_id: i32, as_kafka: bool) {
    if as_kafka {
        announce(&format!(
            "In Kafka's words: Transitioning from RECOVERY to RUNNING; [KafkaServer id={node_id}] started \
             (kafka.server.KafkaServer); [KafkaRaftServer nodeId={node_id}] Kafka Server started \
             (kafka.server.KafkaRaftServer)\n"
        ));
    }
    notify("READY=1");
}

/// The node begins to stop.
pub(crate) fn stopping() {
    notify("STOPPING=1");
}

/// Sends keep-alive messages to systemd's watchdog. The network threads drive the timer, so the messages stop if all of them hang.
pub(crate) async fn feed_watchdog(env: &OsEnv) -> Infallible {
    let Some(limit) = os::systemd_watchdog() else { std::future::pending::<!>().await };
    loop {
        env.sleep(limit / 3).await;
        notify("WATCHDOG=1");
    }
}

fn notify(state: &str) {
    if let Err(error) = os::notify_systemd(state) {
        tracing::warn!(%error, "cannot send {state} to systemd (NOTIFY_SOCKET)");
    }
}
