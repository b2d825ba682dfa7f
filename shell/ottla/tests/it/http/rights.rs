//! Tests the authorization of every route in the OpenAPI document. Each is called without a login, with all rights except the one
//! that the document names for it, and with that right.

use ottla_client::{ClientOptions, Connection, Login, LoginMechanism};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::{CreateTopicsRequest, EnvelopeRequest};
use serde_json::{Value, json};

use super::client::WebClient;
use super::{JSON_RECORDS, WebNode, until, write_numbers};

const OPERATIONS: [&str; 7] =
    ["READ", "WRITE", "DESCRIBE", "ALTER", "DELETE", "DESCRIBE_CONFIGS", "ALTER_CONFIGS"];
const RESOURCES: [(&str, &str); 3] =
    [("topic", "secret"), ("group", "secret"), ("cluster", "kafka-cluster")];

const SCHEMA: &str = r#"{"type":"fixed","name":"secret","size":1}"#;

#[test]
fn every_route_of_one_node_needs_its_right() {
    check_all_routes(&start(None));
}

#[test]
fn on_three_nodes_every_broker_sees_the_caller() {
    let first = start(None);
    let nodes = [start(Some(&first)), start(Some(&first)), first];
    check_all_routes(&nodes[0]);
    let admin = user(&nodes[0], "admin");
    let nobody = user(&nodes[0], "nobody");
    nodes[0].create_topic(&admin, "spread", 3);
    allow(&nodes[0], "nobody", "ALLOW", "WRITE", ("topic", "spread"));
    write_numbers(&nobody, "spread", 0..3, 3);
    for node in &nodes[1..] {
        let audit = node.file_with("audit", "User:nobody");
        let line = audit.lines().find(|line| line.contains("User:nobody")).unwrap();
        assert!(line.contains("over HTTP, through User:admin"), "{line}");
    }
    allow(&nodes[0], "nobody", "ALLOW", "READ", ("topic", "spread"));
    let mut read =
        super::events::EventReader::open(&nobody, "/topics/spread/events?from=earliest").values(3);
    read.sort_unstable();
    assert_eq!(read, [0, 1, 2]);
    // A user who sends the broker's impersonation message does not gain another identity.
    let answer = create_topic_as(&nodes[1], "nobody", b"\x05User\x06admin");
    assert_eq!(answer, Some(ErrorCode::ClusterAuthorizationFailed.code()));
    assert_eq!(create_topic_as(&nodes[1], "admin", b"\x06Ottla\x05node"), None);
}

