//! The rules of `ottla cluster advise`. They send no requests.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::admin::{AclBinding, AclPermission};
use ottla_client::cluster::Partition;
use ottla_config::secured::{self, PeerListener};
use ottla_config::{
    HostPort, Layers, OverriddenSetting, SecurityProtocol, http_addresses, is_loopback, list,
};
use ottla_protocol::acl::GROUP_PREFIX;
use ottla_trees::CollectTree;

use super::facts::TopicsWithMinIsr;

/// The facts about one node that the rules check.
#[derive(Debug, Default)]
pub(super) struct AdvisedNode {
    pub(super) is_broker: bool,
    pub(super) is_voter: bool,
    pub(super) rack: Option<String>,
    pub(super) address: Option<String>,
    /// The node's configuration. It is `None` unless the node is a broker that responds.
    pub(super) settings: Option<Layers>,
    pub(super) overridden: Vec<OverriddenSetting>,
    /// In a cluster with dedicated controllers: whether their default, or one that is set on this broker, gives a topic one replica.
    pub(super) has_one_replica: Option<bool>,
}

/// One kind of risk, with the topics or nodes that have it.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::commands::cluster) struct SetupRisk {
    pub(super) risk: &'static str,
    pub(super) places: Vec<String>,
    pub(super) fix: String,
}

type AdvisedNodes = BTreeMap<i32, AdvisedNode>;

/// The risks, the worst first.
pub(super) fn risks(nodes: &AdvisedNodes, topics: &TopicsWithMinIsr) -> Vec<SetupRisk> {
    let mut all = vec![of_stored_values(nodes)];
    all.extend(of_topics(nodes, topics));
    all.extend(of_quorum(nodes));
    all.extend(of_racks(nodes, topics));
    all.extend(of_defaults(nodes));
    all.extend(of_listeners(nodes));
    all.retain(|risk| !risk.places.is_empty());
    all
}

/// The ACLs for groups of users that have no effect.
pub(super) fn of_groups(
    nodes: &AdvisedNodes,
    acls: &[AclBinding],
) -> impl Iterator<Item = SetupRisk> {
    let of_groups =
        Vec::from_iter(acls.iter().filter(|acl| acl.principal.starts_with(GROUP_PREFIX)));
    let denials = of_groups.iter().filter(|acl| acl.permission == AclPermission::Deny);
    let risks = [
        SetupRisk {
            risk: "ACLs deny groups of users, and stop nobody, because groups only grant",
            places: denials
                .map(|acl| acl.principal.to_string())
                .collect_set()
                .into_iter()
                .collect(),
            fix: "deny the users, then `ottla acl delete GROUP --members --deny`".to_owned(),
        },
        SetupRisk {
            risk: "brokers take no groups from tokens, although ACLs name groups",
            places: nodes_with(nodes, |node| {
                !of_groups.is_empty()
                    && node.settings.as_ref().is_some_and(|all| !secured::has_groups(all))
            }),
            fix: "set ottla.oauthbearer.groups.claim.name".to_owned(),
        },
    ];
    risks.into_iter().filter(|risk| !risk.places.is_empty())
}

/// It comes first, because the operator believes that these settings hold, and they may cause other risks.
fn of_stored_values(nodes: &AdvisedNodes) -> SetupRisk {
    let overridden = || nodes.values().flat_map(|node| &node.overridden);
    let places = overridden().map(|one| {
        let OverriddenSetting { own, stored_key, stored_value, .. } = one;
        format!("{stored_key}={stored_value} (not {}={})", own.key, own.value)
    });
    let advice = overridden().map(OverriddenSetting::advice).collect_set();
    SetupRisk {
        risk: "values that the cluster stores override the settings of nodes",
        places: places.collect_set().into_iter().collect(),
        fix: Vec::from_iter(advice).join(";\n  "),
    }
}

