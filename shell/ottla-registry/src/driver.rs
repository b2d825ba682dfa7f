//! The schema registry of a process. It serves requests from memory, after reading the topic `_schemas` as far as each request
//! requires.
//!
//! The state is built by replaying the topic's records. Slow work, such as parsing schemas, runs in a limited number of worker
//! slots.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use ottla_client::{Client, Error};
use ottla_env::{Env, MonoTime};
use ottla_protocol::{Str, Uuid};
use ottla_schema::registry::{Registry, RegistryCode, RegistryError};
use parking_lot::{Mutex, RwLock};
use tokio::sync::OwnedSemaphorePermit;

use crate::aside::{CallerPlaces, WorkTurns, aside};
use crate::budget::ParseBudget;
use crate::options::RegistryOptions;
use crate::topic::{SchemaTopic, TopicByClient};

mod read;

mod write;

mod parsed;

pub use parsed::ParsedVersion;

/// A schema registry. It sends no request and holds no schema before its first use.
///
/// Every call may be cancelled at any point.
pub struct SchemaRegistry {
    topic: Box<dyn SchemaTopic>,
    options: RegistryOptions,
    /// The state, or `None` before the topic was first read to its end. Readers take a snapshot, so none holds the lock for long.
    replayed: RwLock<Option<Replayed>>,
    reader: tokio::sync::Mutex<read::SchemaReader>,
    /// The number of rounds that have begun. A round reads the topic up to its end.
    rounds: AtomicU64,
    /// Until this time, known schemas are served without checking the topic for changes.
    trusted_until: Mutex<MonoTime>,
    /// The writers of this process take turns, so that they do not fence each other.
    writer: tokio::sync::Mutex<()>,
    /// Whether the last check found another vendor's registry using the topic.
    has_seen_others: AtomicBool,
    /// Worker slots for queries and changes, which may parse and compare schemas.
    questions: WorkTurns,
    callers: CallerPlaces,
    budget: Arc<ParseBudget>,
    /// Worker slots for validating record payloads.
    pub(crate) checks: WorkTurns,
}

/// The registry's state machine, and how far it has replayed the topic.
#[derive(Clone)]
struct Replayed {
    registry: Registry,
    /// `None` if the topic does not exist.
    topic_id: Option<Uuid>,
    next_offset: i64,
}

/// The time limit for a request that waits for its caller's other requests. It is below the 30 s or more that clients of the
/// registry wait.
const SLOT_TIME_LIMIT: Duration = Duration::from_secs(25);
/// Pause before a failed request is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

impl SchemaRegistry {
    /// A registry on the cluster of `client`.
    pub fn new<E: Env>(client: Client<E>, options: RegistryOptions) -> SchemaRegistry {
        SchemaRegistry {
            trusted_until: Mutex::new(client.env().now()),
            topic: Box::new(TopicByClient { client, options: options.clone() }),
            budget: ParseBudget::new(options.memory_bytes),
            options,
            replayed: RwLock::new(None),
            reader: tokio::sync::Mutex::default(),
            rounds: AtomicU64::new(0),
            writer: tokio::sync::Mutex::new(()),
            has_seen_others: AtomicBool::new(false),
            questions: WorkTurns::wide(),
            callers: CallerPlaces::default(),
            checks: WorkTurns::default(),
        }
    }

    /// The registry inside a node. `client` acts as the node, and `memory_bytes` is the registry's part of its budget.
    pub fn of_node<E: Env>(client: Client<E>, memory_bytes: usize) -> Arc<SchemaRegistry> {
        let options = RegistryOptions { memory_bytes, ..RegistryOptions::default() };
        Arc::new(SchemaRegistry::new(client, options))
    }

    pub fn options(&self) -> &RegistryOptions {
        &self.options
    }

    /// The cluster id. `None` until the registry has sent its first request to the cluster.
    pub fn cluster_id(&self) -> Option<Str> {
        self.topic.cluster_id()
    }

    /// Runs a query (`read_fn`) on a state that includes every change that any node has acknowledged before the call. While the
    /// topic cannot be read, the query runs on the known state, but "not found" is never returned.
    ///
    /// # Errors
    /// The query's own error, or the reason why the topic cannot be read.
    pub async fn read<T>(
        &self,
        read_fn: impl Fn(&Registry) -> Result<T, RegistryError>,
    ) -> Result<T, RegistryError> {
        let caught_up = self.catch_up().await;
        match self.questions.run(|| self.parsing(read_fn)).flatten().ok_or_else(busy)? {
            Some(Ok(answer)) => Ok(answer),
            Some(Err(error)) => Err(caught_up.err().unwrap_or(error)),
            None => Err(caught_up.err().unwrap_or_else(|| unavailable(&Error::Closed))),
        }
    }

