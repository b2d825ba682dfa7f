//! Tests SASL authentication: PLAIN and SCRAM, SaslHandshake v0, wrong passwords, re-authentication, and invalid user
//! definitions.

use std::time::Duration;

use bytes::Bytes;
use ottla_broker::StartError;
use ottla_env::Env;
use ottla_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use ottla_protocol::messages::{
    AlterUserScramCredentialsRequest, ApiVersionsRequest, DescribeUserScramCredentialsRequest,
    MetadataRequest, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
};
use ottla_protocol::{ErrorCode, Str};
use ottla_sasl::plain;
use ottla_sasl::scram::{ClientStart, ScramKeys, ScramMechanism};

use crate::world::{Client, Node, Place, framed, on_sim};

mod delegation;
mod deletion;
mod oauth;

const USERS: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required \
    user_ann=\"ann's password\" user_bob=\"b\";";
const MECHANISMS: &str = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512";

/// Starts a node with one anonymous listener and one SASL listener.
async fn start<E: Env>(place: &Place<E>, settings: &[(&str, &str)]) -> Node<E> {
    try_start(place, settings).await.unwrap_or_else(|error| panic!("{error}"))
}

async fn try_start<E: Env>(
    place: &Place<E>,
    settings: &[(&str, &str)],
) -> Result<Node<E>, StartError> {
    let listeners = format!("PLAINTEXT://{0}:0,LOGIN://{0}:0", place.ip);
    let own = [
        ("listeners", listeners.as_str()),
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,LOGIN:SASL_PLAINTEXT"),
        ("sasl.enabled.mechanisms", MECHANISMS),
        ("listener.name.login.plain.sasl.jaas.config", USERS),
    ];
    place.try_start(&[&own[..], settings].concat()).await
}

async fn connect<E: Env>(node: &Node<E>) -> Client<E> {
    let addresses = node.broker.local_addrs();
    let login = addresses.iter().find(|(name, _)| name == "LOGIN").unwrap();
    Client::open(&node.env, login.1).await
}

async fn handshake<E: Env>(client: &mut Client<E>, mechanism: &str) -> ErrorCode {
    let request = SaslHandshakeRequest { mechanism: Str::copy_from(mechanism) };
    let answer = client.call(1, &request).await;
    let offered: Vec<&str> = answer.mechanisms.iter().map(Str::as_str).collect();
    assert_eq!(offered.join(","), MECHANISMS);
    ErrorCode::from_code_or_unknown(answer.error_code)
}

async fn authenticate<E: Env>(client: &mut Client<E>, message: &[u8]) -> SaslAuthenticateResponse {
    let auth_bytes = Bytes::copy_from_slice(message);
    client.call(2, &SaslAuthenticateRequest { auth_bytes, ..Default::default() }).await
}

async fn is_served<E: Env>(client: &mut Client<E>) -> bool {
    client.try_call(12, &MetadataRequest::default()).await.is_some()
}

/// Logs in by SCRAM. Returns the error of the last step.
async fn scram<E: Env>(node: &Node<E>, user: &str, password: &str) -> ErrorCode {
    let mut client = connect(node).await;
    assert_eq!(handshake(&mut client, "SCRAM-SHA-512").await, ErrorCode::None);
    let first = ClientStart::new(ScramMechanism::Sha512, user, "nonce");
    let challenge = authenticate(&mut client, first.message.as_bytes()).await;
    assert_eq!(challenge.error_code, 0, "an unknown user gets a challenge too");
    let last = first.prove(password, &challenge.auth_bytes).unwrap();
    let answer = authenticate(&mut client, last.message.as_bytes()).await;
    let code = ErrorCode::from_code_or_unknown(answer.error_code);
    if code == ErrorCode::None {
        last.check(&answer.auth_bytes).unwrap();
        assert!(is_served(&mut client).await);
    }
    code
}

