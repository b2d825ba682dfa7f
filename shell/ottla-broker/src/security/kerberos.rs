//! The Kerberos services of a node's listeners, and their one replay cache.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_config::{Layers, secured};
use ottla_env::{Disk, Env};
use ottla_kerberos::{
    AcceptorStep, GSSAPI, RULES_KEY, ReplayCache, RulesSetting, ServicePrincipal, ServiceSettings,
    TicketRefusal,
};
use ottla_sasl::jaas::{self, LoginModule};
use parking_lot::Mutex;

#[derive(Default)]
pub(crate) struct KerberosListeners {
    services: Mutex<BTreeMap<String, Arc<ServicePrincipal>>>,
    /// Two listeners may have one principal, so a token must not count once for each.
    replays: Mutex<ReplayCache>,
}

impl KerberosListeners {
    /// Takes the first token of a login. `None` if the listener has no valid settings for GSSAPI.
    pub(crate) async fn accept<E: Env>(
        &self,
        env: &E,
        listener: &str,
        token: &[u8],
    ) -> Option<Result<AcceptorStep, TicketRefusal>> {
        let service = self.service(listener)?;
        Some(service.accept(env, &self.replays, token).await)
    }

    /// Follows the listener's settings and its keytab. Waits for the disk. If the settings cannot be used, the listener keeps those that it had.
    ///
    /// `has_nodes` says that nodes log in at this listener by Kerberos. A controller stores settings without asking the node, so
    /// settings that [`usable_settings`] refuses may arrive here. Those of the node's file then apply, as after a restart.
    pub(super) fn load(
        &self,
        disk: &impl Disk,
        layers: &Layers,
        listener: &str,
        has_nodes: bool,
    ) -> Result<(), String> {
        // The present keytab is read first, so that it is in force even if new settings are refused.
        let present = self.service(listener).map(|service| (service.reload(disk), service));
        let (settings, checked) = usable_settings(disk, layers, listener, has_nodes)?;
        let has_changed = match present {
            Some((reloaded, service)) if *service.settings() == settings => reloaded?,
            _ => {
                let service = Arc::new(ServicePrincipal::open(disk, settings)?);
                self.services.lock().insert(listener.to_owned(), service).is_some()
            }
        };
        if has_changed {
            tracing::info!(
                "listener {listener} uses its changed keytab and Kerberos settings for new logins"
            );
        }
        checked
    }

    fn service(&self, listener: &str) -> Option<Arc<ServicePrincipal>> {
        self.services.lock().get(listener).cloned()
    }
}

/// Like [`KerberosListeners::load`], but it changes nothing.
pub(super) fn try_settings(
    disk: &impl Disk,
    layers: &Layers,
    listener: &str,
    has_nodes: bool,
) -> Result<(), String> {
    let (settings, checked) = usable_settings(disk, layers, listener, has_nodes)?;
    checked?;
    ServicePrincipal::open(disk, settings).map(drop)
}

/// The listener's settings, and the fault of a stored value that the file's has replaced. The login module and the rules are replaced
/// each by itself, so that users keep their names while a module is refused.
fn usable_settings(
    disk: &impl Disk,
    layers: &Layers,
    listener: &str,
    has_nodes: bool,
) -> Result<(ServiceSettings, Result<(), String>), String> {
    if !has_nodes {
        return Ok((service_settings(disk, layers, listener)?, Ok(())));
    }
    let login = check_stored_login(layers, listener);
    let of_module = if login.is_ok() { layers } else { &without_stored(layers) };
    let settings =
        service_settings(disk, of_module, listener)?.with_rules(name_rules(layers, listener));
    Ok(match check_stored_rules(&settings, layers, listener) {
        Ok(()) => (settings, login),
        fault => (settings.with_rules(static_rules(layers, listener)), login.and(fault)),
    })
}

/// Checks the rules with which a node starts, for a listener at which its peers log in by Kerberos.
pub(super) fn check_own_user(
    disk: &impl Disk,
    layers: &Layers,
    listener: &str,
) -> Result<(), String> {
    let user = service_settings(disk, layers, listener)?.own_user();
    user.map(drop).map_err(|fault| format!("{NODES_LOG_IN}, but {fault}"))
}

