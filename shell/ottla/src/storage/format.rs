//! `ottla storage format`. It checks everything before it writes, and writes `meta.properties` last, so that an
//! interrupted run can be repeated.

use std::path::Path;

use clap::Args;
use ottla_broker::storage::{FirstVoters, write_first_snapshot};
use ottla_config::{BrokerConfig, VoterAddress};
use ottla_env::os::OsEnv;
use ottla_env::{Disk, Env};
use ottla_log::data_dir::{random_id, read_identity, write_identity};
use ottla_log::kafka_dir::meta_properties::MetaProperties;
use ottla_log::kafka_dir::{MANIFEST, OLD_DIR_LIST};
use ottla_protocol::Uuid;
use ottla_tools::output;

use super::{StorageSources, features, scram};

/// The first `metadata.version` level that supports SCRAM, which is 3.5-IV2.
const SCRAM_SINCE: i16 = 11;

#[derive(Debug, Args)]
pub(super) struct FormatFlags {
    #[command(flatten)]
    sources: StorageSources,
    /// The id of the cluster; `ottla storage random-uuid` makes one.
    #[arg(short = 't', long, value_name = "ID")]
    cluster_id: String,
    /// A first user, as SCRAM-SHA-256=[name=NAME,password=PASSWORD]; repeat the flag for more.
    #[arg(short = 'S', long, value_name = "USER")]
    add_scram: Vec<String>,
    /// Skip directories that are formatted, instead of failing.
    #[arg(short = 'g', long)]
    ignore_formatted: bool,
    /// The release of Kafka whose feature levels the cluster gets, for example 3.9.
    #[arg(short, long, value_name = "VERSION")]
    release_version: Option<String>,
    /// The level of one feature; repeat the flag for more.
    #[arg(short, long, value_name = "NAME=LEVEL")]
    feature: Vec<String>,
    /// This controller is the only first voter of the metadata quorum.
    #[arg(short, long, group = "quorum")]
    standalone: bool,
    /// This node joins a metadata quorum that others begin.
    #[arg(short = 'N', long, group = "quorum")]
    no_initial_controllers: bool,
    /// The first voters, the same on all of them.
    #[arg(short = 'I', long, group = "quorum", value_name = "ID@HOST:PORT:DIRECTORY,...")]
    initial_controllers: Option<String>,
}

