//! Executes reassignment plans, a few moves at a time, and plans again until no move is left.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_balance::ProposedMove;
use ottla_client::admin::Reassignment;
use ottla_client::{Admin, Lane, Target, TopicPartition};
use ottla_env::Env;
use ottla_env::os::OsEnv;
use ottla_protocol::messages::AlterReplicaLogDirsRequest;
use ottla_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;

use super::plan::{self, MovePlanner, MoveProposal};
use super::throttle::MoveThrottle;
use super::{CommandResult, Failure};
use crate::output;

/// Pause between two checks of the moves in progress.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The maximum number of preferred-leader changes in one round. One request may contain up to 10,000 changes.
const REORDERS_MAX: usize = 5_000;

/// Returns the number of copied replicas.
///
/// An interrupted command leaves its reassignments running, and its throttle applies until they end. The next command waits for
/// those reassignments if it has a throttle for them, or if they drain the node that is being decommissioned.
pub(super) async fn execute(
    planner: &mut MovePlanner<'_>,
    mut throttle: MoveThrottle,
    at_once: usize,
) -> CommandResult<usize> {
    let admin = planner.admin;
    let leaving = planner.leaving;
    let moving = admin.list_reassignments().await?.into_iter().filter(|(_, moving)| {
        throttle.has_rate() || leaving.is_some_and(|id| moving.removing.contains(&id))
    });
    let begun: Vec<TopicPartition> = moving.map(|(partition, _)| partition).collect();
    let moved = async {
        if !begun.is_empty() {
            throttle.apply_to(admin, begun.iter().map(|one| &one.topic)).await?;
            until_earlier_done(admin, &begun, &mut throttle).await?;
        }
        move_all(planner, &mut throttle, at_once).await
    };
    let moved = moved.await;
    throttle.remove(admin).await?;
    moved
}

async fn move_all(
    planner: &mut MovePlanner<'_>,
    throttle: &mut MoveThrottle,
    at_once: usize,
) -> CommandResult<usize> {
    let admin = planner.admin;
    let mut copied = 0;
    let mut has_just_moved = false;
    loop {
        let proposal = planner.propose().await?;
        let MoveProposal { moves, moves_in_progress, .. } = &proposal;
        let round = first_moves(moves, at_once);
        if round.is_empty() && moves_in_progress.is_empty() {
            // A broker learns of the end of a move after the controller, and shows the new replica as out of sync until then.
            if std::mem::take(&mut has_just_moved) && planner.is_partial {
                admin.client().env().sleep(2 * POLL_INTERVAL).await;
                continue;
            }
            proposal.print_blockers();
            return Ok(copied);
        }
        has_just_moved = true;
        let copies: usize = round.iter().map(|one| one.copies()).sum();
        // The controller's balancer or another command is moving replicas too. The rest of the plan assumes that those moves have
        // finished, so wait for them.
        if copies == 0 && !moves_in_progress.is_empty() {
            until_earlier_done(admin, moves_in_progress, throttle).await?;
            continue;
        }
        let total = copied + moves.iter().map(ProposedMove::copies).sum::<usize>();
        let topics = moves.iter().filter(|one| one.copies() > 0).map(|one| &one.topic);
        throttle.apply_to(admin, topics).await?;
        begin(admin, &round).await?;
        round.iter().for_each(|one| planner.goals.note_begun(one));
        let begun: Vec<TopicPartition> = round.iter().map(|one| partition_of(one)).collect();
        until_on_disks(admin, &round, throttle).await?;
        until_done(admin, &begun, throttle, |left| {
            let done = copied + copies.saturating_sub(left);
            output::eprint_line(&format!("copied {done} of {total} replicas"));
        })
        .await?;
        copied += copies;
    }
}

/// Chooses the moves of the next round: the most urgent ones that together copy at most `copies_max` replicas, and always at least
/// one move. Moves that only change the preferred leader are chosen once nothing is left to copy.
fn first_moves(moves: &[ProposedMove], copies_max: usize) -> Vec<&ProposedMove> {
    let mut copies = 0;
    let copying = moves.iter().filter(|one| one.copies() > 0).take_while(|one| {
        let is_first = copies == 0;
        copies += one.copies();
        is_first || copies <= copies_max
    });
    let copying: Vec<&ProposedMove> = copying.collect();
    if copying.is_empty() { moves.iter().take(REORDERS_MAX).collect() } else { copying }
}

fn partition_of(proposed: &ProposedMove) -> TopicPartition {
    TopicPartition::new(proposed.topic.clone(), proposed.partition)
}

/// Returns the brokers on which this move puts an existing replica on another disk, each with the target log directory.
fn changes_disks(proposed: &ProposedMove) -> impl Iterator<Item = &(i32, Str)> {
    proposed.directories.iter().filter(|(broker, _)| proposed.from.contains(broker))
}

async fn begin(admin: &Admin<OsEnv>, round: &[&ProposedMove]) -> CommandResult<()> {
    for proposed in round {
        for (broker, path) in &proposed.directories {
            assign_log_dir(admin, proposed, *broker, path).await?;
        }
    }
    let changed = round.iter().filter(|proposed| proposed.from != proposed.to);
    let wanted = changed.map(|one| (partition_of(one), one.to.clone())).collect_map();
    for outcome in admin.move_replicas(&wanted).await?.into_values() {
        match outcome {
            // Somebody changed the number of replicas meanwhile: the next round plans with the new number.
            Err(error) if error.code() == Some(ErrorCode::InvalidReplicationFactor) => {}
            outcome => outcome?,
        }
    }
    Ok(())
}

