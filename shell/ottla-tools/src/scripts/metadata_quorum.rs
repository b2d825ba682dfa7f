//! `kafka-metadata-quorum`.

use ottla_client::Target;
use ottla_client::admin::Quorum;
use ottla_env::Env;
use ottla_protocol::Uuid;
use ottla_protocol::messages::AddRaftVoterRequest;
use ottla_protocol::messages::add_raft_voter_request::Listener;
use ottla_protocol::messages::describe_quorum_response::{Node, ReplicaState};

use crate::scripts::call::{ScriptCall, say};
use crate::scripts::cluster::unregister_controller;
use crate::scripts::error::{ScriptOutcome, fail};
use crate::scripts::flags::{FlagSyntax, parsed};
use crate::scripts::layout::{joined, or, quoted, row, tabbed};
use crate::scripts::properties::ScriptProperties;
use crate::scripts::requests::{self, TIMEOUT_MS};
use crate::scripts::script::{CONFIG, CONTROLLER, ClientScript, SERVER};

pub(crate) const SCRIPT: ClientScript = ClientScript {
    name: "kafka-metadata-quorum",
    about: "describes the quorum of controllers, and changes its voters.",
    help: &[SERVER, CONTROLLER, CONFIG, HELP],
    syntax: FlagSyntax::Argparse { words: 0, help_code: 0 },
    main: |call| Box::pin(main(call)),
};

const HELP: &str = "
describe: Print the state of the quorum.
  --status                        A summary.
  --replication                   A row for each node.
  --human-readable                With --replication, ages in place of timestamps.
add-controller: Make the controller whose configuration is in --command-config a voter.
  --dry-run                       Change nothing.
remove-controller: Remove a voter.
  --controller-id, -i ID
  --controller-directory-id, -d ID
  --unregister                    Also make the cluster forget the controller.
  --dry-run                       Change nothing.";

async fn main(call: &ScriptCall) -> ScriptOutcome {
    match call.flags.verb {
        "describe" => describe(call).await,
        "add-controller" => add(call).await,
        _ => remove(call).await,
    }
}

async fn describe(call: &ScriptCall) -> ScriptOutcome {
    let view = call.flags.one_of(&["status", "replication"])?;
    call.flags.only_with(&["human-readable"], "replication")?;
    let admin = call.connect().await?;
    let request = Quorum::request();
    let answered = admin.client().retry(Target::Controller, &request, |answer| {
        Quorum::from_response(answer.clone()).map(|_| ())
    });
    let answer = answered.await?;
    let mut quorums = answer.topics.iter().flat_map(|topic| &topic.partitions);
    let led = quorums.find_map(|one| {
        Some((one, one.current_voters.iter().find(|voter| voter.replica_id == one.leader_id)?))
    });
    let Some((quorum, leader)) = led else { return fail("the quorum has no leader") };
    let lag = |replica: &ReplicaState| leader.log_end_offset - replica.log_end_offset;
    if view == "replication" {
        let is_human = call.flags.has("human-readable");
        let time = |ms: i64| {
            if is_human && ms >= 0 {
                format!("{} ms ago", call.env.wall_ms() - ms)
            } else {
                ms.to_string()
            }
        };
        let followers =
            quorum.current_voters.iter().filter(|one| one.replica_id != leader.replica_id);
        let all = [(leader, "Leader")].into_iter().chain(followers.map(|one| (one, "Follower")));
        let rows =
            all.chain(quorum.observers.iter().map(|one| (one, "Observer"))).map(|(one, status)| {
                let fetched = time(one.last_fetch_timestamp);
                let caught_up = time(one.last_caught_up_timestamp);
                row![
                    one.replica_id,
                    one.replica_directory_id,
                    one.log_end_offset,
                    lag(one),
                    fetched,
                    caught_up,
                    status
                ]
            });
        let titles =
            "NodeId DirectoryId LogEndOffset Lag LastFetchTimestamp LastCaughtUpTimestamp Status";
        call.line(&tabbed(titles, &Vec::from_iter(rows)));
        return Ok(());
    }
    let last = quorum.current_voters.iter().min_by_key(|one| one.log_end_offset).unwrap_or(leader);
    let lag_ms = if last.last_caught_up_timestamp < 0 {
        -1
    } else {
        leader.last_caught_up_timestamp - last.last_caught_up_timestamp
    };
    for (title, value) in [
        ("ClusterId:", call.nodes(&admin).await?.cluster_id.to_string()),
        ("LeaderId:", quorum.leader_id.to_string()),
        ("LeaderEpoch:", quorum.leader_epoch.to_string()),
        ("HighWatermark:", quorum.high_watermark.to_string()),
        ("MaxFollowerLag:", lag(last).to_string()),
        ("MaxFollowerLagTimeMs:", lag_ms.to_string()),
        ("CurrentVoters:", json(&quorum.current_voters, &answer.nodes)),
        ("CurrentObservers:", json(&quorum.observers, &answer.nodes)),
    ] {
        say!(call, "{title:24}{value}");
    }
    Ok(())
}

