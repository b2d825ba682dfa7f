//! The Kerberos services of a node's listeners, and their one replay cache.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_config::{Layers, secured};
use ottla_env::{Disk, Env};
use ottla_kerberos::{
    AcceptorStep, GSSAPI, ReplayCache, ServicePrincipal, ServiceSettings, TicketRefusal,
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

    /// Follows the listener's settings and its keytab. Waits for the disk. After an error the listener keeps what it had.
    pub(super) fn load(
        &self,
        disk: &impl Disk,
        layers: &Layers,
        listener: &str,
    ) -> Result<(), String> {
        let settings = service_settings(disk, layers, listener)?;
        let has_changed = match self.service(listener) {
            Some(service) if *service.settings() == settings => service.reload(disk)?,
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
        Ok(())
    }

    fn service(&self, listener: &str) -> Option<Arc<ServicePrincipal>> {
        self.services.lock().get(listener).cloned()
    }
}

/// Like [`KerberosListeners::load`], but it changes nothing. `has_nodes` says that nodes log in at this listener by Kerberos. Rules that
/// shut them out are refused, because the cluster could then not even take the change back.
pub(super) fn try_settings(
    disk: &impl Disk,
    layers: &Layers,
    listener: &str,
    has_nodes: bool,
) -> Result<(), String> {
    let service = ServicePrincipal::open(disk, service_settings(disk, layers, listener)?)?;
    match service.check_own_user() {
        Err(fault) if has_nodes => Err(format!("nodes log in to each other here, but {fault}")),
        _ => Ok(()),
    }
}

/// Whether the listener has a login module of Kerberos.
pub(super) fn has_module(layers: &Layers, listener: &str) -> bool {
    module(layers, listener).is_ok_and(|module| module.serves(GSSAPI))
}

pub(super) fn name_rules(layers: &Layers, listener: &str) -> String {
    secured::sasl_text(layers, listener, GSSAPI, "sasl.kerberos.principal.to.local.rules")
        .unwrap_or_default()
}

fn service_settings(
    disk: &impl Disk,
    layers: &Layers,
    listener: &str,
) -> Result<ServiceSettings, String> {
    let settings =
        ServiceSettings::read(disk, &module(layers, listener)?, &name_rules(layers, listener));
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
