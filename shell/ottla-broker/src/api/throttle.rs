//! The field `throttle_time_ms` of encoded responses (KIP-219). Handlers leave it at 0, and know nothing of quotas.

use bytes::{Bytes, BytesMut};
use ottla_protocol::ApiKey;

use crate::security::quotas::Allowance;

/// The quotas of one request.
#[derive(Default)]
pub(crate) struct RequestThrottle {
    /// The throttle time in the response. The connection is not read for that long.
    pub(crate) wait_ms: i32,
    /// The client's fetch quota.
    pub(crate) fetch: Option<Allowance>,
    /// The request comes from a follower, to which no quota applies.
    pub(crate) is_exempt: bool,
}

impl RequestThrottle {
    /// Writes the throttle time into the first chunk of a response, unless the controller has already put a longer one there.
    pub(crate) fn stamp(&mut self, key: ApiKey, version: i16, chunk: &mut Bytes) {
        let Some(at) = place(key, version) else { return };
        let Some(named) = chunk.get(at..).and_then(<[u8]>::first_chunk) else { return };
        let named = i32::from_be_bytes(*named);
        if named < self.wait_ms {
            let mut bytes = BytesMut::from(std::mem::take(chunk));
            bytes[at..at + 4].copy_from_slice(&self.wait_ms.to_be_bytes());
            *chunk = bytes.freeze();
        }
        self.wait_ms = self.wait_ms.max(named);
    }
}

/// Position of `throttle_time_ms`, counted from after the response's length field. `None` if the field has no fixed position.
#[rustfmt::skip]
fn place(key: ApiKey, version: i16) -> Option<usize> {
    use ApiKey::*;
    let since = match key {
        Produce | ApiVersions | SaslHandshake | SaslAuthenticate | WriteTxnMarkers | Envelope
        | CreateDelegationToken | RenewDelegationToken | ExpireDelegationToken | DescribeDelegationToken
        | Vote | BeginQuorumEpoch | EndQuorumEpoch | DescribeQuorum
        | InitializeShareGroupState | ReadShareGroupState | WriteShareGroupState | DeleteShareGroupState
        | ReadShareGroupStateSummary => return None,
        Fetch | FindCoordinator | Heartbeat | LeaveGroup | SyncGroup | DescribeGroups | ListGroups | DeleteTopics => 1,
        ListOffsets | JoinGroup | CreateTopics | OffsetForLeaderEpoch => 2,
        Metadata | OffsetCommit | OffsetFetch => 3,
        _ => 0,
    };
    let header = if key.response_header_version(version) == 0 { 4 } else { 5 };
    let error_code = if key == OffsetDelete { 2 } else { 0 };
    (version >= since).then_some(header + error_code)
}

#[cfg(test)]
mod tests {
    use ottla_protocol::json::Json;
    use ottla_protocol::messages::*;
    use ottla_protocol::{Decoder, Message, Request};

    use super::*;
    use crate::api::answer::Envelope;

    fn check<R: Request<Response: Json>>() {
        for version in R::KEY.versions() {
            let response = R::Response::default();
            let envelope = Envelope { key: R::KEY, version, correlation_id: 1 };
            let mut answer = envelope.encode(&response).unwrap();
            RequestThrottle { wait_ms: 77, ..Default::default() }.stamp(
                R::KEY,
                version,
                &mut answer.chunks[0],
            );
            let mut decoder = Decoder::new(answer.chunks.concat().into());
            ResponseHeader::decode(&mut decoder, R::KEY.response_header_version(version)).unwrap();
            let mut expected = response.to_json(version);
            let is_at_end = matches!(R::KEY.code(), 0 | 18 | 38..=41);
            if !is_at_end && let Some(field) = expected.get_mut("throttleTimeMs") {
                *field = 77.into();
            }
            let found = R::Response::decode(&mut decoder, version).unwrap().to_json(version);
            assert_eq!(found, expected, "{} {version}", R::NAME);
        }
    }

    #[test]
    fn only_the_throttle_time_changes_in_every_answer() {
        macro_rules! each {
            ($request:ident) => {
                check::<$request>();
            };
        }
        ottla_protocol::for_each_request!(each);
    }
}
