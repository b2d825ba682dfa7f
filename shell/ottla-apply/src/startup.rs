//! Applies `ottla.apply.file` and `KAFKA_CREATE_TOPICS` inside a node that starts (ADR 64).
//!
//! Nobody reads the plan, and a refusal could keep a cluster down. So the node makes each change that is harmless and valid, and
//! reports the others as differences. While some are left, it compares again from time to time. It then only repeats the steps that
//! have failed. Otherwise it would undo what an operator has just changed, or what another node has taken from a newer file.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use ottla_admin::registry::{LocalRegistry, RegistryClient};
use ottla_admin::{CommandResult, Failure, principals};
use ottla_client::admin::{AclBinding, NewTopic, Resource};
use ottla_client::{Admin, Login, LoginMechanism};
use ottla_env::Env;
use ottla_env::os::OsEnv;
use ottla_protocol::acl::AclResourceType;
use ottla_protocol::private_fields::NodePrincipal;
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;

use crate::change::{Change, PlanStep};
use crate::cluster_state::ClusterState;
use crate::declaration::Declaration;
use crate::execution::{Execution, ExecutionMode, batches};
use crate::plan::{Plan, PlanOptions};
use crate::schemas::SchemaPlan;
use crate::{create_topics, files, lockout};

/// Time limit for another broker to tell its principals.
const PEER_MAX: Duration = Duration::from_secs(3);

pub struct StartupApply {
    sources: StartupSources,
    /// The steps of the last pass, by [`identity`]. `None` before the first.
    pending: Option<BTreeSet<String>>,
    /// The topics that this node could not create. A client may have done so since, with fewer replicas.
    rejected_topics: BTreeSet<Str>,
    /// The subjects that differed at the last comparison. `None` before the first.
    pending_schemas: Option<BTreeSet<String>>,
    /// The registry has stored a schema in another form, so each further attempt would add a version.
    schema_fault: Option<String>,
    /// Other nodes may have their rights only from `allow.everyone.if.no.acl.found`.
    pub has_open_peers: bool,
    /// The logins with which this node reaches others. A file must not give their users another password.
    pub own_logins: Vec<Login>,
    /// The principals of this node, and of the others that it has asked. A file must leave them `cluster-action`.
    pub node_principals: Vec<NodePrincipal>,
    /// What the declared topics, queues and users have beyond the files.
    pub extras: Vec<String>,
    /// The declared topics that may not exist yet: at first all, and after a pass those that the controller has rejected.
    pub waiting_topics: Vec<NewTopic>,
    /// The fields of the files that have no effect.
    pub warnings: Vec<String>,
}

#[derive(Clone, Default)]
pub struct StartupSources {
    pub files: Vec<PathBuf>,
    /// The value of `KAFKA_CREATE_TOPICS`.
    pub create_topics: String,
    pub separators: Option<String>,
    /// The number of brokers that the node's settings expect.
    pub brokers: usize,
}

#[derive(Debug, Default)]
pub struct ApplyOutcome {
    /// The lines of the changes that were made.
    pub made: Vec<String>,
    /// The remarks of the first plan.
    pub notes: Vec<String>,
    pub differences: Vec<String>,
    /// Brokers are missing or have not answered, so a later attempt may do more.
    pub is_waiting: bool,
}

impl StartupSources {
    /// The declaration, and the errors of the variable. Those do not prevent a start, as in the image that it comes from.
    fn read(&self) -> (Declaration, Vec<String>) {
        let mut declared = files::read(&self.files);
        let errors = create_topics::read(
            &self.create_topics,
            self.separators.as_deref().unwrap_or(","),
            &mut declared,
        );
        (declared, errors)
    }
}

