//! Acknowledges jobs (acquired records). The status is 200 only if the partition leaders have stored every acknowledgement.
//!
//! A "job" is a record of a share group. A request acquires jobs under a "lease" at the partition leader, and each job's id names
//! its lease.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::join_all;
use hyper::StatusCode;
use ottla_client::share::lease::ShareLease;
use ottla_client::{Error, ShareAck};
use ottla_http::answer::{self, HttpResponse, JSON};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_protocol::acl::{AclOperation, AclResourceType};
use ottla_protocol::{ErrorCode, Str};
use serde::Deserialize;
use serde_json::{Value, json};

use super::callers::{self, QueueCallers};
use super::job_id::JobId;

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields, default)]
struct AcknowledgeBody {
    accept: Vec<String>,
    release: Vec<String>,
    reject: Vec<String>,
    renew: Vec<String>,
}

const IDS_MAX: usize = 4000;
const LOCK_LOST: u32 = 40901;

/// The acknowledgements for the jobs of each lease, by partition and offset.
type LeaseAnswers = BTreeMap<ShareLease, BTreeMap<(i32, i64), (JobId, ShareAck)>>;
type JobOutcome = (JobId, ShareAck, HttpResult<()>);

pub(super) fn schema() -> Value {
    let ids = json!({"type": "array", "items": {"type": "string"}, "maxItems": IDS_MAX});
    json!({"type": "object", "additionalProperties": false, "properties": {
        "accept": ids, "release": ids, "reject": ids, "renew": ids,
    }})
}

pub(super) async fn serve(callers: Arc<QueueCallers>, call: HttpCall) -> HttpResult<HttpResponse> {
    let group = Str::copy_from(call.parameter("group"));
    call.require(AclOperation::Read, AclResourceType::Group, &group)?;
    let (by_leader, mut outcomes) = sort(&call, &group, read(&call)?)?;
    let sending = by_leader.into_values().map(|answers| send(&callers, &call, answers));
    for sent in join_all(sending).await {
        outcomes.extend(sent?);
    }
    let (lock_ms, delivery_limit) = callers::limits(&call, &group)?;
    let is_given_up = |(id, ack, result): &&JobOutcome| {
        let is_last = i32::from(id.delivery) >= delivery_limit;
        result.is_ok() && (*ack == ShareAck::Reject || *ack == ShareAck::Release && is_last)
    };
    let given_up =
        Vec::from_iter(outcomes.iter().filter(is_given_up).map(|(id, ..)| id.to_string()));
    let failed = Vec::from_iter(
        outcomes.iter().filter_map(|(id, _, result)| Some((id, result.as_ref().err()?))),
    );
    let entries = failed.iter().map(|(id, error)| {
        json!({"id": id.to_string(), "error_code": error.code, "message": error.message})
    });
    let mut body =
        json!({"lock_ms": lock_ms, "given_up": given_up, "failed": Value::from_iter(entries)});
    let mut status = StatusCode::OK;
    if let Some((_, worst)) = failed.iter().max_by_key(|(_, error)| error.status) {
        let count = failed.len();
        let all = outcomes.len();
        body["message"] =
            format!("{count} of {all} jobs are not acknowledged: {}", worst.message).into();
        (body["error_code"], status) = (worst.code.into(), worst.status);
    }
    Ok(answer::with_status(status, answer::json(JSON, &body)?))
}

fn read(call: &HttpCall) -> HttpResult<Vec<(JobId, ShareAck)>> {
    use ShareAck::{Accept, Reject, Release, Renew};
    let AcknowledgeBody { accept, release, reject, renew } = call.json()?;
    let mut answers = Vec::new();
    let mut seen = BTreeSet::new();
    for (texts, ack) in [(accept, Accept), (release, Release), (reject, Reject), (renew, Renew)] {
        for text in texts {
            let wrong =
                |fault| HttpError::new(422, format!("{text:?} {fault}; nothing was acknowledged"));
            let id: JobId = text.parse().map_err(|()| wrong("is not the id of a job"))?;
            if !seen.insert((id.topic_id, id.partition, id.offset, id.lease)) {
                return Err(wrong("is named twice"));
            }
            answers.push((id, ack));
        }
    }
    match answers.len() > IDS_MAX {
        true => Err(HttpError::new(422, format!("name at most {IDS_MAX} jobs at a time"))),
        false => Ok(answers),
    }
}

/// Groups the acknowledgements by leader. Also returns the outcomes of those whose partition has no leader.
fn sort(
    call: &HttpCall,
    group: &Str,
    answers: Vec<(JobId, ShareAck)>,
) -> HttpResult<(BTreeMap<i32, LeaseAnswers>, Vec<JobOutcome>)> {
    let image = call.node()?.gateway.image();
    let mut by_leader = BTreeMap::<i32, LeaseAnswers>::new();
    let mut lost = Vec::new();
    let mut allowed = BTreeSet::new();
    for (id, ack) in answers {
        let leader = image.topics.partition(id.topic_id, id.partition).map(|state| state.leader);
        let Some((topic, broker @ 0..)) = image.topics.by_id(id.topic_id).zip(leader) else {
            lost.push((id, ack, Err(lock_lost("its partition is deleted, or has no leader"))));
            continue;
        };
        if allowed.insert(id.topic_id)
            && !call.may(AclOperation::Read, AclResourceType::Topic, &topic.name)
        {
            // The error does not name the topic, because a job id must not reveal it.
            return Err(HttpError::new(40301, "the caller may not READ the topic of a job"));
        }
        let group = group.clone();
        let topic = topic.name.clone();
        let lease = ShareLease { broker, group, topic, topic_id: id.topic_id, number: id.lease };
        by_leader
            .entry(broker)
            .or_default()
            .entry(lease)
            .or_default()
            .insert((id.partition, id.offset), (id, ack));
    }
    Ok((by_leader, lost))
}

async fn send(
    callers: &QueueCallers,
    call: &HttpCall,
    answers: LeaseAnswers,
) -> HttpResult<Vec<JobOutcome>> {
    let line = callers.line(call)?;
    let mut outcomes = Vec::new();
    let mut unreachable: Option<HttpError> = None;
    for (lease, jobs) in answers {
        if let Some(error) = &unreachable {
            outcomes.extend(jobs.into_values().map(|(id, ack)| (id, ack, Err(error.clone()))));
            continue;
        }
        let acks = Vec::from_iter(jobs.values().map(|(id, ack)| (id.partition, id.offset, *ack)));
        for outcome in line.acknowledge(&lease, &acks).await {
            if let Some(error) =
                outcome.result.as_ref().err().filter(|error| error.code().is_none())
            {
                unreachable = Some(error.clone().into());
            }
            let (id, ack) = jobs[&(outcome.partition.partition, outcome.offset)];
            outcomes.push((id, ack, outcome.result.map_err(refusal)));
        }
    }
    callers.give_back(call, line);
    Ok(outcomes)
}

fn refusal(error: Error) -> HttpError {
    use ErrorCode::{
        InvalidRecordState, InvalidRequest, NotLeaderOrFollower, UnknownTopicOrPartition,
    };
    match (error.code(), &error) {
        (Some(InvalidRecordState), Error::Answer { message: Some(cause), .. }) => lock_lost(cause),
        (
            Some(
                InvalidRecordState | InvalidRequest | UnknownTopicOrPartition | NotLeaderOrFollower,
            ),
            _,
        ) => lock_lost("its lock has ended"),
        _ => error.into(),
    }
}

fn lock_lost(cause: &str) -> HttpError {
    HttpError::new(LOCK_LOST, format!("the job may be delivered again: {cause}"))
}
