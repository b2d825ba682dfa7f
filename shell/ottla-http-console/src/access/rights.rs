//! Answers whether a user may do something, and names the rule that decides.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use ottla_broker::callers::HttpCaller;
use ottla_console::name::DisplayName;
use ottla_console::pages::access::{RightsAnswer, RightsPage};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_metadata::authorizer::DecidingRule;
use ottla_protocol::acl::{AclResourceType, CLUSTER_NAME, GROUP_PREFIX};

use super::acls;

pub(super) async fn page(call: Arc<HttpCall>) -> HttpResult<RightsPage> {
    let field = |name, usual: &str| call.queries(name).next().unwrap_or_else(|| usual.to_owned());
    let page = RightsPage {
        user: field("user", ""),
        groups: field("groups", ""),
        operation: field("operation", "read"),
        resource_type: field("type", "topic"),
        name: field("name", ""),
        host: field("host", ""),
        answer: Err(String::new()),
    };
    Ok(RightsPage { answer: answer(&call, &page).map_err(|error| error.message), ..page })
}

fn answer(call: &HttpCall, asked: &RightsPage) -> HttpResult<RightsAnswer> {
    let operation = acls::operation(&asked.operation)?;
    let kind = acls::resource_type(&asked.resource_type)?;
    let user = asked.user.strip_prefix("User:").unwrap_or(&asked.user);
    let (name, resource) = match kind {
        AclResourceType::Cluster => (CLUSTER_NAME, "the cluster".to_owned()),
        _ => (
            asked.name.as_str(),
            format!("the {} {}", asked.resource_type, DisplayName::of(&asked.name)),
        ),
    };
    if user.is_empty() || name.is_empty() {
        return Err(HttpError::new(
            422,
            "Name a user and a resource. The answer follows as you type.",
        ));
    }
    if kind.operations() & operation.bit() == 0 {
        return Err(HttpError::new(
            422,
            format!("A {} has no operation {}.", asked.resource_type, asked.operation),
        ));
    }
    let host = match asked.host.trim() {
        "" => IpAddr::from(Ipv4Addr::LOCALHOST),
        text => {
            text.parse().map_err(|_| HttpError::new(422, "The address must be an IP address."))?
        }
    };
    let gateway = &call.node()?.gateway;
    let mut groups = group_names(&asked.groups);
    if groups.is_empty() && user == call.caller.name() {
        groups.extend(call.caller.groups().map(str::to_owned));
    }
    let explained =
        gateway.explain(&HttpCaller::member(user, &groups, host), operation, (kind, name));
    let is_allowed = explained.as_ref().is_none_or(|(is_allowed, _)| *is_allowed);
    let (reason, rules) = match explained.map(|(_, rule)| rule) {
        None => ("This cluster enforces no ACLs.", Vec::new()),
        Some(DecidingRule::SuperUser) if !groups.is_empty() => {
            ("The user or a group is in super.users.", Vec::new())
        }
        Some(DecidingRule::SuperUser) => ("The user is in super.users.", Vec::new()),
        Some(DecidingRule::Denied(rules)) => {
            ("An ACL denies it, and a denial beats every permission.", rules)
        }
        Some(DecidingRule::Allowed(rules)) => ("An ACL allows it, and none denies it.", rules),
        Some(DecidingRule::NotAllowed) => {
            ("The resource has ACLs, and none of them allows it.", Vec::new())
        }
        Some(DecidingRule::NoAcl) if is_allowed => {
            ("The resource has no ACL, and allow.everyone.if.no.acl.found is true.", Vec::new())
        }
        Some(DecidingRule::NoAcl) => {
            ("The resource has no ACL, and allow.everyone.if.no.acl.found is false.", Vec::new())
        }
    };
    let may = if is_allowed { "may" } else { "may not" };
    let mut sentence =
        format!("{} {may} {} {resource} from {host}.", DisplayName::of(user), asked.operation);
    // Only a token tells a user's groups. So a denial names the groups that would give the right.
    let may_with = |groups: &[String]| {
        gateway.may(&HttpCaller::member(user, groups, host), operation, (kind, name))
    };
    let mut granting = if is_allowed { groups } else { Vec::from_iter(gateway.named_groups()) };
    granting.retain(|group| may_with(std::slice::from_ref(group)));
    if !granting.is_empty() && !may_with(&[]) {
        let names = Vec::from_iter(granting.iter().map(|group| DisplayName::of(group).to_string()))
            .join(" or ");
        sentence += &format!(
            " Membership in the group {names} {} this right.",
            if is_allowed { "gives" } else { "would give" }
        );
    }
    Ok(RightsAnswer { is_allowed, sentence, reason, rules: rules.iter().map(acls::line).collect() })
}

/// A comma separates names too, except in a distinguished name such as `CN=ops,DC=example`.
fn group_names(text: &str) -> Vec<String> {
    let has_only_commas = !text.contains([';', '=']);
    let names = text
        .split(if has_only_commas { ',' } else { ';' })
        .map(str::trim)
        .filter(|name| !name.is_empty());
    names.map(|name| name.strip_prefix(GROUP_PREFIX).unwrap_or(name).to_owned()).collect()
}
