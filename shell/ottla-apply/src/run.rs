//! The steps of `ottla apply` that follow the validation: it makes the changes, and waits until the brokers show them.

use std::time::Duration;

use ottla_admin::escape::escape_control;
use ottla_admin::{CommandResult, Exit, Failure};
use ottla_client::Admin;
use ottla_env::Env;
use ottla_env::os::OsEnv;

use crate::change::{Change, PlanStep};
use crate::cluster_state::ClusterState;
use crate::declaration::Declaration;
use crate::execution::{Execution, ExecutionMode};
use crate::plan::{Plan, PlanOptions};
use crate::{defaults, lockout, passwords};

pub struct ApplyRun<'a> {
    pub admin: &'a Admin<OsEnv>,
    pub options: PlanOptions<'a>,
    pub allows_lockout: bool,
    /// The time in which the brokers must show a change.
    pub time_limit: Duration,
    /// Gets lines of progress and warnings.
    pub report: fn(&str),
}

impl ApplyRun<'_> {
    /// Reads all that a plan with these options needs.
    pub async fn read_state(&self, declared: &Declaration) -> CommandResult<ClusterState> {
        let mut state = self.read_without_passwords(declared).await?;
        if self.options.is_exact || self.options.resets_passwords {
            state.passwords =
                passwords::compare_all(self.admin.client(), declared, &state.users).await;
        }
        Ok(state)
    }

    async fn read_without_passwords(&self, declared: &Declaration) -> CommandResult<ClusterState> {
        let mut state = ClusterState::read(self.admin, Some(declared)).await?;
        if !self.allows_lockout && !self.options.prune.is_empty() && state.acls.is_some() {
            let settings = lockout::broker_settings(self.admin).await?;
            if let (caller, false) =
                lockout::identify_caller(self.admin.client(), &settings).await?
            {
                state.caller = caller;
            }
        }
        if !self.options.allows_data_loss {
            state.find_dead_letters(self.admin, self.options.prune).await?;
        }
        if self.options.is_exact {
            defaults::read(self.admin, declared, &mut state).await?;
        }
        Ok(state)
    }

    pub async fn carry_out(
        &self,
        declared: &Declaration,
        changes: &[PlanStep],
    ) -> CommandResult<()> {
        // The caller's connections end with its user, so that goes last.
        let login = self.admin.client().security().login.clone();
        let deletes_caller = |change: &Change| matches!((change, &login), (Change::DeleteUser(user), Some(own)) if *user.name == *own.user);
        // The new ACLs may hide things from the caller, so all else is confirmed before them.
        let (others, acls) =
            changes.split_at(changes.partition_point(|step| !step.change.is_acl()));
        let own = others.iter().position(|step| deletes_caller(&step.change));
        let (before, rest) = others.split_at(own.unwrap_or(others.len()));
        let (last, after) = rest.split_at(usize::from(own.is_some()));
        let execution =
            Execution { admin: self.admin, mode: ExecutionMode::CarryOut, progress: self.report };
        let mut refusals = execution.run(before).await?;
        refusals.extend(execution.run(after).await?);
        if refusals.is_empty() {
            self.confirm(declared, &|change| !change.is_acl() && !deletes_caller(change)).await?;
        }
        execution.run(acls).await?;
        if refusals.is_empty() {
            refusals = execution.run(last).await?;
        }
        if !refusals.is_empty() {
            return Err(Failure::Other(refusals.join("; ")));
        }
        if self.allows_lockout || acls.is_empty() {
            return Ok(());
        }
        let only_acls = Declaration {
            acls: declared.acls.clone(),
            principals: declared.principals.clone(),
            has_bare_acls: declared.has_bare_acls,
            ..Declaration::default()
        };
        self.confirm(&only_acls, &|_| true).await?;
        self.warn_of_hidden(declared).await;
        Ok(())
    }

    /// The check for a lockout cannot foresee this if the caller may not read `allow.everyone.if.no.acl.found`, or if its name is unknown.
    async fn warn_of_hidden(&self, declared: &Declaration) {
        let is_hidden = match ClusterState::read(self.admin, Some(declared)).await {
            Ok(state) => {
                declared.topics.iter().flatten().any(|(name, _)| !state.topics.contains_key(name))
            }
            Err(failure) => failure.exit() == Exit::Denied,
        };
        if is_hidden {
            (self.report)(
                "warning: the new ACLs hide a part of the declared state from you, so your next run will fail; allow yourself describe and describe-configs on it",
            );
        }
    }

    /// Waits until the brokers show the changes. Another run at the same time may have made other ones.
    async fn confirm(
        &self,
        declared: &Declaration,
        is_done: &(dyn Fn(&Change) -> bool + Sync),
    ) -> CommandResult<()> {
        const PAUSE: Duration = Duration::from_millis(200);
        let env = self.admin.client().env();
        let deadline = env.now() + self.time_limit;
        loop {
            let state = self.read_without_passwords(declared).await?;
            let plan = Plan::new(
                declared,
                &state,
                &PlanOptions { resets_passwords: false, ..self.options },
            );
            let left =
                plan.changes.iter().filter(|step| is_done(&step.change)).map(ToString::to_string);
            match left.chain(plan.errors).next() {
                None => return Ok(()),
                Some(left) if env.now() >= deadline => {
                    return Err(Failure::Other(format!(
                        "the cluster still differs from the files: {}",
                        escape_control(&left)
                    )));
                }
                Some(_) => env.sleep(PAUSE).await,
            }
        }
    }
}
