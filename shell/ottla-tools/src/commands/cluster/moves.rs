//! `ottla cluster rebalance` and `decommission`: move replicas, a few at a time, and report progress. The cluster does
//! the moving: ending this command stops only moves that have not begun. Decommissioning first closes the node to new
//! replicas, and it stays closed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Args;
use ottla_client::admin::{Election, QuorumReplica, ThrottledMoves};
use ottla_client::{Admin, TopicPartition};
use ottla_env::Env;
use ottla_env::os::OsEnv;
use ottla_protocol::ErrorCode;
use serde_json::Value;

use super::plan::{self, MovePlan, PartitionMove};
use super::{ClusterFlags, CommandResult, Failure, Format};
use crate::exit::Exit;
use crate::output;

/// Pause between two looks at the moves in progress.
const LOOK_PAUSE: Duration = Duration::from_millis(500);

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
    /// Only show the moves.
    #[arg(long)]
    dry_run: bool,
    /// Limit for copying replicas, in bytes per second: each broker sends and fetches at most this much.
    #[arg(long, value_name = "BYTES", value_parser = crate::units::bytes)]
    throttle: Option<u64>,
    /// Replicas that are copied at the same time.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    at_once: u32,
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
}

pub(super) async fn rebalance(admin: &Admin<OsEnv>, flags: &Rebalance) -> CommandResult {
    let nobody = BTreeSet::new();
    if flags.options.dry_run {
        return show(admin, &nobody, flags.options.output).await;
    }
    let copied = carry_out(admin, &nobody, &flags.options).await?;
    admin.elect_leaders(Election::Preferred, None).await?;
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
    let leaving = BTreeSet::from([id]);
    if flags.options.dry_run {
        return show(admin, &leaving, flags.options.output).await;
    }
    if broker.is_some() {
        refuse_if_too_few(admin, &leaving, id).await?;
        admin.set_broker_closed(id, true).await?;
    }
    let copied = carry_out(admin, &leaving, &flags.options).await?;
    if holds_replicas(admin, id).await? {
        let text = format!(
            "node {id} still holds replicas, because topics were created or nodes failed meanwhile. Run \
             this again, or keep the node with `ottla cluster recommission {id}`"
        );
        return Err(Failure::Other(text));
    }
    if let Some(voter) = voter {
        remove_voter(admin, voter).await?;
        output::complain(&format!("node {id} left the metadata quorum"));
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

/// Fails if the other nodes cannot take all replicas. The node is then not closed either: a closed node that cannot be
/// emptied would only keep topics from being created with as many replicas as before.
async fn refuse_if_too_few(
    admin: &Admin<OsEnv>,
    leaving: &BTreeSet<i32>,
    id: i32,
) -> CommandResult<()> {
    let moves = plan::propose(admin, leaving, usize::MAX).await?.moves;
    let freed: BTreeSet<&TopicPartition> =
        moves.iter().filter(|m| !m.to.contains(&id)).map(|m| &m.partition).collect();
    let moving = admin.list_reassignments().await?;
    let topics = admin.list_topics().await?;
    let stuck = topics.topics.values().flat_map(|topic| {
        topic.partitions.iter().filter_map(|partition| {
            let key = TopicPartition::new(topic.name.clone(), partition.index);
            let leaves = moving.get(&key).is_some_and(|moving| moving.removing.contains(&id));
            (partition.replicas.contains(&id) && !leaves && !freed.contains(&key)).then_some(key)
        })
    });
    let stuck: Vec<TopicPartition> = stuck.collect();
    let Some(first) = stuck.first() else { return Ok(()) };
    Err(Failure::Other(format!(
        "node {id} was not changed: there are too few other nodes for {} of its replicas, such as that \
         of {first}. Add a node, or give these topics fewer replicas, and run this again",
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
async fn show(admin: &Admin<OsEnv>, leaving: &BTreeSet<i32>, format: Format) -> CommandResult {
    let MovePlan { moves, silent } = plan::propose(admin, leaving, usize::MAX).await?;
    name_silent(&silent, &mut BTreeSet::new());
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

/// Names the brokers that the plan leaves out because they did not answer. Each is named once.
fn name_silent(silent: &BTreeSet<i32>, named: &mut BTreeSet<i32>) {
    for id in silent {
        if named.insert(*id) {
            output::complain(&format!(
                "broker {id} does not answer, so it keeps its replicas and gets no others; run this again once it answers"
            ));
        }
    }
}

/// Moves replicas until the plan is empty. Returns the number of copied replicas.
///
/// An interrupted command leaves its moves and its limit behind. The next one waits for those moves if it has a limit for
/// them, or if they empty the `leaving` nodes.
async fn carry_out(
    admin: &Admin<OsEnv>,
    leaving: &BTreeSet<i32>,
    options: &MoveOptions,
) -> CommandResult<usize> {
    let moving = admin.list_reassignments().await?.into_iter().filter(|(_, moving)| {
        options.throttle.is_some() || moving.removing.iter().any(|id| leaving.contains(id))
    });
    let begun: Vec<TopicPartition> = moving.map(|(partition, _)| partition).collect();
    let MovePlan { moves: all, silent } = plan::propose(admin, leaving, usize::MAX).await?;
    let mut named = BTreeSet::new();
    name_silent(&silent, &mut named);
    let total: usize = all.iter().map(|proposed| proposed.copies).sum();
    let partitions = all.iter().map(|proposed| &proposed.partition).chain(&begun);
    let throttled = ThrottledMoves::of_topics(partitions.map(|partition| partition.topic.clone()));
    let has_copies = total > 0 || !begun.is_empty();
    if let Some(rate) = options.throttle.filter(|_| has_copies) {
        admin.throttle_moves(&throttled, Some(rate)).await?;
    }
    let moved = async {
        if !begun.is_empty() {
            until_done(admin, &begun, |left| {
                output::complain(&format!("{left} replicas of earlier moves are left to copy"));
            })
            .await?;
        }
        move_all(admin, leaving, options.at_once as usize, total, &mut named).await
    };
    let moved = moved.await;
    if options.throttle.is_some() {
        admin.throttle_moves(&throttled, None).await?;
    }
    moved
}

async fn move_all(
    admin: &Admin<OsEnv>,
    leaving: &BTreeSet<i32>,
    at_once: usize,
    total: usize,
    named: &mut BTreeSet<i32>,
) -> CommandResult<usize> {
    let mut copied = 0;
    loop {
        let MovePlan { moves: round, silent } = plan::propose(admin, leaving, at_once).await?;
        name_silent(&silent, named);
        if round.is_empty() {
            return Ok(copied);
        }
        begin(admin, &round).await?;
        let begun: Vec<TopicPartition> = round.iter().map(|m| m.partition.clone()).collect();
        until_done(admin, &begun, |left| {
            let done = copied + round.iter().map(|m| m.copies).sum::<usize>().saturating_sub(left);
            output::complain(&format!("copied {done} of {} replicas", total.max(done)));
        })
        .await?;
        copied += round.iter().map(|proposed| proposed.copies).sum::<usize>();
    }
}

async fn begin(admin: &Admin<OsEnv>, round: &[PartitionMove]) -> CommandResult<()> {
    let wanted = round.iter().map(|proposed| (proposed.partition.clone(), proposed.to.clone()));
    let wanted: BTreeMap<TopicPartition, Vec<i32>> = wanted.collect();
    for fate in admin.move_replicas(&wanted).await?.into_values() {
        match fate {
            // Somebody changed the number of replicas meanwhile: the next round plans with the new number.
            Err(error) if error.code() == Some(ErrorCode::InvalidReplicationFactor) => {}
            fate => fate?,
        }
    }
    Ok(())
}

/// Waits until none of these partitions is moving. `report` gets the number of missing replicas when it changes.
async fn until_done(
    admin: &Admin<OsEnv>,
    partitions: &[TopicPartition],
    mut report: impl FnMut(usize),
) -> CommandResult<()> {
    let mut before = usize::MAX;
    loop {
        let moving = admin.list_reassignments().await?;
        let mine = partitions.iter().filter_map(|partition| moving.get(partition));
        let (mut under_way, mut left) = (false, 0);
        for reassignment in mine {
            under_way = true;
            left += reassignment.adding.len();
        }
        if left != before {
            before = left;
            report(left);
        }
        if !under_way {
            return Ok(());
        }
        admin.client().env().sleep(LOOK_PAUSE).await;
    }
}
