//! BrokerRegistration: a broker joins the cluster. It is fenced and gets a new epoch. If it has restarted,
//! the same step removes it from its ISRs.

use ottla_plant::{Plant, planted};
use ottla_protocol::messages::BrokerRegistrationRequest;
use ottla_protocol::messages::RegisterBrokerRecord;
use ottla_protocol::messages::register_broker_record::{BrokerEndpoint, BrokerFeature};
use ottla_protocol::private_fields::BrokerCrashed;
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;

use super::refusal::Refusal;
use super::updates::{self, BrokerTransition, UpdateProgress};
use super::{ControllerDecision, ControllerReply, ControllerSoftState, RECORDS_MAX, fencing};
use super::{cordon, later_logs};
use crate::image::{BrokerRegistration, METADATA_VERSION, MetadataImage, PartitionId, directory};
use crate::log_report;
use crate::record::MetadataRecord;

/// First version in which brokers send the epoch of their last clean shutdown (KIP-966).
const VERSION_WITH_PREVIOUS_EPOCH: i16 = 3;

/// A registration request with its version.
pub(super) struct RegistrationCommand {
    pub(super) request: BrokerRegistrationRequest,
    pub(super) version: i16,
    /// Whether the broker is unfenced at once, because it runs in this process. See [`super::ControllerCommand::RegisterBroker`].
    pub(super) unfence: bool,
}

pub(super) fn register(
    image: &MetadataImage,
    soft: &mut ControllerSoftState,
    now_ms: i64,
    asked: RegistrationCommand,
) -> ControllerDecision {
    if let Err(refusal) = check(image, soft, now_ms, &asked) {
        return ControllerDecision::answer(ControllerReply::Refused(refusal));
    }
    let RegistrationCommand { request, version, unfence } = asked;
    let id = request.broker_id;
    let existing = image.brokers.get(id);
    let same = existing.filter(|broker| broker.incarnation_id == request.incarnation_id);
    let mut records = Vec::new();
    let sends_reports = log_report::read(&request.unknown_tagged_fields).is_some();
    if same.is_none() && !planted(Plant::FormerLifeStaysInSync) {
        let detects = version >= VERSION_WITH_PREVIOUS_EPOCH;
        let is_clean = !detects || existing.is_some_and(|broker| has_all_records(broker, &request));
        // If there are no eligible leader replicas and the broker does not report its log end offsets, only the ISR shows which
        // replica had the most data. Its last member must then stay in it, even after an unclean shutdown.
        let is_comparable = sends_reports || image.features.has_eligible_leader_replicas();
        let may_lack_records = !is_clean && is_comparable;
        let progress = leave_old_isrs(image, soft, id, may_lack_records, unfence, &mut records);
        if progress == UpdateProgress::More {
            return reject_until_removed(existing, records);
        }
    }
    // As in Kafka, the broker's epoch is the offset of its registration.
    let broker_epoch = same.map_or(image.next_offset, |broker| broker.epoch);
    let logs = later_logs::reported(&request);
    let has_crashed = BrokerCrashed::is_among(&request.unknown_tagged_fields);
    // Detect a new node with empty disks that reuses the id of an unregistered broker. It must not inherit the `cordoned.log.dirs`
    // setting of that decommissioned broker.
    let is_successor = existing.is_none() && request.previous_broker_epoch < 0;
    records.push(record(image, request, same, broker_epoch).into());
    if is_successor {
        records.extend(cordon::lift(image, id));
    }
    if same.is_none() {
        soft.sessions.begin(id, broker_epoch, now_ms, unfence);
        soft.logs.begin(id, broker_epoch, sends_reports, now_ms);
        // After a crash, elections wait for the other replicas to report their logs, unless this is the only broker.
        if has_crashed && image.brokers.iter().any(|other| other.id != id) {
            let waits_until_ms = now_ms.saturating_add(soft.session_timeout_ms());
            soft.logs.note_crash(id, waits_until_ms);
        }
    }
    // Leaves space in the batch for the record that unfences the broker.
    let raised = later_logs::raise_epochs(image, id, &logs, &mut records, RECORDS_MAX - 1);
    if raised == UpdateProgress::More {
        let message = "Some logs of this broker still need a new leader epoch. Register again.";
        let refusal = Refusal::new(ErrorCode::RequestTimedOut, message);
        return ControllerDecision { records, reply: ControllerReply::Refused(refusal) };
    }
    if unfence {
        unfence_at_once(image, soft, id, broker_epoch, &mut records);
    }
    ControllerDecision { records, reply: ControllerReply::Registered { broker_epoch } }
}

