//! `ottla apply`: brings a cluster to the state that files declare (ADR 64).
//!
//! It reads all files, compares them with the cluster, and has the brokers validate each change. Only then does it change anything. At the
//! end it compares again, so that exit code 0 means that the cluster has the declared state.

use std::path::PathBuf;

use clap::Args;
use ottla_apply::{
    ApplyRun, ClusterState, Declaration, Execution, ExecutionMode, Plan, PlanOptions, SchemaPlan,
    files, lockout, remaining_rights,
};
use ottla_client::Admin;
use ottla_env::os::OsEnv;

use super::registry::{RegistryFinder, RegistryFlags};
use super::{ClusterFlags, CommandResult, Failure};
use crate::exit::{self, Exit};
use crate::output::{self, escape_control};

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
    /// Also remove the settings, ACLs and quotas that the declared topics, queues and users have beyond the files, and set the passwords that are given. It deletes no topic.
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
    /// Set the passwords of users that exist, also without --exact, and fail if one is not given.
    #[arg(long)]
    reset_passwords: bool,
    #[command(flatten)]
    registry: RegistryFlags,
    #[command(flatten)]
    connection: ClusterFlags,
}

pub fn run(flags: &Apply) -> Exit {
    if flags.export {
        return flags.connection.administer(export, flags);
    }
    let mut declared = files::read(&flags.files);
    declared.read_empty_sections(flags.exact);
    print_lines("warning", &declared.warnings);
    if !declared.errors.is_empty() {
        return exit::report(refuse(&declared.errors));
    }
    flags.connection.run(|client| async move { apply(&Admin::new(client), flags, &declared).await })
}

async fn apply(admin: &Admin<OsEnv>, flags: &Apply, declared: &Declaration) -> CommandResult {
    let run = flags.to_run(admin);
    let state = run.read_state(declared).await?;
    let Plan { changes, mut errors, notes, extras, kept, unproven_changes, .. } =
        Plan::new(declared, &state, &run.options);
    let mut registry = None;
    let mut schemas = SchemaPlan::default();
    if !declared.subjects.is_empty() {
        let named =
            RegistryFinder::new(admin.client().env().clone(), &flags.registry, &flags.connection)?;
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
    print_lines("note", &kept);
    print_lines("note: not in the files, and --exact removes it", &extras);
    print_lines("warning", &schemas.warnings);
    print_lines("warning", &remaining_rights::of_last_acls(admin, &state, &changes).await?);
    errors.append(&mut schemas.errors);
    let mode = if flags.dry_run { ExecutionMode::DryRun } else { ExecutionMode::Validate };
    let validation = Execution { admin, mode, progress: output::eprint_line };
    match validation.run(&changes).await {
        // A user who may only read can still compare.
        Err(Failure::Denied(text)) if flags.exit_code => {
            print_lines("warning", &[format!("the plan is not validated: {text}")])
        }
        validated => errors.extend(validated?),
    }
    if !flags.allow_lockout {
        errors.extend(lockout::check(admin, declared, &state, &changes).await?);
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
    let differs = lines.len() > unproven_changes || !extras.is_empty() || !kept.is_empty();
    if lines.is_empty() && flags.exit_code && differs {
        output::print("the cluster has settings or rights that the files lack\n");
        return Ok(Exit::Differs);
    } else if lines.is_empty() {
        output::print("nothing to change\n");
        return Ok(Exit::Done);
    } else if flags.dry_run {
        output::print(&format!("{count} would be made\n"));
        return Ok(if flags.exit_code && differs { Exit::Differs } else { Exit::Done });
    }
    let applying = async {
        if let Some(registry) = &registry {
            schemas.carry_out(registry).await?;
        }
        run.carry_out(declared, &changes).await
    };
    applying.await.inspect_err(|_| {
        output::eprint_line("note: a part of the plan may be done; the next run does the rest")
    })?;
    output::print(&format!("{count} made\n"));
    Ok(Exit::Done)
}

async fn export(admin: &Admin<OsEnv>, flags: &Apply) -> CommandResult {
    let state = ClusterState::read(admin, None).await?;
    let finder =
        RegistryFinder::new(admin.client().env().clone(), &flags.registry, &flags.connection)?;
    let registry =
        if flags.no_schemas { None } else { finder.located_if_used(Some(admin.client())).await? };
    let warn = |text: &str| output::eprint_line(&format!("warning: {text}"));
    output::print(&ottla_apply::export(admin, &state, registry.as_ref(), warn).await?);
    Ok(Exit::Done)
}

impl Apply {
    fn to_run<'a>(&'a self, admin: &'a Admin<OsEnv>) -> ApplyRun<'a> {
        ApplyRun {
            admin,
            options: PlanOptions {
                prune: &self.prune,
                is_exact: self.exact,
                allows_data_loss: self.allow_data_loss,
                resets_passwords: self.reset_passwords,
            },
            allows_lockout: self.allow_lockout,
            time_limit: self.connection.time_limit(),
            report: output::eprint_line,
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
