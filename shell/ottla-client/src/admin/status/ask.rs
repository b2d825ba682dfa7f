//! Queries all nodes of a cluster concurrently: every node about itself, and a few about the whole cluster. The first successful
//! response to each request is used. Everything ends after [`ASK_MAX`], even if a node is down or hangs. The time for
//! which slow name servers delay all lookups does not count, nor does that in which a KDC issues tickets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::select_ok;
use ottla_env::{Env, MonoTime, compile_once, lookup};
use ottla_protocol::Str;
use ottla_protocol::findings::NodeFinding;
use ottla_protocol::private_fields::{BalancerFinding, SlowBroker};
use ottla_trees::CollectTree;
use tokio::sync::mpsc;

use super::questions::{self, ControllerReport, LogDirStatus};
use crate::admin::{BrokerListing, Quorum, QuorumReplica, Reassignment};
use crate::client::Client;
use crate::cluster::Cluster;
use crate::connection::Connection;
use crate::error::{Error, Result};
use crate::node_build::NodeBuild;
use crate::options::{ClientOptions, host_and_port};
use crate::topic_partition::TopicPartition;

/// Time limit for all requests together, except the one for `min.insync.replicas`.
const ASK_MAX: Duration = Duration::from_millis(1300);
/// The brokers' names get at least the time in which glibc gives up on one dead name server.
const NAMES_WAIT_MIN: Duration = Duration::from_secs(6);
/// The time limit for reading `min.insync.replicas`, which is needed only if replicas are missing.
const MIN_INSYNC_MAX: Duration = Duration::from_millis(300);
/// The number of nodes that are asked about the whole cluster. All others are asked only about themselves.
const CLUSTER_REPORTERS_MAX: usize = 3;
/// The capacity of the channel for the nodes' responses. When it is full, the senders wait.
const REPORTS_MAX: usize = 64;

/// Result of contacting a node at its address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NodeContact {
    /// The node answered.
    Answers,
    /// The machine or the network refused the connection, or another node has the address by now.
    Gone,
    /// The address did not refuse the connection, and no response came.
    Silent,
}

/// A node's responses about itself.
#[derive(Debug, Clone, Default)]
pub(super) struct NodeAnswers {
    pub(super) contact: Option<NodeContact>,
    pub(super) build: Option<NodeBuild>,
    pub(super) log_dirs: Vec<LogDirStatus>,
    pub(super) findings: Vec<NodeFinding>,
    /// The node was decommissioned and takes no new replicas.
    pub(super) is_closed: bool,
}

/// The responses of all nodes.
#[derive(Debug, Default)]
pub(super) struct ClusterAnswers {
    pub(super) cluster_id: String,
    pub(super) brokers: Vec<BrokerListing>,
    pub(super) nodes: BTreeMap<i32, NodeAnswers>,
    pub(super) topics: Cluster,
    pub(super) quorum: Option<Quorum>,
    pub(super) moving: BTreeMap<TopicPartition, Reassignment>,
    pub(super) slow: Vec<SlowBroker>,
    pub(super) balancer_findings: Vec<BalancerFinding>,
    /// The versions of the nodes that are only controllers.
    pub(super) controller_builds: BTreeMap<i32, NodeBuild>,
    /// The problems that belong to no broker. Each place is complete.
    pub(super) findings: BTreeSet<(String, String)>,
    /// `min.insync.replicas` of topics with missing replicas.
    pub(super) min_insync: BTreeMap<Str, usize>,
}

/// One response. Reports on the whole cluster carry the address of the node that sent them.
enum NodeReport {
    Node(i32, NodeAnswers),
    Topics(Arc<str>, Cluster),
    Quorum(Arc<str>, Quorum),
    /// The user may not describe the cluster, so its health cannot be judged.
    Denied(Error),
    Controller(ControllerReport),
    ControllerBuilds((BTreeMap<i32, NodeBuild>, Vec<NodeFinding>)),
}

