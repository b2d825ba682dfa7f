//! `ottla cluster why-slow`: watches the brokers for some seconds, and lists the waits of produce and fetch requests.

use std::time::Duration;

use clap::Args;
use ottla_client::Admin;
use ottla_client::admin::{RequestWaits, WaitShare, WaitSplit};
use ottla_env::Env;
use ottla_env::os::OsEnv;
use serde_json::{Value, json};

use super::{ClusterFlags, CommandResult, Format, table};
use crate::exit::Exit;
use crate::{output, units};

/// Brokers time all acknowledgements for two minutes after each request for the counters, so a long measurement must repeat the
/// request.
const ASK_EVERY: Duration = Duration::from_secs(60);
/// A wait that averages less than this per request is too short to slow an application down, whatever its share of the total.
const NOTABLE_MS: f64 = 1.0;

#[derive(Debug, Args)]
pub struct WhySlow {
    /// Watch the requests for this long.
    #[arg(long, value_name = "SECONDS", default_value = "5", value_parser = units::seconds)]
    seconds: Duration,
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
    #[command(flatten)]
    pub(super) connection: ClusterFlags,
}

pub(super) async fn show(admin: &Admin<OsEnv>, flags: &WhySlow) -> CommandResult {
    let first = admin.waits().await?;
    if let Some(error) = first.failed.values().next().filter(|_| !first.has_reports()) {
        return Err(error.clone().into());
    }
    let mut left = flags.seconds;
    let split = loop {
        admin.client().env().sleep(left.min(ASK_EVERY)).await;
        left = left.saturating_sub(ASK_EVERY);
        let reading = admin.waits().await?;
        if left.is_zero() {
            break reading.since(&first);
        }
    };
    output::print(&match flags.output {
        Format::Text => text(&split),
        Format::Json => format!("{:#}\n", json(&split)),
        Format::Jsonl => format!("{}\n", json(&split)),
    });
    for (broker, error) in &split.failed {
        let line = format!("error: the waits on broker {broker} are missing: {error}");
        output::eprint_line(&output::escape_control(&line));
    }
    Ok(if split.failed.is_empty() { Exit::Done } else { Exit::Failed })
}

fn text(split: &WaitSplit) -> String {
    let parts = [("produce", &split.produce), ("fetch", &split.fetch)].map(|(name, side)| {
        let mut text = format!("{name}: {} requests in {:.1} s\n", side.requests, split.seconds);
        let mut table = table::table(&["WAIT", "NODE", "SHARE", "MS/REQUEST", "LIKELY CURE"]);
        for one in &side.waits {
            table.add_row([
                one.wait.to_owned(),
                one.node.map_or("-".to_owned(), |id| id.to_string()),
                format!("{:.0}%", one.share * 100.0),
                one.request_ms.map_or("-".to_owned(), |millis| format!("{millis:.2}")),
                if is_notable(one) { one.cure.clone() } else { "-".to_owned() },
            ]);
        }
        if !side.waits.is_empty() {
            text.push_str(&table::text(&table));
        }
        text
    });
    format!("{}\n\n{}", verdict(split), parts.join("\n"))
}

/// A wait with no completed request belongs to a request that is still in progress, so it counts as notable.
fn is_notable(wait: &WaitShare) -> bool {
    wait.request_ms.is_none_or(|millis| millis >= NOTABLE_MS)
}

fn verdict(split: &WaitSplit) -> String {
    let sides = [("Produce", &split.produce), ("Fetch", &split.fetch)];
    let waits = sides.iter().flat_map(|(name, side)| side.waits.iter().map(move |one| (name, one)));
    let longest =
        waits.filter(|(_, one)| is_notable(one)).max_by(|a, b| a.1.seconds.total_cmp(&b.1.seconds));
    match longest {
        Some((name, one)) => {
            let time =
                one.request_ms.map_or(String::new(), |millis| format!(", {millis:.1} ms each"));
            format!("{name} requests wait longest for the {}{time}. {}", one.wait, one.cure)
        }
        None if !split.failed.is_empty() => {
            "The brokers that have answered are not slow, but others have not answered.".to_owned()
        }
        None if split.produce.requests + split.fetch.requests == 0 => {
            "No client has produced or fetched. Run this command while the application is slow."
                .to_owned()
        }
        None => format!(
            "The brokers are not slow: no wait takes {NOTABLE_MS} ms of a request. Look at the clients and the network."
        ),
    }
}

fn json(split: &WaitSplit) -> Value {
    let side = |side: &RequestWaits| {
        let waits = side.waits.iter().map(|one| {
            json!({
                "wait": one.wait,
                "node": one.node,
                "seconds": one.seconds,
                "share": one.share,
                "ms_per_request": one.request_ms,
                "cure": one.cure,
            })
        });
        json!({ "requests": side.requests, "waits": waits.collect::<Vec<_>>() })
    };
    json!({
        "verdict": verdict(split),
        "seconds": split.seconds,
        "produce": side(&split.produce),
        "fetch": side(&split.fetch),
        "missing_brokers": split.failed.keys().collect::<Vec<_>>(),
    })
}
