//! Authorizes requests around their handlers. A handler gets only the entries of a request that the ACLs allow. This module adds
//! errors for the denied entries to the response, and removes from it all that the client may not see.
//!
//! Produce, Fetch, ShareFetch, ShareAcknowledge, Metadata, DescribeTopicPartitions, OffsetFetch, Envelope and the APIs
//! of delegation tokens check rights in their handlers.
//!
//! A *right* is an ACL operation on a type of resource, such as Read on a topic.

use ottla_env::Env;
use ottla_protocol::{ErrorCode, Request};

use super::access::RequestAccess;
use super::audited;
use super::context::RequestContext;
use crate::node::Node;

mod cluster;
mod configs;
mod groups;
mod offsets;
mod partitions;
mod share_groups;
mod streams;
mod telemetry;
mod topics;
mod transactions;

/// The ACL checks of one API. A row of `table.rs` does not compile without them.
pub(super) trait Authorize: Request<Response: 'static> + 'static {
    /// Removes the denied entries from the request.
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response>;

    /// Adds the response to the denied entries, and hides other resources that the client may not see.
    fn complete(_response: &mut Self::Response, _denied: Self::Response, _access: &RequestAccess) {}
}

/// The part of a request that goes to its handler.
pub(super) enum Admitted<A> {
    All,
    /// All but the denied entries, whose errors are in this response.
    Without(A),
    /// Nothing. This is the complete response.
    Refused(A),
}

impl<A> Admitted<A> {
    /// Admits the whole request if the check has passed. Otherwise refuses it with the response that `refusal` builds.
    fn whole(checked: Result<(), ErrorCode>, refusal: impl FnOnce(ErrorCode) -> A) -> Self {
        checked.map_or_else(|error| Admitted::Refused(refusal(error)), |()| Admitted::All)
    }
}

/// Calls `handle` with the allowed part of a request, and completes its response.
pub(super) async fn serve<R: Authorize, E: Env, F: Future<Output = R::Response>>(
    node: &Node<E>,
    context: &RequestContext,
    mut request: R,
    handle: impl FnOnce(R) -> F,
) -> R::Response {
    let access = RequestAccess::of(node, context, R::KEY);
    let denied = match access.as_ref().map(|access| request.admit(access)) {
        None | Some(Admitted::All) => None,
        Some(Admitted::Without(denied)) => Some(denied),
        Some(Admitted::Refused(response)) => return response,
    };
    let changes_of = node.security.audit.is_on().then(|| audited::before(&request)).flatten();
    let mut response = handle(request).await;
    if let Some(changes_of) = changes_of {
        audited::record(node, context, R::KEY, &changes_of(&response));
    }
    if let Some(access) = access {
        R::complete(&mut response, denied.unwrap_or_default(), &access);
    }
    response
}

/// Removes the entries that fail the check, and returns their responses.
fn take_denied<T, A>(
    entries: &mut Vec<T>,
    check: impl Fn(&T) -> Result<(), ErrorCode>,
    answer: impl Fn(&T, ErrorCode) -> A,
) -> Vec<A> {
    let mut denied = Vec::new();
    entries.retain(|entry| {
        let error = check(entry).err();
        denied.extend(error.map(|error| answer(entry, error)));
        error.is_none()
    });
    denied
}