fn json(replicas: &[ReplicaState], nodes: &[Node]) -> String {
    let replicas = replicas.iter().map(|replica| {
        let mut fields = format!("\"id\": {}", replica.replica_id);
        if !replica.replica_directory_id.is_zero() {
            fields += &format!(", \"directoryId\": \"{}\"", replica.replica_directory_id);
        }
        if let Some(node) = nodes.iter().find(|node| node.node_id == replica.replica_id) {
            let listeners =
                node.listeners.iter().map(|one| quoted(&endpoint(&one.name, &one.host, one.port)));
            fields += &format!(", \"endpoints\": [{}]", joined(listeners, ", "));
        }
        format!("{{{fields}}}")
    });
    format!("[{}]", joined(replicas, ", "))
}

fn endpoint(name: &str, host: &str, port: u16) -> String {
    if host.contains(':') {
        format!("{name}://[{host}]:{port}")
    } else {
        format!("{name}://{host}:{port}")
    }
}

async fn add(call: &ScriptCall) -> ScriptOutcome {
    let path = call.flags.needed::<String>("command-config")?;
    let node = &call.properties;
    let needed = |key| {
        node.text(key).ok_or_else(|| {
            format!("{path} has no {key}: it must be the controller's configuration")
        })
    };
    if !needed("process.roles")?.contains("controller") {
        return fail(format!("process.roles in {path} has no controller"));
    }
    let voter_id = parsed("node.id", needed("node.id")?)?;
    let directories = needed("metadata.log.dir").or_else(|_| needed("log.dirs"))?;
    let meta =
        format!("{}/meta.properties", directories.split(',').next().unwrap_or_default().trim());
    let directory =
        ScriptProperties::read(&meta)?.text("directory.id").and_then(|id| id.parse().ok());
    let voter_directory_id: Uuid =
        directory.ok_or_else(|| format!("{meta} has no valid directory.id"))?;
    let names = needed("controller.listener.names")?.split(',').map(str::trim);
    let listeners = names
        .map(|name| listener(node, name).ok_or_else(|| format!("{path} has no listener {name}")));
    let listeners: Vec<Listener> = listeners.collect::<Result<_, _>>()?;
    let endpoints =
        joined(listeners.iter().map(|one| endpoint(&one.name, &one.host, one.port)), ", ");
    let mut done = "DRY RUN of adding";
    if !call.flags.has("dry-run") {
        let request = AddRaftVoterRequest {
            cluster_id: None,
            timeout_ms: TIMEOUT_MS,
            voter_id,
            voter_directory_id,
            listeners,
            ..Default::default()
        };
        let admin = call.connect().await?;
        requests::ask(&admin, Target::Controller, &request, |answer| {
            vec![(answer.error_code, answer.error_message.as_deref())]
        })
        .await?;
        done = "Added";
    }
    say!(
        call,
        "{done} controller {voter_id} with directory id {voter_directory_id} and endpoints: {endpoints}"
    );
    Ok(())
}

fn listener(node: &ScriptProperties, name: &str) -> Option<Listener> {
    let lists = ["advertised.listeners", "listeners"].into_iter().filter_map(|key| node.text(key));
    let mut all =
        lists.flat_map(|list| list.split(',')).filter_map(|one| one.trim().split_once("://"));
    let (host, port) =
        all.find(|(known, _)| known.eq_ignore_ascii_case(name))?.1.rsplit_once(':')?;
    let host = or(Some(host.trim_matches(['[', ']'])), "localhost").into();
    Some(Listener {
        name: name.to_uppercase().into(),
        host,
        port: port.parse().ok()?,
        ..Default::default()
    })
}

async fn remove(call: &ScriptCall) -> ScriptOutcome {
    let flags = &call.flags;
    let (id, directory): (i32, Uuid) =
        (flags.needed("controller-id")?, flags.needed("controller-directory-id")?);
    if flags.has("dry-run") {
        say!(call, "DRY RUN of removing KRaft controller {id} with directory id {directory}");
        if flags.has("unregister") {
            say!(call, "DRY RUN of unregistering KRaft controller {id}");
        }
        return Ok(());
    }
    call.connect().await?.remove_voter(id, directory).await?;
    say!(call, "Removed KRaft controller {id} with directory id {directory}");
    if flags.has("unregister") {
        // Connect again, because the removed voter may have been the active controller.
        unregister_controller(&call.connect().await?, id).await?;
        say!(call, "Unregistered KRaft controller {id}");
    }
    Ok(())
}
