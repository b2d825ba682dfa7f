//! Tests clients that do not authenticate.

use std::time::Duration;

use ottla_env::Env;
use ottla_protocol::messages::{
    ApiVersionsRequest, MetadataRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
};

use super::{Stage, as_ann};
use crate::world::{Client, Place, on_sim};

pub(super) async fn stranger<E: Env>(place: &Place<E>) -> Client<E> {
    Client::open(&place.env, (place.ip, 9094).into()).await
}

/// Tries a wrong password. `None` if the node does not listen.
pub(super) async fn guess<E: Env>(place: &Place<E>) -> Option<i16> {
    let mut client = stranger(place).await;
    client.try_call(1, &SaslHandshakeRequest { mechanism: "PLAIN".into() }).await?;
    let auth_bytes = b"\0ann\0canary"[..].into();
    let answer =
        client.call(2, &SaslAuthenticateRequest { auth_bytes, ..Default::default() }).await;
    assert!(client.is_closed().await);
    Some(answer.error_code)
}

#[test]
fn a_login_is_limited_in_time_and_in_requests() {
    on_sim(async |place| {
        let (_node, mut stage) = Stage::start(&place).await;
        for (pause, expected) in [(0, 16), (7, 5)] {
            let mut client = stranger(&place).await;
            let mut answers = 0;
            while answers < 99 && client.try_call(0, &ApiVersionsRequest::default()).await.is_some()
            {
                answers += 1;
                place.env.sleep(Duration::from_secs(pause)).await;
            }
            assert_eq!(answers, expected);
        }
        assert!(stage.admin.try_call(12, &MetadataRequest::default()).await.is_some());
    });
}

#[test]
fn strangers_take_neither_the_connections_nor_the_memory_of_users() {
    on_sim(async |place| {
        let limits = [("max.connections", "40"), ("ottla.memory.budget", "4194304")];
        let (_node, _stage) = Stage::start_with(&place, &limits).await;
        let mut crowd = Vec::new();
        for _ in 0..200 {
            let mut client = stranger(&place).await;
            client.send(&[&65_000_i32.to_be_bytes()[..], &[0; 60_000]].concat()).await;
            crowd.push(client);
        }
        let began = place.env.now();
        as_ann(stranger(&place).await).await.call(12, &MetadataRequest::default()).await;
        assert!(crowd[0].is_closed().await);
        assert_eq!((place.env.now() - began).as_secs(), 0, "no time limit had to pass");
    });
}

#[test]
fn an_address_with_many_failed_logins_is_slowed_down_and_the_right_password_gets_in() {
    on_sim(async |place| {
        let (_node, _stage) =
            Stage::start_with(&place, &[("ottla.login.failures.per.ip", "1")]).await;
        for _ in 0..11 {
            assert_eq!(guess(&place).await, Some(58));
        }
        let began = place.env.now();
        for _ in 0..30 {
            assert_eq!(guess(&place).await, Some(58));
        }
        assert!(place.env.now() - began >= Duration::from_secs(20));
        as_ann(stranger(&place).await).await;
    });
}

#[test]
fn a_byte_now_and_then_does_not_keep_memory() {
    on_sim(async |place| {
        let node = place.start(&[("ottla.memory.budget", "4194304")]).await;
        for _ in 0..20 {
            let mut client = node.connect().await;
            let env = place.env.clone();
            client.send(&[&60_000_i32.to_be_bytes()[..], &[0; 50_000]].concat()).await;
            place.env.spawn("trickle", async move {
                loop {
                    env.sleep(Duration::from_secs(1)).await;
                    client.send(&[0]).await;
                }
            });
        }
        place.env.sleep(Duration::from_secs(1)).await;
        assert!(node.connect().await.try_call(0, &ApiVersionsRequest::default()).await.is_some());
    });
}
