//! Follows the topic `_schemas` on both sides, and appends what `schema_plan` finds missing in the target.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::copying::description::{POLICY, TOPICS, describe};
use ottla_client::copying::schemas::NamedSchema;
use ottla_client::copying::walk::{RecordWalk, offset};
use ottla_client::cursor::UNPACKED_BYTES_MAX;
use ottla_client::{Client, Error, Isolation, Lane, OffsetSpec, Result, Target, TopicPartition};
use ottla_env::Env;
use ottla_protocol::messages::MetadataRequest;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::records::{BatchError, BatchHeader, records};
use ottla_protocol::{ErrorCode, Str, Uuid};
use ottla_registry::{RegistryOptions, SchemaRegistry, fenced_batch};
use ottla_schema::registry::RegistryRecord;

use crate::context::MirrorContext;
use crate::error::{MirrorError, MirrorResult};
use crate::options::SCHEMAS;
use crate::progress::Obstacle;
use crate::schema_plan::{SchemaPlan, SchemaTable, SchemaUsers};
use crate::state_topic::produce;
use crate::topics;

/// Keeps the target's schemas ahead of the copies that use them.
#[derive(Default)]
pub(crate) struct SchemaCopier {
    source: SchemaLog,
    target: SchemaLog,
    users: SchemaUsers,
    /// The source has subjects that are not copied. Only then must the records be scanned for the schemas that they use.
    leaves_subjects_out: bool,
    /// The schemas that records of the open transaction seem to name.
    seen: BTreeSet<NamedSchema>,
    /// The topic id and the offset of `_schemas` in both clusters when the schemas were last copied completely.
    settled: Option<[(Option<Uuid>, i64); 2]>,
    is_target_needed: bool,
    holds: SchemaHolds,
}

/// The topics that wait for their schemas.
#[derive(Default, Clone, PartialEq, Eq)]
enum SchemaHolds {
    #[default]
    None,
    /// The mirror cannot read or write the schemas, so topics that it has not begun wait. The others go on, because their source
    /// may delete records.
    NotBegun,
    Topics(BTreeSet<String>),
    All,
}

/// One side's `_schemas`, up to an offset.
#[derive(Default)]
struct SchemaLog {
    /// `None` if the topic does not exist.
    id: Option<Uuid>,
    next: i64,
    table: SchemaTable,
}

impl SchemaCopier {
    pub(crate) fn holds(&self, topic: &Str, has_begun: bool) -> bool {
        match &self.holds {
            SchemaHolds::None => false,
            SchemaHolds::NotBegun => !has_begun,
            SchemaHolds::Topics(topics) => topics.contains(topic.as_str()),
            SchemaHolds::All => true,
        }
    }

    pub(crate) fn source_has_topic(&self) -> bool {
        self.source.id.is_some()
    }

    /// Copies the schemas of these topics. A conflict ends a one-off mirror.
    pub(crate) async fn review<E: Env>(
        &mut self,
        context: &MirrorContext<E>,
        copied: BTreeSet<Str>,
    ) -> MirrorResult {
        if context.options.without_schemas {
            return Ok(());
        }
        if std::mem::replace(&mut self.users.topics, copied) != self.users.topics {
            self.settled = None;
        }
        self.users.is_migration = context.options.until_caught_up;
        let copied = self.copy(context, Target::Any).await;
        self.note(context, copied)
    }

    /// Notes the schemas that the records of a batch name.
    ///
    /// A record that was passed on from another topic, as a dead letter is, names a schema of that topic. The target
    /// must get that schema too, or the copy would decode with whatever has its id there.
    pub(crate) fn look_at(&mut self, batch: &Bytes) -> std::result::Result<(), BatchError> {
        if !self.leaves_subjects_out || self.holds == SchemaHolds::NotBegun {
            return Ok(());
        }
        let header = BatchHeader::parse(batch)?;
        let mut records = records(&header, batch, UNPACKED_BYTES_MAX)?;
        while let Some(record) = records.next_ref() {
            let record = record?;
            self.seen.extend(NamedSchema::in_fields([record.key, record.value], record.headers()));
        }
        Ok(())
    }

    /// Notes a schema that a record names, if the source has it. Returns whether it is new.
    pub(crate) fn note_named(&mut self, named: NamedSchema) -> bool {
        !self.users.named.contains(&named)
            && self.source.table.has(named)
            && self.users.named.insert(named)
    }

    /// Reads the schemas of the source, so that [`Self::note_named`] knows them.
    pub(crate) async fn read_source<E: Env>(&mut self, source: &Client<E>) -> Result<()> {
        self.source.catch_up(source, Target::Any).await.map(drop)
    }

