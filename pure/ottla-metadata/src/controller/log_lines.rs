//! Describes the controller's decisions in log lines: one line per broker, with the cause and the number of partitions that
//! changed. Decides nothing.

use std::collections::BTreeMap;

use ottla_protocol::messages::{BrokerRegistrationChangeRecord, PartitionChangeRecord};

use super::{ControllerCommand, ControllerSoftState};
use crate::image::{MetadataImage, NO_LEADER, NO_LEADER_CHANGE, PartitionRegistration, RECOVERING};
use crate::record::MetadataRecord;

/// The maximum number of partitions that a log line lists by name. The rest are only counted.
const NAMED_MAX: usize = 5;

/// One line for the controller's application log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogLine {
    /// True for a failure, false for something that was requested or expected.
    pub is_warning: bool,
    pub text: String,
}

/// The event that made the controller decide.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// A timer expired.
    Timer,
    /// The broker's machine refuses connections to the broker's listeners.
    ConnectionRefused,
    /// A heartbeat of a broker that shuts down.
    ControlledShutdown,
    /// Any other heartbeat.
    Heartbeat,
    /// A broker registered.
    Registration,
    /// An ElectLeaders request.
    ElectLeaders,
    /// An AlterPartitionReassignments request.
    Reassignment,
    Other,
}

impl Cause {
    pub fn of(command: &ControllerCommand) -> Self {
        match command {
            ControllerCommand::Tick => Self::Timer,
            ControllerCommand::BrokerLost { .. } => Self::ConnectionRefused,
            ControllerCommand::BrokerHeartbeat(request) if request.want_shut_down => {
                Self::ControlledShutdown
            }
            ControllerCommand::BrokerHeartbeat(_) => Self::Heartbeat,
            ControllerCommand::RegisterBroker { .. } => Self::Registration,
            ControllerCommand::ElectLeaders(_) => Self::ElectLeaders,
            ControllerCommand::AlterPartitionReassignments(_) => Self::Reassignment,
            _ => Self::Other,
        }
    }
}

/// Changes of partitions in one decision.
#[derive(Debug, Default)]
struct PartitionEffects {
    /// Partitions whose in-sync replicas a broker left, by broker.
    left_isr: BTreeMap<i32, usize>,
    /// Partitions that got a new leader, by the broker that leads them.
    new_leaders: BTreeMap<i32, usize>,
    without_leader: Vec<String>,
    /// Partitions whose new leader was not in sync.
    uncleanly_led: Vec<String>,
    /// Partitions that lost the last replica that was known to have all committed records.
    in_doubt: Vec<String>,
    /// Partitions that had no replica known to have all committed records, and now got a leader.
    led_after_doubt: Vec<String>,
    /// Partitions whose reassignment begins.
    reassigned: usize,
    /// Some of the partitions have more than one replica.
    has_replicated: bool,
}

impl PartitionEffects {
    fn of(before: &MetadataImage, records: &[MetadataRecord]) -> Self {
        let mut effects = Self::default();
        for record in records {
            if let MetadataRecord::PartitionChange(change) = record {
                effects.add(before, change);
            }
        }
        effects
    }

    fn add(&mut self, before: &MetadataImage, change: &PartitionChangeRecord) {
        let Some(topic) = before.topics.by_id(change.topic_id) else { return };
        let Some(partition) = topic.partitions.get(&change.partition_id) else { return };
        let name = || format!("{}-{}", topic.name, change.partition_id);
        self.has_replicated |= partition.replicas.len() > 1;
        if let Some(isr) = &change.isr {
            for id in partition.isr.iter().filter(|id| !isr.contains(id)) {
                *self.left_isr.entry(*id).or_default() += 1;
            }
        }
        match change.leader {
            NO_LEADER_CHANGE => {}
            NO_LEADER if partition.leader != NO_LEADER => self.without_leader.push(name()),
            leader if leader != partition.leader => {
                *self.new_leaders.entry(leader).or_default() += 1;
            }
            _ => {}
        }
        let is_in_doubt = |is: &PartitionRegistration| {
            is.isr.is_empty() && is.eligible_leader_replicas.is_empty()
        };
        match (is_in_doubt(partition), is_in_doubt(&partition.merged(change))) {
            (false, true) => self.in_doubt.push(name()),
            (true, false) => self.led_after_doubt.push(name()),
            _ if change.leader_recovery_state == RECOVERING => self.uncleanly_led.push(name()),
            _ => {}
        }
        let is_adding = change.adding_replicas.as_ref().is_some_and(|adding| !adding.is_empty());
        self.reassigned += usize::from(is_adding);
    }

