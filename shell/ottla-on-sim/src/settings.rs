//! The settings of a simulated node.

use std::net::IpAddr;

use ottla_config::{Layers, Setting};

/// Port of a node's client listener.
pub const CLIENT_PORT: u16 = 9092;
/// Port of a node's controller listener.
pub const CONTROLLER_PORT: u16 = 9093;

/// A list of settings, as if they were given on the command line. If a key occurs twice, the last value wins.
#[derive(Debug, Clone, Default)]
pub struct NodeSettings(Vec<(String, String)>);

impl NodeSettings {
    /// The settings that make a node a member of a cluster: id, roles, listeners on `ip`, voters and the log directory `/data`.
    pub fn member(id: i32, roles: ProcessRoles, ip: IpAddr, voters: &str) -> NodeSettings {
        let clients = format!("PLAINTEXT://{ip}:{CLIENT_PORT}");
        let controllers = format!("CONTROLLER://{ip}:{CONTROLLER_PORT}");
        let listeners = match roles {
            ProcessRoles::Broker => clients,
            ProcessRoles::Controller => controllers,
            ProcessRoles::Combined => format!("{clients},{controllers}"),
        };
        NodeSettings::default()
            .set("node.id", id)
            .set("process.roles", roles.name())
            .set("listeners", listeners)
            .set("controller.listener.names", "CONTROLLER")
            .set("controller.quorum.voters", voters)
            .set("log.dirs", "/data")
    }

    /// Replaces all values of a key.
    pub fn set(self, key: &str, value: impl ToString) -> NodeSettings {
        self.without(key).with(&[(key, value.to_string())])
    }

    /// Appends settings. They win over earlier values of their keys.
    pub fn with(mut self, settings: &[(&str, impl AsRef<str>)]) -> NodeSettings {
        for (key, value) in settings {
            self.0.push(((*key).to_owned(), value.as_ref().to_owned()));
        }
        self
    }

    /// Removes all values of a key.
    pub fn without(mut self, key: &str) -> NodeSettings {
        self.0.retain(|(other, _)| other != key);
        self
    }

    /// The first value of a key in the list.
    pub fn first(&self, key: &str) -> Option<&str> {
        self.0.iter().find(|(other, _)| other == key).map(|(_, value)| value.as_str())
    }

    /// The settings as configuration layers, which is the form that a node starts with.
    pub fn layers(self) -> Layers {
        Layers::new(self.0.into_iter().map(|(key, value)| Setting::flag(key, value)))
    }
}

/// The value of `process.roles`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProcessRoles {
    /// Only a broker.
    Broker,
    /// Only a controller.
    Controller,
    /// Both broker and controller.
    Combined,
}

impl ProcessRoles {
    /// The roles with this value of `process.roles`.
    ///
    /// # Panics
    /// If the text is no such value.
    pub fn named(name: &str) -> ProcessRoles {
        let all = [ProcessRoles::Broker, ProcessRoles::Controller, ProcessRoles::Combined];
        all.into_iter().find(|roles| roles.name() == name).expect("a value of process.roles")
    }

    fn name(self) -> &'static str {
        match self {
            ProcessRoles::Broker => "broker",
            ProcessRoles::Controller => "controller",
            ProcessRoles::Combined => "broker,controller",
        }
    }
}

/// The value of `controller.quorum.voters` for these node ids and addresses.
pub fn quorum_voters(voters: impl IntoIterator<Item = (i32, IpAddr)>) -> String {
    let voters = voters.into_iter().map(|(id, ip)| format!("{id}@{ip}:{CONTROLLER_PORT}"));
    Vec::from_iter(voters).join(",")
}
