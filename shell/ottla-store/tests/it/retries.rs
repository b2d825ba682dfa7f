//! A server on loopback that fails some requests, as stores and their gateways do.

use std::sync::Arc;

use ottla_env::os::{self, OsEnv};
use ottla_env::store::{ObjectPart, Store, StoreFault, list_page};
use ottla_env::{Env, Listener};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::refusals::variables;

const SILENCE: &str = "";
const OBJECT: &str = "HTTP/1.1 200 OK\r\nconnection: close\r\netag: \"1\"\r\nlast-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n\
                      content-length: 2\r\n\r\nok";
const SLOW_DOWN: &str = "HTTP/1.1 503 X\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
const BARE_404: &str =
    "HTTP/1.1 404 X\r\nconnection: close\r\ncontent-length: 18\r\n\r\n404 page not found";
const LISTING: &str = "HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n<ListBucketResult><Contents><Key>a/x/1</Key><Size>1</Size>\
                       <LastModified>2026-01-01T00:00:00.000Z</LastModified></Contents></ListBucketResult>";

/// A store whose requests get these answers, in their order.
async fn store_with(env: &OsEnv, answers: &'static [&'static str]) -> Arc<dyn Store> {
    let listener = env.listen(([127, 0, 0, 1], 0).into()).await.unwrap();
    let variables = variables(listener.local_addr().unwrap());
    drop(env.spawn("server", async move {
        let mut unanswered = Vec::new();
        for answer in answers {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                assert!(stream.read_buf(&mut request).await.unwrap() > 0);
            }
            stream.write_all(answer.as_bytes()).await.unwrap();
            unanswered.extend((*answer == SILENCE).then_some(stream));
        }
    }));
    ottla_store::open(env, "s3://bucket/a", &variables).unwrap()
}

#[test]
fn a_lost_request_a_refusal_and_a_gateway_cost_no_call() {
    let run = os::run(Some(1), async |env| {
        let store = store_with(&env, &[SILENCE, SLOW_DOWN, SLOW_DOWN, BARE_404, OBJECT]).await;
        assert_eq!(store.get("x", ObjectPart::Whole).await.unwrap(), "ok");
    });
    run.unwrap();
}

#[test]
fn a_bare_404_is_no_missing_object_and_a_repeated_name_is_left_out() {
    let run = os::run(Some(1), async |env| {
        let store = store_with(&env, &[BARE_404, LISTING]).await;
        let error = store.get("x", ObjectPart::Whole).await.unwrap_err();
        assert!(error.fault == StoreFault::Failed && error.text.contains("gateway"), "{error}");
        assert!(list_page(&*store, "x", Some("x/2"), 1).await.unwrap().is_empty());
    });
    run.unwrap();
}
