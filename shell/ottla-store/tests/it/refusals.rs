//! Wrong URLs, and the responses of a server on loopback that refuses everything.

use std::net::SocketAddr;

use ottla_env::os::{self, OsEnv};
use ottla_env::store::{ObjectPart, StoreFault};
use ottla_env::{Env, Listener};
use ottla_store::StoreVariables;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const SECRET: &str = "c2VjcmV0LXNlY3JldA==";

/// Keys for each cloud, and an endpoint on loopback.
pub(crate) fn variables(address: SocketAddr) -> StoreVariables {
    let endpoint = format!("http://{address}");
    let all = [
        ("AWS_ACCESS_KEY_ID", "id"),
        ("AWS_SECRET_ACCESS_KEY", SECRET),
        ("AWS_ENDPOINT_URL", &endpoint),
        ("GOOGLE_BEARER_TOKEN", SECRET),
        ("GOOGLE_BASE_URL", &endpoint),
        ("AZURE_STORAGE_ACCOUNT_NAME", "account"),
        ("AZURE_STORAGE_ACCOUNT_KEY", SECRET),
        ("AZURE_STORAGE_ENDPOINT", &endpoint),
    ];
    StoreVariables::new(all.map(|(name, value)| (name.to_owned(), value.to_owned())))
}

async fn refuse_with(env: &OsEnv, status: u16, code: &str) -> SocketAddr {
    let listener = env.listen(([127, 0, 0, 1], 0).into()).await.unwrap();
    let address = listener.local_addr().unwrap();
    let body = format!(
        "<Error><Code>{code}</Code><Message>for {SECRET}</Message><Request>quoted</Request></Error>"
    );
    let answer = format!(
        "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    drop(env.spawn("server", async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                assert!(stream.read_buf(&mut request).await.unwrap() > 0);
            }
            stream.write_all(answer.as_bytes()).await.unwrap();
        }
    }));
    address
}

#[test]
fn each_cloud_names_the_cause_and_no_secret() {
    let run = os::run(Some(1), async |env| {
        for (status, code, fault) in [
            (403, "SignatureDoesNotMatch", StoreFault::Denied),
            (403, "QuotaExceeded", StoreFault::Failed),
            (404, "NoSuchBucket", StoreFault::Unusable),
            (404, "ContainerNotFound", StoreFault::Unusable),
            (404, "NoSuchKey", StoreFault::Missing),
        ] {
            let variables = variables(refuse_with(&env, status, code).await);
            for url in ["s3://bucket/a", "gs://bucket/a", "az://bucket/a"] {
                let store = ottla_store::open(&env, url, &variables).unwrap();
                let read = store.get("x", ObjectPart::Whole).await.unwrap_err();
                for error in [read, store.list("x", None, 1).await.unwrap_err()] {
                    assert_eq!(error.fault, fault, "{url}: {error}");
                    assert!(
                        error.text.contains(&format!("{code}: for [hidden]")),
                        "{url}: {error}"
                    );
                    assert!(!error.text.contains("quoted"));
                }
            }
        }
    });
    run.unwrap();
}

#[test]
fn a_wrong_url_is_refused_without_its_secret() {
    let run = os::run(Some(1), async |env| {
        let variables = variables(refuse_with(&env, 403, "AccessDenied").await);
        for (url, advice) in [
            ("s3://id:hunter2@bucket/a", "no login"),
            ("az://bucket/a?sig=hunter2", "no query"),
            ("https://id:hunter2@localhost/a", "AWS_ENDPOINT_URL"),
            ("s3:/bucket", "write s3://"),
            ("S3:/bucket", "write s3://"),
            ("s3//bucket/a", "write s3://"),
            ("s3://", "no bucket"),
            ("file://relative", "absolute"),
            ("", "no folder"),
        ] {
            let text = ottla_store::open(&env, url, &variables).err().unwrap();
            assert!(text.contains(advice) && !text.contains("hunter2"), "{text}");
        }
    });
    run.unwrap();
}

#[test]
fn a_full_store_says_so() {
    let run = os::run(Some(1), async |env| {
        let variables = variables(refuse_with(&env, 507, "XMinioStorageFull").await);
        let store = ottla_store::open(&env, "s3://bucket/a", &variables).unwrap();
        let error = store.put("x", "".into()).await.unwrap_err();
        assert_eq!(error.fault, StoreFault::Failed);
        assert_eq!(error.text, "the store answers 507 Insufficient Storage (make room)");
    });
    run.unwrap();
}

#[test]
fn other_programs_get_a_url_of_azure_that_they_know() {
    let run = os::run(Some(1), async |env| {
        let variables = variables(refuse_with(&env, 403, "AccessDenied").await);
        let url = |url| ottla_store::open_shared(&env, url, &variables).unwrap().url().to_owned();
        assert_eq!(url("az://shop/a/b/"), "abfss://shop@account.dfs.core.windows.net/a/b");
        assert_eq!(url("az://shop"), "abfss://shop@account.dfs.core.windows.net");
        assert_eq!(url("s3://shop/a"), "s3://shop/a");
    });
    run.unwrap();
}
