//! The `ssl.*` settings of one listener or client, with the content of the files that they name.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use crate::identities::OwnIdentities;
use crate::store::{CertificateStore, StoreUse};
use crate::trust::TrustedCertificates;

/// Largest keystore or truststore that callers should read.
pub const STORE_BYTES_MAX: u64 = 16 << 20;

/// Settings and stores. Compare two of them to learn whether a setting or a file has changed.
#[derive(Clone, PartialEq, Eq)]
pub struct TlsSettings {
    values: BTreeMap<&'static str, String>,
    keystore: Option<StoreBytes>,
    truststore: Option<StoreBytes>,
}

#[derive(Clone, PartialEq, Eq)]
struct StoreBytes {
    /// The name of the setting and of the file, for error messages.
    origin: String,
    bytes: Vec<u8>,
}

type ReadStore<'a> = &'a dyn Fn(&Path) -> io::Result<Vec<u8>>;

impl TlsSettings {
    /// Asks `value` for each of Kafka's keys, such as `ssl.truststore.location`, and `file` for the files.
    ///
    /// # Errors
    /// If a file cannot be read, or settings contradict each other.
    pub fn read(
        value: impl Fn(&str) -> Option<String>,
        file: impl Fn(&Path) -> io::Result<Vec<u8>>,
    ) -> Result<TlsSettings, String> {
        Self::read_from(&value, &file)
    }

    fn read_from(
        value: &dyn Fn(&str) -> Option<String>,
        file: ReadStore<'_>,
    ) -> Result<TlsSettings, String> {
        let values = KEYS.iter().filter_map(|key| Some((*key, value(key)?.trim().to_owned())));
        let mut settings =
            TlsSettings { values: values.collect(), keystore: None, truststore: None };
        let inline = ["ssl.keystore.key", "ssl.keystore.certificate.chain"];
        settings.keystore = settings.store("ssl.keystore", &inline, file)?;
        settings.truststore =
            settings.store("ssl.truststore", &["ssl.truststore.certificates"], file)?;
        Ok(settings)
    }

    /// Trusts the CAs of the operating system if there is no truststore. For clients only: a listener would let in
    /// everybody who has a public certificate.
    #[must_use]
    pub fn or_system_roots(mut self, file: impl Fn(&Path) -> io::Result<Vec<u8>>) -> TlsSettings {
        let read = |path: &str| {
            Some(StoreBytes { origin: path.to_owned(), bytes: file(Path::new(path)).ok()? })
        };
        self.truststore = self.truststore.or_else(|| SYSTEM_ROOTS.into_iter().find_map(read));
        self
    }

    /// The same settings without a client certificate, for a server that must not learn our identity.
    #[must_use]
    pub fn without_keystore(self) -> TlsSettings {
        TlsSettings { keystore: None, ..self }
    }

    /// Whether a key has an effect here.
    pub fn knows(key: &str) -> bool {
        KEYS.contains(&key)
    }

    /// `None` if the key is not set, or empty.
    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        debug_assert!(Self::knows(key), "{key} is listed");
        self.values.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub(crate) fn is_empty(&self, key: &str) -> bool {
        self.values.get(key).is_some_and(String::is_empty)
    }

    pub(crate) fn identities(&self) -> Result<Option<OwnIdentities>, String> {
        let Some(StoreBytes { origin, bytes }) = &self.keystore else { return Ok(None) };
        let password = self.get("ssl.keystore.password");
        let purpose = StoreUse::Keys { password: self.get("ssl.key.password").or(password) };
        let identity =
            CertificateStore::open(bytes, password, purpose).and_then(|store| store.identities());
        identity.map(Some).map_err(|fault| format!("{origin}: {fault}"))
    }

    pub(crate) fn roots(&self) -> Result<Option<TrustedCertificates>, String> {
        let Some(StoreBytes { origin, bytes }) = &self.truststore else { return Ok(None) };
        let store =
            CertificateStore::open(bytes, self.get("ssl.truststore.password"), StoreUse::Trust);
        store
            .and_then(CertificateStore::roots)
            .map(Some)
            .map_err(|fault| format!("{origin}: {fault}"))
    }

    fn store(
        &self,
        prefix: &str,
        inline: &[&str],
        file: ReadStore<'_>,
    ) -> Result<Option<StoreBytes>, String> {
        let format = self.get(&format!("{prefix}.type")).unwrap_or("JKS");
        if !["JKS", "JCEKS", "PKCS12", "PEM"].contains(&format.to_ascii_uppercase().as_str()) {
            return Err(format!(
                "{prefix}.type={format} is not supported; use PEM, PKCS12, JKS or JCEKS"
            ));
        }
        let texts: Vec<&str> = inline.iter().filter_map(|key| self.get(key)).collect();
        let location = format!("{prefix}.location");
        let origin = inline.join(" and ");
        match self.get(&location) {
            None if texts.is_empty() => Ok(None),
            None if texts.len() < inline.len() => Err(format!("set both {origin}")),
            None => Ok(Some(StoreBytes { origin, bytes: texts.join("\n").into_bytes() })),
            Some(_) if !texts.is_empty() => Err(format!("set either {location}, or {origin}")),
            Some(path) if path.contains("-----BEGIN") => {
                Err(format!("{location} takes the name of a file; PEM text belongs in {origin}"))
            }
            Some(path) => {
                let origin = format!("{location}={path}");
                let bytes = match file(Path::new(path)) {
                    Err(error) if prefix == "ssl.keystore" => {
                        key_and_chain(path, file).ok_or(error)
                    }
                    read => read,
                };
                let bytes = bytes.map_err(|error| format!("cannot read {origin}: {error}"))?;
                Ok(Some(StoreBytes { origin, bytes }))
            }
        }
    }
}

/// Reads `tls.key` and `tls.crt` from a directory, which is how Kubernetes mounts a Secret of the type `kubernetes.io/tls`.
fn key_and_chain(folder: &str, file: ReadStore<'_>) -> Option<Vec<u8>> {
    let [key, chain] = ["tls.key", "tls.crt"].map(|name| file(&Path::new(folder).join(name)).ok());
    Some([key?, chain?].join(&b'\n'))
}

const KEYS: [&str; 18] = [
    "ssl.allow.dn.changes",
    "ssl.allow.san.changes",
    "ssl.cipher.suites",
    "ssl.client.auth",
    "ssl.enabled.protocols",
    "ssl.endpoint.identification.algorithm",
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.principal.mapping.rules",
    "ssl.protocol",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

/// The paths of the system's CA bundle on Debian, Red Hat, SUSE and Alpine.
pub const SYSTEM_ROOTS: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];
