//! The operator reassigns one partition again and again, while brokers stop and start. He destroys nothing, so no record may be
//! lost, and the partition must end up on the brokers that he chose last.

use ottla_client::admin::Resource;

use super::super::SwarmRun;

const MIN_ISR: &str = "min.insync.replicas";

impl SwarmRun<'_> {
    pub(super) async fn shuffle(&mut self) -> Result<(), String> {
        let index = self.focused.below(self.setup.choice.partitions as u64) as i32;
        let first = self.replicas(index).await?;
        let mut wanted = None;
        for _ in 0..self.focused.between(5, 10) {
            match self.focused.below(10) {
                choice @ 0..4 => {
                    let target = if choice == 0 { first.clone() } else { self.some_brokers() };
                    if self.reassign(index, Some(target.clone())).await? {
                        wanted = Some(target);
                    }
                }
                4 | 5 => {
                    if self.reassign(index, None).await? {
                        wanted = None;
                    }
                }
                6 => {
                    let least = self.focused.between(1, 2).to_string();
                    self.set(Resource::Broker(None), MIN_ISR, Some(&least)).await?;
                }
                _ => self.stop_or_start_one().await?,
            }
            self.pause(0, 1_200).await;
        }
        self.set(Resource::Broker(None), MIN_ISR, Some("2")).await?;
        self.start_the_rest().await;
        self.until_healthy().await?;
        let found = self.replicas(index).await?;
        match wanted {
            Some(wanted) if wanted != found => {
                Err(format!("partition {index} was last sent to {wanted:?}, but is on {found:?}"))
            }
            _ => Ok(()),
        }
    }

    /// Ids of one to three brokers.
    fn some_brokers(&mut self) -> Vec<i32> {
        let count = self.focused.between(1, 3) as usize;
        let nodes = self.shuffled(0..self.setup.choice.nodes);
        nodes.into_iter().take(count).map(|node| node as i32 + 1).collect()
    }

    /// Stops or starts one node. A majority of the quorum stays up, and so does one broker for the operator's requests.
    async fn stop_or_start_one(&mut self) -> Result<(), String> {
        let brokers = self.setup.choice.nodes;
        let node = self.focused.index(brokers);
        if !self.cluster.is_up(node) {
            self.start(node);
            return self.until_serves(node).await;
        }
        let down = (0..brokers).filter(|other| !self.cluster.is_up(*other)).count();
        let is_voter = self.cluster.controllers().contains(&node);
        if down < if is_voter { (brokers - 1) / 2 } else { brokers - 1 } {
            let exit = self.any_exit();
            self.take_down(node, exit).await;
            self.until_seen_down(node).await?;
        }
        Ok(())
    }
}
