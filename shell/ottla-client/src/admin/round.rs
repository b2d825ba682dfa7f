//! Sends one request to each of several brokers, for views that refresh periodically. A broker that fails is named in the result;
//! the responses of the others are still returned, without a long delay.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_env::Env;
use ottla_protocol::Request;

use super::Admin;
use super::overlap::overlapped;
use crate::client::{Lane, Target};
use crate::error::{Error, Result};

/// Time limit for a broker's response. The lookup of its name does not count.
const ANSWER_MAX: Duration = Duration::from_secs(4);

/// The brokers that have failed, each with its first error.
pub type FailedBrokers = BTreeMap<i32, Error>;

impl<E: Env> Admin<E> {
    /// Sends the requests at once and without retries. Brokers that have failed before are not asked again.
    pub(super) async fn round<R: Request<Response: Send> + Sync>(
        &self,
        requests: Vec<(i32, R)>,
        failed: &mut FailedBrokers,
    ) -> Vec<(i32, R::Response)> {
        let mut calls = Vec::new();
        for (broker, request) in requests {
            if !failed.contains_key(&broker) {
                calls.push(async move { Ok((broker, self.ask_once(broker, &request).await)) });
            }
        }
        let mut answers = Vec::new();
        for (broker, answer) in overlapped(calls).await.into_iter().flatten() {
            match answer {
                Ok(answer) => answers.push((broker, answer)),
                // An older broker does not count as failed, because it still answers the other requests.
                Err(Error::Unsupported { .. }) => {}
                Err(error) => drop(failed.insert(broker, error)),
            }
        }
        answers
    }

    async fn ask_once<R: Request<Response: Send> + Sync>(
        &self,
        broker: i32,
        request: &R,
    ) -> Result<R::Response> {
        self.client.look_up_unless_connected(broker).await?;
        let call = async {
            self.client.require_own_node(broker).await?;
            self.client.call(Target::Broker(broker), Lane::default(), request, Duration::ZERO).await
        };
        self.client.env().timeout(ANSWER_MAX, call).await.unwrap_or_else(|_| {
            Err(Error::Timeout { doing: format!("asking broker {broker}"), after: ANSWER_MAX })
        })
    }

    /// The same request for each broker of the cluster.
    pub(super) async fn for_all<R: Clone>(&self, request: R) -> Result<Vec<(i32, R)>> {
        let cluster = self.client.metadata(Some(&[])).await?;
        Ok(cluster.brokers.keys().map(|broker| (*broker, request.clone())).collect())
    }
}
