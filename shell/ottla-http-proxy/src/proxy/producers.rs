//! One idempotent producer for each caller, shared by all of its requests.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::callers::HttpCaller;
use ottla_client::{Client, Delivered, Error, Producer, ProducerOptions, ProducerRecord};
use ottla_env::os::OsEnv;
use ottla_env::{Env, MonoTime};
use ottla_http::call::HttpCall;
use ottla_http::error::HttpResult;
use ottla_http::idle::IdleTable;
use ottla_http::request_body;
use ottla_http_records::topics::{self, FoundTopic};
use ottla_protocol::Str;

/// The maximum number of callers whose producers are kept between their requests.
const PRODUCERS_MAX: usize = 256;
/// Time limit for a record, with all retries.
const DELIVERY_MAX: Duration = Duration::from_secs(25);
/// The maximum number of records of one request that wait for their acknowledgements. Each costs memory in addition to its bytes.
pub(super) const RECORDS_MAX: usize = 50_000;
pub(super) const RECORD_OVERHEAD_BYTES: usize = 512;

type CallerProducer = Result<Arc<(Producer<OsEnv>, Client<OsEnv>)>, Error>;

pub(crate) struct CallerProducers(IdleTable<HttpCaller, CallerProducer>);

/// A caller's producer, and the topic of the path.
pub(crate) struct TopicWriter {
    shared: Arc<(Producer<OsEnv>, Client<OsEnv>)>,
    pub(super) topic: FoundTopic,
}

impl CallerProducers {
    pub(super) fn new() -> CallerProducers {
        CallerProducers(IdleTable::new(PRODUCERS_MAX))
    }

    /// Creates a missing topic if the node and the caller's rights allow that, as for any producer.
    pub(crate) async fn writer(&self, call: &HttpCall) -> HttpResult<TopicWriter> {
        let node = call.node()?;
        let shared = self.0.get(&call.caller, node.env.now(), || {
            let client = node.client(&call.caller);
            let bytes_max = request_body::bytes_max(node);
            let options = ProducerOptions {
                request_bytes_max: bytes_max,
                buffer_bytes: 2 * bytes_max,
                delivery_timeout: DELIVERY_MAX,
                ..ProducerOptions::default()
            };
            Producer::new(client.clone(), options).map(|producer| Arc::new((producer, client)))
        })?;
        let client = &shared.1;
        let name = Str::copy_from(call.parameter("topic"));
        let topic = match topics::of_path(call) {
            Err(_) if node.gateway.config().topic.auto_create_topics_enable => {
                client.forget(&name);
                client.topics(std::slice::from_ref(&name), true).await?;
                topics::of_path(call)?
            }
            found => found?,
        };
        let is_current = |known: &ottla_client::cluster::Topic| {
            known.id == topic.id && usize::try_from(topic.partitions) == Ok(known.partitions.len())
        };
        if !client.cluster().topic(&name).is_some_and(is_current) {
            client.forget(&name);
        }
        Ok(TopicWriter { shared, topic })
    }

    pub(super) fn sweep(&self, now: MonoTime) {
        self.0.sweep(now);
    }
}

impl TopicWriter {
    /// Sends the records in their order, and waits for the outcome of each.
    pub(crate) async fn write(
        &self,
        records: Vec<ProducerRecord>,
    ) -> Vec<Result<Delivered, Error>> {
        let (producer, client) = &*self.shared;
        // Check that the topic still exists. Otherwise each record would wait for a topic that was deleted a moment ago.
        if let Err(error) = client.topics(std::slice::from_ref(&self.topic.name), false).await {
            return vec![Err(error); records.len()];
        }
        let mut deliveries = Vec::with_capacity(records.len());
        for record in records {
            deliveries.push(producer.send(record).await);
        }
        let mut outcomes = Vec::with_capacity(deliveries.len());
        let collect = async {
            for delivery in deliveries {
                outcomes.push(async { delivery?.await }.await);
            }
        };
        // The flush would also wait for the caller's other requests, so return as soon as this request's records are done.
        let flush = async {
            producer.flush().await;
            std::future::pending().await
        };
        tokio::select! {
            biased;
            () = collect => {}
            () = flush => {}
        }
        outcomes
    }
}
