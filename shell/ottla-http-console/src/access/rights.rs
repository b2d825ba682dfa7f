//! Answers whether a user may do something, and names the rule that decides.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use ottla_console::name::DisplayName;
use ottla_console::pages::access::{RightsAnswer, RightsPage};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_metadata::authorizer::DecidingRule;
use ottla_protocol::acl::{AclResourceType, CLUSTER_NAME};

use super::acls;

pub(super) async fn page(call: Arc<HttpCall>) -> HttpResult<RightsPage> {
    let field = |name, usual: &str| call.queries(name).next().unwrap_or_else(|| usual.to_owned());
    let page = RightsPage {
        user: field("user", ""),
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
    let explained = call.node()?.gateway.explain((user, host), operation, (kind, name));
    let is_allowed = explained.as_ref().is_none_or(|(is_allowed, _)| *is_allowed);
    let (reason, rules) = match explained.map(|(_, rule)| rule) {
        None => ("This cluster enforces no ACLs.", Vec::new()),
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
    let sentence =
        format!("{} {may} {} {resource} from {host}.", DisplayName::of(user), asked.operation);
    Ok(RightsAnswer { is_allowed, sentence, reason, rules: rules.iter().map(acls::line).collect() })
}