/// Stored settings must leave the names and the keytab with which this node logs in to its peers at this listener as they are in its file.
///
/// With other names the cluster works until the nodes connect again, and can then not even take the change back. And a node that starts
/// must log in before it learns what is stored, so the keytab of its file must be the one that gets new keys.
pub(super) fn check_stored_login(layers: &Layers, listener: &str) -> Result<(), String> {
    let names = |layers: &Layers| {
        let module = module(layers, listener).ok();
        let option = |name| Some(module.as_ref()?.option(name)?.to_owned());
        let service = secured::sasl_text(layers, listener, GSSAPI, "sasl.kerberos.service.name");
        let service = service.or_else(|| option("serviceName")).unwrap_or("kafka".to_owned());
        let principal = option("principal").unwrap_or("nobody".to_owned());
        let keytab = option("keyTab").unwrap_or("no keytab".to_owned());
        format!("as {principal} with {keytab} to the service {service}")
    };
    let expected = names(&without_stored(layers));
    let stored = names(layers);
    if expected == stored {
        return Ok(());
    }
    Err(format!(
        "{NODES_LOG_IN} {expected}, and not {stored}; do not store that, but change it in the nodes' files"
    ))
}

/// For the same reason, stored rules must give the node's principal the same user as the rules of its file. The nodes' rights belong
/// to that user.
fn check_stored_rules(
    settings: &ServiceSettings,
    layers: &Layers,
    listener: &str,
) -> Result<(), String> {
    let Ok(expected) = settings.with_rules(static_rules(layers, listener)).own_user() else {
        return Ok(());
    };
    match settings.own_user() {
        Ok(user) if user == expected => Ok(()),
        Ok(user) => Err(format!(
            "{NODES_LOG_IN} as User:{expected}, but {} would make them User:{user}; begin with a rule that keeps their name, or change the rules and super.users in the nodes' files",
            name_rules(layers, listener).key
        )),
        Err(fault) => Err(format!("{NODES_LOG_IN}, but {fault}")),
    }
}

const NODES_LOG_IN: &str = "nodes log in to each other here";

/// Whether the listener has a login module of Kerberos.
pub(super) fn has_module(layers: &Layers, listener: &str) -> bool {
    module(layers, listener).is_ok_and(|module| module.serves(GSSAPI))
}

/// The rules without the values that the cluster has stored. They decide on the node's own user.
pub(super) fn static_rules(layers: &Layers, listener: &str) -> RulesSetting {
    name_rules(&without_stored(layers), listener)
}

fn without_stored(layers: &Layers) -> Layers {
    layers.with_dynamic(BTreeMap::new(), BTreeMap::new())
}

fn name_rules(layers: &Layers, listener: &str) -> RulesSetting {
    let own_keys = [
        secured::mechanism_key(listener, GSSAPI, RULES_KEY),
        format!("{}{RULES_KEY}", secured::listener_prefix(listener)),
    ];
    RulesSetting {
        key: own_keys.into_iter().find(|key| layers.is_set(key)).unwrap_or(RULES_KEY.to_owned()),
        value: secured::sasl_text(layers, listener, GSSAPI, RULES_KEY).unwrap_or_default(),
    }
}

fn service_settings(
    disk: &impl Disk,
    layers: &Layers,
    listener: &str,
) -> Result<ServiceSettings, String> {
    let settings =
        ServiceSettings::read(disk, &module(layers, listener)?, name_rules(layers, listener));
    settings.map_err(|fault| {
        format!(
            "GSSAPI: {fault}; see {}, or name other mechanisms in sasl.enabled.mechanisms",
            module_key(listener)
        )
    })
}

fn module(layers: &Layers, listener: &str) -> Result<LoginModule, String> {
    const EXAMPLE: &str = "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab=\"/etc/kafka.keytab\" principal=\"kafka/HOST@REALM\";";
    let key = module_key(listener);
    let text = secured::sasl_login(layers, listener, GSSAPI).ok_or_else(|| {
        format!("it offers GSSAPI, which needs a keytab; name other mechanisms in sasl.enabled.mechanisms, or set {key}, for example to: {EXAMPLE}")
    })?;
    jaas::module(text.reveal()).map_err(|fault| format!("{key}: {fault}"))
}

fn module_key(listener: &str) -> String {
    secured::mechanism_key(listener, GSSAPI, "sasl.jaas.config")
}