/// Whether the new process has the disks of the registered process, in the state in which that process left them. If the broker had
/// asked for a controlled shutdown but now reports a crash, its disk is assumed to be restored from a backup.
fn has_all_records(existing: &BrokerRegistration, request: &BrokerRegistrationRequest) -> bool {
    let has_crashed = BrokerCrashed::is_among(&request.unknown_tagged_fields);
    existing.epoch == request.previous_broker_epoch
        && !(has_crashed && existing.in_controlled_shutdown)
}

fn check(
    image: &MetadataImage,
    soft: &ControllerSoftState,
    now_ms: i64,
    asked: &RegistrationCommand,
) -> Result<(), Refusal> {
    let request = &asked.request;
    let id = request.broker_id;
    if let Some(expected) = &soft.cluster_id
        && *expected != request.cluster_id
    {
        let message =
            format!("Expected cluster ID {expected}, but got cluster ID {}", request.cluster_id);
        return Err(Refusal::new(ErrorCode::InconsistentClusterId, message));
    }
    if id < 0 {
        return Err(Refusal::invalid_request(format!("Broker id {id} is negative.")));
    }
    if let Some(existing) = image.brokers.get(id)
        && existing.incarnation_id != request.incarnation_id
        && !asked.unfence
        && !is_restart(soft, existing, request)
        && soft.has_live_session(id, now_ms)
    {
        let message = "Another broker is registered with that broker id. If the broker was recently \
                       restarted this should self-resolve once the heartbeat manager expires the \
                       broker's session.";
        return Err(Refusal::new(ErrorCode::DuplicateBrokerRegistration, message));
    }
    if request.is_migrating_zk_broker {
        let message = "Controller does not support registering ZK brokers.";
        return Err(Refusal::new(ErrorCode::BrokerIdNotRegistered, message));
    }
    check_directories(image, request)?;
    check_features(image, request)
}

/// Whether the new process is a restart of the registered one, so that it need not wait for the old session to expire, as it must
/// with Kafka's controller.
///
/// A restarted broker has all of the registered log directories, but so does a second broker that runs on a copy of them. The
/// heartbeat connection tells the two apart: it is closed if the old process has ended.
fn is_restart(
    soft: &ControllerSoftState,
    existing: &BrokerRegistration,
    request: &BrokerRegistrationRequest,
) -> bool {
    let runs = soft.sessions.is_own(existing.id)
        || soft.connected.get(&existing.id) == Some(&existing.epoch);
    let dirs = &existing.log_dirs;
    !runs && !dirs.is_empty() && dirs.iter().all(|dir| request.log_dirs.contains(dir))
}

fn check_directories(
    image: &MetadataImage,
    request: &BrokerRegistrationRequest,
) -> Result<(), Refusal> {
    let refuse = |message: String| Err(Refusal::new(ErrorCode::InvalidRegistration, message));
    let dirs = &request.log_dirs;
    if !image.features.has_directories() {
        return Ok(());
    }
    if dirs.is_empty() {
        return refuse("No directories specified in request".into());
    }
    if dirs.iter().any(|dir| directory::is_reserved(*dir)) {
        return refuse("Reserved directory ID in request".into());
    }
    if dirs.iter().collect_set().len() != dirs.len() {
        return refuse("Duplicate directory ID in request".into());
    }
    for other in image.brokers.iter().filter(|broker| broker.id != request.broker_id) {
        if let Some(dir) = dirs.iter().find(|dir| other.log_dirs.contains(dir)) {
            let message = format!("Broker {} is already registered with directory {dir}", other.id);
            return refuse(message);
        }
    }
    Ok(())
}

/// The broker must support all finalized feature levels, including those of features that it did not name.
fn check_features(
    image: &MetadataImage,
    request: &BrokerRegistrationRequest,
) -> Result<(), Refusal> {
    let feature_of = |name: &str| request.features.iter().find(|feature| feature.name == *name);
    if feature_of(METADATA_VERSION).is_none() {
        let message = "Request features do not contain 'metadata.version'";
        return Err(Refusal::new(ErrorCode::InvalidRegistration, message));
    }
    let finalized = image.features.finalized().map(|(name, level)| (name.as_str(), level));
    for (name, level) in finalized {
        let (min, max) =
            feature_of(name).map_or((0, 0), |f| (f.min_supported_version, f.max_supported_version));
        supports(name, level, min, max)?;
    }
    for feature in &request.features {
        let name = feature.name.as_str();
        if image.features.level(name) == 0 && name != METADATA_VERSION {
            supports(name, 0, feature.min_supported_version, feature.max_supported_version)?;
        }
    }
    Ok(())
}