/// Logs in as `user`, and sends the message with which a broker impersonates `principal`. If that is accepted, it creates a topic
/// named after the user. Returns the error code of the impersonation, or `None` if the node closes the connection.
fn create_topic_as(node: &WebNode, user: &str, principal: &[u8]) -> Option<i16> {
    let login = Login { mechanism: LoginMechanism::Plain, user: user.into(), password: "p".into() };
    let envelope = EnvelopeRequest {
        request_principal: Some([b"\0\0", principal, b"\0\0"].concat().into()),
        client_host_address: vec![127, 0, 0, 1].into(),
        ..Default::default()
    };
    let topic = CreatableTopic {
        name: user.to_owned().into(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let creation =
        CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, ..Default::default() };
    let address = node.node.address.to_string();
    let code = ottla_env::os::run(Some(1), async |env| {
        let connection =
            Connection::open_as(&env, &address, &ClientOptions::default(), &login).await.unwrap();
        let code = connection.call_unlisted(&envelope, 0).await.ok()?.error_code;
        if code == 0 {
            connection.call_unlisted(&creation, 5).await.unwrap();
        }
        Some(code)
    });
    code.unwrap()
}

#[test]
fn without_an_authorizer_only_the_user_of_the_brokers_can_name_a_caller() {
    let node = start_with(None, "");
    for (user, logged) in [("nobody", "User:nobody"), ("admin", "User:ann")] {
        assert_eq!(create_topic_as(&node, user, b"\x05User\x04ann"), Some(0));
        let resource = format!("TOPIC:{user}");
        let audit = node.file_with("audit", &resource);
        let line = audit.lines().find(|line| line.contains(&resource)).unwrap();
        assert_eq!(serde_json::from_str::<Value>(line).unwrap()["principal"], logged);
    }
}

#[test]
fn a_record_shows_only_the_schemas_that_its_reader_may_see() {
    let node = start(None);
    let admin = user(&node, "admin");
    let nobody = user(&node, "nobody");
    node.create_topic(&admin, "t", 1);
    allow(&node, "nobody", "ALLOW", "READ", ("topic", "t"));
    for (subject, field) in [("wages-value", "salary"), ("t-value", "own")] {
        let text = format!("syntax = \"proto3\"; message M {{ bool {field} = 1; }}");
        let body = json!({"schema": text, "schemaType": "PROTOBUF"}).to_string();
        admin.send("POST", &format!("/subjects/{subject}/versions"), &body).expect(200);
    }
    // The values are empty messages with the schema ids 1 and 2.
    let records = r#"{"records":[{"value":"AAAAAAEA"},{"value":"AAAAAAIA"}]}"#;
    let binary = "Content-Type: application/vnd.kafka.binary.v2+json";
    admin.with(binary).send("POST", "/topics/t", records).expect(200);
    for (reader, first) in [(&admin, json!({"salary": false})), (&nobody, json!("AAAAAAEA"))] {
        let mut events = super::events::EventReader::open(reader, "/topics/t/events?from=earliest");
        let values = [(); 2].map(|()| events.next().1["value"].take());
        assert_eq!(values, [first.clone(), json!({"own": false})]);
        for page in ["/console/topics/t", "/console/topics/t/records/0/0"] {
            assert_eq!(reader.get(page).text().contains("salary"), first.is_object(), "{page}");
        }
    }
}

#[test]
fn an_instance_gives_no_records_that_the_caller_may_not_read_now() {
    let node = start(None);
    let admin = user(&node, "admin");
    let nobody = user(&node, "nobody");
    node.create_topic(&admin, "t", 1);
    // More records than fit into one response, so the consumer instance buffers the rest.
    write_numbers(&admin, "t", 0..10_001, 1);
    allow(&node, "nobody", "ALLOW", "READ", ("topic", "t"));
    allow(&node, "nobody", "ALLOW", "READ", ("group", "g"));
    nobody
        .send("POST", "/consumers/g", r#"{"name":"i","auto.offset.reset":"earliest"}"#)
        .expect(200);
    nobody.send("POST", "/consumers/g/instances/i/subscription", r#"{"topics":["t"]}"#).expect(204);
    let records = || nobody.get("/consumers/g/instances/i/records?timeout=30000");
    assert_eq!(records().expect(200)[0]["offset"], 0);
    allow(&node, "nobody", "DENY", "READ", ("topic", "t"));
    assert_eq!(records().refusal(), 40301);
}

#[test]
fn a_stream_ends_when_its_caller_loses_the_right() {
    let node = start(None);
    let admin = user(&node, "admin");
    node.create_topic(&admin, "t", 1);
    allow(&node, "nobody", "ALLOW", "READ", ("topic", "t"));
    let mut events = super::events::EventReader::open(&user(&node, "nobody"), "/topics/t/events");
    write_numbers(&admin, "t", 0..1, 1);
    assert_eq!(events.values(1), [0]);
    allow(&node, "nobody", "DENY", "READ", ("topic", "t"));
    write_numbers(&admin, "t", 1..2, 1);
    let (kind, data) = events.next();
    assert_eq!((kind.as_str(), &data["error_code"]), ("failure", &json!(40301)));
    node.file_with("audit", "GET /topics/{topic}/events");
}

#[test]
fn a_queue_needs_the_right_to_read_its_group_and_its_topic() {
    let node = start(None);
    let admin = user(&node, "admin");
    let worker = user(&node, "nobody");
    node.create_topic(&admin, "t", 1);
    write_numbers(&admin, "t", 0..1, 1);
    let take = || worker.send("POST", "/queues/g/take", r#"{"topic":"t"}"#);
    allow(&node, "nobody", "ALLOW", "READ", ("group", "g"));
    assert_eq!(take().refusal(), 40301);
    allow(&node, "nobody", "ALLOW", "READ", ("topic", "t"));
    let body = json!({"accept": [take().expect(200)["jobs"][0]["id"]]}).to_string();
    allow(&node, "nobody", "DENY", "READ", ("topic", "t"));
    assert_eq!(worker.send("POST", "/queues/g/acknowledge", &body).refusal(), 40301);
    admin.send("POST", "/queues/g/acknowledge", &body).expect(200);
}

fn start(join: Option<&WebNode>) -> WebNode {
    start_with(join, "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
}

fn start_with(join: Option<&WebNode>, authorizer: &str) -> WebNode {
    let mut login = r#"sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="p" user_admin="p" user_nobody="p""#.to_owned();
    for (operation, (kind, _)) in
        OPERATIONS.iter().flat_map(|operation| RESOURCES.map(|one| (operation, one)))
    {
        login.push_str(&format!(
            r#" user_only_{operation}_{kind}="p" user_but_{operation}_{kind}="p""#
        ));
    }
    let controller = if join.is_none() { ",CONTROLLER://127.0.0.1:0" } else { "" };
    let settings = [
        &format!("listeners=SASL_PLAINTEXT://127.0.0.1:0{controller}"),
        &format!("{login};"),
        "listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        "controller.listener.names=CONTROLLER",
        "inter.broker.listener.name=SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN",
        "sasl.mechanism.inter.broker.protocol=PLAIN",
        "sasl.mechanism.controller.protocol=PLAIN",
        &format!("authorizer.class.name={authorizer}"),
        "super.users=User:admin",
        "ottla.audit.file=audit",
        "ottla.http.metrics.login.enable=true",
    ];
    let flags = settings.iter().map(|setting| format!("-s{setting}"));
    WebNode::with_flags(
        &flags
            .chain(join.map(|first| format!("--join={}", first.node.address)))
            .collect::<Vec<_>>(),
    )
}

fn user(node: &WebNode, name: &str) -> WebClient {
    node.client().login(name, "p")
}

fn allow(node: &WebNode, name: &str, permission: &str, operation: &str, resource: (&str, &str)) {
    user(node, "admin")
        .send("POST", &node.v3("/acls"), &acl(name, permission, operation, resource))
        .expect(201);
}

fn acl(name: &str, permission: &str, operation: &str, (kind, resource): (&str, &str)) -> String {
    let acl = json!({
        "resource_type": kind, "resource_name": resource, "pattern_type": "LITERAL",
        "principal": format!("User:{name}"), "host": "*", "operation": operation, "permission": permission,
    });
    acl.to_string()
}

/// One operation of the document, filled in.
struct RouteCase {
    method: String,
    pattern: String,
    path: String,
    body: String,
}

fn check_all_routes(node: &WebNode) {
    let admin = user(node, "admin");
    for (operation, resource) in
        OPERATIONS.iter().flat_map(|operation| RESOURCES.map(|one| (operation, one)))
    {
        let only = format!("only_{operation}_{}", resource.0);
        let but = format!("but_{operation}_{}", resource.0);
        allow(node, &only, "ALLOW", operation, resource);
        allow(node, &but, "DENY", operation, resource);
        RESOURCES.iter().for_each(|other| allow(node, &but, "ALLOW", "ALL", *other));
    }
    let document = node.client().get("/openapi.json").expect(200);
    let paths = document["paths"].as_object().unwrap();
    assert!(paths.len() > 40, "{paths:?}");
    for (pattern, methods) in paths {
        for (method, described) in methods.as_object().unwrap() {
            prepare(node, &admin);
            check_route(
                node,
                &RouteCase::new(node, &method.to_uppercase(), pattern),
                &described["x-ottla-right"],
            );
        }
    }
}

/// Creates the test's topic, schema and group offsets again, because an earlier route may have deleted them.
fn prepare(node: &WebNode, admin: &WebClient) {
    if admin.get("/topics/secret/partitions").status == 404 {
        node.create_topic(admin, "secret", 1);
        drop(admin.send("POST", "/consumers/secret", r#"{"name":"own"}"#));
        let offsets = r#"{"offsets":[{"topic":"secret","partition":0,"offset":0}]}"#;
        until("a commit", || {
            (admin.send("POST", "/consumers/secret/instances/own/offsets", offsets).status == 200)
                .then_some(())
        });
    }
    admin
        .send("POST", "/subjects/secret-value/versions", &json!({"schema": SCHEMA}).to_string())
        .expect(200);
}

fn check_route(node: &WebNode, case: &RouteCase, right: &Value) {
    let RouteCase { method, pattern, path, body } = case;
    let send = |client: &WebClient| client.with(JSON_RECORDS).send(method, path, body);
    let what = format!("{method} {pattern}");
    let (operation, kind) = match right.as_str() {
        Some("open") => return assert_eq!(send(&node.client()).status, 200, "{what}"),
        Some("metrics") => ("DESCRIBE", "cluster"),
        Some(_) => ("", ""),
        None => (right["operation"].as_str().unwrap(), right["resource"].as_str().unwrap()),
    };
    assert_eq!(send(&node.client()).status, 401, "{what}");
    if operation.is_empty() {
        // The route checks each resource. A user without rights learns of none, and changes nothing.
        let mut answer = send(&user(node, "nobody"));
        let status = answer.status;
        let text = answer.text();
        let is_harmless = matches!(status, 403 | 404)
            || status == 200 && method == "GET" && !text.contains("secret");
        assert!(is_harmless, "{what}: {status} {text}");
        let status = send(&user(node, "admin")).status;
        return assert!(!matches!(status, 401 | 403 | 500..), "{what}: {status}");
    }
    assert_eq!(send(&user(node, &format!("but_{operation}_{kind}"))).status, 403, "{what}");
    let allowed = user(node, &format!("only_{operation}_{kind}"));
    if pattern.contains("{instance}") {
        drop(allowed.send("POST", "/consumers/secret", r#"{"name":"i"}"#));
        assert_eq!(
            send(&user(node, "admin")).refusal(),
            40403,
            "{what}: the instance of another user"
        );
    }
    // The group has no member, and this user may not see its topic.
    let expected = if pattern.contains("{consumer}")
        || pattern.ends_with("{partition}/reassignment")
        || method == "GET" && pattern.ends_with("broker-configs/{name}")
        || pattern.ends_with("lag-summary")
        || pattern.contains("/lags/")
    {
        404..405
    } else if pattern.contains("/keys") {
        // The request fails because the topic is not compacted. Only an authorized caller gets far enough to learn that.
        422..423
    } else {
        200..208
    };
    let mut answer = send(&allowed);
    let status = answer.status;
    assert!(expected.contains(&status), "{what}: {status} {}", answer.text());
}

/// Returns a request body with only the fields of this route, because the REST proxy rejects the fields of other routes.
fn proxy_body(pattern: &str, last: &str) -> Option<Value> {
    let record = json!({"id": "a", "value": {"type": "JSON", "data": 1}});
    let is_v3 = pattern.starts_with("/v3/");
    let is_write = ["/topics/{topic}", "/topics/{topic}/partitions/{partition}"].contains(&pattern);
    (is_v3 || is_write || pattern.starts_with("/consumers/")).then(|| match last {
        _ if is_write => json!({"records": [{"value": 1}]}),
        "records" => record,
        "records:batch" => json!({"entries": [record]}),
        "topics" => json!({"topic_name": "new", "replication_factor": 1}),
        "{topic}" => json!({"partitions_count": 9}),
        "{name}" => json!({"value": "60000000"}),
        _ if pattern.contains("/-/") => json!({"data": [{"topic_name": "secret", "configs": []}]}),
        _ if is_v3 => json!({"data": []}),
        "subscription" => json!({"topics": []}),
        "assignments" | "beginning" | "end" => json!({"partitions": []}),
        _ => json!({}),
    })
}

impl RouteCase {
    fn new(node: &WebNode, method: &str, pattern: &str) -> RouteCase {
        let segments = pattern.split('/').map(|segment| match segment {
            "{cluster}" => node.node.cluster(),
            "{topic}" | "{group}" => "secret".to_owned(),
            "{subject}" => "secret-value".to_owned(),
            "{partition}" => "0".to_owned(),
            "{instance}" => "i".to_owned(),
            "{name}" if pattern.contains("broker") => "log.retention.ms".to_owned(),
            "{name}" => "retention.ms".to_owned(),
            "{broker}" if pattern.contains("/replicas/") => {
                user(node, "admin").get("/topics/secret/partitions/0").expect(200)["leader"]
                    .to_string()
            }
            "{context}" => ".".to_owned(),
            other if other.starts_with('{') => "1".to_owned(),
            other => other.to_owned(),
        });
        let mut path = segments.collect::<Vec<_>>().join("/");
        let last = pattern.rsplit('/').next().unwrap();
        if last == "acls" {
            path.push_str("?resource_type=ANY&pattern_type=ANY&operation=ANY&permission=ANY&principal=User:other");
        }
        if pattern == "/events" {
            path.push_str("?topics=secret");
        }
        let body = match (method, last) {
            ("GET" | "DELETE", _) => String::new(),
            (_, "acls") => acl("other", "ALLOW", "READ", RESOURCES[0]),
            _ if proxy_body(pattern, last).is_some() => json!(proxy_body(pattern, last)).to_string(),
            _ => json!({
                "records": [{"value": 1}], "topics": [], "partitions": [], "data": [], "topic_name": "new",
                "partitions_count": 9, "replication_factor": 1, "schema": SCHEMA, "mode": "READWRITE",
                "value": if last == "records" { json!({"type": "JSON", "data": 1}) } else { json!("60000000") },
            })
            .to_string(),
        };
        RouteCase { method: method.to_owned(), pattern: pattern.to_owned(), path, body }
    }
}