    /// Returns the text `event`, which describes what happened to broker `id`, followed by its effects on partitions.
    fn describe(&self, event: String, id: i32) -> String {
        let left = self
            .left_isr
            .get(&id)
            .map(|count| format!("it left the in-sync replicas of {}", partitions(*count)));
        std::iter::once(event)
            .chain(left)
            .chain(self.leader_changes())
            .collect::<Vec<_>>()
            .join("; ")
    }

    fn leader_changes(&self) -> Vec<String> {
        let mut clauses: Vec<String> = self
            .new_leaders
            .iter()
            .map(|(id, count)| format!("broker {id} became leader of {}", partitions(*count)))
            .collect();
        if !self.without_leader.is_empty() {
            let partitions = named(&self.without_leader);
            clauses.push(format!("no leader until an in-sync replica is back: {partitions}"));
        }
        clauses
    }
}

/// The log line for partitions whose leader epoch was raised because a broker's log has a higher epoch than the metadata. That is
/// the only case in which a registration writes a whole `PartitionRecord`.
fn later_logs(before: &MetadataImage, records: &[MetadataRecord]) -> Option<LogLine> {
    let name = |record: &MetadataRecord| {
        let MetadataRecord::Partition(record) = record else { return None };
        Some(format!("{}-{}", before.topics.by_id(record.topic_id)?.name, record.partition_id))
    };
    let names: Vec<String> = records.iter().filter_map(name).collect();
    (!names.is_empty()).then(|| {
        let text = format!(
            "the metadata has gone back in time: a broker registered with logs of later leader epochs, which \
             continue from its replicas: {}. Check the topics, settings and ACLs that changed since the backup",
            named(&names)
        );
        LogLine { is_warning: true, text }
    })
}

/// Log lines for a decision. `before` is the metadata without its `records`.
pub fn account(
    before: &MetadataImage,
    soft: &ControllerSoftState,
    now_ms: i64,
    cause: Cause,
    records: &[MetadataRecord],
) -> Vec<LogLine> {
    let effects = PartitionEffects::of(before, records);
    let of_brokers = records.iter().filter_map(|record| match record {
        MetadataRecord::BrokerRegistrationChange(change) => {
            let silent_ms = soft.silent_ms(change.broker_id, now_ms);
            let (is_warning, event) = broker_event(before, change, cause, silent_ms)?;
            Some(LogLine { is_warning, text: effects.describe(event, change.broker_id) })
        }
        // Do not log the restart of a broker that has the only replica of each of its partitions. It has nothing to catch up with,
        // and leads them again at once.
        MetadataRecord::RegisterBroker(record)
            if effects.has_replicated && effects.left_isr.contains_key(&record.broker_id) =>
        {
            let id = record.broker_id;
            let event = format!("broker {id} restarted and must catch up");
            Some(LogLine { is_warning: false, text: effects.describe(event, id) })
        }
        MetadataRecord::UnregisterBroker(record) => {
            let text = format!("broker {} was unregistered", record.broker_id);
            Some(LogLine { is_warning: false, text })
        }
        _ => None,
    });
    let mut lines: Vec<LogLine> = of_brokers.collect();
    if lines.is_empty() {
        let text = partition_event(before, cause, &effects);
        lines.extend(text.map(|text| LogLine { is_warning: false, text }));
    }
    if cause == Cause::Registration {
        lines.extend(later_logs(before, records));
    }
    let warnings = [
        (
            &effects.in_doubt,
            "the last complete replica may have lost records; the replica with the most data leads \
             once all replicas are up; if none does, run `ottla cluster elect --unclean`",
        ),
        (
            &effects.led_after_doubt,
            "unclean leader election: no replica was known to be complete, and the available one \
             with the most data leads",
        ),
        (
            &effects.uncleanly_led,
            "unclean leader election: the new leader was not in sync, and records that it did not \
             have are lost",
        ),
    ];
    for (names, event) in warnings.into_iter().filter(|(names, _)| !names.is_empty()) {
        lines.push(LogLine { is_warning: true, text: format!("{event}: {}", named(names)) });
    }
    lines
}

