//! What the clients of a load share: its topic, its common start and end, and the count of its work.

use std::cell::Cell;
use std::time::{Duration, Instant};

use ottla_protocol::Str;
use tokio::sync::Barrier;
use tokio::task::JoinSet;

use super::connection::{Endpoint, LoadConnection};
use super::encoded::{CheckedRequest, Encoded};
use super::load::Load;
use crate::batches::now_ms;
use crate::fault::{BenchError, BenchResult};
use crate::window::Counters;

pub(super) struct Stage {
    pub(super) load: Load,
    pub(super) topic: Str,
    pub(super) endpoint: Endpoint,
    pub(super) counters: Counters,
    /// The timestamp of the records.
    pub(super) created_ms: i64,
    /// The clients and the measurement meet here twice: when all clients are ready, and at the start.
    barrier: Barrier,
    end: Cell<Instant>,
}

impl Stage {
    pub(super) fn new(load: Load, topic: &str, endpoint: Endpoint) -> Stage {
        Stage {
            barrier: Barrier::new(load.connections as usize + 1),
            load,
            topic: Str::copy_from(topic),
            endpoint,
            counters: Counters::default(),
            created_ms: now_ms(),
            end: Cell::new(Instant::now()),
        }
    }

    /// Returns when each client has called [`Stage::wait_for_start`].
    pub(super) async fn wait_for_clients(&self) {
        self.barrier.wait().await;
    }

    pub(super) async fn start(&self, length: Duration) {
        self.end.set(Instant::now() + length);
        self.barrier.wait().await;
    }

    /// Each client calls this once, after its set-up.
    pub(super) async fn wait_for_start(&self) {
        self.barrier.wait().await;
        self.barrier.wait().await;
    }

    /// Counts finished work, and tells whether the client goes on. So every client works at least once.
    pub(super) fn count(&self, units: u64) -> bool {
        self.counters.count(1, units, 0);
        Instant::now() < self.end.get()
    }

    /// A name for the group, the transactional id or the further topics of a client, which no other run has.
    pub(super) fn name_for(&self, index: i32) -> Str {
        format!("{}-{}-{index}", self.topic, self.created_ms).into()
    }

    /// A client that sends one request again and again. Each response counts as `units`.
    pub(super) async fn repeat<R: CheckedRequest>(
        &self,
        connection: &mut LoadConnection,
        request: Encoded<R>,
        units: u64,
    ) -> BenchResult<()> {
        connection.call_with_retries(&request).await?;
        self.pipeline(connection, request, units, |_| {}).await
    }

    /// Waits for the start, and then keeps the load's number of requests in flight. `change` runs before each sending.
    pub(super) async fn pipeline<R: CheckedRequest>(
        &self,
        connection: &mut LoadConnection,
        mut request: Encoded<R>,
        units: u64,
        mut change: impl FnMut(&mut Encoded<R>),
    ) -> BenchResult<()> {
        self.wait_for_start().await;
        let mut in_flight = 0;
        let mut goes_on = true;
        while goes_on || in_flight > 0 {
            while goes_on && in_flight < self.load.in_flight {
                change(&mut request);
                connection.send(&request).await?;
                in_flight += 1;
            }
            connection.receive(&request).await?;
            in_flight -= 1;
            goes_on = self.count(units);
        }
        Ok(())
    }
}

/// Waits until all tasks have ended, or one has failed.
pub(super) async fn join_all(tasks: &mut JoinSet<BenchResult<()>>) -> BenchResult<()> {
    while let Some(ended) = tasks.join_next().await {
        ended.map_err(|_| BenchError::new("a client of the load panicked"))??;
    }
    Ok(())
}
