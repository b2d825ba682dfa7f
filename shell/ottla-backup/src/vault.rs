//! Reads and writes the objects of one backup in the object store. Each call has a time limit and a few retries.
//!
//! The objects are restore points, which each describe one state of the cluster, and packs, which hold record batches. A head is
//! the summary at the start of a restore point.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::join_all;
use ottla_archive::footer::ChunkFooter;
use ottla_archive::pack::PackIndex;
use ottla_archive::point::{BackupPoint, HEAD_BYTES_MAX, PointHead};
use ottla_archive::{ArchiveDamage, names};
use ottla_env::Env;
use ottla_env::store::{
    ObjectPart, Store, StoreCall, StoreError, StoreFault, StoredObject, create_once, list_page,
    with_retries,
};
use ottla_protocol::Uuid;
use tokio::sync::oneshot;

use crate::error::{BackupError, BackupResult, WRITE};

#[derive(Clone)]
pub struct BackupVault<E: Env> {
    pub(crate) env: E,
    store: Arc<dyn Store>,
}

/// The restore point to restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PointChoice {
    Newest,
    /// The last restore point at or before this time, in milliseconds since 1970.
    At(i64),
    Number(u64),
}

/// Work that runs on a thread of its own.
pub(crate) struct Transfer<T>(oneshot::Receiver<BackupResult<T>>);

/// A pack that is being read: its index and its chunks.
pub(crate) type PackDownload = Transfer<(PackIndex, Vec<Bytes>)>;

impl<E: Env> BackupVault<E> {
    pub fn new(env: E, store: Arc<dyn Store>) -> BackupVault<E> {
        BackupVault { env, store }
    }

    pub fn url(&self) -> &str {
        self.store.url()
    }