/// Describes the change of a broker's state, and returns whether it is a failure.
fn broker_event(
    before: &MetadataImage,
    change: &BrokerRegistrationChangeRecord,
    cause: Cause,
    silent_ms: i64,
) -> Option<(bool, String)> {
    let id = change.broker_id;
    let (is_warning, event) = if change.fenced > 0 {
        match cause {
            Cause::ConnectionRefused => {
                (true, "fenced: its process has stopped (connections refused)".to_owned())
            }
            Cause::Timer => (true, format!("fenced: no heartbeat for {} s", silent_ms / 1000)),
            Cause::ControlledShutdown => (false, "fenced: controlled shutdown".to_owned()),
            Cause::Heartbeat => (true, "fenced at its own request: see its log".to_owned()),
            _ => (false, "fenced: it restarted and must catch up".to_owned()),
        }
    } else if change.fenced < 0 {
        (false, "unfenced: it serves clients".to_owned())
    } else if change.in_controlled_shutdown > 0 {
        (false, "began a controlled shutdown".to_owned())
    } else if !change.log_dirs.is_empty() {
        let known = &before.brokers.get(id)?.log_dirs;
        let lost = known.iter().filter(|dir| !change.log_dirs.contains(dir)).count();
        (true, format!("lost {lost} of its {} log directories: see its log", known.len()))
    } else if let Some(cordoned) = &change.cordoned_log_dirs {
        let dirs = before.brokers.get(id)?.log_dirs.len();
        let event = match cordoned.len() {
            0 => "accepts new replicas in all its log directories".to_owned(),
            count => format!(
                "accepts no new replicas in {count} of its {dirs} log directories (cordoned)"
            ),
        };
        (false, event)
    } else {
        return None;
    };
    Some((is_warning, format!("broker {id} {event}")))
}

/// Describes changes of partitions that did not begin with a change of a broker.
fn partition_event(
    before: &MetadataImage,
    cause: Cause,
    effects: &PartitionEffects,
) -> Option<String> {
    let elected = |event: &str| {
        let changes = effects.leader_changes();
        (!changes.is_empty()).then(|| format!("{event}: {}", changes.join("; ")))
    };
    match cause {
        Cause::Reassignment if effects.reassigned > 0 => {
            Some(format!("reassignment of {} started", partitions(effects.reassigned)))
        }
        Cause::ElectLeaders => elected("leaders elected on request"),
        Cause::Timer => match effects.left_isr.keys().find(|id| !before.brokers.is_active(**id)) {
            // The broker was fenced in an earlier step, whose batch had no space for all its partitions.
            Some(id) => Some(effects.describe(format!("broker {id} is fenced"), *id)),
            None => elected("leaders elected"),
        },
        _ => None,
    }
}

fn partitions(count: usize) -> String {
    if count == 1 { "1 partition".to_owned() } else { format!("{count} partitions") }
}

fn named(names: &[String]) -> String {
    let shown = &names[..names.len().min(NAMED_MAX)];
    match names.len() - shown.len() {
        0 => shown.join(", "),
        rest => format!("{} and {rest} more partitions", shown.join(", ")),
    }
}
