//! The checks and responses that the APIs of share groups have in common.

use std::collections::BTreeMap;

use ottla_coordinator::share_state::wire::StateAnswers;
use ottla_metadata::controller::Refusal;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::{ErrorCode, Str, Uuid};

pub(super) fn check_feature(image: &MetadataImage) -> Result<(), Refusal> {
    if image.features.has_share_groups() {
        return Ok(());
    }
    let message = "Share groups are off. Turn them on with `kafka-features.sh upgrade --feature share.version=2`.";
    Err(Refusal::new(ErrorCode::UnsupportedVersion, message))
}

/// The checks for a request that changes a group's offsets.
pub(super) fn check_change(image: &MetadataImage, group: &str) -> Result<(), Refusal> {
    check_feature(image)?;
    match group.is_empty() {
        true => Err(Refusal::new(ErrorCode::InvalidGroupId, "The group id must not be empty.")),
        false => Ok(()),
    }
}

/// The error code and the message for a response. Every error has a message, as in Kafka.
pub(super) fn error_of(refusal: Option<&Refusal>) -> (i16, Option<Str>) {
    refusal.map_or((0, None), |refusal| {
        (
            refusal.code.code(),
            Some(refusal.message.clone().unwrap_or_else(|| refusal.code.name().into())),
        )
    })
}

/// The first error of each topic that has answers.
pub(super) fn failures_by_topic(answers: StateAnswers) -> BTreeMap<Uuid, Option<Refusal>> {
    let mut failures: BTreeMap<Uuid, Option<Refusal>> = BTreeMap::new();
    for ((topic_id, _), answer) in answers {
        let first = failures.entry(topic_id).or_default();
        *first = first.take().or(answer.err());
    }
    failures
}
