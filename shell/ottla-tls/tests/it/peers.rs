//! Tests which peer certificates are accepted, against the recorded verdicts of Java (`peers/make.sh`).

use std::sync::Arc;

use ottla_tls::{ClientTls, ServerTls, TlsSettings};
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use tokio::io::duplex;

use super::{handshake, value};

/// The case in which Ottla is stricter for servers. Java does not check the name constraints of a CA in the truststore, but Ottla
/// checks a server's CN against them.
const STRICTER_FOR_SERVERS: &str = "below-elsewhere\telsewhere";
/// The cases in which Ottla is stricter than Java, which does not check the dates of a certificate that is itself in the
/// truststore.
const STRICTER: [&str; 3] = [
    "expired-own-ca\texpired-own-ca",
    "expired-own-version1\texpired-own-version1",
    "expired-pinned\texpired-pinned",
];

/// The sections of the bundle with these names.
fn pem(names: &str) -> Vec<u8> {
    let section = |name| {
        let mut sections = include_str!("../peers/bundle.txt")
            .split("\n== ")
            .map(|one| one.trim_start_matches("== "));
        sections.find(|one| one.lines().next() == Some(name)).unwrap()
    };
    names.split(',').map(section).collect::<Vec<_>>().join("\n").into_bytes()
}

fn settings(own: &str, trusted: &str, more: &str) -> TlsSettings {
    let words = format!("keystore.location={own} truststore.location={trusted} {more}");
    TlsSettings::read(|key| value(&words, key), |names| Ok(pem(names.to_str().unwrap()))).unwrap()
}

async fn is_served(server: &TlsSettings, client: &TlsSettings, host: &str) -> bool {
    let server = ServerTls::new(server).unwrap();
    let client = ClientTls::new(client).unwrap();
    handshake(&server, &client, host).await.1 == "served"
}

#[tokio::test]
async fn a_peer_counts_only_if_java_accepts_it() {
    let mut differences = Vec::new();
    for row in include_str!("../peers/verdicts.tsv").lines() {
        let [peer, trusted, host, as_server, as_client] = row.split('\t').collect::<Vec<_>>()[..]
        else {
            panic!()
        };
        let is_stricter = STRICTER.iter().any(|start| row.starts_with(start));
        let as_server = if row.starts_with(STRICTER_FOR_SERVERS) { "false" } else { as_server };
        let expected = [as_server, as_client].map(|verdict| verdict == "true" && !is_stricter);
        for version in ["protocol=TLSv1.2", "protocol=TLSv1.3"] {
            let shown = settings(peer, "ca256", version);
            let judge = settings("cn", trusted, "client.auth=required");
            let found = [
                is_served(&shown, &judge, host).await,
                is_served(&judge, &shown, "k1.example.com").await,
            ];
            if found != expected {
                differences.push(format!("{row}: {version}: {found:?}"));
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

/// Goal: a certificate is public, so showing it proves nothing without its key.
#[tokio::test]
#[allow(deprecated)]
async fn a_copied_certificate_is_refused() {
    for (name, trusted) in [("version1", "old-ca"), ("own-ca", "own-ca"), ("pinned", "pinned")] {
        for (owner, version) in [(name, &TLS13), ("cn", &TLS13), (name, &TLS12), ("cn", &TLS12)] {
            let key =
                any_supported_type(&PrivateKeyDer::from_pem_slice(&pem(owner)).unwrap()).unwrap();
            let chain = vec![CertificateDer::from_pem_slice(&pem(name)).unwrap()];
            let shown = Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, key)));
            let judge = settings("pinned", trusted, "client.auth=required");
            let expected = owner == name;

            let config = rustls::ServerConfig::builder_with_protocol_versions(&[version]);
            let config = config.with_no_client_auth().with_cert_resolver(shown.clone());
            let client = ClientTls::new(&judge).unwrap();
            let (near, far) = duplex(1 << 16);
            let accepting = tokio_rustls::TlsAcceptor::from(Arc::new(config)).accept(near);
            let (_server, connected) =
                tokio::join!(accepting, client.connect("k1.example.com", far));
            assert_eq!(connected.is_ok(), expected, "{name} as a server with the key of {owner}");

            let mut roots = rustls::RootCertStore::empty();
            roots.add(CertificateDer::from_pem_slice(&pem("ca256")).unwrap()).unwrap();
            let config = rustls::ClientConfig::builder_with_protocol_versions(&[version]);
            let config = config.with_root_certificates(roots).with_client_cert_resolver(shown);
            let server = ServerTls::new(&judge).unwrap();
            let (mut near, far) = duplex(1 << 16);
            let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
            let connecting = connector.connect("k1.example.com".try_into().unwrap(), far);
            let (_client, is_accepted) = tokio::join!(connecting, async {
                let first = tokio::io::AsyncReadExt::read_u32(&mut near).await.unwrap();
                server.accept(first.to_be_bytes(), &mut near).await.is_ok()
            });
            assert_eq!(is_accepted, expected, "{name} as a client with the key of {owner}");
        }
    }
}

#[tokio::test]
async fn of_several_keys_the_one_that_fits_is_shown() {
    for keys in
        ["expired-cn,cn", "cn,expired-cn", "for-clients,cn", "wildcard-cn,two-cns", "own-ca,cn"]
    {
        let server = settings(keys, "ca256", "");
        let client = settings("cn", "ca256", "");
        assert!(is_served(&server, &client, "k1.example.com").await, "{keys}");
    }
    for trusted in ["old-ca", "ca256"] {
        let server = settings("cn", trusted, "client.auth=required");
        assert!(is_served(&server, &settings("cn,version1", "ca256", ""), "k1.example.com").await);
    }
}
