//! Writes a stream of records. Each JSON object of the request gets one in the response, in the same order, as soon as
//! its record is committed.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::body::Incoming;
use hyper::header::CONTENT_ENCODING;
use ottla_env::Env;
use ottla_http::answer::{self, HttpResponse, JSON};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::fields::{self, Posted};
use ottla_http::request_body::{self, BODY_COPIES};
use ottla_http::work::{self, SHORT_BYTES_MAX};
use tokio::sync::oneshot;

use super::answers::WaitingAnswers;
use super::links::ClusterCall;
use super::objects::{NotAnObject, ObjectSplitter};
use super::record::{self, RECORDS_MAX, StreamedRecord};
use crate::proxy::producers::RECORD_OVERHEAD_BYTES;
use crate::proxy::state::ProxyState;

/// Time limit for the next bytes of the request.
const SILENCE_MAX: Duration = Duration::from_secs(300);
/// Time limit for a client to read responses once their buffer is full. It is shorter than the connection's own limit.
const UNREAD_MAX: Duration = Duration::from_secs(30);
/// Time limit for the rest of a request whose stream has ended with an error.
const DISCARD_MAX: Duration = Duration::from_secs(30);

struct RecordStream {
    state: Arc<ProxyState>,
    call: HttpCall,
    /// `None` after the end of the request.
    body: Option<Incoming>,
    splitter: ObjectSplitter,
}

pub(super) async fn serve(state: Arc<ProxyState>, call: HttpCall) -> HttpResult<HttpResponse> {
    let ClusterCall { mut call, .. } = ClusterCall::new(call)?;
    state.producers.writer(&call).await?;
    let node = Arc::clone(call.node()?);
    let body = call.stream.take();
    let mut stream = RecordStream { state, call, body, splitter: ObjectSplitter::default() };
    let headers = &stream.call.head.headers;
    if let Some(packed) = stream.body.take_if(|_| headers.contains_key(CONTENT_ENCODING)) {
        let read = request_body::read(&node.env, &node.memory, headers, packed, usize::MAX);
        stream.splitter.push(&read.await?.0);
    }
    // Read from the body before the response begins, because a client that has sent `Expect: 100-continue` waits for that.
    stream.receive().await?;
    if stream.body.is_none() && stream.splitter.waiting_bytes() == 0 {
        return Err(HttpError::new(400, "the body is empty; send a JSON object for each record"));
    }
    let answers = WaitingAnswers::new(node.memory.hold(0)?, request_body::bytes_max(&node));
    let answers = Arc::new(answers);
    let (has_client, client_is_gone) = oneshot::channel::<()>();
    let waiting = Arc::clone(&answers);
    // Use a separate task, because the connection does not poll a response that its client does not read.
    drop(node.env.spawn_for_client("http records", async move {
        tokio::select! {
            biased;
            _gone = client_is_gone => {}
            () = stream.run(&waiting) => {}
        }
        stream.discard_rest().await;
    }));
    Ok(answer::stream(JSON, async move |sender| {
        let _has_client = has_client;
        while let Some(lines) = answers.take().await {
            sender.send(lines?).await;
        }
        Ok(())
    }))
}

impl RecordStream {
    async fn run(&mut self, answers: &WaitingAnswers) {
        if let Err(error) = self.write_all(answers).await {
            answers.add(&(error.to_json() + "\r\n"));
        }
        answers.complete();
    }

    /// Reads and discards the rest of the request. Otherwise a client that is still sending would never read the responses, which
    /// tell it which records were written.
    async fn discard_rest(self) {
        let RecordStream { call: HttpCall { env, .. }, body: Some(mut body), splitter, .. } = self
        else {
            return;
        };
        drop(splitter);
        let discarding =
            async { while let Ok(Some(_)) = request_body::next_chunk(&mut body).await {} };
        let _closed_then = env.timeout(DISCARD_MAX, discarding).await;
    }

    /// Takes the next piece of the request.
    async fn receive(&mut self) -> HttpResult<()> {
        let Some(open) = &mut self.body else { return Ok(()) };
        let piece = self.call.env.timeout(SILENCE_MAX, request_body::next_chunk(open)).await;
        let silent = |_| HttpError::new(408, "the stream was silent for too long; open another");
        match piece.map_err(silent)?? {
            Some(piece) => self.splitter.push(&piece),
            None => self.body = None,
        }
        Ok(())
    }

