//! The fixture of the ACL tests. Requests and responses are written in Kafka's JSON format, so that one text serves all
//! versions.
//!
//! A *right* is an ACL operation on a type of resource, such as Read on a topic.

use ottla_env::Env;
use ottla_protocol::acl::{AclOperation, AclPermission, AclResourceType, CLUSTER_NAME};
use ottla_protocol::json::{DEFAULTS, Json};
use ottla_protocol::messages::*;
use ottla_protocol::records::BatchOptions;
use ottla_protocol::{ApiKey, Decoder, Encoder, Message, Request, decode_exact};
use serde_json::{Value, json};

use crate::world::{Client, Node, Place, batch, framed};

mod audit;
mod matrix;
mod quotas;
mod scenarios;
mod strangers;
mod streams;

const AUTHORIZER: (&str, &str) =
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
const PROTOCOLS: (&str, &str) = (
    "listener.security.protocol.map",
    "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,LOGIN:SASL_PLAINTEXT",
);
const MECHANISM: (&str, &str) = ("sasl.enabled.mechanisms", "PLAIN");
const USERS: (&str, &str) = (
    "listener.name.login.plain.sasl.jaas.config",
    "org.apache.kafka.common.security.plain.PlainLoginModule required user_ann=\"a\" user_bob=\"a\";",
);

/// An ACL for all users and all names that begin with [`prefix`].
type Grant = (AclPermission, AclOperation, AclResourceType);

fn prefix(resource_type: AclResourceType) -> &'static str {
    match resource_type {
        AclResourceType::Topic => "orders",
        AclResourceType::Group => "billing",
        AclResourceType::TransactionalId => "pay",
        AclResourceType::User | AclResourceType::DelegationToken => "carol",
        _ => CLUSTER_NAME,
    }
}

/// Connections of a super user, and of a client that has only the rights of the ACLs.
struct Stage<E: Env> {
    admin: Client<E>,
    client: Client<E>,
    /// The unprivileged client's connection to the controller listener.
    controller: Client<E>,
    /// An unprivileged client that has authenticated.
    user: Client<E>,
}

impl<E: Env> Stage<E> {
    /// Starts a node on which Ann is the super user and the client is anonymous.
    async fn start(place: &Place<E>) -> (Node<E>, Stage<E>) {
        Self::start_with(place, &[]).await
    }

    async fn start_with(place: &Place<E>, more: &[(&str, &str)]) -> (Node<E>, Stage<E>) {
        let listeners =
            format!("PLAINTEXT://{0}:9092,CONTROLLER://{0}:9093,LOGIN://{0}:9094", place.ip);
        let voters = format!("1@{}:9093", place.ip);
        let settings = [
            AUTHORIZER,
            PROTOCOLS,
            MECHANISM,
            USERS,
            ("super.users", "User:ann"),
            ("delegation.token.secret.key", "secret"),
            ("node.id", "1"),
            ("listeners", &listeners),
            ("controller.listener.names", "CONTROLLER"),
            ("controller.quorum.voters", &voters),
            ("offsets.topic.num.partitions", "1"),
            ("transaction.state.log.num.partitions", "1"),
        ];
        let node = place.start(&[&settings, more].concat()).await;
        let open = |port| Client::open(&place.env, (place.ip, port).into());
        let admin = as_ann(open(9094).await).await;
        let user = logged_in(open(9094).await, "bob").await;
        (node, Stage { admin, user, client: open(9092).await, controller: open(9093).await })
    }
}

async fn as_ann<E: Env>(client: Client<E>) -> Client<E> {
    logged_in(client, "ann").await
}

async fn logged_in<E: Env>(mut client: Client<E>, user: &str) -> Client<E> {
    client.call(1, &SaslHandshakeRequest { mechanism: "PLAIN".into() }).await;
    let auth_bytes = ottla_sasl::plain::message(user, "a").into();
    let answer =
        client.call(2, &SaslAuthenticateRequest { auth_bytes, ..Default::default() }).await;
    assert_eq!(answer.error_code, 0);
    client
}

impl<E: Env> Client<E> {
    /// Sends a request. Missing fields get their defaults, and those of other versions are ignored.
    async fn ask(&mut self, key: ApiKey, version: i16, body: &Value) -> Value {
        self.send(&framed(&encoded(key, version, body))).await;
        decoded(key, version, Decoder::new(self.frame().await.expect("the node answers")))
    }

