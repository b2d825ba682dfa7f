//! The routes for ACLs, users and quotas. They call the brokers as their user.

use ottla_http::route::HttpRoute;
use ottla_http::route::RouteRight::Cluster;
use ottla_protocol::acl::AclOperation::{Alter, AlterConfigs, Describe, DescribeConfigs};

use super::frame;

mod acls;
mod quotas;
mod rights;
mod users;

pub(super) fn routes() -> Vec<HttpRoute> {
    vec![
        frame::page("/console/access", Cluster(Describe), "The ACLs", acls::list),
        frame::action("/console/access/acls/add", Cluster(Alter), "Adds ACLs", acls::add),
        frame::action(
            "/console/access/acls/delete",
            Cluster(Alter),
            "Deletes an ACL",
            acls::delete,
        ),
        frame::page("/console/access/check", Cluster(Describe), "Explains a right", rights::page),
        frame::page("/console/access/users", Cluster(Describe), "The users", users::list),
        frame::action("/console/access/users/set", Cluster(Alter), "Sets a password", users::set),
        frame::action(
            "/console/access/users/delete",
            Cluster(Alter),
            "Deletes a user",
            users::delete,
        ),
        frame::page("/console/access/quotas", Cluster(DescribeConfigs), "The quotas", quotas::list),
        frame::action(
            "/console/access/quotas/set",
            Cluster(AlterConfigs),
            "Sets a quota",
            quotas::set,
        ),
        frame::action(
            "/console/access/quotas/delete",
            Cluster(AlterConfigs),
            "Deletes a quota",
            quotas::delete,
        ),
    ]
}
