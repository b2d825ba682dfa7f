//! Plays one script against one broker: sends the request of each step, and returns the outcome of each step, which is usually its
//! response as JSON. It compares nothing. The "venue" is the broker or cluster that gets the requests.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use ottla_protocol::ApiKey;
use ottla_protocol::json::{Map, Value};

use crate::batch;
use crate::codec;
use crate::connection::{Received, ScriptConnection};
use crate::script::{RequestScript, ScriptStep, ScriptTopic};
use crate::venue::Venue;

/// In scripts and recorded responses, this character stands for the prefix that makes the names of a run unique.
const NAME_MARK: char = '~';
const MAIN: &str = "main";
/// Time limit for the condition of a step (`until`). The log cleaners need most of it.
const UNTIL_MAX: Duration = Duration::from_secs(45);
/// Time limit in a cluster. It may first have to notice that a node is gone, and Kafka takes long to start.
const CLUSTER_UNTIL_MAX: Duration = Duration::from_secs(90);
const PAUSE: Duration = Duration::from_millis(5);

/// State of one script that is played against a broker.
struct ScriptStage<'a> {
    venue: &'a Venue,
    /// Prefix of this run's names.
    token: String,
    connections: BTreeMap<String, ScriptConnection>,
    variables: BTreeMap<String, Value>,
    /// Requests whose responses are read later: connection, correlation id, API, version.
    pending: BTreeMap<String, (String, i32, ApiKey, i16)>,
    /// Responses that arrived while another one was awaited.
    early: BTreeMap<(String, i32), Bytes>,
}

/// Returns the outcome of each step, or an error if the script itself is wrong.
pub(crate) fn play(
    script: &RequestScript,
    venue: &Venue,
    token: &str,
) -> Result<Vec<Value>, String> {
    let mut stage = ScriptStage {
        venue,
        token: token.to_owned(),
        connections: BTreeMap::new(),
        variables: BTreeMap::new(),
        pending: BTreeMap::new(),
        early: BTreeMap::new(),
    };
    for (name, topic) in &script.topics {
        stage.make_topic(name, topic)?;
    }
    let steps = script.steps.iter().enumerate();
    let outcomes: Result<Vec<Value>, String> = steps
        .map(|(i, step)| stage.step(script, step).map_err(|error| format!("step {i}: {error}")))
        .collect();
    if script.steps.iter().any(|step| step.order.is_some()) {
        // Restores the cluster for the next script, even if this one has failed.
        stage.connections.clear();
        venue.order("settle")?;
    }
    let outcomes = outcomes?;
    stage.remove_topics(script);
    Ok(outcomes)
}