/// The state that the tasks of one status query share.
struct AskRound<E: Env> {
    client: Client<E>,
    options: ClientOptions,
    cluster_reporters: AtomicUsize,
    brokers: BTreeSet<i32>,
    cluster_id: Str,
    /// The bootstrap address that has answered.
    bootstrap: String,
    reports: mpsc::Sender<NodeReport>,
}

/// Asks the cluster at the client's bootstrap addresses.
pub(super) async fn ask_cluster<E: Env>(client: &Client<E>) -> Result<ClusterAnswers> {
    let env = client.env();
    let began = env.now();
    wait_for_names(client, &client.options().bootstrap, client.options().api_timeout).await?;
    let names_limit =
        NAMES_WAIT_MIN.max(env.now().since(began) * 2).min(client.options().api_timeout);
    wait_for_bootstrap_tickets(client, began).await?;
    let deadline = env.now() + ASK_MAX;
    let options = ClientOptions { request_timeout: ASK_MAX, ..client.options().clone() };
    let (first, cluster_id, brokers) = first_answer(client, &options, deadline).await?;
    let bootstrap = first.address().to_owned();
    let addresses = Vec::from_iter(brokers.iter().map(BrokerListing::address));
    let began = env.now();
    let _each_node_reports_it = wait_for_names(client, &addresses, names_limit).await;
    for broker in &brokers {
        // Without its ticket, nothing can be said about a broker that is in service.
        match wait_for_ticket(client, &broker.address(), began).await {
            Err(error) if !broker.fenced => return Err(error),
            _ => {}
        }
    }
    let deadline = deadline + env.now().since(began);
    let (reports, mut received) = mpsc::channel(REPORTS_MAX);
    let cluster_reporters = AtomicUsize::new(0);
    let client_of_round = client.clone();
    let ids = brokers.iter().map(|one| one.id).collect_set();
    let round = Arc::new(AskRound {
        client: client_of_round,
        options,
        cluster_reporters,
        brokers: ids,
        cluster_id: Str::copy_from(&cluster_id),
        bootstrap: bootstrap.clone(),
        reports,
    });
    // Ask about the cluster on this connection too: behind a forwarded port, no other address may work.
    drop(env.spawn("ask", report_cluster(Arc::clone(&round), first)));
    for broker in &brokers {
        let address = broker.address();
        drop(env.spawn("ask", ask_node(Arc::clone(&round), broker.id, address)));
    }
    drop(round);
    let mut answers = ClusterAnswers { cluster_id, brokers, ..ClusterAnswers::default() };
    let mut topics = BTreeMap::new();
    let mut reporter = None;
    let left = || deadline - env.now().min(deadline);
    while let Ok(Some(report)) = env.timeout(left(), received.recv()).await {
        match report {
            NodeReport::Node(id, own) => drop(answers.nodes.insert(id, own)),
            NodeReport::Topics(address, cluster) => drop(topics.insert(address, cluster)),
            NodeReport::Quorum(address, quorum) => {
                // A node that reaches the controller has current metadata, so its list of topics is preferred.
                reporter.get_or_insert(address);
                answers.quorum.get_or_insert(quorum);
            }
            NodeReport::Denied(error) => return Err(error),
            NodeReport::Controller(report) => {
                answers.moving = report.moving;
                answers.slow = report.slow;
                answers.balancer_findings = report.balancer_findings;
            }
            NodeReport::ControllerBuilds((builds, findings)) => {
                answers.controller_builds.extend(builds);
                answers.findings.extend(findings.into_iter().map(|one| (one.problem, one.place)));
            }
        }
    }
    note_unreachable_brokers(&mut answers, &bootstrap);
    let best = reporter.and_then(|address| topics.remove_entry(&address));
    if let Some((address, cluster)) = best.or_else(|| topics.pop_first()) {
        answers.topics = cluster;
        answers.min_insync = min_insync(client, &address, &answers).await;
    } else {
        let problem = "cannot tell the state of the partitions: no node has listed them in time";
        answers.findings.insert((problem.to_owned(), bootstrap));
    }
    Ok(answers)
}

