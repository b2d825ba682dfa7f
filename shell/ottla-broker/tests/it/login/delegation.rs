//! Tests delegation tokens in simulated time. `conformance/security` checks the responses of their APIs.

use std::time::Duration;

use ottla_client::admin::TokenListing;
use ottla_client::{Admin, ClientOptions, Login, LoginMechanism};
use ottla_env::Env;
use ottla_env::sim::SimEnv;
use ottla_protocol::{ErrorCode, Str};
use ottla_sasl::scram::{ClientStart, ScramMechanism};

use super::{authenticate, connect, handshake, is_served, start};
use crate::settings::outcomes;
use crate::world::{Client, Node, on_sim};

pub(super) const SECRET: &str = "delegation.token.secret.key";

pub(super) async fn as_bob(node: &Node<SimEnv>) -> Admin<SimEnv> {
    let options = ClientOptions::new(&node.broker.local_addrs()[1].1.to_string());
    let login =
        Login { mechanism: LoginMechanism::Plain, user: "bob".into(), password: "b".into() };
    Admin::new(ottla_client::Client::connect_as(node.env.clone(), options, login).await.unwrap())
}

/// Logs in with a delegation token, and runs `meanwhile` between the two SCRAM messages of the login.
pub(super) async fn log_in(
    node: &Node<SimEnv>,
    token: &TokenListing,
    meanwhile: impl Future,
) -> Option<Client<SimEnv>> {
    let mut client = connect(node).await;
    handshake(&mut client, "SCRAM-SHA-256").await;
    let first = ClientStart::new(ScramMechanism::Sha256, &token.id, "nonce").with_token();
    let challenge = authenticate(&mut client, first.message.as_bytes()).await;
    meanwhile.await;
    let last = first.prove(&token.hmac.password(), &challenge.auth_bytes).unwrap();
    (authenticate(&mut client, last.message.as_bytes()).await.error_code == 0).then_some(client)
}

#[test]
fn a_token_that_ends_during_a_login_is_refused_and_swept() {
    on_sim(async |place| {
        let node =
            start(&place, &[(SECRET, "s"), ("delegation.token.expiry.check.interval.ms", "60000")])
                .await;
        let admin = as_bob(&node).await;
        let life = Duration::from_secs(10);
        let short = admin.create_token(None, &[], Some(life)).await.unwrap();
        let long = admin.create_token(None, &["ann".into()], None).await.unwrap();
        let mut session = log_in(&node, &short, async {}).await.unwrap();
        assert!(is_served(&mut session).await);
        assert!(log_in(&node, &short, node.env.sleep(life)).await.is_none());
        assert!(!is_served(&mut session).await);
        assert_eq!(admin.list_tokens().await.unwrap().len(), 2);
        node.env.sleep(Duration::from_secs(60)).await;
        assert_eq!(admin.list_tokens().await.unwrap(), std::slice::from_ref(&long));
        assert!(log_in(&node, &long, admin.expire_token(&long.hmac, None)).await.is_none());
        let crowded = admin.create_token(None, &vec![Str::from("ann"); 33], None).await;
        assert_eq!(crowded.unwrap_err().code(), Some(ErrorCode::PolicyViolation));
    });
}

#[test]
fn a_token_outlasts_snapshots_and_restarts_but_not_its_secret() {
    on_sim(async |place| {
        let snapshots = ("metadata.log.max.record.bytes.between.snapshots", "1");
        let mut node = start(&place, &[(SECRET, "s"), snapshots]).await;
        let token = as_bob(&node)
            .await
            .create_token(Some(&"eve".into()), &["ann".into()], None)
            .await
            .unwrap();
        node.env.sleep(Duration::from_secs(5)).await;
        for secret in ["s", "other", ""] {
            node.broker.shutdown().await;
            node = start(&place, &[(SECRET, secret)]).await;
            assert_eq!(log_in(&node, &token, async {}).await.is_some(), secret == "s");
            assert_eq!(
                as_bob(&node).await.list_tokens().await == Ok(vec![token.clone()]),
                secret == "s"
            );
        }
        let admin = as_bob(&node).await;
        for error in [
            admin.create_token(None, &[], None).await.unwrap_err(),
            admin.renew_token(&token.hmac, None).await.unwrap_err(),
            admin.expire_token(&token.hmac, None).await.unwrap_err(),
            admin.list_tokens().await.unwrap_err(),
        ] {
            assert_eq!(error.code(), Some(ErrorCode::DelegationTokenAuthDisabled));
        }
    });
}

#[test]
fn an_open_connection_gets_no_token_once_its_password_is_gone() {
    for is_deleted in [true, false] {
        on_sim(async |place| {
            let node = start(&place, &[(SECRET, "s")]).await;
            let bob = as_bob(&node).await;
            let name = Str::from("eve");
            bob.set_password(&name, "e").await.unwrap();
            let options = ClientOptions::new(&node.broker.local_addrs()[1].1.to_string());
            let login = Login {
                mechanism: LoginMechanism::Scram512,
                user: "eve".into(),
                password: "e".into(),
            };
            let eve = Admin::new(
                ottla_client::Client::connect_as(node.env.clone(), options, login).await.unwrap(),
            );
            let token = eve.create_token(None, &[], None).await.unwrap();
            match is_deleted {
                true => bob.delete_user(&bob.list_users().await.unwrap()[0]).await.unwrap(),
                false => bob.set_password(&name, "other").await.unwrap(),
            }
            assert!(eve.create_token(None, &[], None).await.is_err());
            assert!(eve.renew_token(&token.hmac, None).await.is_err());
            assert_eq!(log_in(&node, &token, async {}).await.is_some(), !is_deleted);
            assert_eq!(bob.list_tokens().await.unwrap(), [], "the token is not his");
        });
    }
}

#[test]
fn a_token_lives_as_long_as_the_keys_say() {
    for key in ["delegation.token.expiry.time.ms", "delegation.token.max.lifetime.ms"] {
        let works = outcomes(key, ["60000", "10000"], &[(SECRET, "s")], async |place, settings| {
            let node = start(place, settings).await;
            let token = as_bob(&node).await.create_token(None, &[], None).await.unwrap();
            node.env.sleep(Duration::from_secs(30)).await;
            log_in(&node, &token, async {}).await.is_some()
        });
        assert_eq!(works, [true, false], "{key}");
    }
}
