//! The defaults of a node in Ottla's container image. They follow the images of Apache Kafka, Confluent and Bitnami, and
//! every setting of the user wins over them. Outside the image this module changes nothing.

use std::io;
use std::path::Path;

use ottla_config::parse::properties;
use ottla_config::{Advertised, BrokerConfig, Layers, Setting, SettingOrigin, data_dir, list};
use ottla_env::Disk;
use ottla_env::os::{self, OsDisk};
use ottla_log::kafka_dir::META_PROPERTIES;

/// The environment variable that Ottla's container image sets, by which a node knows that it runs in the image.
pub(crate) const VARIABLE: &str = "OTTLA_IMAGE";
/// The data directories of the Kafka images. Ottla's own comes last, because the container engine always mounts a volume there.
pub(super) const DATA_DIRS: [&str; 4] =
    ["/bitnami/kafka/data", "/tmp/kraft-combined-logs", "/tmp/kafka-logs", "/var/lib/kafka/data"];
/// Connections from the host of Docker Desktop may come from this address instead of the gateway's.
const DOCKER_DESKTOP: &str = "192.168.65.1";
/// The keys that Bitnami's default server.properties sets to 1. With Kafka's defaults, a cluster of two brokers could not create
/// its internal topics.
const BITNAMI_ONES: [&str; 3] = [
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
    "transaction.state.log.min.isr",
];

/// Whether this process runs in the image.
pub(crate) fn is_image() -> bool {
    std::env::var_os(VARIABLE).is_some_and(|value| !value.is_empty())
}

/// Adds the image's defaults to the user's settings. Returns warnings for the log.
pub(crate) fn complete(settings: &mut Vec<Setting>) -> Result<Vec<String>, String> {
    if !is_image() {
        return Ok(Vec::new());
    }
    // `KAFKA_X: ${X}` in a compose file gives an empty variable, which the start scripts skip.
    settings
        .retain(|set| variable(set).is_none() || !set.value.trim().is_empty() || may_be_empty(set));
    let given = Layers::new(settings.clone());
    let mut defaults = listener_defaults(&given);
    defaults.push(("ottla.http.listen", "0.0.0.0:9404,[::]:9404".to_owned()));
    if !given.is_set("log.dirs") && !given.is_set("log.dir") {
        let found = volume().map_err(|error| {
            format!("cannot find out which volume has the data: {error}; set KAFKA_LOG_DIRS")
        })?;
        defaults.push(("log.dirs", found.to_owned()));
    }
    if settings.iter().filter_map(variable).any(|name| name.starts_with("KAFKA_CFG_")) {
        defaults.extend(BITNAMI_ONES.map(|key| (key, "1".to_owned())));
    }
    let mut warnings = Vec::new();
    // Skip this in Kubernetes, where connections from other pods may also come from the gateway's address.
    if std::env::var_os("KUBERNETES_SERVICE_HOST").is_none() {
        match os::default_gateways() {
            Ok(found) => {
                let found = found.iter().map(ToString::to_string).chain([DOCKER_DESKTOP.into()]);
                defaults.push(("ottla.gateway.addresses", found.collect::<Vec<_>>().join(",")));
            }
            Err(error) => warnings.push(format!("cannot find the container's gateway: {error}")),
        }
    }
    for (key, value) in defaults.into_iter().filter(|(key, _)| !given.is_set(key)) {
        let origin = SettingOrigin::Environment { variable: VARIABLE.into() };
        settings.push(Setting { key: key.into(), value, origin });
    }
    warnings.extend(replace_old_authorizer(settings));
    warnings.extend(keep_stored_cluster_id(settings));
    Ok(warnings)
}

/// Whether the image has set this key, and not the user.
pub(crate) fn is_default(config: &BrokerConfig, key: &str) -> bool {
    config.layers.fixed(key).and_then(variable) == Some(VARIABLE)
}

/// Notes about addresses that the node cannot determine by itself, and how to configure them.
pub(crate) fn address_notes(config: &BrokerConfig) -> Vec<String> {
    if config.ottla.gateway_addresses.is_empty() {
        return Vec::new();
    }
    let clients = config.listeners.iter().filter(|listener| !listener.is_controller);
    let notes = clients.filter(|listener| listener.advertised == Advertised::Auto).map(|listener| {
        let name = &listener.name;
        let inside = listener.port;
        format!(
            "listener {name} tells clients on the container's host localhost:{}, and other containers the address that \
             they used. If the host publishes another port, set OTTLA_GATEWAY_PORTS=HOST_PORT:{inside}. For clients on \
             other machines, or to reach several brokers from the host, set \
             KAFKA_ADVERTISED_LISTENERS={name}://HOST:HOST_PORT",
            config.ottla.published_port(inside)
        )
    });
    notes.collect()
}

