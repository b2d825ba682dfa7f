//! Sends every version of every API that a listener advertises: without ACLs, with exactly the rights of its row in the
//! table of rights, and with all rights but one of them.
//!
//! `requests.json` has the requests; an API that is not there gets one with default values. Their fields:
//!
//! - `from`, `to`: the versions, if not all. `controller`: only for controller listeners, or only for the others.
//! - `cases`: the cases of the table that apply. `login`: the client has logged in.
//! - `errorsFrom`: the first version whose response can report the denial. Earlier responses must be empty.
//! - `session`: a ShareFetch that opens the request's share session.
//! - `creates`: the topic `$new` exists, and `$id` is its id. Otherwise `$new` is unused, and `$id` belongs to `orders`.

use std::collections::BTreeSet;

use ottla_env::Env;
use ottla_metadata::rights::{self, Denial, Right};
use ottla_protocol::ApiKey;
use ottla_protocol::acl::AclOperation::All;
use ottla_protocol::acl::AclPermission::{Allow, Deny};
use ottla_protocol::acl::AclResourceType::{Cluster, Group, Topic, TransactionalId};
use serde_json::{Value, json};

use super::{Grant, Stage, errors, prefix, records};
use crate::world::on_sim;

#[test]
fn every_api_needs_exactly_the_rights_of_its_row() {
    on_sim(async |place| {
        let (_node, stage) = Stage::start(&place).await;
        run(stage).await;
    });
}

async fn run<E: Env>(mut stage: Stage<E>) {
    let samples: Vec<Value> = serde_json::from_str(include_str!("requests.json")).unwrap();
    let topic_id = prepare(&mut stage).await;
    let mut matrix = Matrix { stage, topic_id, topics: 0, faults: Vec::new(), tried: Vec::new() };
    for is_controller in [false, true] {
        let Stage { client, controller, .. } = &mut matrix.stage;
        let client = if is_controller { controller } else { client };
        let served = client.ask(ApiKey::ApiVersions, 0, &json!({})).await;
        for api in served["apiKeys"].as_array().unwrap() {
            matrix.try_api(api, &samples, is_controller).await;
        }
    }
    assert!(matrix.faults.is_empty(), "{}", matrix.faults.join("\n"));
    for key in ApiKey::ALL.iter().copied() {
        for right in rights::of(key).unwrap_or_default() {
            assert!(matrix.tried.contains(&(key, *right)), "no {key:?} request needs {right:?}");
        }
    }
}

/// Makes a topic, a group that reads it and a transaction that writes to it. Returns the topic's id.
async fn prepare<E: Env>(Stage { admin, .. }: &mut Stage<E>) -> Value {
    let topic_id = admin.create("orders").await;
    admin.ask(ApiKey::FindCoordinator, 3, &json!({"key": "billing-live"})).await;
    admin.ask(ApiKey::FindCoordinator, 3, &json!({"key": "pay-open", "keyType": 1})).await;
    let join = json!({
        "groupId": "billing-live", "memberId": "m", "rebalanceTimeoutMs": 60_000,
        "subscribedTopicNames": ["orders"], "topicPartitions": [],
    });
    admin.ask(ApiKey::ConsumerGroupHeartbeat, 1, &join).await;
    let join =
        json!({"groupId": "billing-queue", "memberId": "m", "subscribedTopicNames": ["orders"]});
    // The member gets its partitions with the second heartbeat.
    for _ in 0..2 {
        admin.ask(ApiKey::ShareGroupHeartbeat, 1, &join).await;
    }
    // The APIs for client metrics are advertised only with a subscription.
    let subscription = json!({"resources": [{
        "resourceType": 16, "resourceName": "all", "configs": [{"name": "metrics", "value": "*"}],
    }]});
    admin.ask(ApiKey::IncrementalAlterConfigs, 1, &subscription).await;
    let init = json!({"transactionalId": "pay-open", "transactionTimeoutMs": 900_000});
    let producer = admin.ask(ApiKey::InitProducerId, 4, &init).await;
    let add = json!({
        "v3AndBelowTransactionalId": "pay-open", "v3AndBelowProducerId": producer["producerId"],
        "v3AndBelowTopics": [{"name": "orders", "partitions": [0]}],
    });
    admin.ask(ApiKey::AddPartitionsToTxn, 3, &add).await;
    admin.ask(ApiKey::StreamsGroupHeartbeat, 1, &super::streams::join(&[])).await;
    let token = json!({"ownerPrincipalType": "User", "ownerPrincipalName": "carol"});
    admin.ask(ApiKey::CreateDelegationToken, 3, &token).await;
    topic_id
}

