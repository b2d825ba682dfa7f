//! A request that is encoded once and sent many times, and the check of its response.

use std::marker::PhantomData;

use bytes::Bytes;
use ottla_protocol::messages::{
    ApiVersionsRequest, CreateTopicsRequest, DeleteTopicsRequest, DescribeConfigsRequest,
    EndTxnRequest, FetchRequest, FindCoordinatorRequest, HeartbeatRequest, InitProducerIdRequest,
    JoinGroupRequest, LeaveGroupRequest, ListOffsetsRequest, MetadataRequest, OffsetCommitRequest,
    OffsetFetchRequest, ProduceRequest, SyncGroupRequest,
};
use ottla_protocol::{ErrorCode, Request};

use crate::fault::{BenchError, BenchResult};
use crate::wire;

/// The frame of a request, with what its response must contain.
pub(super) struct Encoded<R> {
    pub(super) frame: Vec<u8>,
    version: i16,
    /// A response with fewer error codes has left out a topic or a partition.
    codes_min: usize,
    /// The positions in the frame at which the request had [`VARIABLE`].
    variables: Vec<usize>,
    request: PhantomData<R>,
}

/// Marks the offsets or timestamps of a request that change from one sending to the next.
pub(super) const VARIABLE: i64 = 0x7F00_FF00_7F01_FF02;

impl<R: CheckedRequest> Encoded<R> {
    pub(super) fn new(version: i16, request: &R) -> BenchResult<Self> {
        let frame = wire::frame(1, version, request)?;
        Ok(Encoded { frame, version, codes_min: 1, variables: Vec::new(), request: PhantomData })
    }

    /// The response must have an error code for each of so many partitions, beside those for the whole.
    pub(super) fn for_partitions(self, partitions: i32) -> Self {
        Encoded { codes_min: R::OUTER_CODES + partitions as usize, ..self }
    }

    /// Finds the fields that [`Encoded::set_variables`] changes.
    pub(super) fn with_variables(self) -> Self {
        let windows = self.frame.windows(8).enumerate();
        let found = windows.filter(|(_, bytes)| *bytes == VARIABLE.to_be_bytes());
        Encoded { variables: found.map(|(at, _)| at).collect(), ..self }
    }

    pub(super) fn set_variables(&mut self, value: i64) {
        for at in &self.variables {
            self.frame[*at..*at + 8].copy_from_slice(&value.to_be_bytes());
        }
    }

    /// Decodes a response. The inner error is the first error code in it.
    pub(super) fn decode(&self, frame: Bytes) -> BenchResult<Result<R::Response, ErrorCode>> {
        let response = wire::decode::<R>(frame, self.version)?;
        let mut codes = 0;
        for code in R::error_codes(&response) {
            if code != 0 {
                return Ok(Err(ErrorCode::from_code_or_unknown(code)));
            }
            codes += 1;
        }
        if codes < self.codes_min {
            let text = format!("the response to {} lacks a topic or a partition", R::KEY.name());
            return Err(BenchError::new(text));
        }
        Ok(Ok(response))
    }
}

/// A request whose response the loads can check.
pub(super) trait CheckedRequest: Request {
    /// The error codes that a response for one topic has beside those of the partitions.
    const OUTER_CODES: usize = 0;

    /// Every error code of a response.
    fn error_codes(response: &Self::Response) -> impl Iterator<Item = i16>;
}

macro_rules! with_one_error_code {
    ($($request:ty),*) => {$(
        impl CheckedRequest for $request {
            fn error_codes(response: &Self::Response) -> impl Iterator<Item = i16> {
                std::iter::once(response.error_code)
            }
        }
    )*};
}

// In the versions that the loads send, FindCoordinator and LeaveGroup have no list of results.
with_one_error_code!(
    ApiVersionsRequest,
    EndTxnRequest,
    FindCoordinatorRequest,
    HeartbeatRequest,
    InitProducerIdRequest,
    JoinGroupRequest,
    LeaveGroupRequest,
    SyncGroupRequest
);

impl CheckedRequest for ProduceRequest {
    fn error_codes(response: &Self::Response) -> impl Iterator<Item = i16> {
        let partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        partitions.map(|partition| partition.error_code)
    }
}

impl CheckedRequest for FetchRequest {
    const OUTER_CODES: usize = 1;

    fn error_codes(response: &Self::Response) -> impl Iterator<Item = i16> {
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        partitions.map(|partition| partition.error_code).chain([response.error_code])
    }
}

impl CheckedRequest for ListOffsetsRequest {
    fn error_codes(response: &Self::Response) -> impl Iterator<Item = i16> {
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.map(|partition| partition.error_code)
    }
}

impl CheckedRequest for OffsetCommitRequest {
    fn error_codes(response: &Self::Response) -> impl Iterator<Item = i16> {
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.map(|partition| partition.error_code)
    }
}

impl CheckedRequest for OffsetFetchRequest {
    const OUTER_CODES: usize = 1;

    fn error_codes(response: &Self::Response) -> impl Iterator<Item = i16> {
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.map(|partition| partition.error_code).chain([response.error_code])
    }
}

impl CheckedRequest for MetadataRequest {
    const OUTER_CODES: usize = 1;

    fn error_codes(response: &Self::Response) -> impl Iterator<Item = i16> {
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let topics = response.topics.iter().map(|topic| topic.error_code);
        topics.chain(partitions.map(|partition| partition.error_code))
    }
}

impl CheckedRequest for DescribeConfigsRequest {
    fn error_codes(response: &Self::Response) -> impl Iterator<Item = i16> {
        response.results.iter().map(|result| result.error_code)
    }
}

impl CheckedRequest for CreateTopicsRequest {
    fn error_codes(response: &Self::Response) -> impl Iterator<Item = i16> {
        response.topics.iter().flat_map(|topic| [topic.error_code, topic.topic_config_error_code])
    }
}

impl CheckedRequest for DeleteTopicsRequest {
    fn error_codes(response: &Self::Response) -> impl Iterator<Item = i16> {
        response.responses.iter().map(|topic| topic.error_code)
    }
}
