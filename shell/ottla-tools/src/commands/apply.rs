//! `ottla apply`: brings a cluster to the state that files declare (ADR 64).
//!
//! It reads all files, compares them with the cluster, and has the brokers validate each change. Only then does it change anything. At the
//! end it compares again, so that exit code 0 means that the cluster has the declared state.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use ottla_client::Admin;
use ottla_env::Env;
use ottla_env::os::OsEnv;

use super::registry::{RegistryClient, RegistryFlags};
use super::{ClusterFlags, CommandResult, Failure};
use crate::exit::Exit;
use crate::output::{self, escape_control};

mod yaml;
mod declaration;
mod own_format;
mod strimzi;
mod create_topics;
mod files;

mod change;
mod data_loss;
mod cluster_state;
mod ownership;
mod defaults;
mod plan;
mod lockout;
mod remaining_rights;
mod schemas;
mod execution;
mod export;
mod startup;

#[cfg(test)]
mod tests;

use cluster_state::ClusterState;
use declaration::Declaration;
use execution::{Execution, ExecutionMode};
use plan::{Plan, PlanOptions};
use schemas::SchemaPlan;
pub use startup::{ApplyOutcome, StartupApply, StartupSources};

pub use super::registry::LocalRegistry;

/// `ottla apply ...`
#[derive(Debug, Args)]
pub struct Apply {
    /// YAML files, or folders with them; - is standard input. Strimzi's KafkaTopic and KafkaUser work too.
    #[arg(required_unless_present = "export", value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Check the files and print the plan, but change nothing.
    #[arg(long)]
    dry_run: bool,
    /// With --dry-run: exit with 7 if the cluster differs from the files.
    #[arg(long, requires = "dry_run")]
    exit_code: bool,
    /// Print the cluster as such a file, without passwords.
    #[arg(long, conflicts_with_all = ["files", "dry_run", "exact", "prune", "allow_data_loss", "allow_lockout", "reset_passwords"])]
    export: bool,
    /// With --export: leave the schemas out, and do not ask the registry.
    #[arg(long, requires = "export", conflicts_with = "files")]
    no_schemas: bool,
    /// Also remove the settings, ACLs and quotas that the declared topics, queues and users have beyond the files. It deletes no topic.
    #[arg(long)]
    exact: bool,
    /// Make changes that cost records or move keys, such as a shorter retention, and let --prune delete the topics of applications.
    #[arg(long)]
    allow_data_loss: bool,
    /// Change ACLs and passwords even if that may lock out you or the nodes.
    #[arg(long)]
    allow_lockout: bool,
    /// Delete the topics, ACLs, quotas and users that begin with this prefix and that the files lack, if they have that section.
    #[arg(long, value_name = "PREFIX", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    prune: Vec<String>,
    /// Also set the passwords of users that exist. A cluster does not tell whether they differ.
    #[arg(long)]
    reset_passwords: bool,
    #[command(flatten)]
    registry: RegistryFlags,
    #[command(flatten)]
    connection: ClusterFlags,
}

pub fn run(flags: &Apply) -> Exit {
    if flags.export {
        return flags.connection.administer(export::print, flags);
    }
    let mut declared = files::read(&flags.files);
    declared.read_bare_headings(flags.exact);
    print_lines("warning", &declared.warnings);
    if !declared.errors.is_empty() {
        return refuse(&declared.errors).report();
    }
    flags.connection.run(|client| async move { apply(&Admin::new(client), flags, &declared).await })
}

