//! A server on loopback that fails some requests, as stores and their gateways do.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};

use ottla_env::os::{self, OsEnv};
use ottla_env::store::{ObjectPart, Store, StoreFault, list_page, with_retries};
use ottla_env::{Env, Listener};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::refusals::variables;

const SILENCE: &str = "";
const OBJECT: &str = "HTTP/1.1 200 OK\r\nconnection: close\r\netag: \"1\"\r\nlast-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n\
                      content-length: 2\r\n\r\nok";
const SLOW_DOWN: &str = "HTTP/1.1 503 X\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
const BARE_404: &str =
    "HTTP/1.1 404 X\r\nconnection: close\r\ncontent-length: 18\r\n\r\n404 page not found";
const CONFLICT: &str =
    "HTTP/1.1 409 X\r\nconnection: close\r\n\r\n<Error><Code>OperationAborted</Code></Error>";
const LOCKED: &str = "HTTP/1.1 400 X\r\nconnection: close\r\n\r\n<Error><Code>InvalidRequest</Code><Message>Content-MD5 OR \
                      x-amz-checksum- HTTP header is required for Put Object requests with Object Lock parameters</Message></Error>";
const BEGUN: &str = "HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n<InitiateMultipartUploadResult><UploadId>7</UploadId>\
                     </InitiateMultipartUploadResult>";
const INVALID_PART: &str =
    "HTTP/1.1 400 X\r\nconnection: close\r\n\r\n<Error><Code>InvalidPart</Code></Error>";
const LISTING: &str = "HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n<ListBucketResult><Contents><Key>a/x/1</Key><Size>1</Size>\
                       <LastModified>2026-01-01T00:00:00.000Z</LastModified></Contents></ListBucketResult>";

/// A store whose requests get these answers, in their order.
async fn store_with(env: &OsEnv, answers: &'static [&'static str]) -> Arc<dyn Store> {
    recording_store_with(env, answers).await.0
}

/// Also returns the requests.
async fn recording_store_with(
    env: &OsEnv,
    answers: &'static [&'static str],
) -> (Arc<dyn Store>, Receiver<String>) {
    let (recorder, requests) = channel();
    let listener = env.listen(([127, 0, 0, 1], 0).into()).await.unwrap();
    let variables = variables(listener.local_addr().unwrap());
    drop(env.spawn("server", async move {
        let mut unanswered = Vec::new();
        for answer in answers {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = Vec::new();
            while !is_whole(&String::from_utf8_lossy(&request)) {
                assert!(stream.read_buf(&mut request).await.unwrap() > 0);
            }
            let _test_may_not_look = recorder.send(String::from_utf8(request).unwrap());
            stream.write_all(answer.as_bytes()).await.unwrap();
            unanswered.extend((*answer == SILENCE).then_some(stream));
        }
    }));
    (ottla_store::open(env, "s3://bucket/a", &variables).unwrap(), requests)
}

fn is_whole(request: &str) -> bool {
    let Some((head, body)) = request.split_once("\r\n\r\n") else { return false };
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    body.len() == length.map_or(0, |digits| digits.parse().unwrap())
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

#[test]
fn a_conflict_of_a_plain_write_is_retried() {
    let run = os::run(Some(1), async |env| {
        let store = store_with(&env, &[CONFLICT, OBJECT]).await;
        assert_eq!(with_retries(&env, 0, || store.put("x", "".into())).await, Ok(()));
    });
    run.unwrap();
}

#[test]
fn writes_have_a_checksum_once_the_bucket_has_asked_for_one() {
    let run = os::run(Some(1), async |env| {
        let has_checksum = |request: String| request.contains("x-amz-checksum-sha256:");
        let (store, requests) = recording_store_with(&env, &[LOCKED, OBJECT, OBJECT]).await;
        store.create("x", "1".into()).await.unwrap();
        store.put("y", "2".into()).await.unwrap();
        assert_eq!(Vec::from_iter(requests.try_iter().map(has_checksum)), [false, true, true]);

        let (store, requests) = recording_store_with(&env, &[BEGUN, LOCKED, BEGUN, OBJECT]).await;
        for expected in [Err(StoreFault::Failed), Ok(())] {
            let mut upload = store.begin_upload("x").await.unwrap();
            assert_eq!(upload.put_part("1".into()).await.map_err(|error| error.fault), expected);
        }
        assert!(has_checksum(requests.try_iter().last().unwrap()));
    });
    run.unwrap();
}

#[test]
fn an_upload_that_cannot_be_completed_is_aborted() {
    let run = os::run(Some(1), async |env| {
        let (store, requests) =
            recording_store_with(&env, &[BEGUN, OBJECT, INVALID_PART, OBJECT]).await;
        let mut upload = store.begin_upload("x").await.unwrap();
        upload.put_part("1".into()).await.unwrap();
        assert_eq!(upload.complete().await.unwrap_err().fault, StoreFault::Failed);
        assert!(requests.try_iter().last().unwrap().starts_with("DELETE /bucket/a/x?uploadId=7"));
    });
    run.unwrap();
}