    /// Copies the schemas that are new since the last call of `review`, so that no record becomes visible before its schema.
    /// Returns whether the open transaction may be committed. `near` is a broker of the source that has just responded.
    pub(crate) async fn follow<E: Env>(
        &mut self,
        context: &MirrorContext<E>,
        near: Target,
    ) -> MirrorResult<bool> {
        if context.options.without_schemas || self.holds == SchemaHolds::NotBegun {
            return Ok(true);
        }
        let holds = self.holds.clone();
        let place = self.source.place();
        let has_looked = self.leaves_subjects_out;
        let seen = std::mem::take(&mut self.seen);
        let copied = match self.source.catch_up(&context.source, near).await {
            Ok(_) => {
                if seen.into_iter().filter(|named| self.note_named(*named)).count() > 0 {
                    self.settled = None;
                } else if self.source.place() == place {
                    return Ok(true);
                }
                self.copy(context, near).await
            }
            Err(error) => Err(MirrorError::Source(error)),
        };
        self.note(context, copied)?;
        // If a subject is left out for the first time, do not commit: the next session scans the records for schemas of that
        // subject.
        Ok(self.holds == holds && (has_looked || !self.leaves_subjects_out))
    }

    fn note<E: Env>(&mut self, context: &MirrorContext<E>, copied: MirrorResult) -> MirrorResult {
        match copied {
            Err(fault) if fault.cause().is_some_and(|error| !error.is_retriable()) => {
                if matches!(self.holds, SchemaHolds::None) {
                    self.holds = SchemaHolds::NotBegun;
                }
                self.settled = None;
                context.progress.lock().block(
                    Obstacle::Schemas,
                    failure_text(&fault),
                    context.now(),
                );
                Ok(())
            }
            other => other,
        }
    }

    /// Reads both sides, and changes neither.
    pub(crate) async fn plan_for<E: Env>(
        &mut self,
        context: &MirrorContext<E>,
        copied: BTreeSet<Str>,
    ) -> MirrorResult<SchemaPlan> {
        self.users.topics = copied;
        self.users.is_migration = true;
        self.source.catch_up(&context.source, Target::Any).await.map_err(MirrorError::Source)?;
        self.plan(context).await.map_err(MirrorError::Target)
    }

    async fn plan<E: Env>(&mut self, context: &MirrorContext<E>) -> Result<SchemaPlan> {
        let (wanted, left_out) = self.source.table.wanted(&context.options, &self.users);
        self.leaves_subjects_out |= !left_out.is_empty() || !self.users.named.is_empty();
        // If there are no schemas to copy, do not read the target's `_schemas`, so that the mirror needs no permission on it.
        self.is_target_needed = !wanted.is_empty();
        if self.is_target_needed {
            self.target.catch_up(&context.target, Target::Any).await?;
        }
        Ok(SchemaPlan {
            left_out,
            ..SchemaPlan::new(&self.source.table, &wanted, &self.target.table)
        })
    }

    async fn copy<E: Env>(&mut self, context: &MirrorContext<E>, near: Target) -> MirrorResult {
        self.source.catch_up(&context.source, near).await.map_err(MirrorError::Source)?;
        if self.is_target_needed {
            self.target
                .catch_up(&context.target, Target::Any)
                .await
                .map_err(MirrorError::Target)?;
        }
        for _ in 0..ATTEMPTS_MAX {
            if self.settled == Some([self.source.place(), self.target.place()]) {
                return Ok(());
            }
            let plan = self.plan(context).await.map_err(MirrorError::Target)?;
            self.hold(context, &plan)?;
            if plan.records.is_empty() {
                self.settled = Some([self.source.place(), self.target.place()]);
            } else {
                self.append(context, &plan).await.map_err(MirrorError::Target)?;
            }
        }
        let doing = format!("write to topic \"{SCHEMAS}\", which others keep changing");
        Err(MirrorError::Target(Error::answer(ErrorCode::RequestTimedOut.code(), doing, None)))
    }

    fn hold<E: Env>(&mut self, context: &MirrorContext<E>, plan: &SchemaPlan) -> MirrorResult {
        let Some(first) = plan.conflicts.first() else {
            if plan.records.is_empty() {
                self.holds = SchemaHolds::None;
                context.progress.lock().unblock(&Obstacle::Schemas);
            }
            return Ok(());
        };
        let reason = match plan.conflicts.len() {
            1 => first.reason.clone(),
            count => format!("{}. --dry-run lists all {count} conflicts", first.reason),
        };
        if context.options.until_caught_up {
            return Err(MirrorError::Incomplete(reason));
        }
        let topics = plan.conflicts.iter().map(|one| one.topic.clone()).collect::<Option<_>>();
        self.holds = topics.map_or(SchemaHolds::All, SchemaHolds::Topics);
        context.progress.lock().block(Obstacle::Schemas, reason, context.now());
        Ok(())
    }

