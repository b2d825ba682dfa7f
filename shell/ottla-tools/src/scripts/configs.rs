//! `kafka-configs`: finds the entity and the changes that the flags name.

use crate::scripts::call::{ScriptCall, say};
use crate::scripts::error::{ScriptOutcome, fail, usage};
use crate::scripts::flags::{FlagSyntax, ScriptFlags};
use crate::scripts::properties::ScriptProperties;
use crate::scripts::script::{CONFIG, CONTROLLER, ClientScript, SERVER, ZOOKEEPER};

mod quotas;
mod resources;
mod scram;

pub(crate) const SCRIPT: ClientScript = ClientScript {
    name: "kafka-configs",
    about: "describes and changes settings, quotas and SCRAM passwords.",
    help: &[SERVER, CONTROLLER, CONFIG, ZOOKEEPER, HELP],
    syntax: FlagSyntax::Jopt,
    main: |call| Box::pin(main(call)),
};

const HELP: &str = "
  --describe                      Print the settings that were changed.
  --all                           Print all settings.
  --alter                         Change settings.
  --add-config PAIRS              Settings to make: a=1,b=[x,y] or SCRAM-SHA-256=[iterations=8192,password=p].
  --add-config-file FILE          The same from a properties file.
  --delete-config KEYS            Settings to remove, separated by commas.
  --entity-type TYPE              topics, brokers, broker-loggers, groups, client-metrics, users, clients or ips.
                                  A quota may have both users and clients.
  --entity-name NAME              The entity of that type.
  --entity-default                The default for all brokers, users, clients or ips.
  --topic NAME                    Short for a type with a name, as are the following.
  --broker ID
  --broker-logger ID
  --group NAME
  --client-metrics NAME
  --user NAME
  --client NAME
  --ip ADDRESS
  --broker-defaults               Short for a type with --entity-default, as are the following.
  --user-defaults
  --client-defaults
  --ip-defaults
  --force                         Ignored.";

