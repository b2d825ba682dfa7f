//! Checks the group of KIP-848 after the last fault: new members must get all partitions, each one once.

use ottla_env::MonoTime;
use ottla_env::sim::SimEnv;
use ottla_protocol::ErrorCode;

use super::SwarmRun;
use super::closing::CHECK_INTERVAL;
use super::work::consumer_member::{HeartbeatClient, HeartbeatOutcome};

/// Members that join at the end.
const LAST: [&str; 2] = ["last-0", "last-1"];

impl SwarmRun<'_> {
    /// Waits until two new members own all partitions. The former ones have left or died.
    pub(super) async fn until_owned(
        &mut self,
        env: &SimEnv,
        calm_since: MonoTime,
    ) -> Result<(), String> {
        if self.setup.choice.consumers == 0 {
            return Ok(());
        }
        let all: Vec<i32> = (0..self.setup.choice.partitions).collect();
        let random = &mut self.focused;
        let mut members = LAST.map(|id| HeartbeatClient::new(env, &self.setup, random, id, None));
        loop {
            let mut beats = Vec::new();
            for member in &mut members {
                let beat = member.beat().await;
                if let HeartbeatOutcome::Failed(
                    ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId,
                ) = beat
                {
                    member.start_over();
                }
                member.owned.clone_from(&member.target);
                beats.push(beat);
            }
            let mut owned: Vec<i32> =
                members.iter().flat_map(|member| &member.owned).copied().collect();
            owned.sort_unstable();
            if owned == all && members[0].epoch == members[1].epoch {
                break;
            }
            if self.left(calm_since).is_zero() {
                return Err(format!(
                    "liveness: the members of a consumer group own {owned:?} of {all:?}: {beats:?}"
                ));
            }
            self.sim.sleep(CHECK_INTERVAL).await;
        }
        for member in &mut members {
            member.leave(true).await;
        }
        Ok(())
    }
}
