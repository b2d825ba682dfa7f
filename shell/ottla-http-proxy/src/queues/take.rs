//! Handles a request for jobs (a "take"). The topic's leaders are asked one after the other, so that a request never acquires more
//! records than it returns.
//!
//! A "job" is a record that is acquired from a share group. In one "round", each leader is asked once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use ottla_client::Error;
use ottla_client::share::lease::{LeaseLine, LeaseTerms, LeasedBatches, LeasedRecords, ShareLease};
use ottla_env::os::OsEnv;
use ottla_env::{Env, MonoTime};
use ottla_http::answer::{self, HttpResponse, JSON};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::work::{HttpWork, WorkOwner};
use ottla_http_records::finder::SchemaAudience;
use ottla_http_records::payload::{self, PayloadFormat};
use ottla_http_records::reading;
use ottla_http_records::schemas::RecordSchemas;
use ottla_http_records::topics::{self, FoundTopic};
use ottla_protocol::acl::{AclOperation, AclResourceType};
use ottla_protocol::{ErrorCode, Str};
use serde::Deserialize;
use serde_json::{Value, json};

use super::callers::{self, JobsPerResponse, QueueCallers};
use super::job::JobForm;
use super::job_id::JobId;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TakeBody {
    topic: String,
    max: Option<i32>,
    wait_ms: Option<u64>,
    format: Option<String>,
}

const JOBS_MAX: i32 = 1000;
const WAIT_USUAL_MS: u64 = 20_000;
const WAIT_MAX_MS: u64 = 60_000;
/// The maximum number of bytes that are fetched for one response. A larger batch is fetched on its own.
const FETCH_BYTES: i32 = 4 << 20;
/// No further job is added to a response once it has this size, or has taken this time.
const ANSWER_BYTES: usize = 16 << 20;
const ANSWER_TIME: Duration = Duration::from_secs(2);
/// The total wait of one round, which is divided evenly between the leaders. After each leader's wait, the node checks whether the
/// caller is still connected.
const ROUND: Duration = Duration::from_millis(500);
/// The time that a leader may take beyond its wait. It needs up to three seconds to load the state of a share partition.
const TIME_LIMIT: Duration = Duration::from_secs(4);
/// Pause after a round in which no leader has waited.
const ERROR_BACKOFF: Duration = Duration::from_millis(100);

pub(super) fn schema() -> Value {
    json!({"type": "object", "required": ["topic"], "additionalProperties": false, "properties": {
        "topic": {"type": "string", "minLength": 1},
        "max": {"type": "integer", "minimum": 1, "maximum": JOBS_MAX, "default": 1},
        "wait_ms": {"type": "integer", "minimum": 0, "maximum": WAIT_MAX_MS, "default": WAIT_USUAL_MS},
        "format": {"enum": ["auto", "json", "string", "binary"], "default": "auto"},
    }})
}

pub(super) async fn serve(callers: Arc<QueueCallers>, call: HttpCall) -> HttpResult<HttpResponse> {
    let group = Str::copy_from(call.parameter("group"));
    call.require(AclOperation::Read, AclResourceType::Group, &group)?;
    let body: TakeBody = call.json()?;
    let max = body.max.unwrap_or(1);
    let wait_ms = body.wait_ms.unwrap_or(WAIT_USUAL_MS);
    if !(1..=JOBS_MAX).contains(&max) || wait_ms > WAIT_MAX_MS {
        let text = format!("max must be from 1 to {JOBS_MAX}, and wait_ms at most {WAIT_MAX_MS}");
        return Err(HttpError::new(422, text));
    }
    let format = match body.format.as_deref() {
        None | Some("auto") => None,
        Some(name @ ("json" | "string" | "binary")) => PayloadFormat::by_name(name),
        Some(_) => return Err(HttpError::new(422, "format must be auto, json, string or binary")),
    };
    call.require(AclOperation::Read, AclResourceType::Topic, &body.topic)?;
    let (lock_ms, delivery_limit) = callers::limits(&call, &group)?;
    let audience = SchemaAudience::Caller(Arc::clone(call.node()?), call.caller.clone());
    let schemas = RecordSchemas::of(call.node()?)?.for_audience(audience);
    let lacks_schema = callers.lacks_schema(&group, &body.topic, call.env.now());
    if format.is_none() && lacks_schema.load(Relaxed) {
        call.node()?.schemas()?.check_available().await?;
        lacks_schema.store(false, Relaxed);
    }
    let form =
        JobForm { schemas, format, delivery_limit, faults: Default::default(), lacks_schema };
    let deadline = call.env.now() + Duration::from_millis(wait_ms);
    call.peer.is_watched.store(true, Relaxed);
    let line = callers.line(&call)?;
    let fitting = callers.fitting(&group, &body.topic, call.env.now());
    let max = max.min(fitting.load(Relaxed));
    let mut take =
        JobAcquisition { callers: &callers, call: &call, line, group, max, fitting, deadline };
    let answer = match take.find(&body.topic).await? {
        Some((lease, taken)) => take.answer(&lease, &taken, &form).await,
        None => answer::json(JSON, &json!({"lock_ms": lock_ms, "jobs": []})),
    };
    callers.give_back(&call, take.line);
    answer
}

