//! `ottla profile`: names connections, so that commands need no address and no login.

use std::path::{Path, PathBuf};

use clap::Subcommand;
use ottla_env::Disk as _;
use ottla_env::os::OsDisk;
use serde_json::json;

use super::profiles::{self, ConnectionProfile, ProfileFile};
use super::{CommandResult, Failure, Format, registry, sign_on, table};
use crate::exit::{self, Exit};
use crate::output;

/// `ottla profile ...`
#[derive(Debug, Subcommand)]
pub enum ProfileCommand {
    /// List the profiles; an asterisk marks the one in use.
    #[command(alias = "ls")]
    List {
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
    },
    /// Create a profile, or change the given parts of one.
    #[command(alias = "create")]
    Set {
        #[arg(value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        profile: String,
        /// Addresses of one or more brokers, separated by commas.
        #[arg(
            short,
            long,
            value_name = "HOST:PORT",
            value_parser = clap::builder::NonEmptyStringValueParser::new(),
            alias = "bootstrap-server",
            alias = "brokers"
        )]
        bootstrap: Option<String>,
        /// A client.properties with TLS settings and the login. The profile keeps only its path.
        #[arg(long, value_name = "FILE")]
        command_config: Option<PathBuf>,
        /// URL of the schema registry.
        #[arg(long, value_name = "URL")]
        registry: Option<String>,
    },
    /// Use a profile in all commands that name no cluster.
    Use {
        #[arg(value_name = "NAME", required_unless_present = "none")]
        profile: Option<String>,
        /// Use no profile, so that commands go to localhost:9092.
        #[arg(long, conflicts_with = "profile")]
        none: bool,
    },
    /// Delete a profile.
    #[command(alias = "rm")]
    Delete {
        #[arg(value_name = "NAME")]
        profile: String,
    },
}

pub fn run(command: &ProfileCommand) -> Exit {
    act(command).unwrap_or_else(exit::report)
}

fn act(command: &ProfileCommand) -> CommandResult {
    let mut file = ProfileFile::read()?;
    let done = match command {
        ProfileCommand::List { output } => {
            output::print(&listed(&file, *output));
            return Ok(Exit::Done);
        }
        ProfileCommand::Use { profile: Some(name), .. }
        | ProfileCommand::Delete { profile: name }
            if !file.profiles.contains_key(name) =>
        {
            let text = format!("there is no profile {name:?}; `ottla profile list` shows all");
            return Err(Failure::NotFound(text));
        }
        ProfileCommand::Set { profile: name, bootstrap, command_config, registry } => {
            let before = file.profiles.remove(name);
            if before.is_none() && bootstrap.is_none() {
                return Err(Failure::Input("a new profile needs --bootstrap".to_owned()));
            }
            let before = before.unwrap_or_default();
            let login = command_config.as_deref().map(durable_path).transpose()?;
            let profile = ConnectionProfile {
                bootstrap: bootstrap.clone().unwrap_or(before.bootstrap),
                command_config: login.or(before.command_config),
                registry: registry
                    .as_deref()
                    .map(registry::checked_url)
                    .transpose()?
                    .or(before.registry),
            };
            if profiles::has_tokens(&profiles::login_path(name))? {
                output::eprint_line(
                    "note: the profile keeps its login from `ottla login`, until `ottla logout`",
                );
            }
            file.profiles.insert(name.clone(), profile);
            format!("{name} set")
        }
        ProfileCommand::Use { profile, .. } => {
            file.current.clone_from(profile);
            format!("{} is in use", profile.as_deref().unwrap_or("no profile"))
        }
        ProfileCommand::Delete { profile: name } => {
            let tokens = profiles::login_path(name);
            if OsDisk.try_exists(&tokens)? {
                let _reported =
                    sign_on::log_out(&sign_on::LoginProfile { profile: Some(name.clone()) });
                OsDisk.remove_file(&tokens)?;
            }
            file.profiles.remove(name);
            file.current.take_if(|current| current == name);
            format!("{name} deleted")
        }
    };
    file.write()?;
    output::print(&format!("{done}\n"));
    Ok(Exit::Done)
}

/// Returns the absolute path of a file, so that later commands can read it from any directory. Symbolic links are not resolved,
/// because mounted secrets are renewed by changing a link.
fn durable_path(file: &Path) -> CommandResult<PathBuf> {
    let fault = match file.metadata() {
        Ok(found) if found.is_file() => return Ok(std::path::absolute(file)?),
        Ok(_) => "it is a pipe or a folder".to_owned(),
        Err(error) => error.to_string(),
    };
    Err(Failure::Input(format!("a profile cannot use {}: {fault}", file.display())))
}

fn listed(file: &ProfileFile, format: Format) -> String {
    let mut table = table::table(&["NAME", "BOOTSTRAP", "COMMAND-CONFIG", "REGISTRY"]);
    let mut all = Vec::new();
    for (name, ConnectionProfile { bootstrap, command_config, registry }) in &file.profiles {
        let is_current = file.current.as_ref() == Some(name);
        let login = command_config.as_ref().map(|path| path.display().to_string());
        let marked = format!("{name}{}", if is_current { "*" } else { "" });
        table.add_row([
            marked.as_str(),
            bootstrap,
            login.as_deref().unwrap_or("-"),
            registry.as_deref().unwrap_or("-"),
        ]);
        all.push(json!({ "name": name, "current": is_current, "bootstrap": bootstrap, "command_config": login, "registry": registry }));
    }
    format.list(&table, all)
}
