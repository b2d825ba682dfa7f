//! Tests what ends when a user is deleted, and what goes on.

use ottla_client::admin::{ConfigChange, Resource, UserListing};
use ottla_client::{Admin, ClientOptions, Login, LoginMechanism};
use ottla_env::sim::SimEnv;
use ottla_protocol::messages::AlterUserScramCredentialsRequest;
use ottla_protocol::messages::alter_user_scram_credentials_request::ScramCredentialDeletion;
use ottla_protocol::{ErrorCode, Str};
use ottla_sasl::plain;
use ottla_sasl::scram::{ClientStart, ScramMechanism};

use super::delegation::{SECRET, as_bob, log_in};
use super::{authenticate, connect, handshake, is_served, start};
use crate::world::{Client, Node, on_sim};

async fn by_scram(node: &Node<SimEnv>, user: &str, password: &str) -> Client<SimEnv> {
    let mut client = connect(node).await;
    handshake(&mut client, "SCRAM-SHA-512").await;
    let first = ClientStart::new(ScramMechanism::Sha512, user, "nonce");
    let challenge = authenticate(&mut client, first.message.as_bytes()).await;
    let last = first.prove(password, &challenge.auth_bytes).unwrap();
    assert_eq!(authenticate(&mut client, last.message.as_bytes()).await.error_code, 0);
    client
}

async fn admin(
    node: &Node<SimEnv>,
    mechanism: LoginMechanism,
    user: &str,
    password: &str,
) -> Admin<SimEnv> {
    let options = ClientOptions::new(&node.broker.local_addrs()[1].1.to_string());
    let login = Login { mechanism, user: user.into(), password: password.into() };
    Admin::new(ottla_client::Client::connect_as(node.env.clone(), options, login).await.unwrap())
}

fn deletion(names: &[&'static str]) -> AlterUserScramCredentialsRequest {
    let deletions = names.iter().flat_map(|name| {
        ScramMechanism::ALL.map(|mechanism| ScramCredentialDeletion {
            name: Str::from(*name),
            mechanism: mechanism.code(),
            ..Default::default()
        })
    });
    AlterUserScramCredentialsRequest { deletions: deletions.collect(), ..Default::default() }
}

#[test]
fn a_deletion_closes_her_connections_and_a_new_password_closes_nothing() {
    on_sim(async |place| {
        let node = start(&place, &[(SECRET, "s")]).await;
        let bob = as_bob(&node).await;
        for name in ["eve", "zoe"] {
            bob.set_password(&name.into(), "old").await.unwrap();
        }
        let as_eve = admin(&node, LoginMechanism::Scram512, "eve", "old").await;
        let token = as_eve.create_token(None, &[], None).await.unwrap();
        let mut by_token = log_in(&node, &token, async {}).await.unwrap();
        let mut eve = by_scram(&node, "eve", "old").await;
        let mut zoe = by_scram(&node, "zoe", "old").await;
        bob.set_password(&"eve".into(), "new").await.unwrap();
        assert!(is_served(&mut eve).await && is_served(&mut by_token).await);
        assert_eq!(
            node.connect().await.call(0, &deletion(&["eve"])).await.results[0].error_code,
            0
        );
        assert!(!is_served(&mut eve).await && !is_served(&mut by_token).await);
        assert!(log_in(&node, &token, async {}).await.is_none());
        assert!(is_served(&mut zoe).await);
        // A user who deletes herself gets the response.
        assert_eq!(zoe.call(0, &deletion(&["zoe"])).await.results[0].error_code, 0);
        assert!(!is_served(&mut zoe).await);
    });
}

#[test]
fn a_user_of_the_settings_is_refused_alone_and_loses_her_tokens_once_she_has_left_them() {
    on_sim(async |place| {
        let node = start(&place, &[(SECRET, "s")]).await;
        let bob = as_bob(&node).await;
        for name in ["ann", "eve"] {
            bob.set_password(&name.into(), "word").await.unwrap();
        }
        let results = node.connect().await.call(0, &deletion(&["ann", "eve"])).await.results;
        let codes = Vec::from_iter(results.iter().map(|one| (&*one.user, one.error_code)));
        assert_eq!(codes, [("eve", 0), ("ann", ErrorCode::UnacceptableCredential.code())]);

        let token = bob.create_token(None, &[], None).await.unwrap();
        let mut by_plain = connect(&node).await;
        handshake(&mut by_plain, "PLAIN").await;
        authenticate(&mut by_plain, &plain::message("bob", "b")).await;
        let ann = admin(&node, LoginMechanism::Scram512, "ann", "word").await;
        let without_bob = ConfigChange::Set(
            "listener.name.login.plain.sasl.jaas.config".into(),
            "a.PlainLoginModule required user_ann=\"a\";".into(),
        );
        ann.alter_configs(&Resource::Broker(Some(1)), &[without_bob], false).await.unwrap();
        assert!(!is_served(&mut by_plain).await);
        let unlisted = UserListing { name: "bob".into(), mechanisms: vec!["SCRAM-SHA-512"] };
        ann.delete_user(&unlisted).await.unwrap();
        assert!(log_in(&node, &token, async {}).await.is_none());
        let again = ann.delete_user(&unlisted).await.unwrap_err();
        assert_eq!(again.code(), Some(ErrorCode::ResourceNotFound));
    });
}
