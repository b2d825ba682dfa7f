//! Tests that denied requests change nothing and reveal nothing, also in sessions, through other nodes and after a restart.

use ottla_protocol::ApiKey::*;
use ottla_protocol::acl::AclOperation::{All, Alter, Create, Describe, Read, Write};
use ottla_protocol::acl::AclPermission::Allow;
use ottla_protocol::acl::AclResourceType::{self, Group, Topic, TransactionalId};
use ottla_protocol::json::Json;
use serde_json::{Value, json};

use super::{
    AUTHORIZER, MECHANISM, PROTOCOLS, Stage, USERS, all_acls, as_ann, creations, encoded, errors,
    records,
};
use crate::cluster::Cluster;
use crate::world::{Client, on_sim};

const NO_ERRORS: [i64; 0] = [];

#[test]
fn a_denied_topic_is_not_betrayed() {
    on_sim(async |place| {
        let (_node, Stage { mut admin, mut client, .. }) = Stage::start(&place).await;
        let orders = admin.create("orders").await;
        let id = admin.create("secret").await;
        admin
            .grant(&[
                (Allow, Read, Topic),
                (Allow, All, Group),
                (Allow, Create, AclResourceType::Cluster),
            ])
            .await;
        let topic = |name| json!({"name": name, "topic": name, "partitions": [{}], "partitionIndexes": [0]});
        let commit = json!({"groupId": "billing", "topics": [topic("orders"), topic("secret")]});
        admin.ask(FindCoordinator, 3, &json!({"key": "billing"})).await;
        assert_eq!(errors(&admin.ask(OffsetCommit, 9, &commit).await), NO_ERRORS);

        let by_name = [
            (Metadata, 0),
            (Metadata, 12),
            (DescribeTopicPartitions, 0),
            (Fetch, 12),
            (ListOffsets, 7),
            (OffsetCommit, 9),
            (OffsetFetch, 7),
            (DeleteTopics, 6),
            (DescribeProducers, 0),
        ];
        for (key, version) in by_name {
            let request = |name| json!({"groupId": "billing", "topics": [topic(name)]});
            let secret = client.ask(key, version, &request("secret")).await;
            let absent = client.ask(key, version, &request("absent")).await;
            assert_eq!(secret.to_string().replace("secret", "absent"), absent.to_string());
        }
        let all = json!({"groupId": "billing", "topics": null});
        let ids =
            json!({"topics": [{"name": null, "topicId": id}, {"name": null, "topicId": orders}]});
        let page = json!({"responsePartitionLimit": 1});
        let lists = [
            (Metadata, 12, &all),
            (OffsetFetch, 7, &all),
            (Metadata, 12, &ids),
            (DeleteTopics, 6, &ids),
            (DescribeTopicPartitions, 0, &page),
        ];
        for (key, version, request) in lists {
            let answer = client.ask(key, version, request).await.to_string();
            assert!(answer.contains("orders") && !answer.contains("secret"), "{answer}");
        }
        let topics = admin.ask(Metadata, 12, &all).await.to_string();
        assert!(topics.contains("secret") && !topics.contains("absent"), "{topics}");

        let described = client.ask(DescribeTopicPartitions, 0, &page).await;
        assert_eq!(
            described["topics"][0]["topicAuthorizedOperations"],
            Read.bit() | Describe.bit()
        );
    });
}

#[test]
fn a_regular_expression_matches_only_topics_that_the_member_may_describe() {
    on_sim(async |place| {
        let (_node, Stage { mut admin, mut client, .. }) = Stage::start(&place).await;
        let orders = admin.create("orders").await;
        admin.create("secret").await;
        admin.grant(&[(Allow, Read, Topic), (Allow, Read, Group)]).await;
        client.ask(FindCoordinator, 3, &json!({"key": "billing"})).await;
        let join = json!({
            "groupId": "billing", "memberId": "m", "rebalanceTimeoutMs": 60_000,
            "subscribedTopicRegex": ".*", "topicPartitions": [],
        });
        let answer = client.ask(ConsumerGroupHeartbeat, 1, &join).await;
        assert_eq!(
            answer["assignment"]["topicPartitions"],
            json!([{"topicId": orders, "partitions": [0]}])
        );
    });
}

#[test]
fn denied_records_are_not_read_or_written_and_join_no_transaction() {
    on_sim(async |place| {
        let (_node, Stage { mut admin, mut client, .. }) = Stage::start(&place).await;
        admin.create("orders").await;
        admin.create("secret").await;
        admin.grant(&[(Allow, Write, Topic), (Allow, Write, TransactionalId)]).await;
        client.ask(FindCoordinator, 3, &json!({"key": "pay", "keyType": 1})).await;
        let init = json!({"transactionalId": "pay", "transactionTimeoutMs": 60_000});
        let producer = client.ask(InitProducerId, 4, &init).await["producerId"].as_i64();
        let cases: [(_, _, &[i64]); 6] = [
            (None, records(None), &[29]),
            (Some("other"), records(None), &[29]),
            (None, "AAAA".into(), &[29, 87]),
            (Some("pay"), records(producer), &[29]),
            (Some("other"), records(producer), &[53, 53]),
            (None, records(producer), &[29, 53]),
        ];
        for (id, records, expected) in cases {
            let topics = ["secret", "orders"]
                .map(|name| json!({"name": name, "partitionData": [{"records": records}]}));
            let request = json!({"transactionalId": id, "acks": -1, "topicData": topics});
            assert_eq!(errors(&client.ask(Produce, 12, &request).await), expected, "{request}");
        }
        for (name, end) in [("secret", 0), ("orders", 3)] {
            let latest = json!({"topics": [{"name": name, "partitions": [{"timestamp": -1}]}]});
            let answer = admin.ask(ListOffsets, 7, &latest).await;
            assert_eq!(answer["topics"][0]["partitions"][0]["offset"], end);
        }
        let open = admin.ask(DescribeTransactions, 0, &json!({"transactionalIds": ["pay"]})).await;
        assert_eq!(
            open["transactionStates"][0]["topics"],
            json!([{"topic": "orders", "partitions": [0]}])
        );
    });
}