pub(super) async fn run(env: &OsEnv, flags: &FormatFlags) -> Result<(), String> {
    let config = flags.sources.load()?;
    let voters = first_voters(env, flags, &config)?;
    let release = flags.release_version.as_ref().unwrap_or(&config.ottla.metadata_version);
    let (release, level) = features::release(release)?;
    let is_dynamic = voters != FirstVoters::Elsewhere || flags.no_initial_controllers;
    let mut records = features::records(level, &flags.feature, is_dynamic)?;
    if !flags.add_scram.is_empty() && level < SCRAM_SINCE {
        return Err("SCRAM is only supported in metadata.version 3.5-IV2 or later.".to_owned());
    }
    for user in &flags.add_scram {
        records.push(scram::record(user, random_id(env).to_string().as_bytes())?);
    }
    let (cluster_id, empty) = unformatted(env, flags, &config)?;
    if empty.is_empty() {
        output::print("All of the log directories are already formatted.\n");
    }
    let rejoins = has_lost_metadata(env, &config, &empty)?;
    let voters = if rejoins { FirstVoters::Elsewhere } else { voters };
    for path in empty {
        let has_metadata = path == Path::new(&config.data_dir);
        let own_id = own_directory(&voters, config.node_id).filter(|_| has_metadata);
        let kind = match (&voters, own_id) {
            _ if !has_metadata => "data",
            (FirstVoters::Elsewhere, _) => "metadata",
            (_, Some(_)) => "dynamic metadata voter",
            (_, None) => "dynamic metadata",
        };
        let name = path.display();
        output::print(&format!(
            "Formatting {kind} directory {name} with metadata.version {release}.\n"
        ));
        let failed = |error| format!("cannot write to {name}: {error}");
        env.disk().create_dir_all(path).map_err(failed)?;
        if has_metadata && config.is_controller() && !rejoins {
            write_first_snapshot(env, &config, &voters, &records).await.map_err(failed)?;
        }
        let identity = MetaProperties {
            cluster_id: cluster_id.clone(),
            node_id: config.node_id,
            directory_id: Some(own_id.unwrap_or_else(|| random_id(env))),
        };
        write_identity(env, path, &identity).map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// Whether this is one of several controllers, has run before, and now has an empty metadata directory. Start scripts format at
/// every start. Such a node has lost its votes and records, so it must not be formatted as an initial voter: it could bootstrap a
/// second quorum.
fn has_lost_metadata(env: &OsEnv, config: &BrokerConfig, empty: &[&Path]) -> Result<bool, String> {
    if !config.is_controller()
        || !config.has_peers()
        || !empty.contains(&Path::new(&config.data_dir))
    {
        return Ok(false);
    }
    for path in super::directories(config) {
        let name = path.display();
        let has = |file| {
            env.disk()
                .try_exists(&path.join(file))
                .map_err(|error| format!("cannot read {name}: {error}"))
        };
        if has(MANIFEST)? || has(OLD_DIR_LIST)? {
            output::eprint_line(&format!(
                "This node has run, as {name} shows. Its metadata directory gets no first voters and no first \
                 records: the node copies them from the other controllers."
            ));
            return Ok(true);
        }
    }
    Ok(false)
}

/// The cluster's id and the directories to format. An id on the disk wins, because start scripts often make a new one
/// each time.
fn unformatted<'a>(
    env: &OsEnv,
    flags: &FormatFlags,
    config: &'a BrokerConfig,
) -> Result<(String, Vec<&'a Path>), String> {
    let asked = flags.cluster_id.trim();
    if asked.is_empty() || !asked.chars().all(|character| character.is_ascii_graphic()) {
        return Err(format!(
            "{asked:?} is not a cluster id; `ottla storage random-uuid` makes one"
        ));
    }
    let mut on_disk = None;
    let mut empty = Vec::new();
    for path in super::directories(config) {
        let name = path.display();
        let Some(found) = read_identity(env.disk(), path).map_err(|error| error.to_string())?
        else {
            empty.push(path);
            continue;
        };
        if !flags.ignore_formatted {
            return Err(format!(
                "Log directory {name} is already formatted. Use --ignore-formatted to ignore this directory and \
                 format the others."
            ));
        }
        let cluster_id = on_disk.get_or_insert_with(|| found.cluster_id.clone());
        if found.node_id != config.node_id || found.cluster_id != *cluster_id {
            return Err(format!(
                "{name} belongs to node {} of cluster {}, but this is node {} of cluster {cluster_id}; correct \
                 node.id or log.dirs",
                found.node_id, found.cluster_id, config.node_id
            ));
        }
    }
    if let Some(kept) = on_disk.as_ref().filter(|kept| *kept != asked) {
        output::eprint_line(&format!(
            "The data belongs to cluster {kept}. It keeps this id; {asked} is ignored."
        ));
    }
    Ok((on_disk.unwrap_or_else(|| asked.to_owned()), empty))
}

fn first_voters(
    env: &OsEnv,
    flags: &FormatFlags,
    config: &BrokerConfig,
) -> Result<FirstVoters, String> {
    let names_voters = flags.standalone || flags.initial_controllers.is_some();
    let is_static = !config.quorum.voters.is_empty();
    // Unlike Kafka, a node without peers needs no flag: it bootstraps its quorum at its first start.
    let needs_flag = config.is_controller() && !is_static && config.has_peers();
    let refusal = if names_voters && is_static {
        "You cannot specify controller.quorum.voters and format the node with --initial-controllers or --standalone. If \
         you want to use dynamic quorum, please remove controller.quorum.voters and specify \
         controller.quorum.bootstrap.servers instead."
    } else if flags.standalone && !config.is_controller() {
        "You can only use --standalone on a controller."
    } else if needs_flag && !names_voters && !flags.no_initial_controllers {
        "Because controller.quorum.voters is not set on this controller, you must specify one of the following: \
         --standalone, --initial-controllers, or --no-initial-controllers."
    } else if let Some(list) = &flags.initial_controllers {
        return parse_voters(list).map(FirstVoters::Listed);
    } else if flags.standalone && config.controller_listeners().next().is_some() {
        return Ok(FirstVoters::Standalone(random_id(env)));
    } else {
        return Ok(FirstVoters::Elsewhere);
    };
    Err(refusal.to_owned())
}

fn parse_voters(list: &str) -> Result<Vec<(VoterAddress, Uuid)>, String> {
    let mut voters: Vec<(VoterAddress, Uuid)> = Vec::new();
    for word in list.trim().trim_end_matches(',').split(',') {
        let parts = word.trim().rsplit_once(':');
        let voter = parts.and_then(|(at, id)| Some((VoterAddress::parse(at)?, id.parse().ok()?)));
        let voter = voter
            .ok_or(format!("--initial-controllers: {word:?} is not ID@HOST:PORT:DIRECTORY"))?;
        if voters.iter().any(|(known, _)| known.id == voter.0.id) {
            return Err(format!("--initial-controllers names node {} twice", voter.0.id));
        }
        voters.push(voter);
    }
    Ok(voters)
}

/// Returns the directory id that the initial voter set has for this node's metadata directory.
fn own_directory(voters: &FirstVoters, node_id: i32) -> Option<Uuid> {
    match voters {
        FirstVoters::Elsewhere => None,
        FirstVoters::Standalone(id) => Some(*id),
        FirstVoters::Listed(all) => all.iter().find(|(at, _)| at.id == node_id).map(|(_, id)| *id),
    }
}
