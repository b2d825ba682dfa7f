//! Checks that one dynamic setting that is invalid on a node does not keep the node from applying the others.

use ottla_client::admin::Resource;

use super::super::SwarmRun;

const RETENTION: &str = "log.retention.ms";
const LISTENERS: &str = "listeners";
const ADVERTISED: &str = "advertised.listeners";
const PROTOCOLS: &str = "listener.security.protocol.map";
/// The port of an extra listener, which is added to the node's configuration file but is missing from its dynamic `listeners`.
const EXTRA_PORT: u16 = 9094;

impl SwarmRun<'_> {
    /// Sets a dynamic retention that keeps records for ever, and a retention of one millisecond in the node's configuration file.
    /// The file also gets a listener that makes the node's dynamic `listeners` invalid. The node must still apply the dynamic
    /// retention.
    pub(super) async fn misconfigure(&mut self, node: usize) -> Result<(), String> {
        let own = Resource::Broker(Some(node as i32 + 1));
        let listeners = self.cluster.setting(node, LISTENERS);
        self.set(Resource::Broker(None), RETENTION, Some("-1")).await?;
        self.set(own.clone(), LISTENERS, Some(&listeners)).await?;
        let exit = self.any_exit();
        self.take_down(node, exit).await;
        let ip = self.cluster.addresses()[node].ip();
        let advertised = self.cluster.setting(node, ADVERTISED);
        let edits = [
            (RETENTION, "1".to_owned()),
            (LISTENERS, format!("{listeners},EXTRA://0.0.0.0:{EXTRA_PORT}")),
            (ADVERTISED, format!("{advertised},EXTRA://{ip}:{EXTRA_PORT}")),
            (PROTOCOLS, "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,EXTRA:PLAINTEXT".to_owned()),
        ];
        for (key, value) in &edits {
            self.cluster.edit(node, key, Some(value.clone()));
        }
        self.start(node);
        self.until_serves(node).await?;
        // Retention checks the logs every second.
        self.pause(2_500, 3_000).await;
        for (key, _) in edits {
            self.cluster.edit(node, key, None);
        }
        self.start(node);
        self.until_healthy().await?;
        self.set(own, LISTENERS, None).await
    }
}
