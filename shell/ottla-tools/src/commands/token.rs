//! `ottla token`: delegation tokens. Commands name a token by its id, so that its HMAC stays out of the shell's history.

use std::time::Duration;

use clap::{Args, Subcommand};
use ottla_client::Admin;
use ottla_client::admin::TokenListing;
use ottla_env::Env as _;
use ottla_env::os::OsEnv;
use ottla_protocol::Str;
use serde_json::{Value, json};

use super::{ClusterFlags, CommandResult, Failure, Format, table};
use crate::exit::Exit;
use crate::{output, units};

/// `ottla token ...`
#[derive(Debug, Subcommand)]
pub enum DelegationCommand {
    /// Create a token, and print the lines of a client.properties that log in with it.
    Create(CreateToken),
    /// List the tokens that you may see, without their secrets.
    #[command(alias = "ls")]
    List(ListTokens),
    /// Keep a token valid: for --period, or for as long as the cluster allows.
    Renew(MoveExpiry),
    /// End a token: after --period, or at once. Its open connections are closed.
    #[command(alias = "rm")]
    Expire(MoveExpiry),
}

#[derive(Debug, Args)]
pub struct CreateToken {
    /// The user whose rights the token gives, if not you.
    #[arg(long, value_name = "USER", value_parser = user)]
    owner: Option<Str>,
    /// Another user who may see, renew and expire the token. May be repeated.
    #[arg(long, value_name = "USER", value_parser = user)]
    renewer: Vec<Str>,
    /// No renewal goes beyond this time from now, such as 90m or 2d.
    #[arg(long, value_name = "TIME", value_parser = period)]
    lifetime: Option<Duration>,
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
    #[command(flatten)]
    connection: ClusterFlags,
}

#[derive(Debug, Args)]
pub struct ListTokens {
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
    #[command(flatten)]
    connection: ClusterFlags,
}

#[derive(Debug, Args)]
pub struct MoveExpiry {
    id: String,
    /// A time from now, such as 90m or 2d.
    #[arg(long, value_name = "TIME", value_parser = period)]
    period: Option<Duration>,
    #[command(flatten)]
    connection: ClusterFlags,
}

pub fn run(command: DelegationCommand) -> Exit {
    use DelegationCommand::{Create, Expire, List, Renew};
    let (Create(CreateToken { connection, .. })
    | List(ListTokens { connection, .. })
    | Renew(MoveExpiry { connection, .. })
    | Expire(MoveExpiry { connection, .. })) = &command;
    connection.run(async |client| {
        let admin = &Admin::new(client);
        let text = match &command {
            Create(flags) => create(admin, flags).await?,
            List(flags) => list(admin, flags.output).await?,
            Renew(MoveExpiry { id, period, .. }) => {
                let at_ms = admin.renew_token(&find(admin, id).await?.hmac, *period).await?;
                format!("{id} expires in {}\n", left(admin, at_ms))
            }
            Expire(MoveExpiry { id, period, .. }) => {
                let at_ms = admin.expire_token(&find(admin, id).await?.hmac, *period).await?;
                match period {
                    Some(_) => format!("{id} expires in {}\n", left(admin, at_ms)),
                    None => format!("{id} removed\n"),
                }
            }
        };
        output::print(&text);
        Ok(Exit::Done)
    })
}

async fn create(admin: &Admin<OsEnv>, flags: &CreateToken) -> CommandResult<String> {
    let token = admin.create_token(flags.owner.as_ref(), &flags.renewer, flags.lifetime).await?;
    let mut fields = to_json(&token);
    let password = token.hmac.password();
    fields["hmac"] = password.as_str().into();
    Ok(match flags.output {
        Format::Text => format!(
            "# Expires in {} unless it is renewed. Needs sasl.mechanism=SCRAM-SHA-256 or SCRAM-SHA-512.\n\
             sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
             username=\"{}\" password=\"{password}\" tokenauth=\"true\";\n",
            left(admin, token.expires_at_ms),
            token.id
        ),
        Format::Json => format!("{fields:#}\n"),
        Format::Jsonl => format!("{fields}\n"),
    })
}

async fn list(admin: &Admin<OsEnv>, format: Format) -> CommandResult<String> {
    let tokens = admin.list_tokens().await?;
    Ok(match format {
        Format::Text => {
            let mut table = table::table(&[
                "ID",
                "OWNER",
                "REQUESTER",
                "VALID-FOR",
                "RENEWABLE-FOR",
                "RENEWERS",
            ]);
            let name = |user: &Str| user.to_string();
            for token in &tokens {
                table.add_row([
                    name(&token.id),
                    name(&token.owner),
                    name(&token.requester),
                    left(admin, token.expires_at_ms),
                    left(admin, token.renewable_until_ms),
                    token.renewers.iter().map(name).collect::<Vec<_>>().join(", "),
                ]);
            }
            table::text(&table)
        }
        Format::Json => format!("{:#}\n", tokens.iter().map(to_json).collect::<Value>()),
        Format::Jsonl => tokens.iter().map(|token| format!("{}\n", to_json(token))).collect(),
    })
}

async fn find(admin: &Admin<OsEnv>, id: &str) -> CommandResult<TokenListing> {
    let found = admin.list_tokens().await?.into_iter().find(|token| token.id.as_str() == id);
    // The error does not repeat the argument, which may be a secret: Kafka's tool takes the HMAC in this position.
    found.ok_or_else(|| {
        Failure::NotFound(
            "you have no token with this id; `ottla token list` shows the ids".to_owned(),
        )
    })
}

fn to_json(token: &TokenListing) -> Value {
    json!({
        "id": &*token.id,
        "owner": &*token.owner,
        "requester": &*token.requester,
        "renewers": token.renewers.iter().map(Str::as_str).collect::<Value>(),
        "issued_at_ms": token.issued_at_ms,
        "expires_at_ms": token.expires_at_ms,
        "renewable_until_ms": token.renewable_until_ms,
    })
}

/// The time until `at_ms`, rounded to a fitting unit.
fn left(admin: &Admin<OsEnv>, at_ms: i64) -> String {
    let seconds = at_ms.saturating_sub(admin.client().env().wall_ms()).max(0) / 1000;
    let mut units = [(86_400, 'd'), (3600, 'h'), (60, 'm')].into_iter();
    let (size, unit) = units.find(|(size, _)| seconds >= 3 * size).unwrap_or((1, 's'));
    format!("{}{unit}", (seconds + size / 2) / size)
}

fn user(text: &str) -> Result<Str, &'static str> {
    let name = text.strip_prefix("User:").unwrap_or(text);
    if name.is_empty() { Err("the name is empty") } else { Ok(Str::copy_from(name)) }
}

fn period(text: &str) -> Result<Duration, String> {
    let period = Some(units::seconds(text)?).filter(|period| !period.is_zero());
    period.ok_or_else(|| "the time must be above 0".to_owned())
}