fn of_topics(nodes: &AdvisedNodes, topics: &TopicsWithMinIsr) -> Vec<SetupRisk> {
    let having = |has: fn(usize, usize) -> bool| {
        topics_with(topics, |one, least| has(one.replicas.len(), least))
    };
    let first = match nodes.values().filter(|node| node.is_broker).count() {
        ..3 => "run three brokers, then ",
        _ => "",
    };
    let fix = format!("{first}`ottla topic alter TOPIC --replicas 3 -c min.insync.replicas=2`");
    vec![
        SetupRisk {
            risk: "topics have one replica, and are lost with its disk",
            places: having(|replicas, _| replicas == 1),
            fix: fix.clone(),
        },
        SetupRisk {
            risk: "topics have min.insync.replicas=1, so an acknowledged record may be on one disk only",
            places: having(|replicas, least| replicas > 1 && least <= 1),
            fix: fix.clone(),
        },
        SetupRisk {
            risk: "topics need all their replicas for min.insync.replicas, so one failure stops acks=all",
            places: having(|replicas, least| replicas > 1 && least >= replicas),
            fix,
        },
    ]
}

fn of_quorum(nodes: &AdvisedNodes) -> [SetupRisk; 2] {
    let voters = nodes_with(nodes, |node| node.is_voter);
    let is_controller = |node: &AdvisedNode| {
        let roles = node.settings.as_ref().and_then(|all| all.set_value("process.roles"));
        !node.is_broker || roles.is_some_and(|roles| roles.contains("controller"))
    };
    [
        SetupRisk {
            risk: "controllers do not vote",
            // An empty list of voters means that the quorum has not responded, so no node is reported.
            places: nodes_with(nodes, |node| !voters.is_empty() && !node.is_voter && is_controller(node)),
            fix: "restart them with controller.quorum.auto.join.enable=true".to_owned(),
        },
        SetupRisk {
            risk: "the metadata quorum has fewer than three voters, and stops with any of them",
            places: if voters.len() < 3 { voters } else { Vec::new() },
            fix: "run three controllers that vote; see \"Change the voters\" in the reference on clusters".to_owned(),
        },
    ]
}

/// Checks the risks that concern racks. The location of a broker without a rack is unknown, so it causes no advice.
fn of_racks(nodes: &AdvisedNodes, topics: &TopicsWithMinIsr) -> [SetupRisk; 2] {
    let rack_of = |id: &i32| nodes.get(id)?.rack.as_ref();
    let is_in_one = |partition: &Partition, _| match &partition.replicas[..] {
        [first, others @ ..] if !others.is_empty() && rack_of(first).is_some() => {
            others.iter().all(|id| rack_of(id) == rack_of(first))
        }
        _ => false,
    };
    let racks: BTreeSet<&String> = nodes.keys().filter_map(rack_of).collect_set();
    let first = if racks.len() < 2 { "run brokers in other racks, then " } else { "" };
    let voters = nodes_with(nodes, |node| node.is_voter).len();
    let of_rack = |rack: &&String| {
        nodes_with(nodes, |node| node.is_voter && node.rack.as_ref() == Some(*rack))
    };
    let crowded = racks.iter().map(of_rack).find(|here| voters >= 3 && 2 * here.len() >= voters);
    [
        SetupRisk {
            risk: "topics have all replicas of a partition in one rack",
            places: topics_with(topics, is_in_one),
            fix: format!("{first}`ottla cluster rebalance`"),
        },
        SetupRisk {
            risk: "voters share a rack, and the metadata quorum stops with it",
            places: crowded.unwrap_or_default(),
            fix: "run the controllers in three racks".to_owned(),
        },
    ]
}

/// Checks the default replication settings. A cluster with a single broker has no better choice, so it gets no advice.
fn of_defaults(nodes: &AdvisedNodes) -> Option<SetupRisk> {
    const KEYS: [&str; 5] = [
        "default.replication.factor",
        "min.insync.replicas",
        "offsets.topic.replication.factor",
        "transaction.state.log.min.isr",
        "transaction.state.log.replication.factor",
    ];
    let is_one = |key: &&str| {
        let is_named =
            |node: &&AdvisedNode| node.overridden.iter().any(|one| one.stored_key == *key);
        let mut others = nodes.values().filter(|node| !is_named(node));
        others.any(|node| {
            let is_one = |value: &str| value.trim() == "1";
            let shown =
                node.settings.as_ref().and_then(|all| all.set_value(key)).is_some_and(is_one);
            match (*key, node.has_one_replica) {
                ("default.replication.factor", Some(has_one)) => has_one,
                _ => shown,
            }
        })
    };
    let stored = match is_one(&"min.insync.replicas") {
        true => {
            ", and run `ottla config set min.insync.replicas=2`, because the cluster stores that key"
        }
        false => "",
    };
    (nodes.values().filter(|node| node.is_broker).count() > 1).then(|| SetupRisk {
        risk: "new topics will rely on one replica",
        places: KEYS.into_iter().filter(is_one).map(|key| format!("{key}=1")).collect(),
        fix: format!("set the replication factors to 3 and the others to 2, on every node, also on controllers{stored}"),
    })
}

