//! The broker's entry points for the simulator, and the ways to run a node as a task of its machine.
//!
//! The simulator picks the next task by the seed, so each spawn and each wake-up is part of what a seed means. Changing the
//! tasks that these functions spawn, or what those tasks wait for, changes the run of every recorded seed.

use std::pin::Pin;
use std::sync::Arc;

use ottla_broker::{Broker, Claim, StartError};
use ottla_config::Layers;
use ottla_env::Env;
use ottla_env::sim::SimEnv;
use ottla_env::store::Store;
use tokio::sync::oneshot;

/// A node that is ready to start: its machine, which must be up, and its settings.
pub struct NodeLaunch {
    env: SimEnv,
    layers: Layers,
    task_name: &'static str,
}

/// Receives the result of a node's start. The channel closes without a result if the machine goes down first.
pub type StartResult = oneshot::Receiver<Result<(), String>>;

/// The channels of a node that runs as a task of its machine.
pub struct NodeProcess {
    /// Receives the result of the start.
    pub started: StartResult,
    /// Asks the node for a clean shutdown.
    pub stop: oneshot::Sender<()>,
    /// Receives a value when the requested shutdown has finished.
    pub stopped: oneshot::Receiver<()>,
}

impl NodeLaunch {
    /// Prepares the start of a node on the machine `env`, with the settings `layers`.
    pub fn new(env: SimEnv, layers: Layers) -> NodeLaunch {
        NodeLaunch { env, layers, task_name: "node" }
    }

    /// Names the task that the `spawn` methods create. The name shows in the simulator's reports. The default is `node`.
    pub fn task_name(self, task_name: &'static str) -> NodeLaunch {
        NodeLaunch { task_name, ..self }
    }

    /// Starts the node in the caller's task. The caller owns the broker.
    pub fn start(self) -> StartingSimNode {
        start(self.env, self.layers)
    }

    /// Starts the node in a task of its machine, and sends `wrap(broker)` to the caller, who then owns the broker.
    pub fn spawn_and_return<T: Send + 'static>(
        self,
        wrap: impl FnOnce(Broker<SimEnv>) -> T + Send + 'static,
    ) -> oneshot::Receiver<Result<T, StartError>> {
        let (sender, started) = oneshot::channel();
        self.spawn_task(move |_, result| async move { drop(sender.send(result.map(wrap))) });
        started
    }

    /// Runs the node until its machine goes down. The receiver gets a value when the node serves.
    ///
    /// A failed start panics, which ends the simulation.
    pub fn spawn(self) -> oneshot::Receiver<()> {
        let (sender, started) = oneshot::channel();
        self.spawn_task(move |_, result| async move {
            let _broker = result.unwrap_or_else(|error| panic!("{error}"));
            let _ = sender.send(());
            std::future::pending::<()>().await;
        });
        started
    }

    /// Runs the node until its machine goes down or a stop is requested. Dropping [`NodeProcess::stop`] leaves it running.
    pub fn spawn_stoppable(self) -> NodeProcess {
        let (report_start, started) = oneshot::channel();
        let (stop, stop_request) = oneshot::channel();
        let (report_stop, stopped) = oneshot::channel();
        self.spawn_task(move |_, result| async move {
            let broker = match result {
                Ok(broker) => broker,
                Err(error) => return drop(report_start.send(Err(error.to_string()))),
            };
            let _ = report_start.send(Ok(()));
            if stop_request.await.is_err() {
                std::future::pending::<()>().await;
            }
            shutdown(broker).await;
            let _ = report_stop.send(());
        });
        NodeProcess { started, stop, stopped }
    }

    /// Runs the node until it fails, and then marks its machine as failed. A failed start also marks the machine.
    pub fn spawn_until_failure(self) {
        self.spawn_task(move |env, result| async move {
            let reason = match result {
                Ok(broker) => broker.failed().await,
                Err(error) => error.to_string(),
            };
            env.fail_node(&reason);
        });
    }

    /// Runs the node as the `ottla` binary does, with `store` as its tiered storage.
    ///
    /// The node shuts down cleanly when it fails, when a stop is requested, and when [`NodeProcess::stop`] is dropped.
    pub fn spawn_like_binary(self, store: Option<Arc<dyn Store>>) -> NodeProcess {
        let (report_start, started) = oneshot::channel();
        let (stop, stop_request) = oneshot::channel();
        let (report_stop, stopped) = oneshot::channel();
        self.spawn_task(move |env, result| async move {
            let mut broker = match result {
                Ok(broker) => broker,
                Err(error) => return drop(report_start.send(Err(error.to_string()))),
            };
            if let Some(store) = store {
                attach_tier(&mut broker, store);
            }
            let _ = report_start.send(Ok(()));
            let was_requested = tokio::select! {
                biased;
                request = stop_request => request.is_ok(),
                reason = broker.failed() => {
                    env.fail_node(&reason);
                    false
                }
            };
            shutdown(broker).await;
            if was_requested {
                let _ = report_stop.send(());
            }
        });
        NodeProcess { started, stop, stopped }
    }

    /// Spawns one task that starts the node and then passes the result to `run`.
    fn spawn_task<F: Future<Output = ()> + Send + 'static>(
        self,
        run: impl FnOnce(SimEnv, Result<Broker<SimEnv>, StartError>) -> F + Send + 'static,
    ) {
        let NodeLaunch { env, layers, task_name } = self;
        env.clone().spawn(task_name, async move {
            let result = start(env.clone(), layers).await;
            run(env, result).await;
        });
    }
}

/// The future of a node's start.
pub type StartingSimNode = Pin<Box<dyn Future<Output = Result<Broker<SimEnv>, StartError>> + Send>>;

/// Starts a node: see [`Broker::start`].
pub fn start(env: SimEnv, layers: Layers) -> StartingSimNode {
    start_as(Claim::Own, env, layers)
}

/// Starts a node: see [`Broker::start_as`].
#[inline(never)]
pub fn start_as(claim: Claim, env: SimEnv, layers: Layers) -> StartingSimNode {
    Box::pin(Broker::start_as(claim, env, layers))
}

/// Gives a node the object store of its tiered storage: see [`Broker::attach_tier`].
#[inline(never)]
pub fn attach_tier(broker: &mut Broker<SimEnv>, store: Arc<dyn Store>) {
    broker.attach_tier(store);
}

/// Stops a node: see [`Broker::shutdown`].
#[inline(never)]
pub fn shutdown(broker: Broker<SimEnv>) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    Box::pin(broker.shutdown())
}

/// Stops a node in a task of its machine `env`, and waits for the end.
///
/// # Panics
/// If the machine goes down first.
pub async fn shutdown_on(env: &SimEnv, broker: Broker<SimEnv>) {
    let (sender, stopped) = oneshot::channel();
    env.spawn("stop", async move {
        shutdown(broker).await;
        let _ = sender.send(());
    });
    stopped.await.expect("the machine stays up during the shutdown");
}
