//! Plans which replicas to move: gives the cluster's state to the planner (`ottla_balance`) and shows its moves. Moves
//! nothing.
//!
//! A move is the reassignment of one partition. A hindrance is a replica that must move but cannot, or a disk that stays full.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_admin::full_status::full_status;
use ottla_balance::{
    BalanceHistory, BalanceProblem, BalanceView, BrokerFuture, BrokerLoad, BrokerView,
    PartitionView, PlanGoals, ProposedMove, TrafficByPartition, traffic_between,
};
use ottla_client::admin::{NodeContact, Reassignment};
use ottla_client::cluster::Cluster;
use ottla_client::{Admin, Error, Lane, Target, TopicPartition};
use ottla_env::Env;
use ottla_env::os::OsEnv;
use ottla_protocol::messages::{DescribeLogDirsRequest, ListPartitionReassignmentsRequest};
use ottla_protocol::private_fields::SlowBroker;
use ottla_trees::{CollectTree, IndirectSort};
use serde_json::{Value, json};

use super::{CommandResult, Failure, table};
use crate::output;

/// The maximum number of times that the cluster's state is read again because reassignments changed while it was being read.
const POLLS_MAX: usize = 20;
/// The time between the two readings of the brokers' counters from which each partition's traffic is calculated.
const TRAFFIC_TIME: Duration = Duration::from_secs(1);
/// The maximum number of obstacles to the plan that are listed. The rest are only counted.
const NAMED_MAX: usize = 10;

/// Makes the plans of one command.
pub(super) struct MovePlanner<'a> {
    pub(super) admin: &'a Admin<OsEnv>,
    /// The node that is being decommissioned, if any.
    pub(super) leaving: Option<i32>,
    pub(super) goals: PlanGoals,
    /// The traffic of each partition. It is measured only once, so that successive plans work towards the same result.
    traffic: TrafficByPartition,
    /// The figures that the controller's balancer has collected. They replace the measured `traffic`. `None` if the balancer is off
    /// or has not made a plan yet.
    history: Option<BalanceHistory>,
    /// The brokers that were already reported as not responding.
    named: BTreeSet<i32>,
    /// The brokers that were slow at the first plan.
    slow_at_start: Option<BTreeSet<i32>>,
    /// Whether the last plan was incomplete: it left out a broker or a partition, or a move was blocked.
    pub(super) is_partial: bool,
}

/// A plan for the cluster as it is.
pub(super) struct MoveProposal {
    pub(super) moves: Vec<ProposedMove>,
    pub(super) hindrances: Vec<BalanceProblem>,
    /// The slow brokers, if moves may wait for their recovery.
    awaited_brokers: Vec<i32>,
    /// The partitions with a running reassignment that is able to finish. The plan assumes that these have already finished.
    pub(super) moves_in_progress: Vec<TopicPartition>,
}