    /// The head of each restore point, the oldest first.
    ///
    /// # Errors
    /// If the store fails, or has no restore point. A damaged head is an error of its own.
    pub async fn heads(&self) -> BackupResult<Vec<BackupResult<PointHead>>> {
        let mut heads = Vec::new();
        for numbers in self.all_points().await?.chunks(READS_AT_ONCE) {
            for head in
                join_all(Vec::from_iter(numbers.iter().map(|number| self.head(*number)))).await
            {
                match head {
                    Ok(None) => {}
                    Ok(Some(head)) => heads.push(Ok(head)),
                    Err(error @ BackupError::Damaged(_)) => heads.push(Err(error)),
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(heads)
    }

    /// Fails if the backup has no such restore point.
    pub(crate) async fn choose(&self, choice: PointChoice) -> BackupResult<BackupPoint> {
        let mut numbers = self.all_points().await?;
        match choice {
            PointChoice::Newest => {}
            PointChoice::At(time_ms) => {
                numbers.truncate(self.count_up_to(&numbers, time_ms).await?)
            }
            PointChoice::Number(chosen) => numbers.retain(|number| *number == chosen),
        }
        let point = match numbers.last() {
            Some(number) => self.point(*number).await.map_err(|error| match error {
                BackupError::Damaged(text) => BackupError::Damaged(format!(
                    "{text}; choose another point with --point, see `ottla backup list`"
                )),
                error => error,
            })?,
            None => None,
        };
        point.ok_or_else(|| {
            let point = match choice {
                PointChoice::Number(number) => format!("point {number}"),
                PointChoice::Newest | PointChoice::At(_) => "such point".to_owned(),
            };
            BackupError::NotFound(format!("{} has no {point}; see `ottla backup list`", self.url()))
        })
    }

    async fn count_up_to(&self, numbers: &[u64], time_ms: i64) -> BackupResult<usize> {
        let mut low = 0;
        let mut high = numbers.len();
        while low < high {
            let middle = low.midpoint(high);
            match self.time_up_to(&numbers[low..=middle]).await? {
                Some(found_ms) if found_ms > time_ms => high = middle,
                _ => low = middle + 1,
            }
        }
        Ok(low)
    }

    /// The time of the last of these restore points that has a readable head. So a damaged restore point fails a search by time only
    /// if it may be the one that is wanted.
    async fn time_up_to(&self, numbers: &[u64]) -> BackupResult<Option<i64>> {
        for number in numbers.iter().rev() {
            match self.head(*number).await {
                Err(BackupError::Damaged(_)) => {}
                head => return Ok(head?.map(|head| head.time_ms)),
            }
        }
        Ok(None)
    }

    /// Lists the numbers of all restore points. Fails if there is none.
    pub(crate) async fn all_points(&self) -> BackupResult<Vec<u64>> {
        let numbers = self.points_after(0).await?;
        let none = || BackupError::NotFound(format!("{} has no backup; check the URL", self.url()));
        if numbers.is_empty() { Err(none()) } else { Ok(numbers) }
    }

    /// Lists the numbers of the restore points after `number`. They are numbered from 1, so 0 lists all.
    pub(crate) async fn points_after(&self, number: u64) -> BackupResult<Vec<u64>> {
        self.numbers(names::POINTS, (number > 0).then(|| names::point(number)), names::parse_point)
            .await
    }

    pub(crate) async fn packs_from(&self, topic_id: Uuid, number: u64) -> BackupResult<Vec<u64>> {
        let after = number.checked_sub(1).map(|last| names::pack(topic_id, last));
        self.numbers(&names::packs_of(topic_id), after, |name| Some(names::parse_pack(name)?.1))
            .await
    }

    async fn numbers(
        &self,
        folder: &str,
        mut after: Option<String>,
        parse: fn(&str) -> Option<u64>,
    ) -> BackupResult<Vec<u64>> {
        let mut numbers = Vec::new();
        loop {
            let mut page = self.page(folder, after.as_deref()).await?;
            numbers.extend(page.iter().filter_map(|object| parse(&object.name)));
            if page.len() < PAGE_OBJECTS {
                return Ok(numbers);
            }
            after = page.pop().map(|object| object.name);
        }
    }

    /// Lists one page of objects. A page with fewer than [`PAGE_OBJECTS`] is the last.
    pub(crate) async fn page(
        &self,
        folder: &str,
        after: Option<&str>,
    ) -> BackupResult<Vec<StoredObject>> {
        self.with_retries(("list", folder), 0, || {
            list_page(&*self.store, folder, after, PAGE_OBJECTS)
        })
        .await
    }

    /// Reads the head of a restore point. Returns `None` if the restore point has been deleted.
    pub(crate) async fn head(&self, number: u64) -> BackupResult<Option<PointHead>> {
        let name = names::point(number);
        let bytes = match self.get(&name, ObjectPart::Span(0..HEAD_BYTES_MAX), 0).await {
            // A store refuses to read a range of an empty object, which is damaged like any other that was cut off.
            Err(_) => self.get(&name, ObjectPart::Whole, POINT_BYTES_USUAL).await?,
            Ok(bytes) => bytes,
        };
        bytes
            .map(|bytes| PointHead::decode(&bytes).map_err(|why| self.damaged(&name, &why)))
            .transpose()
    }

    /// Reads a restore point. Returns `None` if it has been deleted.
    pub(crate) async fn point(&self, number: u64) -> BackupResult<Option<BackupPoint>> {
        let name = names::point(number);
        let bytes = self.get(&name, ObjectPart::Whole, POINT_BYTES_USUAL).await?;
        if bytes.as_ref().is_some_and(BackupPoint::is_of_later_release) {
            let text =
                format!("{}/{name} has a later format; use a newer release of Ottla", self.url());
            return Err(BackupError::Refused(text));
        }
        bytes
            .map(|bytes| BackupPoint::decode(&bytes).map_err(|why| self.damaged(&name, &why)))
            .transpose()
    }

    /// Reads a restore point. Returns `None` if it has been deleted, or is damaged.
    pub(crate) async fn intact_point(&self, number: u64) -> BackupResult<Option<BackupPoint>> {
        match self.point(number).await {
            Err(BackupError::Damaged(_)) => Ok(None),
            point => point,
        }
    }

    /// Reads the footer of a pack.
    pub(crate) async fn index(&self, topic_id: Uuid, number: u64) -> BackupResult<PackIndex> {
        let name = names::pack(topic_id, number);
        let mut tail = self.need(&name, ObjectPart::Tail(FOOTER_BYTES_USUAL), 0).await?;
        let size = ChunkFooter::size_in(&tail).map_err(|why| self.damaged(&name, &why))?;
        if size > tail.len() {
            tail = self.need(&name, ObjectPart::Tail(size as u64), size).await?;
        }
        PackIndex::decode(&tail).map_err(|why| self.damaged(&name, &why))
    }

    /// Begins to read and check a pack.
    pub(crate) fn download(&self, topic_id: Uuid, number: u64) -> PackDownload {
        let vault = self.clone();
        self.apart(async move { vault.pack(topic_id, number, PACK_BYTES_MAX).await })
    }

    /// Reads and checks a pack of at most about so many bytes.
    pub(crate) async fn pack(
        &self,
        topic_id: Uuid,
        number: u64,
        bytes: usize,
    ) -> BackupResult<(PackIndex, Vec<Bytes>)> {
        let name = names::pack(topic_id, number);
        let whole = self.need(&name, ObjectPart::Whole, bytes).await?;
        PackIndex::open(&whole).map_err(|why| self.damaged(&name, &why))
    }

    pub(crate) fn upload(&self, name: String, bytes: Bytes) -> Transfer<()> {
        let vault = self.clone();
        self.apart(async move { vault.create(&name, bytes).await })
    }

    /// Runs work on another thread, because checksums of whole packs would delay a node's network threads.
    fn apart<T: Send + 'static>(
        &self,
        work: impl Future<Output = BackupResult<T>> + Send + 'static,
    ) -> Transfer<T> {
        let (sender, outcome) = oneshot::channel();
        drop(self.env.spawn_dedicated("ottla-transfer", async move {
            let _caller_may_be_gone = sender.send(work.await);
        }));
        Transfer(outcome)
    }

    pub(crate) async fn create(&self, name: &str, bytes: Bytes) -> BackupResult {
        let created = create_once(&self.env, &*self.store, name, bytes).await;
        created
            .map_err(|error| self.failure(WRITE, name, error))?
            .then_some(())
            .ok_or(BackupError::Overtaken)
    }

    pub(crate) async fn put(&self, name: &str, bytes: Bytes) -> BackupResult {
        self.with_retries((WRITE, name), bytes.len(), || self.store.put(name, bytes.clone())).await
    }

    pub(crate) async fn delete(&self, names: &[String]) -> BackupResult {
        for some in names.chunks(DELETES_AT_ONCE) {
            self.with_retries(("delete", &some[0]), 0, || self.store.delete(some)).await?;
        }
        Ok(())
    }

    async fn need(&self, name: &str, part: ObjectPart, bytes: usize) -> BackupResult<Bytes> {
        let missing = || BackupError::Damaged(format!("{}/{name} is missing", self.url()));
        self.get(name, part, bytes).await?.ok_or_else(missing)
    }

    pub(crate) async fn get(
        &self,
        name: &str,
        part: ObjectPart,
        bytes: usize,
    ) -> BackupResult<Option<Bytes>> {
        match self.with_retries(("read", name), bytes, || self.store.get(name, part.clone())).await
        {
            Err(error) if error.store_fault() == Some(StoreFault::Missing) => Ok(None),
            outcome => outcome.map(Some),
        }
    }

    pub(crate) fn damaged(&self, name: &str, why: &ArchiveDamage) -> BackupError {
        BackupError::Damaged(format!("{}/{name} cannot be read: {why}", self.url()))
    }

    async fn with_retries<'a, T: Send>(
        &self,
        (verb, name): (&str, &str),
        bytes: usize,
        call: impl Fn() -> StoreCall<'a, T> + Send + Sync,
    ) -> BackupResult<T> {
        with_retries(&self.env, bytes, call).await.map_err(|error| self.failure(verb, name, error))
    }

    fn failure(&self, verb: &str, name: &str, error: StoreError) -> BackupError {
        BackupError::Store(format!("{verb} {}/{name}", self.url()), error)
    }
}

impl PointChoice {
    /// Whether this choice fits a restore that has begun with restore point `begun`. A relative time such as "an hour ago" means a
    /// later restore point at each run, and two must never be mixed. So only an explicit other number disagrees.
    pub(crate) fn agrees_with(self, begun: u64) -> bool {
        !matches!(self, PointChoice::Number(number) if number != begun)
    }
}

impl<T> Transfer<T> {
    pub(crate) async fn outcome(self) -> BackupResult<T> {
        self.0.await.map_err(|_| BackupError::Refused("a transfer was stopped".to_owned()))?
    }
}

/// The maximum size of a pack. Only a single large batch can make a pack exceed it.
pub(crate) const PACK_BYTES_MAX: usize = 16 << 20;
/// S3 lists this many in one request.
pub(crate) const PAGE_OBJECTS: usize = 1_000;
pub(crate) const READS_AT_ONCE: usize = 16;
const DELETES_AT_ONCE: usize = 256;
const POINT_BYTES_USUAL: usize = 1 << 20;
const FOOTER_BYTES_USUAL: u64 = 16 << 10;