impl ScriptStage<'_> {
    fn step(&mut self, script: &RequestScript, step: &ScriptStep) -> Result<Value, String> {
        if let Some(label) = &step.awaits {
            let (on, id, key, version) = self
                .pending
                .remove(label)
                .ok_or_else(|| format!("no request is called {label}"))?;
            let outcome = self.answer(&on, id, key, version)?;
            return self.finish(step, key, outcome);
        }
        if let Some(order) = &step.order {
            self.venue.order(order)?;
            return Ok(named_value("order", Value::Bool(true)));
        }
        let on = step.on.as_deref().unwrap_or(MAIN).to_owned();
        let on = step.node.map_or(on.clone(), |node| format!("{on}@{node}"));
        if let Some(raw) = &step.raw {
            return self.raw(&on, step, raw);
        }
        let (code, key, version) = self.target(script, step)?;
        let start = Instant::now();
        loop {
            let id = self.send(&on, step, code, key, version)?;
            if let Some(label) = &step.later {
                let key = key.ok_or("the answer to an unknown API cannot be awaited")?;
                self.pending.insert(label.clone(), (on, id, key, version));
                return Ok(named_value("sent", Value::Bool(true)));
            }
            if step.mute {
                return Ok(named_value("sent", Value::Bool(true)));
            }
            let known = key.unwrap_or(ApiKey::ApiVersions);
            let outcome = self.answer(&on, id, known, version)?;
            let answer = outcome.get(known.name()).cloned().unwrap_or(Value::Null);
            let answer = if step.until.is_empty() { answer } else { with_records(answer) };
            let holds = |(at, wanted): (&String, &Value)| {
                answer.pointer(at).is_some_and(|found| are_same(found, wanted))
            };
            if step.until.iter().all(holds) {
                return self.finish(step, known, outcome);
            }
            if start.elapsed() > self.patience() {
                return Err(format!(
                    "the answer did not become {:?} in time: {answer}",
                    step.until
                ));
            }
            std::thread::sleep(PAUSE);
        }
    }

    /// Returns the API's number, its key if it exists, and the version.
    fn target(
        &self,
        script: &RequestScript,
        step: &ScriptStep,
    ) -> Result<(i16, Option<ApiKey>, i16), String> {
        if let Some(code) = step.key {
            return Ok((code, ApiKey::from_i16(code), step.version.unwrap_or(0)));
        }
        let name = step.send.as_ref().ok_or("the step has no request")?;
        let key = codec::api(name).ok_or_else(|| format!("unknown API {name}"))?;
        let version = match (step.version, script.subject) {
            (Some(version), _) => version,
            (None, Some((subject, version))) if subject == key => version,
            _ => *codec::served(key).end(),
        };
        Ok((key.code(), Some(key), version))
    }

    fn send(
        &mut self,
        on: &str,
        step: &ScriptStep,
        code: i16,
        key: Option<ApiKey>,
        version: i16,
    ) -> Result<i32, String> {
        let mut body = match (&step.hex, key) {
            (Some(hex), _) => batch::unhex(hex)?,
            (None, Some(key)) => {
                let body = match &step.body {
                    Value::Null => Value::Object(Map::new()),
                    body => self.fill_in(body)?,
                };
                codec::request(key, version, &body)?.to_vec()
            }
            (None, None) => Vec::new(),
        };
        body.extend(batch::unhex(&step.tail)?);
        let client = step.client.clone().unwrap_or_else(|| "differential".to_owned());
        let connection = self.connection(on)?;
        connection.correlation_id += 1;
        let id = connection.correlation_id;
        let mut frame = codec::header(code, version, id, &client);
        frame.extend(body);
        connection.send(&frame);
        Ok(id)
    }

    fn raw(&mut self, on: &str, step: &ScriptStep, raw: &str) -> Result<Value, String> {
        let bytes = batch::unhex(raw)?;
        let connection = self.connection(on)?;
        match step.framed {
            true => connection.send(&bytes),
            false => connection.send_raw(&bytes),
        }
        if step.half_close {
            connection.half_close();
        }
        if step.mute {
            return Ok(named_value("sent", Value::Bool(true)));
        }
        let received = connection.receive();
        Ok(match received {
            Received::Frame(frame) => {
                let hex: String = frame.iter().map(|byte| format!("{byte:02x}")).collect();
                named_value("frame", hex.into())
            }
            other => self.lost(on, &other),
        })
    }

    /// Waits for the response with this correlation id. Keeps others for later.
    fn answer(&mut self, on: &str, id: i32, key: ApiKey, version: i16) -> Result<Value, String> {
        let frame = loop {
            if let Some(frame) = self.early.remove(&(on.to_owned(), id)) {
                break frame;
            }
            match self.connection(on)?.receive() {
                Received::Frame(frame) => {
                    let Some(head) = frame.first_chunk::<4>() else {
                        return Ok(named_value("frame", "".into()));
                    };
                    self.early.insert((on.to_owned(), i32::from_be_bytes(*head)), frame);
                }
                other => return Ok(self.lost(on, &other)),
            }
        };
        // If a broker does not support the request's version, it responds in version 0.
        let known = if codec::served(key).contains(&version) { version } else { 0 };
        let body = codec::strip_header(key, known, frame)?;
        let answer = codec::response(key, known, body.clone());
        let answer = match (answer, key) {
            (Err(_), ApiKey::ApiVersions) => codec::response(key, 0, body),
            (answer, _) => answer,
        };
        Ok(match answer {
            Ok(answer) => named_value(key.name(), answer),
            Err(error) => named_value("undecodable", error.into()),
        })
    }

    fn lost(&mut self, on: &str, received: &Received) -> Value {
        self.connections.remove(on);
        match received {
            Received::Silence => named_value("silence", Value::Bool(true)),
            _ => named_value("closed", Value::Bool(true)),
        }
    }

    /// Captures variables from the response, and replaces the names of this run.
    fn finish(
        &mut self,
        step: &ScriptStep,
        key: ApiKey,
        mut outcome: Value,
    ) -> Result<Value, String> {
        let answer = outcome.get(key.name());
        for (name, at) in &step.capture {
            let value = answer.and_then(|answer| answer.pointer(at)).cloned();
            let value = value
                .ok_or_else(|| format!("the answer has no {at} to capture as {name}: {outcome}"))?;
            self.variables.insert(name.clone(), value);
        }
        if let (Some(at), Some(answer)) = (&step.mine, outcome.get_mut(key.name()))
            && let Some(Value::Array(list)) = answer.pointer_mut(at)
        {
            list.retain(|element| element.to_string().contains(&self.token));
        }
        if step.quiet {
            return Ok(named_value("quiet", Value::Bool(true)));
        }
        let outcome = self.anonymous(outcome);
        let part = step.only.as_ref().and_then(|at| outcome.get(key.name())?.pointer(at));
        Ok(part.map(|part| named_value("only", part.clone())).unwrap_or(outcome))
    }

    fn connection(&mut self, on: &str) -> Result<&mut ScriptConnection, String> {
        if !self.connections.contains_key(on) {
            let node = on.rsplit_once('@').and_then(|(_, node)| node.parse().ok()).unwrap_or(1);
            let address = self.venue.address(node)?;
            self.connections.insert(on.to_owned(), ScriptConnection::open(address)?);
        }
        self.connections.get_mut(on).ok_or_else(|| "no connection".to_owned())
    }

    /// Inserts names, variables and batches into a body.
    fn fill_in(&self, body: &Value) -> Result<Value, String> {
        Ok(match body {
            Value::String(text) => match text.strip_prefix('$') {
                Some(name) => {
                    let value = self.variables.get(name).cloned();
                    value.ok_or_else(|| format!("unknown variable {name}"))?
                }
                None => text.replace(NAME_MARK, &self.token).into(),
            },
            Value::Array(values) => {
                values.iter().map(|value| self.fill_in(value)).collect::<Result<_, _>>()?
            }
            Value::Object(fields) => {
                let mut filled = Map::new();
                for (name, value) in fields {
                    let mut value = self.fill_in(value)?;
                    if let ("records", Value::Array(batches)) = (name.as_str(), &value) {
                        value = batch::base64(&batch::build(batches)?);
                    }
                    filled.insert(name.clone(), value);
                }
                Value::Object(filled)
            }
            other => other.clone(),
        })
    }

    /// The reverse of [`Self::fill_in`]: makes the value independent of this run.
    fn anonymous(&self, value: Value) -> Value {
        match value {
            Value::String(text) => {
                let known = self.variables.iter().find(|(_, known)| known.as_str() == Some(&text));
                match known {
                    Some((name, _)) if !text.is_empty() => format!("${name}").into(),
                    _ => text.replace(&self.token, "~").into(),
                }
            }
            Value::Array(values) => values.into_iter().map(|v| self.anonymous(v)).collect(),
            Value::Object(fields) => {
                let shown = |(name, value): (String, Value)| {
                    let value = described(&name, &value).unwrap_or(value);
                    // Producer ids differ between clusters. An id that the script has captured is replaced by the name of its
                    // variable.
                    let known = self.variables.iter().find(|(_, known)| **known == value);
                    match known.filter(|_| name == "producerId" && value.is_number()) {
                        Some((known, _)) => (name, format!("${known}").into()),
                        None => (name, self.anonymous(value)),
                    }
                };
                Value::Object(fields.into_iter().map(shown).collect())
            }
            other => other,
        }
    }

    fn make_topic(&mut self, name: &str, topic: &ScriptTopic) -> Result<(), String> {
        let mut configs = topic.configs.clone();
        // The records of scripts have old timestamps, so retention must not delete them.
        configs.entry("retention.ms".to_owned()).or_insert_with(|| "-1".to_owned());
        let configs: Vec<Value> = configs
            .iter()
            .map(|(name, value)| serde_json::json!({"name": name, "value": value}))
            .collect();
        let assignments: Vec<Value> = (0i32..)
            .zip(&topic.assignments)
            .map(|(i, ids)| serde_json::json!({"partitionIndex": i, "brokerIds": ids}))
            .collect();
        let (partitions, factor) = match assignments.is_empty() {
            true => (topic.partitions, 1),
            false => (-1, -1),
        };
        let body = serde_json::json!({"timeoutMs": 10_000, "topics": [{
            "name": format!("~{name}"), "numPartitions": partitions, "replicationFactor": factor,
            "configs": configs, "assignments": assignments}]});
        let made = self.call(ApiKey::CreateTopics, body)?;
        if made.pointer("/topics/0/errorCode") != Some(&0.into()) {
            return Err(format!("cannot create topic {name}: {made}"));
        }
        let id = made.pointer("/topics/0/topicId").cloned().unwrap_or(Value::Null);
        self.variables.insert(format!("id.{name}"), id);
        if self.venue.is_cluster() {
            return self.await_topic(name);
        }
        let partitions: Vec<Value> = (0..topic.partitions)
            .map(|i| serde_json::json!({"partitionIndex": i, "currentLeaderEpoch": -1, "timestamp": -1}))
            .collect();
        let body = serde_json::json!({"replicaId": -1, "topics": [{
            "name": format!("~{name}"), "partitions": partitions}]});
        let start = Instant::now();
        loop {
            let listed = self.call(ApiKey::ListOffsets, body.clone())?;
            let partitions = listed.pointer("/topics/0/partitions").and_then(Value::as_array);
            let led = |list: &Vec<Value>| list.iter().all(|p| p["errorCode"] == 0);
            if partitions.is_some_and(led) {
                return Ok(());
            }
            if start.elapsed() > UNTIL_MAX {
                return Err(format!("topic {name} has no leader: {listed}"));
            }
            std::thread::sleep(PAUSE);
        }
    }

    /// Waits until every node knows a topic.
    fn await_topic(&mut self, name: &str) -> Result<(), String> {
        let body = serde_json::json!({"topics": [{"name": format!("~{name}")}],
            "allowAutoTopicCreation": false});
        for node in 1..=self.venue.nodes() {
            let step = ScriptStep {
                send: Some("Metadata".to_owned()),
                version: Some(9),
                node: Some(node),
                body: body.clone(),
                until: BTreeMap::from([("/topics/0/errorCode".to_owned(), 0.into())]),
                ..ScriptStep::default()
            };
            let script = RequestScript {
                name: String::new(),
                subject: None,
                topics: BTreeMap::new(),
                steps: Vec::new(),
            };
            self.step(&script, &step)?;
        }
        Ok(())
    }

    fn patience(&self) -> Duration {
        if self.venue.is_cluster() { CLUSTER_UNTIL_MAX } else { UNTIL_MAX }
    }

    /// Deletes the script's topics, to keep the broker small. Errors are ignored.
    fn remove_topics(&mut self, script: &RequestScript) {
        let names: Vec<Value> = script
            .topics
            .keys()
            .map(|name| serde_json::json!({"name": format!("~{name}"), "topicId": "AAAAAAAAAAAAAAAAAAAAAA"}))
            .collect();
        if !names.is_empty() {
            let body = serde_json::json!({"topics": names, "timeoutMs": 10_000});
            let _ = self.call(ApiKey::DeleteTopics, body);
        }
    }

    fn call(&mut self, key: ApiKey, body: Value) -> Result<Value, String> {
        let step = ScriptStep { body, ..ScriptStep::default() };
        let version = *codec::served(key).end();
        let id = self.send("stage", &step, key.code(), Some(key), version)?;
        let outcome = self.answer("stage", id, key, version)?;
        Ok(outcome.get(key.name()).cloned().unwrap_or(outcome))
    }
}

