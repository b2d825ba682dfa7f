//! The TLS versions and cipher suites that the settings allow.

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, ring};
use rustls::version::{TLS12, TLS13};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};

use crate::curves;
use crate::settings::TlsSettings;

pub(crate) struct TlsPolicy {
    pub(crate) provider: Arc<CryptoProvider>,
    pub(crate) versions: Vec<&'static SupportedProtocolVersion>,
    /// Remarks about listed versions and suites that are not offered.
    pub(crate) warnings: Vec<String>,
}

impl TlsPolicy {
    pub(crate) fn new(settings: &TlsSettings) -> Result<TlsPolicy, String> {
        let mut warnings = Vec::new();
        let known = [("TLSv1.3".to_owned(), &TLS13), ("TLSv1.2".to_owned(), &TLS12)];
        let mut versions = choose(settings, "ssl.enabled.protocols", &known, &mut warnings)?;
        match settings.get("ssl.protocol").map(str::to_ascii_uppercase).as_deref() {
            None | Some("TLSV1.3" | "TLS" | "SSL") => {}
            Some("TLSV1.2") => versions.retain(|version| **version == TLS12),
            Some(_) => {
                return Err("ssl.protocol is not supported; use TLSv1.3 or TLSv1.2".to_owned());
            }
        }
        let known: Vec<_> =
            ring::ALL_CIPHER_SUITES.iter().map(|suite| (java_name(*suite), *suite)).collect();
        let cipher_suites = choose(settings, "ssl.cipher.suites", &known, &mut warnings)?;
        versions.retain(|version| cipher_suites.iter().any(|suite| suite.version() == *version));
        if versions.is_empty() {
            return Err("ssl.protocol, ssl.enabled.protocols and ssl.cipher.suites have no TLS version in common".to_owned());
        }
        let provider = Arc::new(CryptoProvider { cipher_suites, ..provider() });
        Ok(TlsPolicy { provider, versions, warnings })
    }
}

/// The algorithms of ring. rustls marks them as deprecated because none is post-quantum; ADR 33 has the reason to use them.
#[allow(deprecated)]
fn provider() -> CryptoProvider {
    CryptoProvider {
        signature_verification_algorithms: curves::algorithms(),
        ..ring::default_provider()
    }
}

/// Returns those of the `known` versions or cipher suites that a setting lists. An empty list means all of them.
fn choose<T: Copy>(
    settings: &TlsSettings,
    key: &str,
    known: &[(String, T)],
    warnings: &mut Vec<String>,
) -> Result<Vec<T>, String> {
    let Some(list) = settings.get(key) else {
        return Ok(known.iter().map(|(_, one)| *one).collect());
    };
    let mut chosen = Vec::new();
    for wanted in list.split(',').map(str::trim).filter(|name| !name.is_empty()) {
        match known.iter().find(|(name, _)| name == wanted) {
            Some((_, one)) => chosen.push(*one),
            None => warnings.push(format!("{key}: {wanted} is not supported and is left out")),
        }
    }
    if chosen.is_empty() {
        let names: Vec<&str> = known.iter().map(|(name, _)| name.as_str()).collect();
        return Err(format!("{key} lists nothing that is supported; use {}", names.join(", ")));
    }
    Ok(chosen)
}

fn java_name(suite: SupportedCipherSuite) -> String {
    suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
}
