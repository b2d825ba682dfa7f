//! Reads the body of a request, within limits of size, time and memory.

use std::io::Read as _;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flate2::read::MultiGzDecoder;
use http_body_util::BodyExt as _;
use hyper::HeaderMap;
use hyper::body::{Body as _, Incoming};
use hyper::header::CONTENT_ENCODING;
use ottla_env::Env;
use ottla_env::os::OsEnv;

use crate::error::{HttpError, HttpResult};
use crate::memory::{self, HeldMemory, HttpMemory};
use crate::started::StartedNode;
use crate::work::{self, SHORT_BYTES_MAX};

/// The maximum size of a request body, also after gzip decompression. A small memory budget lowers it.
const BODY_BYTES_MAX: usize = 32 << 20;
/// A body's size is multiplied by this in the memory accounting, because it is in memory as text, as parsed values and as records.
pub const BODY_COPIES: usize = 3;
/// The highest possible compression ratio of gzip.
const GZIP_RATIO_MAX: usize = 1032;
/// Time limit for a whole body, and again for the wait of a slow body for its turn.
const BODY_TIME_MAX: Duration = Duration::from_secs(60);
/// A body is slow once it lags this far behind a rate of one byte in a microsecond, which is 1 MB/s.
const SLOW_LAG: Duration = Duration::from_millis(300);
/// Memory is reserved in advance for the announced `Content-Length`, but only up to this size.
const RESERVED_BYTES_MAX: usize = 256 << 10;

pub fn bytes_max(node: &StartedNode) -> usize {
    bytes_within(&node.memory)
}

fn bytes_within(memory: &HttpMemory) -> usize {
    BODY_BYTES_MAX.min(memory.limit_bytes / (BODY_COPIES + 1))
}

pub fn too_large(limit: usize) -> HttpError {
    HttpError::new(413, format!("the body is larger than {limit} bytes; send less at a time"))
}

pub async fn read(
    env: &OsEnv,
    memory: &Arc<HttpMemory>,
    headers: &HeaderMap,
    body: Incoming,
    bytes_max: usize,
) -> HttpResult<(Bytes, HeldMemory)> {
    let is_packed = match headers.get(CONTENT_ENCODING).map(|value| value.as_bytes()) {
        None | Some(b"identity") => false,
        Some(name) if name.eq_ignore_ascii_case(b"gzip") => true,
        Some(_) => {
            return Err(HttpError::new(415, "Content-Encoding must be gzip, or be left out"));
        }
    };
    let limit = bytes_max.min(bytes_within(memory));
    let mut held = memory.hold(0)?;
    if body.is_end_stream() {
        return Ok((Bytes::new(), held));
    }
    let bytes = receive(env, memory, body, limit, &mut held).await?;
    let bytes = match is_packed {
        true => {
            let is_long = bytes.len() > SHORT_BYTES_MAX / GZIP_RATIO_MAX;
            work::aside(is_long, || unpack(&bytes, limit, &mut held))?
        }
        false => bytes,
    };
    Ok((bytes.into(), held))
}

/// The next piece of a body; `None` at its end.
pub async fn next_chunk(body: &mut Incoming) -> HttpResult<Option<Bytes>> {
    let frame = body.frame().await.transpose();
    let frame =
        frame.map_err(|error| HttpError::new(400, format!("the body broke off: {error}")))?;
    Ok(frame.and_then(|frame| frame.into_data().ok()))
}

async fn receive(
    env: &OsEnv,
    memory: &HttpMemory,
    mut body: Incoming,
    limit: usize,
    held: &mut HeldMemory,
) -> HttpResult<Vec<u8>> {
    let announced = usize::try_from(body.size_hint().lower()).ok().filter(|bytes| *bytes <= limit);
    let announced = announced.ok_or_else(|| too_large(limit))?;
    let mut reserved = announced.min(RESERVED_BYTES_MAX);
    held.resize(reserved)?;
    let mut bytes = Vec::with_capacity(reserved);
    let mut turn = None;
    let mut began = env.now();
    let late = |_| HttpError::new(408, "the body did not arrive in time");
    loop {
        let time_left = BODY_TIME_MAX.saturating_sub(env.now().since(began));
        let Some(piece) = env.timeout(time_left, next_chunk(&mut body)).await.map_err(late)??
        else {
            break;
        };
        if bytes.len() + piece.len() > limit {
            return Err(too_large(limit));
        }
        held.resize(reserved.max(bytes.len() + piece.len()))?;
        bytes.extend_from_slice(&piece);
        let now = env.now();
        let is_slow = now.since(began) > SLOW_LAG + Duration::from_micros(bytes.len() as u64);
        if is_slow && bytes.len() < announced && turn.is_none() && memory.is_busy() {
            reserved = 0;
            bytes.shrink_to_fit();
            held.resize(bytes.len())?;
            let waited = env.timeout(BODY_TIME_MAX, memory.slow_body_turn(announced)).await;
            turn = Some(waited.map_err(|_| memory::in_use())?);
            // The node has not read meanwhile, so the wait does not count against the client.
            began = began + env.now().since(now);
        }
    }
    held.resize(bytes.len() * BODY_COPIES)?;
    Ok(bytes)
}

fn unpack(packed: &[u8], limit: usize, held: &mut HeldMemory) -> HttpResult<Vec<u8>> {
    const STEP_BYTES: u64 = 256 << 10;
    let mut decoder = MultiGzDecoder::new(packed);
    let mut bytes = Vec::new();
    loop {
        match decoder.by_ref().take(STEP_BYTES).read_to_end(&mut bytes) {
            Err(error) => {
                return Err(HttpError::new(400, format!("the body is not gzip: {error}")));
            }
            Ok(_) if bytes.len() > limit => return Err(too_large(limit)),
            Ok(0) => return Ok(bytes),
            Ok(_) => held.resize(bytes.len().max(packed.len()) * BODY_COPIES)?,
        }
    }
}
