//! `ottla cluster rebalance` and `decommission`: move replicas, a few at a time, and report progress. The cluster does the moving:
//! ending this command stops only moves that have not begun. Decommissioning first cordons the node, so that it gets no new
//! replicas, and it stays cordoned.

use clap::Args;
use ottla_client::Admin;
use ottla_client::admin::{Election, QuorumReplica};
use ottla_env::os::OsEnv;
use ottla_protocol::ErrorCode;
use serde_json::Value;

use super::execute::execute;
use super::plan::{self, MovePlanner};
use super::throttle::MoveThrottle;
use super::{ClusterFlags, CommandResult, Failure, Format};
use crate::exit::Exit;
use crate::output;

#[derive(Debug, Args)]
pub struct Rebalance {
    #[command(flatten)]
    options: MoveOptions,
    #[command(flatten)]
    pub(super) connection: ClusterFlags,
}

#[derive(Debug, Args)]
pub struct Decommission {
    /// Id of the node to empty.
    id: i32,
    #[command(flatten)]
    options: MoveOptions,
    #[command(flatten)]
    pub(super) connection: ClusterFlags,
}

#[derive(Debug, Args)]
struct MoveOptions {
    /// Only show the moves, each with its reason.
    #[arg(long)]
    dry_run: bool,
    /// Limit for copying replicas, in bytes per second: each broker sends and fetches at most this much. It ends with the moves.
    #[arg(long, value_name = "BYTES", value_parser = crate::units::bytes)]
    throttle: Option<u64>,
    /// Replicas that are copied at the same time.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    at_once: u32,
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
}

pub(super) async fn rebalance(admin: &Admin<OsEnv>, flags: &Rebalance) -> CommandResult {
    let MoveOptions { dry_run, throttle, at_once, output } = flags.options;
    let mut planner = MovePlanner::for_balance(admin).await?;
    if dry_run {
        return show(&mut planner, output).await;
    }
    let throttle = MoveThrottle::new(admin, throttle, None).await?;
    let copied = execute(&mut planner, throttle, at_once as usize).await?;
    let elections = admin.elect_leaders(Election::Preferred, None).await?;
    if planner.is_partial {
        return Err(Failure::Other(format!(
            "the cluster is balanced only in part ({copied} replicas copied): a broker is down or slow, a replica is out of sync or damaged \
             (see `ottla cluster health`), or a move is hindered as named above. Run this again when that is fixed"
        )));
    }
    if let Some(error) = elections.into_values().find_map(Result::err) {
        return Err(Failure::Other(format!(
            "the replicas are balanced ({copied} copied), but the leaders are not. Run this again when \
             `ottla cluster health` finds no problem: {error}"
        )));
    }
    output::print(&format!("balanced: {copied} replicas copied\n"));
    Ok(Exit::Done)
}

pub(super) async fn decommission(admin: &Admin<OsEnv>, flags: &Decommission) -> CommandResult {
    let id = flags.id;
    let brokers = admin.describe_brokers().await?.brokers;
    let broker = brokers.iter().find(|broker| broker.id == id);
    let voters = admin.describe_quorum().await.map(|quorum| quorum.voters).unwrap_or_default();
    let voter = voters.iter().find(|voter| voter.id == id);
    if broker.is_none() && voter.is_none() {
        return Err(Failure::NotFound(format!("no node {id} is registered as a broker")));
    }
    let MoveOptions { dry_run, throttle, at_once, output } = flags.options;
    let mut planner = MovePlanner::for_leaving(admin, id);
    if dry_run {
        return show(&mut planner, output).await;
    }
    let throttle = MoveThrottle::new(admin, throttle, Some(id)).await?;
    if broker.is_some() {
        refuse_if_hindered(&mut planner, id).await?;
        admin.set_broker_closed(id, true).await?;
    }
    let copied = execute(&mut planner, throttle, at_once as usize).await?;
    if holds_replicas(admin, id).await? {
        let text = format!(
            "node {id} still holds replicas, because topics were created or nodes failed meanwhile. Run \
             this again, or keep the node with `ottla cluster recommission {id}`"
        );
        return Err(Failure::Other(text));
    }
    if let Some(voter) = voter {
        remove_voter(admin, voter).await?;
        output::eprint_line(&format!("node {id} left the metadata quorum"));
    }
    if broker.is_some_and(|broker| !broker.fenced) {
        output::print(&format!(
            "node {id} is empty and takes no new replicas: {copied} replicas copied. Stop it, then run \
             this again to remove it from the cluster\n"
        ));
        return Ok(Exit::Done);
    }
    if broker.is_some() {
        forget(admin, id).await?;
    }
    output::print(&format!("node {id} has left: {copied} replicas copied\n"));
    Ok(Exit::Done)
}

/// Fails if the other nodes cannot take all replicas. The node is then not cordoned either, because a cordoned node that cannot be
/// drained would only prevent new topics with the usual replication factor.
async fn refuse_if_hindered(planner: &mut MovePlanner<'_>, id: i32) -> CommandResult<()> {
    let mut stuck = planner.propose().await?.hindrances;
    stuck.retain(|one| one.broker == id);
    let Some(first) = stuck.first() else { return Ok(()) };
    Err(Failure::Other(format!(
        "node {id} was not changed, because {} of its replicas cannot move. {first}, and run this again",
        stuck.len()
    )))
}

/// Removes a voter from the quorum before the node goes away: a dead voter still counts towards the majority.
async fn remove_voter(admin: &Admin<OsEnv>, voter: &QuorumReplica) -> CommandResult<()> {
    let id = voter.id;
    match admin.remove_voter(id, voter.directory_id).await {
        Err(error) if error.code() == Some(ErrorCode::VoterNotFound) => Ok(()),
        Err(error) if error.code() == Some(ErrorCode::UnsupportedVersion) => {
            Err(Failure::Other(format!(
                "node {id} holds no replicas, but is still a voter of the metadata quorum: voters \
                 cannot change while kraft.version is 0. Raise it with `kafka-features.sh \
                 --bootstrap-server HOST:PORT upgrade --feature kraft.version=1` and run this again, or \
                 remove the node from controller.quorum.voters of every node, restart them, and run \
                 this again"
            )))
        }
        outcome => Ok(outcome?),
    }
}

async fn forget(admin: &Admin<OsEnv>, id: i32) -> CommandResult<()> {
    match admin.unregister_broker(id).await {
        Err(error) if error.code() == Some(ErrorCode::BrokerIdNotRegistered) => Ok(()),
        outcome => Ok(outcome?),
    }
}

async fn holds_replicas(admin: &Admin<OsEnv>, id: i32) -> CommandResult<bool> {
    let topics = admin.list_topics().await?;
    let mut partitions = topics.topics.values().flat_map(|topic| &topic.partitions);
    Ok(partitions.any(|partition| partition.replicas.contains(&id)))
}

/// Prints all moves that are necessary, without a limit.
async fn show(planner: &mut MovePlanner<'_>, format: Format) -> CommandResult {
    let proposal = planner.propose().await?;
    proposal.print_blockers();
    let moves = proposal.moves;
    output::print(&match format {
        Format::Text if moves.is_empty() => "nothing to move\n".to_owned(),
        Format::Text => plan::text(&moves),
        Format::Json => {
            format!("{:#}\n", Value::from(moves.iter().map(plan::json).collect::<Vec<_>>()))
        }
        Format::Jsonl => {
            moves.iter().map(|proposed| format!("{}\n", plan::json(proposed))).collect()
        }
    });
    Ok(Exit::Done)
}
