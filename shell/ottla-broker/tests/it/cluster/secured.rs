//! Tests clusters that have TLS and SASL on all of their listeners.

use std::time::Duration;

use ottla_client::admin::{ConfigChange, Resource};
use ottla_client::{
    Admin, Client, ClientOptions, Lane, Login, LoginMechanism, ProducerRecord, Target, TokenLogin,
    TransactionOptions, TransactionWriter,
};
use ottla_env::Env;
use ottla_env::sim::SimEnv;
use ottla_protocol::ErrorCode;

use super::{Cluster, create_request};
use crate::tls::{security, store, values};
use crate::world::Node;

const JAAS: &str = "a.Module required username=\"node\" password=\"p\" user_node=\"p\";";

/// Brokers log in to brokers by PLAIN, and all nodes to controllers by `mechanism`.
pub(super) fn settings(mechanism: &'static str) -> Vec<(&'static str, &'static str)> {
    let node: &str = store("node.pem").leak();
    let (key, chain) = node.split_at(node.find("-----BEGIN CERT").unwrap());
    vec![
        ("listener.security.protocol.map", "PLAINTEXT:SASL_SSL,CONTROLLER:SASL_SSL"),
        ("security.inter.broker.protocol", "SASL_SSL"),
        ("ssl.keystore.key", key),
        ("ssl.keystore.certificate.chain", chain),
        ("ssl.truststore.certificates", store("ca.crt").leak()),
        ("ssl.endpoint.identification.algorithm", ""),
        ("listener.name.controller.ssl.client.auth", "required"),
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256"),
        ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
        ("sasl.mechanism.controller.protocol", mechanism),
        ("sasl.jaas.config", JAAS),
        ("transaction.state.log.num.partitions", "1"),
        ("min.insync.replicas", "2"),
    ]
}

async fn client(
    cluster: &Cluster,
    node: &Node<SimEnv>,
    mechanism: LoginMechanism,
) -> ottla_client::Result<Client<SimEnv>> {
    let mut security = security("ca.crt", "");
    security.login = Some(Login { mechanism, user: "node".into(), password: "p".into() });
    Client::connect_with(
        cluster.client.clone(),
        ClientOptions::new(&node.address.to_string()),
        security,
    )
    .await
}

/// Commits transactions. That uses every kind of connection: forwarding, replication, transaction verification and markers.
async fn commit_everywhere(client: Client<SimEnv>, rounds: usize) {
    let request = create_request("t", 3, 3);
    let created = client.call(Target::Any, Lane(0), &request, Duration::ZERO).await.unwrap();
    assert_eq!(created.topics[0].error_code, 0);
    let mut writer =
        TransactionWriter::open(client.clone(), TransactionOptions::new("w")).await.unwrap();
    for _ in 0..rounds {
        let transaction = writer.begin().await.unwrap();
        for partition in 0..3 {
            let record =
                ProducerRecord { partition: Some(partition), ..ProducerRecord::new("t", "v") };
            drop(transaction.send(record).await.unwrap());
        }
        transaction.commit().await.unwrap();
        client.env().sleep(Duration::from_secs(2)).await;
    }
    assert_eq!(values(client, rounds).await, vec!["v"; rounds]);
}

/// Goal: controllers with empty disks authenticate to each other by SCRAM, before there is a cluster that could store a user.
#[test]
fn a_cluster_bootstraps_over_tls_and_scram() {
    Cluster { is_founded: true, ..Cluster::combined(1).without_id() }.run(async |cluster| {
        let servers = [0, 1, 2].map(|at| cluster.controller_address(at).to_string()).join(",");
        let mut settings = settings("SCRAM-SHA-256");
        settings.push(("controller.quorum.bootstrap.servers", &servers));
        let nodes = cluster.start_with(&settings).await;
        commit_everywhere(client(cluster, &nodes[1], LoginMechanism::Plain).await.unwrap(), 2)
            .await;
        let elsewhere = client(cluster, &nodes[1], LoginMechanism::Scram256).await;
        assert!(elsewhere.is_err(), "the controllers' user counts only on their listener");
    });
}