/// The entity types, in the singular.
const KINDS: [&str; 8] =
    ["topic", "broker", "broker-logger", "group", "client-metric", "user", "client", "ip"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum EntityChoice<'a> {
    Named(&'a str),
    Default,
    All,
}

/// A type from [`KINDS`], and the entities of it that are meant.
type ChosenEntity<'a> = (&'static str, EntityChoice<'a>);

/// Keys with their new values. A key without a value is deleted.
type KeyChanges<'a> = [(&'a str, Option<&'a str>)];

async fn main(call: &ScriptCall) -> ScriptOutcome {
    let flags = &call.flags;
    flags.only_with(&["add-config", "add-config-file", "delete-config"], "alter")?;
    flags.excludes("add-config", &["add-config-file"])?;
    let action = flags.one_of(&["describe", "alter"])?;
    let entities = entities(flags)?;
    if action == "alter" {
        return alter(call, &entities).await;
    }
    let admin = call.connect().await?;
    if let Some(resource) = resources::of(entities[0].0) {
        return resource.describe(call, &admin, entities[0].1).await;
    }
    quotas::describe(call, &admin, &entities).await?;
    match entities[..] {
        [("user", EntityChoice::Named(user))] => scram::describe(call, &admin, Some(user)).await,
        [("user", EntityChoice::All)] => scram::describe(call, &admin, None).await,
        _ => Ok(()),
    }
}

async fn alter(call: &ScriptCall, entities: &[ChosenEntity<'_>]) -> ScriptOutcome {
    let flags = &call.flags;
    let added = match flags.text("add-config-file")? {
        Some(path) => ScriptProperties::read(path)?,
        None => pairs(flags.text("add-config")?.unwrap_or_default())?,
    };
    let deleted: Vec<String> = flags.list("delete-config")?;
    let mut changes: Vec<_> = deleted.iter().map(|key| (key.as_str(), None)).collect();
    changes.extend(added.0.iter().map(|(key, value)| (key.as_str(), Some(value.as_str()))));
    if changes.is_empty() {
        return usage("--alter needs --add-config, --add-config-file or --delete-config");
    }
    if entities.iter().any(|(_, choice)| *choice == EntityChoice::All) {
        return usage("--alter needs --entity-name or --entity-default");
    }
    let admin = call.connect().await?;
    let (kind, choice) = entities[0];
    let name = if let EntityChoice::Named(name) = choice { name } else { "" };
    let has_password = changes.iter().any(|(key, _)| key.starts_with("SCRAM-"));
    match (resources::of(kind), entities) {
        (Some(resource), _) => resource.alter(call, &admin, name, &changes).await?,
        (None, [("user", EntityChoice::Named(_))]) if has_password => {
            scram::alter(call, &admin, name, &changes).await?
        }
        _ if has_password => return usage("A SCRAM password needs one user with a name"),
        _ => quotas::alter(&admin, entities, &changes).await?,
    }
    match name {
        "" => say!(call, "Completed updating default config for {kind}s in the cluster."),
        name => say!(call, "Completed updating config for {kind} {name}."),
    }
    Ok(())
}

/// Returns the entities that the flags name, at least one. The first `--entity-name` or `--entity-default` belongs to the first
/// `--entity-type`, and the second to the second.
fn entities(flags: &ScriptFlags) -> ScriptOutcome<Vec<ChosenEntity<'_>>> {
    let known =
        |word: &str| KINDS.into_iter().find(|kind| *kind == word.strip_suffix('s').unwrap_or(word));
    let mut kinds = Vec::new();
    let mut choices = Vec::new();
    for (flag, value) in &flags.given {
        let choice = value.as_deref().map_or(EntityChoice::Default, EntityChoice::Named);
        if let ("entity-type", Some(word)) = (*flag, value) {
            kinds.push(known(word).ok_or_else(|| {
                format!("Invalid entity type {word}: use one of {}s", KINDS.join("s, "))
            })?);
        } else if flag.starts_with("entity-") {
            choices.push(choice);
        } else if let Some(kind) = known(flag.trim_end_matches("-defaults")) {
            flags.excludes(flag, &["entity-type", "entity-name", "entity-default"])?;
            kinds.push(kind);
            choices.push(choice);
        }
    }
    if !matches!(kinds[..], [_] | ["user", "client"] | ["client", "user"])
        || choices.len() > kinds.len()
    {
        return usage("Name one --entity-type, or users and clients, each with at most one name");
    }
    // Reject an empty name, as from an unset shell variable, because it would change the default of the whole cluster.
    if choices.contains(&EntityChoice::Named("")) {
        return usage("The name of an entity is empty; use --entity-default for the default");
    }
    choices.resize(kinds.len(), EntityChoice::All);
    match (kinds[0], choices[0]) {
        ("topic" | "group" | "client-metric", EntityChoice::Default)
        | ("broker-logger", EntityChoice::Default | EntityChoice::All) => {
            usage(format!("{}s need --entity-name", kinds[0]))
        }
        ("broker" | "broker-logger", EntityChoice::Named(id)) if id.parse::<i32>().is_err() => {
            usage(format!("{id} is not the id of a broker"))
        }
        _ => Ok(kinds.into_iter().zip(choices).collect()),
    }
}

/// Parses `a=1,b=[x,y]`. The error does not repeat the text, which may hold a password.
fn pairs(text: &str) -> ScriptOutcome<ScriptProperties> {
    let mut depth = 0;
    let mut found = ScriptProperties::default();
    let fault = || {
        fail(
            "Invalid entity config: all configs to be added must be in the format \"key=val\" or \"key=[val1,val2]\".",
        )
    };
    let pairs = text.split(|character| {
        depth += i32::from(character == '[') - i32::from(character == ']');
        character == ',' && depth == 0
    });
    for pair in pairs.filter(|pair| !pair.trim().is_empty()) {
        let Some((key, value)) = pair.split_once('=') else { return fault() };
        let inner = value.trim().strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
        found.set(key.trim(), inner.unwrap_or(value).trim());
    }
    if depth == 0 { Ok(found) } else { fault() }
}
