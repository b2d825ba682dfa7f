//! The views of compacted topics: the last record of each key, in this node's memory (ADR 61).
//!
//! A topic gets its view at the first request. A task then keeps it current, with the node's own rights, so each route must check
//! the rights of its caller. A view ends when nobody has used it for a while, when another one needs its memory, or at a failure.

use std::sync::Arc;

use ottla_config::resolve;
use ottla_env::Env;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::started::StartedNode;

use crate::leadership;
use crate::topics::FoundTopic;

pub mod page_token;

mod progress;
mod subscribers;
mod key_kind;
mod topic_view;
mod registry;
mod leaders;
mod key_decoder;
mod loader;

pub use key_kind::KeyKind;
use registry::ViewRegistry;
pub use subscribers::KeySubscription;
pub use topic_view::{Freshness, TopicView, ViewHandle, ViewRecord};

/// Creates the node's table of views. It is called when the node has started.
pub fn start(node: &mut StartedNode) {
    let registry = ViewRegistry::new(node);
    node.parts.insert(Arc::new(registry));
}

/// The view of a topic, once it is as fresh as the caller asks.
///
/// # Errors
/// 422 if the topic is not compacted, 507 if it does not fit into memory, and 503 if the view is not ready within five seconds.
pub async fn open(
    node: &Arc<StartedNode>,
    topic: &FoundTopic,
    freshness: Freshness,
) -> HttpResult<ViewHandle> {
    let check_metadata = || {
        if freshness == Freshness::Stale {
            Ok(())
        } else {
            leadership::require_current_metadata(node)
        }
    };
    check_metadata()?;
    require_compacted(node, topic)?;
    let registry = node.parts.get::<Arc<ViewRegistry>>();
    let registry = registry.ok_or_else(|| HttpError::new(500, "this node keeps no views"))?;
    let (mut handle, is_new) = registry.join(node, topic)?;
    if is_new {
        let task = loader::run(Arc::clone(node), Arc::clone(registry), handle.shared());
        drop(node.env.spawn("http view", task));
    }
    handle.wait_until(freshness).await?;
    check_metadata()?;
    Ok(handle)
}

pub fn is_compacted(node: &StartedNode, topic: &FoundTopic) -> bool {
    const KEY: &str = "cleanup.policy";
    // Each read asks this, and most topics have their own value.
    match node.gateway.image().configs.topic(&topic.name).get(KEY) {
        Some(own) => own.contains("compact"),
        None => topic_setting(node, topic, KEY).contains("compact"),
    }
}

fn require_compacted(node: &StartedNode, topic: &FoundTopic) -> HttpResult<()> {
    if is_compacted(node, topic) {
        return Ok(());
    }
    let text = format!(
        "topic \"{}\" is not compacted, so it has no current value of a key; set cleanup.policy=compact, or use \
         `ottla consume --last-by-key`",
        topic.name
    );
    Err(HttpError::new(422, text))
}

fn topic_setting(node: &StartedNode, topic: &FoundTopic, key: &str) -> String {
    let image = node.gateway.image();
    let config = node.gateway.config();
    let found = resolve::topic_key(&config.layers, image.configs.topic(&topic.name), key);
    found.and_then(|setting| setting.value).unwrap_or_default()
}
