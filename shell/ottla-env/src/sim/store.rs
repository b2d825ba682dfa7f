//! A simulated object store. Its calls take time, fail, hang and lose their answers.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_trees::CollectTree;
use parking_lot::Mutex;

use super::env::SimEnv;
use super::random::Random;
use crate::Env;
use crate::store::{
    ObjectPart, Store, StoreCall, StoreError, StoreFault, StoreUpload, StoredObject,
};

/// A store on a machine of its own. Clones are the same store. A write that was sent goes on if its caller dies.
#[derive(Clone)]
pub struct SimStore {
    env: SimEnv,
    state: Arc<Mutex<SimBucket>>,
}

/// The percentages of calls that go wrong.
#[derive(Debug, Clone, Copy, Default)]
pub struct StoreTrouble {
    /// The call fails without an effect.
    pub fails: u64,
    /// The call has no effect, and never answers.
    pub hangs: u64,
    /// The call takes effect, but returns an error, as if its response was lost.
    pub loses_answer: u64,
}

struct SimBucket {
    objects: BTreeMap<String, (Bytes, i64)>,
    trouble: StoreTrouble,
    random: Random,
    calls: u64,
    capacity_bytes: Option<usize>,
}

impl SimStore {
    /// An empty store without faults. The machine of `env` must stay up.
    pub fn new(env: SimEnv) -> SimStore {
        let random = Random::new(env.random_u64());
        let (objects, trouble) = Default::default();
        let state = SimBucket { objects, trouble, random, calls: 0, capacity_bytes: None };
        SimStore { env, state: Arc::new(Mutex::new(state)) }
    }

    pub fn set_trouble(&self, trouble: StoreTrouble) {
        self.state.lock().trouble = trouble;
    }

    /// Refuses each write after which the objects would have more bytes than these.
    pub fn set_capacity(&self, bytes: usize) {
        self.state.lock().capacity_bytes = Some(bytes);
    }

    /// The number of calls so far.
    pub fn calls(&self) -> u64 {
        self.state.lock().calls
    }

    /// All objects. This does not count as a call, and cannot fail.
    pub fn objects(&self) -> BTreeMap<String, Bytes> {
        let state = self.state.lock();
        state.objects.iter().map(|(name, (bytes, _))| (name.clone(), bytes.clone())).collect_map()
    }

    fn call<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut SimBucket, i64) -> Result<T, StoreError> + Send + 'static,
    ) -> StoreCall<'static, T> {
        let store = self.clone();
        let (answer, answered) = tokio::sync::oneshot::channel();
        let (delay_ms, fails, hangs, loses_answer) = {
            let SimBucket { random, trouble, calls, .. } = &mut *self.state.lock();
            *calls += 1;
            let fails = random.chance(trouble.fails);
            let hangs = random.chance(trouble.hangs);
            (random.between(1, DELAY_MS_MAX), fails, hangs, random.chance(trouble.loses_answer))
        };
        if hangs {
            return Box::pin(std::future::pending());
        }
        drop(self.env.spawn("store", async move {
            store.env.sleep(Duration::from_millis(delay_ms)).await;
            let now_ms = store.env.wall_ms();
            let done = (!fails).then(|| work(&mut store.state.lock(), now_ms));
            if let Some(done) = done.filter(|_| !loses_answer) {
                let _caller_may_be_gone = answer.send(done);
            }
        }));
        Box::pin(async {
            let failed = |_| StoreError::new(StoreFault::Failed, "the simulated store has failed");
            answered.await.map_err(failed)?
        })
    }

    fn write(&self, name: &str, bytes: Bytes, replaces: bool) -> StoreCall<'static, ()> {
        let name = name.to_owned();
        self.call(move |state, now_ms| {
            if !replaces && state.objects.contains_key(&name) {
                return Err(StoreError::new(StoreFault::Exists, "the object exists"));
            }
            let used = || state.objects.values().map(|(bytes, _)| bytes.len()).sum::<usize>();
            if state.capacity_bytes.is_some_and(|capacity| used() + bytes.len() > capacity) {
                return Err(StoreError::new(StoreFault::Failed, "the store is full"));
            }
            state.objects.insert(name, (bytes, now_ms));
            Ok(())
        })
    }
}