struct Matrix<E: Env> {
    stage: Stage<E>,
    topic_id: Value,
    /// Counter for the names of new topics (`$new` in `requests.json`).
    topics: usize,
    faults: Vec<String>,
    tried: Vec<(ApiKey, Right)>,
}

impl<E: Env> Matrix<E> {
    async fn try_api(&mut self, api: &Value, samples: &[Value], is_controller: bool) {
        let number = |value: &Value| value.as_i64().map(|number| i16::try_from(number).unwrap());
        let key = ApiKey::from_i16(number(&api["apiKey"]).unwrap()).unwrap();
        let min = number(&api["minVersion"]).unwrap();
        let max = number(&api["maxVersion"]).unwrap();
        let fits =
            |sample: &&Value| sample["api"] == key.name() && sample["controller"] != !is_controller;
        let mut samples: Vec<Value> = samples.iter().filter(fits).cloned().collect();
        if samples.is_empty() {
            samples.push(json!({"body": {}}));
        }
        let mut untried: BTreeSet<i16> = (min..=max).collect();
        for sample in samples {
            let cases = sample["cases"].as_array().cloned().unwrap_or_default();
            let applies = |right: &Right| {
                right.case.is_none_or(|case| cases.contains(&format!("{case:?}").into()))
            };
            let needed: Vec<Right> =
                rights::of(key).unwrap().iter().copied().filter(applies).collect();
            self.tried.extend(needed.iter().map(|right| (key, *right)));
            for (grants, missing) in trials(&needed) {
                self.stage.admin.grant(&grants).await;
                for version in
                    number(&sample["from"]).unwrap_or(min)..=number(&sample["to"]).unwrap_or(max)
                {
                    untried.remove(&version);
                    let body = self.body(&sample).await;
                    let Stage { client, controller, user, .. } = &mut self.stage;
                    let client = if sample["login"] == true { user } else { client };
                    let client = if is_controller { controller } else { client };
                    let answer = client.ask(key, version, &body).await;
                    let is_right = match missing {
                        None => is_served(&needed, &answer),
                        Some(_) if Some(version) < number(&sample["errorsFrom"]) => {
                            !answer.to_string().contains("[{")
                        }
                        Some(right) => is_denied(&right, &answer),
                    };
                    if !is_right {
                        self.faults.push(format!("{key:?} v{version} with {grants:?}: {answer}"));
                    }
                }
            }
        }
        assert!(untried.is_empty(), "{key:?} has no request for the versions {untried:?}");
    }

    async fn body(&mut self, sample: &Value) -> Value {
        if sample["session"].is_object() {
            self.stage.admin.ask(ApiKey::ShareFetch, 1, &sample["session"]).await;
        }
        self.topics += 1;
        let new = format!("orders-{}", self.topics);
        let id = match sample["creates"] == true {
            true => self.stage.admin.create(&new).await,
            false => self.topic_id.clone(),
        };
        let values = [
            ("new", new.into()),
            ("id", id),
            ("batch", records(None)),
            ("transaction", records(Some(77))),
        ];
        let fill = |text: String, (name, value): &(&str, Value)| {
            text.replace(&format!("\"${name}\""), &value.to_string())
        };
        serde_json::from_str(&values.iter().fold(sample["body"].to_string(), fill)).unwrap()
    }
}

/// The sets of ACLs to try. Each comes with the right that the request must be denied for, or `None` if it must be allowed.
fn trials(needed: &[Right]) -> Vec<(Vec<Grant>, Option<Right>)> {
    let own = |permission, right: &Right| (permission, right.operation, right.resource_type);
    let instead = |permission, right: &Right| Some((permission, right.or_cluster?, Cluster));
    let mut trials = vec![
        (Vec::new(), needed.first().copied()),
        (needed.iter().map(|right| own(Allow, right)).collect(), None),
        (
            needed.iter().map(|right| instead(Allow, right).unwrap_or(own(Allow, right))).collect(),
            None,
        ),
    ];
    trials.dedup();
    for right in needed {
        let all = [Topic, Group, TransactionalId, Cluster, right.resource_type]
            .map(|on| (Allow, All, on));
        let grants = all.into_iter().chain([own(Deny, right)]).chain(instead(Deny, right));
        trials.push((grants.collect(), Some(*right)));
    }
    trials
}

fn is_served(needed: &[Right], answer: &Value) -> bool {
    let is_denial = |code: &i64| [29, 30, 31, 53, 65].contains(code);
    !errors(answer).iter().any(is_denial) && !needed.iter().any(|right| is_denied(right, answer))
}

fn is_denied(right: &Right, answer: &Value) -> bool {
    match right.denial {
        Denial::LeftOut => !answer.to_string().contains(prefix(right.resource_type)),
        Denial::Request | Denial::Entry => errors(answer).contains(&right.error.code().into()),
    }
}