/// Begins the lookups of these addresses, and waits until the name servers have answered one. It does not wait for all, because
/// the name of a stopped container may take long to fail. If they all fail quickly, the connections report that.
async fn wait_for_names<E: Env>(
    client: &Client<E>,
    addresses: &[String],
    limit: Duration,
) -> Result<()> {
    let env = client.env();
    let hosts = Vec::from_iter(addresses.iter().filter_map(|address| host_and_port(address)));
    if hosts.is_empty() || client.has_dialer() {
        return Ok(());
    }
    let began = env.now();
    hosts.iter().for_each(|(host, _)| lookup::prefetch(env, host));
    let lookups = hosts.iter().map(|(host, port)| compile_once(lookup::current(env, host, *port)));
    let reason = match env.timeout(limit.max(ASK_MAX), select_ok(lookups)).await {
        Ok(Err(error)) if env.now().since(began) >= ASK_MAX => error.to_string(),
        Ok(_) => return Ok(()),
        Err(_) => "no name server has answered in time".to_owned(),
    };
    Err(Error::Connect { address: addresses.join(","), reason })
}

/// Fails if no KDC is there for any bootstrap address. A refusal is left to the login, which first learns whether the broker has Kerberos.
async fn wait_for_bootstrap_tickets<E: Env>(client: &Client<E>, began: MonoTime) -> Result<()> {
    let bootstrap = &client.options().bootstrap;
    let mut failures = Vec::new();
    for address in bootstrap {
        let failure = wait_for_ticket(client, address, began).await.err();
        failures.extend(failure.filter(|error| !matches!(error, Error::Answer { .. })));
    }
    let have_all_failed = failures.len() == bootstrap.len();
    failures.into_iter().next().filter(|_| have_all_failed).map_or(Ok(()), Err)
}

/// Gets the Kerberos ticket for this address, if the client logs in that way. It waits until the client's timeout after `began`.
async fn wait_for_ticket<E: Env>(client: &Client<E>, address: &str, began: MonoTime) -> Result<()> {
    let env = client.env();
    let left = client.options().api_timeout.saturating_sub(env.now().since(began)).max(ASK_MAX);
    env.timeout(left, client.security().obtain_ticket(env, address)).await.unwrap_or_else(|_| {
        let reason = "no KDC has issued a ticket in time".to_owned();
        Err(Error::Connect { address: address.to_owned(), reason })
    })
}

/// Returns the first node that answers, with the cluster's id and its brokers.
async fn first_answer<E: Env>(
    client: &Client<E>,
    options: &ClientOptions,
    deadline: MonoTime,
) -> Result<(Connection<E>, String, Vec<BrokerListing>)> {
    let env = client.env();
    let (answers, mut answered) = mpsc::channel(REPORTS_MAX);
    for address in &options.bootstrap {
        let env = env.clone();
        let options = options.clone();
        let address = address.clone();
        let answers = answers.clone();
        let client = client.clone();
        drop(env.clone().spawn("ask", async move {
            let answer = async {
                let connection = client.open_apart(None, &address, &options).await?;
                match questions::cluster(&connection).await {
                    Ok((cluster_id, brokers)) => Ok((connection, cluster_id, brokers)),
                    Err(error) => {
                        Err(Connection::explain(&env, &options, client.security(), error).await)
                    }
                }
            };
            let Ok(answer) = env.timeout(ASK_MAX, answer).await else { return };
            // Sending fails if another address answered first.
            let _late = answers.send((address, answer)).await;
        }));
    }
    drop(answers);
    let mut silent: BTreeSet<String> = options.bootstrap.iter().cloned().collect_set();
    let mut reasons: Vec<String> = Vec::new();
    let mut failure = options
        .bootstrap
        .is_empty()
        .then(|| Error::Invalid("no bootstrap address was given (-b host:port)".to_owned()));
    let left = deadline - env.now().min(deadline);
    let found = env.timeout(left, async {
        while let Some((address, answer)) = answered.recv().await {
            silent.remove(&address);
            match answer {
                Ok(found) => return Some(found),
                Err(
                    error @ (Error::Answer { .. } | Error::Invalid(_) | Error::Unsupported { .. }),
                ) => failure = Some(error),
                Err(error) => reasons.push(reason(&address, &error)),
            }
        }
        None
    });
    if let Ok(Some(found)) = found.await {
        return Ok(found);
    }
    // Prefer an error about a rejected request or a malformed address: it is more useful than "unreachable".
    if let Some(error) = failure {
        return Err(error);
    }
    reasons.extend(silent.iter().map(|address| no_answer(address)));
    let address = options.bootstrap.join(",");
    let reason = reasons.join("; ");
    // The error already names the address. It is repeated before each reason only if there are several addresses.
    let reason = reason.strip_prefix(&format!("{address}: ")).unwrap_or(&reason).to_owned();
    Err(Error::Connect { address, reason })
}

