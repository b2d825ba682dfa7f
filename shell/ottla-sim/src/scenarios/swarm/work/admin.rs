//! Administrators: they delete records, delete topics and create them again, and add partitions.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_client::admin::{ConfigChange, Resource};
use ottla_client::{Admin, Isolation, Lane, NewTopic, OffsetSpec, Target, TopicPartition};
use ottla_env::Env;
use ottla_env::sim::{Random, SimEnv};
use ottla_judge::What;
use ottla_protocol::messages::DeleteTopicsRequest;
use ottla_protocol::messages::delete_topics_request::DeleteTopicState;
use ottla_protocol::{ErrorCode, Str, Uuid};

use super::{
    FLEETING, GROWING, GROWN_MAX, REQUEST_LIMIT, RETRY, STEADY, SwarmSetup, TRIMMED, connect,
    pause, place,
};

/// Longest pause between two calls.
const PAUSE_MS: u64 = 5_000;

/// Deletes records at the beginning of `TRIMMED` until the run stops.
pub(super) async fn trim(env: SimEnv, setup: Arc<SwarmSetup>, mut random: Random) {
    let who = "trimmer";
    let admin = Admin::new(connect(&env, &setup.bootstrap));
    let partition = TopicPartition::new(TRIMMED, 0);
    let at = place(TRIMMED, 0);
    while !setup.is_stopping() {
        pause(&env, &mut random, PAUSE_MS).await;
        let asked = [(partition.clone(), OffsetSpec::Latest)];
        let found = admin.list_offsets(&asked, Isolation::ReadUncommitted).await;
        let end = found.ok().and_then(|found| found.get(&partition).map(|found| found.offset));
        let Some(end) = end.filter(|end| *end > 0) else { continue };
        let before = 1 + random.below(end as u64) as i64;
        setup.recorder.note(env.now(), who, What::TryDelete { at, o: before });
        if admin.delete_records(&partition, before).await.is_ok() {
            setup.recorder.note(env.now(), who, What::Deleted { at, o: before });
        }
    }
}

/// Deletes `FLEETING` and creates it again until the run stops.
pub(super) async fn recreate(env: SimEnv, setup: Arc<SwarmSetup>, mut random: Random) {
    let admin = Admin::new(connect(&env, &setup.bootstrap));
    while !setup.is_stopping() {
        pause(&env, &mut random, PAUSE_MS).await;
        recreate_once(&setup, &admin).await;
    }
}

/// Deletes the topic `FLEETING` and creates it again. Retries each step until its outcome is known.
///
/// A request whose response was lost may take effect much later. So a deletion names the topic's id, and cannot hit a
/// successor. A late creation can only succeed between the two steps, where it does the work of the second.
pub(in super::super) async fn recreate_once<E: Env>(setup: &SwarmSetup, admin: &Admin<E>) {
    let env = admin.client().env();
    let who = "remaker";
    let topic = FLEETING;
    let former = setup.fleeting_ids.lock().clone();
    let Some(&current) = former.last() else { return };
    setup.topic_generation.fetch_add(1, Ordering::Relaxed);
    setup.recorder.note(env.now(), who, What::TryDeleteTopic { topic, id: "" });
    setup.tier.lock().deleted.push((current, env.now()));
    let new = NewTopic { configs: setup.tier_settings(), ..NewTopic::new(topic).partitions(1) };
    let id = loop {
        if delete(admin, current).await {
            let id = match admin.create_topic(&new, false).await {
                Ok(id) => Some(id),
                Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => {
                    admin.describe_topic(&Str::from(topic)).await.ok().map(|topic| topic.id)
                }
                Err(_) => None,
            };
            // A broker with stale metadata reports the id of a deleted topic.
            if let Some(id) = id.filter(|id| !former.contains(id)) {
                break id;
            }
        }
        env.sleep(RETRY).await;
    };
    setup.fleeting_ids.lock().push(id);
    setup.recorder.note(env.now(), who, What::TopicDeleted { topic, id: "" });
    setup.recorder.note(env.now(), who, What::TopicCreated { topic, id: &format!("{id:?}") });
    setup.topic_generation.fetch_add(1, Ordering::Relaxed);
}

/// Deletes the topic with this id. Returns whether the controller says that it is gone.
async fn delete<E: Env>(admin: &Admin<E>, topic_id: Uuid) -> bool {
    let request = DeleteTopicsRequest {
        topics: vec![DeleteTopicState { name: None, topic_id, ..DeleteTopicState::default() }],
        timeout_ms: REQUEST_LIMIT.as_millis() as i32,
        ..DeleteTopicsRequest::default()
    };
    let answer = admin.client().call(Target::Controller, Lane::default(), &request, REQUEST_LIMIT);
    let code = answer.await.ok().and_then(|answer| Some(answer.responses.first()?.error_code));
    code.is_some_and(|code| code == 0 || code == ErrorCode::UnknownTopicId.code())
}

/// Adds partitions to `GROWING` or changes a setting, until the run stops.
pub(super) async fn grow(env: SimEnv, setup: Arc<SwarmSetup>, mut random: Random) {
    let admin = Admin::new(connect(&env, &setup.bootstrap));
    while !setup.is_stopping() {
        pause(&env, &mut random, PAUSE_MS).await;
        let grown = setup.grown.load(Ordering::Relaxed);
        if grown < GROWN_MAX && random.chance(50) {
            let name = Str::from(GROWING);
            let count = grown + 1;
            let done = match admin.create_partitions(&name, count, false).await {
                Ok(()) => true,
                // An earlier request may have succeeded although its response was lost.
                Err(error) => error.code() == Some(ErrorCode::InvalidPartitions),
            };
            if done {
                setup.grown.store(count, Ordering::Relaxed);
            }
            continue;
        }
        let bytes = random.between(1 << 20, 1 << 24).to_string();
        let change = ConfigChange::Set("max.message.bytes".into(), bytes.into());
        let resource = Resource::Topic(STEADY.into());
        let _ = admin.alter_configs(&resource, &[change], false).await;
    }
}
