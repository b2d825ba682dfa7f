//! ACLs from their creation to the authorizer's decision.

use std::sync::Arc;

use ottla_config::BrokerConfig;
use ottla_metadata::authorizer::{Authorizer, DecidingRule, Requester};
use ottla_metadata::controller::{
    Controller, ControllerCommand, ControllerReply, ControllerSoftState, RECORDS_MAX,
};
use ottla_metadata::image::{Acl, MetadataImage, UserGroups};
use ottla_metadata::snapshot;
use ottla_protocol::acl::AclOperation::{self, *};
use ottla_protocol::acl::AclResourceType::Topic;
use ottla_protocol::acl::{ANY, MATCH};
use ottla_protocol::messages::create_acls_request::AclCreation;
use ottla_protocol::messages::delete_acls_request::DeleteAclsFilter;
use ottla_protocol::messages::{CreateAclsRequest, DeleteAclsRequest};
use proptest::prelude::*;
use proptest::sample::select;

const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const DENY: i8 = 2;
const ALLOW: i8 = 3;

struct World(Controller, ControllerSoftState);

impl World {
    fn new() -> World {
        let mut config = BrokerConfig::defaults();
        config.security.authorizer_class_name = "StandardAuthorizer".into();
        let soft = ControllerSoftState::new(0, Arc::new(config), [7; 4]);
        let mut world = World(Controller::default(), soft);
        world.run(ControllerCommand::Bootstrap(Vec::new()));
        world
    }

    fn run(&mut self, command: ControllerCommand) -> ControllerReply {
        let decision = self.0.handle(&mut self.1, 0, command);
        decision.records.iter().for_each(|record| self.0.replay(record).unwrap());
        decision.reply
    }

    /// Returns the error codes, or `None` if the whole request is refused.
    fn create(&mut self, creations: Vec<AclCreation>) -> Option<Vec<i16>> {
        let request = CreateAclsRequest { creations, ..Default::default() };
        let reply = self.run(ControllerCommand::CreateAcls(request));
        let ControllerReply::CreateAcls(response) = reply else { return None };
        Some(response.results.iter().map(|result| result.error_code).collect())
    }

    /// Returns the names in the deleted ACLs, or `None` if the whole request is refused.
    fn delete(&mut self, filter: DeleteAclsFilter) -> Option<String> {
        let request = DeleteAclsRequest { filters: vec![filter], ..Default::default() };
        let reply = self.run(ControllerCommand::DeleteAcls(request));
        let ControllerReply::DeleteAcls(response) = reply else { return None };
        let deleted = &response.filter_results[0].matching_acls;
        let mut names: Vec<&str> = deleted.iter().map(|acl| &*acl.resource_name).collect();
        names.sort_unstable();
        Some(names.join(" "))
    }
}

/// Allows Ann to read topics.
fn acl(resource_pattern_type: i8, name: &str) -> AclCreation {
    AclCreation {
        resource_type: Topic.code(),
        resource_name: name.to_owned().into(),
        resource_pattern_type,
        principal: "User:ann".into(),
        host: "*".into(),
        operation: Read.code(),
        permission_type: ALLOW,
        ..Default::default()
    }
}

fn filter(pattern_type_filter: i8, name: Option<&str>) -> DeleteAclsFilter {
    DeleteAclsFilter {
        resource_type_filter: ANY,
        resource_name_filter: name.map(|name| name.to_owned().into()),
        pattern_type_filter,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
        ..Default::default()
    }
}

fn ann(host: &str, allows_without_acl: bool) -> Requester {
    Authorizer::new([], allows_without_acl).member(
        "User",
        "ann",
        &UserGroups::new(["ops", "sales"]),
        host.parse().unwrap(),
    )
}

