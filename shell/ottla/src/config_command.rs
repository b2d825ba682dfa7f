//! `ottla config`: explains, lists and checks a node's settings. Starts no node and contacts no broker.

use ottla_config::explain::{Explanation, explain};
use ottla_config::keys::{find_broker, keys, listener_base};
use ottla_config::resolve::{Overrides, scoped_text};
use ottla_config::{BrokerConfig, KeyDef, Layers, Remark, Scope, UpdateMode, remarks};
use ottla_trees::IndirectSort;

use ottla_tools::commands::Format;
use ottla_tools::exit::Exit;
use ottla_tools::output::{eprint_line, print};
use serde_json::{Value, json};

use crate::cli::{ConfigCommand, ServerFlags};
use crate::loading::{self, Loaded};

pub(crate) fn run(command: &ConfigCommand) -> Exit {
    match command {
        ConfigCommand::Explain { key, sources } => {
            with(sources, |loaded| explain_key(key, loaded, sources))
        }
        ConfigCommand::List { changed, topics, groups, output, sources } => {
            with(sources, |loaded| {
                let scope = match (topics, groups) {
                    (true, _) => Scope::Topic,
                    (_, true) => Scope::Group,
                    _ => Scope::Broker,
                };
                list(scope, *changed, *output, &loaded.layers)
            })
        }
        #[cfg(feature = "tools")]
        ConfigCommand::Running(command) => ottla_tools::commands::config::run(command),
        ConfigCommand::Check { sources } => with(sources, check),
    }
}

/// Runs `then` with the settings, or prints why they cannot be read.
fn with(sources: &ServerFlags, then: impl FnOnce(&Loaded) -> Exit) -> Exit {
    match loading::load(sources) {
        Ok(loaded) => then(&loaded),
        Err(errors) => {
            errors.iter().for_each(|error| eprint_line(error));
            Exit::Failed
        }
    }
}

/// Adds the defaults that depend on this machine.
fn explained(key: &str, layers: &Layers) -> Result<Explanation, String> {
    let mut explanation = explain(key, layers)?;
    match key {
        _ if layers.is_set(key) => {}
        "num.io.threads" => {
            explanation.value = Some(ottla_env::os::processors().to_string());
            explanation.source = "the number of processors".to_owned();
        }
        "num.replica.fetchers" => {
            explanation.source = "default, or more with four or more processors".to_owned()
        }
        "ottla.wal.size.max" => {
            explanation.source = "default, or an eighth of a small disk".to_owned()
        }
        _ => {}
    }
    Ok(explanation)
}

fn explain_key(key: &str, loaded: &Loaded, sources: &ServerFlags) -> Exit {
    match explained(key, &loaded.layers) {
        Ok(explanation) => {
            print(&explanation.to_string());
            if sources.config.is_none() && explanation.source == "default" {
                print(
                    "  note         no file was read; for a node that has one, add --config FILE\n",
                );
            }
            if explanation.def.scope != Scope::Broker
                || explanation.def.update != UpdateMode::ReadOnly
            {
                print(
                    "  note         a running cluster may have another value; `ottla config get` asks it\n",
                );
            }
            Exit::Done
        }
        Err(message) => {
            eprint_line(&message);
            Exit::NotFound
        }
    }
}