    /// # Errors
    /// The reason why the topic cannot be read.
    pub async fn check_available(&self) -> Result<(), RegistryError> {
        self.catch_up().await
    }

    /// Like [`Self::read`], for results that only a delete can change. They may be up to a second old, and then need no request to
    /// the cluster. The query runs on the caller's thread, so it must not parse a schema.
    ///
    /// # Errors
    /// See [`Self::read`].
    pub async fn read_known<T>(
        &self,
        read_fn: impl Fn(&Registry) -> Result<T, RegistryError>,
    ) -> Result<T, RegistryError> {
        if self.is_due() {
            Box::pin(self.refresh()).await;
        }
        if let Ok(Some(Ok(answer))) = ottla_env::contained(|| self.peek(&read_fn)) {
            return Ok(answer);
        }
        Box::pin(self.read(read_fn)).await
    }

    /// Runs a possibly slow query on the current state, without reading the topic. Call it after a read.
    ///
    /// # Errors
    /// The query's own error, or if no worker slot becomes free in time.
    pub fn work<T>(
        &self,
        read_fn: impl FnOnce(&Registry) -> Result<T, RegistryError>,
    ) -> Result<T, RegistryError> {
        let answer = self.questions.run(|| self.parsing(read_fn)).flatten().ok_or_else(busy)?;
        answer.unwrap_or_else(|| Err(unavailable(&Error::Closed)))
    }

    /// Limits how many requests of `caller` parse or compare schemas at once. Further requests wait here without a thread or a
    /// worker slot, so they delay nobody else.
    ///
    /// # Errors
    /// If the caller's other requests take too long.
    pub async fn place_of(&self, caller: String) -> Result<OwnedSemaphorePermit, RegistryError> {
        let places = self.callers.of(caller);
        tokio::select! {
            biased;
            place = places.acquire_owned() => place.map_err(|_| busy()),
            () = self.topic.sleep(SLOT_TIME_LIMIT) => Err(busy()),
        }
    }

    /// Runs a query on the current state, without reading the topic. `None` before the state is loaded.
    pub(crate) fn peek<T>(&self, read_fn: impl FnOnce(&Registry) -> T) -> Option<T> {
        self.state().as_ref().map(|replayed| read_fn(&replayed.registry))
    }

    /// Like [`Self::peek`], for a query that may parse schemas. Call it in a worker slot. The outer `None` means that the memory
    /// for parsing did not become available in time.
    pub(crate) fn parsing<T>(&self, read_fn: impl FnOnce(&Registry) -> T) -> Option<Option<T>> {
        match self.state() {
            Some(replayed) => self.budget.run(replayed.registry, read_fn).map(Some),
            None => Some(None),
        }
    }

    /// Returns a snapshot of the state. It may have to wait while new records are being applied.
    fn state(&self) -> Option<Replayed> {
        self.replayed.try_read().unwrap_or_else(|| aside(|| self.replayed.read())).clone()
    }

    /// Whether the state is too old to be used without [`Self::refresh`].
    pub fn is_due(&self) -> bool {
        self.topic.now() >= *self.trusted_until.lock()
    }

    /// Waits before the next attempt.
    ///
    /// # Errors
    /// If another attempt cannot help, or would come after the deadline.
    async fn pause_after(&self, error: &Error, deadline: MonoTime) -> Result<(), RegistryError> {
        // A cluster that is starting may have too few brokers for the topic.
        let passes = error.is_retriable()
            || error.code() == Some(ottla_protocol::ErrorCode::InvalidReplicationFactor);
        if !passes || self.topic.now() >= deadline {
            return Err(unavailable(error));
        }
        self.topic.sleep(RETRY_PAUSE).await;
        Ok(())
    }
}

fn busy() -> RegistryError {
    RegistryCode::Store.because("The schema registry is too busy with other requests. Try again.")
}

fn unavailable(error: &Error) -> RegistryError {
    RegistryCode::Store.because(format!("The schema registry is not available: {error}"))
}