/// A reference implementation of the ACL rules without an index, for the user Ann at 10.0.0.1, who is in the group ops.
fn model(image: &MetadataImage, operation: AclOperation, name: &str, default: bool) -> bool {
    let applies = |acl: &&Acl| match acl.pattern_type {
        _ if acl.resource_type != Topic.code() => false,
        LITERAL => acl.resource_name == name || acl.resource_name == "*",
        _ => name.starts_with(&*acl.resource_name),
    };
    let found: Vec<&Acl> = image.acls.iter().map(|(_, acl)| acl).filter(applies).collect();
    let has = |permission: i8, operation: AclOperation| {
        let names_her = |acl: &Acl| {
            matches!(&*acl.principal, "User:ann" | "User:*")
                || acl.principal == "Group:ops" && permission == ALLOW
        };
        let mut hers = found.iter().filter(|acl| names_her(acl) && acl.host != "10.0.0.2");
        hers.any(|acl| {
            acl.permission_type == permission
                && [operation.code(), All.code()].contains(&acl.operation)
        })
    };
    let enough = match operation {
        Describe => vec![Describe, Read, Write, Delete, Alter],
        DescribeConfigs => vec![DescribeConfigs, AlterConfigs],
        _ => vec![operation],
    };
    let is_allowed = enough.into_iter().any(|operation| has(ALLOW, operation));
    (found.is_empty() && default) || (is_allowed && !has(DENY, operation))
}

prop_compose! {
    fn any_acl()(
        name in "[ab*]{1,3}",
        resource_type in select(vec![2, 2, 2, 3]),
        pattern in LITERAL..=PREFIXED,
        principal in select(vec!["User:ann", "User:bob", "User:*", "Group:ops", "Group:ann"]),
        host in select(vec!["*", "10.0.0.1", "10.0.0.2", "10.0.0.0/24"]),
        operation in 2..=11_i8,
        permission_type in DENY..=ALLOW,
    ) -> AclCreation {
        let principal = principal.into();
        let host = host.into();
        AclCreation { resource_type, principal, host, operation, permission_type, ..acl(pattern, &name) }
    }
}

proptest! {
    /// Goal: after any additions and removals the index decides like a search through all ACLs, and a snapshot has it all.
    #[test]
    fn the_index_agrees_with_a_model(
        acls in prop::collection::vec(any_acl(), 0..60),
        removed in prop::collection::vec(2..=11_i8, 0..5),
        names in prop::collection::vec("[ab*]{0,4}", 10),
        default: bool,
    ) {
        let mut world = World::new();
        world.create(acls.clone());
        for operation in removed {
            world.delete(DeleteAclsFilter { operation, ..filter(ANY, None) });
        }
        let image = world.0.image();
        let ann = ann("10.0.0.1", default);
        // No ACL has a `z`, so these names stand for all others.
        let named = acls.iter().map(|acl| acl.resource_name.to_string()).chain([String::new()]);
        let all: Vec<String> = named.flat_map(|name| [format!("{name}z"), name]).collect();
        for operation in [Read, Write, Create, Describe, DescribeConfigs] {
            for name in &names {
                prop_assert_eq!(ann.may(image, operation, Topic, name), model(image, operation, name, default));
                let is_explained_as_allowed = match ann.deciding_rule(image, operation, Topic, name) {
                    DecidingRule::Allowed(_) | DecidingRule::SuperUser => true,
                    DecidingRule::Denied(_) | DecidingRule::NotAllowed => false,
                    DecidingRule::NoAcl => default,
                };
                prop_assert_eq!(is_explained_as_allowed, ann.may(image, operation, Topic, name));
            }
        }
        let writes = all.iter().any(|name| model(image, Write, name, default));
        prop_assert_eq!(ann.may_on_some(image, Write, Topic), writes);
        let loaded = Controller::from_snapshot(&snapshot::records(image), image.next_offset).unwrap();
        prop_assert_eq!(&loaded.image().acls, &image.acls);
    }
}

