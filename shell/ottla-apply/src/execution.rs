//! Sends the changes of a plan to the brokers: first to have them validated, and then to make them.

use ottla_admin::{CommandResult, Exit, Failure, replicas};
use ottla_client::admin::{AclFilter, ConfigChange};
use ottla_client::client::Target;
use ottla_client::{Admin, Error};
use ottla_env::os::OsEnv;
use ottla_protocol::acl::AclResourceType;
use ottla_protocol::messages::CreateTopicsRequest;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;

use crate::change::{Change, PlanStep};
use crate::files;

pub struct Execution<'a> {
    pub admin: &'a Admin<OsEnv>,
    pub mode: ExecutionMode,
    /// Gets a line from time to time while replicas are copied.
    pub progress: fn(&str),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExecutionMode {
    /// Validates for a plan that is only printed, and so needs no passwords.
    DryRun,
    Validate,
    CarryOut,
}

impl Execution<'_> {
    /// A validation returns all that the brokers reject. Otherwise the first rejection is the error. A user who cannot be
    /// deleted does not stop the later steps, because these may take access away from others.
    pub async fn run(&self, steps: &[PlanStep]) -> CommandResult<Vec<String>> {
        let mut errors = Vec::new();
        for batch in batches(steps) {
            for (step, failure) in self.send(batch).await? {
                let Some(failure) = failure else { continue };
                match failure.exit() {
                    Exit::Denied => return Err(Failure::Denied(step.error(failure.text()))),
                    _ if self.only_validates() || matches!(step.change, Change::DeleteUser(_)) => {
                        errors.push(step.error(failure.text()))
                    }
                    _ => return Err(Failure::Other(step.error(failure.text()))),
                }
            }
        }
        Ok(errors)
    }

    /// Sends one of [`batches`], and returns each step with its rejection. ACLs have only one outcome, at the first step.
    pub(crate) async fn send<'s>(
        &self,
        batch: &'s [PlanStep],
    ) -> CommandResult<Vec<(&'s PlanStep, Option<Failure>)>> {
        let outcomes = match &batch[0].change {
            Change::CreateTopic(_) => self.create_topics(batch).await?,
            change if change.is_acl() => vec![self.change_acls(batch).await],
            change => vec![self.make(change).await],
        };
        let mut sent = Vec::new();
        for (step, outcome) in batch.iter().zip(outcomes) {
            sent.push(match outcome {
                Err(failure) if self.is_done(&step.change, &failure).await? => (step, None),
                Err(failure) if matches!(failure.exit(), Exit::CannotConnect | Exit::TimedOut) => {
                    return Err(failure);
                }
                outcome => (step, outcome.err()),
            });
        }
        Ok(sent)
    }

    /// Another run may have made the same change meanwhile. The comparison at the end tells.
    async fn is_done(&self, change: &Change, failure: &Failure) -> CommandResult<bool> {
        Ok(match change {
            Change::CreateTopic(_) => failure.is(ErrorCode::TopicAlreadyExists),
            Change::AddPartitions { topic, to, .. } => {
                self.admin.describe_topic(topic).await?.partitions.len() == *to as usize
            }
            Change::DeleteTopic(_) => failure.is(ErrorCode::UnknownTopicOrPartition),
            Change::DeleteUser(_) => failure.is(ErrorCode::ResourceNotFound),
            _ => false,
        })
    }

    fn only_validates(&self) -> bool {
        self.mode != ExecutionMode::CarryOut
    }

    async fn make(&self, change: &Change) -> CommandResult<()> {
        let admin = self.admin;
        let validate_only = self.only_validates();
        match change {
            Change::AddPartitions { topic, to, .. } => {
                admin.create_partitions(topic, *to, validate_only).await?
            }
            Change::AddReplicas { topic, to, .. } => {
                replicas::raise(admin, topic, *to, validate_only, self.progress).await?
            }
            Change::Configure(resource, settings) => {
                let changes = settings.iter().map(|setting| match &setting.new {
                    Some(new) if !setting.is_reset => {
                        ConfigChange::Set(Str::from(&setting.key), Str::from(new))
                    }
                    _ => ConfigChange::Delete(Str::from(&setting.key)),
                });
                admin.alter_configs(resource, &Vec::from_iter(changes), validate_only).await?;
            }
            Change::AlterQuota(holder, limits) if validate_only => {
                self.admin.validate_quotas(holder, limits).await?
            }
            Change::AlterQuota(holder, limits) => admin.alter_quotas(holder, limits).await?,
            Change::SetPassword { name, user, .. } if self.mode != ExecutionMode::DryRun => {
                let password = files::password(user).map_err(Failure::Input)?;
                if !validate_only {
                    admin.set_password(name, &password).await?;
                }
            }
            Change::DeleteTopic(name) if !validate_only => admin.delete_topic(name).await?,
            Change::DeleteUser(user) if !validate_only => admin.delete_user(user).await?,
            _ => {}
        }
        Ok(())
    }

    /// One outcome for each step.
    async fn create_topics(&self, steps: &[PlanStep]) -> CommandResult<Vec<CommandResult<()>>> {
        let topics = steps.iter().filter_map(|step| {
            let Change::CreateTopic(topic) = &step.change else { return None };
            let config = |(name, value): &(Str, Str)| CreatableTopicConfig {
                name: name.clone(),
                value: Some(value.clone()),
                ..Default::default()
            };
            Some(CreatableTopic {
                name: topic.name.clone(),
                num_partitions: topic.partitions.unwrap_or(-1),
                replication_factor: topic.replication_factor.unwrap_or(-1),
                configs: topic.configs.iter().map(config).collect(),
                ..Default::default()
            })
        });
        let request = CreateTopicsRequest {
            topics: topics.collect(),
            validate_only: self.only_validates(),
            ..Default::default()
        };
        let outcome = |name: &Str, code, message: Option<&str>| {
            Error::check(code, || format!("create topic \"{name}\""), message)
        };
        let response = self.admin.client().retry(Target::Controller, &request, |response| {
            let mut errors = response.topics.iter().filter_map(|one| {
                outcome(&one.name, one.error_code, one.error_message.as_deref()).err()
            });
            errors.find(Error::is_retriable).map_or(Ok(()), Err)
        });
        let answers = response
            .await?
            .topics
            .into_iter()
            .map(|one| (one.name, (one.error_code, one.error_message)))
            .collect_map();
        let outcomes = request.topics.iter().map(|topic| {
            let (code, message) = answers.get(&topic.name).unwrap_or(&(-1, None));
            Ok(outcome(&topic.name, *code, message.as_deref())?)
        });
        Ok(outcomes.collect())
    }

    async fn change_acls(&self, steps: &[PlanStep]) -> CommandResult<()> {
        let acls = steps.iter().filter_map(|step| match &step.change {
            Change::CreateAcl(acl) | Change::DeleteAcl(acl) => Some(acl.clone()),
            _ => None,
        });
        match steps[0].change {
            _ if self.only_validates() => {}
            Change::CreateAcl(_) => self.admin.create_acls(&Vec::from_iter(acls)).await?,
            _ => drop(self.admin.delete_acls(&Vec::from_iter(acls.map(AclFilter::from))).await?),
        }
        Ok(())
    }
}

/// Groups the steps that share a request. Kafka's controller rejects one that makes more than 10,000 metadata records.
pub(crate) fn batches(steps: &[PlanStep]) -> impl Iterator<Item = &[PlanStep]> {
    const RECORDS_MAX: usize = 2000;
    const USUAL_PARTITIONS_MAX: usize = 50;
    let size = |step: &PlanStep| match &step.change {
        Change::CreateTopic(topic) => {
            1 + topic.configs.len()
                + topic.partitions.map_or(USUAL_PARTITIONS_MAX, |count| count as usize)
        }
        _ => 1,
    };
    let mut records = 0;
    steps.chunk_by(move |last, next| {
        records += size(last);
        let is_alike = match (&last.change, &next.change) {
            (Change::CreateTopic(_), Change::CreateTopic(_))
            | (Change::DeleteAcl(_), Change::DeleteAcl(_)) => true,
            (Change::CreateAcl(last), Change::CreateAcl(next)) => {
                next.resource_type != AclResourceType::Cluster
                    || last.resource_type == next.resource_type
            }
            _ => false,
        };
        let continues = is_alike && records + size(next) <= RECORDS_MAX;
        if !continues {
            records = 0;
        }
        continues
    })
}
