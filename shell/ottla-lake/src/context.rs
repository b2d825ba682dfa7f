//! The settings and resources that all tables of one command share.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::Client;
use ottla_env::Env;
use ottla_env::store::Store;
use ottla_iceberg::properties::SettingChanges;
use ottla_pattern::NameChoice;
use ottla_protocol::Str;
use ottla_schema::ParsedSchema;
use ottla_schema::framing::{RecordPart, SchemaIdentifier};
use tokio::sync::{Semaphore, watch};

use crate::error::LakeError;
use crate::memory::MemoryBudget;
use crate::progress::{IS_SLOW, LakeProgress};

/// The tables below one URL. Each has the name of its topic.
pub struct Lake<E: Env> {
    pub progress: LakeProgress,
    pub(crate) env: E,
    pub(crate) client: Client<E>,
    pub(crate) store: Arc<dyn Store>,
    pub(crate) options: LakeOptions,
    pub(crate) memory: MemoryBudget,
    /// These limit the tables that fetch, the megabytes that are merged, and the calls to the store at one time.
    pub(crate) reading: Semaphore,
    pub(crate) merging: Semaphore,
    pub(crate) store_calls: Semaphore,
    /// The uploads of each table that no version can name yet. A run that gives up deletes them, so that failed runs do not fill the store.
    pub(crate) uncommitted: RefCell<BTreeMap<Str, Vec<String>>>,
    pub(crate) stopping: watch::Sender<bool>,
}

pub struct LakeOptions {
    pub topics: NameChoice,
    /// Without it, nothing is decoded.
    pub schemas: Option<Box<dyn SchemaSource>>,
    pub settings: SettingChanges,
    pub commit_interval: Duration,
    /// Ends the run once the tables have all records that the topics had at its start.
    pub until_caught_up: bool,
    /// Such a run gives up after this time without progress.
    pub stall_max: Duration,
    /// Goes on when all tables have stopped, and waits for new topics.
    pub outlasts_tables: bool,
}

/// A schema registry.
pub trait SchemaSource {
    fn find<'a>(
        &'a self,
        topic: &'a str,
        part: RecordPart,
        identifier: SchemaIdentifier,
    ) -> SchemaAnswer<'a>;
}

/// The inner error is the registry's own answer that it has no usable schema. It stays in the row for ever.
pub type SchemaAnswer<'a> =
    Pin<Box<dyn Future<Output = Result<Result<ParsedSchema, String>, LakeError>> + 'a>>;

impl<E: Env> Lake<E> {
    pub fn new(client: Client<E>, store: Arc<dyn Store>, options: LakeOptions) -> Lake<E> {
        Lake {
            progress: LakeProgress::default(),
            env: client.env().clone(),
            client,
            store,
            options,
            memory: MemoryBudget::default(),
            reading: Semaphore::new(READING_TABLES_MAX),
            merging: Semaphore::new(MERGING_MEGABYTES_MAX),
            store_calls: Semaphore::new(STORE_CALLS_MAX),
            uncommitted: RefCell::default(),
            stopping: watch::Sender::new(false),
        }
    }

    /// Makes [`Self::run`] commit the records that it has read, and return.
    pub fn stop(&self) {
        self.stopping.send_replace(true);
    }

    pub(crate) fn is_stopping(&self) -> bool {
        *self.stopping.borrow()
    }

    pub(crate) async fn until_stopping(&self) {
        let _sender_is_alive =
            self.stopping.subscribe().wait_for(|is_stopping| *is_stopping).await.is_ok();
    }

    /// Runs `work`, and calls `when_slow` if it takes longer than `usual`.
    pub(crate) async fn watching<T>(
        &self,
        work: impl Future<Output = T>,
        usual: Duration,
        when_slow: impl FnOnce(),
    ) -> T {
        let mut work = Box::pin(work);
        tokio::select! {
            biased;
            done = &mut work => return done,
            () = self.env.sleep(usual) => when_slow(),
        }
        work.await
    }

    /// Runs a call that has long retries of its own, and shows the table as paused while it takes long.
    pub(crate) async fn waiting_for<T>(
        &self,
        service: &str,
        topic: &Str,
        call: impl Future<Output = T>,
    ) -> T {
        let report = || {
            if self.progress.update(topic, |table| table.pause.is_none()) {
                self.progress.set_pause(topic, Some(format!("{service} {IS_SLOW}")));
            }
        };
        self.watching(call, USUAL_CALL_MAX, report).await
    }

    /// Runs `work`, unless the command is stopped first.
    pub(crate) async fn unless_stopping<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.until_stopping() => None,
            done = work => Some(done),
        }
    }
}

/// The pause before the next attempt, after so many failures in a row.
pub(crate) fn backoff(failures: u32) -> Duration {
    Duration::from_millis(250 << failures.min(5))
}

const USUAL_CALL_MAX: Duration = Duration::from_secs(8);
const READING_TABLES_MAX: usize = 3;
const STORE_CALLS_MAX: usize = 32;
const MERGING_MEGABYTES_MAX: usize = 1 + (ottla_iceberg::upkeep::MERGED_BYTES_MAX as usize >> 20);
