//! Access control of the HTTP server: anonymous callers, cross-site requests, and users.

use super::client::WebResponse;
use super::{JSON_RECORDS, WebNode, until};

#[test]
fn only_a_loopback_address_of_an_unguarded_node_is_open_without_a_setting() {
    let both = "ottla.http.listen=127.0.0.1:0, http://0.0.0.0:0";
    let acls = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    for (settings, expected) in [
        (&[both][..], [200, 401]),
        (&[both, acls], [401, 401]),
        (&[both, acls, "ottla.http.anonymous.enable=true"], [200, 200]),
    ] {
        let node = WebNode::start(settings);
        let statuses = |path: &str| {
            let clients = node
                .addresses
                .iter()
                .map(|address| super::WebClient { address: address.clone(), headers: Vec::new() });
            clients.map(|client| client.get(path).status).collect::<Vec<_>>()
        };
        assert_eq!(statuses("/topics"), expected, "{settings:?}");
        assert_eq!([statuses("/metrics"), statuses("/readyz")], [[200; 2]; 2]);
    }
}

#[test]
fn with_an_authorizer_the_series_that_name_topics_need_a_login() {
    let settings = [
        "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0",
        "sasl.enabled.mechanisms=SCRAM-SHA-512",
        r#"ottla.scram.first.users=user_ann="a" user_bob="b""#,
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS;User:ann",
    ];
    let node = WebNode::start(&settings);
    node.run("topic create payroll");
    let ann = node.client().login("ann", "a");
    let complete = |page: &str| page.contains("ottla_metrics_withheld_series{page=\"node\"} 0");
    let page = ann.get("/metrics").text();
    assert!(page.contains("payroll") && complete(&page), "{page}");
    for client in [node.client(), node.client().login("bob", "b"), node.client().login("ann", "x")]
    {
        let page = client.get("/metrics").text();
        assert!(page.contains("ottla_ready") && !page.contains("payroll") && !complete(&page));
        assert!(!client.get("/metrics/cluster").text().contains("payroll"));
    }

    let node =
        WebNode::start(&[&settings[..], &["ottla.http.plaintext.login.enable=false"]].concat());
    let ann = node.client().login("ann", "a");
    assert_eq!(["/topics", "/metrics"].map(|path| ann.get(path).status), [403; 2]);
    assert_eq!(["/topics", "/metrics"].map(|path| node.client().get(path).status), [403, 200]);
}

