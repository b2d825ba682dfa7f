//! Finds the tables in a store, and the current version of each.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use ottla_env::os::OsEnv;
use ottla_env::store::{ObjectPart, Store, StoreError, StoreFault, list_page, with_time_limit};
use ottla_env::{Env, MonoTime};
use ottla_iceberg::metadata::TableMetadata;
use ottla_iceberg::names;
use ottla_metadata::topic_name;
use parking_lot::Mutex;

use crate::error::{CatalogResult, ErrorKind};

pub(crate) struct StoredTables {
    pub(crate) env: OsEnv,
    pub(crate) store: Arc<dyn Store>,
    /// The recent warnings, and the time at which they are forgotten.
    warnings: Mutex<(BTreeSet<String>, MonoTime)>,
}

pub(crate) struct CurrentVersion {
    pub(crate) url: String,
    /// Valid JSON.
    pub(crate) metadata: Bytes,
}

impl StoredTables {
    pub(crate) fn new(env: OsEnv, store: Arc<dyn Store>) -> StoredTables {
        let warnings = Mutex::new((BTreeSet::new(), env.now()));
        StoredTables { env, store, warnings }
    }

    /// Engines ask all the time, so a warning is repeated only after a pause.
    pub(crate) fn warn(&self, text: String) {
        let (recent, until) = &mut *self.warnings.lock();
        if self.env.now() >= *until {
            recent.clear();
            *until = self.env.now() + WARNING_PAUSE;
        }
        if recent.len() < WARNINGS_MAX && recent.insert(text.clone()) {
            tracing::warn!("{text}");
        }
    }

    pub(crate) async fn folders(&self) -> Result<Vec<String>, StoreError> {
        with_time_limit(&self.env, 0, self.store.list_folders()).await
    }

    /// The sorted names of the folders that have a version hint.
    ///
    /// A folder that this process may not read is probably somebody else's, and must not hide the tables. If no table is found beside it,
    /// the rights are more likely wrong, so that is an error.
    pub(crate) async fn names(&self) -> CatalogResult<Vec<String>> {
        let mut folders = self.folders().await?;
        folders.retain(|name| topic_name::validate(name).is_ok());
        folders.sort_unstable();
        let mut names = Vec::new();
        let mut refusal = None;
        for some in folders.chunks(READS_AT_ONCE) {
            let hints = join_all(some.iter().map(|name| self.get(name, names::VERSION_HINT))).await;
            for (name, hint) in some.iter().zip(hints) {
                match hint {
                    Ok(hint) => names.extend(hint.map(|_| name.clone())),
                    Err(error)
                        if matches!(error.fault, StoreFault::Denied | StoreFault::Unusable) =>
                    {
                        self.warn(format!("the catalog does not list the folder {name}: {error}"));
                        refusal = Some(error);
                    }
                    Err(error) => return Err(error.into()),
                }
            }
        }
        match refusal {
            Some(error) if names.is_empty() => Err(error.into()),
            _ => Ok(names),
        }
    }

    /// The hint may be behind after a crash, so it counts only if its version exists and the next does not.
    pub(crate) async fn current_version(&self, table: &str) -> CatalogResult<CurrentVersion> {
        let no_table = || ErrorKind::NoSuchTable.with(format!("the lake has no table {table:?}"));
        // The name of a topic has no slash and is not "..", so it cannot lead out of the lake's folder.
        topic_name::validate(table).map_err(|_| no_table())?;
        let hint = match self.get(table, names::VERSION_HINT).await {
            // The name may be that of a file.
            Err(error)
                if error.fault == StoreFault::Unusable
                    && !self.folders().await?.iter().any(|name| name == table) =>
            {
                return Err(no_table());
            }
            hint => hint?,
        };
        let hinted = hint.and_then(|hint| str::from_utf8(&hint).ok()?.trim().parse::<u32>().ok());
        if let Some(version) = hinted.map(i64::from)
            && self.get(table, &names::version(version + 1)).await?.is_none()
            && let Some(found) = self.read_version(table, version).await?
        {
            return Ok(found);
        }
        let version = self.highest_version(table).await?.ok_or_else(no_table)?;
        let found = self.read_version(table, version).await?;
        found.ok_or_else(|| {
            ErrorKind::Unavailable.with(format!("the table {table} has just changed"))
        })
    }

    async fn read_version(
        &self,
        table: &str,
        version: i64,
    ) -> CatalogResult<Option<CurrentVersion>> {
        let name = names::version(version);
        let Some(metadata) = self.get(table, &name).await? else { return Ok(None) };
        let location = names::location(self.store.url(), table);
        let url = format!("{location}/{name}");
        let decoded = TableMetadata::decode(version, &metadata);
        let decoded =
            decoded.map_err(|fault| ErrorKind::ServerError.with(format!("{url} {fault}")))?;
        // This is right if the catalog has mounted the writer's folder at another path.
        if !names::is_same_place(&decoded.location, &location) {
            self.warn(format!(
                "engines will read the table {table} from {}, and not from {location}; if it was moved or copied, run `ottla lake {table}` with this --to",
                decoded.location.escape_debug()
            ));
        }
        Ok(Some(CurrentVersion { url, metadata }))
    }

    async fn highest_version(&self, table: &str) -> Result<Option<i64>, StoreError> {
        let folder = format!("{table}/{}", names::METADATA);
        let mut after = format!("{table}/{}", names::VERSION_PREFIX);
        let mut highest = None;
        loop {
            let listing = list_page(&*self.store, &folder, Some(&after), PAGE_OBJECTS);
            let page = with_time_limit(&self.env, 0, listing).await?;
            let versions = page
                .iter()
                .filter_map(|one| names::parse_version(one.name.get(table.len() + 1..)?));
            highest = highest.max(versions.max());
            let Some(last) = page.get(PAGE_OBJECTS - 1) else { return Ok(highest) };
            after.clone_from(&last.name);
        }
    }

    async fn get(&self, table: &str, name: &str) -> Result<Option<Bytes>, StoreError> {
        let path = format!("{table}/{name}");
        match with_time_limit(&self.env, 0, self.store.get(&path, ObjectPart::Whole)).await {
            Err(error) if error.fault == StoreFault::Missing => Ok(None),
            found => found.map(Some),
        }
    }
}

const WARNING_PAUSE: Duration = Duration::from_secs(600);
const WARNINGS_MAX: usize = 100;
const READS_AT_ONCE: usize = 32;
const PAGE_OBJECTS: usize = 1000;