async fn users_log_in<E: Env>(place: Place<E>) {
    let node = start(&place, &[]).await;
    let mut stranger = connect(&node).await;
    assert!(
        stranger
            .call(
                3,
                &ApiVersionsRequest {
                    client_software_name: Str::from("it"),
                    client_software_version: Str::from("1"),
                    ..Default::default()
                }
            )
            .await
            .api_keys
            .len()
            > 10
    );
    assert!(!is_served(&mut stranger).await, "a stranger gets no metadata");

    let mut ann = connect(&node).await;
    assert_eq!(handshake(&mut ann, "PLAIN").await, ErrorCode::None);
    let answer = authenticate(&mut ann, &plain::message("ann", "ann's password")).await;
    assert_eq!((answer.error_code, answer.session_lifetime_ms), (0, 0));
    assert!(is_served(&mut ann).await);

    for (user, password) in [("ann", "b"), ("eve", "b"), ("bob", "")] {
        let mut client = connect(&node).await;
        assert_eq!(handshake(&mut client, "PLAIN").await, ErrorCode::None);
        let answer = authenticate(&mut client, &plain::message(user, password)).await;
        assert_eq!(answer.error_code, ErrorCode::SaslAuthenticationFailed.code());
        assert!(client.is_closed().await);
    }
    let mut client = connect(&node).await;
    assert_eq!(handshake(&mut client, "GSSAPI").await, ErrorCode::UnsupportedSaslMechanism);
    assert!(client.is_closed().await);

    // After SaslHandshake v0, the SASL tokens are sent without request headers.
    let mut old = connect(&node).await;
    let request = SaslHandshakeRequest { mechanism: Str::from("PLAIN") };
    assert_eq!(old.call(0, &request).await.error_code, 0);
    old.send(&framed(&plain::message("bob", "b"))).await;
    assert_eq!(old.frame().await.as_deref(), Some(&b""[..]));
    assert!(is_served(&mut old).await);
    node.broker.shutdown().await;
}

async fn scram_users_are_kept<E: Env>(place: Place<E>) {
    let node = start(&place, &[]).await;
    let mechanism = ScramMechanism::Sha512;
    let salted = ScramKeys::salted_password(mechanism, "pencil", b"salt", 4096);
    let upsertion = ScramCredentialUpsertion {
        name: Str::from("zoë"),
        mechanism: mechanism.code(),
        iterations: 4096,
        salt: Bytes::from_static(b"salt"),
        salted_password: Bytes::from(salted.0),
        ..Default::default()
    };
    let request =
        AlterUserScramCredentialsRequest { upsertions: vec![upsertion], ..Default::default() };
    let answer = node.connect().await.call(0, &request).await;
    assert_eq!(answer.results[0].error_code, 0);
    assert_eq!(scram(&node, "zoë", "pencil").await, ErrorCode::None);
    for (user, password) in [("zoë", "pen"), ("zoe", "pencil")] {
        assert_eq!(scram(&node, user, password).await, ErrorCode::SaslAuthenticationFailed);
    }
    node.broker.shutdown().await;
    let node = start(&place, &[]).await;
    assert_eq!(scram(&node, "zoë", "pencil").await, ErrorCode::None);
    let all = DescribeUserScramCredentialsRequest::default();
    let known = node.connect().await.call(0, &all).await.results;
    let infos: Vec<_> =
        known[0].credential_infos.iter().map(|one| (one.mechanism, one.iterations)).collect();
    assert_eq!((known.len(), known[0].user.as_str(), infos), (1, "zoë", vec![(2, 4096)]));
    node.broker.shutdown().await;
}

async fn sessions_end<E: Env>(place: Place<E>) {
    let node = start(&place, &[("connections.max.reauth.ms", "2000")]).await;
    let mut ann = connect(&node).await;
    let message = plain::message("ann", "ann's password");
    for _ in 0..3 {
        assert_eq!(handshake(&mut ann, "PLAIN").await, ErrorCode::None);
        let answer = authenticate(&mut ann, &message).await;
        assert_eq!((answer.error_code, answer.session_lifetime_ms), (0, 2000));
        assert!(is_served(&mut ann).await);
        node.env.sleep(Duration::from_millis(1200)).await;
    }
    assert_eq!(handshake(&mut ann, "PLAIN").await, ErrorCode::None);
    let other = authenticate(&mut ann, &plain::message("bob", "b")).await;
    assert_eq!(other.error_code, ErrorCode::SaslAuthenticationFailed.code());
    let mut late = connect(&node).await;
    assert_eq!(handshake(&mut late, "PLAIN").await, ErrorCode::None);
    assert_eq!(authenticate(&mut late, &message).await.error_code, 0);
    node.env.sleep(Duration::from_millis(2100)).await;
    assert!(!is_served(&mut late).await);
    node.broker.shutdown().await;
}

