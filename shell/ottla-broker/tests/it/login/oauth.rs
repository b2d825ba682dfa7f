//! Tests OAUTHBEARER in simulated time: sessions that expire, keys that change, and an issuer that fails.
//! `conformance/security` tests invalid tokens.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ottla_client::{BearerLogin, ClientOptions, ClientSecurity, Connection, TokenLogin};
use ottla_env::sim::SimEnv;
use ottla_env::{Disk as _, Env, Listener as _};
use ottla_protocol::messages::SaslHandshakeRequest;
use ottla_sasl::oauth;
use parking_lot::Mutex;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::{authenticate, connect, is_served};
use crate::settings::outcomes;
use crate::world::{Client, Node, Place, on_sim};

fn pair(key: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[key; 32]).unwrap()
}

fn key_set(key: u8) -> String {
    let x = BASE64.encode(pair(key).public_key());
    json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": key.to_string(), "x": x}]}).to_string()
}

fn token(env: &SimEnv, key: u8, life_ms: i64) -> String {
    let expiry = (env.wall_ms() + life_ms) as f64 / 1000.0;
    let claims = json!({"name": "ann", "iss": "i", "aud": "a", "iat": 0, "exp": expiry});
    signed_token(key, claims)
}

fn signed_token(key: u8, claims: serde_json::Value) -> String {
    let parts = [json!({"alg": "EdDSA", "kid": key.to_string()}), claims];
    let signed = parts.map(|part| BASE64.encode(part.to_string())).join(".");
    format!("{signed}.{}", BASE64.encode(pair(key).sign(signed.as_bytes())))
}

/// A web server with one page. It hangs while the page is empty. `/moved` redirects to the page.
#[derive(Default)]
struct WebPage {
    answer: String,
    requests: usize,
}

async fn serve(place: &Place<SimEnv>) -> (Arc<Mutex<WebPage>>, String) {
    let listener = place.env.listen((place.ip, 80).into()).await.unwrap();
    let page = Arc::new(Mutex::new(WebPage::default()));
    let served = Arc::clone(&page);
    drop(place.env.spawn("issuer", async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            served.lock().requests += 1;
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n")
                && let Ok(byte) = stream.read_u8().await
            {
                head.push(byte);
            }
            let answer = match String::from_utf8_lossy(&head).contains(" /moved ") {
                true => redirect("page"),
                false => served.lock().answer.clone(),
            };
            let _gone = stream.write_all(answer.as_bytes()).await;
            let _gone = stream.read_to_end(&mut Vec::new()).await;
        }
    }));
    (page, format!("http://{}/page", place.ip))
}

fn redirect(location: &str) -> String {
    format!("HTTP/1.1 307 Moved\r\nlocation: {location}\r\ncontent-length: 0\r\n\r\n")
}

fn found(body: &str) -> String {
    format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

async fn start(place: &Place<SimEnv>, url: &str) -> Node<SimEnv> {
    let settings = [
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("sasl.oauthbearer.jwks.endpoint.url", url),
        ("sasl.oauthbearer.jwks.endpoint.refresh.ms", "60000"),
        ("sasl.oauthbearer.expected.issuer", "i"),
        ("sasl.oauthbearer.expected.audience", "a"),
        ("sasl.oauthbearer.sub.claim.name", "name"),
    ];
    super::start(place, &settings).await
}

fn put_keys(place: &Place<SimEnv>, text: &str) -> &'static str {
    place.env.disk().create_dir_all("/etc".as_ref()).unwrap();
    place.env.disk().replace_file("/etc/keys".as_ref(), text.as_bytes()).unwrap();
    "file:/etc/keys"
}

/// Authenticates with a token. Returns the session's lifetime in whole seconds, or the error code.
async fn show(client: &mut Client<SimEnv>, token: &str) -> Result<i64, i16> {
    client.call(1, &SaslHandshakeRequest { mechanism: "OAUTHBEARER".into() }).await;
    let answer = authenticate(client, &oauth::message(token, &[])).await;
    if answer.error_code == 0 {
        Ok(answer.session_lifetime_ms / 1000)
    } else {
        Err(answer.error_code)
    }
}

