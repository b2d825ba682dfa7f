//! Finds brokers whose process has died, so that other brokers take over before the session timeout. The controller checks a broker
//! when its heartbeat connection ends, and all brokers when it becomes active. A broker counts as dead if its host refuses
//! connections on every listener. In all other cases the session timeout decides.

use std::sync::Arc;
use std::time::Duration;

use ottla_env::Env;
use ottla_env::probe::{ProbeResult, probe};
use ottla_metadata::controller::ControllerCommand;

use super::ControllerDriver;

/// Pauses before the checks, in milliseconds. A dying process closes its sockets one after the other: the connection of
/// its heartbeats may end while its listeners still accept.
const CHECK_PAUSES_MS: [u64; 5] = [0, 10, 40, 150, 500];

/// A broker is gone if every one of its listeners refuses connections.
fn is_gone(results: &[ProbeResult]) -> bool {
    !results.is_empty() && results.iter().all(|probe| *probe == ProbeResult::Refused)
}

impl<E: Env> ControllerDriver<E> {
    /// Notes that a heartbeat has arrived. As long as its connection is open, any other process that registers with this broker's
    /// directories must be running on a copy of them.
    pub(super) fn note_connected(&self, broker_id: i32, broker_epoch: i64) {
        let image = self.metadata.image();
        if image.brokers.get(broker_id).is_some_and(|broker| broker.epoch == broker_epoch) {
            self.connected.lock().insert(broker_id, broker_epoch);
        }
    }

    /// Checks a broker after the connection of its heartbeats ended.
    pub(crate) fn suspect(self: &Arc<Self>, broker_id: i32, broker_epoch: i64) {
        self.connected.lock().retain(|id, epoch| (*id, *epoch) != (broker_id, broker_epoch));
        if self.is_active() && broker_id != self.node.node_id {
            let driver = Arc::clone(self);
            drop(self.env.spawn("suspect", check_repeatedly(driver, broker_id, broker_epoch)));
        }
    }

    /// Checks every broker: a new active controller has received no heartbeats yet.
    pub(super) fn suspect_all(self: &Arc<Self>) {
        for broker in self.metadata.image().brokers.iter().filter(|broker| !broker.fenced) {
            self.suspect(broker.id, broker.epoch);
        }
    }
}

async fn check_repeatedly<E: Env>(
    driver: Arc<ControllerDriver<E>>,
    broker_id: i32,
    broker_epoch: i64,
) {
    for pause_ms in CHECK_PAUSES_MS {
        driver.env.sleep(Duration::from_millis(pause_ms)).await;
        check_once(&driver, broker_id, broker_epoch).await;
    }
}

async fn check_once<E: Env>(driver: &ControllerDriver<E>, broker_id: i32, broker_epoch: i64) {
    let image = driver.metadata.image();
    let known = image.brokers.get(broker_id);
    let Some(broker) = known.filter(|known| known.epoch == broker_epoch && !known.fenced) else {
        return;
    };
    let mut results = Vec::with_capacity(broker.endpoints.len());
    for endpoint in &broker.endpoints {
        results.push(probe(&driver.env, &endpoint.host, endpoint.port).await);
    }
    if is_gone(&results) {
        // An error means that this node lost the leadership. The next controller makes its own checks.
        let _decided =
            driver.submit(ControllerCommand::BrokerLost { broker_id, broker_epoch }, false).await;
    }
}

#[cfg(test)]
mod tests {
    use super::{ProbeResult, is_gone};

    #[test]
    fn a_broker_is_gone_only_if_all_its_listeners_refuse() {
        assert!(is_gone(&[ProbeResult::Refused]));
        assert!(is_gone(&[ProbeResult::Refused, ProbeResult::Refused]));
        assert!(!is_gone(&[ProbeResult::Refused, ProbeResult::Open]));
        assert!(
            !is_gone(&[ProbeResult::Refused, ProbeResult::Unknown]),
            "an unknown result does not prove that the broker is gone"
        );
        assert!(!is_gone(&[ProbeResult::Unknown]));
        assert!(!is_gone(&[]));
    }
}