async fn mistakes_prevent_the_start<E: Env>(place: Place<E>) {
    let listeners = format!("PLAINTEXT://{0}:0,LOGIN://{0}:0", place.ip);
    let base = [
        ("listeners", listeners.as_str()),
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,LOGIN:SASL_PLAINTEXT"),
    ];
    for (settings, fault) in [
        (&[][..], "offers GSSAPI, which needs a keytab; name other mechanisms"),
        (
            &[("sasl.enabled.mechanisms", "PLAIN")][..],
            "PLAIN has no users; set listener.name.login.plain.sasl.jaas.config",
        ),
        (
            &[
                ("sasl.enabled.mechanisms", "PLAIN"),
                ("sasl.jaas.config", "a.PlainLoginModule required;"),
            ][..],
            "defines no users",
        ),
        (
            &[
                ("sasl.enabled.mechanisms", "PLAIN"),
                ("sasl.jaas.config", "a.PlainLoginModule user_a=\"b\";"),
            ][..],
            "`required` is missing after a.PlainLoginModule",
        ),
    ] {
        let error = place.try_start(&[&base[..], settings].concat()).await.err().unwrap();
        assert!(error.to_string().contains(fault), "{error}");
    }
}

#[test]
fn a_node_without_peers_needs_no_keytab_for_the_default_mechanism_of_nodes() {
    on_sim(async |place| {
        let settings = [
            ("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT"),
            ("inter.broker.listener.name", "PLAINTEXT"),
            ("sasl.enabled.mechanisms", "PLAIN"),
            ("sasl.mechanism.inter.broker.protocol", "GSSAPI"),
            ("sasl.jaas.config", "a.PlainLoginModule required user_a=\"b\";"),
        ];
        let leftover = (
            "listener.name.plaintext.gssapi.sasl.jaas.config",
            "com.sun.security.auth.module.Krb5LoginModule required useTicketCache=true ticketCache=\"/tickets\";",
        );
        for more in [&[][..], &[leftover]] {
            place.try_start(&[&settings, more].concat()).await.unwrap().broker.shutdown().await;
        }
    });
}

#[test]
fn users_log_in_by_plain() {
    everywhere!(users_log_in);
}

#[test]
fn users_log_in_by_scram() {
    everywhere!(scram_users_are_kept);
}

#[test]
fn a_session_is_renewed_or_ends() {
    everywhere!(sessions_end);
}

#[test]
fn a_mistake_in_the_users_prevents_the_start() {
    everywhere!(mistakes_prevent_the_start);
}

/// Goal: every kind of failed login is delayed. The clock is simulated, so the measured delays are exact.
#[test]
fn every_kind_of_failure_is_delayed() {
    on_sim(async |place| {
        let node = start(&place, &[("connection.failed.authentication.delay.ms", "5000")]).await;
        for (version, mechanism) in
            [(1, "GSSAPI"), (1, "PLAIN"), (1, "SCRAM-SHA-256"), (0, "PLAIN"), (0, "SCRAM-SHA-256")]
        {
            for user in ["ann", "nobody"] {
                let mut client = connect(&node).await;
                let began = node.env.now();
                let chosen = client
                    .call(version, &SaslHandshakeRequest { mechanism: mechanism.into() })
                    .await;
                let message = plain::message(user, "wrong");
                match (chosen.error_code, version) {
                    (0, 0) => {
                        client.send(&framed(&message)).await;
                        assert!(client.is_closed().await);
                    }
                    (0, _) => assert_eq!(authenticate(&mut client, &message).await.error_code, 58),
                    (code, _) => assert_eq!(code, 33),
                }
                assert_eq!((node.env.now() - began).as_secs(), 5, "{mechanism} v{version}");
            }
        }
    });
}

/// Goal: a client can read its refusal before it sees the close.
#[test]
fn the_connection_is_closed_a_while_after_a_refusal() {
    on_sim(async |place| {
        let node = start(&place, &[]).await;
        let mut client = connect(&node).await;
        client.call(1, &SaslHandshakeRequest { mechanism: "PLAIN".into() }).await;
        assert_eq!(authenticate(&mut client, &plain::message("ann", "wrong")).await.error_code, 58);
        let refused_at = node.env.now();
        assert!(client.is_closed().await);
        assert!((50..200).contains(&(node.env.now() - refused_at).as_millis()));
    });
}