    /// Appends records as a registry does (ADR 38). It stops if another writer appends in between.
    async fn append<E: Env>(
        &mut self,
        context: &MirrorContext<E>,
        plan: &SchemaPlan,
    ) -> Result<()> {
        let target = &context.target;
        let partition = TopicPartition::new(SCHEMAS, 0);
        topics::prepare_own(context, &partition.topic, 1, &[(POLICY, "compact")]).await?;
        check_writable(target).await?;
        let mut rest = &plan.records[..];
        while !rest.is_empty() {
            let mut bytes = 0;
            let fits = |one: &&RegistryRecord| {
                bytes += one.key.len() + one.value.as_ref().map_or(0, Vec::len);
                bytes <= APPENDED_BYTES_MAX
            };
            let (some, later) = rest.split_at(rest.iter().take_while(fits).count().max(1));
            let batch = fenced_batch(self.target.next, some, context.env.wall_ms());
            match produce(target, &partition, batch).await {
                Err(error) if !error.code().is_some_and(|code| TAKEN.contains(&code)) => {
                    return Err(error);
                }
                // A competing writer's batch makes ours look like a duplicate, so only reading the log shows whose batch was
                // appended.
                _ if self.target.catch_up(target, Target::Any).await? != some => return Ok(()),
                _ => rest = later,
            }
        }
        let subjects = plan.subjects.values().filter(|(_, lacking)| *lacking > 0).count();
        tracing::info!(subjects, "the mirror has copied schemas, with their ids");
        Ok(())
    }
}

/// Returns a message that says why schemas cannot be copied, and what to do.
pub(crate) fn failure_text(fault: &MirrorError) -> String {
    format!(
        "the schemas cannot be copied {fault}; if the records need none, use --no-schemas (ottla.mirror.schemas=false)"
    )
}

/// The checks that Ottla's registry makes before a change.
pub(crate) async fn check_writable<E: Env>(target: &Client<E>) -> Result<()> {
    let registry = SchemaRegistry::new(target.clone(), RegistryOptions::default());
    let others =
        registry.other_registries().await.map_err(|fault| Error::Invalid(fault.message))?;
    if let Some(host) = others.first() {
        return Err(Error::Invalid(format!(
            "a schema registry of another maker runs at {host}, and could give the same ids; stop it for the copy"
        )));
    }
    if find(target, Target::Any).await?.is_none() {
        return Ok(());
    }
    for settings in describe(target, TOPICS, &[SCHEMAS.into()], Some(&[POLICY])).await? {
        if settings?.values.get(POLICY).is_some_and(|policy| policy.contains("delete")) {
            let fault = format!("retention would delete the records of topic \"{SCHEMAS}\"");
            return Err(Error::Invalid(format!("{fault}; set its {POLICY} to compact")));
        }
    }
    Ok(())
}

impl SchemaLog {
    fn place(&self) -> (Option<Uuid>, i64) {
        (self.id, self.next)
    }

    /// Reads `_schemas` up to its end, and returns the new records.
    async fn catch_up<E: Env>(
        &mut self,
        client: &Client<E>,
        near: Target,
    ) -> Result<Vec<RegistryRecord>> {
        let id = find(client, near).await?;
        let partition = TopicPartition::new(SCHEMAS, 0);
        let end = match id {
            Some(_) => {
                offset(client, &partition, OffsetSpec::Latest, Isolation::ReadCommitted).await?
            }
            None => 0,
        };
        if id != self.id || end < self.next {
            *self = SchemaLog { id, ..SchemaLog::default() };
        }
        let mut walk = RecordWalk::new(client, &partition, self.next..end);
        let mut new = Vec::new();
        while let Some(record) = walk.next().await? {
            let key = record.key.map(Vec::from).unwrap_or_default();
            new.push((record.offset, RegistryRecord { key, value: record.value.map(Vec::from) }));
        }
        for (offset, record) in &new {
            if let Err(reason) = self.table.replay(record.clone()) {
                tracing::warn!(
                    offset,
                    reason,
                    "the mirror skips a record of {SCHEMAS}, as registries do"
                );
            }
        }
        self.next = walk.rest.start.min(end);
        Ok(new.into_iter().map(|(_, record)| record).collect())
    }
}

/// Returns the topic id of `_schemas`, if the topic exists. This runs before each commit, so it does not update the client's cached
/// metadata, which would take time proportional to the number of topics.
async fn find<E: Env>(client: &Client<E>, near: Target) -> Result<Option<Uuid>> {
    let topics = vec![MetadataRequestTopic { name: Some(SCHEMAS.into()), ..Default::default() }];
    let request = MetadataRequest {
        topics: Some(topics),
        allow_auto_topic_creation: false,
        ..Default::default()
    };
    let response = match client.call(near, Lane::default(), &request, Duration::ZERO).await {
        Ok(response) => response,
        Err(_) => client.retry(Target::Any, &request, |_| Ok(())).await?,
    };
    let (code, id) =
        response.topics.first().map_or((-1, Uuid::ZERO), |one| (one.error_code, one.topic_id));
    if code == ErrorCode::UnknownTopicOrPartition.code() {
        return Ok(None);
    }
    Error::check(code, || format!("find topic \"{SCHEMAS}\""), None).map(|()| Some(id))
}

/// The errors that mean that another writer has already appended a batch at the expected offset.
const TAKEN: [ErrorCode; 3] = [
    ErrorCode::InvalidProducerEpoch,
    ErrorCode::OutOfOrderSequenceNumber,
    ErrorCode::DuplicateSequenceNumber,
];
const APPENDED_BYTES_MAX: usize = 32 << 10;
const ATTEMPTS_MAX: usize = 20;
