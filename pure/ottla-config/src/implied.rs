//! Derives `listeners` and `advertised.listeners` from other settings: Kafka's older keys, and the variables that start
//! scripts of container images read.

use crate::address::{HostPort, VoterAddress, is_loopback};
use crate::layers::Layers;
use crate::list;
use crate::setting::{Setting, SettingOrigin};

const LISTENERS: &str = "listeners";
const ADVERTISED: &str = "advertised.listeners";
/// The keys that older versions of Kafka had instead of `listeners` and `advertised.listeners`. Old files still have them.
const OLDER: [&str; 4] = ["host.name", "port", "advertised.host.name", "advertised.port"];
/// Kafka's default port.
const PORT: &str = "9092";
/// Kafka's default for `listeners`, which listens on all interfaces.
const EVERYWHERE: &str = "PLAINTEXT://:9092";

/// The settings, including the derived ones.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Implied {
    pub settings: Vec<Setting>,
    /// Messages about derived settings.
    pub notes: Vec<String>,
    /// Warnings about addresses that have no effect.
    pub warnings: Vec<String>,
}

/// Derives `listeners` and `advertised.listeners` unless they are set. `image` names an environment variable that is set and that
/// only the start script of a container image reads, which shows that the node runs in a container. Such a node must listen on all
/// interfaces, because clients outside cannot connect to its localhost.
pub fn listeners(settings: Vec<Setting>, image: Option<&str>) -> Implied {
    // Start scripts treat an empty variable as not set.
    let is_empty = |setting: &Setting| {
        let is_address = [LISTENERS, ADVERTISED].contains(&setting.key.as_str());
        let is_variable = matches!(setting.origin, SettingOrigin::Environment { .. });
        is_address && is_variable && setting.value.trim().is_empty()
    };
    let given: Vec<Setting> = settings.into_iter().filter(|given| !is_empty(given)).collect();
    let layers = Layers::new(given.clone());
    let mut implied = Implied::default();
    let advertised = implied.advertised(&layers);
    let bound = implied.bound(&layers, image);
    for setting in [advertised, bound].into_iter().flatten() {
        let origin = &setting.origin;
        let key = &setting.key;
        let value = &setting.value;
        implied.notes.push(format!("{origin}: read as {key}={value}"));
        implied.settings.push(setting);
    }
    let is_older = |setting: &Setting| OLDER.contains(&setting.key.as_str());
    implied.settings.extend(given.into_iter().filter(|setting| !is_older(setting)));
    implied
}

impl Implied {
    /// Derives `advertised.listeners` from the older keys.
    fn advertised(&mut self, layers: &Layers) -> Option<Setting> {
        let host = layers.fixed("advertised.host.name");
        let port = layers.fixed("advertised.port");
        let first = host.or(port)?;
        let listeners = layers.fixed(LISTENERS);
        let is_other = |given: &&Setting| plain_port(&given.value).is_none();
        let winner = layers.fixed(ADVERTISED).or(listeners.filter(is_other));
        if let Some(winner) = winner {
            self.add_overridden([host, port], winner);
            return None;
        }
        let value = |setting: Option<&Setting>| setting.map(|given| given.value.trim().to_owned());
        let host = value(host).or(value(layers.fixed("host.name"))).unwrap_or_default();
        let bound = listeners.and_then(|given| plain_port(&given.value));
        let port = value(port).or(bound).or(value(layers.fixed("port")));
        let value = plaintext(&host, &port.unwrap_or_else(|| PORT.to_owned()));
        Some(Setting { key: ADVERTISED.into(), value, origin: first.origin.clone() })
    }

