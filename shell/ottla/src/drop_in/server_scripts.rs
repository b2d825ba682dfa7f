//! Kafka's scripts that start and stop servers: `kafka-server-start`, `kafka-server-stop`, and the two of ZooKeeper.

use std::path::{Path, PathBuf};

use ottla_config::parse::{self, environment};
use ottla_config::{Layers, list, resolve};
use ottla_env::Disk;
use ottla_env::os::{self, OsDisk, OsProcess, Sibling};
use ottla_tools::commands::scripts::SERVER_SCRIPTS;
use ottla_tools::exit::Exit;
use ottla_tools::output;

use crate::cli::ServerFlags;
use crate::drop_in::zookeeper::fake_server;
use crate::{loading, server};

const KAFKA_START: &str = SERVER_SCRIPTS[0];
const KAFKA_STOP: &str = SERVER_SCRIPTS[1];
const ZOOKEEPER_START: &str = SERVER_SCRIPTS[2];
const ZOOKEEPER_STOP: &str = SERVER_SCRIPTS[3];

/// Runs the script that this process was called as, if it is one of [`SERVER_SCRIPTS`].
pub(crate) fn run() -> Option<Exit> {
    let words: Vec<String> =
        std::env::args_os().map(|word| word.to_string_lossy().into_owned()).collect();
    let result = match called(&words)? {
        (KAFKA_STOP, filters) => stop(KAFKA_START, filters),
        (ZOOKEEPER_STOP, _) => stop(ZOOKEEPER_START, &[]),
        (script, [first, rest @ ..]) if first == "-daemon" => detach(script, rest),
        (KAFKA_START, arguments) => flags(KAFKA_START, arguments).map(|flags| server::run(&flags)),
        (_, arguments) => zookeeper(arguments),
    };
    Some(result.unwrap_or_else(|message| {
        output::eprint_line(&message);
        Exit::Failed
    }))
}

/// Returns the script's name and its arguments. The name is that of the program, or the first argument if `-daemon` has started
/// this process.
fn called(words: &[String]) -> Option<(&'static str, &[String])> {
    let program = Path::new(words.first()?).file_name()?.to_str()?;
    let known =
        |word: &str| SERVER_SCRIPTS.into_iter().find(|name| *name == word.trim_end_matches(".sh"));
    known(program)
        .map(|name| (name, &words[1..]))
        .or_else(|| Some((known(words.get(1)?)?, &words[2..])))
}

fn flags(script: &str, arguments: &[String]) -> Result<ServerFlags, String> {
    let usage =
        || format!("USAGE: {script} [-daemon] server.properties [--override property=value]*");
    let mut words = arguments.iter().map(String::as_str);
    let file = words.next().filter(|file| !file.starts_with('-')).ok_or_else(usage)?;
    let mut settings = Vec::new();
    while let Some(word) = words.next() {
        let setting =
            if word == "--override" { words.next() } else { word.strip_prefix("--override=") };
        settings.push(
            setting
                .ok_or_else(|| format!("cannot use the argument {word:?}\n{}", usage()))?
                .to_owned(),
        );
    }
    Ok(ServerFlags {
        config: Some(file.into()),
        settings,
        as_kafka: true,
        ..ServerFlags::default()
    })
}

fn read(file: &Path) -> Result<Vec<ottla_config::Setting>, String> {
    loading::file_settings(file, &mut Vec::new()).map_err(|errors| errors.join("\n"))
}

fn zookeeper(arguments: &[String]) -> Result<Exit, String> {
    let [file] = arguments else {
        return Err(format!("USAGE: {ZOOKEEPER_START} [-daemon] zookeeper.properties"));
    };
    let file = Layers::new(read(Path::new(file))?);
    let served = os::run(Some(1), |env| fake_server::run(env, &file));
    served.map_err(|error| format!("cannot start threads: {error}"))?.map(|()| Exit::Done)
}

/// Starts the script again in the background, with its output in `LOG_DIR`.
fn detach(script: &str, arguments: &[String]) -> Result<Exit, String> {
    // Checks the settings first: a background process cannot print its errors to the terminal.
    let file = flags(script, arguments)?.config.unwrap_or_default();
    read(&file)?;
    if os::is_pipe(&file).map_err(|error| error.to_string())? {
        return Err(format!(
            "a process in the background cannot read {}; name a file, or leave out -daemon",
            file.display()
        ));
    }
    let folder = std::env::var_os("LOG_DIR").map_or_else(|| "logs".into(), PathBuf::from);
    let log = folder.join(if script == KAFKA_START { "kafkaServer.out" } else { "zookeeper.out" });
    let words = [&[script.to_owned()], arguments].concat();
    OsDisk
        .create_dir_all(&folder)
        .and_then(|()| OsProcess::again(&words, &log, |_| false))
        .map_err(|error| {
            format!("cannot start with the log in {}: {error}; set LOG_DIR", log.display())
        })?;
    Ok(Exit::Done)
}

/// Signals the processes of this binary that `script` has started. As in Kafka, `--node-id` wins over `--process-role`.
fn stop(script: &str, filters: &[String]) -> Result<Exit, String> {
    let mut id = None;
    let mut role = None;
    for filter in filters {
        match filter.split_once('=') {
            Some(("--node-id", value)) => id = Some(("node.id", value)),
            Some(("--process-role", value)) => role = Some(("process.roles", value)),
            _ => {
                return Err(format!(
                    "USAGE: {KAFKA_STOP} {{[--process-role=value] | [--node-id=value]}}"
                ));
            }
        }
    }
    let mut chosen = Vec::new();
    for process in Sibling::all().map_err(|error| format!("cannot list the processes: {error}"))? {
        let Some((_, arguments)) = called(&process.arguments).filter(|(name, _)| *name == script)
        else {
            continue;
        };
        if id
            .or(role)
            .map_or(Ok(true), |(key, value)| has_setting(&process, arguments, key, value))?
        {
            chosen.push(process);
        }
    }
    if chosen.is_empty() {
        output::print(&format!("No {} server to stop\n", script.trim_end_matches("-server-start")));
        return Ok(Exit::Failed);
    }
    let errors: Vec<_> = chosen.iter().filter_map(|process| process.terminate().err()).collect();
    errors.first().map_or(Ok(Exit::Done), |error| Err(format!("cannot stop a server: {error}")))
}

fn has_setting(
    process: &Sibling,
    arguments: &[String],
    key: &str,
    value: &str,
) -> Result<bool, String> {
    let flags = flags(KAFKA_START, arguments)?;
    let mut settings = read(&process.folder.join(flags.config.unwrap_or_default()))?;
    let variables = process.variables.iter().filter_map(|word| word.split_once('='));
    settings.extend(
        environment::parse(variables.map(|(name, value)| (name.into(), value.into()))).settings,
    );
    settings.extend(flags.settings.iter().filter_map(|word| parse::assignment(word).ok()));
    let layers = Layers::new(settings);
    let is_old = key == "node.id" && !layers.is_set(key) && layers.is_set("broker.id");
    let found =
        resolve::broker_text(&layers, if is_old { "broker.id" } else { key }).unwrap_or_default();
    Ok(list::elements(&found) == list::elements(value))
}
