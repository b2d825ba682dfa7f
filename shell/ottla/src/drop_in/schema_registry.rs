//! `schema-registry-start`: a process that is only a schema registry, for the brokers that it is given. It takes the
//! file and the variables of Confluent's registry.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::{Client, ClientOptions};
use ottla_config::{BrokerConfig, Layers, Setting, SettingOrigin, list};
use ottla_env::Env;
use ottla_env::os::{self, OsEnv};
use ottla_http::{HttpServer, RouteTable};
use ottla_registry::{RegistryOptions, SchemaRegistry};
use ottla_schema::CompatibilityLevel;
use ottla_tools::commands::client_security;
use ottla_tools::output::announce;
use ottla_trees::CollectTree;

use super::REGISTRY_SCRIPT;
use crate::{loading, logging};

const PREFIX: &str = "SCHEMA_REGISTRY_";
/// Pause between two attempts to read the topic at the start.
const START_PAUSE: Duration = Duration::from_millis(500);

pub(super) fn run(arguments: &[OsString]) -> Result<(), String> {
    logging::start();
    match arguments {
        [] => start(None),
        [file] if !file.to_string_lossy().starts_with('-') => start(Some(Path::new(file))),
        _ => Err(format!("USAGE: {REGISTRY_SCRIPT} [schema-registry.properties]")),
    }
}

fn start(file: Option<&Path>) -> Result<(), String> {
    let read = file.map(|file| loading::file_settings(file, &mut Vec::new())).transpose();
    let from_file = read.map_err(|errors| errors.join("\n"))?.unwrap_or_default();
    let variables = std::env::vars_os().filter_map(|(name, value)| {
        let key = name.to_str()?.strip_prefix(PREFIX)?.to_ascii_lowercase().replace('_', ".");
        Some((key, value.into_string().ok()?))
    });
    let given = from_file.into_iter().map(|one| (one.key, one.value)).chain(variables);
    let mut given =
        StandaloneSettings(given.filter(|(_, value)| !value.trim().is_empty()).collect_map());
    ottla_tools::outside::resolve_client(&mut given.0)?;
    let http = given.http()?;
    let options = given.options()?;
    let brokers = given.brokers()?;
    let security =
        client_security(|key| given.get(&[&format!("kafkastore.{key}")]).map(str::to_owned));
    let security = security.map_err(|fault| format!("{PREFIX}KAFKASTORE_*: {fault}"))?;
    os::raise_file_limit();
    let served = os::run(None, async |env| {
        let client = Client::with_security(env.clone(), brokers, security);
        serve(&env, &http, Arc::new(SchemaRegistry::new(client, options))).await
    });
    served.map_err(|error| format!("cannot start threads: {error}"))?
}

async fn serve(
    env: &OsEnv,
    http: &BrokerConfig,
    registry: Arc<SchemaRegistry>,
) -> Result<(), String> {
    let mut signals =
        os::shutdown_signal().map_err(|error| format!("cannot listen for signals: {error}"))?;
    let routes = ottla_http_registry::standalone_routes(Arc::clone(&registry));
    let table = RouteTable { routes, ..RouteTable::default() }.with_document();
    let _server = HttpServer::start_without_node(env, http, table).await?;
    let running = async {
        // The brokers of a compose file may start later. The registry logs why it waits.
        while registry.catch_up().await.is_err() {
            env.sleep(START_PAUSE).await;
        }
        // Scripts wait for the log line of Confluent's registry, so print the same text.
        announce(
            "Ottla stands in for the schema registry. Server started, listening for requests...\n",
        );
        env.node_failed().await
    };
    tokio::select! {
        biased;
        _ = signals.next() => Ok(()),
        reason = running => Err(reason),
    }
}

/// Confluent's keys with their values.
struct StandaloneSettings(BTreeMap<String, String>);

impl StandaloneSettings {
    /// The value of the first of these keys that has one.
    fn get(&self, keys: &[&str]) -> Option<&str> {
        keys.iter().find_map(|key| self.0.get(*key)).map(|value| value.trim())
    }

