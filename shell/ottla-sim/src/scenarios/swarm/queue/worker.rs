//! A worker that accepts, releases, rejects and renews. Now and then it stalls, dies, hangs for ever, or leaves.

use std::sync::Arc;

use ottla_client::ShareAck;
use ottla_env::Env;
use ottla_env::sim::Random;
use ottla_protocol::messages::ShareFetchRequest;

use super::super::work::{SwarmSetup, pause};
use super::options::QueueWork;
use super::session::{JobAcks, QueueMember, WorkerSession};

/// Maximum number of fetches of one session.
const ROUNDS_MAX: u64 = 40;
/// Attempts to renew a lock that has just expired, while another worker may hold the record.
const LATE_RENEWALS: u64 = 12;

pub(super) async fn run<E: Env>(env: E, setup: Arc<SwarmSetup>, queue: QueueWork, random: Random) {
    let mut worker = FailingWorker { env, setup, queue, random };
    while !worker.setup.is_stopping() {
        worker.live().await;
    }
}

struct FailingWorker<E: Env> {
    env: E,
    setup: Arc<SwarmSetup>,
    queue: QueueWork,
    random: Random,
}

impl<E: Env> FailingWorker<E> {
    /// Runs one member of the share group, from joining until it leaves or dies.
    async fn live(&mut self) {
        let mut member = QueueMember::new(&self.env, &self.setup, &mut self.random);
        while !self.setup.is_stopping() && !self.random.chance(10) {
            member.beat().await;
            let partition =
                member.assigned.get(self.random.index(member.assigned.len().max(1))).copied();
            if let Some(partition) = partition
                && let Some(mut session) = member.connect(partition).await
                && self.work(&mut member, &mut session).await.is_some()
            {
                match self.random.below(10) {
                    // The worker hangs with its connection open, so only the timeout releases its locks.
                    0 => {
                        return drop(self.env.spawn("hung worker", async move {
                            std::future::pending::<()>().await;
                            drop(session);
                        }));
                    }
                    1..=3 => return,
                    _ => {
                        let acks = self.decide(&session, false);
                        session.acknowledge(&acks, true).await;
                    }
                }
            }
            member.caller.pause().await;
        }
        member.leave().await;
    }

    /// Processes records. The worker still holds some when this returns, unless the session has failed.
    async fn work(
        &mut self,
        member: &mut QueueMember<E>,
        session: &mut WorkerSession<E>,
    ) -> Option<()> {
        let shape = self.shape();
        session.fetch(shape, &JobAcks::new()).await?;
        for _ in 0..self.random.below(ROUNDS_MAX) {
            if self.setup.is_stopping() {
                break;
            }
            member.beat().await;
            self.take_time(session).await?;
            let mut acks = self.decide(session, true);
            if !acks.is_empty() && self.random.chance(50) {
                session.acknowledge(&std::mem::take(&mut acks), false).await?;
            }
            let shape = self.shape();
            session.fetch(shape, &acks).await?;
        }
        Some(())
    }

    /// Works for a moment, or for longer than a lock lasts, with or without renewals.
    async fn take_time(&mut self, session: &mut WorkerSession<E>) -> Option<()> {
        match self.random.below(30) {
            0 if !session.held.is_empty() => {
                pause(&self.env, &mut self.random, 2 * self.queue.lock_ms).await
            }
            1 if !session.held.is_empty() => {
                for _ in 0..3 {
                    self.env.sleep(self.queue.lock() * 3 / 5).await;
                    let renewals =
                        session.held.keys().map(|place| (*place, ShareAck::Renew)).collect();
                    session.acknowledge(&renewals, false).await?;
                }
            }
            2 if !session.held.is_empty() => {
                // Renew only one record, because the response has one error code per partition, which would hide the results of
                // the others.
                let late =
                    session.held.keys().take(1).map(|place| (*place, ShareAck::Renew)).collect();
                self.env.sleep(self.queue.lock()).await;
                for _ in 0..LATE_RENEWALS {
                    pause(&self.env, &mut self.random, 30).await;
                    session.acknowledge(&late, false).await?;
                }
            }
            _ => pause(&self.env, &mut self.random, 40).await,
        }
        Some(())
    }

    fn decide(&mut self, session: &WorkerSession<E>, keeps_some: bool) -> JobAcks {
        let acks = session.held.keys().filter_map(|place| {
            let ack = match self.random.chance(self.queue.failing_percent) {
                false => ShareAck::Accept,
                true if keeps_some && self.random.chance(30) => return None,
                true if self.random.chance(20) => ShareAck::Reject,
                true => ShareAck::Release,
            };
            Some((*place, ack))
        });
        acks.collect()
    }

    fn shape(&mut self) -> ShareFetchRequest {
        let random = &mut self.random;
        ShareFetchRequest {
            max_wait_ms: [0, 100, 400][random.index(3)],
            min_bytes: 1,
            max_bytes: [1, 600, 1 << 20][random.index(3)],
            max_records: [1, 3, 50][random.index(3)],
            batch_size: [2, 500][random.index(2)],
            share_acquire_mode: random.chance(50).into(),
            ..Default::default()
        }
    }
}
