//! The page that shows where produce and fetch requests have spent their time in the last seconds.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::Admin;
use ottla_client::admin::{ClusterWaits, RequestWaits};
use ottla_console::pages::waits::{WaitLine, WaitPanel, WaitsPage};
use ottla_env::os::OsEnv;
use ottla_http::call::HttpCall;
use ottla_http::error::HttpResult;
use ottla_http::route::{HttpRoute, RouteRight};
use ottla_protocol::acl::AclOperation::Describe;

use super::frame;
use super::watched::{MeasureLoop, WatchedMeasurement, gaps};

/// The maximum number of counter readings that are kept. The page covers the time from the first of them to the last.
const READINGS_MAX: usize = 6;

struct WaitsMeasurement(VecDeque<Arc<ClusterWaits>>);

impl WatchedMeasurement for WaitsMeasurement {
    const PAUSE: Duration = Duration::from_secs(2);

    async fn take(admin: &Admin<OsEnv>, last: Option<&Self>) -> ottla_client::Result<Self> {
        let mut readings = last.map(|last| last.0.clone()).unwrap_or_default();
        readings.push_back(Arc::new(admin.waits().await?));
        readings.drain(..readings.len().saturating_sub(READINGS_MAX));
        Ok(WaitsMeasurement(readings))
    }
}

pub(super) fn route() -> HttpRoute {
    let watch = Arc::default();
    let right = RouteRight::Cluster(Describe);
    frame::page("/console/waits", right, "The waits of requests", move |call| {
        page(Arc::clone(&watch), call)
    })
}

async fn page(
    watch: Arc<MeasureLoop<WaitsMeasurement>>,
    call: Arc<HttpCall>,
) -> HttpResult<WaitsPage> {
    let measure = watch.get(&call).await?.filter(|measure| measure.0.len() > 1);
    let split = measure.and_then(|measure| Some(measure.0.back()?.since(measure.0.front()?)));
    Ok(split.map_or_else(WaitsPage::default, |split| WaitsPage {
        seconds: split.seconds,
        gaps: gaps("waits", &split.failed),
        panels: vec![panel("Produce", split.produce), panel("Fetch", split.fetch)],
    }))
}

fn panel(name: &'static str, side: RequestWaits) -> WaitPanel {
    let waits = side.waits.into_iter().map(|one| WaitLine {
        wait: one.wait,
        node: one.node,
        share: one.share,
        request_ms: one.request_ms,
        cure: one.cure,
    });
    WaitPanel { name, requests: i64::try_from(side.requests).ok().into(), waits: waits.collect() }
}
