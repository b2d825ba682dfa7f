//! The subscriptions to client metrics in the cluster's metadata, and what they ask of one client.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::list;
use ottla_metadata::image::{MetadataImage, ResourceType};
use ottla_pattern::JavaPattern;
use ottla_protocol::Uuid;
use ottla_protocol::records::crc32c;

/// The default push interval. As in Kafka, a subscription can only shorten it.
const INTERVAL_MS: u32 = 300_000;
const ALL_METRICS: &str = "*";

/// The sender of a request.
pub(crate) struct TelemetryClient<'a> {
    pub(crate) instance_id: Uuid,
    pub(crate) client_id: &'a str,
    /// The name and the version of the client's software.
    pub(crate) software: [&'a str; 2],
    pub(crate) peer: SocketAddr,
    pub(crate) user: &'a str,
}

impl TelemetryClient<'_> {
    pub(super) fn property(&self, name: &str) -> Option<String> {
        Some(match name {
            "client_instance_id" => self.instance_id.to_string(),
            "client_id" => self.client_id.to_owned(),
            "client_software_name" => self.software[0].to_owned(),
            "client_software_version" => self.software[1].to_owned(),
            "client_source_address" => self.peer.ip().to_canonical().to_string(),
            "client_source_port" => self.peer.port().to_string(),
            "user" => self.user.to_owned(),
            _ => return None,
        })
    }
}

pub(super) struct MetricsSubscription {
    prefixes: Vec<String>,
    interval_ms: u32,
    selectors: Vec<(String, JavaPattern)>,
}

/// Compiles the value of `match`. The error is the first pattern that is invalid.
pub(crate) fn selectors(text: &str) -> Result<Vec<(String, JavaPattern)>, &str> {
    let compile = |element: &str| {
        let (property, pattern) = element.split_once('=')?;
        Some((property.trim().to_owned(), JavaPattern::compile(pattern.trim()).ok()?))
    };
    list::elements(text).into_iter().map(|element| compile(element).ok_or(element)).collect()
}

/// The subscriptions of the newest image seen. They are compiled only when they change.
#[derive(Default)]
pub(super) struct SubscriptionCache {
    offset: i64,
    settings: Vec<Arc<BTreeMap<String, String>>>,
    compiled: Arc<[MetricsSubscription]>,
}

impl SubscriptionCache {
    pub(super) fn current(&mut self, image: &MetadataImage) -> Arc<[MetricsSubscription]> {
        if image.next_offset > self.offset {
            let all = image
                .configs
                .iter()
                .filter(|(of, _)| of.resource_type == ResourceType::ClientMetrics);
            let settings: Vec<_> = all.map(|(_, settings)| Arc::clone(settings)).collect();
            if settings != self.settings {
                self.compiled = settings.iter().filter_map(|one| compile(one)).collect();
            }
            (self.offset, self.settings) = (image.next_offset, settings);
        }
        Arc::clone(&self.compiled)
    }
}

fn compile(settings: &BTreeMap<String, String>) -> Option<MetricsSubscription> {
    let text = |key: &str| settings.get(key).map_or("", |text| text.trim());
    let selectors = selectors(text("match")).inspect_err(|pattern| {
        tracing::warn!(
            pattern,
            "a subscription to client metrics is ignored: write its pattern in RE2's syntax"
        );
    });
    Some(MetricsSubscription {
        prefixes: list::elements(text("metrics")).into_iter().map(str::to_owned).collect(),
        interval_ms: text("interval.ms").parse().unwrap_or(INTERVAL_MS),
        selectors: selectors.ok()?,
    })
}

/// What a client must push: the union of the subscriptions that match it.
pub(crate) struct ClientSubscription {
    /// The subscription id. It is the same on every node, so that a client can continue with another broker.
    pub(crate) id: i32,
    pub(crate) prefixes: BTreeSet<String>,
    pub(crate) interval_ms: u32,
}

impl ClientSubscription {
    pub(super) fn of(subscriptions: &[MetricsSubscription], client: &TelemetryClient<'_>) -> Self {
        let selects = |(property, pattern): &(String, JavaPattern)| {
            client.property(property).is_some_and(|value| pattern.matches(&value) == Ok(true))
        };
        let mut prefixes = BTreeSet::new();
        let mut interval_ms = INTERVAL_MS;
        for subscription in subscriptions.iter().filter(|one| one.selectors.iter().all(selects)) {
            prefixes.extend(subscription.prefixes.iter().cloned());
            interval_ms = interval_ms.min(subscription.interval_ms);
        }
        if prefixes.contains(ALL_METRICS) {
            prefixes.retain(|prefix| prefix == ALL_METRICS);
        }
        let text = format!("{} {interval_ms} {prefixes:?}", client.instance_id);
        Self { id: crc32c(text.as_bytes()).cast_signed(), prefixes, interval_ms }
    }

    pub(super) fn wants(&self, metric: &str) -> bool {
        self.prefixes.iter().any(|prefix| prefix == ALL_METRICS || metric.starts_with(prefix))
    }

    /// The minimum time between two requests of a client. It is only half the push interval, because the first of the two may have
    /// been delayed.
    pub(super) fn pause(&self) -> Duration {
        Duration::from_millis(u64::from(self.interval_ms / 2))
    }
}