async fn accepts(node: &Node<SimEnv>, key: u8) -> bool {
    show(&mut connect(node).await, &token(&node.env, key, 60_000)).await.is_ok()
}

async fn pass(node: &Node<SimEnv>, seconds: u64) {
    node.env.sleep(Duration::from_secs(seconds)).await;
}

#[test]
fn a_session_ends_with_its_token() {
    on_sim(async |place| {
        let node = start(&place, put_keys(&place, &key_set(1))).await;
        let mut client = connect(&node).await;
        // The second token has expired, but within the tolerated clock skew.
        for life_ms in [10_500, -19_500] {
            assert_eq!(show(&mut client, &token(&node.env, 1, life_ms)).await, Ok(10));
            pass(&node, 9).await;
            assert!(is_served(&mut client).await);
        }
        pass(&node, 2).await;
        assert!(!is_served(&mut client).await);
        assert_eq!(show(&mut connect(&node).await, &token(&node.env, 1, -30_000)).await, Err(58));
    });
}

#[test]
fn a_changed_key_file_counts_unless_it_is_damaged() {
    on_sim(async |place| {
        let node = start(&place, put_keys(&place, &key_set(1))).await;
        for (text, expected) in
            [("{\"ke", [true, false]), (&key_set(2), [false, true]), ("{\"keys\":[]}", [false; 2])]
        {
            put_keys(&place, text);
            pass(&node, 15).await;
            assert_eq!([accepts(&node, 1).await, accepts(&node, 2).await], expected, "{text}");
        }
    });
}

#[test]
fn keys_follow_the_issuer_and_outlast_its_failures() {
    on_sim(async |place| {
        let (page, url) = serve(&place).await;
        let node = start(&place, &url).await;
        assert!(!accepts(&node, 1).await, "the node starts before its issuer");
        for key in [1, 2] {
            page.lock().answer = found(&key_set(key));
            pass(&node, 20).await;
            assert!(accepts(&node, key).await, "the first token of a new key gets in");
        }
        page.lock().answer = found(&key_set(3));
        pass(&node, 65).await;
        assert!(!accepts(&node, 2).await, "the refresh drops a withdrawn key");

        page.lock().requests = 0;
        for _ in 0..60 {
            assert!(!accepts(&node, 9).await);
        }
        assert!(page.lock().requests <= 7, "unknown keys do not flood the issuer");

        let moved = "HTTP/1.1 302 Found\r\nlocation: /other\r\ncontent-length: 0\r\n\r\n";
        for answer in ["", "SSH-2.0\r\n", moved, &found("<html>"), &found(&" ".repeat(2 << 20))] {
            *page.lock() = WebPage { answer: answer.to_owned(), requests: 0 };
            pass(&node, 65).await;
            assert!(accepts(&node, 3).await && page.lock().requests > 0);
        }
    });
}

#[test]
fn the_client_asks_its_issuer_once_for_each_lifetime() {
    on_sim(async |place| {
        let node = start(&place, put_keys(&place, &key_set(1))).await;
        let (page, url) = serve(&place).await;
        let value = |key: &str| match key.rsplit('.').next()? {
            "mechanism" => Some("OAUTHBEARER".to_owned()),
            "url" | "id" | "secret" => Some(url.clone()),
            _ => None,
        };
        let security = ClientSecurity::default().with_sasl(value, place.env.disk()).unwrap();
        let address = node.broker.local_addrs()[1].1.to_string();
        let options = ClientOptions::new(&address);
        for requests in [1, 1, 2] {
            page.lock().answer =
                found(&json!({"access_token": token(&node.env, 1, 100_000)}).to_string());
            Connection::open_with(&node.env, &address, &options, &security).await.unwrap();
            assert_eq!(page.lock().requests, requests);
            pass(&node, 45).await;
        }
        let own = BearerLogin::from_fn(move || token(&place.env, 1, 1000));
        let security = security.with_token(TokenLogin::Bearer(own));
        Connection::open_with(&node.env, &address, &options, &security).await.unwrap();
    });
}