    async fn write_all(&mut self, answers: &WaitingAnswers) -> HttpResult<()> {
        let node = Arc::clone(self.call.node()?);
        let broken = || HttpError::new(400, "the body must be a sequence of JSON objects");
        let unread = |_| {
            let advice = "send them again, and read the answers while you send";
            let text = format!(
                "the records from here on are not written: too many answers wait; {advice}"
            );
            HttpError::new(413, text)
        };
        let mut memory = node.memory.hold(0)?;
        let bytes_max = request_body::bytes_max(&node);
        loop {
            let waiting = self.splitter.waiting_bytes();
            let is_long = self.splitter.unscanned_bytes() > SHORT_BYTES_MAX;
            let (objects, end) = work::aside(is_long, || self.next_objects());
            memory.resize(waiting * BODY_COPIES + objects.len() * RECORD_OVERHEAD_BYTES)?;
            if !objects.is_empty() {
                node.env.timeout(UNREAD_MAX, answers.has_room()).await.map_err(unread)?;
                self.call.check_login()?;
                answers.add(&self.write(&objects).await?);
            }
            match end.map_err(|NotAnObject| broken())? {
                () if objects.len() == RECORDS_MAX => {}
                () if self.body.is_none() => {
                    return if self.splitter.is_inside() { Err(broken()) } else { Ok(()) };
                }
                () if self.splitter.waiting_bytes() > bytes_max => {
                    return Err(request_body::too_large(bytes_max));
                }
                () => {
                    // Only the text of the next object stays in memory while a slow client sends its rest.
                    drop(objects);
                    memory.resize(self.splitter.waiting_bytes())?;
                    self.receive().await?;
                }
            }
        }
    }

    /// The whole objects that have arrived, [`RECORDS_MAX`] at most, and whether the stream goes on after them.
    fn next_objects(&mut self) -> (Vec<Bytes>, Result<(), NotAnObject>) {
        let mut objects = Vec::new();
        while objects.len() < RECORDS_MAX {
            match self.splitter.next() {
                Ok(Some(object)) => objects.push(object),
                Ok(None) => break,
                Err(fault) => return (objects, Err(fault)),
            }
        }
        (objects, Ok(()))
    }

    /// Returns the lines of the response.
    async fn write(&self, objects: &[Bytes]) -> HttpResult<String> {
        let bytes = objects.iter().map(Bytes::len).sum();
        let (posted, warnings): (Vec<_>, Vec<_>) =
            work::aside(bytes > SHORT_BYTES_MAX, || objects.iter().map(|one| read(one)).unzip());
        let answers = record::write((&self.state, &self.call), posted, bytes).await?;
        let mut lines = String::new();
        for (answer, warning) in answers.into_iter().zip(warnings) {
            let line = answer.map(|mut answer| {
                answer["error_code"] = 200.into();
                // The response headers are already sent, so the warning cannot be a header.
                if let Some(text) = warning {
                    answer["warning"] = text.as_str().into();
                    self.call.warn(text);
                }
                answer.to_string()
            });
            lines.extend([&line.unwrap_or_else(|error| error.to_json()), "\r\n"]);
        }
        Ok(lines)
    }
}

/// A record, and a warning about its unknown fields.
fn read(object: &[u8]) -> (HttpResult<StreamedRecord<'_>>, Option<String>) {
    let wrong = |fault: &dyn std::fmt::Display| {
        (Err(HttpError::new(400, format!("this is not a record: {fault:.300}"))), None)
    };
    match fields::parse::<Posted<StreamedRecord<'_>>>(object) {
        Err(error) => wrong(&error.to_string()),
        Ok((Posted(record), warning)) if record.id.is_none() => (Ok(record), warning),
        Ok((record, _)) if record.value.is_none() => {
            wrong(&r#"the field "id" is unknown, and "value" is missing"#)
        }
        Ok((Posted(record), Some(warning))) => (Ok(record), Some(warning + ", id")),
        Ok((Posted(record), None)) => (Ok(record), Some(format!("{}: id", fields::IGNORED))),
    }
}
