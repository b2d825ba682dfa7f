//! `ottla server --join HOST:PORT`: asks a running cluster for the settings of a new node, once, and stores them beside
//! the data. After that, the node starts like any other.
//!
//! The node takes the next free id. Other nodes that join at the same time may take the same one, and registration
//! decides: the controller accepts one process per id. Until the node is registered, its settings are in a file with
//! another name. If another node got the id, this one deletes the file and asks again.
//!
//! Directories that are formatted keep their id. They join only if the user names it.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use ottla_client::{Admin, Client, ClientOptions};
use ottla_config::parse::properties;
use ottla_config::secured::PeerListener;
use ottla_config::{BrokerConfig, Layers, Setting, data_dir, list};
use ottla_env::os::{self, OsEnv};
use ottla_env::{Disk, Env, Stream};
use ottla_log::OpenError;
use ottla_log::data_dir::read_identity;
use ottla_log::error::DiskError;
use ottla_log::kafka_dir::meta_properties::MetaProperties;
use ottla_log::kafka_dir::{MANIFEST, META_PROPERTIES, OLD_DIR_LIST};
use ottla_trees::CollectTree;

/// File with the settings of a node that has joined.
const FILE: &str = "joined.properties";
/// File with the settings of a node that is not yet registered.
const TENTATIVE: &str = "joining.properties";
/// Largest file that is read.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// The time limit for the cluster's responses.
const ASK_MAX: Duration = Duration::from_secs(20);
/// Ports to try for the new node's listener.
const PORTS: std::ops::Range<u16> = 9092..9192;

/// Progress of joining.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum JoinState {
    /// The node has joined, or was started without `--join`.
    Done,
    /// This process has just got its id from the cluster.
    Now,
    /// An earlier process got the id, and may or may not have registered.
    Before,
}

/// Returns the settings that an earlier join stored, or asks the cluster at `address` for them.
pub(crate) fn settings(
    address: Option<&str>,
    given: &Layers,
) -> Result<(Vec<Setting>, JoinState), Vec<String>> {
    let folder = data_dir(given);
    let folder = Path::new(&folder);
    let path = folder.join(FILE);
    let tentative = folder.join(TENTATIVE);
    let disk = os::OsDisk;
    let there = |path: &Path| {
        let found = disk.try_exists(path).map_err(|error| failed("look at", path, error));
        found.map_err(|lines| [lines, vec![origin(given)]].concat())
    };
    if there(&path)? {
        return Ok((read(&path)?, JoinState::Done));
    }
    if there(&tentative)? {
        return Ok((read(&tentative)?, JoinState::Before));
    }
    let Some(address) = address else { return Ok((Vec::new(), JoinState::Done)) };
    let owner = owner(given).map_err(|error| vec![error, origin(given)])?;
    let text = os::run(Some(1), |env| ask(env, address, given, owner.as_ref()))
        .unwrap_or_else(|error| Err(error.to_string()))
        .map_err(|error| vec![format!("cannot join the cluster at {address}: {error}")])?;
    let (path, joining) =
        if owner.is_some() { (path, JoinState::Done) } else { (tentative, JoinState::Now) };
    disk.create_dir_all(folder)
        .and_then(|()| disk.replace_file(&path, text.as_bytes()))
        .map_err(|error| failed("write", &path, error))?;
    Ok((read(&path)?, joining))
}

/// Returns the identity of the node that the data directories belong to, if any of them is formatted. Fails unless `node.id` names
/// that node, because it may still be running.
fn owner(given: &Layers) -> Result<Option<MetaProperties>, String> {
    let listed = given.set_value("log.dirs").or_else(|| given.set_value("log.dir"));
    let main = data_dir(given);
    for folder in std::iter::once(&*main).chain(list::elements(listed.unwrap_or_default())) {
        let found = read_identity(&os::OsDisk, Path::new(folder));
        let found = found.map_err(|error| error.advised(&os::OsDisk).to_string())?;
        let Some(found) = found else { continue };
        let MetaProperties { node_id, cluster_id, .. } = &found;
        if given.set_value("node.id").and_then(|id| id.trim().parse().ok()) == Some(*node_id) {
            return Ok(Some(found));
        }
        return Err(format!(
            "{folder} belongs to node {node_id} of cluster {cluster_id}. Nothing was changed. Give a new node an empty \
             directory with --data. If this is that broker and it has lost its {FILE}, add --set node.id={node_id}"
        ));
    }
    Ok(None)
}

/// Names the data directory and the setting that chose it.
pub(crate) fn origin(given: &Layers) -> String {
    let set = given.fixed("log.dirs").or_else(|| given.fixed("log.dir"));
    let from = set.map_or("the default of log.dirs".into(), |setting| setting.origin.to_string());
    format!("the data directory is {}, from {from}", data_dir(given))
}

/// Names the failed call and the file, and gives advice.
fn failed(doing: &'static str, path: &Path, error: io::Error) -> Vec<String> {
    let error = OpenError::from(DiskError::at(doing, path)(error));
    vec![error.advised(&os::OsDisk).to_string()]
}

fn read(path: &Path) -> Result<Vec<Setting>, Vec<String>> {
    let name = path.display().to_string();
    let bytes = os::OsDisk.read_file(path, FILE_BYTES_MAX);
    let bytes = bytes.map_err(|error| failed("read", path, error))?;
    let text = String::from_utf8_lossy(&bytes);
    properties::parse(&name, &text)
        .map_err(|errors| errors.iter().map(ToString::to_string).collect())
}