/// Tells a broker which log directory a replica belongs in. If the broker has the replica, it starts to move it there. Otherwise it
/// remembers the directory for when it creates the replica.
async fn assign_log_dir(
    admin: &Admin<OsEnv>,
    proposed: &ProposedMove,
    broker: i32,
    path: &Str,
) -> CommandResult<()> {
    let name = proposed.topic.clone();
    let partitions = vec![proposed.partition];
    let topics = vec![AlterReplicaLogDirTopic { name, partitions, ..Default::default() }];
    let dirs = vec![AlterReplicaLogDir { path: path.clone(), topics, ..Default::default() }];
    let request = AlterReplicaLogDirsRequest { dirs, ..Default::default() };
    let call =
        admin.client().call(Target::Broker(broker), Lane::default(), &request, Duration::ZERO);
    let results = call.await?.results.into_iter().flat_map(|topic| topic.partitions);
    let mut codes = results.map(|one| ErrorCode::from_code_or_unknown(one.error_code));
    match codes.find(|code| ![ErrorCode::None, ErrorCode::ReplicaNotAvailable].contains(code)) {
        None => Ok(()),
        Some(code) => Err(Failure::Other(format!(
            "broker {broker} does not take {} into {path} ({}); its log says why",
            partition_of(proposed),
            code.name()
        ))),
    }
}

/// Waits for the moves between the disks of a broker.
async fn until_on_disks(
    admin: &Admin<OsEnv>,
    round: &[&ProposedMove],
    throttle: &mut MoveThrottle,
) -> CommandResult<()> {
    for proposed in round {
        for (broker, path) in changes_disks(proposed) {
            while !is_on_disk(admin, proposed, *broker, path).await? {
                throttle.renew(admin).await?;
                admin.client().env().sleep(POLL_INTERVAL).await;
            }
        }
    }
    Ok(())
}

async fn is_on_disk(
    admin: &Admin<OsEnv>,
    proposed: &ProposedMove,
    broker: i32,
    path: &Str,
) -> CommandResult<bool> {
    let failed = |cause: &str| {
        let partition = partition_of(proposed);
        Failure::Other(format!("broker {broker} has not moved {partition} into {path}: {cause}"))
    };
    let load = plan::load(admin, broker).await.map_err(|cause| failed(&cause))?;
    let topics = load.dirs.iter().filter(|dir| dir.log_dir == *path).flat_map(|dir| &dir.topics);
    let mut found =
        topics.filter(|topic| topic.name == proposed.topic).flat_map(|topic| &topic.partitions);
    let found = found.find(|one| one.partition_index == proposed.partition);
    found.map(|one| !one.is_future_key).ok_or_else(|| failed("its log says why"))
}

async fn until_earlier_done(
    admin: &Admin<OsEnv>,
    partitions: &[TopicPartition],
    throttle: &mut MoveThrottle,
) -> CommandResult<()> {
    let report =
        |left| output::eprint_line(&format!("{left} replicas of earlier moves are left to copy"));
    until_done(admin, partitions, throttle, report).await
}

/// Waits until none of these partitions is moving. `report` gets the number of missing replicas when it changes.
async fn until_done(
    admin: &Admin<OsEnv>,
    partitions: &[TopicPartition],
    throttle: &mut MoveThrottle,
    mut report: impl FnMut(usize),
) -> CommandResult<()> {
    let mut before = usize::MAX;
    let mut named = BTreeSet::new();
    loop {
        let moving = admin.list_reassignments().await?;
        let mine = partitions.iter().filter_map(|partition| moving.get(partition));
        let mut moves_in_progress = false;
        let mut left = 0;
        for reassignment in mine.clone() {
            moves_in_progress = true;
            left += reassignment.adding.len();
        }
        if left != before {
            before = left;
            report(left);
        }
        if !moves_in_progress {
            return Ok(());
        }
        throttle.renew(admin).await?;
        // The wait goes on, because the broker may only be restarting.
        let brokers = admin.describe_brokers().await?.brokers;
        let up: BTreeSet<i32> =
            brokers.iter().filter(|one| !one.fenced).map(|one| one.id).collect_set();
        let down = awaited_brokers(mine, &up);
        for id in down.difference(&named) {
            output::eprint_line(&format!(
                "moves wait for broker {id}, which is down. Start it; if it is gone for good, run `ottla cluster \
                 decommission {id}`"
            ));
        }
        named = down;
        admin.client().env().sleep(POLL_INTERVAL).await;
    }
}

/// Returns the brokers that are down and therefore block these reassignments. A reassignment finishes only when all of its target
/// replicas are in sync.
fn awaited_brokers<'a>(
    moves: impl Iterator<Item = &'a Reassignment>,
    up: &BTreeSet<i32>,
) -> BTreeSet<i32> {
    let mut down = BTreeSet::new();
    for Reassignment { replicas, removing, .. } in moves {
        down.extend(
            replicas.iter().copied().filter(|id| !removing.contains(id) && !up.contains(id)),
        );
    }
    down
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_waits_for_old_and_new_replicas_but_not_for_those_that_go() {
        let moving =
            Reassignment { replicas: vec![1, 2, 4, 3], adding: vec![4], removing: vec![3] };
        let down = awaited_brokers([&moving].into_iter(), &BTreeSet::from([1]));
        assert_eq!(down, BTreeSet::from([2, 4]));
    }
}
