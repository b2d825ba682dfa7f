//! The views of a node, and the memory limit that they share. A view is an in-memory table with the latest record of each key of a
//! compacted topic. It is "loading" while it reads its topic for the first time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use ottla_env::{Env, MonoTime};
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::started::StartedNode;
use ottla_protocol::Uuid;
use parking_lot::Mutex;

use super::topic_view::{TopicView, ViewHandle};
use crate::topics::FoundTopic;

/// The maximum number of bytes that a view fetches from a broker at a time. They count as its memory even while it has no key.
pub(super) const FETCH_BYTES: usize = 256 << 10;

pub(super) struct ViewRegistry {
    /// The memory limit for all views. It is `ottla.http.keys.bytes`, capped at three quarters of the memory for HTTP.
    limit_bytes: usize,
    is_limit_capped: bool,
    inner: Mutex<RegisteredViews>,
}

#[derive(Default)]
struct RegisteredViews {
    /// By the id of the topic.
    views: BTreeMap<Uuid, RegisteredView>,
    /// The topics that were too large. Otherwise each request would read the topic again.
    refused: BTreeMap<Uuid, RefusedView>,
}

struct RefusedView {
    error: HttpError,
    /// The time of the next attempt.
    until: MonoTime,
    /// The next attempt comes earlier if the views in use take less memory than this.
    retry_below_bytes: usize,
}

struct RegisteredView {
    view: Arc<TopicView>,
    bytes: usize,
    is_loaded: bool,
}

impl ViewRegistry {
    pub(super) fn new(node: &StartedNode) -> ViewRegistry {
        let http_bytes = node.memory.limit_bytes;
        let wanted = usize::try_from(node.gateway.config().ottla.http_keys_bytes);
        let wanted = wanted.unwrap_or(http_bytes / 2);
        // A quarter of the memory for HTTP must remain for the requests that read the views.
        let most = http_bytes / 4 * 3;
        ViewRegistry {
            limit_bytes: wanted.min(most),
            is_limit_capped: wanted > most,
            inner: Mutex::default(),
        }
    }

    /// Returns the topic's view, and whether it was just created. If so, the caller must start the view's task.
    pub(super) fn join(
        &self,
        node: &StartedNode,
        topic: &FoundTopic,
    ) -> HttpResult<(ViewHandle, bool)> {
        let mut inner = self.inner.lock();
        if let Some(RegisteredView { view, .. }) = inner.views.get(&topic.id) {
            return Ok((ViewHandle::new(view), false));
        }
        let now = node.env.now();
        let in_use = inner.views.values().filter(|one| one.evictable_since(now).is_none());
        let used_bytes: usize = in_use.map(|one| one.bytes).sum();
        inner
            .refused
            .retain(|_, refused| now < refused.until && used_bytes >= refused.retry_below_bytes);
        if let Some(refused) = inner.refused.get(&topic.id) {
            return Err(refused.error.clone());
        }
        let evicted = if inner.views.len() < VIEWS_MAX {
            None
        } else {
            let text =
                format!("this node has its limit of {VIEWS_MAX} views in use; ask another node");
            Some(inner.remove_unused(now).ok_or_else(|| HttpError::new(503, text))?)
        };
        let joined = node.memory.hold(FETCH_BYTES).map(|memory| {
            let view = Arc::new(TopicView::new(&node.env, topic.clone(), memory));
            inner.views.insert(
                topic.id,
                RegisteredView { view: Arc::clone(&view), bytes: FETCH_BYTES, is_loaded: false },
            );
            (ViewHandle::new(&view), true)
        });
        drop(inner);
        evicted.inspect(|view| view.end(evicted_error()));
        joined
    }

