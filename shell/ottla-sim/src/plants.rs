//! Searches for the first seed that detects each planted bug: a known bug that a switch turns on in the real code
//! (`ottla-plant`). A bug that no seed detects shows that a scenario or a checker is weak.

#![allow(clippy::disallowed_types, clippy::disallowed_methods)] // Measures the real time of the search.

use std::io::Write;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use ottla_env::os::on_all_processors;
use ottla_plant::{Plant, activate};

use crate::node::Flush;
use crate::scenarios::swarm::Focus;
use crate::scenarios::{controller, group_life, log_life, partition, power_cut, quorum, swarm};
use crate::temporary_faults;

/// The first seed that detects each bug, as written by `ottla-sim plants`.
const KNOWN: &str = include_str!("../seeds/plants.tsv");
/// With `--short`, the number of seeds to try from the known one on. The known seed alone is not enough, because any change of the
/// workload changes what a seed does.
const WINDOW: u64 = 40;

/// The scenario that can detect a planted bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PlantScenario {
    LogLife,
    /// The log scenario with temporary faults. All other scenarios run without them, so that their known seeds stay valid.
    LivingOn,
    GroupLife,
    PowerCut,
    Quorum,
    Partition,
    Controller,
    /// The swarm scenario (whole brokers under random faults) with one node.
    Alone,
    /// The swarm scenario with three nodes.
    Cluster,
    /// Three nodes with transactional clients.
    Transactions,
    /// Three nodes with consumer groups of KIP-848.
    Consumers,
    /// One node that compacts its logs.
    Compaction,
    /// One node with a share group.
    QueueAlone,
    /// Three nodes with a share group.
    Queues,
    /// Three nodes, and a simulated operator who works on their disks and settings.
    Operator,
}

