//! Plays many scripts in parallel against one broker, after waiting for its coordinators to load. A script is a sequence of
//! requests, and playing it means sending them and collecting the responses.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use ottla_protocol::json::Value;

use crate::play;
use crate::script::{RequestScript, ScriptStep, ScriptTopic};
use crate::venue::Venue;

const THREADS: usize = 8;
/// Scripts that take longer are reported.
const SLOW: Duration = Duration::from_secs(10);

/// The outcomes of each script, or the reason why it could not be played.
pub(crate) type Played = BTreeMap<String, Result<Vec<Value>, String>>;

/// Plays all scripts. `who` names the broker in progress messages.
pub(crate) fn play_all(scripts: &[&RequestScript], venue: &Venue, who: &str) -> Played {
    let run = run_name(who);
    let has_shares = scripts.iter().any(|script| script.is_about_shares());
    if let Err(error) = wake(venue, &run, has_shares) {
        return scripts.iter().map(|script| (script.name.clone(), Err(error.clone()))).collect();
    }
    let next = AtomicUsize::new(0);
    let played = Mutex::new(Played::new());
    std::thread::scope(|scope| {
        // In a cluster scripts run one by one, because each sees the changes of the others.
        for _ in 0..if venue.is_cluster() { 1 } else { THREADS } {
            scope.spawn(|| {
                loop {
                    let at = next.fetch_add(1, Ordering::Relaxed);
                    let Some(script) = scripts.get(at) else { return };
                    if at.is_multiple_of(500) && at > 0 {
                        eprintln!("{who}: {at} of {}", scripts.len());
                    }
                    let token = format!("{run}{at:04x}-");
                    let start = Instant::now();
                    let outcome = play::play(script, venue, &token);
                    if start.elapsed() > SLOW {
                        eprintln!("{who}: {} took {} s", script.name, start.elapsed().as_secs());
                    }
                    let mut played = played.lock().unwrap_or_else(|broken| broken.into_inner());
                    played.insert(script.name.clone(), outcome);
                }
            });
        }
    });
    played.into_inner().unwrap_or_else(|broken| broken.into_inner())
}

/// Returns four letters that prefix the names of this run, so that runs against the same broker do not share topics or groups. The
/// Kafka side and the Ottla side get different letters, so that both can be pointed at one Kafka broker to check that a script is
/// deterministic.
fn run_name(who: &str) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis());
    let side = u128::from(who == "kafka") * 26u128.pow(4) / 2;
    let mut rest = (now / 100 + side) % 26u128.pow(4);
    let mut name = String::new();
    for _ in 0..4 {
        name.push(char::from(b'a' + (rest % 26) as u8));
        rest /= 26;
    }
    name
}

/// Requests offsets of many groups until no coordinator is loading. Only then has Kafka created the topic for offsets.
/// With `has_shares` it does the same for the state of share groups.
fn wake(venue: &Venue, run: &str, has_shares: bool) -> Result<(), String> {
    if venue.is_cluster() {
        return Ok(());
    }
    let group = |i: usize| format!("~wake-{i}");
    let keys: Vec<String> = (0..64).map(group).collect();
    let step = |send: &str, body: Value, until: &[(&str, Value)]| ScriptStep {
        send: Some(send.to_owned()),
        body,
        until: until.iter().map(|(at, value)| ((*at).to_owned(), value.clone())).collect(),
        ..ScriptStep::default()
    };
    let known: Vec<(String, Value)> =
        (0..64).map(|i| (format!("/coordinators/{i}/errorCode"), 0.into())).collect();
    let known: Vec<(&str, Value)> = known.iter().map(|(k, v)| (k.as_str(), v.clone())).collect();
    let mut steps = vec![step(
        "FindCoordinator",
        serde_json::json!({"keyType": 0, "coordinatorKeys": keys}),
        &known,
    )];
    // Kafka fetches its first block of producer ids when a client asks for an id.
    steps.push(step(
        "InitProducerId",
        serde_json::json!({"transactionTimeoutMs": 60_000, "transactionalId": null}),
        &[("/errorCode", 0.into())],
    ));
    for group in &keys {
        steps.push(step(
            "OffsetFetch",
            serde_json::json!({"groups": [{"groupId": group, "topics": null, "memberEpoch": -1}]}),
            &[("/groups/0/errorCode", 0.into())],
        ));
    }
    let mut topics = BTreeMap::new();
    if has_shares {
        topics.insert("t".to_owned(), ScriptTopic { partitions: 1, ..ScriptTopic::default() });
        steps.push(step(
            "FindCoordinator",
            serde_json::json!({"keyType": 2, "coordinatorKeys": ["g:AAAAAAAAAAAAAAAAAAAABQ:0"]}),
            &known[..1],
        ));
        let asked = serde_json::json!([{"topicId": "$id.t", "partitions": [{"partition": 0}]}]);
        steps.extend(keys.iter().map(|group| {
            step(
                "ReadShareGroupStateSummary",
                serde_json::json!({"groupId": group, "topics": asked}),
                &[("/results/0/partitions/0/errorCode", 0.into())],
            )
        }));
    }
    let script = RequestScript { name: "wake".to_owned(), subject: None, topics, steps };
    play::play(&script, venue, &format!("{run}-")).map(drop)
}