    /// Replaces all ACLs.
    async fn grant(&mut self, grants: &[Grant]) {
        self.ask(ApiKey::DeleteAcls, 3, &json!({"filters": [all_acls()]})).await;
        let answer = self.ask(ApiKey::CreateAcls, 3, &creations(grants)).await;
        assert_eq!(errors(&answer), [0; 0]);
    }

    /// Creates a topic with one partition, and returns its id.
    async fn create(&mut self, name: &str) -> Value {
        let topic = json!({"name": name, "numPartitions": 1, "replicationFactor": 1});
        self.ask(ApiKey::CreateTopics, 7, &json!({"topics": [topic]})).await["topics"][0]["topicId"]
            .take()
    }
}

fn all_acls() -> Value {
    json!({
        "resourceTypeFilter": 1, "patternTypeFilter": 1, "operation": 1, "permissionType": 1,
        "resourceNameFilter": null, "principalFilter": null, "hostFilter": null,
    })
}

fn creations(grants: &[Grant]) -> Value {
    let creations = grants.iter().map(|(permission, operation, on)| {
        let (name, pattern) = match on {
            // The ids of delegation tokens are random, so the ACL uses a wildcard.
            AclResourceType::DelegationToken => ("*".to_owned(), 3),
            AclResourceType::User => (format!("User:{}", prefix(*on)), 4),
            _ => (prefix(*on).to_owned(), 4),
        };
        json!({
            "resourceType": on.code(), "resourceName": name, "resourcePatternType": pattern,
            "principal": "User:*", "host": "*",
            "operation": operation.code(), "permissionType": permission.code(),
        })
    });
    json!({"creations": creations.collect::<Value>()})
}

/// A batch with one record, in a transaction if there is a producer.
fn records(producer_id: Option<i64>) -> Value {
    let options = producer_id.map(|producer_id| BatchOptions {
        producer_id,
        producer_epoch: 0,
        base_sequence: 0,
        transactional: true,
        ..BatchOptions::default()
    });
    batch(options.unwrap_or_default(), &["v"]).to_json(0)
}

/// All error codes in a response, except 0.
fn errors(answer: &Value) -> Vec<i64> {
    let of_field = |(name, value): (&String, &Value)| match value.as_i64() {
        Some(code) if code != 0 && name.to_lowercase().ends_with("errorcode") => vec![code],
        _ => errors(value),
    };
    match answer {
        Value::Object(fields) => fields.iter().flat_map(of_field).collect(),
        Value::Array(values) => values.iter().flat_map(errors).collect(),
        _ => Vec::new(),
    }
}

/// A request with its header.
fn encoded(key: ApiKey, version: i16, body: &Value) -> bytes::Bytes {
    let mut body = body.clone();
    let mut encoder = Encoder::new();
    allow_defaults(&mut body);
    let header = RequestHeader {
        request_api_key: key.code(),
        request_api_version: version,
        ..Default::default()
    };
    header.encode(&mut encoder, key.request_header_version(version)).unwrap();
    macro_rules! each {
        ($request:ident) => {
            if $request::KEY == key {
                $request::from_json(&body, version).unwrap().encode(&mut encoder, version).unwrap();
            }
        };
    }
    ottla_protocol::for_each_request!(each);
    encoder.into_bytes()
}

fn decoded(key: ApiKey, version: i16, mut frame: Decoder) -> Value {
    ResponseHeader::decode(&mut frame, key.response_header_version(version)).unwrap();
    macro_rules! each {
        ($request:ident) => {
            if $request::KEY == key {
                let answer =
                    decode_exact::<<$request as Request>::Response>(frame.into_rest(), version);
                return answer.unwrap().to_json(version);
            }
        };
    }
    ottla_protocol::for_each_request!(each);
    unreachable!("every API has a request")
}

fn allow_defaults(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.values_mut().for_each(allow_defaults);
            fields.insert(DEFAULTS.to_owned(), Value::Null);
        }
        Value::Array(values) => values.iter_mut().for_each(allow_defaults),
        _ => {}
    }
}
