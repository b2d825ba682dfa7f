//! Input from an unauthenticated peer: its side of a TLS handshake, and the name in a certificate.

use std::pin::pin;
use std::sync::LazyLock;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use ottla_tls::{ClientTls, DevelopmentCa, ServerTls, TlsSettings};
use tokio::io::{join, sink};

use crate::FuzzTarget;

/// Fuzzes the TLS handshake. The memory allowance has room for a handshake message, which may have 64 KiB.
pub const HANDSHAKE: FuzzTarget =
    FuzzTarget { name: "handshake", constant: 256 << 10, run: handshake, seeds: hellos };

pub const CERTIFICATE_NAME: FuzzTarget = FuzzTarget {
    name: "certificate_name",
    constant: 256 << 10,
    run: |data| drop(ottla_tls::distinguished_name(data)),
    seeds: || vec![b"\x30\x0e\x31\x0c\x30\x0a\x06\x03\x55\x04\x03\x0c\x03a,n".to_vec()],
};

static SERVER: LazyLock<ServerTls> =
    LazyLock::new(|| ServerTls::new(&settings("TLSv1.2,TLSv1.3")).expect("the keys are new"));

fn handshake(data: &[u8]) {
    let Some((first, rest)) = data.split_first_chunk() else { return };
    let Err(error) = at_once(SERVER.accept(*first, join(rest, sink()))) else {
        panic!("a client without a key got in");
    };
    let _advice = ottla_tls::handshake_failure(&error);
}

fn hellos() -> Vec<Vec<u8>> {
    let hello = |protocol| {
        let (client, mut sent) =
            (ClientTls::new(&settings(protocol)).expect("the keys are new"), Vec::new());
        assert!(at_once(client.connect("localhost", join(&b""[..], &mut sent))).is_err());
        sent
    };
    vec![hello("TLSv1.2"), hello("TLSv1.3")]
}

fn settings(protocols: &str) -> TlsSettings {
    let ca = DevelopmentCa::new(Duration::ZERO..Duration::from_secs(1 << 33)).expect("a CA");
    let own = ca.issue("node", &["localhost".to_owned()]).expect("a certificate");
    let value = |key: &str| match key {
        "ssl.keystore.type" | "ssl.truststore.type" => Some("PEM".to_owned()),
        "ssl.keystore.location" => Some("own".to_owned()),
        "ssl.truststore.certificates" => Some(ca.certificate()),
        "ssl.client.auth" => Some("required".to_owned()),
        "ssl.enabled.protocols" => Some(protocols.to_owned()),
        _ => None,
    };
    TlsSettings::read(value, |_| Ok(own.clone().into_bytes())).expect("valid settings")
}

fn at_once<F: Future>(work: F) -> F::Output {
    match pin!(work).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => output,
        Poll::Pending => panic!("the handshake waits although all bytes are there"),
    }
}