/// Whether a value matches the condition of a step. The order of lists does not matter.
fn are_same(found: &Value, wanted: &Value) -> bool {
    let sorted = |list: &[Value]| {
        let mut list: Vec<String> = list.iter().map(Value::to_string).collect();
        list.sort_unstable();
        list
    };
    match (found, wanted) {
        (Value::Array(found), Value::Array(wanted)) => sorted(found) == sorted(wanted),
        (found, wanted) => found == wanted,
    }
}

fn named_value(what: &str, value: Value) -> Value {
    Value::Object(Map::from_iter([(what.to_owned(), value)]))
}

/// The description of fetched batches, if a field has them.
fn described(name: &str, value: &Value) -> Option<Value> {
    let bytes = if name == "records" { batch::from_base64(value) } else { None };
    bytes.map(|bytes| batch::describe(&bytes))
}

/// A response with descriptions in place of batches.
fn with_records(answer: Value) -> Value {
    match answer {
        Value::Array(values) => values.into_iter().map(with_records).collect(),
        Value::Object(fields) => {
            let shown = |(name, value): (String, Value)| match described(&name, &value) {
                Some(records) => (name, records),
                None => (name, with_records(value)),
            };
            Value::Object(fields.into_iter().map(shown).collect())
        }
        other => other,
    }
}