fn of_listeners(nodes: &AdvisedNodes) -> [SetupRisk; 2] {
    let any_settings = nodes.values().find_map(|node| node.settings.as_ref());
    let mut open = Vec::new();
    let mut anonymous = Vec::new();
    for (id, node) in nodes {
        match (&node.settings, any_settings) {
            (Some(settings), _) => {
                open.extend(open_listeners(settings).map(|name| format!("{id}:{name}")));
                anonymous.extend(has_open_http(settings).then(|| id.to_string()));
            }
            // A client cannot read the settings of a controller-only node. So its listener is derived from the settings with which
            // a broker connects to the controllers.
            (None, Some(of_broker)) if !node.is_broker => {
                let PeerListener { name, protocol, .. } = PeerListener::of_controllers(of_broker);
                let at = node.address.as_deref().and_then(HostPort::parse);
                let is_open = protocol == SecurityProtocol::Plaintext
                    && at.is_some_and(|at| !is_loopback(&at.host));
                open.extend(is_open.then(|| format!("{id}:{name}")));
            }
            (None, _) => {}
        }
    }
    [
        SetupRisk {
            risk: "listeners let other machines in without a login",
            places: open,
            fix: "use SASL_SSL, or SSL with ssl.client.auth=required, or close the port by a firewall".to_owned(),
        },
        SetupRisk {
            risk: "nodes serve records over HTTP to other machines without a login",
            places: anonymous,
            fix: "set ottla.http.anonymous.enable=false, and give the callers users".to_owned(),
        },
    ]
}

fn open_listeners(settings: &Layers) -> impl Iterator<Item = String> {
    let protocols = secured::protocols(settings);
    let entries = list::elements(settings.set_value("listeners").unwrap_or_default());
    entries.into_iter().filter_map(move |entry| {
        let (name, address) = entry.split_once("://")?;
        let name = name.to_ascii_uppercase();
        let (host, _) = address.rsplit_once(':')?;
        let protocol = *protocols.get(&name)?;
        let asks = secured::tls_text(settings, &name, protocol, "ssl.client.auth");
        let has_login = protocol.has_login()
            || protocol.has_tls() && asks.is_some_and(|text| text.trim() == "required");
        (!has_login && !is_loopback(host.trim_matches(['[', ']']))).then_some(name)
    })
}

fn has_open_http(settings: &Layers) -> bool {
    let addresses = settings.set_value("ottla.http.listen").and_then(http_addresses);
    settings
        .set_value("ottla.http.anonymous.enable")
        .is_some_and(|text| text.trim().eq_ignore_ascii_case("true"))
        && addresses.iter().flatten().any(|address| !is_loopback(&address.host))
}

/// Returns the topics that have a partition for which `has` is true. The second argument of `has` is the topic's
/// `min.insync.replicas`.
fn topics_with(topics: &TopicsWithMinIsr, has: impl Fn(&Partition, usize) -> bool) -> Vec<String> {
    let found =
        topics.iter().filter(|(topic, least)| topic.partitions.iter().any(|one| has(one, *least)));
    found.map(|(topic, _)| topic.name.to_string()).collect()
}

fn nodes_with(nodes: &AdvisedNodes, has: impl Fn(&AdvisedNode) -> bool) -> Vec<String> {
    nodes.iter().filter(|(_, node)| has(node)).map(|(id, _)| id.to_string()).collect()
}

#[cfg(test)]
mod tests {
    use ottla_config::Setting;

    use super::super::facts::test_topic;
    use super::*;

