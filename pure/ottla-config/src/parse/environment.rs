//! Environment variables, read like the images apache/kafka, cp-kafka and bitnami/kafka do, so that their compose files
//! work with Ottla. The caller passes in the variables.

use ottla_trees::IndirectSort;

use crate::definition::Scope;
use crate::keys;
use crate::keys::removed;
use crate::setting::{Setting, SettingOrigin};

/// Settings from the environment.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Environment {
    pub settings: Vec<Setting>,
    /// The container images' variables for SASL users, keystores and truststores, with their values. The caller reads the files
    /// that they name.
    pub security: Vec<(String, String)>,
    /// Variables whose value is in a file (`*_FILE`). The caller reads the file and passes its text to
    /// [`Environment::add_file`].
    pub files: Vec<FileVariable>,
    /// Variables that other images or a JVM use and Ottla does not, and those with `OTTLA_` that name no setting.
    pub ignored: Vec<String>,
    /// Messages for the log, one line each.
    pub notes: Vec<String>,
    /// Warnings about variables that users expect to have an effect, but that have none.
    pub warnings: Vec<String>,
    /// The name of a variable that is set and that only the start script of a container image reads. In such an image, Kafka
    /// listens on all interfaces.
    pub image: Option<String>,
    /// `zookeeper.connect`. It is not a setting of the node, but brokers in containers use that address to find each other.
    pub zookeeper: Option<Setting>,
}

/// A variable that names a file with the value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileVariable {
    /// The variable, without `_FILE`.
    pub variable: String,
    pub path: String,
}

/// Reads the variables that concern Ottla, and skips all others.
pub fn parse(variables: impl IntoIterator<Item = (String, String)>) -> Environment {
    let mut variables: Vec<(String, String)> = variables.into_iter().collect();
    variables.sort();
    let mut environment = Environment::default();
    for (variable, value) in variables {
        match variable.strip_suffix("_FILE") {
            Some(base) if is_file_of(base, &variable) => environment
                .files
                .push(FileVariable { variable: base.to_owned(), path: value.trim().to_owned() }),
            _ => environment.add(&variable, &value),
        }
    }
    environment.finish();
    environment
}

impl Environment {
    /// Adds the text of a variable's file, without the line break at its end.
    pub fn add_file(&mut self, file: &FileVariable, text: &str) {
        self.add(&file.variable, text.trim_end_matches(['\n', '\r']));
        self.finish();
    }

    fn add(&mut self, variable: &str, value: &str) {
        let is_number = || value.trim().parse::<u16>().is_ok();
        if variable == "ALLOW_PLAINTEXT_LISTENER" && is_yes(value) {
            self.image = Some(variable.to_owned());
        }
        match meaning(variable) {
            // Accept `KAFKA_PORT` only if it is a number. If there is a service called kafka, Kubernetes sets the variable to a URL
            // such as tcp://10.0.0.1:9092.
            _ if variable == "KAFKA_PORT" && is_number() => {
                self.set("port".into(), variable, value)
            }
            _ if crate::secured::is_image_variable(variable, value) => {
                self.security.push((variable.to_owned(), value.to_owned()));
            }
            Meaning::Key(key) => self.set(key, variable, value),
            Meaning::Ignored => self.ignored.push(variable.to_owned()),
            Meaning::Command => {
                let warning = format!(
                    "{variable} has no effect: Ottla runs no commands from variables; set \
                     KAFKA_ADVERTISED_LISTENERS to the address that clients use"
                );
                self.warnings.push(warning);
            }
            Meaning::ZooKeeper => {
                if self.zookeeper.is_none() || variable.starts_with(CFG) {
                    let origin = SettingOrigin::Environment { variable: variable.to_owned() };
                    let key = "zookeeper.connect".to_owned();
                    self.zookeeper = Some(Setting { key, value: value.to_owned(), origin });
                }
                self.image = Some(variable.to_owned());
                let note = format!(
                    "{variable} is not needed: there is no ZooKeeper, Ottla keeps the cluster's \
                     metadata itself"
                );
                self.notes.push(note);
            }
            Meaning::Nothing => {}
        }
    }

