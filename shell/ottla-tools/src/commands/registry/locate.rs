//! Finds the registry of a cluster, and makes sure that a registry is that cluster's. Two clusters may run on one host.

use std::net::IpAddr;
use std::time::Duration;

use ottla_admin::registry::RegistryClient;
use ottla_client::admin::Resource;
use ottla_client::cluster::Broker;
use ottla_client::{Admin, Client};
use ottla_config::http_addresses;
use ottla_env::os::OsEnv;
use ottla_env::{Env, lookup};
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::IndirectSort;
use serde_json::Value;

use super::access::{NODE_PORT, RegistryFinder, bootstrap_host};
use crate::commands::{ClusterFlags, CommandResult, Failure};
use crate::output;

/// A command that needs only the registry waits this long for the brokers.
const BROKER_WAIT_MAX: Duration = Duration::from_secs(3);
/// The maximum number of brokers that are asked for their HTTP address.
const BROKERS_MAX: usize = 5;

impl RegistryFinder {
    /// Finds the registry for a command that has no connection to the brokers yet. If the command `changes` schemas, it checks more
    /// strictly that the registry belongs to the intended cluster.
    pub(in crate::commands) async fn located(
        self,
        flags: &ClusterFlags,
        changes: bool,
    ) -> CommandResult<RegistryClient> {
        // A registry URL from a variable or a file may belong to another cluster than the one that `-b` names.
        let needs_brokers = self.is_guessed || changes && flags.bootstrap.is_some();
        if !needs_brokers {
            return Ok(self.registry);
        }
        let brief = ClusterFlags { timeout: flags.timeout.min(BROKER_WAIT_MAX), ..flags.clone() };
        let bootstrap = flags.chosen()?.bootstrap;
        if self.is_guessed {
            // The guessed registry has the same host, so the command must wait for slow name servers anyway.
            let host = bootstrap_host(&bootstrap).trim_matches(['[', ']']);
            let found = lookup::current(&self.registry.env, host, 0);
            let _reported_below = self.registry.env.timeout(flags.timeout, found).await;
        }
        match brief.connect(self.registry.env.clone()).await {
            Ok(client) if self.is_guessed => Ok(self.located_by(&client).await?.registry),
            Ok(client) => match self.check_cluster(&client).await {
                // Fail only if the registry names another cluster. Not every registry reports its cluster id.
                Ok(Some(other)) => Err(Failure::Other(format!(
                    "{other}; nothing was changed. Name the right registry, or leave out -b"
                ))),
                _ => Ok(self.registry),
            },
            Err(_)
                if !self.is_guessed
                    || flags.bootstrap.is_none() && bootstrap == DEFAULT_BOOTSTRAP =>
            {
                Ok(self.registry)
            }
            Err(failure) if changes => Err(Failure::Unreachable(format!(
                "cannot ask {bootstrap} for its registry: {}; --registry URL says where it is",
                failure.text()
            ))),
            Err(_) => {
                output::eprint_line(&format!(
                    "warning: {bootstrap} does not answer, so {} may be another cluster's",
                    self.registry
                ));
                Ok(self.registry)
            }
        }
    }

    /// Finds the registry for a command whose user did not ask for one. Returns `None` if the user named no registry and the
    /// cluster has no schemas. Without a client, only a named registry can be found.
    pub(in crate::commands) async fn located_if_used(
        mut self,
        client: Option<&Client<OsEnv>>,
    ) -> CommandResult<Option<RegistryClient>> {
        self.registry.timeout = self.registry.timeout.min(BROKER_WAIT_MAX);
        if !self.is_guessed {
            return Ok(Some(self.registry));
        }
        let silent = || Failure::Unreachable(format!("{} does not answer", self.bootstrap));
        let client = client.ok_or_else(silent)?;
        if schemas_topic_error(client).await? == ErrorCode::UnknownTopicOrPartition.code() {
            return Ok(None);
        }
        Ok(Some(self.located_by(client).await?.registry))
    }

    /// Why there seems to be no registry, if the user has named none.
    pub(in crate::commands) async fn absence(
        mut self,
        client: &Client<OsEnv>,
    ) -> Option<RegistryAbsence> {
        self.registry.timeout = self.registry.timeout.min(BROKER_WAIT_MAX);
        if !self.is_guessed {
            return None;
        }
        let code = schemas_topic_error(client).await.ok()?;
        if code == ErrorCode::TopicAuthorizationFailed.code() {
            return self.located_by(client).await.is_err().then_some(RegistryAbsence::NotFound);
        }
        (code == ErrorCode::UnknownTopicOrPartition.code()).then_some(RegistryAbsence::NoSchemas)
    }