impl StartupApply {
    /// # Errors
    /// If a file cannot be read, or is wrong in itself.
    pub fn new(sources: StartupSources) -> Result<StartupApply, String> {
        let (Declaration { topics, errors, warnings, .. }, _) = sources.read();
        if !errors.is_empty() {
            return Err(format!("ottla.apply.file: {}", errors.join("\n")));
        }
        let waiting_topics =
            topics.iter().flatten().map(|(name, (topic, _))| topic.to_new_topic(name)).collect();
        Ok(StartupApply {
            sources,
            pending: None,
            rejected_topics: BTreeSet::new(),
            pending_schemas: None,
            schema_fault: None,
            has_open_peers: false,
            own_logins: Vec::new(),
            node_principals: Vec::new(),
            extras: Vec::new(),
            waiting_topics,
            warnings,
        })
    }

    /// Makes changes and compares again, until two comparisons agree. Other nodes may do the same at the same time.
    pub async fn attempt(
        &mut self,
        admin: &Admin<OsEnv>,
        registry: Option<&LocalRegistry>,
    ) -> ApplyOutcome {
        let mut outcome = ApplyOutcome::default();
        for _ in 0..PASSES_MAX {
            let made = outcome.made.len();
            let differences = std::mem::take(&mut outcome.differences);
            outcome.is_waiting = false;
            if let Err(failure) = self.pass(admin, registry, &mut outcome).await {
                outcome.differences.push(failure.text());
                outcome.is_waiting = true;
                return outcome;
            }
            if outcome.made.len() == made && outcome.differences == differences {
                return outcome;
            }
        }
        outcome
            .differences
            .push("a change does not last; all nodes need the same files".to_owned());
        outcome
    }

    /// Forgets the extras that are gone. It adds none, so that the node comes to rest, and it changes nothing in the cluster.
    pub async fn recheck_extras(&mut self, admin: &Admin<OsEnv>) {
        let sources = self.sources.clone();
        if let Ok((declared, _)) = admin.client().env().run_blocking(move || sources.read()).await
            && declared.errors.is_empty()
            && let Ok(state) = ClusterState::read(admin, Some(&declared)).await
        {
            let left = Plan::new(&declared, &state, &PlanOptions::default()).extras.collect_set();
            self.extras.retain(|extra| left.contains(extra));
        }
    }

    /// A peer that does not answer must neither hold up the start, nor hide the answers of the others.
    async fn ask_peers(&mut self, admin: &Admin<OsEnv>) -> CommandResult<()> {
        let client = admin.client();
        for id in admin.describe_cluster().await?.brokers.keys() {
            let answer = client.env().timeout(PEER_MAX, principals::of_broker(client, *id)).await;
            let Ok(Ok(Some(nodes))) = answer else { continue };
            for node in nodes {
                if !self.node_principals.contains(&node) {
                    self.node_principals.push(node);
                }
            }
        }
        Ok(())
    }