fn no_answer(address: &str) -> String {
    format!(
        "{address}: it takes connections and does not answer: the node is still starting (its log says what it \
         waits for), or its process is stopped or hangs"
    )
}

fn reason(address: &str, error: &Error) -> String {
    match error {
        Error::Connect { reason, .. } => format!("{address}: {reason}"),
        _ => error.to_string(),
    }
}

/// Asks a node about itself, and the first few nodes also about the whole cluster.
async fn ask_node<E: Env>(round: Arc<AskRound<E>>, id: i32, address: String) {
    let AskRound { client, options, .. } = &*round;
    let opened = client.open_apart(Some(id), &address, options);
    let connection = match client.env().timeout(ASK_MAX, opened).await {
        Ok(Ok(connection)) => connection,
        Ok(Err(Error::Connect { .. })) => return report_gone(&round, id, Vec::new()).await,
        // A node without a report counts as silent.
        _ => return,
    };
    let (cluster_id, is_other_node, log_dirs, is_closed, build) = tokio::join!(
        connection.cluster_id(),
        connection.is_other_node(&round.cluster_id, id),
        questions::log_dirs(&connection),
        questions::is_closed(&connection, id),
        questions::build(&connection)
    );
    // A node without a report counts as silent.
    let (Ok(cluster_id), Ok(is_other_node)) = (cluster_id, is_other_node) else { return };
    if cluster_id.is_some_and(|found| found != round.cluster_id) {
        let finding = wrong_address("another cluster answers", &round.bootstrap, &address);
        return report_gone(&round, id, vec![finding]).await;
    }
    if is_other_node {
        return report_gone(&round, id, Vec::new()).await;
    }
    let contact = Some(NodeContact::Answers);
    let (log_dirs, findings) = log_dirs.unwrap_or_else(|error| {
        let problem = format!("cannot tell the state of disks and logs: {error}");
        (Vec::new(), vec![NodeFinding { problem, place: address }])
    });
    let is_closed = is_closed.unwrap_or_default();
    let own = NodeAnswers { contact, build, log_dirs, findings, is_closed };
    let _late = round.reports.send(NodeReport::Node(id, own)).await;
    report_cluster(round, connection).await;
}

/// The problem of a broker whose advertised address does not lead to it.
fn wrong_address(result: &str, bootstrap: &str, address: &str) -> NodeFinding {
    NodeFinding {
        problem: "nodes are not at their advertised addresses: check advertised.listeners"
            .to_owned(),
        place: format!("{address} (named by {bootstrap}; {result})"),
    }
}

/// A broker has answered at the bootstrap address. If none answers at its advertised address, those addresses are wrong.
fn note_unreachable_brokers(answers: &mut ClusterAnswers, bootstrap: &str) {
    let is_there = |own: &NodeAnswers| own.contact == Some(NodeContact::Answers);
    if answers.nodes.values().any(is_there) {
        return;
    }
    for broker in answers.brokers.iter().filter(|broker| !broker.fenced) {
        let own = answers.nodes.entry(broker.id).or_default();
        if own.findings.is_empty() && broker.address() != bootstrap {
            own.findings.push(wrong_address("nothing answers", bootstrap, &broker.address()));
        }
    }
}