impl Store for SimStore {
    fn url(&self) -> &str {
        "sim://store"
    }

    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> StoreCall<'a, ()> {
        self.write(name, bytes, true)
    }

    fn create<'a>(&'a self, name: &'a str, bytes: Bytes) -> StoreCall<'a, ()> {
        self.write(name, bytes, false)
    }

    fn get<'a>(&'a self, name: &'a str, part: ObjectPart) -> StoreCall<'a, Bytes> {
        let name = name.to_owned();
        self.call(move |state, _| {
            let missing = || StoreError::new(StoreFault::Missing, "there is no such object");
            let (bytes, _) = state.objects.get(&name).ok_or_else(missing)?;
            let range = part.within(bytes.len() as u64)?;
            Ok(bytes.slice(range.start as usize..range.end as usize))
        })
    }

    fn list<'a>(
        &'a self,
        folder: &'a str,
        after: Option<&'a str>,
        limit: usize,
    ) -> StoreCall<'a, Vec<StoredObject>> {
        let folder = format!("{folder}/");
        let after = after.unwrap_or_default().max(&folder).to_owned();
        self.call(move |state, _| {
            let later = state.objects.range((Bound::Excluded(after), Bound::Unbounded));
            let found = later.take_while(|(name, _)| name.starts_with(&folder)).take(limit);
            let entry = |(name, (bytes, modified_ms)): (&String, &(Bytes, i64))| StoredObject {
                name: name.clone(),
                bytes: bytes.len() as u64,
                modified_ms: *modified_ms,
            };
            Ok(found.map(entry).collect())
        })
    }

    fn delete<'a>(&'a self, names: &'a [String]) -> StoreCall<'a, ()> {
        let names = names.to_vec();
        self.call(move |state, _| {
            for name in &names {
                state.objects.remove(name);
            }
            Ok(())
        })
    }

    fn begin_upload<'a>(&'a self, name: &'a str) -> StoreCall<'a, Box<dyn StoreUpload>> {
        let upload = SimUpload { store: self.clone(), name: name.to_owned(), parts: Vec::new() };
        self.call(move |_, _| Ok(Box::new(upload) as Box<dyn StoreUpload>))
    }
}

struct SimUpload {
    store: SimStore,
    name: String,
    parts: Vec<Bytes>,
}

impl StoreUpload for SimUpload {
    fn put_part(&mut self, bytes: Bytes) -> StoreCall<'static, ()> {
        self.parts.push(bytes);
        self.store.call(|_, _| Ok(()))
    }

    fn complete(self: Box<Self>) -> StoreCall<'static, ()> {
        self.store.write(&self.name, self.parts.concat().into(), true)
    }

    fn abort(self: Box<Self>) -> StoreCall<'static, ()> {
        self.store.call(|_, _| Ok(()))
    }
}

const DELAY_MS_MAX: u64 = 40;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::Sim;
    use crate::store::list_page;

    /// A store that ignores the name after which a listing should start, as some gateways do.
    struct IgnoresStart(SimStore);

    impl Store for IgnoresStart {
        fn url(&self) -> &str {
            self.0.url()
        }
        fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> StoreCall<'a, ()> {
            self.0.put(name, bytes)
        }
        fn create<'a>(&'a self, name: &'a str, bytes: Bytes) -> StoreCall<'a, ()> {
            self.0.create(name, bytes)
        }
        fn get<'a>(&'a self, name: &'a str, part: ObjectPart) -> StoreCall<'a, Bytes> {
            self.0.get(name, part)
        }
        fn list<'a>(
            &'a self,
            folder: &'a str,
            _after: Option<&'a str>,
            limit: usize,
        ) -> StoreCall<'a, Vec<StoredObject>> {
            self.0.list(folder, None, limit)
        }
        fn delete<'a>(&'a self, names: &'a [String]) -> StoreCall<'a, ()> {
            self.0.delete(names)
        }
        fn begin_upload<'a>(&'a self, name: &'a str) -> StoreCall<'a, Box<dyn StoreUpload>> {
            self.0.begin_upload(name)
        }
    }

    #[test]
    fn a_page_that_repeats_names_is_an_error() {
        let sim = Sim::new(1);
        let store = IgnoresStart(SimStore::new(sim.node("n")));
        sim.block_on(async {
            store.put("f/a", Bytes::new()).await.unwrap();
            assert_eq!(list_page(&store, "f", None, 1).await.unwrap().len(), 1);
            let error = list_page(&store, "f", Some("f/a"), 1).await.unwrap_err();
            assert!(error.to_string().contains("lists f/a when it is asked"), "{error}");
        });
    }
}