    async fn pass(
        &mut self,
        admin: &Admin<OsEnv>,
        registry: Option<&LocalRegistry>,
        outcome: &mut ApplyOutcome,
    ) -> CommandResult<()> {
        let env = admin.client().env();
        let sources = self.sources.clone();
        let read = env.run_blocking(move || sources.read()).await;
        let (mut declared, errors) =
            read.map_err(|_| Failure::Other("the node is stopping".to_owned()))?;
        outcome.differences.extend(errors);
        // A program that writes a file may have emptied it for a moment.
        let is_emptied = |warning: &String| {
            warning.ends_with(files::DECLARES_NOTHING) && !self.warnings.contains(warning)
        };
        declared.errors.extend(declared.warnings.drain(..).filter(is_emptied));
        if !declared.errors.is_empty() {
            outcome.differences.append(&mut declared.errors);
            return Ok(());
        }
        let state = ClusterState::read(admin, Some(&declared)).await?;
        let is_on_cluster = |acl: &AclBinding| acl.resource_type == AclResourceType::Cluster;
        let mut wanted = declared.acls.iter().flat_map(|acls| acls.keys());
        if self.has_open_peers
            && wanted.any(is_on_cluster)
            && !state.acls.iter().flatten().any(is_on_cluster)
        {
            self.ask_peers(admin).await?;
        }
        // Nobody is there to confirm a mere suspicion.
        self.node_principals.retain(|node| !node.principal.is_empty());
        let steps = self.harmless_steps(&mut declared, &state, outcome);
        // A node adds no replicas, so there is no progress to report.
        let execution = Execution { admin, mode: ExecutionMode::CarryOut, progress: |_| {} };
        let (others, acls) = steps.split_at(steps.partition_point(|step| !step.change.is_acl()));
        let mut waiting_topics = Vec::new();
        for batch in batches(others) {
            for (step, failure) in execution.send(batch).await? {
                match failure {
                    None => outcome.made.push(step.to_string()),
                    Some(failure) => {
                        if let Change::CreateTopic(topic) = &step.change {
                            self.rejected_topics.insert(topic.name.clone());
                            waiting_topics.push(topic.clone());
                            outcome.is_waiting |= failure.is(ErrorCode::InvalidReplicationFactor);
                        }
                        outcome.differences.push(step.error(failure.text()));
                    }
                }
            }
        }
        self.waiting_topics = waiting_topics;
        match execution.run(acls).await {
            Ok(_) => outcome.made.extend(acls.iter().map(ToString::to_string)),
            Err(Failure::Other(rejection)) => outcome.differences.push(rejection),
            Err(failure) => return Err(failure),
        }
        if declared.subjects.is_empty()
            || self.pending_schemas.as_ref().is_some_and(BTreeSet::is_empty)
        {
            return Ok(());
        }
        let Some(routes) = registry else {
            outcome
                .differences
                .push("the files declare schemas, and this broker has no registry".to_owned());
            return Ok(());
        };
        // The first schema creates the registry's topic, which gets only as many replicas as there are brokers.
        let cluster = admin.list_topics().await?;
        let has_topic =
            cluster.topics.get("_schemas").is_some_and(|topic| !topic.partitions.is_empty());
        let replicas = declared
            .topics
            .iter()
            .flatten()
            .filter_map(|(_, (topic, _))| usize::try_from(topic.replicas?).ok());
        if !has_topic
            && cluster.brokers.len()
                < replicas.fold(self.sources.brokers, usize::max).min(SCHEMA_REPLICAS)
        {
            outcome.is_waiting = true;
            outcome.differences.push(
                "the schemas wait for more brokers, so that their topic gets its replicas"
                    .to_owned(),
            );
            return Ok(());
        }
        self.apply_schemas(
            &RegistryClient::new(env.clone(), Some(routes.clone()), REGISTRY_WAIT_MAX),
            &declared,
            outcome,
        )
        .await
    }

    /// Plans the steps that this node may take, and adds the others to the differences.
    fn harmless_steps(
        &mut self,
        declared: &mut Declaration,
        state: &ClusterState,
        outcome: &mut ApplyOutcome,
    ) -> Vec<PlanStep> {
        let differences = &mut outcome.differences;
        for (name, (topic, _)) in declared.topics.iter_mut().flatten() {
            topic.is_only_created &= !self.rejected_topics.contains(name);
        }
        self.extras = Plan::new(declared, state, &PlanOptions::default()).extras;
        // Each turn takes something out of the declaration. Without it, another setting may begin to cost records.
        let mut plan = loop {
            let plan = Plan::new(declared, state, &PlanOptions::default());
            let count = differences.len();
            differences.extend(plan.changes.iter().filter_map(|step| withdraw(step, declared)));
            if differences.len() == count {
                break plan;
            }
        };
        plan.changes.retain(|step| {
            let risk = self.check_password(step);
            let is_safe = risk.is_none();
            plan.errors.extend(risk);
            is_safe
        });
        let closing = self.has_open_peers.then(|| {
            lockout::check_first_acl(state, &plan.changes, Some(&self.node_principals), false)
        });
        let closing = closing
            .flatten()
            .map(|risk| format!("{risk}; until then, every client may administer the cluster"));
        if let Some(risk) = closing.or_else(|| {
            lockout::check_node_rights(state, &plan.changes, Some(&self.node_principals))
        }) {
            plan.errors.push(risk);
            plan.changes.retain(|step| !matches!(&step.change, Change::CreateAcl(acl) if acl.resource_type == AclResourceType::Cluster));
        }
        if self.pending.is_none() {
            outcome.notes = [plan.notes, plan.kept].concat();
        }
        differences.append(&mut plan.errors);
        let is_pending = |step: &PlanStep| {
            self.pending.as_ref().is_none_or(|pending| pending.contains(&identity(step)))
        };
        // Without one of its denials, a set of ACLs would allow too much.
        let takes_acls = !plan.has_invalid_denial
            && plan.changes.iter().filter(|step| step.change.is_acl()).all(is_pending);
        let (steps, others): (Vec<_>, Vec<_>) = plan
            .changes
            .into_iter()
            .partition(|step| if step.change.is_acl() { takes_acls } else { is_pending(step) });
        differences.extend(
            others
                .iter()
                .map(|step| step.error(format_args!("{step} needs `ottla apply` or a restart"))),
        );
        self.pending = Some(steps.iter().map(identity).collect_set());
        steps
    }