async fn report_gone<E: Env>(round: &AskRound<E>, id: i32, findings: Vec<NodeFinding>) {
    let own = NodeAnswers { contact: Some(NodeContact::Gone), findings, ..NodeAnswers::default() };
    // Sending fails if the round has ended.
    let _late = round.reports.send(NodeReport::Node(id, own)).await;
}

/// Asks a node about the whole cluster. A connection returns its responses in the order of the requests, so the request that needs
/// the controller is sent last, because it may have to wait.
async fn report_cluster<E: Env>(round: Arc<AskRound<E>>, connection: Connection<E>) {
    if round.cluster_reporters.fetch_add(1, Ordering::Relaxed) >= CLUSTER_REPORTERS_MAX {
        return;
    }
    let address: Arc<str> = connection.address().into();
    let send = |report: Option<NodeReport>| async {
        if let Some(report) = report {
            let _late = round.reports.send(report).await;
        }
    };
    tokio::join!(
        async {
            let topics = questions::topics(&connection).await.ok();
            send(topics.map(|topics| NodeReport::Topics(Arc::clone(&address), topics))).await;
        },
        async {
            send(questions::controller_report(&connection).await.ok().map(NodeReport::Controller))
                .await
        },
        async {
            let denied = Some(ottla_protocol::ErrorCode::ClusterAuthorizationFailed);
            let quorum = questions::quorum(&connection).await;
            let is_apart = |one: &QuorumReplica| !round.brokers.contains(&one.id);
            let has_controllers_apart = quorum.as_ref().is_ok_and(|all| {
                all.voters.iter().any(is_apart) || all.observers.iter().any(is_apart)
            });
            let report = match quorum {
                Ok(quorum) => Some(NodeReport::Quorum(Arc::clone(&address), quorum)),
                Err(error) => (error.code() == denied).then_some(NodeReport::Denied(error)),
            };
            send(report).await;
            if has_controllers_apart {
                let builds = questions::controller_builds(&connection).await;
                send(builds.map(NodeReport::ControllerBuilds)).await;
            }
        },
    );
}

/// Asks only about topics that may have too few replicas in sync: those with a replica that is out of sync or on a node
/// that does not answer. The result is empty if the question fails.
async fn min_insync<E: Env>(
    client: &Client<E>,
    address: &str,
    answers: &ClusterAnswers,
) -> BTreeMap<Str, usize> {
    let is_away = |id: &i32| {
        let contact = answers.nodes.get(id).and_then(|own| own.contact.as_ref());
        contact != Some(&NodeContact::Answers)
    };
    let lacking = answers.topics.topics.values().filter(|topic| {
        let mut partitions = topic.partitions.iter();
        partitions.any(|partition| {
            partition.isr.len() < partition.replicas.len() || partition.replicas.iter().any(is_away)
        })
    });
    let topics: Vec<Str> = lacking.map(|topic| topic.name.clone()).collect();
    if topics.is_empty() {
        return BTreeMap::new();
    }
    let options = ClientOptions {
        connect_timeout: MIN_INSYNC_MAX,
        request_timeout: MIN_INSYNC_MAX,
        ..ClientOptions::default()
    };
    // Use a new connection, because on the shared one an earlier request may still be waiting for the controller.
    let asked = client.env().timeout(MIN_INSYNC_MAX, async {
        let reporter = answers.brokers.iter().find(|broker| broker.address() == address);
        let connection =
            client.open_apart(reporter.map(|broker| broker.id), address, &options).await?;
        questions::min_insync(&connection, &topics).await
    });
    asked.await.ok().and_then(Result::ok).unwrap_or_default()
}
