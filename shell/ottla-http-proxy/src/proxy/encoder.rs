//! Turns the keys and values of one request into bytes, within its limits of time and memory.

use std::time::Duration;

use bytes::Bytes;
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::memory::HeldMemory;
use ottla_http::request_body;
use ottla_http::work::HttpWork;
use ottla_http_records::payload::{self, PayloadFormat};
use ottla_http_records::schemas::WriterSchema;
use serde_json::value::RawValue;

/// Time limit for the work on the records of one request, or on one group of a stream.
const WORK_MAX: Duration = Duration::from_secs(60);

pub(crate) struct RequestEncoder<'a> {
    work: &'a HttpWork,
    /// The number of bytes by which encoding has made the records larger than the request body. The defaults of a schema can turn
    /// `{}` into a megabyte.
    grown_bytes: usize,
    grown_bytes_max: usize,
    memory: HeldMemory,
    compacts_keys: bool,
}

impl<'a> RequestEncoder<'a> {
    /// Creates the encoder. Keep it until the records are written, because it holds their memory reservation.
    pub(crate) fn new(call: &HttpCall, work: &'a HttpWork) -> HttpResult<RequestEncoder<'a>> {
        let node = call.node()?;
        let grown_bytes_max = request_body::bytes_max(node);
        let memory = node.memory.hold(0)?;
        Ok(RequestEncoder {
            work,
            grown_bytes: 0,
            grown_bytes_max,
            memory,
            compacts_keys: node.gateway.config().ottla.http_compact_keys,
        })
    }

    /// Encodes one key or value. Call it inside [`HttpWork::run`]. `wrong` builds the error for JSON that does not fit the format
    /// or schema.
    pub(crate) async fn encode(
        &mut self,
        (format, schema): (PayloadFormat, Option<&WriterSchema>),
        json: Option<&RawValue>,
        wrong: impl FnOnce(String) -> HttpError,
    ) -> HttpResult<Option<Bytes>> {
        let Some(json) = json else { return Ok(None) };
        self.work.yield_if_due().await;
        let too_much = |what: String| HttpError::new(413, format!("{what}; send fewer at a time"));
        if self.work.spent() >= WORK_MAX {
            return Err(too_much(format!("the records take more than {WORK_MAX:?} to check")));
        }
        let bytes = payload::encode(self.work, format, schema, json).await.map_err(wrong)?;
        if let Some(more @ 1..) = bytes.len().checked_sub(json.get().len()) {
            let most = self.grown_bytes_max;
            if self.grown_bytes + more > most {
                return Err(too_much(format!(
                    "their schema adds more than {most} bytes to the records"
                )));
            }
            self.count(more)?;
        }
        Ok(Some(bytes))
    }

    /// Normalizes a JSON key (no spaces, no needless escapes), if the node is configured to.
    pub(super) fn compacted(&self, format: PayloadFormat, key: Option<Bytes>) -> Option<Bytes> {
        let json = key.as_deref().filter(|_| self.compacts_keys && format == PayloadFormat::Json);
        let json = json.and_then(|json| std::str::from_utf8(json).ok());
        json.map(|json| ottla_table::normalized_json(json).into()).or(key)
    }

    /// Accounts for bytes that encoding adds beyond the request body. They are in memory twice: in the record, and in its batch.
    pub(super) fn count(&mut self, bytes: usize) -> HttpResult<()> {
        self.memory.resize(2 * (self.grown_bytes + bytes))?;
        self.grown_bytes += bytes;
        Ok(())
    }
}
