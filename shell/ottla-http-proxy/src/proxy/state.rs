//! The REST proxy's state: the producers and consumer instances of all callers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::{Env, MonoTime};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use parking_lot::Mutex;

use super::instance::{self, ConsumerInstance, RecordSource};
use super::producers::CallerProducers;

/// The maximum number of consumer instances on a node. Together they also get no more than half of the memory for HTTP.
const INSTANCES_MAX: usize = 1000;
/// An instance without a request for this time leaves its group and ends.
const INSTANCE_IDLE_MAX: Duration = Duration::from_secs(300);
/// An instance without a request for this time frees its unpacked batches.
const BATCHES_IDLE_MAX: Duration = Duration::from_secs(10);
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_millis(500);

/// User, group and instance name. The user is part of the key, because an instance has its creator's permissions and nobody else
/// may use it.
type InstanceKey = [String; 3];

pub(crate) struct ProxyState {
    pub(crate) producers: CallerProducers,
    instances: Mutex<BTreeMap<InstanceKey, Arc<ConsumerInstance>>>,
}

impl ProxyState {
    pub(crate) fn new() -> Arc<ProxyState> {
        Arc::new(ProxyState { producers: CallerProducers::new(), instances: Mutex::default() })
    }

    pub(crate) fn sweep(&self, now: MonoTime) {
        self.producers.sweep(now);
    }

    pub(super) fn add(
        self: &Arc<Self>,
        call: &HttpCall,
        name: &str,
        instance: ConsumerInstance,
    ) -> HttpResult<()> {
        let key = key(call, name);
        let instance = Arc::new(instance);
        let most =
            INSTANCES_MAX.min(call.node()?.memory.limit_bytes / 2 / instance::FETCH_BYTES as usize);
        let mut instances = self.instances.lock();
        if instances.contains_key(&key) {
            return Err(HttpError::new(
                40902,
                format!("the group has an instance {name:?} already; choose another name"),
            ));
        }
        if instances.len() >= most {
            let text = format!(
                "this node has its limit of {most} consumer instances; delete one, or ask another node"
            );
            return Err(HttpError::new(429, text));
        }
        instances.insert(key.clone(), Arc::clone(&instance));
        let state = Arc::clone(self);
        let env = call.env.clone();
        drop(call.env.spawn_for_client("http consumer", async move {
            loop {
                env.sleep(KEEP_ALIVE_INTERVAL).await;
                let Ok(mut turn) = instance.turn().await else { return };
                if env.now() >= *instance.used_at.lock() + INSTANCE_IDLE_MAX {
                    state.instances.lock().remove(&key);
                    let _read_again = turn.leave(RecordSource::Closed).await;
                    return;
                }
                if env.now() >= *instance.used_at.lock() + BATCHES_IDLE_MAX {
                    turn.drop_fetched();
                }
                let _the_next_request_gets_it = turn.keep_alive().await;
            }
        }));
        Ok(())
    }

    /// The consumer instance named in the URL.
    pub(super) fn instance(&self, call: &HttpCall) -> HttpResult<Arc<ConsumerInstance>> {
        let found = self.instances.lock().get(&key(call, call.parameter("instance"))).cloned();
        found
            .inspect(|instance| *instance.used_at.lock() = call.env.now())
            .ok_or_else(instance::not_found)
    }

    pub(super) async fn delete(&self, call: &HttpCall) -> HttpResult<()> {
        let instance = self.instance(call)?;
        let mut turn = instance.turn().await?;
        self.instances.lock().remove(&key(call, call.parameter("instance")));
        let _read_again = turn.leave(RecordSource::Closed).await;
        Ok(())
    }
}

fn key(call: &HttpCall, name: &str) -> InstanceKey {
    [call.caller.name(), call.parameter("group"), name].map(str::to_owned)
}