    fn set(&mut self, key: String, variable: &str, value: &str) {
        let origin = SettingOrigin::Environment { variable: variable.to_owned() };
        self.settings.push(Setting { key, value: value.to_owned(), origin });
    }

    /// Lets `KAFKA_CFG_X` override `KAFKA_X`, whichever of the two variables comes first.
    fn finish(&mut self) {
        self.settings.indirect_sort_by_key(|setting| {
            matches!(&setting.origin, SettingOrigin::Environment { variable } if variable.starts_with(CFG))
        });
        self.ignored.sort();
        self.ignored.dedup();
    }

    /// One line that names all ignored variables.
    pub fn ignored_note(&self) -> Option<String> {
        if self.ignored.is_empty() {
            return None;
        }
        Some(format!("Ottla ignores these variables: {}", self.ignored.join(", ")))
    }
}

const CFG: &str = "KAFKA_CFG_";

enum Meaning {
    Key(String),
    ZooKeeper,
    /// A command that prints an address. Only the start script of an image runs it.
    Command,
    Ignored,
    /// Unrelated to Ottla.
    Nothing,
}

fn meaning(variable: &str) -> Meaning {
    match variable {
        "CLUSTER_ID" | "KAFKA_CLUSTER_ID" | "KAFKA_KRAFT_CLUSTER_ID" => {
            return Meaning::Key("ottla.cluster.id".into());
        }
        "KAFKA_INITIAL_CONTROLLERS" => return Meaning::Key("ottla.initial.controllers".into()),
        "KAFKA_ZOOKEEPER_CONNECT" | "KAFKA_CFG_ZOOKEEPER_CONNECT" => return Meaning::ZooKeeper,
        "HOSTNAME_COMMAND" | "PORT_COMMAND" => return Meaning::Command,
        // The server reads these itself.
        "KAFKA_CREATE_TOPICS" | "KAFKA_CREATE_TOPICS_SEPARATOR" => return Meaning::Nothing,
        _ => {}
    }
    if is_ignored(variable) {
        return Meaning::Ignored;
    }
    if let Some(name) = variable.strip_prefix("OTTLA_") {
        let key = format!("ottla.{}", dotted(name));
        return match keys::find(Scope::Broker, &key) {
            Some(_) => Meaning::Key(key),
            None if OF_PROCESS.contains(&name) || name.starts_with("QUEUE_") => Meaning::Nothing,
            // As an unknown key, it keeps the node from starting without its authorizer.
            None if name.starts_with("AUTHORIZER") => Meaning::Key(key),
            None => Meaning::Ignored,
        };
    }
    let name = variable.strip_prefix(CFG).or_else(|| variable.strip_prefix("KAFKA_"));
    match name {
        Some("") | None => Meaning::Nothing,
        Some(name) if is_service_link(name) => Meaning::Ignored,
        Some(name) => Meaning::Key(dotted(name)),
    }
}

/// Bitnami's scripts accept these three words as yes.
fn is_yes(value: &str) -> bool {
    ["yes", "true", "1"].iter().any(|yes| yes.eq_ignore_ascii_case(value.trim()))
}

/// `FOO_BAR` becomes `foo.bar`; `__` becomes an underscore, and `___` a dash.
fn dotted(name: &str) -> String {
    name.to_ascii_lowercase()
        .replace("___", "-")
        .replace("__", "\u{0}")
        .replace('_', ".")
        .replace('\u{0}', "_")
}

