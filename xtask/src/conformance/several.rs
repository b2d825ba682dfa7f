//! Runs the clients against a cluster, optionally while its nodes are restarted one after the other.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use super::{ClientResult, ConformanceClient, ConformanceOptions, ConformanceTarget};
use crate::cluster::TestCluster;
use crate::cluster::network::TestNetwork;
use crate::cluster::node::{NodeSpec, Software};
use crate::files;

const START_LIMIT: Duration = Duration::from_secs(60);
/// Metadata version that Kafka's tools can read. Its metadata shell rejects levels above its own release, and Maven
/// Central has no shell of 4.4.
const TOOLS_LEVEL: &str = "4.3-IV0";

/// Runs the clients against a cluster. The tests of Kafka's cluster tools get a cluster of their own, because they need a metadata
/// version without dead letters, and because the metadata shell would time out on a long log.
pub(super) fn run(options: &ConformanceOptions) -> Result<Vec<ClientResult>, String> {
    let is_tool = |client: &&ConformanceClient| client.nodes > 1 && options.run.is_none();
    let (tools, others): (Vec<_>, Vec<_>) = options.clients.iter().copied().partition(is_tool);
    let mut rows = Vec::new();
    for (clients, level) in [(others, None), (tools, Some(TOOLS_LEVEL))] {
        if !clients.is_empty() {
            rows.extend(on_new_cluster(options, &clients, level)?);
        }
    }
    Ok(rows)
}

/// Starts a cluster with this metadata version, runs the clients, and stops the cluster.
fn on_new_cluster(
    options: &ConformanceOptions,
    clients: &[&'static ConformanceClient],
    level: Option<&str>,
) -> Result<Vec<ClientResult>, String> {
    let node_spec = NodeSpec::new(software(options)?, true, true);
    let node_specs = vec![node_spec; usize::from(options.nodes)];
    let folder = files::scratch("conformance")?;
    let network = TestNetwork::loopback(options.nodes)?;
    let mut more = vec!["auto.create.topics.enable=true".to_string()];
    more.extend(super::SETTINGS.map(str::to_owned));
    // Allow a long delay. On a busy machine a follower would otherwise drop out of the ISR, which the checks compare.
    more.push("ottla.replica.delay.max.ms=10000".to_owned());
    more.extend(level.map(|level| format!("ottla.metadata.version={level}")));
    let mut cluster = TestCluster::prepare(&node_specs, network, &folder, &more, false)?;
    println!("{} nodes answer after {} ms", options.nodes, cluster.start()?.as_millis());
    let target = ConformanceTarget {
        bootstrap: cluster.bootstrap(),
        data: cluster.node(1).data().swap_remove(0),
        nodes: options.nodes,
        restarting: options.restarting,
    };
    let over = AtomicBool::new(false);
    let (rows, restarts) = std::thread::scope(|scope| {
        let restarting = scope.spawn(|| match options.restarting {
            true => restart(&mut cluster, options, &over),
            false => Ok(0),
        });
        let rows = super::run_on(&target, clients, options);
        over.store(true, Ordering::Relaxed);
        (rows, restarting.join())
    });
    if options.restarting {
        println!("restarts: {}", restarts.map_err(|_| "the thread that restarts nodes panicked")??);
    }
    cluster.stop();
    let _ = std::fs::remove_dir_all(&folder);
    Ok(rows)
}

fn software(options: &ConformanceOptions) -> Result<Software, String> {
    if let Some(version) = &options.kafka {
        return Ok(Software::Kafka { libs: harness::kafka::jars(version)? });
    }
    Ok(Software::Ottla { binary: harness::ottla_binary(options.binary.as_ref())? })
}

/// Restarts one node after the other until `over` is set. Returns the number of restarts.
fn restart(
    cluster: &mut TestCluster,
    options: &ConformanceOptions,
    over: &AtomicBool,
) -> Result<u64, String> {
    let mut count = 0;
    let mut id = 1;
    let is_over = || over.load(Ordering::Relaxed).then_some(());
    let every = Duration::from_millis(options.every);
    while harness::poll(every, Duration::from_millis(50), is_over).is_none() {
        let stopped = match options.killing {
            true => {
                cluster.node(id).kill();
                Duration::ZERO
            }
            false => cluster.node(id).stop()?,
        };
        cluster.spawn(id)?;
        let start = Instant::now();
        cluster.await_brokers(START_LIMIT)?;
        count += 1;
        println!(
            "  node {id} was restarted: stopped after {} ms, all serving after {} ms",
            stopped.as_millis(),
            start.elapsed().as_millis()
        );
        id = id % cluster.len() + 1;
    }
    Ok(count)
}