#[test]
fn a_fetch_session_does_not_outlive_the_right_to_read() {
    on_sim(async |place| {
        let (_node, Stage { mut admin, mut client, .. }) = Stage::start(&place).await;
        let id = admin.create("orders").await;
        admin.grant(&[(Allow, Read, Topic)]).await;
        let first = json!({"sessionEpoch": 0, "topics": [{"topicId": id, "partitions": [{}]}]});
        let first = client.ask(Fetch, 17, &first).await;
        assert_eq!(errors(&first), NO_ERRORS);
        admin.grant(&[]).await;
        let next = json!({"sessionId": first["sessionId"], "sessionEpoch": 1});
        assert_eq!(errors(&client.ask(Fetch, 17, &next).await), [29]);
    });
}

#[test]
fn a_client_cannot_name_another_principal_in_an_envelope() {
    on_sim(async |place| {
        let (_node, Stage { mut admin, mut controller, .. }) = Stage::start(&place).await;
        let bytes = |bytes: &'static [u8]| bytes::Bytes::from(bytes).to_json(0);
        let envelope = json!({
            "requestData": encoded(CreateAcls, 3, &creations(&[(Allow, All, Topic)])).to_json(0),
            "requestPrincipal": bytes(b"\0\0\x05User\x04ann\0\0"),
            "clientHostAddress": bytes(&[10, 0, 0, 1]),
        });
        assert_eq!(errors(&controller.ask(Envelope, 0, &envelope).await), [31]);
        let described = admin.ask(DescribeAcls, 3, &all_acls()).await;
        assert_eq!(described["resources"], json!([]));
        assert_eq!(described.get("errorMessage"), Some(&json!(null)));
    });
}

#[test]
fn acls_are_kept_but_not_served_without_an_authorizer() {
    on_sim(async |place| {
        let enforcing = [AUTHORIZER, ("allow.everyone.if.no.acl.found", "true")];
        let only_read = creations(&[(Allow, Read, Topic)]);
        let requests = [
            (CreateAcls, only_read),
            (DescribeAcls, all_acls()),
            (DeleteAcls, json!({"filters": [all_acls()]})),
        ];
        let node = place.start(&enforcing).await;
        node.connect().await.grant(&[(Allow, Read, Topic)]).await;
        node.broker.shutdown().await;

        let node = place.start(&[]).await;
        for (key, request) in requests {
            assert_eq!(errors(&node.connect().await.ask(key, 3, &request).await), [54]);
        }
        node.broker.shutdown().await;

        let node = place.start(&enforcing).await;
        let answer =
            node.connect().await.ask(CreateTopics, 7, &new_topics(&["orders", "free"])).await;
        assert_eq!(errors(&answer), [29]);
    });
}

/// Goal: the controller authorizes a forwarded request with the principal and address of its client, not with those of the
/// broker.
#[test]
fn forwarded_requests_have_the_rights_of_their_client() {
    Cluster::new(1, &["controller", "broker"]).run(async |cluster| {
        let ip = cluster.controller_address(1).ip();
        let listeners = format!("PLAINTEXT://{ip}:9092,LOGIN://{ip}:9094");
        let nodes = ("super.users", "User:ANONYMOUS");
        let controller = cluster.try_start(0, &[AUTHORIZER, nodes]).await.unwrap();
        let settings = [AUTHORIZER, nodes, PROTOCOLS, MECHANISM, USERS, ("listeners", &listeners)];
        let broker = cluster.try_start(1, &settings).await.unwrap();
        let mut admin = cluster.connect(&broker).await;
        let mut ann = as_ann(Client::open(&controller.env, (ip, 9094).into()).await).await;

        let mut acls = creations(&[(Allow, All, Topic)]);
        assert_eq!(errors(&ann.ask(CreateAcls, 3, &acls).await), [31]);
        assert_eq!(errors(&ann.ask(DescribeQuorum, 2, &json!({})).await), [31]);
        admin.grant(&[(Allow, Alter, AclResourceType::Cluster)]).await;
        for (host, denied) in [(ip, vec![29, 29]), (controller.env.ip(), vec![29])] {
            acls["creations"][0]["principal"] = "User:ann".into();
            acls["creations"][0]["host"] = host.to_string().into();
            assert_eq!(errors(&ann.ask(CreateAcls, 3, &acls).await), NO_ERRORS);
            let answer = ann.ask(CreateTopics, 7, &new_topics(&["secret", "orders"])).await;
            assert_eq!(errors(&answer), denied);
        }
    });
}

fn new_topics(names: &[&str]) -> Value {
    let topic = |name| json!({"name": name, "numPartitions": 1, "replicationFactor": 1});
    json!({"topics": names.iter().map(topic).collect::<Value>()})
}
