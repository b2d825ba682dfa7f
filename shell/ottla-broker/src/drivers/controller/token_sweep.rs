//! Removes expired delegation tokens from the metadata. Logins refuse them without waiting for this.

use std::sync::Arc;
use std::time::Duration;

use ottla_env::{Env, Task};
use ottla_metadata::controller::{ControllerCommand, ControllerReply};

use super::ControllerDriver;

/// The longest interval between two removals of expired tokens. A longer one could overflow the clock.
const INTERVAL_MAX: Duration = Duration::from_hours(365 * 24);

impl<E: Env> ControllerDriver<E> {
    /// Starts the task, if delegation tokens are on.
    pub(super) fn start_token_sweep(self: &Arc<Self>) -> Option<Task> {
        let driver = Arc::clone(self);
        let config = self.config.get();
        config.security.token_secret()?;
        let interval =
            Duration::from_millis(config.security.token_expiry_check_interval_ms.unsigned_abs());
        Some(self.env.spawn_lasting("tokens", async move {
            loop {
                driver.env.sleep(interval.min(INTERVAL_MAX)).await;
                // Only the active controller succeeds. The next sweep repeats one that has failed.
                let sweep = || ControllerCommand::SweepTokens { wall_ms: driver.env.wall_ms() };
                while let Ok(ControllerReply::Remaining(1..)) = driver.submit(sweep(), false).await
                {
                }
            }
        }))
    }
}