    /// A stored password wins over the one in the nodes' settings, so the other nodes could no longer log in.
    fn check_password(&self, step: &PlanStep) -> Option<String> {
        let Change::SetPassword { name, user, .. } = &step.change else { return None };
        let mut own = self.own_logins.iter().filter(|own| *own.user == **name);
        let differs = own.any(|own| {
            own.mechanism != LoginMechanism::Plain
                && files::password(user).is_ok_and(|password| password != own.password)
        });
        differs.then(|| step.error(format_args!(
            "{name} is the user as which the nodes log in to each other, and another password would end that login; give it the password of sasl.jaas.config"
        )))
    }

    async fn apply_schemas(
        &mut self,
        registry: &RegistryClient,
        declared: &Declaration,
        outcome: &mut ApplyOutcome,
    ) -> CommandResult<()> {
        let mut plan = SchemaPlan::new(registry, declared).await?;
        self.pending_schemas = Some(plan.keep_valid(self.pending_schemas.as_ref()));
        outcome.differences.append(&mut plan.errors);
        if let Some(fault) = &self.schema_fault {
            outcome.differences.extend(plan.lines().next().map(|_| fault.clone()));
            return Ok(());
        }
        match plan.carry_out(registry).await {
            Err(Failure::NotFound(fault)) => {
                outcome.differences.push(self.schema_fault.insert(fault).clone())
            }
            Ok(()) => outcome.made.extend(plan.lines()),
            Err(failure) => {
                outcome.is_waiting = true;
                outcome.differences.push(failure.text());
            }
        }
        Ok(())
    }
}

/// If a person must take this step, takes its cause out of the declaration, and says what to do.
fn withdraw(step: &PlanStep, declared: &mut Declaration) -> Option<String> {
    let is_harmless = |key: &String| !step.costly_keys.contains(key);
    match &step.change {
        // The topic's other changes wait too, because a higher min.insync.replicas may need the replicas.
        Change::AddReplicas { topic, .. } => {
            declared.topics.as_mut()?.get_mut(topic)?.0.is_only_created = true;
            return Some(step.error(format_args!(
                "{step} copies its records, and needs `ottla topic alter --replicas`"
            )));
        }
        _ if step.cost.is_none() => return None,
        Change::AddPartitions { topic, .. } => {
            declared.topics.as_mut()?.get_mut(topic)?.0.partitions = None
        }
        Change::Configure(Resource::Topic(name), _) => {
            declared.topics.as_mut()?.get_mut(name)?.0.settings.retain(|key, _| is_harmless(key))
        }
        Change::Configure(Resource::Group(name), _) => {
            declared.queues.get_mut(name)?.0.retain(|key, _| is_harmless(key))
        }
        _ => return None,
    }
    Some(step.error(format_args!("{step} needs `ottla apply --allow-data-loss`")))
}

/// The line of a step has its old and its new values. A new topic is named without them, so that a corrected file counts.
fn identity(step: &PlanStep) -> String {
    match &step.change {
        Change::CreateTopic(topic) => topic.name.to_string(),
        _ => step.to_string(),
    }
}

const SCHEMA_REPLICAS: usize = 3;
const PASSES_MAX: usize = 8;
const REGISTRY_WAIT_MAX: Duration = Duration::from_secs(30);
