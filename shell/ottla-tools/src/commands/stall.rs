//! Ends a consumer that makes no progress for the command's `--timeout`. The consumer itself would retry for ever.

use std::time::Duration;

use ottla_client::{Client, Consumer, CoordinatorKind};
use ottla_env::os::OsEnv;
use ottla_env::{Env, MonoTime};
use ottla_protocol::{ErrorCode, Str};
use tokio::sync::oneshot;

use super::{CommandResult, Failure};
use crate::output;

/// The maximum number of partitions that a message lists.
const NAMED_MAX: usize = 5;
const PAUSE: Duration = Duration::from_millis(500);
const COORDINATOR_PAUSE: Duration = Duration::from_secs(2);

pub(super) struct StallWatch {
    client: Client<OsEnv>,
    limit: Duration,
    next_check: MonoTime,
    /// The sum of the consumer's positions, and the last time at which that sum changed or the consumer was not stalled.
    progress: (i128, MonoTime),
    /// The last time at which all partitions had a leader that could read them. `None` once the user has been warned about such a
    /// partition.
    all_led_at: Option<MonoTime>,
}

impl StallWatch {
    pub(super) fn new(client: Client<OsEnv>, limit: Duration) -> StallWatch {
        let now = client.env().now();
        StallWatch { client, limit, next_check: now, progress: (0, now), all_led_at: Some(now) }
    }

    /// Call it after each poll. `expects_records` says that the partitions are known to have more.
    ///
    /// # Errors
    /// If the reader has stood still for the time limit, although it expects records or a partition has no leader that can read it.
    /// Also if it has lost its right to a topic.
    pub(super) fn check(
        &mut self,
        consumer: &Consumer<OsEnv>,
        expects_records: bool,
    ) -> CommandResult<()> {
        let now = self.client.env().now();
        let cluster = self.client.cluster();
        if now < self.next_check {
            return Ok(());
        }
        self.next_check = now + PAUSE;
        let is_denied = |topic: &Str| {
            let code = cluster.topics.get(topic).map(|topic| topic.error_code);
            code == Some(ErrorCode::TopicAuthorizationFailed.code())
        };
        if let Some(at) = consumer.assignment().find(|at| is_denied(&at.topic)) {
            return Err(Failure::Denied(format!(
                "you may no longer read the topic {}; check the ACLs of your user and its groups",
                at.topic
            )));
        }
        let leaderless =
            consumer.assignment().filter(|at| cluster.leader(&at.topic, at.partition).is_none());
        let leaderless: Vec<String> = leaderless.take(NAMED_MAX).map(ToString::to_string).collect();
        let unreadable =
            Vec::from_iter(consumer.unreadable().take(NAMED_MAX).map(ToString::to_string));
        let is_served = leaderless.is_empty() && unreadable.is_empty();
        let positions = consumer.assignment().filter_map(|at| consumer.position(at));
        let sum: i128 = positions.map(i128::from).sum();
        let is_owed = !is_served || expects_records && consumer.assignment().next().is_some();
        if sum != self.progress.0 || !is_owed {
            self.progress = (sum, now);
        }
        let cause = || {
            match leaderless.is_empty() {
            true if !is_served => format!("the leader cannot read {}", unreadable.join(", ")),
            true => "an open transaction holds back the remaining records (see `ottla txn list`), or the leaders do not send them".to_owned(),
            false => format!("there is no leader for {}", leaderless.join(", ")),
        }
        };
        let advice = "`ottla cluster health` says why";
        if now - self.progress.1 >= self.limit {
            let seconds = self.limit.as_secs_f64();
            return Err(Failure::TimedOut(format!(
                "no record for {seconds} s: {}; {advice}",
                cause()
            )));
        }
        if is_served {
            self.all_led_at = Some(now);
        } else if self.all_led_at.take_if(|at| now - *at >= self.limit + PAUSE * 2).is_some() {
            output::eprint_line(&format!("warning: {}; {advice}", cause()));
        }
        Ok(())
    }
}

/// Completes if the group has had no coordinator for the client's time limit. A member would otherwise wait forever.
pub(super) fn without_coordinator(
    client: &Client<OsEnv>,
    group: Option<&str>,
) -> impl Future<Output = Failure> + use<> {
    let (sender, receiver) = oneshot::channel();
    if let Some(group) = group.map(Str::copy_from) {
        let client = client.clone();
        // The check runs in its own task, because the consumer's loop may be blocked for a long time on writing its output.
        drop(client.env().clone().spawn("coordinator watch", async move {
            while !sender.is_closed() {
                client.env().sleep(COORDINATOR_PAUSE).await;
                if let Err(error) = client.coordinator(CoordinatorKind::Group, &group).await {
                    return drop(sender.send(error));
                }
            }
        }));
    }
    async move {
        match receiver.await {
            Ok(error) => Failure::Client(error),
            Err(_no_group) => std::future::pending().await,
        }
    }
}
