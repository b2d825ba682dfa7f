//! Encoded responses. A response is a list of chunks, so that record batches need not be copied into one buffer.

use bytes::Bytes;
use ottla_env::Panicked;
use ottla_protocol::messages::ResponseHeader;
use ottla_protocol::{ApiKey, DecodeError, EncodeError, Encoder, Message};

use super::context::RequestContext;
use crate::log::FileRange;

/// One response with its header and without its length field.
#[derive(Debug)]
pub(crate) struct EncodedResponse {
    pub(crate) chunks: Vec<Bytes>,
    pub(crate) length: usize,
}

/// A piece of a response: bytes in memory, or a range of a file that the kernel sends.
pub(crate) enum ResponsePart<F> {
    Bytes(Bytes),
    File(FileRange<F>),
}

/// The active controller's response to a request.
#[derive(Debug)]
pub(crate) struct ControllerAnswer {
    pub(crate) response: EncodedResponse,
    /// This node was not the active controller: another node must answer the request.
    pub(crate) not_controller: bool,
    /// The request was a heartbeat and was accepted: the broker's id and epoch.
    pub(crate) heartbeat_of: Option<(i32, i64)>,
}

impl From<EncodedResponse> for ControllerAnswer {
    fn from(response: EncodedResponse) -> Self {
        ControllerAnswer { response, not_controller: false, heartbeat_of: None }
    }
}

/// A response that may contain ranges of files.
pub(crate) struct PartedAnswer<F> {
    pub(crate) parts: Vec<ResponsePart<F>>,
    pub(crate) length: usize,
}

/// A request that gets no response. Its connection is closed, as in Kafka.
#[derive(Debug)]
pub(crate) enum RequestError {
    /// The header or the body does not have the layout of its version.
    Malformed(DecodeError),
    /// The decoder panicked.
    Panicked(Panicked),
    /// Kafka has no API with this key, or this listener does not serve it.
    UnknownApi(i16),
    /// The version is outside the advertised range.
    UnsupportedVersion { key: ApiKey, version: i16 },
    /// A Produce request with acks=0 failed. Such requests have no response that could report the error.
    Unacknowledged(&'static str),
    /// The response cannot be encoded in the request's version. This is a bug in Ottla.
    Unwritable(EncodeError),
}

impl std::fmt::Display for RequestError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            RequestError::Malformed(error) => write!(f, "malformed request: {error}"),
            RequestError::Panicked(panicked) => {
                write!(f, "the request cannot be decoded: {panicked}")
            }
            RequestError::UnknownApi(key) => write!(f, "unknown API key {key}"),
            RequestError::UnsupportedVersion { key, version } => {
                write!(f, "{} version {version} is not supported", key.name())
            }
            RequestError::Unacknowledged(error) => {
                write!(f, "produce with acks=0 failed: {error}")
            }
            RequestError::Unwritable(error) => write!(f, "the answer cannot be encoded: {error}"),
        }
    }
}

impl From<DecodeError> for RequestError {
    fn from(error: DecodeError) -> Self {
        RequestError::Malformed(error)
    }
}

impl From<EncodeError> for RequestError {
    fn from(error: EncodeError) -> Self {
        RequestError::Unwritable(error)
    }
}

/// First capacity of an encoder: enough for most responses.
const USUAL_BYTES: usize = 256;

/// The parts of a request that its response depends on, kept until the response is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Envelope {
    pub(crate) key: ApiKey,
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
}

impl Envelope {
    pub(crate) fn new(key: ApiKey, context: &RequestContext) -> Envelope {
        Envelope { key, version: context.version, correlation_id: context.correlation_id }
    }

    /// An encoder that already contains the response header.
    pub(crate) fn begin(self) -> Result<Encoder, EncodeError> {
        let mut encoder = Encoder::with_capacity(USUAL_BYTES);
        self.write_header(&mut encoder)?;
        Ok(encoder)
    }

    /// Encodes the header and `response`.
    pub(crate) fn encode<M: Message>(self, response: &M) -> Result<EncodedResponse, RequestError> {
        let mut encoder = self.begin()?;
        response.encode(&mut encoder, self.version)?;
        Ok(finish(encoder))
    }

    /// Writes the header and `response` to `encoder`.
    pub(crate) fn write<M: Message>(
        self,
        encoder: &mut Encoder,
        response: &M,
    ) -> Result<(), RequestError> {
        self.write_header(encoder)?;
        Ok(response.encode(encoder, self.version)?)
    }

    #[inline]
    fn write_header(self, encoder: &mut Encoder) -> Result<(), EncodeError> {
        let correlation_id = self.correlation_id;
        let header = ResponseHeader { correlation_id, ..ResponseHeader::default() };
        header.encode(encoder, self.key.response_header_version(self.version))
    }
}

/// Completes a response that [`Envelope::begin`] began.
pub(crate) fn finish(encoder: Encoder) -> EncodedResponse {
    let length = encoder.len();
    EncodedResponse { chunks: encoder.into_chunks(), length }
}

/// Encodes a response in the version of its request.
pub(crate) fn encode<M: Message>(
    key: ApiKey,
    context: &RequestContext,
    response: &M,
) -> Result<EncodedResponse, RequestError> {
    Envelope::new(key, context).encode(response)
}