#[test]
fn keys_may_stand_behind_a_redirect_and_tokens_may_be_large() {
    on_sim(async |place| {
        let (page, url) = serve(&place).await;
        page.lock().answer = found(&key_set(1));
        let node = start(&place, &url.replace("page", "moved")).await;
        let expiry = node.env.wall_ms() / 1000 + 60;
        for groups in [6000, 30_000] {
            let claims = json!({"name": "ann", "iss": "i", "aud": "a", "iat": 0, "exp": expiry, "groups": vec!["a-group"; groups]});
            let mut client = connect(&node).await;
            assert!(show(&mut client, &signed_token(1, claims)).await.is_ok(), "{groups}");
            assert!(is_served(&mut client).await);
        }
        let huge = TokenLogin::Bearer(BearerLogin::from_fn(|| "x".repeat(600 << 10)));
        let address = node.broker.local_addrs()[1].1.to_string();
        let options = ClientOptions::new(&address);
        let security = ClientSecurity::default().with_token(huge);
        let error =
            Connection::open_with(&node.env, &address, &options, &security).await.err().unwrap();
        assert!(matches!(error, ottla_client::Error::Disconnected { .. }), "{error}");
    });
}

#[test]
fn the_client_shows_the_error_of_its_issuer_and_keeps_its_secret() {
    on_sim(async |place| {
        let node = start(&place, put_keys(&place, &key_set(1))).await;
        let (page, url) = serve(&place).await;
        let value = |key: &str| match key.rsplit('.').next()? {
            "mechanism" => Some("OAUTHBEARER".to_owned()),
            "url" => Some(url.replace("page", "moved")),
            "id" | "secret" => Some("canary".to_owned()),
            _ => None,
        };
        let security = ClientSecurity::default().with_sasl(value, place.env.disk()).unwrap();
        let address = node.broker.local_addrs()[1].1.to_string();
        let options = ClientOptions::new(&address);
        let refusal =
            json!({"error": "invalid_scope", "error_description": "not for canary\u{1b}"});
        for (answer, expected) in [
            (
                found(&refusal.to_string()).replace("200 OK", "400 Bad"),
                r#"400 "invalid_scope: not for [hidden]\u{1b}""#,
            ),
            (redirect(&format!("http://{}:81/", place.ip)), "the secret goes to no other"),
            (redirect("/moved"), "more than 10 times"),
            ("SSH-2.0\r\n".to_owned(), "not HTTP"),
        ] {
            page.lock().answer = answer;
            let error = Connection::open_with(&node.env, &address, &options, &security)
                .await
                .err()
                .unwrap();
            assert!(error.to_string().contains(expected), "{error}");
        }
    });
}

/// Goal: each key of the checks of a token has its effect. Method: the token has a foreign issuer and audience, and has just expired.
#[test]
fn the_keys_decide_which_tokens_count() {
    let lenient = [
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("sasl.oauthbearer.jwks.endpoint.url", "file:/etc/keys"),
        ("sasl.oauthbearer.allow.unverified.issuer", "true"),
        ("sasl.oauthbearer.allow.unverified.audience", "true"),
        ("sasl.oauthbearer.sub.claim.name", "name,sub"),
    ];
    for (key, values) in [
        ("sasl.oauthbearer.allow.unverified.issuer", ["true", "false"]),
        ("sasl.oauthbearer.allow.unverified.audience", ["true", "false"]),
        ("sasl.oauthbearer.expected.issuer", ["i", "other"]),
        ("sasl.oauthbearer.expected.audience", ["a", "other"]),
        ("sasl.oauthbearer.clock.skew.seconds", ["60", "0"]),
        ("sasl.oauthbearer.sub.claim.name", ["name,sub", "name"]),
        ("ottla.oauthbearer.person.client.ids", ["other", "a"]),
    ] {
        let accepted = outcomes(key, values, &lenient, async |place, settings| {
            put_keys(place, &key_set(1));
            let Ok(node) = super::try_start(place, settings).await else { return false };
            let expiry = node.env.wall_ms() / 1000 - 5;
            let claims = json!({"sub": "app", "iss": "i", "aud": "a", "iat": 0, "exp": expiry});
            show(&mut connect(&node).await, &signed_token(1, claims)).await.is_ok()
        });
        assert_eq!(accepted, [true, false], "{key}");
    }
}