    /// Notes the memory of a view. If all views then need too much, unused ones are evicted. If that is not enough, the largest
    /// view that is still loading is refused with status 507: one request for a large topic must not end the views that work.
    /// Without such a view, this one is refused.
    ///
    /// # Errors
    /// If this view has ended.
    pub(super) fn reserve(&self, view: &TopicView, bytes: usize, now: MonoTime) -> HttpResult<()> {
        let is_loaded = view.state.read().progress.is_loaded();
        loop {
            let mut inner = self.inner.lock();
            let own = inner.find(view).ok_or_else(evicted_error)?;
            own.bytes = bytes;
            own.is_loaded = is_loaded;
            let total: usize = inner.views.values().map(|one| one.bytes).sum();
            if total <= self.limit_bytes {
                return Ok(());
            }
            if bytes <= self.limit_bytes
                && let Some(unused) = inner.remove_unused(now)
            {
                drop(inner);
                unused.end(evicted_error());
                continue;
            }
            let loading = inner.views.iter().filter(|(_, one)| !one.is_loaded);
            let id = loading.max_by_key(|(_, one)| one.bytes).map_or(view.topic.id, |(id, _)| *id);
            let refused = inner.views.remove(&id).ok_or_else(evicted_error)?;
            let error = self.too_large(&refused.view, total - refused.bytes);
            let retry_below_bytes = self.limit_bytes.saturating_sub(refused.bytes);
            inner.refused.insert(
                id,
                RefusedView { error: error.clone(), until: now + REFUSAL_TIME, retry_below_bytes },
            );
            drop(inner);
            refused.view.end(error);
        }
    }

    /// Ends a view if nobody has used it for some minutes. Under the lock, no request can join it meanwhile.
    pub(super) fn end_if_idle(&self, view: &TopicView, now: MonoTime) {
        let mut inner = self.inner.lock();
        let is_idle = view.unused_since().is_some_and(|since| now.since(since) >= IDLE_MAX);
        if is_idle && inner.find(view).is_some() {
            inner.views.remove(&view.topic.id);
            drop(inner);
            view.end(evicted_error());
        }
    }

    pub(super) fn end(&self, view: &TopicView, error: HttpError, now: MonoTime) {
        let mut inner = self.inner.lock();
        if inner.find(view).is_some() {
            inner.views.remove(&view.topic.id);
            // Remember this error for a while, because a batch that is too large would make a new view fail in the same way.
            if error.status == StatusCode::UNPROCESSABLE_ENTITY {
                inner.refused.insert(
                    view.topic.id,
                    RefusedView {
                        error: error.clone(),
                        until: now + REFUSAL_TIME,
                        retry_below_bytes: 0,
                    },
                );
            }
        }
        drop(inner);
        view.end(error);
    }

    fn too_large(&self, view: &TopicView, others_bytes: usize) -> HttpError {
        let mib = |bytes: usize| bytes as f64 / f64::from(1 << 20);
        let advice = if self.is_limit_capped {
            "raise ottla.memory.budget, because views get at most 3/16 of it"
        } else {
            "raise it"
        };
        let text = format!(
            "the keys of topic \"{}\" do not fit into ottla.http.keys.bytes, which allows {:.1} MiB, of which other topics use \
             {:.1}; {advice}, or use `ottla consume --last-by-key`",
            view.topic.name,
            mib(self.limit_bytes),
            mib(others_bytes),
        );
        HttpError::new(507, text)
    }
}

impl RegisteredViews {
    /// Finds the entry of exactly this view. The topic id alone is not enough, because the topic may already have a newer view.
    fn find(&mut self, view: &TopicView) -> Option<&mut RegisteredView> {
        self.views.get_mut(&view.topic.id).filter(|own| std::ptr::eq(&*own.view, view))
    }

    /// Removes the view that was used least recently.
    fn remove_unused(&mut self, now: MonoTime) -> Option<Arc<TopicView>> {
        let unused =
            self.views.iter().filter_map(|(id, one)| Some((one.evictable_since(now)?, *id)));
        let (_, id) = unused.min()?;
        self.views.remove(&id).map(|one| one.view)
    }
}

impl RegisteredView {
    /// The time since which the view is unused. A load may outlast its request, whose caller will ask again. So it stays for some seconds,
    /// or two such loads could evict each other for ever.
    fn evictable_since(&self, now: MonoTime) -> Option<MonoTime> {
        self.view
            .unused_since()
            .filter(|since| self.is_loaded || now.since(*since) >= LOAD_UNUSED_MIN)
    }
}

fn evicted_error() -> HttpError {
    HttpError::new(503, "the view was evicted; try again")
}

/// The maximum number of views on a node. There is a limit because each view has a connection to each of its leaders.
const VIEWS_MAX: usize = 256;
const LOAD_UNUSED_MIN: Duration = Duration::from_secs(10);
const IDLE_MAX: Duration = Duration::from_secs(300);
const REFUSAL_TIME: Duration = Duration::from_secs(60);