impl PlantScenario {
    fn name(self) -> &'static str {
        match self {
            PlantScenario::LogLife | PlantScenario::LivingOn => "log-life",
            PlantScenario::GroupLife => "group-life",
            PlantScenario::PowerCut => "broker",
            PlantScenario::Quorum => "quorum",
            PlantScenario::Partition => "partition",
            PlantScenario::Controller => "controller",
            PlantScenario::Alone => "swarm 1",
            PlantScenario::Cluster => "swarm 3",
            PlantScenario::Transactions => "txns 3",
            PlantScenario::Consumers => "groups 3",
            PlantScenario::Compaction => "compact 1",
            PlantScenario::QueueAlone => "queues 1",
            PlantScenario::Queues => "queues 3",
            PlantScenario::Operator => "operator 3",
        }
    }

    /// Returns the first violated invariant of a run.
    fn run(self, seed: u64) -> Option<(String, String)> {
        let run_scenario = || self.run_scenario(seed);
        if self == PlantScenario::LivingOn {
            run_scenario()
        } else {
            temporary_faults::without(run_scenario)
        }
    }

    fn run_scenario(self, seed: u64) -> Option<(String, String)> {
        let three =
            |focus| swarm::run_with(seed, 3, Flush::Wal, focus).violations.into_iter().next();
        let one = |focus| swarm::run_with(seed, 1, Flush::Wal, focus).violations.into_iter().next();
        let first = match self {
            PlantScenario::LogLife | PlantScenario::LivingOn => {
                log_life::run(seed).violations.into_iter().next()
            }
            PlantScenario::GroupLife => group_life::run(seed).violations.into_iter().next(),
            PlantScenario::PowerCut => {
                let first = power_cut::run(seed, Flush::Wal).violations.into_iter().next();
                return first.map(|found| (found.promise.to_owned(), found.text));
            }
            PlantScenario::Quorum => quorum::run(seed).violations.into_iter().next(),
            PlantScenario::Partition => partition::run(seed).violations.into_iter().next(),
            PlantScenario::Controller => controller::run(seed).violations.into_iter().next(),
            PlantScenario::Alone => swarm::run(seed, 1, Flush::Wal).violations.into_iter().next(),
            PlantScenario::Cluster => three(Focus::Records),
            PlantScenario::Transactions => three(Focus::Transactions),
            PlantScenario::Consumers => three(Focus::Consumers),
            PlantScenario::Operator => three(Focus::Operator),
            PlantScenario::Compaction => one(Focus::Compaction),
            PlantScenario::QueueAlone => one(Focus::Queues),
            PlantScenario::Queues => three(Focus::Queues),
        };
        first.map(|found| (found.promise.to_owned(), found.text))
    }

    /// The scenario for a planted bug that only shows with special clients: transactions, consumer groups, compaction, share groups
    /// or an operator. `None` for all other bugs.
    fn focused_on(plant: Plant) -> Option<PlantScenario> {
        match plant {
            Plant::GroupAnsweredEarly
            | Plant::MarkersBeforeDecision
            | Plant::MarkersForgotten
            | Plant::TimeoutsForgotten
            | Plant::ReplacedProducerHeard
            | Plant::OverdueProducerContinues
            | Plant::MarkerAnsweredEarly
            | Plant::SuccessorSharesEpoch
            | Plant::EarlierPartitionsForgotten
            | Plant::MarkerUnappliedHere
            | Plant::FollowerMissesMarkers
            | Plant::LeaderlessMarkerDropped
            | Plant::MarkerErrorIgnored
            | Plant::LateMarkerAccepted
            | Plant::ClosedTransactionReopened
            | Plant::StableIsHighWatermark
            | Plant::StableBeforeReplicated
            | Plant::AbortedForgotten
            | Plant::OlderAbortsOmitted
            | Plant::OffsetsBeforeCommit
            | Plant::AbortedOffsetsCount
            | Plant::UnstableOffsetsServed
            | Plant::MarkersNotLoaded
            | Plant::LoadedToHighWatermark => Some(PlantScenario::Transactions),
            Plant::OwnedPartitionGiven
            | Plant::SilenceIsRevocation
            | Plant::RemovedMemberCommits
            | Plant::DepartureUnnoticed
            | Plant::DeadConsumerStays
            | Plant::RevokingForgotten => Some(PlantScenario::Consumers),
            Plant::AbortedKeyMapped
            | Plant::CleanedAboveStable
            | Plant::AbortedRecordsKept
            | Plant::CleanedNotSynced => Some(PlantScenario::Compaction),
            Plant::MoveHidesGap | Plant::LastBrokerLeavesSilently => Some(PlantScenario::Operator),
            Plant::ShareAcceptAnsweredEarly | Plant::ShareWriteErrorIgnored => {
                Some(PlantScenario::Queues)
            }
            _ if plant.name().starts_with("Share") => Some(PlantScenario::QueueAlone),
            _ => None,
        }
    }

    /// The scenario in which a planted bug has an effect.
    fn of(plant: Plant) -> PlantScenario {
        if let Some(scenario) = PlantScenario::focused_on(plant) {
            return scenario;
        }
        match plant {
            Plant::VoteNotPersisted
            | Plant::VotesTwice
            | Plant::IncompleteLogElected
            | Plant::OldEpochCommitted
            | Plant::LeaderCountsUnsynced
            | Plant::FollowerCountsUnsynced
            | Plant::CommittedBeforeCut
            | Plant::OldAnswerTaken
            | Plant::CutToHighWatermark
            | Plant::DivergenceOverlooked
            | Plant::LeaderCutsItself
            | Plant::LeaderAgainInItsEpoch
            | Plant::CheckQuorumForgotten => PlantScenario::Quorum,
            Plant::PendingIsrIgnored
            | Plant::JoinsBehind
            | Plant::IsrNeverGrows
            | Plant::PartitionCountsUnsynced
            | Plant::FollowerTellsUnsynced
            | Plant::MinInsyncForgotten
            | Plant::OldRecordsTaken
            | Plant::RefusalBelieved
            | Plant::ReplicaCutToHighWatermark => PlantScenario::Partition,
            Plant::FencedReplicaAdmitted
            | Plant::FormerLifeAdmitted
            | Plant::FormerLifeStaysInSync
            | Plant::EligibleAfterUncleanStop
            | Plant::FailoverForgotten
            | Plant::LastReplicaDropped
            | Plant::UncleanLeaderUnmarked
            | Plant::FirstReplicaElected
            | Plant::NewDirectoryTrusted
            | Plant::CancelDropsLastReplica
            | Plant::OldRemovalsKept
            | Plant::ReassignedTooEarly => PlantScenario::Controller,
            Plant::BatchBeforeStartRefused
            | Plant::FollowerForgetsProducers
            | Plant::LatestIsLogEnd
            | Plant::LatestTooEarly
            | Plant::DedicatedControllerMissed
            | Plant::ObserverLeftBehind
            | Plant::StrangerFollows
            | Plant::CopyKeepsWhatWasCut => PlantScenario::Cluster,
            Plant::MovedLogGoesEarly | Plant::CopyTakesOverBehind | Plant::EmptyForMissing => {
                PlantScenario::Alone
            }
            Plant::ReadAboveHighWatermark
            | Plant::MetadataNotLogged
            | Plant::MetadataAnsweredEarly
            | Plant::GroupReplayDropsLast => PlantScenario::PowerCut,
            Plant::OffsetsExpireWhileActive
            | Plant::OffsetsOfDeletedTopicStay
            | Plant::GenerationNotAdvanced
            | Plant::OldGenerationAccepted
            | Plant::FencingForgotten
            | Plant::DeadMemberStays => PlantScenario::GroupLife,
            Plant::AnyErrorIsNotThere
            | Plant::PassingTakenForFinal
            | Plant::FinalErrorRetried
            | Plant::HalfGroupSkipped
            | Plant::AcknowledgedAfterPanic
            | Plant::FlushedBeforeWritten => PlantScenario::LivingOn,
            _ => PlantScenario::LogLife,
        }
    }
}