#[test]
fn hosts_are_compared_as_addresses() {
    let cases = [
        ("0:0:0:0:0:0:0:1", "::1", true),
        ("::1", "::1", true),
        ("::1", "127.0.0.1", false),
        ("fe80:0:0:0:0:0:0:1%2", "fe80::1", true),
        ("10.0.0.1", "::ffff:10.0.0.1", true),
        ("10.0.0.0/23", "10.0.1.255", true),
        ("10.0.0.0/23", "10.0.2.0", false),
        ("10.0.0.1/32", "10.0.0.1", true),
        ("0.0.0.0/0", "::1", false),
        ("2001:db8::/32", "2001:db8:1::1", true),
        ("2001:db8::/32", "2001:db9::1", false),
        ("localhost", "127.0.0.1", false),
    ];
    for (host, client, matches) in cases {
        let mut world = World::new();
        world.create(vec![AclCreation { host: host.into(), ..acl(LITERAL, "t") }]);
        assert_eq!(
            ann(client, true).may(world.0.image(), Read, Topic, "t"),
            matches,
            "{host} {client}"
        );
    }
}

#[test]
fn only_super_users_pass_a_denial_or_metadata_that_is_not_loaded() {
    let mut world = World::new();
    let denial =
        AclCreation { principal: "User:*".into(), permission_type: DENY, ..acl(LITERAL, "*") };
    world.create(vec![denial]);
    let authorizer = Authorizer::new(["User:root"], true);
    for image in [&MetadataImage::default(), world.0.image()] {
        for (kind, name, passes) in
            [("User", "root", true), ("Group", "root", false), ("User", "ann", false)]
        {
            let client = authorizer.requester(kind, name, [10, 0, 0, 1].into());
            assert_eq!(client.may(image, Read, Topic, "t"), passes);
            assert_eq!(client.may_on_some(image, Read, Topic), passes);
        }
    }
}

#[test]
fn invalid_acls_are_refused_and_duplicates_are_stored_once() {
    let mut world = World::new();
    let good = || acl(LITERAL, "t");
    let invalid = [
        acl(MATCH, "t"),
        acl(PREFIXED, ""),
        AclCreation { resource_type: ANY, ..good() },
        AclCreation { resource_type: 4, ..good() },
        AclCreation { operation: ANY, ..good() },
        AclCreation { permission_type: 9, ..good() },
        AclCreation { principal: "ann".into(), ..good() },
        AclCreation { host: "".into(), ..good() },
        AclCreation { host: "10.0.0.0/33".into(), ..good() },
    ];
    for acl in invalid {
        assert_eq!(world.create(vec![good(), acl, good()]).unwrap(), [0, 42, 0]);
    }
    assert_eq!(world.delete(filter(ANY, None)).unwrap(), "t");
}

#[test]
fn filters_select_by_pattern() {
    let cases = [
        (filter(LITERAL, Some("ab")), "ab"),
        (filter(ANY, Some("ab")), "ab ab"),
        (filter(MATCH, Some("ab")), "* a ab ab"),
        (filter(PREFIXED, None), "a ab abc"),
        (filter(0, None), ""),
        (DeleteAclsFilter { principal_filter: Some("User:*".into()), ..filter(ANY, None) }, ""),
    ];
    for (filter, deleted) in cases {
        let mut world = World::new();
        world.create(["*", "a", "ab"].map(|name| acl(LITERAL, name)).into());
        world.create(["a", "ab", "abc"].map(|name| acl(PREFIXED, name)).into());
        assert_eq!(world.delete(filter).unwrap(), deleted);
    }
}

#[test]
fn requests_are_limited_but_the_cluster_holds_more() {
    let mut world = World::new();
    let mut acls: Vec<_> = (0..=RECORDS_MAX).map(|n| acl(PREFIXED, &format!("t{n}."))).collect();
    assert_eq!(world.create(acls.clone()), None);
    world.create(acls.split_off(1)).unwrap();
    world.create(acls).unwrap();
    assert_eq!(world.delete(filter(ANY, None)), None);
    let ann = ann("::1", false);
    let reads = |name: String| ann.may(world.0.image(), Read, Topic, &name);
    assert!((0..=RECORDS_MAX).all(|n| reads(format!("t{n}.a")) && !reads(format!("t{n}a"))));
}
