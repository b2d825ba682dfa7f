//! Reads the header of a request and finds its row in the table of APIs.

use bytes::Bytes;
use ottla_env::{Env, contained};
use ottla_protocol::messages::RequestHeader;
use ottla_protocol::{ApiKey, Decoder, Message, Str};

use super::answer::RequestError;
use super::context::RequestContext;
use super::table::{self, ApiRow};

/// A request with its header decoded and its body not yet.
pub(crate) struct ParsedRequest<E: Env> {
    pub(crate) row: &'static ApiRow<E>,
    pub(crate) body: Bytes,
    /// The bytes of the whole request, if it was read into a buffer of its own. The log may then keep slices of that buffer instead
    /// of copying the records.
    pub(crate) own_buffer: Option<Bytes>,
}

/// Reads the header into `context` and finds the request's API.
pub(crate) fn request<E: Env>(
    frame: Bytes,
    context: &mut RequestContext,
) -> Result<ParsedRequest<E>, RequestError> {
    contained(|| read_header(frame, context)).map_err(RequestError::Panicked)?
}

fn read_header<E: Env>(
    frame: Bytes,
    context: &mut RequestContext,
) -> Result<ParsedRequest<E>, RequestError> {
    let mut decoder = Decoder::new(frame);
    decoder.enter("RequestHeader", 1);
    let code = decoder.i16("RequestHeader.RequestApiKey")?;
    let version = decoder.i16("RequestHeader.RequestApiVersion")?;
    let key = ApiKey::from_i16(code).ok_or(RequestError::UnknownApi(code))?;
    let row = table::row::<E>(key, context.is_controller).ok_or(RequestError::UnknownApi(code))?;
    let is_supported = row.versions.contains(&version);
    // ApiVersions is answered in any version: clients learn from it which versions are supported.
    if !is_supported && key != ApiKey::ApiVersions {
        return Err(RequestError::UnsupportedVersion { key, version });
    }
    // The header begins with these two fields. They decide the layout of the rest.
    decoder.restart();
    let header = RequestHeader::decode(&mut decoder, key.request_header_version(version))?;
    context.version = version;
    context.correlation_id = header.correlation_id;
    remember_client_id(context, header.client_id);
    Ok(ParsedRequest { row, body: decoder.into_rest(), own_buffer: None })
}

/// Copies the client's id if it changed. A reference into the frame would keep the whole frame in memory.
fn remember_client_id(context: &mut RequestContext, client_id: Option<Str>) {
    let same = match (&context.client_id, &client_id) {
        (Some(old), Some(new)) => old.as_bytes() == new.as_bytes(),
        (old, new) => old.is_none() && new.is_none(),
    };
    if !same {
        context.client_id = client_id.map(|id| id.detach());
    }
}