/// The entries of a data directory's `meta.properties`; `None` if the directory is not formatted.
pub(crate) fn stored_identity(folder: &str) -> io::Result<Option<Layers>> {
    let bytes = OsDisk.read_file_if_any(&Path::new(folder).join(META_PROPERTIES), 1 << 16)?;
    // The node reports a damaged file when it opens the directory.
    let parse = |bytes: Vec<u8>| properties::parse(folder, &String::from_utf8_lossy(&bytes));
    Ok(bytes.map(|bytes| Layers::new(parse(bytes).unwrap_or_default())))
}

fn variable(setting: &Setting) -> Option<&str> {
    match &setting.origin {
        SettingOrigin::Environment { variable } => Some(variable),
        SettingOrigin::File { .. } | SettingOrigin::Flag { .. } => None,
    }
}

/// Whether an empty value is meaningful for this setting: it turns something off, or it is an empty password.
fn may_be_empty(setting: &Setting) -> bool {
    ["ssl.", "sasl.", "ottla.gateway.", "cleanup.policy"]
        .iter()
        .any(|part| setting.key.contains(part))
}

/// Returns the default listener settings. The other images come with a listener CONTROLLER on port 9093, and compose files rely on
/// it.
fn listener_defaults(given: &Layers) -> Vec<(&'static str, String)> {
    let words = |key| list::elements(given.set_value(key).unwrap_or_default());
    let roles = words("process.roles");
    let mut defaults = Vec::new();
    let is_packaged = roles.contains(&"controller")
        && !given.is_set("listeners")
        && words("advertised.listeners")
            .iter()
            .all(|word| *word == "auto" || word.starts_with("PLAINTEXT:"));
    if is_packaged {
        let clients = if roles.contains(&"broker") { "PLAINTEXT://:9092," } else { "" };
        defaults.push(("listeners", format!("{clients}CONTROLLER://:9093")));
    }
    if is_packaged || words("listeners").iter().any(|word| word.starts_with("CONTROLLER:")) {
        defaults.push(("controller.listener.names", "CONTROLLER".to_owned()));
    }
    defaults
}

/// Chooses the data directory: the first of `DATA_DIRS` that has data, or else the first that is on a mounted volume.
fn volume() -> io::Result<&'static str> {
    for folder in DATA_DIRS {
        let path = Path::new(folder).join(META_PROPERTIES);
        let named = |error| {
            let advice = OsDisk.advice(&path, &error).unwrap_or_default();
            io::Error::other(format!("{folder}: {error} ({advice})"))
        };
        if OsDisk.try_exists(&path).map_err(named)? {
            return Ok(folder);
        }
    }
    let mut mounts = os::mount_points()?;
    // A mount at /tmp does not count as a volume, because it is often a tmpfs if the root file system is read-only.
    mounts.retain(|mount| mount != Path::new("/") && mount != Path::new("/tmp"));
    let is_mounted =
        |folder: &&str| mounts.iter().any(|mount| Path::new(folder).starts_with(mount));
    let [.., ours] = DATA_DIRS;
    Ok(DATA_DIRS.into_iter().find(is_mounted).unwrap_or(ours))
}

/// Replaces the authorizer classes of ZooKeeper mode by Kafka's `StandardAuthorizer`, which applies the same rules.
fn replace_old_authorizer(settings: &mut [Setting]) -> Option<String> {
    let old =
        ["kafka.security.authorizer.AclAuthorizer", "kafka.security.auth.SimpleAclAuthorizer"];
    let set = settings
        .iter_mut()
        .rfind(|set| set.key == "authorizer.class.name" && old.contains(&set.value.trim()))?;
    let class = std::mem::replace(
        &mut set.value,
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer".into(),
    );
    Some(format!(
        "{}: {class} is read as StandardAuthorizer; ACLs that ZooKeeper stores do not apply",
        set.origin
    ))
}

/// Lets the cluster id in the data directory win over `CLUSTER_ID`. The other images use that variable only to format, and start
/// scripts often generate a new id at each start. Controllers still reject a node with another cluster's data.
fn keep_stored_cluster_id(settings: &mut Vec<Setting>) -> Option<String> {
    const KEY: &str = "ottla.cluster.id";
    let given = Layers::new(settings.clone());
    let set = given.fixed(KEY)?;
    let name = variable(set).filter(|name| !name.starts_with("OTTLA_"))?;
    let identity = stored_identity(&data_dir(&given)).ok()??;
    let stored = identity.set_value("cluster.id").filter(|stored| *stored != set.value.trim())?;
    settings.retain(|setting| setting.key != KEY);
    Some(format!("{name}={} has no effect: the volume belongs to cluster {stored}", set.value))
}
