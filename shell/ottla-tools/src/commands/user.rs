//! `ottla user`: the users who may log in by SCRAM.

use std::io::{BufRead as _, Read as _};

use clap::{Args, Subcommand};
use ottla_client::Admin;
use ottla_client::admin::UserListing;
use ottla_env::os::OsEnv;
use ottla_protocol::{ErrorCode, Str};
use serde_json::{Value, json};

use super::{ClusterFlags, CommandResult, Failure, Format, table};
use crate::exit::{self, Exit};
use crate::output;

/// `ottla user ...`
#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// List the users.
    #[command(alias = "ls")]
    List(ListUsers),
    /// Create a user, or give one another password. The password is the first line of standard input.
    #[command(aliases = ["add", "create"])]
    Set(ChangeUser),
    /// Delete a user. That closes her connections and ends her delegation tokens.
    #[command(alias = "rm")]
    Delete(ChangeUser),
}

#[derive(Debug, Args)]
pub struct ListUsers {
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
    #[command(flatten)]
    connection: ClusterFlags,
}

#[derive(Debug, Args)]
pub struct ChangeUser {
    name: String,
    #[command(flatten)]
    connection: ClusterFlags,
}

pub fn run(command: UserCommand) -> Exit {
    match command {
        UserCommand::List(flags) => flags.connection.administer(list, &flags),
        UserCommand::Set(flags) => {
            let password = match password() {
                Ok(password) => password,
                Err(failure) => return exit::report(failure),
            };
            let connection = flags.connection.clone();
            connection.run(|client| async move {
                Admin::new(client).set_password(&Str::from(&flags.name), &password).await?;
                output::print(&format!("{} can log in\n", output::escape_control(&flags.name)));
                Ok(Exit::Done)
            })
        }
        UserCommand::Delete(flags) => {
            let connection = flags.connection.clone();
            connection.run(|client| async move { delete(&Admin::new(client), &flags.name).await })
        }
    }
}

/// Reads the password.
fn password() -> Result<String, Failure> {
    const LINE_BYTES_MAX: u64 = 64 << 10;
    let mut line = Vec::new();
    std::io::stdin().lock().take(LINE_BYTES_MAX + 1).read_until(b'\n', &mut line)?;
    if line.len() as u64 > LINE_BYTES_MAX {
        return Err(Failure::Input(format!(
            "the password is longer than {} KiB",
            LINE_BYTES_MAX >> 10
        )));
    }
    let line = String::from_utf8(line)
        .map_err(|_| Failure::Input("the password is not UTF-8".to_owned()))?;
    let password = line.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']);
    if password.is_empty() {
        let message = "the password is empty; pass it as a line of standard input";
        return Err(Failure::Input(message.to_owned()));
    }
    Ok(password.to_owned())
}

async fn list(admin: &Admin<OsEnv>, flags: &ListUsers) -> CommandResult {
    let users = admin.list_users().await?;
    let to_json = |user: &UserListing| json!({"name": &*user.name, "mechanisms": user.mechanisms});
    match flags.output {
        Format::Text => {
            let mut table = table::table(&["USER", "MECHANISMS"]);
            for user in &users {
                table.add_row([&*user.name, &user.mechanisms.join(", ")]);
            }
            output::print(&table::text(&table));
        }
        Format::Json => {
            let all: Vec<Value> = users.iter().map(to_json).collect();
            output::print(&format!("{:#}\n", Value::from(all)));
        }
        Format::Jsonl => {
            users.iter().for_each(|user| output::print(&format!("{}\n", to_json(user))));
        }
    }
    Ok(Exit::Done)
}

async fn delete(admin: &Admin<OsEnv>, name: &str) -> CommandResult {
    let users = admin.list_users().await?;
    // A user who logs in by other means has no password here, but may have delegation tokens.
    let unlisted =
        || UserListing { name: name.to_owned().into(), mechanisms: vec!["SCRAM-SHA-512"] };
    let listed = users.into_iter().find(|user| &*user.name == name);
    let outcome = match listed {
        Some(_) => "deleted",
        None => {
            "has no password here, and has lost her delegation tokens; if she logs in by other means, remove her ACLs too"
        }
    };
    match admin.delete_user(&listed.unwrap_or_else(unlisted)).await {
        Err(error) if error.code() == Some(ErrorCode::ResourceNotFound) => {
            let advice =
                if name.starts_with("User:") { "; write the name without User:" } else { "" };
            return Err(Failure::NotFound(format!("there is no user {name:?}{advice}")));
        }
        deleted => deleted?,
    }
    output::print(&format!("{} {outcome}\n", output::escape_control(name)));
    Ok(Exit::Done)
}
