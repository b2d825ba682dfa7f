//! Stops this node if another process has registered with its id. The controller accepts such a process only while this node is
//! unreachable. If this node then registered again, the two would fence each other forever.

use ottla_env::Env;
use ottla_metadata::image::BrokerRegistration;

use super::LifecycleDriver;

impl<E: Env> LifecycleDriver<E> {
    /// Waits for such a process, and then fails the node.
    pub(super) async fn yield_to_successor(&self) {
        let node_id = self.node.node_id;
        // Ignore a fenced registration, because it may be the delayed request of a process that is gone.
        let succeeds = |broker: &&BrokerRegistration| {
            broker.incarnation_id != self.node.incarnation_id
                && broker.epoch > self.broker_epoch()
                && !broker.fenced
        };
        let mut images = self.metadata.watch_image();
        let address = loop {
            let found = images.borrow_and_update().brokers.get(node_id).filter(succeeds).cloned();
            if let Some(successor) = found {
                break successor.endpoints.first().map(|at| format!(" at {}:{}", at.host, at.port));
            }
            if images.changed().await.is_err() {
                return std::future::pending().await;
            }
        };
        self.env.fail_node(&format!(
            "another process{} has registered with node.id {node_id} while this one was out of reach, and \
             serves in its place. Only one of the two may run: stop that one before you start this one again",
            address.unwrap_or_default()
        ));
    }
}
