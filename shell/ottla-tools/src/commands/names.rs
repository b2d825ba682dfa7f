//! The names of a cluster's topics and groups, for shell completion.

use std::time::Duration;

use ottla_client::Admin;
use ottla_env::{Env, os};

use super::ClusterFlags;

/// The time limit for the cluster's response. It is short because the user is waiting for the shell's completion.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// The kind of name that an argument takes.
#[derive(Clone, Copy)]
pub enum LiveNames {
    Topics,
    Groups,
}

impl LiveNames {
    /// Asks the cluster. Any failure gives no names, because a message would land in the line being typed.
    pub fn ask(self, cluster: &ClusterFlags) -> Vec<String> {
        let found = os::run(Some(1), |env| async move {
            let asking = async {
                let cluster = ClusterFlags { timeout: ANSWER_MAX, ..cluster.clone() };
                let admin = Admin::new(cluster.connect(env.clone()).await.ok()?);
                Some(match self {
                    Self::Topics => admin
                        .list_topics()
                        .await
                        .ok()?
                        .topics
                        .keys()
                        .map(ToString::to_string)
                        .collect(),
                    Self::Groups => admin
                        .list_groups()
                        .await
                        .ok()?
                        .iter()
                        .map(|group| group.group.to_string())
                        .collect(),
                })
            };
            env.timeout(ANSWER_MAX, asking).await.ok()?
        });
        found.ok().flatten().unwrap_or_default()
    }
}
