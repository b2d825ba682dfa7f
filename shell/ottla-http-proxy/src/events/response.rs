//! Begins a stream for one topic or for several, and ends it with the first failure of any of them.

use std::sync::Arc;

use futures_util::future::try_join_all;
use hyper::header::HeaderValue;
use ottla_http::answer::{self, HttpResponse};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http_records::topics::{self, FoundTopic};
use ottla_http_records::{filtering, leadership, views};
use ottla_protocol::acl::{AclOperation, AclResourceType};

use super::event::EventFormat;
use super::filter::StreamFilter;
use super::output::StreamOutput;
use super::recent_changes::RecentChanges;
use super::start::{self, PARTITIONS_MAX, wants_state};
use super::state::StateSource;
use super::stream::EventStream;
use super::tail::TopicTails;

pub(super) const MEDIA_TYPE: &str = "text/event-stream";
/// A browser connects again after so many milliseconds.
pub(super) const RETRY: &str = "retry: 1000\n";
const TOPICS_MAX: usize = 32;

/// The parts that all streams of a node share.
pub(super) struct SharedReaders {
    pub(super) tails: Arc<TopicTails>,
    pub(super) recent: RecentChanges,
}

enum TopicStream {
    Log(Box<EventStream>),
    State(Box<StateSource>),
}

pub(super) async fn one_topic(
    shared: Arc<SharedReaders>,
    call: HttpCall,
) -> HttpResult<HttpResponse> {
    let topic = topics::of_path(&call)?;
    let is_state = wants_state(&call);
    Box::pin(serve(shared, call, vec![(topic, is_state)])).await
}

pub(super) async fn several_topics(
    shared: Arc<SharedReaders>,
    call: HttpCall,
) -> HttpResult<HttpResponse> {
    let mut names = Vec::new();
    for list in call.queries("topics") {
        names.extend(
            list.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned),
        );
    }
    names.sort();
    names.dedup();
    if !(1..=TOPICS_MAX).contains(&names.len()) {
        return Err(HttpError::new(
            400,
            format!("name 1 to {TOPICS_MAX} topics, as in topics=A,B"),
        ));
    }
    let node = call.node()?;
    let mut topics = Vec::new();
    for name in &names {
        call.require(AclOperation::Read, AclResourceType::Topic, name)?;
        let topic = topics::find(node, name)?;
        let is_state = wants_state(&call) && views::is_compacted(node, &topic);
        topics.push((topic, is_state));
    }
    let logs = topics.iter().filter(|(_, is_state)| !is_state);
    if logs.map(|(topic, _)| topic.partitions as usize).sum::<usize>() > PARTITIONS_MAX {
        let text = format!("a stream has at most {PARTITIONS_MAX} partitions; name fewer topics");
        return Err(HttpError::new(400, text));
    }
    Box::pin(serve(shared, call, topics)).await
}

/// The last event of a stream.
pub(super) fn failure(error: &HttpError) -> String {
    format!("event: failure\ndata: {}\n\n", error.to_json())
}

/// Starts the event stream. Each topic has a flag that says whether the client gets its current keys (`from=state`) instead of its
/// log.
async fn serve(
    shared: Arc<SharedReaders>,
    call: HttpCall,
    topics: Vec<(FoundTopic, bool)>,
) -> HttpResult<HttpResponse> {
    let has = |name: &str| call.queries(name).next().is_some();
    if (has("key") || has("prefix")) && topics.iter().any(|(_, is_state)| !is_state) {
        let text = "key and prefix need from=state and compacted topics; otherwise use where";
        return Err(HttpError::new(400, text));
    }
    if wants_state(&call) && has("time") {
        return Err(HttpError::new(400, "send either from or time, not both"));
    }
    let call = Arc::new(call);
    let node = Arc::clone(call.node()?);
    leadership::require_current_metadata(&node)?;
    let filter = filtering::of_query(&call, 400)?;
    let wanted = start::format(&call)?;
    let is_alone = !call.parameter("topic").is_empty();
    let open = async |(index, (topic, is_state)): (usize, (FoundTopic, bool))| {
        let format =
            EventFormat { wanted, is_filtered: filter.is_some(), has_exact_keys: is_state };
        let named_topic = (!is_alone).then(|| topic.name.clone());
        let filter = filter.clone().map(|filter| StreamFilter::new(filter, named_topic));
        HttpResult::Ok(if is_state {
            TopicStream::State(Box::new(StateSource::open(&call, &topic, format, filter).await?))
        } else {
            let stream = EventStream::open(&call, &shared.tails, index, topic, format, filter);
            TopicStream::Log(Box::new(stream.await?))
        })
    };
    let streams = try_join_all(Vec::from_iter(topics.into_iter().enumerate().map(open))).await?;
    let mut response = answer::stream(MEDIA_TYPE, async move |sender| {
        let output = StreamOutput::new(node, sender, streams.len());
        // Send an id without data first, so that a browser that loses the stream before its first record still resumes at this
        // position.
        let mut writer = output.lock().await;
        for stream in &streams {
            if let TopicStream::Log(stream) = stream {
                stream.note_position(&mut writer);
            }
        }
        writer.push(RETRY);
        writer.push_id();
        writer.push("\n");
        writer.flush_uncounted().await;
        drop(writer);
        if let Err(error) = follow_all(streams, &call, &shared, &output).await {
            let mut writer = output.lock().await;
            writer.push(&failure(&error));
            writer.flush_uncounted().await;
        }
        Ok(())
    });
    // Without this header, nginx would buffer the events.
    response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    Ok(response)
}

/// Returns the first failure. It waits for the writer before it stops the other topics: one of them may have sent the id of an event
/// and not yet its data, and a client that resumed at that id would lose the record.
async fn follow_all(
    streams: Vec<TopicStream>,
    call: &HttpCall,
    shared: &SharedReaders,
    output: &StreamOutput,
) -> HttpResult<()> {
    let mut followers = Vec::new();
    for stream in streams {
        followers.push(async move {
            let outcome = match stream {
                TopicStream::Log(mut stream) => stream.follow(output).await,
                TopicStream::State(source) => source.follow(call, &shared.recent, output).await,
            };
            drop(output.lock().await);
            outcome
        });
    }
    let followers = followers.into_iter().map(Box::pin);
    futures_util::future::select_all(followers).await.0
}