    /// Derives `listeners` from settings that name a port, or that show that other machines connect.
    fn bound(&mut self, layers: &Layers, image: Option<&str>) -> Option<Setting> {
        let host = layers.fixed("host.name");
        let port = layers.fixed("port");
        if let Some(winner) = layers.fixed(LISTENERS) {
            self.add_overridden([host, port], winner);
            return None;
        }
        let listeners = |value: String, origin: &SettingOrigin| {
            Some(Setting { key: LISTENERS.into(), value, origin: origin.clone() })
        };
        if let Some(first) = port.or(host) {
            let text = |given: Option<&Setting>| given.map(|given| given.value.trim().to_owned());
            let port = text(port).unwrap_or_else(|| PORT.to_owned());
            return listeners(plaintext(&text(host).unwrap_or_default(), &port), &first.origin);
        }
        if let Some(advertised) = layers.fixed(ADVERTISED)
            && let Some(value) = of_advertised(advertised)
        {
            return listeners(value, &advertised.origin);
        }
        let older = || layers.fixed("advertised.host.name").or(layers.fixed("advertised.port"));
        if let Some(given) = older().or_else(|| remote_peer(layers)) {
            return listeners(EVERYWHERE.into(), &given.origin);
        }
        listeners(EVERYWHERE.into(), &SettingOrigin::Environment { variable: image?.to_owned() })
    }

    fn add_overridden(&mut self, older: [Option<&Setting>; 2], winner: &Setting) {
        for given in older.into_iter().flatten() {
            self.warnings.push(format!(
                "{}: {}={} has no effect: {}={} is set ({})",
                given.origin, given.key, given.value, winner.key, winner.value, winner.origin
            ));
        }
    }
}

fn plaintext(host: &str, port: &str) -> String {
    if host.contains(':') && !host.starts_with('[') {
        return format!("PLAINTEXT://[{host}]:{port}");
    }
    format!("PLAINTEXT://{host}:{port}")
}

/// Port of the PLAINTEXT listener, which is the one that the older keys describe.
fn plain_port(listeners: &str) -> Option<String> {
    let listeners = list::elements(listeners).into_iter();
    let plain = listeners.filter_map(|listener| listener.split_once("://"));
    let mut plain = plain.filter(|(name, _)| name.eq_ignore_ascii_case("PLAINTEXT"));
    plain.next().and_then(|(_, address)| Some(address.rsplit_once(':')?.1.to_owned()))
}

/// Derives the listeners from the advertised ones, as the images of Apache Kafka and Confluent do: the same
/// names and ports, on every interface.
fn of_advertised(advertised: &Setting) -> Option<String> {
    let addresses: Vec<(&str, &str, &str)> = list::elements(&advertised.value)
        .into_iter()
        .map(|word| {
            let (name, address) = word.split_once("://")?;
            let (host, port) = address.rsplit_once(':')?;
            Some((name, host, port))
        })
        .collect::<Option<_>>()?;
    let variable = match &advertised.origin {
        SettingOrigin::Environment { variable } => Some(variable.as_str()),
        SettingOrigin::File { .. } | SettingOrigin::Flag { .. } => None,
    };
    if variable.is_none()
        && addresses.iter().all(|(_, host, _)| is_loopback(host.trim_matches(['[', ']'])))
    {
        return None;
    }
    let is_default = addresses.iter().all(|(name, ..)| name.eq_ignore_ascii_case("PLAINTEXT"));
    if is_default && variable != Some("KAFKA_ADVERTISED_LISTENERS") {
        return Some(EVERYWHERE.into());
    }
    let same = addresses.iter().map(|(name, _, port)| format!("{name}://0.0.0.0:{port}"));
    Some(same.collect::<Vec<_>>().join(","))
}

/// The setting that names controllers on other machines, if this node is only a broker. Those machines then connect to
/// it.
fn remote_peer(layers: &Layers) -> Option<&Setting> {
    let roles = layers.fixed("process.roles")?;
    if list::elements(&roles.value) != ["broker"] {
        return None;
    }
    let servers = layers.fixed("controller.quorum.bootstrap.servers");
    let voters = layers.fixed("controller.quorum.voters");
    let is_remote = |given: &&Setting| {
        let host = |word| {
            let server = HostPort::parse(word).map(|server| server.host);
            server.or_else(|| VoterAddress::parse(word).map(|voter| voter.host))
        };
        let hosts = list::elements(&given.value).into_iter().filter_map(host);
        hosts.into_iter().any(|host| !is_loopback(&host))
    };
    servers.into_iter().chain(voters).find(is_remote)
}
