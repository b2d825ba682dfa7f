//! Chooses the version of each request on a connection.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::Bytes;
use ottla_env::Env;
use ottla_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use ottla_protocol::{ApiKey, ErrorCode, Request, Str, decode_exact};
use ottla_trees::CollectTree;

use super::Connection;
use crate::error::{Error, Result};

/// Lowest and highest version of each request that the peer supports, and the features that its cluster has finalized.
pub(super) struct ServedVersions {
    served: BTreeMap<i16, (i16, i16)>,
    /// Finalized `transaction.version`; 0 if the cluster does not know it.
    pub(super) transaction_version: i16,
    topics_by_id: bool,
}

impl ServedVersions {
    /// State before the peer was asked.
    pub(super) fn unknown(topics_by_id: bool) -> ServedVersions {
        ServedVersions { served: BTreeMap::new(), transaction_version: 0, topics_by_id }
    }

    /// The newest version that both sides support.
    pub(super) fn choose<R: Request>(&self, address: &str) -> Result<i16> {
        self.choose_for::<R>(address, self.topics_by_id)
    }

    pub(super) fn choose_for<R: Request>(&self, address: &str, topics_by_id: bool) -> Result<i16> {
        self.choose_among((R::KEY, R::NAME), &R::VERSIONS, address, topics_by_id)
    }

    fn choose_among(
        &self,
        (key, name): (ApiKey, &str),
        known: &RangeInclusive<i16>,
        address: &str,
        topics_by_id: bool,
    ) -> Result<i16> {
        let unsupported = |reason: String| Error::Unsupported {
            api: name.to_owned(),
            address: address.to_owned(),
            reason,
        };
        let (lowest, highest) = *self.served.get(&key.code()).ok_or_else(|| {
            unsupported("its list of APIs does not contain this request".to_owned())
        })?;
        let version = highest.min(ceiling(key, topics_by_id).unwrap_or(*known.end()));
        if version < lowest || version < *known.start() {
            return Err(unsupported(format!("it supports versions {lowest} to {highest}")));
        }
        Ok(version)
    }
}

/// Highest version to use for a request. Later versions of some requests identify topics only by id, which does not
/// suit callers that use names.
fn ceiling(key: ApiKey, topics_by_id: bool) -> Option<i16> {
    match key {
        _ if topics_by_id && key != ApiKey::InitProducerId => None,
        ApiKey::Produce | ApiKey::Fetch => Some(12),
        ApiKey::OffsetCommit | ApiKey::OffsetFetch => Some(9),
        ApiKey::TxnOffsetCommit => Some(5),
        // Version 6 adds two-phase commit (KIP-939), which is not stable yet.
        ApiKey::InitProducerId => Some(5),
        _ => None,
    }
}

/// Asks the peer for its versions. A peer that does not support this version of the request answers with
/// UNSUPPORTED_VERSION in version 0; then it is asked again in version 0.
pub(super) async fn ask<E: Env>(connection: &Connection<E>) -> Result<ServedVersions> {
    const ASKED: i16 = 3;
    let request = versions_request();
    let protocol =
        |reason: String| Error::Protocol { address: connection.address().to_owned(), reason };
    let ended = |_| connection.failure();
    let body = connection.send(&request, ASKED).await?.await.map_err(ended)??;
    let error = body.get(4..6).map_or(0, |code| i16::from_be_bytes([code[0], code[1]]));
    let response = if error == ErrorCode::UnsupportedVersion.code() {
        let oldest = ApiVersionsRequest::default();
        let body = connection.send(&oldest, 0).await?.await.map_err(ended)??;
        decode(body, 0).map_err(protocol)?
    } else {
        decode(body, ASKED).map_err(protocol)?
    };
    Error::check(
        response.error_code,
        || "read the versions that the broker supports".to_owned(),
        None,
    )?;
    let served = response.api_keys.iter();
    let finalized = response.finalized_features.iter();
    let transaction = finalized.filter(|feature| &*feature.name == "transaction.version");
    Ok(ServedVersions {
        transaction_version: transaction
            .map(|feature| feature.max_version_level)
            .max()
            .unwrap_or(0),
        topics_by_id: connection.versions.topics_by_id,
        served: served.map(|api| (api.api_key, (api.min_version, api.max_version))).collect_map(),
    })
}

/// A request that names this client's software.
pub(super) fn versions_request() -> ApiVersionsRequest {
    ApiVersionsRequest {
        client_software_name: Str::from("ottla"),
        client_software_version: Str::from(env!("CARGO_PKG_VERSION")),
        ..ApiVersionsRequest::default()
    }
}

/// The response header of ApiVersions is always version 0: only the correlation id.
fn decode(body: Bytes, version: i16) -> Result<ApiVersionsResponse, String> {
    decode_exact(body.slice(4..), version).map_err(|error| error.to_string())
}