impl<'a> MovePlanner<'a> {
    /// Creates a planner that balances the cluster with all of the default goals.
    pub(super) async fn for_balance(admin: &'a Admin<OsEnv>) -> CommandResult<MovePlanner<'a>> {
        let goals = PlanGoals::default();
        let named = BTreeSet::new();
        let mut planner = MovePlanner {
            admin,
            leaving: None,
            goals,
            traffic: BTreeMap::new(),
            history: None,
            named,
            slow_at_start: None,
            is_partial: false,
        };
        let brokers = planner.brokers().await?;
        admin.describe_cluster().await?;
        let notes = |loads: BTreeMap<i32, BrokerLoad>| -> BTreeMap<_, _> {
            loads.into_iter().map(|(id, load)| (id, load.notes)).collect_map()
        };
        let earlier = notes(planner.loads(&brokers).await);
        if earlier.values().flat_map(|notes| notes.led.values()).any(|topic| topic.bytes > 0) {
            admin.client().env().sleep(TRAFFIC_TIME).await;
            planner.traffic = traffic_between(&earlier, &notes(planner.loads(&brokers).await));
        }
        Ok(planner)
    }

    /// Creates a planner that moves all replicas off the node `id`, and spreads them evenly over the other nodes.
    pub(super) fn for_leaving(admin: &'a Admin<OsEnv>, id: i32) -> MovePlanner<'a> {
        let goals = PlanGoals { relieves_disks: false, ..PlanGoals::default() };
        MovePlanner {
            admin,
            leaving: Some(id),
            goals,
            traffic: BTreeMap::new(),
            history: None,
            named: BTreeSet::new(),
            slow_at_start: None,
            is_partial: false,
        }
    }

    pub(super) async fn propose(&mut self) -> CommandResult<MoveProposal> {
        let mut brokers = self.brokers().await?;
        self.admin.describe_cluster().await?;
        let loads = self.loads(&brokers).await;
        brokers.iter_mut().for_each(|(id, broker)| broker.is_up = loads.contains_key(id));
        let mut view = BalanceView { brokers, ..self.partitions().await? };
        loads.iter().for_each(|(id, load)| view.add_load(*id, load));
        view.add_traffic(&self.traffic);
        self.add_controllers_figures(&mut view).await?;
        let plan = ottla_balance::plan(&view, &self.goals);
        self.goals.relieved.extend(plan.relieved);
        // A full disk that no move can relieve names no partition. It is only a warning, and does not make the plan incomplete.
        let is_blocked = plan.hindrances.iter().any(|one| one.partition.is_some());
        let mut awaited_brokers = Vec::new();
        if self.leaving.is_none() {
            awaited_brokers = awaited_slow_brokers(&view, &self.goals);
        }
        self.is_partial = is_blocked || has_left_out(&view) || !awaited_brokers.is_empty();
        let moves_in_progress = moves_in_progress(&view, self.leaving);
        Ok(MoveProposal {
            moves: plan.moves,
            hindrances: plan.hindrances,
            awaited_brokers,
            moves_in_progress,
        })
    }

    async fn add_controllers_figures(&mut self, view: &mut BalanceView) -> CommandResult<()> {
        let history_request = self.history.is_none().then(BalanceHistory::question);
        let questions = history_request.into_iter().chain([SlowBroker::question()]);
        let request = ListPartitionReassignmentsRequest {
            topics: Some(Vec::new()),
            unknown_tagged_fields: questions.collect(),
            ..Default::default()
        };
        let asked = self.admin.client().retry(Target::Any, &request, |answer| {
            Error::check(answer.error_code, || "ask the balancer".to_owned(), None)
        });
        let fields = asked.await?.unknown_tagged_fields;
        self.history = self.history.take().or_else(|| BalanceHistory::among(&fields));
        if let Some(history) = &self.history {
            history.apply(view);
        }
        let slow = SlowBroker::among(&fields).unwrap_or_default();
        mark_slow(view, &slow, &mut self.slow_at_start);
        Ok(())
    }

    /// The registered brokers. Those that answer and are unfenced are up.
    async fn brokers(&mut self) -> CommandResult<BTreeMap<i32, BrokerView>> {
        let mut brokers = BTreeMap::new();
        // A node without an address is not registered.
        for node in full_status(self.admin).await?.nodes {
            let Some(broker) = node.broker.filter(|_| node.address.is_some()) else { continue };
            let answers = broker.contact == NodeContact::Answers;
            if !answers {
                self.warn_of_unresponsive(node.id, "does not answer");
            }
            let future = if broker.is_closed { BrokerFuture::Leaves } else { BrokerFuture::Stays };
            let rack = node.rack.map(Into::into);
            let is_up = answers && broker.is_unfenced;
            brokers.insert(node.id, BrokerView { rack, is_up, future, ..BrokerView::default() });
        }
        if let Some(id) = self.leaving {
            brokers.entry(id).or_default().future = BrokerFuture::Leaves;
        }
        Ok(brokers)
    }

    async fn loads(&mut self, brokers: &BTreeMap<i32, BrokerView>) -> BTreeMap<i32, BrokerLoad> {
        let mut loads = BTreeMap::new();
        for (id, _) in brokers.iter().filter(|(_, broker)| broker.is_up) {
            match load(self.admin, *id).await {
                Ok(load) => drop(loads.insert(*id, load)),
                Err(cause) => {
                    self.warn_of_unresponsive(*id, &format!("does not report its disks ({cause})"))
                }
            }
        }
        loads
    }

    /// Warns once that the plan leaves out this broker.
    fn warn_of_unresponsive(&mut self, id: i32, cause: &str) {
        if self.leaving != Some(id) && self.named.insert(id) {
            output::eprint_line(&format!(
                "broker {id} {cause}, so it keeps its replicas and gets no others; run this again once it answers"
            ));
        }
    }

    async fn partitions(&self) -> CommandResult<BalanceView> {
        for _ in 0..POLLS_MAX {
            // Topics and moves come in two responses. If a move began or ended in between, a replica that is being removed
            // would count as one that stays.
            let before = self.admin.list_reassignments().await?;
            let topics = self.admin.list_topics().await?;
            if self.admin.list_reassignments().await? == before {
                return Ok(view_of(&topics, &before));
            }
        }
        let text = "somebody else keeps moving replicas; run this again when that is done";
        Err(Failure::Other(text.to_owned()))
    }
}

impl MoveProposal {
    pub(super) fn print_blockers(&self) {
        self.hindrances
            .iter()
            .take(NAMED_MAX)
            .for_each(|one| output::eprint_line(&one.to_string()));
        if self.hindrances.len() > NAMED_MAX {
            output::eprint_line(&format!("and {} more", self.hindrances.len() - NAMED_MAX));
        }
        for id in &self.awaited_brokers {
            output::eprint_line(&format!(
                "broker {id} is slow, so moves to or from it must wait; run this again once it has not stalled for two minutes"
            ));
        }
    }
}

/// Asks one broker for the report on its load that the planner needs. The report is an Ottla extension of DescribeLogDirs.
pub(super) async fn load(admin: &Admin<OsEnv>, broker: i32) -> Result<BrokerLoad, String> {
    let client = admin.client();
    let target = Target::Broker(broker);
    let answer = async {
        let request = BrokerLoad::question(client.version::<DescribeLogDirsRequest>(target).await?);
        client.call(target, Lane::default(), &request, Duration::ZERO).await
    };
    BrokerLoad::of(answer.await.map_err(|error| error.to_string())?)
}

fn view_of(topics: &Cluster, moving: &BTreeMap<TopicPartition, Reassignment>) -> BalanceView {
    let topics = topics.topics.values().map(|topic| {
        let partitions = topic.partitions.iter().map(|one| {
            // Prefer the controller's list of reassignments, because it is newer than the metadata.
            match moving.get(&TopicPartition::new(topic.name.clone(), one.index)) {
                Some(Reassignment { replicas, adding, removing }) => {
                    PartitionView::new(one.index, replicas, &one.isr, adding, removing)
                }
                None => PartitionView::new(one.index, &one.replicas, &one.isr, &[], &[]),
            }
        });
        let mut partitions: Vec<PartitionView> = partitions.collect();
        partitions.indirect_sort_by_key(|partition| partition.index);
        (topic.name.clone(), partitions)
    });
    BalanceView { topics: topics.collect_map(), ..BalanceView::default() }
}

/// Whether the plan had to leave something out: a broker that is down, or a partition with a replica that is out of sync or damaged.
fn has_left_out(view: &BalanceView) -> bool {
    let is_down = |broker: &BrokerView| !broker.is_up && broker.future == BrokerFuture::Stays;
    let mut replicas = view.topics.values().flatten().flat_map(|partition| &partition.replicas);
    view.brokers.values().any(is_down) || replicas.any(|one| !one.is_in_sync || one.is_damaged)
}

/// Marks the slow brokers. The command's own copies can fill the link of a new broker, which must still get the rest of its share. So
/// a broker that has become slow since the first plan counts only if its disk is the cause.
fn mark_slow(view: &mut BalanceView, slow: &[SlowBroker], at_start: &mut Option<BTreeSet<i32>>) {
    let at_start = at_start.get_or_insert_with(|| slow.iter().map(|one| one.node_id).collect_set());
    for one in slow.iter().filter(|one| one.has_slow_disk || at_start.contains(&one.node_id)) {
        view.brokers.entry(one.node_id).and_modify(|broker| broker.is_slow = true);
    }
}

/// Returns the slow brokers if there would be work left once they have recovered.
fn awaited_slow_brokers(view: &BalanceView, goals: &PlanGoals) -> Vec<i32> {
    let staying = view.brokers.iter().filter(|(_, broker)| broker.future == BrokerFuture::Stays);
    let slow = Vec::from_iter(staying.filter(|(_, broker)| broker.is_slow).map(|(id, _)| *id));
    if slow.is_empty() {
        return slow;
    }
    let mut recovered = view.clone();
    recovered.brokers.values_mut().for_each(|broker| broker.is_slow = false);
    let plan = ottla_balance::plan(&recovered, goals);
    let is_blocked = plan.hindrances.iter().any(|one| one.partition.is_some());
    if is_blocked || !plan.moves.is_empty() { slow } else { Vec::new() }
}

/// Returns the partitions whose running reassignment removes a replica from the `leaving` node. If no node is leaving, it returns
/// those whose reassignment does not wait for a broker that is down.
fn moves_in_progress(view: &BalanceView, leaving: Option<i32>) -> Vec<TopicPartition> {
    let is_up = |id: i32| view.brokers.get(&id).is_some_and(|broker| broker.is_up);
    let counts = |partition: &&PartitionView| {
        let replicas = || partition.replicas.iter();
        match leaving {
            Some(id) => replicas().any(|one| one.broker == id && one.is_removing),
            None => {
                replicas().any(|one| one.is_adding || one.is_removing)
                    && replicas().any(|one| one.is_in_sync && is_up(one.broker))
                    && replicas().all(|one| one.is_removing || is_up(one.broker))
            }
        }
    };
    let of_topics = view.topics.iter().flat_map(|(topic, partitions)| {
        partitions.iter().filter(counts).map(|one| TopicPartition::new(topic.clone(), one.index))
    });
    of_topics.collect()
}

pub(super) fn text(moves: &[ProposedMove]) -> String {
    let mut table = table::table(&["PARTITION", "FROM", "TO", "COPIES", "REASON"]);
    for proposed in moves {
        let place = |id: &i32| match proposed.directories.iter().find(|(broker, _)| broker == id) {
            Some((_, path)) => format!("{id}:{path}"),
            None => id.to_string(),
        };
        table.add_row([
            format!("{}-{}", proposed.topic, proposed.partition),
            proposed.from.iter().map(i32::to_string).collect::<Vec<_>>().join(","),
            proposed.to.iter().map(place).collect::<Vec<_>>().join(","),
            proposed.copies().to_string(),
            proposed.reason.to_string(),
        ]);
    }
    table::text(&table)
}

pub(super) fn json(proposed: &ProposedMove) -> Value {
    let directories = proposed.directories.iter();
    let directories = directories.map(|(id, path)| json!({"broker": id, "path": path.as_str()}));
    json!({
        "topic": &*proposed.topic,
        "partition": proposed.partition,
        "from": proposed.from,
        "to": proposed.to,
        "copies": proposed.copies(),
        "bytes": proposed.bytes,
        "directories": directories.collect::<Vec<_>>(),
        "goal": proposed.reason.goal(),
        "reason": proposed.reason.to_string(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_that_fills_during_the_command_does_not_stop_the_moves() {
        let mut view = BalanceView::default();
        view.brokers.extend([1, 2, 3].map(|id| (id, BrokerView::default())));
        let slow = [1, 2, 3].map(|node_id| SlowBroker { node_id, has_slow_disk: node_id == 3 });
        let mut at_start = None;
        mark_slow(&mut view.clone(), &slow[..1], &mut at_start);
        mark_slow(&mut view, &slow, &mut at_start);
        assert_eq!([1, 2, 3].map(|id| view.brokers[&id].is_slow), [true, false, true]);
    }

    #[test]
    fn a_slow_broker_counts_only_while_it_lacks_its_share() {
        let is_partial = |brokers: [i32; 4]| {
            let mut view = BalanceView::default();
            for id in [1, 2] {
                let broker = BrokerView { is_up: true, is_slow: id == 2, ..BrokerView::default() };
                view.brokers.insert(id, broker);
            }
            let partition = |(index, id)| PartitionView::new(index, &[id], &[id], &[], &[]);
            view.topics.insert("t".into(), (0..).zip(brokers).map(partition).collect());
            has_left_out(&view) || awaited_slow_brokers(&view, &PlanGoals::default()) == [2]
        };
        assert!(is_partial([1, 1, 1, 1]));
        assert!(!is_partial([1, 1, 2, 2]));
    }

    #[test]
    fn a_partition_with_a_replica_outside_the_isr_is_left_out() {
        let view = |isr: &[i32]| {
            let mut view = BalanceView::default();
            view.topics.insert("t".into(), vec![PartitionView::new(0, &[1, 2, 3], isr, &[], &[])]);
            view
        };
        assert!(has_left_out(&view(&[1, 2])));
        assert!(!has_left_out(&view(&[1, 2, 3])));
    }
}