/// Whether a variable that ends with `_FILE` names a file with the value of `base`. Some keys also end with `.file`.
fn is_file_of(base: &str, variable: &str) -> bool {
    let is_own_key =
        matches!(meaning(variable), Meaning::Key(key) if keys::find_broker(&key).is_some());
    let base_is_known = match meaning(base) {
        Meaning::Key(key) => keys::find_broker(&key).is_some() || removed::removed(&key).is_some(),
        Meaning::ZooKeeper => true,
        Meaning::Ignored => BITNAMI.contains(&base),
        Meaning::Nothing | Meaning::Command => false,
    };
    base_is_known && !is_own_key
}

/// If there is a service called kafka, Kubernetes adds variables like `KAFKA_PORT` and `KAFKA_SERVICE_HOST` to every
/// pod.
fn is_service_link(name: &str) -> bool {
    let numbered = name
        .strip_prefix("PORT_")
        .is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
    name == "PORT"
        || name.starts_with("SERVICE_HOST")
        || name.starts_with("SERVICE_PORT")
        || numbered
}

fn is_ignored(variable: &str) -> bool {
    EXACT.contains(&variable)
        || BITNAMI.contains(&variable)
        || PREFIXES.iter().any(|prefix| variable.starts_with(prefix))
}

/// The `OTTLA_*` variables that are not configuration keys, without their prefix. The logger, the commands or the container image
/// read them.
const OF_PROCESS: &[&str] = &[
    "BOOTSTRAP",
    "CLIENT_SECRET",
    "COMMAND_CONFIG",
    "COMPLETE",
    "CONFIG",
    "CONTROLLER",
    "IMAGE",
    "LOG",
    "LOG_FORMAT",
    "PORTABLE",
    "PROFILE",
    "REGISTRY",
    "ROLE",
    "TIMEOUT",
];

/// Variables of a JVM and its scripts.
const EXACT: &[&str] = &[
    "KAFKA_HEAP_OPTS",
    "KAFKA_OPTS",
    "KAFKA_VERSION",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_DEBUG",
    "KAFKA_HOME",
    "KAFKA_DATA_DIRS",
    "KAFKA_EXTRA_FLAGS",
    "KAFKA_CLASSPATH",
    "KAFKA_RUN_ARGS",
    "SCALA_VERSION",
];

const PREFIXES: &[&str] = &[
    "KAFKA_JMX_",
    "KAFKA_LOG4J_",
    "KAFKA_TOOLS_LOG4J_",
    "KAFKA_CONFLUENT_",
    "KAFKA_REST_",
    "KAFKA_SCHEMA_REGISTRY_",
    "KAFKA_CONNECT_",
    "KAFKA_UI_",
];

/// Variables that the scripts of the bitnami image read.
const BITNAMI: &[&str] = &[
    "ALLOW_ANONYMOUS_LOGIN",
    "ALLOW_PLAINTEXT_LISTENER",
    "BITNAMI_DEBUG",
    "KAFKA_BASE_DIR",
    "KAFKA_CERTIFICATE_PASSWORD",
    "KAFKA_CLIENT_LISTENER_NAME",
    "KAFKA_CLIENT_PASSWORDS",
    "KAFKA_CLIENT_USERS",
    "KAFKA_CONTROLLER_PASSWORD",
    "KAFKA_CONTROLLER_USER",
    "KAFKA_DAEMON_GROUP",
    "KAFKA_DAEMON_USER",
    "KAFKA_ENABLE_KRAFT",
    "KAFKA_INTER_BROKER_PASSWORD",
    "KAFKA_INTER_BROKER_USER",
    "KAFKA_KRAFT_BOOTSTRAP_SCRAM_USERS",
    "KAFKA_MOUNTED_CONF_DIR",
    "KAFKA_SKIP_KRAFT_STORAGE_INIT",
    "KAFKA_TLS_CLIENT_AUTH",
    "KAFKA_TLS_TRUSTSTORE_FILE",
    "KAFKA_TLS_TYPE",
    "KAFKA_VOLUME_DIR",
    "KAFKA_ZOOKEEPER_PASSWORD",
    "KAFKA_ZOOKEEPER_PROTOCOL",
    "KAFKA_ZOOKEEPER_USER",
];