struct JobAcquisition<'a> {
    callers: &'a QueueCallers,
    call: &'a HttpCall,
    line: LeaseLine<OsEnv>,
    group: Str,
    max: i32,
    fitting: JobsPerResponse,
    deadline: MonoTime,
}

type TakenJobs = (ShareLease, LeasedRecords);

/// The result of asking each leader once.
enum AcquireRound {
    Jobs(Box<TakenJobs>),
    /// No jobs were found. If a partition or a leader returned this error, it may still have jobs.
    Empty(Option<Error>),
}

impl JobAcquisition<'_> {
    /// `None` if no partition has a job.
    async fn find(&mut self, topic: &str) -> HttpResult<Option<TakenJobs>> {
        let call = self.call;
        let node = self.call.node()?;
        let mut is_first = true;
        let mut may_restart = true;
        loop {
            call.check_login()?;
            // Check the memory before the fetch. A rejection afterwards would use up a delivery attempt of each job.
            drop(node.memory.hold((FETCH_BYTES as usize).min(node.memory.limit_bytes / 8))?);
            let topic = topics::find(node, topic)?;
            let mark = self.callers.start(call, &self.group, &topic).await?;
            let began = call.env.now();
            let last_error = match self.round(&topic, std::mem::take(&mut is_first)).await? {
                AcquireRound::Jobs(taken) => return Ok(Some(*taken)),
                AcquireRound::Empty(last_error) => last_error,
            };
            // A leader returns this error if the group has no state, for example after the group was deleted.
            let lacks_state =
                last_error.as_ref().and_then(Error::code) == Some(ErrorCode::UnknownServerError);
            if lacks_state && std::mem::take(&mut may_restart) {
                (*mark.lock().await, is_first) = (false, true);
                continue;
            }
            let is_over = call.env.now() >= self.deadline || call.peer.has_left.load(Relaxed);
            match last_error {
                Some(error) if is_over || !error.is_retriable() => return Err(error.into()),
                None if is_over => return Ok(None),
                Some(_) => call.env.sleep_until(began + ERROR_BACKOFF).await,
                None => {}
            }
        }
    }

    async fn round(&mut self, topic: &FoundTopic, is_first: bool) -> HttpResult<AcquireRound> {
        let env = &self.call.env;
        let (leaders, mut last_error) = self.leaders(topic)?;
        // In the first round no leader waits, so that jobs at a later leader are found at once.
        let share = match is_first && leaders.len() > 1 {
            true => Duration::ZERO,
            false => ROUND / u32::try_from(leaders.len()).unwrap_or(u32::MAX).max(1),
        };
        for (broker, partitions) in leaders {
            if self.call.peer.has_left.load(Relaxed) {
                break;
            }
            let group = self.group.clone();
            let number = env.random_u64() as u32;
            let lease =
                ShareLease { broker, group, topic: topic.name.clone(), topic_id: topic.id, number };
            let wait = share.min(self.deadline - env.now());
            let terms = LeaseTerms {
                records_max: self.max,
                bytes_max: FETCH_BYTES,
                wait,
                confirms: is_first,
            };
            let error = match env
                .timeout(wait + TIME_LIMIT, self.line.take(&lease, &partitions, terms))
                .await
            {
                Ok(Ok(batches)) => {
                    let taken = self.unpack(&lease, &batches).await?;
                    if !taken.records.is_empty() {
                        return Ok(AcquireRound::Jobs(Box::new((lease, taken))));
                    }
                    taken.trouble
                }
                Ok(Err(error)) => Some(error),
                Err(_) => {
                    self.callers.avoid(broker, env.now());
                    self.line = LeaseLine::new(self.call.client()?);
                    Some(timeout_error(broker))
                }
            };
            // Prefer to report a permanent error over a retriable one.
            last_error =
                last_error.filter(|known| !known.is_retriable() || error.is_none()).or(error);
        }
        Ok(AcquireRound::Empty(last_error))
    }

    /// Fails if the first batch does not fit into the node's memory.
    async fn unpack(
        &self,
        lease: &ShareLease,
        batches: &LeasedBatches,
    ) -> HttpResult<LeasedRecords> {
        let owner = WorkOwner::Caller(self.call.caller.clone());
        let (mut taken, refusal) = reading::unpack_jobs(batches, (self.call.node()?, &owner)).await;
        let settling = self.line.settle_rest(lease, &mut taken);
        let _or_their_locks_expire = self.call.env.timeout(TIME_LIMIT, settling).await;
        refusal.filter(|_| taken.records.is_empty()).map_or(Ok(taken), Err)
    }

    /// Returns the leaders to ask, each with its partitions, in an order in which none starves. The optional error is the reason
    /// why a leader or partition was left out.
    fn leaders(&self, topic: &FoundTopic) -> HttpResult<(Vec<LedPartitions>, Option<Error>)> {
        let image = self.call.node()?.gateway.image();
        let env = &self.call.env;
        let first = (env.random_u64() % u64::from(topic.partitions.unsigned_abs().max(1))) as i32;
        let mut leaders = Vec::<LedPartitions>::new();
        let mut places = BTreeMap::new();
        let mut last_error = None;
        for index in (first..topic.partitions).chain(0..first) {
            match image.topics.partition(topic.id, index).map_or(-1, |state| state.leader) {
                ..0 => {
                    let doing = format!("fetch from {}-{index}", topic.name);
                    last_error =
                        Some(Error::answer(ErrorCode::LeaderNotAvailable.code(), doing, None));
                }
                leader if self.callers.avoids(leader, env.now()) => {
                    last_error = Some(timeout_error(leader))
                }
                leader => {
                    let at = *places.entry(leader).or_insert(leaders.len());
                    if at == leaders.len() {
                        leaders.push((leader, Vec::new()));
                    }
                    leaders[at].1.push(index);
                }
            }
        }
        Ok((leaders, last_error))
    }

    /// Builds the response. Jobs that cannot be sent to the caller are given back at once.
    async fn answer(
        &self,
        lease: &ShareLease,
        taken: &LeasedRecords,
        form: &JobForm,
    ) -> HttpResult<HttpResponse> {
        let written = async {
            let records = taken.records.iter().map(|one| &**one);
            let work = self.call.work(payload::is_long_work(records, form.format.is_none()))?;
            work.run(self.write_jobs(&work, (lease, taken), form)).await
        };
        let written = written.await;
        let left_out = &taken.records[written.as_ref().map_or(0, |(count, _)| *count)..];
        self.line.give_back(lease, left_out).await;
        written.map(|(_, answer)| answer)
    }

    /// Returns the number of jobs that fit into the response, and the response body.
    async fn write_jobs(
        &self,
        work: &HttpWork,
        (lease, taken): (&ShareLease, &LeasedRecords),
        form: &JobForm,
    ) -> HttpResult<(usize, HttpResponse)> {
        let mut memory = self.call.node()?.memory.hold(0)?;
        let mut count = 0;
        let mut text = format!(r#"{{"lock_ms":{},"jobs":["#, taken.lock_ms);
        for record in &taken.records {
            let partition = record.partition;
            let offset = record.offset;
            let delivery = record.delivery_count();
            let id = JobId {
                topic_id: lease.topic_id,
                partition,
                offset,
                delivery,
                lease: lease.number,
            };
            let before = text.len();
            form.write(&mut text, id, record).await;
            text.push(',');
            match memory.resize(text.len()) {
                Ok(()) => count += 1,
                Err(error) if count == 0 => return Err(error),
                Err(_) => text.truncate(before),
            }
            if text.len() == before || text.len() >= ANSWER_BYTES || work.spent() >= ANSWER_TIME {
                break;
            }
            work.yield_if_due().await;
        }
        let jobs = i32::try_from(count).unwrap_or(JOBS_MAX);
        if taken.is_cut || count < taken.records.len() {
            self.fitting.store((jobs - 1).max(1), Relaxed);
        } else if text.len() < ANSWER_BYTES / 4 && work.spent() < ANSWER_TIME / 4 {
            self.fitting.fetch_max(2 * jobs, Relaxed);
        }
        text.pop();
        text.push_str("]}");
        match self.call.peer.has_left.load(Relaxed) {
            true => Err(HttpError::new(400, "keep the connection open until the jobs have come")),
            false => Ok((count, answer::whole(JSON, memory.with(text)))),
        }
    }
}

/// A broker, and the partitions that it leads.
type LedPartitions = (i32, Vec<i32>);

fn timeout_error(broker: i32) -> Error {
    Error::Timeout { doing: format!("waiting for broker {broker}"), after: TIME_LIMIT }
}
