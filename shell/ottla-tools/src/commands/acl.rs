//! `ottla acl`: the rights of users.

use std::collections::BTreeSet;

use clap::{Args, Subcommand};
use ottla_client::Admin;
use ottla_client::admin::{AclBinding, AclFilter, AclNames, AclPatternType, AclPermission};
use ottla_env::os::OsEnv;
use serde_json::Value;

use super::{ClusterFlags, CommandResult, Failure, Format, table};
use crate::exit::{self, Exit};
use crate::output;

mod flags;

use flags::{AclGrant, AclSearch};

/// `ottla acl ...`
#[derive(Debug, Subcommand)]
pub enum AclCommand {
    /// List ACLs. For a resource, all that apply to it: its own, those of its prefixes and those of `*`.
    #[command(alias = "ls")]
    List(FindAcls),
    /// Allow a user operations on resources.
    #[command(visible_alias = "add", alias = "create")]
    Allow(AddAcls),
    /// Deny a user operations on resources, even if another ACL allows them.
    Deny(AddAcls),
    /// Delete the ACLs of a user, or those with exactly this name or prefix.
    #[command(aliases = ["rm", "remove"])]
    Delete {
        #[command(flatten)]
        acls: FindAcls,
        /// Only show the ACLs that would be deleted.
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(Debug, Args)]
pub struct FindAcls {
    #[command(flatten)]
    search: AclSearch,
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
    #[command(flatten)]
    connection: ClusterFlags,
}

#[derive(Debug, Args)]
pub struct AddAcls {
    #[command(flatten)]
    grant: AclGrant,
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
    #[command(flatten)]
    connection: ClusterFlags,
}

pub fn run(command: AclCommand) -> Exit {
    match command {
        AclCommand::List(flags) => list(&flags),
        AclCommand::Allow(flags) => add(&flags, AclPermission::Allow),
        AclCommand::Deny(flags) => add(&flags, AclPermission::Deny),
        AclCommand::Delete { acls, dry_run } => delete(&acls, dry_run),
    }
}

fn list(flags: &FindAcls) -> Exit {
    let mut filters = flags.search.filters();
    for filter in &mut filters {
        if let Some(AclNames::Exactly(AclPatternType::Literal, name)) = &filter.names {
            filter.names = Some(AclNames::ApplyingTo(name.clone()));
        }
    }
    flags.connection.run(|client| async move {
        show(&find(&Admin::new(client), &filters).await?, flags.output);
        Ok(Exit::Done)
    })
}

fn add(flags: &AddAcls, permission: AclPermission) -> Exit {
    let acls = match flags.grant.acls(permission) {
        Ok(acls) => acls,
        Err(message) => return exit::report(Failure::Input(message)),
    };
    flags.connection.run(|client| async move {
        Admin::new(client).create_acls(&acls).await?;
        show(&acls, flags.output);
        Ok(Exit::Done)
    })
}

fn delete(flags: &FindAcls, dry_run: bool) -> Exit {
    let filters = flags.search.filters();
    if filters.iter().any(|filter| filter.principal.is_none() && filter.names.is_none()) {
        return exit::report(Failure::Input(
            "name the user or the resource whose ACLs to delete".into(),
        ));
    }
    flags.connection.run(|client| async move {
        let admin = Admin::new(client);
        let acls = match dry_run {
            true => find(&admin, &filters).await?,
            false => admin.delete_acls(&filters).await?,
        };
        if acls.is_empty() {
            return Err(Failure::NotFound("no ACL matches; see `ottla acl list`".into()));
        }
        show(&acls, flags.output);
        Ok(Exit::Done)
    })
}

async fn find(admin: &Admin<OsEnv>, filters: &[AclFilter]) -> CommandResult<Vec<AclBinding>> {
    let mut found = BTreeSet::new();
    for filter in filters {
        found.extend(admin.list_acls(filter).await?);
    }
    Ok(found.into_iter().collect())
}

const COLUMNS: [&str; 7] =
    ["PRINCIPAL", "PERMISSION", "OPERATION", "RESOURCE", "NAME", "PATTERN", "HOST"];

fn cells(acl: &AclBinding) -> [&str; 7] {
    let permission = acl.permission.name();
    let operation = acl.operation.name();
    let resource = acl.resource_type.name();
    let pattern = acl.pattern_type.name();
    [&acl.principal, permission, operation, resource, &acl.name, pattern, &acl.host]
}

fn show(acls: &[AclBinding], format: Format) {
    let to_json =
        |acl| COLUMNS.map(str::to_lowercase).into_iter().zip(cells(acl)).collect::<Value>();
    match format {
        Format::Text => {
            let mut table = table::table(&COLUMNS);
            acls.iter().for_each(|acl| table.add_row(cells(acl)));
            output::print(&table::text(&table));
        }
        Format::Json => {
            output::print(&format!("{:#}\n", acls.iter().map(to_json).collect::<Value>()))
        }
        Format::Jsonl => acls.iter().for_each(|acl| output::print(&format!("{}\n", to_json(acl)))),
    }
}
