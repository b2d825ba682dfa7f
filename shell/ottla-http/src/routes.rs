//! The paths, and their answers.

use ottla_broker::{Dialects, PageOptions};
use ottla_env::Env;
use tokio::sync::mpsc;

use crate::exchange::PlainReply;
use crate::scrapes::{PageKind, Scrapes};

const OK: &str = "200 OK";
const NOT_FOUND: &str = "404 Not Found";
const UNAVAILABLE: &str = "503 Service Unavailable";
const PATHS: &str = "\
/metrics          this node
/metrics/cluster  offsets and consumer lag of the whole cluster
/metrics/clients  metrics that clients push to this node
/healthz          succeeds unless this node has failed
/readyz           succeeds while this node serves clients";

/// The pieces of a page, or a short reply. `scrapes` is `None` while the node starts.
pub(crate) fn answer<E: Env>(
    env: &E,
    scrapes: Option<&Scrapes<E>>,
    target: &str,
) -> Result<mpsc::Receiver<Vec<u8>>, PlainReply> {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let scrapes = scrapes.ok_or((UNAVAILABLE, "the node is starting"));
    let kind = match path.trim_end_matches('/') {
        "" => return Err((OK, PATHS)),
        "/healthz" if env.is_node_failed() => return Err((UNAVAILABLE, "the node has failed")),
        "/healthz" => return Err((OK, "alive")),
        "/readyz" => {
            scrapes?.monitor.check_ready().map_err(|reason| (UNAVAILABLE, reason))?;
            return Err((OK, "ready"));
        }
        "/metrics" => PageKind::Node,
        "/metrics/clients" => PageKind::Clients,
        "/metrics/cluster" if scrapes?.monitor.is_broker() => PageKind::Cluster,
        "/metrics/cluster" => {
            return Err((NOT_FOUND, "this node is only a controller; ask a broker"));
        }
        _ => return Err((NOT_FOUND, PATHS)),
    };
    scrapes?
        .order(kind, options(query)?)
        .ok_or((UNAVAILABLE, "too many scrapes at once; try again"))
}

fn options(query: &str) -> Result<PageOptions, PlainReply> {
    const USAGE: &str = "the parameters are names=both|strimzi|confluent and partitions=true|false";
    let mut options = PageOptions::default();
    for parameter in query.to_ascii_lowercase().split('&') {
        match parameter {
            "" | "names=both" | "partitions=true" => {}
            "names=strimzi" => options.dialects = Dialects::Strimzi,
            "names=confluent" => options.dialects = Dialects::Confluent,
            "partitions=false" => options.without_partitions = true,
            _ => return Err(("400 Bad Request", USAGE)),
        }
    }
    Ok(options)
}
