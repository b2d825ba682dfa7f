//! A simulated object store that records each request, and lets a test decide its outcome.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_env::Env;
use ottla_env::sim::{Sim, SimEnv, SimStore};
use ottla_env::store::{
    ObjectPart, Store, StoreCall, StoreError, StoreFault, StoreUpload, StoredObject,
};
use parking_lot::Mutex;

/// An object store with a rule that decides the outcome of each call. Clones share the same store.
#[derive(Clone)]
pub(super) struct RuledStore {
    /// The underlying store. Direct calls to it bypass the rule.
    pub(super) bucket: SimStore,
    env: SimEnv,
    requests: Arc<Mutex<Vec<StoreRequest>>>,
    rule: Arc<Mutex<StoreRule>>,
}

type StoreRule = Box<dyn FnMut(&StoreVerb) -> CallOutcome + Send>;
pub(super) type StoreRequest = (StoreVerb, String);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum StoreVerb {
    Put,
    Get(ObjectPart),
    List,
    Delete,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum CallOutcome {
    Works,
    Slow(Duration),
    Fails,
    Denied,
    /// The call has no effect, and never answers.
    Hangs,
    /// The call has its effect, and then fails.
    LosesAnswer,
    /// The call has its effect, and never answers.
    Unanswered,
}

pub(super) const DENIAL: &str = "the store does not know the access key";

impl RuledStore {
    pub(super) fn new(sim: &Sim, machine: &str) -> RuledStore {
        let env = sim.node(machine);
        let rule: StoreRule = Box::new(|_| CallOutcome::Works);
        let bucket = SimStore::new(env.clone());
        let rule = Arc::new(Mutex::new(rule));
        RuledStore { bucket, env, requests: Arc::default(), rule }
    }

    pub(super) fn set_rule(&self, rule: impl FnMut(&StoreVerb) -> CallOutcome + Send + 'static) {
        *self.rule.lock() = Box::new(rule);
    }

    /// Gives all further calls this outcome.
    pub(super) fn set(&self, outcome: CallOutcome) {
        self.set_rule(move |_| outcome);
    }

    /// Gives the calls with this verb an outcome. All other calls succeed.
    pub(super) fn set_for(&self, verb: StoreVerb, outcome: CallOutcome) {
        self.set_rule(move |other| if *other == verb { outcome } else { CallOutcome::Works });
    }

    /// The requests since the last call of this function.
    pub(super) fn take_requests(&self) -> Vec<StoreRequest> {
        std::mem::take(&mut self.requests.lock())
    }

    fn ruled<'a, T: Send + 'a>(
        &'a self,
        verb: StoreVerb,
        name: &str,
        call: impl FnOnce() -> StoreCall<'a, T> + Send + 'a,
    ) -> StoreCall<'a, T> {
        let outcome = self.rule.lock()(&verb);
        self.requests.lock().push((verb, name.to_owned()));
        let failed = || StoreError::new(StoreFault::Failed, "the store is down");
        Box::pin(async move {
            match outcome {
                CallOutcome::Works => call().await,
                CallOutcome::Slow(delay) => {
                    self.env.sleep(delay).await;
                    call().await
                }
                CallOutcome::Fails => Err(failed()),
                CallOutcome::Denied => Err(StoreError::new(StoreFault::Denied, DENIAL)),
                CallOutcome::Hangs => std::future::pending().await,
                CallOutcome::LosesAnswer => call().await.and(Err(failed())),
                CallOutcome::Unanswered => {
                    drop(call().await);
                    std::future::pending().await
                }
            }
        })
    }
}

impl Store for RuledStore {
    fn url(&self) -> &str {
        self.bucket.url()
    }

    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> StoreCall<'a, ()> {
        self.ruled(StoreVerb::Put, name, move || self.bucket.put(name, bytes))
    }

    fn create<'a>(&'a self, name: &'a str, bytes: Bytes) -> StoreCall<'a, ()> {
        self.ruled(StoreVerb::Put, name, move || self.bucket.create(name, bytes))
    }

    fn get<'a>(&'a self, name: &'a str, part: ObjectPart) -> StoreCall<'a, Bytes> {
        self.ruled(StoreVerb::Get(part.clone()), name, move || self.bucket.get(name, part))
    }

    fn list<'a>(
        &'a self,
        folder: &'a str,
        after: Option<&'a str>,
        limit: usize,
    ) -> StoreCall<'a, Vec<StoredObject>> {
        self.ruled(StoreVerb::List, folder, move || self.bucket.list(folder, after, limit))
    }

    fn delete<'a>(&'a self, names: &'a [String]) -> StoreCall<'a, ()> {
        self.ruled(StoreVerb::Delete, &names.join(" "), move || self.bucket.delete(names))
    }

    fn begin_upload<'a>(&'a self, name: &'a str) -> StoreCall<'a, Box<dyn StoreUpload>> {
        self.ruled(StoreVerb::Put, name, move || self.bucket.begin_upload(name))
    }
}
