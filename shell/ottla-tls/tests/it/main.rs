//! Tests with stores that OpenSSL and keytool have made (`stores/make.sh`), and with handshakes in memory.

#![allow(clippy::unwrap_used)]

use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

use ottla_tls::{
    ClientTls, DevelopmentCa, ServerTls, StoreFile, TlsSettings, certificate_refusal,
    distinguished_name, handshake_failure, inspect,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

mod peers;

const NODE: &str = "keystore.location=node.pem truststore.location=ca.crt";
const TRUST: &str = "truststore.location=ca.crt";

fn file(name: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    std::fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stores").join(name))
}

/// Finds a key among words like `protocol=TLSv1.2`. The last one counts.
fn value(words: &str, key: &str) -> Option<String> {
    let prefix = format!("{}=", key.strip_prefix("ssl.")?);
    words.rsplit(' ').find_map(|word| word.strip_prefix(&prefix)).map(str::to_owned)
}

fn settings(words: &str) -> Result<TlsSettings, String> {
    TlsSettings::read(|key| value(words, key), |path| file(path))
}

/// Runs a TLS handshake. Returns the server's outcome, which is the user's name or an error, and the client's outcome.
async fn meet(server: &str, client: &str, host: &str) -> (String, String) {
    let server = ServerTls::new(&settings(&format!("{NODE} {server}")).unwrap()).unwrap();
    let client = ClientTls::new(&settings(&format!("{TRUST} {client}")).unwrap()).unwrap();
    handshake(&server, &client, host).await
}

async fn handshake(server: &ServerTls, client: &ClientTls, host: &str) -> (String, String) {
    let (mut near, mut far) = duplex(1 << 20);
    let serving = async {
        let first = near.read_u32().await?.to_be_bytes();
        let accepted = server.accept(first, &mut near).await?;
        let user = server.user(&accepted).map(|user| format!("user {}", user.unwrap_or_default()));
        accepted.into_stream().write_u8(1).await?;
        Ok(user.unwrap_or_else(|refusal| refusal))
    };
    let asking = async {
        match client.connect(host, &mut far).await?.read_u8().await {
            Ok(_) => Ok("served".to_owned()),
            Err(error) => Ok(certificate_refusal(&error).unwrap_or("lost").to_owned()),
        }
    };
    let (served, asked) = tokio::join!(serving, asking);
    let text = |outcome: io::Result<String>| {
        outcome.unwrap_or_else(|error| handshake_failure(&error).unwrap())
    };
    (text(served), text(asked))
}

#[tokio::test]
async fn every_format_of_a_store_works_on_both_sides() {
    let inline = |name| String::from_utf8(file(name).unwrap()).unwrap().replace('\n', " ");
    let node = inline("node.pem");
    let ca = inline("ca.crt");
    let (key, chain) = node.split_at(node.find("-----BEGIN CERT").unwrap());
    let text = |name: &str| match name {
        "ssl.keystore.key" => Some(key.to_owned()),
        "ssl.keystore.certificate.chain" => Some(chain.to_owned()),
        "ssl.truststore.certificates" => Some(ca.clone()),
        _ => None,
    };
    ServerTls::new(&TlsSettings::read(text, |path| file(path)).unwrap()).unwrap();
    for stores in [
        "keystore.location=node.jceks keystore.type=JCEKS key.password=key-secret truststore.location=ca.der",
        "keystore.location=two-keys.p12 truststore.location=ca.p7b",
        "keystore.location=node.pem truststore.location=ca-p7b.pem",
        "keystore.location=node-pkcs1.pem truststore.location=ca.jks",
        "keystore.location=node-encrypted.pem key.password=key-secret protocol=TLSv1.2",
        "keystore.location=node.p12 truststore.location=ca.p12 truststore.password=store-secret",
        "keystore.location=node-legacy.p12 cipher.suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,OTHER",
        "keystore.location=node.jks key.password=key-secret truststore.location=ca.jks truststore.password=store-secret",
    ] {
        let both = format!("client.auth=required keystore.password=store-secret {stores}");
        assert_eq!(
            meet(&both, &both, "localhost").await,
            ("user CN=node".into(), "served".into()),
            "{stores}"
        );
    }
}

#[tokio::test]
async fn keys_of_keytool_and_with_old_ciphers_work() {
    for store in ["ec-256.jks", "ec-384.p12", "ec-521.p12"] {
        for version in ["TLSv1.2", "TLSv1.3"] {
            let own = format!(
                "keystore.location={store} keystore.password=store-secret protocol={version}"
            );
            let both = format!(
                "{own} truststore.location={store} truststore.password=store-secret client.auth=required"
            );
            assert_eq!(meet(&both, &both, "localhost").await.0, "user CN=localhost", "{store}");
        }
    }
    for scheme in ["sha1-3des", "sha1-rc2-40", "sha1-rc2-128", "md5-des"] {
        let client = format!("keystore.location=ann-{scheme}.pem key.password=key-secret");
        assert_eq!(
            meet("client.auth=required", &client, "localhost").await.0,
            "user CN=Ann,O=Example"
        );
    }
    let server = "keystore.location=two-keys.p12 keystore.password=store-secret";
    let client = "truststore.location=two-keys.p12 truststore.password=store-secret";
    assert_eq!(meet(server, client, "second.example").await.1, "served");
}

#[tokio::test]
async fn pem_may_be_utf16() {
    for order in [u16::to_le_bytes, u16::to_be_bytes] {
        let wide = |path: &Path| {
            let text = String::from_utf8(file(path)?).unwrap().replace('\n', "\r\n");
            Ok(format!("\u{feff}{text}").encode_utf16().flat_map(order).collect())
        };
        let both = TlsSettings::read(|key| value(NODE, key), wide).unwrap();
        let server = ServerTls::new(&both).unwrap();
        let client = ClientTls::new(&both).unwrap();
        assert_eq!(handshake(&server, &client, "localhost").await.1, "served");
    }
}

/// Goal: no changed byte makes a parser panic, and no truncated truststore is accepted.
#[test]
fn a_damaged_truststore_gets_an_error() {
    for name in ["ca.der", "ca.p7b", "node.jceks"] {
        let bytes = file(name).unwrap();
        let opens = |bytes: &[u8]| {
            let read = TlsSettings::read(|key| value(TRUST, key), |_| Ok(bytes.to_vec()));
            ClientTls::new(&read.unwrap()).is_ok()
        };
        assert!(opens(&bytes), "{name}");
        for at in 0..bytes.len() {
            assert!(!opens(&bytes[..at]), "{name} cut at {at}");
            let mut changed = bytes.clone();
            changed[at] ^= 0x81;
            opens(&changed);
        }
    }
}

#[tokio::test]
async fn a_client_is_named_or_refused_with_advice() {
    for (keystore, expected) in [
        ("ann.pem", "user CN=Ann,O=Example"),
        ("sec1.pem", "user CN=sec1"),
        ("expired.pem", "has expired"),
        ("early.pem", "not valid yet"),
        ("other-node.pem", "not from a trusted CA"),
        ("server-only.pem", "clientAuth"),
        ("sha1.pem", "SHA-256"),
        ("version1.pem", "user CN=version1"),
        ("ca-as-leaf.pem", "user CN=leaf"),
    ] {
        for server in ["client.auth=required", "client.auth=requested protocol=TLSv1.2"] {
            let (served, asked) =
                meet(server, &format!("keystore.location={keystore}"), "127.0.0.1").await;
            assert!(served.contains(expected), "{keystore}: {served}");
            assert_eq!(asked == "served", expected.starts_with("user"), "{keystore}: {asked}");
            assert_ne!(asked, "lost", "{keystore}");
        }
    }
}

#[tokio::test]
async fn settings_decide_who_gets_in() {
    let ann = "keystore.location=ann.pem";
    let any_host = "endpoint.identification.algorithm=";
    for (server, client, host, on_server, on_client) in [
        ("client.auth=required", "", "localhost", "sent no certificate", "wants a certificate"),
        ("client.auth=requested", "", "localhost", "user ", "served"),
        (
            "client.auth=required principal.mapping.rules=RULE:CN=(.*),.*/$1/L",
            ann,
            "localhost",
            "user ann",
            "",
        ),
        (
            "client.auth=required principal.mapping.rules=RULE:x/y/",
            ann,
            "localhost",
            "no rule matches",
            "",
        ),
        ("", "", "elsewhere", "refused our certificate", "is not for elsewhere"),
        ("", any_host, "elsewhere", "user ", "served"),
        (
            "keystore.location=other-node.pem",
            any_host,
            "localhost",
            "does not trust",
            "not from a trusted CA",
        ),
        ("keystore.location=expired.pem", any_host, "localhost", "expired", "expired"),
        (
            "enabled.protocols=TLSv1.3",
            "protocol=TLSv1.2",
            "localhost",
            "nothing in common",
            "ssl.enabled.protocols",
        ),
        (
            "cipher.suites=TLS_AES_128_GCM_SHA256",
            "cipher.suites=TLS_AES_256_GCM_SHA384",
            "localhost",
            "in common",
            "alert",
        ),
    ] {
        let (served, asked) = meet(server, client, host).await;
        assert!(
            served.contains(on_server) && asked.contains(on_client),
            "{server} {client}: {served} / {asked}"
        );
    }
}

#[test]
fn a_mistake_is_named_without_a_secret() {
    let running = ServerTls::new(&settings(NODE).unwrap()).unwrap();
    for (words, fault) in [
        ("keystore.location=", "set ssl.keystore.location"),
        ("keystore.location=absent", "cannot read ssl.keystore.location=absent"),
        ("keystore.location=-----BEGINsecret", "name of a file"),
        ("keystore.location=make.sh", "not PEM, PKCS12 or JKS"),
        ("keystore.location=ca.crt", "no private key"),
        ("keystore.location=node.p12 keystore.password=secret", "store's password"),
        ("keystore.location=node.jks keystore.password=secret", "store's password"),
        ("keystore.location=node.jks keystore.password=store-secret", "ssl.key.password"),
        ("keystore.location=node-encrypted.pem key.password=secret", "ssl.key.password"),
        ("keystore.location=ann-sha1-3des.pem key.password=secret", "ssl.key.password"),
        ("keystore.location=node.jceks keystore.password=store-secret", "ssl.key.password"),
        ("keystore.location=node.jceks keystore.password=secret", "store's password"),
        ("keystore.key=secret", "set either"),
        ("keystore.location= keystore.key=secret", "set both"),
        ("keystore.type=PKCS11", "not supported"),
        ("truststore.location= client.auth=requested", "set ssl.truststore.location"),
        ("enabled.protocols=TLSv1.1", "use TLSv1.3, TLSv1.2"),
        ("protocol=TLSv1.2 cipher.suites=TLS_AES_128_GCM_SHA256", "no TLS version"),
        ("keystore.location=ann.pem", "ssl.allow.dn.changes"),
        ("keystore.location=ann.pem allow.dn.changes=true", "ssl.allow.san.changes"),
    ] {
        let error = settings(&format!("{NODE} {words}"))
            .and_then(|new| running.renewed(&new))
            .err()
            .unwrap();
        assert!(error.contains(fault) && !error.contains("secret"), "{words}: {error}");
    }
}

#[test]
fn a_file_that_is_half_written_is_refused() {
    for name in ["node.jks", "node.p12", "ann.pem"] {
        let bytes = file(name).unwrap();
        for length in 0..bytes.len() - "CERTIFICATE-----\n".len() {
            let words = "keystore.location=x key.password=key-secret";
            let cut = TlsSettings::read(|key| value(words, key), |_| Ok(bytes[..length].to_vec()));
            assert!(ServerTls::new(&cut.unwrap()).is_err(), "{name} cut at {length}");
        }
    }
}

#[test]
fn names_are_written_as_java_writes_them() {
    for row in include_str!("../facts/names.tsv").lines() {
        let (hex, name) = row.strip_suffix("\t.").unwrap().split_once('\t').unwrap();
        let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        let der: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();
        assert_eq!(
            distinguished_name(&der),
            Some(name.replace("<CR>", "\r").replace("<LF>", "\n"))
        );
    }
}

/// Goal: no byte is lost or left in the session, however the reads and the free buffer space split the TLS records.
#[tokio::test]
async fn a_session_decrypts_into_any_room() {
    let server = ServerTls::new(&settings(NODE).unwrap()).unwrap();
    let client = ClientTls::new(&settings(TRUST).unwrap()).unwrap();
    let sent: Vec<u8> = (0..100_000_u32).flat_map(u32::to_be_bytes).collect();
    for rooms in [[1, 7, 100], [16_405, 1, 16_406], [4096, 1 << 20, 5], [16_384; 3]] {
        let (mut near, far) = duplex(1 << 20);
        let accepting = async {
            let first = near.read_u32().await.unwrap().to_be_bytes();
            server.accept(first, &mut near).await.unwrap().into_session()
        };
        let (mut session, ()) = tokio::join!(accepting, async {
            let mut stream = client.connect("localhost", far).await.unwrap();
            stream.write_all(&sent[..10]).await.unwrap();
            stream.write_all(&sent[10..]).await.unwrap();
            stream.shutdown().await.unwrap();
        });
        let mut wire = Vec::new();
        let mut received = Vec::new();
        near.read_to_end(&mut wire).await.unwrap();
        let mut wire = &wire[..];
        for room in rooms.into_iter().cycle() {
            assert!(!wire.is_empty() || session.has_received(), "the caller would wait for ever");
            let read = |into: &mut [u8]| io::Read::read(&mut wire, into);
            match session.receive(room, read, |bytes| received.extend_from_slice(bytes)) {
                Ok(0) => break,
                Ok(length) => assert!(length <= room),
                Err(error) => assert_eq!(error.kind(), ErrorKind::WouldBlock),
            }
        }
        assert!(received == sent, "{rooms:?}");
    }
}

#[test]
fn an_inspection_finds_the_problems_of_a_certificate() {
    let day = |number: u64| Duration::from_secs(number * 86_400);
    let store = |text: String| StoreFile { name: "x".into(), bytes: text.into(), password: None };
    let ca = DevelopmentCa::new(day(10)..day(20)).unwrap();
    let node = store(ca.issue("node", &["*.example".into(), "k1".into()]).unwrap());
    let problems = |host: &str, now| {
        inspect(&node, Some(&store(ca.certificate())), &[host.into()], day(now)).unwrap().problems
    };
    assert_eq!(problems("k1", 15), [""; 0]);
    assert_eq!(problems("k1", 21), ["the certificate has expired; renew it"]);
    assert_eq!(problems("k2", 9).len(), 2);
}