async fn apply(admin: &Admin<OsEnv>, flags: &Apply, declared: &Declaration) -> CommandResult {
    let state = read_state(admin, declared, flags).await?;
    let Plan { changes, mut errors, notes, extras, .. } =
        Plan::new(declared, &state, &flags.plan_options());
    let mut registry = None;
    let mut schemas = SchemaPlan::default();
    if !declared.subjects.is_empty() {
        let named =
            RegistryClient::new(admin.client().env().clone(), &flags.registry, &flags.connection)?;
        schemas = SchemaPlan::new(
            registry.insert(named.located(&flags.connection, true).await?),
            declared,
        )
        .await?;
    }
    let lines = Vec::from_iter(schemas.lines().chain(changes.iter().map(ToString::to_string)));
    output::print(&String::from_iter(
        lines.iter().map(|line| format!("{}\n", escape_control(line))),
    ));
    print_lines("note", &notes);
    print_lines("note: not in the files, and --exact removes it", &extras);
    print_lines("warning", &schemas.warnings);
    if flags.exact {
        print_lines("warning", &remaining_rights::of_missing_sections(admin, declared).await?);
    }
    print_lines("warning", &remaining_rights::of_last_acls(admin, &state, &changes).await?);
    errors.append(&mut schemas.errors);
    let mode = if flags.dry_run { ExecutionMode::DryRun } else { ExecutionMode::Validate };
    let validation = Execution { admin, mode };
    match validation.run(&changes).await {
        // A user who may only read can still compare.
        Err(Failure::Denied(text)) if flags.exit_code => {
            print_lines("warning", &[format!("the plan is not validated: {text}")])
        }
        validated => errors.extend(validated?),
    }
    if !flags.allow_lockout {
        errors.extend(lockout::check(admin, &state, &changes).await?);
    }
    if !flags.allow_data_loss {
        let costly = changes.iter().filter_map(|step| {
            Some(
                step.error(format_args!("{}; --allow-data-loss accepts that", step.cost.as_ref()?)),
            )
        });
        match flags.dry_run {
            true => print_lines("warning", &Vec::from_iter(costly)),
            false => errors.extend(costly),
        }
    }
    if !errors.is_empty() {
        return Err(refuse(&errors));
    }
    let count = format!("{} change{}", lines.len(), if lines.len() == 1 { "" } else { "s" });
    if lines.is_empty() && flags.exit_code && !flags.prune.is_empty() && !extras.is_empty() {
        output::print("the cluster has settings or rights that the files lack\n");
        return Ok(Exit::Differs);
    } else if lines.is_empty() {
        output::print("nothing to change\n");
        return Ok(Exit::Done);
    } else if flags.dry_run {
        output::print(&format!("{count} would be made\n"));
        return Ok(if flags.exit_code { Exit::Differs } else { Exit::Done });
    }
    let applying = async {
        if let Some(registry) = &registry {
            schemas.carry_out(registry).await?;
        }
        carry_out(admin, declared, flags, &changes).await
    };
    applying.await.inspect_err(|_| {
        output::eprint_line("note: a part of the plan may be done; the next run does the rest")
    })?;
    output::print(&format!("{count} made\n"));
    Ok(Exit::Done)
}

async fn carry_out(
    admin: &Admin<OsEnv>,
    declared: &Declaration,
    flags: &Apply,
    changes: &[change::PlanStep],
) -> CommandResult<()> {
    // The new ACLs may hide things from the caller, so all else is confirmed before them.
    let (others, acls) = changes.split_at(changes.partition_point(|step| !step.change.is_acl()));
    let execution = Execution { admin, mode: ExecutionMode::CarryOut };
    execution.run(others).await?;
    confirm(admin, declared, flags, |change| !change.is_acl()).await?;
    execution.run(acls).await?;
    if flags.allow_lockout || acls.is_empty() {
        return Ok(());
    }
    let only_acls = Declaration {
        acls: declared.acls.clone(),
        principals: declared.principals.clone(),
        has_bare_acls: declared.has_bare_acls,
        ..Declaration::default()
    };
    confirm(admin, &only_acls, flags, |_| true).await?;
    warn_of_hidden(admin, declared).await;
    Ok(())
}

impl Apply {
    fn plan_options(&self) -> PlanOptions<'_> {
        PlanOptions {
            prune: &self.prune,
            is_exact: self.exact,
            allows_data_loss: self.allow_data_loss,
            resets_passwords: self.reset_passwords,
        }
    }
}

async fn read_state(
    admin: &Admin<OsEnv>,
    declared: &Declaration,
    flags: &Apply,
) -> CommandResult<ClusterState> {
    let mut state = ClusterState::read(admin, Some(declared)).await?;
    if !flags.allow_data_loss {
        state.find_dead_letters(admin, &flags.prune).await?;
    }
    if flags.exact {
        defaults::read(admin, declared, &mut state).await?;
    }
    Ok(state)
}

/// With `allow.everyone.if.no.acl.found`, the first ACL on a resource closes it to the caller too.
async fn warn_of_hidden(admin: &Admin<OsEnv>, declared: &Declaration) {
    let is_hidden = match ClusterState::read(admin, Some(declared)).await {
        Ok(state) => {
            declared.topics.iter().flatten().any(|(name, _)| !state.topics.contains_key(name))
        }
        Err(failure) => failure.exit() == Exit::Denied,
    };
    if is_hidden {
        output::eprint_line(
            "warning: the new ACLs hide a part of the declared state from you, so your next run will fail; allow yourself describe and describe-configs on it",
        );
    }
}

/// Waits until the brokers show the changes. Another run at the same time may have made other ones.
async fn confirm(
    admin: &Admin<OsEnv>,
    declared: &Declaration,
    flags: &Apply,
    is_done: impl Fn(&change::Change) -> bool,
) -> CommandResult<()> {
    const PAUSE: Duration = Duration::from_millis(200);
    let env = admin.client().env();
    let deadline = env.now() + flags.connection.time_limit();
    loop {
        let state = read_state(admin, declared, flags).await?;
        let plan = Plan::new(
            declared,
            &state,
            &PlanOptions { resets_passwords: false, ..flags.plan_options() },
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

fn refuse(errors: &[String]) -> Failure {
    print_lines("error", errors);
    Failure::Input("nothing was changed".to_owned())
}

fn print_lines(label: &str, lines: &[String]) {
    lines
        .iter()
        .for_each(|line| output::eprint_line(&format!("{label}: {}", escape_control(line))));
}
