//! Regular expressions of subscriptions. An expression must match the whole name of a topic.

use std::collections::BTreeSet;

use ottla_metadata::authorizer::Requester;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::acl::{AclOperation, AclResourceType};
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;

use super::draft::{GroupRefusal, refuse};
use ottla_pattern::NamePattern;

/// Compiles an expression.
pub(super) fn compile(pattern: &str) -> Result<NamePattern, GroupRefusal> {
    NamePattern::compile(pattern).or_else(|reason| {
        refuse(
            ErrorCode::InvalidRegularExpression,
            format!(
                "SubscribedTopicRegex `{pattern}` is not a valid regular expression: {reason}."
            ),
        )
    })
}

/// The topics that match. An expression that cannot be compiled matches none. Only a record that another broker wrote can contain
/// such an expression.
pub(super) fn matching(
    image: &MetadataImage,
    pattern: &str,
    requester: Option<&Requester>,
) -> BTreeSet<Str> {
    let Ok(compiled) = compile(pattern) else { return BTreeSet::new() };
    let topics = image.topics.iter().filter(|topic| compiled.matches(&topic.name));
    let is_visible = |name: &Str| {
        requester.is_none_or(|client| {
            client.may(image, AclOperation::Describe, AclResourceType::Topic, name)
        })
    };
    topics.map(|topic| topic.name.clone()).filter(is_visible).collect_set()
}

#[cfg(test)]
mod tests;
