//! One run of a script: its flags, its output and its connection to the cluster.

use std::cell::{Cell, OnceCell};
use std::io::{self, Write};

use ottla_client::cluster::Broker;
use ottla_client::{Admin, Client, ClientSecurity, Error, Target};
use ottla_env::os::OsEnv;
use ottla_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use ottla_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};
use ottla_trees::IndirectSort;

pub(crate) use crate::output::eprint_line as note;
use crate::output::{IS_TERMINAL, escape_control_multiline};
use crate::scripts::error::{ScriptOutcome, usage};
use crate::scripts::flags::ScriptFlags;
use crate::scripts::properties::ScriptProperties;

/// Makes TLS and login from the keys of a `client.properties`, or says what is wrong with them.
pub type ReadSecurity = fn(&dyn Fn(&str) -> Option<String>) -> Result<ClientSecurity, String>;

pub(crate) type OsAdmin = Admin<OsEnv>;

pub(crate) struct ScriptCall {
    pub(crate) env: OsEnv,
    pub(crate) flags: ScriptFlags,
    /// From `--command-config` and `--command-property`.
    pub(crate) properties: ScriptProperties,
    pub(crate) security: ReadSecurity,
    /// The first error from writing to standard output. The script still finishes its changes to the cluster.
    pub(crate) output_error: OnceCell<io::Error>,
    pub(crate) has_failed: Cell<bool>,
}

/// Writes a line to standard output.
macro_rules! say {
    ($call:expr, $($text:tt)*) => { $call.line(&format!($($text)*)) };
}
pub(crate) use say;

impl ScriptCall {
    /// Lets the script go on, and then exit with 1. Kafka's script exits with 0 after such a failure (ADR 20).
    pub(crate) fn fail_at_end(&self) {
        self.has_failed.set(true);
    }

    pub(crate) fn line(&self, text: &str) {
        let text = if *IS_TERMINAL { escape_control_multiline(text) } else { text.into() };
        self.write(format!("{text}\n").as_bytes());
    }

    /// Writes to standard output, and returns whether that worked.
    pub(crate) fn write(&self, bytes: &[u8]) -> bool {
        let mut out = io::stdout().lock();
        let written = out.write_all(bytes).and_then(|()| out.flush());
        written.map_err(|error| self.output_error.set(error)).is_ok()
    }

    /// Connects to the brokers, or with `--bootstrap-controller` to the active controller. It waits for a cluster that is
    /// still starting: setup containers rely on that.
    pub(crate) async fn connect(&self) -> ScriptOutcome<OsAdmin> {
        if self.flags.has("bootstrap-controller") {
            let admin = self.admin_of(&self.bootstrap()?)?;
            let found = self.nodes(&admin).await?;
            let active = found.brokers.iter().find(|node| node.broker_id == found.controller_id);
            return Ok(active.map(|node| admin_at(&admin, &found, node)).unwrap_or(admin));
        }
        let admin = self.try_connect().await?;
        if admin.client().cluster().brokers.is_empty() {
            admin.client().metadata(Some(&[])).await?;
        }
        Ok(admin)
    }

    /// Makes one attempt. If no broker answers, it warns and returns an admin whose calls try again.
    pub(crate) async fn try_connect(&self) -> ScriptOutcome<OsAdmin> {
        let admin = self.admin_of(&self.bootstrap()?)?;
        let options = admin.client().options();
        let security = admin.client().security();
        match Client::connect_with(self.env.clone(), options.clone(), security.clone()).await {
            Ok(client) => Ok(Admin::new(client)),
            Err(error) if !error.is_retriable() => Err(error.into()),
            Err(error) => {
                note(&format!("warning: waiting for the cluster: {error}"));
                Ok(admin)
            }
        }
    }

    /// An admin for addresses that the user has named. It has not connected yet, and sends only there until it reads metadata.
    pub(crate) fn admin_of(&self, addresses: &str) -> ScriptOutcome<OsAdmin> {
        let addresses = addresses.split(',').map(str::trim).filter(|one| !one.is_empty());
        let mut options = self.properties.client(addresses.map(host_and_port).collect())?;
        if self.flags.has("bootstrap-controller") && self.properties.text("client.id").is_none() {
            // With this id, a controller's limits for the addresses of clients do not shut out the operator.
            options.client_id = ottla_client::ClientOptions::default().client_id;
        }
        let security = (self.security)(&|key| self.properties.text(key).map(str::to_owned))?;
        Ok(Admin::new(Client::with_security(self.env.clone(), options, security)))
    }

    /// The brokers, or with `--bootstrap-controller` the controllers, by their ids.
    pub(crate) async fn nodes(&self, admin: &OsAdmin) -> ScriptOutcome<DescribeClusterResponse> {
        let request = DescribeClusterRequest {
            endpoint_type: if self.flags.has("bootstrap-controller") { 2 } else { 1 },
            include_fenced_brokers: self.flags.has("include-fenced-brokers"),
            ..Default::default()
        };
        let answered = admin.client().retry(Target::Any, &request, |answer| {
            Error::check(
                answer.error_code,
                || "list the nodes".to_owned(),
                answer.error_message.as_deref(),
            )
        });
        let mut found = answered.await?;
        found.brokers.indirect_sort_by_key(|node| node.broker_id);
        Ok(found)
    }

    /// An admin that sends to one node.
    pub(crate) async fn node(&self, admin: &OsAdmin, id: i32) -> ScriptOutcome<OsAdmin> {
        let found = self.nodes(admin).await?;
        let node = found.brokers.iter().find(|node| node.broker_id == id);
        Ok(admin_at(
            admin,
            &found,
            node.ok_or_else(|| format!("the cluster has no running node {id}"))?,
        ))
    }

