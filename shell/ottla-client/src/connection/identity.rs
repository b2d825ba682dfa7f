//! Asks a peer whether it is the node that the caller has meant (KIP-1242), and to which cluster it belongs.

use std::net::SocketAddr;
use std::time::Duration;

use ottla_env::{Env, compile_once};
use ottla_protocol::messages::{ApiVersionsRequest, DescribeClusterRequest, MetadataRequest};
use ottla_protocol::{ErrorCode, Str};

use super::Connection;
use super::versions::versions_request;
use crate::error::{Error, Result};

impl<E: Env> Connection<E> {
    /// Fails if a host name has led to another node.
    ///
    /// Name servers keep the old address of a pod for a while, and another broker may have it by now. That broker answers each
    /// request with NOT_LEADER_OR_FOLLOWER, which is no reason to reconnect. So a follower would stay there for ever.
    #[doc(hidden)]
    pub async fn verify_broker(self, cluster_id: &str, id: i32) -> Result<Self> {
        let is_name = self.address.parse::<SocketAddr>().is_err();
        if is_name && compile_once(self.is_other_node(cluster_id, id)).await? {
            let reason = format!(
                "the node there is not broker {id} of this cluster; if that lasts, check the host name and advertised.listeners"
            );
            return Err(Error::Connect { address: self.address.to_string(), reason });
        }
        Ok(self)
    }

    /// The id of the peer's cluster. `None` if the peer is too old to report one, or does not let this user ask.
    pub(crate) async fn cluster_id(&self) -> Result<Option<Str>> {
        let id = if self.version_of::<MetadataRequest>().is_ok() {
            let request =
                MetadataRequest { topics: Some(Vec::new()), ..MetadataRequest::default() };
            self.call(&request, Duration::ZERO).await?.cluster_id
        } else if self.version_of::<DescribeClusterRequest>().is_ok_and(|version| version >= 1) {
            // A controller serves no Metadata.
            let request =
                DescribeClusterRequest { endpoint_type: CONTROLLERS, ..Default::default() };
            Some(self.call(&request, Duration::ZERO).await?.cluster_id)
        } else {
            None
        };
        Ok(id.filter(|id| !id.is_empty()))
    }

    /// Whether the peer says that it is not this node of this cluster. An older broker cannot say so.
    pub(crate) async fn is_other_node(&self, cluster_id: &str, node_id: i32) -> Result<bool> {
        if !self.version_of::<ApiVersionsRequest>().is_ok_and(|version| version >= 5) {
            return Ok(false);
        }
        let cluster_id = Some(Str::copy_from(cluster_id));
        let request = ApiVersionsRequest { cluster_id, node_id, ..versions_request() };
        let answer = self.call(&request, Duration::ZERO).await?;
        Ok(answer.error_code == ErrorCode::RebootstrapRequired.code())
    }
}

/// The `endpoint_type` of DescribeCluster that a controller answers.
const CONTROLLERS: i8 = 2;