    fn brokers(&self) -> Result<ClientOptions, String> {
        let servers = self.get(&["kafkastore.bootstrap.servers"]).ok_or_else(|| {
            format!("set {PREFIX}KAFKASTORE_BOOTSTRAP_SERVERS to the brokers, such as kafka:9092")
        })?;
        let protocol = self.get(&["kafkastore.security.protocol"]).unwrap_or("PLAINTEXT");
        let addresses = list::elements(servers).into_iter().filter_map(|server| {
            match server.split_once("://") {
                Some((own, address)) => own.eq_ignore_ascii_case(protocol).then_some(address),
                None => Some(server),
            }
        });
        let bootstrap: Vec<String> = addresses.map(str::to_owned).collect();
        if bootstrap.is_empty() {
            return Err(format!(
                "no broker in {servers} speaks {protocol}; set {PREFIX}KAFKASTORE_SECURITY_PROTOCOL"
            ));
        }
        // Use a short timeout, because the registry retries by itself and logs the cause of each failure.
        let client_id = "ottla-schema-registry".to_owned();
        let api_timeout = Duration::from_secs(2);
        Ok(ClientOptions { bootstrap, client_id, api_timeout, ..ClientOptions::default() })
    }

    fn options(&self) -> Result<RegistryOptions, String> {
        let usual = RegistryOptions::default();
        let level = self
            .get(&["schema.compatibility.level", "avro.compatibility.level"])
            .unwrap_or("BACKWARD");
        let replicas = self.get(&["kafkastore.topic.replication.factor"]).unwrap_or("3");
        Ok(RegistryOptions {
            topic: self.get(&["kafkastore.topic"]).map_or(usual.topic, |name| name.to_owned().into()),
            group: self.get(&["schema.registry.group.id"]).map_or(usual.group, |name| name.to_owned().into()),
            replication_factor: Some(replicas.parse().ok().filter(|count| *count > 0).ok_or_else(|| {
                format!("kafkastore.topic.replication.factor is {replicas:?}; it takes a number from 1 on")
            })?),
            default_level: CompatibilityLevel::from_name(&level.to_ascii_uppercase()).ok_or_else(|| {
                format!("schema.compatibility.level is {level:?}; it takes a level such as BACKWARD or NONE")
            })?,
            memory_bytes: usual.memory_bytes,
        })
    }

    /// The settings of the HTTP server, as those of a node.
    fn http(&self) -> Result<BrokerConfig, String> {
        // Reject security settings that Ottla does not support. Otherwise an unchanged file would leave a protected registry open
        // to all.
        for (key, open) in [
            ("authentication.method", "NONE"),
            ("schema.registry.resource.extension.class", ""),
            ("resource.extension.class", ""),
            ("rest.servlet.initializor.classes", ""),
        ] {
            if self.get(&[key]).is_some_and(|value| !value.eq_ignore_ascii_case(open)) {
                return Err(format!(
                    "{key} is set, but a lone registry has no users and no plugins; remove it, or use the \
                     registry of an Ottla broker, which has the broker's users and ACLs"
                ));
            }
        }
        let usual = format!("http://0.0.0.0:{}", self.get(&["port"]).unwrap_or("8081"));
        let listeners = list::elements(self.get(&["listeners"]).unwrap_or(&usual));
        let listeners = listeners.iter().map(|url| {
            url.trim_end_matches('/').replace("://:", "://0.0.0.0:").replace("http://", "")
        });
        let mut pairs: Vec<(String, String)> =
            vec![("ottla.http.listen".to_owned(), listeners.collect::<Vec<_>>().join(","))];
        let hosts = [self.get(&["host.name"]), self.get(&["allowed.hosts"])];
        pairs.push((
            "ottla.http.allowed.hosts".into(),
            hosts.into_iter().flatten().collect::<Vec<_>>().join(","),
        ));
        let origins = self.get(&["access.control.allow.origin"]);
        pairs.extend(
            origins.map(|origins| ("ottla.http.allowed.origins".into(), origins.to_owned())),
        );
        let stores = self
            .0
            .iter()
            .filter(|(key, _)| key.starts_with("ssl.") && !key.starts_with("ssl.client.auth"));
        pairs.extend(stores.map(|(key, value)| (key.clone(), value.clone())));
        if let Some(wish) = self.get(&["ssl.client.authentication", "ssl.client.auth"]) {
            let wish =
                wish.to_ascii_lowercase().replace("true", "required").replace("false", "none");
            pairs.push(("ssl.client.auth".into(), wish));
        }
        let origin = SettingOrigin::Environment { variable: format!("{PREFIX}*") };
        let settings =
            pairs.into_iter().map(|(key, value)| Setting { key, value, origin: origin.clone() });
        BrokerConfig::build(Layers::new(settings))
            .map_err(|errors| errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))
    }
}