    pub(crate) fn bootstrap(&self) -> ScriptOutcome<String> {
        self.flags.excludes("bootstrap-server", &["bootstrap-controller"])?;
        let flag =
            self.flags.text("bootstrap-server")?.or(self.flags.text("bootstrap-controller")?);
        let given = flag.or(self.properties.text("bootstrap.servers")).map(str::to_owned);
        if !self.flags.has("zookeeper") {
            return given
                .map_or_else(|| usage("Missing required argument \"[bootstrap-server]\""), Ok);
        }
        let variable = |name: &str| std::env::var(name).ok();
        let named = self.flags.text("zookeeper")?.unwrap_or_default();
        if given.is_none() && self.flags.any(CHANGING_FLAGS) && !is_local_zookeeper(named, variable)
        {
            return usage(format!(
                "Ottla has no ZooKeeper, and the broker of this machine may not be the one of {named}: name the broker with \
                 --bootstrap-server or OTTLA_BOOTSTRAP"
            ));
        }
        let address = given.unwrap_or_else(|| local_broker(variable));
        note(&format!(
            "warning: Ottla has no ZooKeeper, so --zookeeper is ignored and the broker at {address} is used. \
             Name another with --bootstrap-server or OTTLA_BOOTSTRAP."
        ));
        Ok(address)
    }

    /// Accepts `--broker-list` as `--bootstrap-server`, with a warning, for the scripts that had this flag before Kafka 4.
    pub(crate) fn take_broker_list(&mut self) -> ScriptOutcome {
        if self.flags.has("broker-list") {
            note("warning: Kafka 4 has dropped --broker-list; it is taken as --bootstrap-server.");
        }
        self.properties.set_from(&self.flags, &[("broker-list", "bootstrap.servers")])
    }
}

/// An admin that sends to the advertised address of one node, unless another cluster answers there.
pub(crate) fn admin_at(
    admin: &OsAdmin,
    cluster: &DescribeClusterResponse,
    node: &DescribeClusterBroker,
) -> OsAdmin {
    let address = host_and_port(&address(node));
    Admin::new(admin.client().for_advertised(&cluster.cluster_id, node.broker_id, address))
}

pub(crate) fn address(node: &DescribeClusterBroker) -> String {
    Broker { id: node.broker_id, host: node.host.clone(), port: node.port, rack: None }.address()
}

/// Kafka's clients ignore the name of a listener before an address, and take a missing host for this machine.
fn host_and_port(address: &str) -> String {
    let address = address.split_once("://").map_or(address, |(_, rest)| rest);
    match address.rsplit_once(':') {
        Some(("" | "0.0.0.0", port)) => format!("localhost:{port}"),
        _ => address.to_owned(),
    }
}

/// Returns the address of the broker on this machine. It is derived from the environment variables that configure the broker, which
/// a health check in the same container can see.
fn local_broker(variable: impl Fn(&str) -> Option<String>) -> String {
    let names = [
        "KAFKA_CFG_LISTENERS",
        "KAFKA_LISTENERS",
        "KAFKA_CFG_ADVERTISED_LISTENERS",
        "KAFKA_ADVERTISED_LISTENERS",
    ];
    let listeners = names.into_iter().find_map(&variable).unwrap_or_default();
    let listeners = listeners.split(',').map(str::trim);
    let usable = listeners.filter(|one| !one.is_empty() && !one.starts_with("CONTROLLER"));
    let plainest = usable.min_by_key(|one| one.contains("SSL") || one.contains("SASL"));
    variable("OTTLA_BOOTSTRAP").unwrap_or_else(|| host_and_port(plainest.unwrap_or(":9092")))
}

/// The flags with which a script that takes `--zookeeper` changes a cluster.
const CHANGING_FLAGS: &[&str] =
    &["create", "alter", "delete", "add", "remove", "execute", "delete-offsets"];

/// Whether this value of `--zookeeper` stands for the broker that [`local_broker`] finds.
fn is_local_zookeeper(named: &str, variable: impl Fn(&str) -> Option<String>) -> bool {
    let host =
        |list: &str| list.split([':', ',', '/']).next().unwrap_or_default().trim().to_owned();
    let own =
        ["KAFKA_CFG_ZOOKEEPER_CONNECT", "KAFKA_ZOOKEEPER_CONNECT"].into_iter().find_map(&variable);
    let own = [own, variable("HOSTNAME")].map(Option::unwrap_or_default).join(",")
        + ",localhost,127.0.0.1";
    variable("OTTLA_BOOTSTRAP").is_some() || own.split(',').any(|one| host(one) == host(named))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_zookeeper_of_this_machine_or_container_stands_for_the_local_broker() {
        let own =
            |name: &str| (name == "KAFKA_ZOOKEEPER_CONNECT").then(|| "a:2181,b:2181/k".to_owned());
        for (named, is_local) in [("b:2181", true), ("localhost:2181", true), ("prod:2181", false)]
        {
            assert_eq!(is_local_zookeeper(named, own), is_local, "{named}");
        }
    }

    #[test]
    fn the_local_broker_is_found_by_the_variables_of_its_container() {
        let with =
            |set: &str, value: &str| local_broker(|name| (name == set).then(|| value.to_owned()));
        assert_eq!(with("OTHER", "a:1"), "localhost:9092");
        assert_eq!(with("OTTLA_BOOTSTRAP", "a:1"), "a:1");
        assert_eq!(
            with("KAFKA_LISTENERS", "CONTROLLER://:1,SSL://:2, IN://0.0.0.0:3"),
            "localhost:3"
        );
        assert_eq!(with("KAFKA_ADVERTISED_LISTENERS", "IN://kafka:4,OUT://localhost:5"), "kafka:4");
    }
}