fn list(scope: Scope, only_set: bool, output: Format, layers: &Layers) -> Exit {
    let is_set = |def: &KeyDef| {
        let behind = def.synonyms.iter().any(|synonym| layers.is_set(synonym.name));
        layers.is_set(def.name) || (scope != Scope::Broker && behind)
    };
    let rows = keys(scope).iter().filter(|def| !def.internal);
    let rows = rows.filter(|def| !only_set || is_set(def)).map(|def| (def.name, *def));
    let of_listeners = layers.fixed_settings().map(|set| set.key.as_str());
    let of_listeners =
        of_listeners.filter(|key| scope == Scope::Broker && listener_base(key).is_some());
    let mut rows: Vec<(&str, &KeyDef)> =
        rows.chain(of_listeners.filter_map(|key| Some((key, find_broker(key)?)))).collect();
    rows.indirect_sort_by_key(|(name, _)| *name);
    let width = rows.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    let json = || rows.iter().map(|(name, def)| json(name, def, layers));
    let text = match output {
        Format::Text => rows
            .iter()
            .map(|(name, def)| format!("{name:width$}  {}\n", value_of(name, def, layers)))
            .collect(),
        Format::Json => format!("{:#}\n", Value::Array(json().collect())),
        Format::Jsonl => json().map(|row| format!("{row}\n")).collect(),
    };
    print(&text);
    Exit::Done
}

/// A key as JSON. The value is null if there is none, or if it is a secret.
fn json(name: &str, def: &KeyDef, layers: &Layers) -> Value {
    let shown = |text: Option<String>| text.filter(|_| !def.sensitive());
    let source = explained(name, layers).map_or_else(|message| message, |key| key.source);
    json!({
        "key": name,
        "value": shown(text_of(name, def, layers)),
        "source": source,
        "default": shown(def.default.map(str::to_owned)),
        "sensitive": def.sensitive(),
    })
}

fn text_of(name: &str, def: &KeyDef, layers: &Layers) -> Option<String> {
    match def.scope {
        Scope::Broker => explained(name, layers).ok()?.value,
        scope => scoped_text(scope, layers, &Overrides::new(), def.name),
    }
}

fn value_of(name: &str, def: &KeyDef, layers: &Layers) -> String {
    match text_of(name, def, layers) {
        Some(_) if def.sensitive() => "[hidden]".into(),
        Some(text) => text,
        None => "null".into(),
    }
}

fn check(loaded: &Loaded) -> Exit {
    let remarks = remarks(&loaded.layers);
    let unknown = remarks.iter().filter(|remark| matches!(remark, Remark::Unknown { .. })).count();
    let lines = remarks.iter().map(ToString::to_string).chain(loaded.notes.iter().cloned());
    let lines = lines.chain(loaded.warnings.iter().map(|line| format!("warning: {line}")));
    let text: String = lines.map(|line| format!("{line}\n")).collect();
    print(&text);
    loaded.mistakes.iter().for_each(|mistake| eprint_line(mistake));
    let checked = ottla_env::os::run(Some(1), async |env| {
        let texts = |errors: Vec<_>| errors.iter().map(ToString::to_string).collect::<Vec<_>>();
        let config = BrokerConfig::build(loaded.layers.clone()).map_err(texts)?;
        ottla_broker::check_security(&env, &config).map_err(texts)?;
        crate::features::check(&config).map_err(|fault| vec![fault])?;
        crate::features::tier_store(&env, &config).map_err(|fault| vec![fault])?;
        crate::node_backup::NodeBackup::read(&env, &config).map_err(|fault| vec![fault])?;
        crate::node_apply::NodeApply::read(&config).map_err(|fault| vec![fault])?;
        ottla_http::sign_on::SignOn::open(&env, &config).await.map_err(|fault| vec![fault])?;
        crate::node_mirror::NodeMirror::read(&env, &config).map(drop).map_err(|fault| vec![fault])
    });
    match checked {
        Err(error) => {
            eprint_line(&format!("cannot start threads: {error}"));
            Exit::Failed
        }
        Ok(Ok(())) if unknown + loaded.mistakes.len() > 0 => {
            eprint_line(&format!(
                "a node would start, but not as meant (unknown keys: {unknown}, other mistakes: {})",
                loaded.mistakes.len()
            ));
            Exit::Failed
        }
        Ok(Ok(())) => {
            print("a node would start\n");
            Exit::Done
        }
        Ok(Err(errors)) => {
            errors.iter().for_each(|error| eprint_line(error));
            eprint_line(&format!("a node would not start (errors: {})", errors.len()));
            Exit::Failed
        }
    }
}
