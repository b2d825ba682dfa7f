//! `ottla quota`: the limits of users, client ids and addresses.

use clap::{Args, Subcommand};
use ottla_client::Admin;
use ottla_client::admin::{ClientQuota, QuotaHolder};
use ottla_env::os::OsEnv;
use ottla_protocol::Str;
use ottla_trees::CollectTree;
use serde_json::{Value, json};

use super::{ClusterFlags, CommandResult, Failure, Format, table};
use crate::exit::Exit;
use crate::{output, units};

/// `ottla quota ...`
#[derive(Debug, Subcommand)]
pub enum QuotaCommand {
    /// List the quotas.
    #[command(aliases = ["ls", "describe"])]
    List {
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
        #[command(flatten)]
        connection: ClusterFlags,
    },
    /// Set quotas. Each broker enforces them for itself.
    Set {
        /// producer_byte_rate, consumer_byte_rate, request_percentage or controller_mutation_rate; for an address
        /// connection_creation_rate.
        #[arg(required = true, value_name = "KEY=NUMBER", value_delimiter = ',', value_parser = limit)]
        limits: Vec<(Str, Option<f64>)>,
        #[command(flatten)]
        holder: QuotaEntityFlags,
        #[command(flatten)]
        connection: ClusterFlags,
    },
    /// Delete quotas.
    #[command(alias = "rm")]
    Delete {
        /// The quotas to delete; all if none is named.
        #[arg(value_name = "KEY", value_delimiter = ',')]
        keys: Vec<String>,
        #[command(flatten)]
        holder: QuotaEntityFlags,
        #[command(flatten)]
        connection: ClusterFlags,
    },
}

#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
pub struct QuotaEntityFlags {
    /// The user who has the quota, without `User:`.
    #[arg(long, value_name = "NAME")]
    for_user: Option<String>,
    /// Each user without a quota of their own.
    #[arg(long, conflicts_with = "for_user")]
    each_user: bool,
    /// The client id that has the quota.
    #[arg(long, value_name = "ID")]
    for_client: Option<String>,
    /// Each client id without a quota of its own.
    #[arg(long, conflicts_with = "for_client")]
    each_client: bool,
    /// The address that has the quota.
    #[arg(long, value_name = "ADDRESS")]
    for_ip: Option<String>,
    /// Each address without a quota of its own.
    #[arg(long, conflicts_with = "for_ip")]
    each_ip: bool,
}

const PARTS: [&str; 3] = ["user", "client-id", "ip"];

impl QuotaEntityFlags {
    fn holder(self) -> QuotaHolder {
        let flags = [
            (self.for_user, self.each_user),
            (self.for_client, self.each_client),
            (self.for_ip, self.each_ip),
        ];
        let given =
            PARTS.into_iter().zip(flags).filter(|(_, (name, each))| name.is_some() || *each);
        given.map(|(part, (name, _))| (Str::from(part), name.map(Str::from))).collect_map()
    }
}

pub fn run(command: QuotaCommand) -> Exit {
    match command {
        QuotaCommand::List { output, connection } => {
            connection.run(|client| list(Admin::new(client), output))
        }
        QuotaCommand::Set { limits, holder, connection } => {
            let holder = holder.holder();
            if let Err(fault) = ottla_client::admin::check_quota_holder(&holder) {
                return crate::exit::report(Failure::Input(fault));
            }
            connection.run(|client| async move {
                Admin::new(client).alter_quotas(&holder, &limits).await?;
                limits.iter().for_each(|(key, _)| output::print(&format!("{key} set\n")));
                Ok(Exit::Done)
            })
        }
        QuotaCommand::Delete { keys, holder, connection } => {
            connection.run(|client| delete(Admin::new(client), holder.holder(), keys))
        }
    }
}

fn limit(word: &str) -> Result<(Str, Option<f64>), String> {
    let shape = || "write a key and a number, like producer_byte_rate=1MB".to_owned();
    let (key, number) = word.split_once('=').ok_or_else(shape)?;
    let number = units::setting(key.trim(), number.trim())?.parse().map_err(|_| shape())?;
    Ok((Str::copy_from(key.trim()), Some(number)))
}

async fn list(admin: Admin<OsEnv>, format: Format) -> CommandResult {
    let quotas = admin.list_quotas().await?;
    let objects = quotas.iter().map(|ClientQuota { holder, limits }| {
        let entity: Value = holder.iter().map(|(part, name)| (&**part, name.as_deref())).collect();
        let limits: Value = limits.iter().map(|(key, limit)| (&**key, *limit)).collect();
        json!({"entity": entity, "limits": limits})
    });
    output::print(&match format {
        Format::Json => format!("{:#}\n", objects.collect::<Value>()),
        Format::Jsonl => objects.map(|object| object.to_string() + "\n").collect(),
        Format::Text => {
            let mut table = table::table(&["USER", "CLIENT-ID", "IP", "QUOTA", "LIMIT"]);
            for ClientQuota { holder, limits } in &quotas {
                let name =
                    |part| holder.get(part).map_or("-", |name| name.as_deref().unwrap_or("<each>"));
                let [user, client, ip] = PARTS.map(name);
                for (key, limit) in limits {
                    table.add_row([user, client, ip, &**key, &limit.to_string()]);
                }
            }
            table::text(&table)
        }
    });
    Ok(Exit::Done)
}

async fn delete(admin: Admin<OsEnv>, holder: QuotaHolder, keys: Vec<String>) -> CommandResult {
    let own = admin.list_quotas().await?.into_iter().find(|quota| quota.holder == holder);
    let Some(own) = own.filter(|own| keys.iter().all(|key| own.limits.contains_key(key.as_str())))
    else {
        return Err(Failure::NotFound(
            "there is no such quota; `ottla quota list` shows all".to_owned(),
        ));
    };
    let named =
        own.limits.into_keys().filter(|key| keys.is_empty() || keys.contains(&key.to_string()));
    let removed: Vec<_> = named.map(|key| (key, None)).collect();
    admin.alter_quotas(&holder, &removed).await?;
    removed.iter().for_each(|(key, _)| output::print(&format!("{key} deleted\n")));
    Ok(Exit::Done)
}