/// Goal: a cluster forms although TLS and SCRAM together take longer than the second after which an empty node gives up on a silent
/// controller, and longer than the quorum's request timeout. That holds for both kinds of quorum, and for a broker that joins.
#[test]
fn a_cluster_bootstraps_although_logins_are_slow() {
    for is_founded in [false, true] {
        let roles = ["broker,controller", "broker,controller", "broker,controller", "broker"];
        Cluster { is_founded, ..Cluster::new(5, &roles).without_id() }.run(async |cluster| {
            let one_way = Duration::from_millis(150);
            cluster.sim.set_network_delay(one_way, one_way);
            let servers = [0, 1, 2].map(|at| cluster.controller_address(at).to_string()).join(",");
            let mut settings = settings("SCRAM-SHA-256");
            if is_founded {
                settings.push(("controller.quorum.bootstrap.servers", &servers));
            }
            let nodes = cluster.start_with(&settings).await;
            let client = client(cluster, &nodes[3], LoginMechanism::Plain).await.unwrap();
            commit_everywhere(client, 1).await;
        });
    }
}

#[test]
fn brokers_work_with_a_separate_controller_while_sessions_end() {
    Cluster::new(2, &["controller", "broker", "broker", "broker"]).run(async |cluster| {
        let mut settings = settings("PLAIN");
        settings.push(("connections.max.reauth.ms", "5000"));
        let nodes = cluster.start_with(&settings).await;
        commit_everywhere(client(cluster, &nodes[1], LoginMechanism::Plain).await.unwrap(), 6)
            .await;
    });
}

#[test]
fn a_node_without_the_right_login_stays_out() {
    Cluster::new(3, &["controller", "broker"]).without_id().run(async |cluster| {
        let usual = settings("SCRAM-SHA-256");
        let _controller = cluster.try_start(0, &usual).await.unwrap();
        for (key, value, fault) in [
            ("sasl.jaas.config", &*JAAS.replace("\"p\"", "\"q\""), "none answered"),
            (
                "sasl.jaas.config",
                "a.Module required user_a=\"b\";",
                "with a username and a password",
            ),
            (
                "sasl.mechanism.controller.protocol",
                "GSSAPI",
                "set sasl.mechanism.controller.protocol",
            ),
            ("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-512", "name one of its mechanisms"),
        ] {
            let own = [(key, value), ("initial.broker.registration.timeout.ms", "1000")];
            let error = cluster.try_start(1, &[&usual[..], &own].concat()).await.err().unwrap();
            assert!(error.to_string().contains(fault), "{error}");
        }
        cluster.try_start(1, &usual).await.unwrap();
    });
}

/// Goal: nodes log in to the controller with OAuth tokens that expire, and forward requests about delegation tokens and keystores.
#[test]
fn tokens_work_across_a_cluster() {
    Cluster::new(4, &["controller", "broker", "broker", "broker"]).run(async |cluster| {
        let mut settings = settings("OAUTHBEARER");
        let own =
            "a.Module required unsecuredLoginStringClaim_sub=node unsecuredLoginLifetimeSeconds=5;";
        settings.extend([
            ("listener.name.controller.sasl.enabled.mechanisms", "OAUTHBEARER"),
            ("listener.name.controller.oauthbearer.sasl.jaas.config", own),
            ("ottla.oauthbearer.allow.unsecured", "true"),
            ("delegation.token.secret.key", "s"),
        ]);
        let nodes = cluster.start_with(&settings).await;
        let admin = Admin::new(client(cluster, &nodes[1], LoginMechanism::Plain).await.unwrap());
        let token = admin.create_token(None, &[], None).await.unwrap();
        assert_eq!(token.owner.as_str(), "node");
        let login = Login {
            mechanism: LoginMechanism::Scram256,
            user: token.id.to_string(),
            password: token.hmac.password(),
        };
        let security = security("ca.crt", "").with_token(TokenLogin::Delegation(login));
        let options = ClientOptions::new(&nodes[2].address.to_string());
        let connect =
            || Client::connect_with(cluster.client.clone(), options.clone(), security.clone());
        let holder = connect().await.unwrap();
        commit_everywhere(holder.clone(), 4).await;
        let refused = Admin::new(holder).renew_token(&token.hmac, None).await.unwrap_err();
        assert_eq!(refused.code(), Some(ErrorCode::DelegationTokenRequestNotAllowed));
        admin.expire_token(&token.hmac, None).await.unwrap();
        assert_eq!(
            connect().await.err().unwrap().code(),
            Some(ErrorCode::SaslAuthenticationFailed)
        );

        let change =
            ConfigChange::Set("listener.name.plaintext.ssl.keystore.key".into(), "damaged".into());
        let refused =
            admin.alter_configs(&Resource::Broker(Some(3)), &[change], false).await.unwrap_err();
        assert!(refused.to_string().contains("it has no private key"), "{refused}");
    });
}