    /// Builds a cluster without risks: three voters in three racks, with authentication. `more` adds settings to each node.
    fn safe_nodes(more: &[(&str, &str)]) -> AdvisedNodes {
        let usual = [
            ("listeners", "SASL_SSL://:1,CONTROLLER://[::1]:2"),
            ("process.roles", "broker,controller"),
        ];
        let settings =
            Layers::new(usual.iter().chain(more).map(|(key, value)| Setting::flag(*key, *value)));
        let node = |id: i32| AdvisedNode {
            is_broker: true,
            is_voter: true,
            rack: Some(id.to_string()),
            settings: Some(settings.clone()),
            ..AdvisedNode::default()
        };
        (1..=3).map(|id| (id, node(id))).collect()
    }

    /// Returns one line per risk, with the first four words of its text and the affected topics or nodes.
    fn found(nodes: &AdvisedNodes, topics: &TopicsWithMinIsr) -> Vec<String> {
        let line = |one: SetupRisk| {
            format!(
                "{}: {}",
                Vec::from_iter(one.risk.split(' ').take(4)).join(" "),
                one.places.join(" ")
            )
        };
        risks(nodes, topics).into_iter().map(line).collect()
    }

    #[test]
    fn only_topics_that_one_failure_harms_are_named() {
        let topics = vec![
            test_topic("safe", &[&[1, 2, 3]], 2),
            test_topic("one", &[&[1, 2, 3], &[2]], 2),
            test_topic("lax", &[&[1, 2, 3]], 1),
            test_topic("tight", &[&[1, 2]], 2),
        ];
        let expected = [
            "topics have one replica,: one",
            "topics have min.insync.replicas=1, so: lax",
            "topics need all their: tight",
        ];
        assert_eq!(found(&safe_nodes(&[]), &topics), expected);
    }

    #[test]
    fn controllers_without_a_vote_and_shared_racks_are_named() {
        let mut nodes = safe_nodes(&[]);
        nodes.get_mut(&3).unwrap().is_voter = false;
        nodes.insert(4, AdvisedNode::default());
        assert_eq!(
            found(&nodes, &vec![]),
            ["controllers do not vote: 3 4", "the metadata quorum has: 1 2"]
        );
        let mut nodes = safe_nodes(&[]);
        nodes.values_mut().for_each(|node| node.rack = Some("a".to_owned()));
        let topics = vec![test_topic("t", &[&[1, 2, 3]], 2)];
        assert_eq!(
            found(&nodes, &topics),
            ["topics have all replicas: t", "voters share a rack,: 1 2 3"]
        );
        nodes.values_mut().for_each(|node| node.rack = None);
        assert_eq!(found(&nodes, &topics), [""; 0]);
    }

    #[test]
    fn a_stored_value_that_wins_is_named_instead_of_the_advice_that_was_followed() {
        let mut nodes = safe_nodes(&[("min.insync.replicas", "1")]);
        assert!(risks(&nodes, &vec![])[0].fix.contains("`ottla config set min.insync.replicas=2`"));
        let stored = [("min.insync.replicas".to_owned(), "1".to_owned())];
        let layers = Layers::new([Setting::flag("min.insync.replicas", "2")]);
        let layers = layers.with_dynamic(Default::default(), stored.into());
        for (id, node) in &mut nodes {
            node.overridden = ottla_config::overridden_settings(&layers, *id);
        }
        let expected = "values that the cluster: min.insync.replicas=1 (not min.insync.replicas=2)";
        assert_eq!(found(&nodes, &vec![]), [expected]);
    }

    #[test]
    fn a_listener_needs_a_login_or_a_certificate_beyond_loopback() {
        let listeners = [
            ("listeners", "A://:1,B://10.0.0.1:2,C://:3,D://localhost:4"),
            ("listener.security.protocol.map", "A:PLAINTEXT,B:SSL,C:SSL,D:PLAINTEXT"),
            ("listener.name.c.ssl.client.auth", "required"),
            ("default.replication.factor", "1"),
        ];
        let expected = [
            "new topics will rely: default.replication.factor=1",
            "listeners let other machines: 1:A 1:B 2:A 2:B 3:A 3:B",
        ];
        assert_eq!(found(&safe_nodes(&listeners), &vec![]), expected);
    }
}