#[test]
fn a_closed_console_names_its_variable_and_asks_for_no_password() {
    const VARIABLE: &str = "OTTLA_HTTP_ANONYMOUS_ENABLE=true";
    let everywhere = "ottla.http.listen=0.0.0.0:0";
    let acls = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let logins = [
        everywhere,
        "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0",
        "sasl.enabled.mechanisms=SCRAM-SHA-512",
    ];
    // Each case has the settings, the status, and whether the console is closed to everybody.
    for (settings, status, is_closed) in [
        (&[everywhere][..], 401, true),
        (&[acls], 401, true),
        (&logins, 401, false),
        (&[everywhere, "ottla.http.anonymous.enable=true"], 200, false),
        (&[], 200, false),
    ] {
        let node = WebNode::start(settings);
        let browser = node.client().with("Accept: text/html").with("User-Agent: Mozilla/5.0");
        let mut page = browser.get("/console/topics");
        assert_eq!(page.status, status, "{settings:?}");
        let text = page.text();
        let says = [VARIABLE, "The console is closed"].map(|part| text.contains(part));
        assert_eq!(says, [is_closed; 2], "{text}");
        let asks = |response: &WebResponse| response.header("www-authenticate").is_some();
        let prompts = [asks(&page), asks(&browser.get("/subjects"))];
        assert_eq!(prompts, [status == 401 && !is_closed; 2], "{settings:?}");

        let mut of_program = node.client().get("/subjects");
        assert_eq!((of_program.status, asks(&of_program)), (status, status == 401));
        assert_eq!(of_program.text().contains(r#""error_code":40101"#), status == 401);
    }
}

#[test]
fn pages_of_other_sites_get_nothing() {
    let node = WebNode::start(&[
        "ottla.http.allowed.origins=https://shop.example",
        "ottla.http.allowed.hosts=kafka.example",
    ]);
    let own = format!("Origin: http://{}", node.addresses[0]);
    // Each case has the request headers, and the expected statuses of a data route and of the metrics route.
    for (headers, expected) in [
        (&[own.as_str()][..], [200, 200]),
        (&["Origin: https://shop.example"], [200, 200]),
        (&["Origin: https://other.example"], [403, 403]),
        (&["Origin: null"], [403, 403]),
        (&["Sec-Fetch-Site: cross-site", "Sec-Fetch-Dest: script"], [403, 403]),
        (&["Sec-Fetch-Site: cross-site", "Sec-Fetch-Dest: document"], [403, 200]),
        (
            &["Host: other.example", "Origin: http://other.example", "Accept-Language: en"],
            [403, 403],
        ),
        (&["Host: other.example:9404"], [403, 200]),
        (&["Host: kafka.example:9404", "User-Agent: Mozilla/5.0"], [200, 200]),
        (&["Host: schema-registry:8081"], [200, 200]),
        (&["Host: [::1]:9404"], [200, 200]),
    ] {
        let client = headers.iter().fold(node.client(), |client, header| client.with(header));
        // Read each response to its end, because an abandoned scrape would still occupy its slot in the queue.
        for (path, status) in ["/topics", "/metrics"].into_iter().zip(expected) {
            client.get(path).expect(status);
        }
    }
    let probe = node.client().with("Host: other.example").with("User-Agent: Mozilla/5.0 (probe)");
    assert_eq!(["/readyz", "/metrics"].map(|path| probe.get(path).status), [200, 403]);
    let asking = node
        .client()
        .with("Origin: https://shop.example")
        .with("Access-Control-Request-Headers: content-type");
    let answer = asking.send("OPTIONS", "/topics/t", "");
    assert_eq!(
        ["origin", "methods", "headers"]
            .map(|name| answer.header(&format!("access-control-allow-{name}"))),
        [Some("https://shop.example"), Some("get, head, post"), Some("content-type")]
    );
}

#[test]
fn eight_scrapes_at_once_all_get_their_page() {
    let node = WebNode::start(&[]);
    let client = node.client();
    let ask = |_| {
        let mut stream = client.connect();
        let request = client.ask(&mut stream, "GET", "/metrics", "");
        (stream, request)
    };
    let asked: Vec<_> = (0..8).map(ask).collect();
    // The node may answer the scrapes in any order, so read them in parallel.
    std::thread::scope(|scope| {
        for (stream, request) in asked {
            scope.spawn(|| WebResponse::read(stream, request).expect(200));
        }
    });
}

#[test]
fn strangers_displace_neither_a_caller_nor_a_health_check_and_bodies_have_a_limit() {
    let node = WebNode::start(&["ottla.memory.budget=16777216"]);
    let client = node.client();
    let mut first = client.get("/topics");
    assert_eq!(first.text(), "[]");
    let _silent: Vec<_> = (0..300).map(|_| client.connect()).collect();
    client.get("/readyz").expect(200);
    client.send_on(first.stream, "GET", "/topics", "").expect(200);
    let large = format!(r#"{{"records":[{{"value":"{}"}}]}}"#, "a".repeat(2 << 20));
    assert_eq!(client.with(JSON_RECORDS).send("POST", "/topics/t", &large).refusal(), 413);
}

#[test]
fn a_scram_login_ends_with_its_password_and_failures_are_limited() {
    let node = WebNode::start(&[
        "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0",
        "sasl.enabled.mechanisms=SCRAM-SHA-512",
        r#"ottla.scram.first.users=user_ann="her:pass" user_bob="his""#,
        "ottla.login.failures.per.ip=1",
        "connection.failed.authentication.delay.ms=0",
        "quota.window.size.seconds=2",
    ]);
    let ann = node.client().login("ann", "her:pass");
    let bob = node.client().login("bob", "his");
    assert_eq!(
        node.client().get("/topics").header("www-authenticate"),
        Some(r#"basic realm="ottla", charset="utf-8""#)
    );
    let [mut of_ann, mut of_bob] = [&ann, &bob].map(|client| client.get("/topics"));
    assert_eq!([of_ann.text(), of_bob.text()], ["[]", "[]"]);
    node.run("user delete bob");
    bob.send_on(of_bob.stream, "GET", "/topics", "").expect(401);
    let guess = node.client().with("Authorization: Bearer x");
    // Guesses that come one after another only wait. Many at once make the wait too long, and then even a cached correct password
    // must be rejected, so that a guess learns nothing. A connection that is already logged in continues.
    until("a refusal of the right password", || {
        let asked = Vec::from_iter((0..40).map(|_| {
            let mut stream = guess.connect();
            let request = guess.ask(&mut stream, "GET", "/topics", "");
            (stream, request)
        }));
        for (stream, request) in asked {
            assert!([401, 429].contains(&WebResponse::read(stream, request).status));
        }
        (ann.get("/topics").status == 429).then_some(())
    });
    ann.send_on(of_ann.stream, "GET", "/topics", "").expect(200);
}

#[test]
fn a_star_among_the_origins_lets_no_form_use_the_login_of_a_browser() {
    let node = WebNode::start(&[
        "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0",
        "sasl.enabled.mechanisms=SCRAM-SHA-512",
        r#"ottla.scram.first.users=user_ann="p""#,
        "ottla.http.allowed.origins=*",
    ]);
    let page = node.client().login("ann", "p").with("Origin: https://other.example");
    for (header, status) in [
        ("Accept: */*", 403),
        ("Content-Type: text/plain; a=application/json", 403),
        ("Content-Type: Application/X-WWW-Form-Urlencoded", 403),
        ("Content-Type: application/json", 200),
    ] {
        page.with(header).send("POST", "/consumers/g", "{}").expect(status);
    }
}

#[test]
fn only_a_body_with_records_may_be_large() {
    let node = WebNode::start(&[]);
    let client = node.client().with(JSON_RECORDS);
    let body = format!(r#"{{"records":[{{}}],"other":[{}0]}}"#, "0,".repeat(1 << 19));
    client.send("POST", "/topics/t", &body).expect(200);
    assert_eq!(client.send("POST", "/consumers/g", &body).refusal(), 413);
}