/// Whether a setting comes from the file of a node that is still joining.
pub(crate) fn wrote(config: &BrokerConfig, path: &str) -> bool {
    Path::new(path) == Path::new(&config.data_dir).join(TENTATIVE)
}

/// Keeps the settings: the node has been registered with them.
pub(crate) fn keep(config: &BrokerConfig) -> io::Result<()> {
    let folder = Path::new(&config.data_dir);
    os::OsDisk.rename(&folder.join(TENTATIVE), &folder.join(FILE))?;
    os::OsDisk.sync_dir(folder)
}

/// Forgets the settings, because another node has the id or the port. Removes the id from all data directories.
pub(crate) fn forget(config: &BrokerConfig) -> io::Result<()> {
    let disk = os::OsDisk;
    let removed = |path: &Path| match disk.remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    };
    let mut own = Vec::new();
    for folder in std::iter::once(&config.data_dir).chain(&config.more_data_dirs).map(Path::new) {
        let found =
            read_identity(&disk, folder).map_err(|error| io::Error::other(error.to_string()))?;
        // An earlier release may have left the settings in the directory of another node.
        own.extend(found.filter(|found| found.node_id == config.node_id).map(|_| folder));
    }
    // Remove the lists of log directories first. A leftover list would make the node report the other directories as missing.
    for name in [MANIFEST, OLD_DIR_LIST, META_PROPERTIES] {
        own.iter().try_for_each(|folder| removed(&folder.join(name)))?;
    }
    // Remove this file last: while it exists, the next start can finish the removal.
    removed(&Path::new(&config.data_dir).join(TENTATIVE))?;
    disk.sync_dir(Path::new(&config.data_dir))
}

/// Asks the cluster, and returns the text of the file.
async fn ask(
    env: OsEnv,
    address: &str,
    given: &Layers,
    owner: Option<&MetaProperties>,
) -> Result<String, String> {
    let options = ClientOptions { api_timeout: ASK_MAX, ..ClientOptions::new(address) };
    let security = ottla_broker::security_towards_brokers(env.disk(), given)?;
    let client = Client::connect_with(env.clone(), options, security).await;
    let admin = Admin::new(client.map_err(|error| error.to_string())?);
    let cluster = admin.describe_brokers().await.map_err(|error| error.to_string())?;
    let quorum = admin.describe_quorum().await.map_err(|error| error.to_string())?;
    let voters: BTreeSet<i32> = quorum.voters.iter().map(|voter| voter.id).collect_set();
    let controllers = quorum.addresses.iter().filter(|(id, _)| voters.contains(id));
    let controllers: Vec<String> = controllers.flat_map(|(_, all)| all.clone()).collect();
    if controllers.is_empty() {
        let text = "its controller has no listener for other nodes. Restart it with one, for example with \
                    --set listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093 \
                    --set controller.listener.names=CONTROLLER";
        return Err(text.to_owned());
    }
    if let Some(MetaProperties { node_id, cluster_id, .. }) = owner
        && (voters.contains(node_id) || cluster_id.as_str() != &*cluster.cluster_id)
    {
        return Err(format!(
            "the data belongs to node {node_id} of cluster {cluster_id}, which is no plain broker of this cluster; \
             start that node without --join, or give a new node another node.id and an empty directory"
        ));
    }
    let taken = cluster.brokers.iter().map(|broker| broker.id).chain(voters);
    let taken = taken.chain(quorum.observers.iter().map(|observer| observer.id));
    let free = taken.max().map_or(1, |highest| highest + 1);
    let node_id = owner.map_or(free, |owner| owner.node_id);
    let mut text = format!(
        "# Settings that `ottla server --join {address}` got from the cluster. Flags, environment\n\
         # variables and the configuration file override them.\n\
         node.id={node_id}\n\
         process.roles=broker\n\
         ottla.cluster.id={}\n\
         controller.quorum.bootstrap.servers={}\n",
        cluster.cluster_id,
        controllers.join(","),
    );
    if !given.is_set("listeners") {
        let own = own_address(&env, address).await?;
        let name = PeerListener::of_brokers(given).name;
        text.push_str(&format!("listeners={name}://{own}\n"));
    }
    Ok(text)
}

/// An address where other nodes can reach this one: the local address of a connection to the cluster, and a free port.
async fn own_address(env: &OsEnv, address: &str) -> Result<SocketAddr, String> {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, "9092"));
    let host = host.trim_matches(['[', ']']);
    let port = port.parse().map_err(|_| format!("{address} is not host:port"))?;
    let found = env.resolve(host, port).await.map_err(|error| error.to_string())?;
    let mut last = format!("{host} has no address");
    for socket in found {
        let ip = match env.connect(socket).await.and_then(|stream| stream.local_addr()) {
            Ok(local) => local.ip(),
            Err(error) => {
                last = error.to_string();
                continue;
            }
        };
        for port in PORTS {
            if env.listen(SocketAddr::new(ip, port)).await.is_ok() {
                return Ok(SocketAddr::new(ip, port));
            }
        }
        last = format!("no free port in {}-{}", PORTS.start, PORTS.end - 1);
    }
    Err(last)
}