/// Options of the search.
#[derive(Debug, Clone)]
pub struct PlantSearch {
    /// Maximum number of seeds to try for each bug.
    pub seeds: u64,
    /// Begin at the known seeds, and try only a few more.
    pub short: bool,
    /// Search only for this bug.
    pub only: Option<String>,
}

/// The run that detected a bug.
struct Finding {
    seed: u64,
    /// The checker that reported it, or `assertion` if the code panicked.
    promise: String,
    text: String,
}

/// The search for one bug.
struct SearchedPlant {
    plant: Plant,
    scenario: PlantScenario,
    tried: u64,
    took: Duration,
    finding: Option<Finding>,
}

impl std::fmt::Display for SearchedPlant {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (seed, promise) = match &self.finding {
            Some(finding) => (finding.seed.to_string(), &*finding.promise),
            None => ("-".to_owned(), "NOT FOUND"),
        };
        write!(
            f,
            "{:<28} {:<10} {seed:>5} {:>6} {:>7}  {promise:<13} {}",
            self.plant.name(),
            self.scenario.name(),
            self.tried,
            self.took.as_millis(),
            self.plant.lesson()
        )
    }
}

/// Searches for every planted bug that has no test of its own, and prints a table. Returns true if all bugs were detected, and the
/// same seeds have no violations with the bugs switched off.
pub fn search_all(options: &PlantSearch) -> bool {
    std::panic::set_hook(Box::new(|_| {}));
    println!(
        "{:<28} {:<10} {:>5} {:>6} {:>7}  {:<13} lesson",
        "plant", "scenario", "seed", "seeds", "ms", "checker"
    );
    let is_wanted = |plant: &Plant| match &options.only {
        Some(only) => only == plant.name(),
        None => match known_entry(*plant) {
            "long" => !options.short,
            known_entry => !known_entry.starts_with("test "),
        },
    };
    let plants: Vec<Plant> = Plant::ALL.iter().copied().filter(is_wanted).collect();
    // A planted bug is switched on per thread, so the searches can run in parallel.
    let searched = on_all_processors(&plants, |plant| {
        let searched = search(options, *plant);
        println!("{searched}");
        if options.only.is_some()
            && let Some(finding) = &searched.finding
        {
            println!("  {}", finding.text);
        }
        let _ = std::io::stdout().flush();
        searched
    });
    let findings = searched.iter().filter_map(|s| Some((s.scenario, s.finding.as_ref()?.seed)));
    let mut found: Vec<(PlantScenario, u64)> = findings.collect();
    println!("{} of {} planted bugs found", found.len(), plants.len());
    let all_found = found.len() == plants.len() && !plants.is_empty();
    // Several bugs may have the same seed.
    found.sort_unstable();
    found.dedup();
    let wrong = on_all_processors(&found, |(scenario, seed)| {
        let (_, text) = judge(None, *scenario, *seed)?;
        Some(format!("{} seed {seed}: {text}", scenario.name()))
    });
    let wrong: Vec<String> = wrong.into_iter().flatten().collect();
    wrong.iter().for_each(|text| println!("violation without a planted bug: {text}"));
    all_found && wrong.is_empty()
}

/// A bug's entry in `seeds/plants.tsv`: the seed that detects it, `long` if the search is too slow for `--short`, or `test
/// PACKAGE NAME` if it is too rare for any search and has a test instead.
fn known_entry(plant: Plant) -> &'static str {
    let mut rows = KNOWN.lines().filter_map(|line| line.split_once('\t'));
    rows.find(|(name, _)| *name == plant.name()).map_or("", |(_, known_entry)| known_entry.trim())
}

fn range(options: &PlantSearch, plant: Plant) -> (u64, u64) {
    let seed = known_entry(plant).parse::<u64>().ok();
    match (options.short, seed) {
        (true, Some(seed)) => (seed, WINDOW),
        _ => (0, options.seeds),
    }
}

fn search(options: &PlantSearch, plant: Plant) -> SearchedPlant {
    let scenario = PlantScenario::of(plant);
    let (start, seeds) = range(options, plant);
    let begun = Instant::now();
    let finding = (start..start + seeds).find_map(|seed| {
        let (promise, text) = judge(Some(plant), scenario, seed)?;
        Some(Finding { seed, promise, text })
    });
    let tried = finding.as_ref().map_or(seeds, |finding| finding.seed - start + 1);
    SearchedPlant { plant, scenario, tried, took: begun.elapsed(), finding }
}

/// Returns the first violated invariant of a seed.
fn judge(plant: Option<Plant>, scenario: PlantScenario, seed: u64) -> Option<(String, String)> {
    activate(plant);
    let outcome = catch_unwind(AssertUnwindSafe(|| scenario.run(seed)));
    activate(None);
    match outcome {
        Ok(first) => first,
        Err(panic) => {
            let text = panic.downcast_ref::<String>().cloned();
            let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
            Some(("assertion".to_owned(), text.unwrap_or_default()))
        }
    }
}
