//! Checks the permissions that the mirror needs for writing, without changing anything. The other requests of a dry run prove the
//! remaining permissions.

use ottla_client::Admin;
use ottla_client::admin::{AclOperation, ConfigChange, Resource};
use ottla_client::cluster::Topic;
use ottla_client::copying::rights::{denied_on_topics, may_read_group};
use ottla_env::Env;
use ottla_protocol::messages::EndTxnRequest;
use ottla_protocol::{ErrorCode, Str};

use super::MirrorInspection;
use crate::error::MirrorError::{Source, Target};
use crate::error::MirrorResult;
use crate::group_offsets::SourceGroup;
use crate::report::MirrorVerdict::Fault;
use crate::state_topic::{state_topic, transactional_id};

impl<E: Env> MirrorInspection<'_, E> {
    /// Checks the permissions that copying needs in the target. `missing` are the topics that the target lacks.
    pub(super) async fn copy_rights(
        &mut self,
        missing: &[&Topic],
        pairs: &[(&Topic, Topic)],
    ) -> MirrorResult {
        use AclOperation::{Alter, Read, Write};
        let context = self.context;
        let name = self.context.name();
        let sources = missing.iter().chain(pairs.iter().map(|(source, _)| source));
        let originals = Vec::from_iter(sources.map(|one| one.name.clone()));
        let copies = originals.iter().map(|name| context.options.target_name(name)).collect();
        for (name, _) in
            denied_on_topics(&context.source, originals, &[Read]).await.map_err(Source)?
        {
            self.add(Fault, ("topic", &name), "the mirror may not read it in the source");
        }
        let reads_copies = !context.options.groups.is_empty();
        self.require_in_target(copies, if reads_copies { &[Write, Read] } else { &[Write] })
            .await?;
        let growing =
            pairs.iter().filter(|(source, copy)| copy.partitions.len() < source.partitions.len());
        self.require_in_target(growing.map(|(_, copy)| copy.name.clone()).collect(), &[Alter])
            .await?;
        self.require_in_target(vec![state_topic(&name)], &[Read, Write]).await?;
        // Probe the permission with EndTxn, for which a broker checks authorization first. No producer has this producer id, so the
        // request ends no transaction.
        let id = transactional_id(&name);
        let request = EndTxnRequest {
            transactional_id: id.clone(),
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        };
        let answer = context.target.retry(ottla_client::Target::Any, &request, |_| Ok(())).await;
        if answer.map_err(Target)?.error_code
            == ErrorCode::TransactionalIdAuthorizationFailed.code()
        {
            let fault =
                format!("the mirror may not write with the transactional id {id} in the target");
            self.add(Fault, ("topic", "*"), fault);
        }
        Ok(())
    }

    /// Checks that the mirror has a permission on topics in the target. The topics need not exist.
    pub(super) async fn require_in_target(
        &mut self,
        topics: Vec<Str>,
        rights: &[AclOperation],
    ) -> MirrorResult {
        if self.verifies {
            return Ok(());
        }
        for (name, right) in
            denied_on_topics(&self.context.target, topics, rights).await.map_err(Target)?
        {
            let verb = match right {
                AclOperation::Read => "read it",
                AclOperation::Write => "write it",
                AclOperation::Alter => "add partitions to it",
                _ => "change its settings",
            };
            self.add(Fault, ("topic", &name), format!("the mirror may not {verb} in the target"));
        }
        Ok(())
    }

    /// Whether the mirror may give a group its offsets and these settings.
    pub(super) async fn may_write_group(
        &mut self,
        group: &SourceGroup,
        thing: (&'static str, &str),
        settings: &[(String, String)],
    ) -> MirrorResult<bool> {
        let target = &self.context.target;
        group.offsets(target).await.map_err(Target)?;
        if !may_read_group(target, &group.name).await.map_err(Target)? {
            self.add(
                Fault,
                thing,
                "the mirror may not set its offsets in the target: it needs Read",
            );
            return Ok(false);
        }
        if !settings.is_empty() {
            let set = |(key, value): &(String, String)| ConfigChange::Set(key.into(), value.into());
            let changes = Vec::from_iter(settings.iter().map(set));
            let resource = Resource::Group(group.name.clone());
            Admin::new(target.clone())
                .alter_configs(&resource, &changes, true)
                .await
                .map_err(Target)?;
        }
        Ok(true)
    }
}
