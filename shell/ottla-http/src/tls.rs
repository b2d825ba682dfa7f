//! The certificate of the HTTP listeners whose address begins with `https://`. Changed files and settings apply to new connections.

use std::sync::Arc;

use ottla_broker::callers::{RenewalStatus, RenewedPart};
use ottla_broker::https_settings;
use ottla_config::Layers;
use ottla_env::Env;
use ottla_env::os::OsEnv;
use ottla_tls::{ServerTls, TlsSettings};
use parking_lot::Mutex;

pub(crate) struct HttpsKeys {
    current: Mutex<(TlsSettings, Arc<ServerTls>)>,
    /// The fault of the last refresh. It is logged once.
    fault: Mutex<Option<String>>,
}

impl HttpsKeys {
    /// Loads the keystore. Blocks on disk I/O.
    pub(crate) fn open(env: &OsEnv, layers: &Layers) -> Result<HttpsKeys, String> {
        let settings = https_settings(env.disk(), layers)?;
        let tls = Arc::new(ServerTls::new(&settings)?);
        Ok(HttpsKeys { current: Mutex::new((settings, tls)), fault: Mutex::default() })
    }

    pub(crate) fn get(&self) -> Arc<ServerTls> {
        Arc::clone(&self.current.lock().1)
    }

    /// Tells the node the outcome of the last refresh, for its health and its metrics.
    pub(crate) fn report(&self, status: &RenewalStatus) {
        const LISTENER: &str = "HTTPS";
        let failed = self.fault.lock().iter().map(|_| LISTENER.to_owned()).collect();
        status.note_failed(RenewedPart::Https, failed);
        status.note_certificate(LISTENER, self.get().expires_at_ms());
    }

    /// Reloads the keystore if it has changed. Blocks on disk I/O.
    pub(crate) fn refresh(&self, env: &OsEnv, layers: &Layers) {
        let renewed = https_settings(env.disk(), layers).and_then(|settings| {
            if settings != self.current.lock().0 {
                let tls = Arc::new(self.get().renewed(&settings)?);
                *self.current.lock() = (settings, tls);
                tracing::info!(
                    "HTTPS uses its changed certificates and TLS settings for new connections"
                );
            }
            Ok(())
        });
        let fault = renewed.err();
        let mut last = self.fault.lock();
        if let Some(fault) = fault.as_ref().filter(|_| fault != *last) {
            tracing::warn!(
                "changed TLS settings of HTTPS are refused, and the old ones stay: {fault}"
            );
        }
        *last = fault;
    }
}