    /// Replaces a guessed address by one that the brokers name.
    pub(in crate::commands) async fn located_by(
        self,
        client: &Client<OsEnv>,
    ) -> CommandResult<Self> {
        if !self.is_guessed {
            return Ok(self);
        }
        let cluster = client.cluster();
        let bootstrap = &self.bootstrap;
        let is_named = |broker: &Broker| {
            cluster.brokers.len() == 1 || bootstrap.split(',').next() == Some(&broker.address())
        };
        let mut brokers: Vec<_> = cluster.brokers.values().collect();
        brokers.indirect_sort_by_key(|broker| !is_named(broker));
        let mut tried = Vec::new();
        let mut failure = None;
        for broker in brokers.into_iter().take(BROKERS_MAX) {
            let host = match is_named(broker) {
                true => bootstrap_host(bootstrap).to_owned(),
                false => bootstrap_host(&broker.address()).to_owned(),
            };
            for url in urls_of(client, broker.id, &host).await {
                if tried.contains(&url) {
                    continue;
                }
                let found = self.at(&url)?;
                tried.push(url);
                match found.check_cluster(client).await {
                    Ok(None) => return Ok(found),
                    Ok(Some(other)) => {
                        failure = failure.or(Some(Failure::Unreachable(format!(
                            "{other}; --registry URL says where the right one is"
                        ))))
                    }
                    // A user who may not read the broker's settings does not know its port with TLS, so try that of the chart.
                    Err(Failure::Denied(text)) if text.contains(PLAINTEXT_LOGIN_KEY) => {
                        let secure = self.at(&format!("https://{host}:{CHART_TLS_PORT}"))?;
                        return match secure.check_cluster(client).await {
                            Ok(None) => Ok(secure),
                            _ => Err(Failure::Denied(format!("{text}; --registry URL names it"))),
                        };
                    }
                    Err(denied @ Failure::Denied(_)) => return Err(denied),
                    Err(other) => failure = failure.or(Some(other)),
                }
            }
        }
        Err(failure.unwrap_or_else(|| {
            let advice = "set ottla.http.listen to an address with a port, or give --registry URL";
            Failure::Unreachable(format!("the brokers at {bootstrap} name no registry: {advice}"))
        }))
    }

    /// Returns an error text if the registry keeps its schemas in another cluster.
    async fn check_cluster(&self, client: &Client<OsEnv>) -> CommandResult<Option<String>> {
        let (identity, cluster): (Value, _) =
            (self.registry.get("/v1/metadata/id").await?, client.cluster());
        let ids = identity["scope"]["clusters"]["kafka-cluster"]
            .as_str()
            .zip(cluster.cluster_id.as_deref());
        Ok(ids.filter(|(its, wanted)| its != wanted).map(|(its, wanted)| {
            format!(
                "{} belongs to the cluster {its}, but {} is the cluster {wanted}",
                self.registry, self.bootstrap
            )
        }))
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::commands) enum RegistryAbsence {
    /// The cluster has no topic `_schemas`.
    NoSchemas,
    /// The user can neither see that topic nor find a registry.
    NotFound,
}

/// The error code with which the cluster describes `_schemas`.
async fn schemas_topic_error(client: &Client<OsEnv>) -> CommandResult<i16> {
    let topic = Str::from_static("_schemas");
    let cluster = client.metadata(Some(std::slice::from_ref(&topic))).await?;
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    Ok(cluster.topics.get(&topic).map_or(unknown, |one| one.error_code))
}

const DEFAULT_BOOTSTRAP: &str = "localhost:9092";
const CHART_TLS_PORT: u16 = 9443;
const PLAINTEXT_LOGIN_KEY: &str = "ottla.http.plaintext.login.enable";

/// The URLs at which a broker may serve HTTP. A user who may not read its settings gets the default port.
async fn urls_of(client: &Client<OsEnv>, broker: i32, host: &str) -> Vec<String> {
    let settings =
        Admin::new(client.clone()).describe_configs(&Resource::Broker(Some(broker))).await;
    let settings = settings.unwrap_or_default();
    let value = |key: &str| settings.iter().find(|entry| entry.name == key)?.value.as_deref();
    let Some(listen) = value("ottla.http.listen").and_then(http_addresses) else {
        return vec![format!("http://{host}:{NODE_PORT}")];
    };
    let needs_tls =
        value(PLAINTEXT_LOGIN_KEY) == Some("false") && listen.iter().any(|address| address.has_tls);
    let usable =
        listen.iter().filter(|address| address.port != 0 && (address.has_tls || !needs_tls));
    let own = usable.flat_map(|address| {
        let scheme = if address.has_tls { "https" } else { "http" };
        let ip = address.host.parse::<IpAddr>().ok();
        // A loopback address means the broker's machine, which need not be this one.
        let is_general = matches!(&*address.host, "" | "localhost")
            || ip.is_some_and(|ip| ip.is_unspecified() || ip.is_loopback());
        let bound = if ip.is_some_and(|ip| ip.is_ipv6()) {
            format!("[{}]", address.host)
        } else {
            address.host.clone()
        };
        let hosts = [host.to_owned()].into_iter().chain((!is_general).then_some(bound));
        hosts.map(move |host| format!("{scheme}://{host}:{}", address.port))
    });
    value("ottla.http.advertised.url").map(str::to_owned).into_iter().chain(own).collect()
}