fn supports(name: &str, finalized: i16, min: i16, max: i16) -> Result<(), Refusal> {
    if (min..=max).contains(&finalized) {
        return Ok(());
    }
    let message = format!(
        "Unable to register because the broker does not support finalized version {finalized} of \
         {name}. The broker wants a version between {min} and {max}, inclusive."
    );
    Err(Refusal::new(ErrorCode::UnsupportedVersion, message))
}

/// Removes a restarted broker from its ISRs. If it may have lost records that it acknowledged, it is removed even where it is the
/// last member of the ISR, and it does not become an eligible leader replica.
fn leave_old_isrs(
    image: &MetadataImage,
    soft: &ControllerSoftState,
    id: i32,
    may_lack_records: bool,
    is_own: bool,
    records: &mut Vec<MetadataRecord>,
) -> UpdateProgress {
    // Skip a partition whose only replica is on this broker, if the broker runs in the controller's process. Its log simply
    // continues where it ends, and no other replica has read from it.
    let shared = |at: &PartitionId| match updates::find(image, *at) {
        Some((_, partition)) => !is_own || partition.replicas != [id],
        None => false,
    };
    // Leaves space in the batch for the records that register and unfence the broker.
    let records_max = RECORDS_MAX - 2;
    let mut update = |transition, ids: &mut dyn Iterator<Item = PartitionId>| {
        updates::change_partitions_within(image, soft, transition, ids, records, records_max)
    };
    let in_sync = &mut image.topics.in_sync_of(id).filter(shared);
    if !may_lack_records || planted(Plant::EligibleAfterUncleanStop) {
        return update(BrokerTransition::leaves(id), in_sync);
    }
    let transition = BrokerTransition::unclean_shutdown(id);
    let progress = update(transition, in_sync);
    progress.and(update(transition, &mut image.topics.eligible_of(id).filter(shared)))
}

/// Rejects the registration because the batch is full. The broker must retry until it has been removed from all of its ISRs.
fn reject_until_removed(
    existing: Option<&BrokerRegistration>,
    mut records: Vec<MetadataRecord>,
) -> ControllerDecision {
    if let Some(broker) = existing.filter(|broker| !broker.fenced) {
        records.push(fencing::fence_record(broker).into());
    }
    let message = "Some partitions of this broker's previous process still need another leader or ISR. Register again.";
    let refusal = Refusal::new(ErrorCode::RequestTimedOut, message);
    ControllerDecision { records, reply: ControllerReply::Refused(refusal) }
}

fn record(
    image: &MetadataImage,
    request: BrokerRegistrationRequest,
    same: Option<&BrokerRegistration>,
    broker_epoch: i64,
) -> RegisterBrokerRecord {
    let end_points = request.listeners.into_iter().map(|listener| BrokerEndpoint {
        name: listener.name,
        host: listener.host,
        port: listener.port,
        security_protocol: listener.security_protocol,
        ..Default::default()
    });
    let feature = |name: Str, min_supported_version, max_supported_version| BrokerFeature {
        name,
        min_supported_version,
        max_supported_version,
        ..Default::default()
    };
    let features = request
        .features
        .into_iter()
        .map(|f| feature(f.name, f.min_supported_version, f.max_supported_version));
    let has_directories = image.features.has_directories();
    RegisterBrokerRecord {
        broker_id: request.broker_id,
        incarnation_id: request.incarnation_id,
        broker_epoch,
        end_points: end_points.collect(),
        features: features.collect(),
        rack: request.rack,
        fenced: same.is_none_or(|broker| broker.fenced),
        in_controlled_shutdown: same.is_some_and(|broker| broker.in_controlled_shutdown),
        log_dirs: if has_directories { request.log_dirs } else { Vec::new() },
        cordoned_log_dirs: same
            .map(|broker| broker.cordoned_log_dirs.clone())
            .filter(|dirs| !dirs.is_empty()),
        ..Default::default()
    }
}

/// Unfences a broker that runs in this process, see [`super::ControllerCommand::RegisterBroker`].
fn unfence_at_once(
    image: &MetadataImage,
    soft: &mut ControllerSoftState,
    id: i32,
    epoch: i64,
    records: &mut Vec<MetadataRecord>,
) {
    records.push(fencing::unfence_record(id, epoch).into());
    let mut after = image.clone();
    for record in records.iter() {
        let applied = after.apply(record);
        debug_assert_eq!(applied, Ok(()), "the records of this decision can be applied");
    }
    let leaderless = after.topics.without_leader();
    let _progress =
        updates::change_partitions(&after, soft, BrokerTransition::default(), leaderless, records);
    soft.unfinished.leaderless = true;
}
