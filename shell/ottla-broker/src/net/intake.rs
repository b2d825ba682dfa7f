//! The receiving side of a connection. Collects bytes and returns complete requests (frames).
//!
//! The length field of a request never decides how much memory is allocated. Memory grows with the bytes that have
//! arrived, within the node's budget. An idle connection has no buffer and no reservation of the budget.
//!
//! A request that is larger than a normal buffer gets a buffer of its own, in which the log may keep its records.
//!
//! The *budget* is the node's memory limit for requests that are being received (`budget.rs`). The *pool* has the node's reusable
//! read buffers (`pool.rs`).

use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};

use super::budget::{Budget, Reservation};
use super::hello::Hello;
use super::pool::{BUFFER_BYTES, BufferPool, LARGE_BYTES};
use super::upload::UploadProgress;

/// A partly received request of up to this many bytes is copied into a small block while the connection waits. The
/// block does not count towards the budget.
const UNCHARGED_MAX: usize = 4 * 1024;
/// Least free space for a read.
const ROOM_MIN: usize = 4 * 1024;
/// Least free space for a read before the login, whose messages are short.
const ANONYMOUS_ROOM: usize = 512;
/// A buffer may grow to this multiple of the bytes that have arrived, or of the previous request.
const GROWTH: usize = 4;
/// For [`GROWTH`], a previous request that was larger than this counts as this size.
const PREVIOUS_MAX: usize = 512 * 1024;
/// Room after a request in its own buffer. It takes the length field of the next one, which saves a read.
const LOOKAHEAD: usize = 64;
/// The maximum bytes of later requests that are received while a request is being served.
const AHEAD_MAX: usize = 64 * 1024;
/// Size of the length field before every request.
const PREFIX: usize = 4;

/// The client sent bytes that are not a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FrameError {
    /// The length is negative.
    Negative(i32),
    /// The length is above `socket.request.max.bytes`.
    TooLarge { announced: usize, limit: usize },
    /// The first bytes belong to another protocol.
    Foreign(Hello),
}

impl std::fmt::Display for FrameError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            FrameError::Negative(length) => {
                write!(f, "the client sent a request with the negative length {length}")
            }
            FrameError::TooLarge { announced, limit } => write!(
                f,
                "the client sent a request of {announced} bytes; socket.request.max.bytes is {limit}"
            ),
            FrameError::Foreign(hello) => hello.fmt(f),
        }
    }
}

/// Bytes that a connection has received and not yet served.
pub(crate) struct Intake {
    bytes: BytesMut,
    /// Part of the node's budget that `bytes` occupies.
    reservation: Reservation,
    pool: Arc<BufferPool>,
    budget: Arc<Budget>,
    /// The progress of the request at the front of `bytes`.
    pub(super) progress: UploadProgress,
    /// Length of the previous request. The next one is probably about as large. It is 0 after a slow request, because the next one
    /// would leave most of such a buffer empty for long.
    previous_length: usize,
    /// Size of the previous read. A client that sends many requests at once gets a large buffer, so that one read and one group
    /// commit take them all.
    pub(crate) previous_read: usize,
    /// `bytes` was allocated for the request at its front.
    is_own_buffer: bool,
    /// A complete request has arrived, so the client speaks Kafka's protocol.
    is_known: bool,
    /// The client has not logged in. `PendingLogins` limits its memory, and it gets none from the budget or the pool.
    pub(crate) is_anonymous: bool,
}

/// A complete request without its length field, and its reservation of the budget.
pub(crate) struct RequestFrame {
    pub(crate) bytes: Bytes,
    /// The request fills its buffer, and no other request lies in it.
    pub(crate) has_own_buffer: bool,
    /// Released when the request is answered.
    pub(crate) reservation: Option<Reservation>,
}

impl Intake {
    pub(crate) fn new(pool: Arc<BufferPool>, budget: Arc<Budget>) -> Intake {
        let bytes = BytesMut::new();
        let reservation = budget.reserve();
        Intake {
            bytes,
            reservation,
            pool,
            budget,
            progress: UploadProgress::default(),
            previous_length: 0,
            previous_read: 0,
            is_own_buffer: false,
            is_known: false,
            is_anonymous: false,
        }
    }

    /// The next request, if it has arrived completely.
    pub(crate) fn next_frame(&mut self, limit: usize) -> Result<Option<RequestFrame>, FrameError> {
        let Some(length) = self.announced(limit)? else { return Ok(None) };
        if self.bytes.len() < PREFIX + length {
            return Ok(None);
        }
        self.previous_length = if self.progress.is_slow() { 0 } else { length };
        self.progress = UploadProgress::default();
        self.reservation.is_slow = false;
        self.leave_queue();
        self.is_known = true;
        self.bytes.advance(PREFIX);
        let bytes = self.bytes.split_to(length).freeze();
        let has_own_buffer = std::mem::take(&mut self.is_own_buffer);
        if has_own_buffer {
            self.bytes = BytesMut::from(&self.bytes[..]);
        }
        // The request keeps its buffer in memory, so it takes the buffer's reservation of the budget with it.
        let reservation = (length > UNCHARGED_MAX).then(|| self.reservation.split_off());
        Ok(Some(RequestFrame { bytes, has_own_buffer, reservation }))
    }

    /// Buffer for the next read. Waits until the node's budget allows it. Call this when the socket is readable, and
    /// [`Intake::release_memory`] before waiting for more bytes.
    pub(crate) async fn buffer(&mut self, limit: usize) -> Result<&mut BytesMut, FrameError> {
        let needed = self.announced(limit)?.map_or(0, |length| PREFIX + length);
        let arrived = self.bytes.len();
        if self.is_anonymous {
            self.room_of_anonymous(needed);
            return Ok(&mut self.bytes);
        }
        self.reservation.request_bytes = needed + LOOKAHEAD;
        let free = self.bytes.capacity() - arrived;
        let is_large = self.previous_length.max(self.previous_read) > BUFFER_BYTES / 2
            || arrived + ROOM_MIN > BUFFER_BYTES;
        let size = if is_large { LARGE_BYTES } else { BUFFER_BYTES };
        let allowed = arrived.max(self.previous_length.min(PREVIOUS_MAX)) * GROWTH;
        if needed > BUFFER_BYTES.max(arrived) && allowed > BUFFER_BYTES {
            self.room_own(needed, allowed).await;
        } else if needed == 0 && free < ROOM_MIN && self.previous_length > BUFFER_BYTES {
            // Read only a little: whatever this read brings would probably have to be copied to the next request's own buffer.
            self.bytes.reserve(LOOKAHEAD);
        } else if self.reservation.bytes() < BUFFER_BYTES && self.reservation.must_be_exact() {
            self.room_exact(needed).await;
        } else if free >= ROOM_MIN && (needed <= arrived + free || needed > size) {
            // The rest of the request fits, or the request is larger than any buffer of the pool.
            self.reservation.grow_to(self.bytes.capacity()).await;
        } else if arrived + ROOM_MIN <= size {
            self.reservation.grow_to(size).await;
            self.room_pooled(size);
        } else {
            // Unserved complete requests fill the buffer while the caller receives more, so enlarge it.
            self.move_to_new_buffer(arrived + ROOM_MIN).await;
        }
        self.leave_queue();
        Ok(&mut self.bytes)
    }

    /// Releases memory before a wait. If few bytes have arrived, they are copied and the buffer returns to the pool.
    #[inline]
    pub(crate) fn release_memory(&mut self) {
        if self.bytes.len() > UNCHARGED_MAX || self.is_anonymous {
            return;
        }
        if self.bytes.capacity() > UNCHARGED_MAX || self.bytes.is_empty() {
            self.replace_buffer(BytesMut::with_capacity(self.bytes.len()));
        }
        self.reservation.release();
    }

    /// Checks whether the partly received request has become slow. Unless memory is plentiful, it then keeps only the bytes that
    /// have arrived.
    pub(super) fn check_progress(&mut self) {
        if !self.progress.check() {
            return;
        }
        self.reservation.is_slow = true;
        if self.reservation.exceeds_share() {
            self.replace_buffer(BytesMut::with_capacity(self.bytes.len()));
            self.reservation.shrink_to(self.bytes.len());
        }
    }

    /// See [`Reservation::leave_queue`].
    #[inline]
    pub(super) fn leave_queue(&mut self) {
        self.reservation.leave_queue();
    }

    /// Whether more may be received while an earlier request is being served. That request may wait for as long as its client likes,
    /// and no timer runs meanwhile. So a large request gets no memory yet.
    pub(super) fn may_read_ahead(&self, limit: usize) -> bool {
        let is_large = matches!(self.announced(limit), Ok(Some(length)) if length > AHEAD_MAX);
        self.bytes.len() < AHEAD_MAX && !is_large
    }

    /// Whether a request has arrived in part.
    pub(crate) fn is_partial(&self) -> bool {
        !self.bytes.is_empty()
    }

    /// The bytes that the first request lacks, if it has a buffer of its own. Otherwise 0.
    #[inline]
    pub(crate) fn missing_bytes(&self) -> usize {
        if !self.is_own_buffer {
            return 0;
        }
        let length = self.announced(usize::MAX).ok().flatten();
        length.map_or(0, |length| (PREFIX + length).saturating_sub(self.bytes.len()))
    }

    /// Whether this connection occupies memory while other connections wait for some.
    pub(crate) fn starves_others(&self) -> bool {
        self.reservation.bytes() > 0 && self.budget.is_short()
    }

    /// Length of the next request, if its length field has arrived.
    #[inline]
    fn announced(&self, limit: usize) -> Result<Option<usize>, FrameError> {
        let Some(prefix) = self.bytes.first_chunk::<PREFIX>() else { return Ok(None) };
        if !self.is_known
            && let Some(hello) = Hello::of(*prefix)
        {
            return Err(FrameError::Foreign(hello));
        }
        let length = i32::from_be_bytes(*prefix);
        let announced = usize::try_from(length).map_err(|_| FrameError::Negative(length))?;
        if announced > limit {
            return Err(FrameError::TooLarge { announced, limit });
        }
        Ok(Some(announced))
    }

    /// Makes room for `size` bytes. It reuses the current buffer if the requests at its front have been served, and otherwise takes
    /// another buffer from the pool.
    fn room_pooled(&mut self, size: usize) {
        let more = size - self.bytes.len();
        if !self.is_own_buffer && self.bytes.capacity() > 0 && self.bytes.try_reclaim(more) {
            return;
        }
        self.replace_buffer(self.pool.take(size));
    }

    /// Makes room for little more than the first request. A buffer of the pool would take 64 KiB of the budget for a request of
    /// a hundred bytes. This way, a request of up to [`UNCHARGED_MAX`] never waits for memory.
    async fn room_exact(&mut self, needed: usize) {
        let arrived = self.bytes.len();
        let capacity = if needed > arrived { needed.min(arrived * GROWTH) } else { arrived * 2 };
        let mut capacity = capacity.max(UNCHARGED_MAX);
        let charged = self.reservation.bytes().max(UNCHARGED_MAX);
        if (arrived + 1..=charged).contains(&self.bytes.capacity()) {
            return;
        }
        // A producer with many small requests under way needs larger reads, because each read ends in a group commit.
        let pipelined = (self.previous_read * 2).min(BUFFER_BYTES / 2);
        if pipelined > capacity && self.reservation.try_grow_to(pipelined) {
            capacity = pipelined;
        } else if capacity > UNCHARGED_MAX {
            self.reservation.grow_to(capacity).await;
        }
        self.replace_buffer(BytesMut::with_capacity(capacity));
    }

    fn room_of_anonymous(&mut self, needed: usize) {
        let arrived = self.bytes.len();
        if self.bytes.capacity() == arrived {
            let mut larger =
                BytesMut::with_capacity(needed.min(arrived * 2).max(arrived + ANONYMOUS_ROOM));
            larger.extend_from_slice(&self.bytes);
            self.bytes = larger;
        }
    }

    /// Makes room for an incomplete request of `needed` bytes in a buffer of its own. For now that buffer may grow to at most
    /// `allowed` bytes.
    async fn room_own(&mut self, needed: usize, allowed: usize) {
        let capacity = self.bytes.capacity();
        let may_complete = allowed >= needed;
        let has_room =
            capacity >= needed || !may_complete && capacity >= self.bytes.len() + ROOM_MIN;
        if self.is_own_buffer && has_room {
            return;
        }
        self.move_to_new_buffer(allowed.min(needed) + LOOKAHEAD).await;
        self.is_own_buffer = true;
    }

    async fn move_to_new_buffer(&mut self, capacity: usize) {
        self.reservation.grow_to(capacity).await;
        self.replace_buffer(BytesMut::with_capacity(capacity));
    }

    /// Moves the bytes that have arrived to an empty buffer.
    fn replace_buffer(&mut self, mut buffer: BytesMut) {
        buffer.extend_from_slice(&self.bytes);
        self.pool.put(std::mem::replace(&mut self.bytes, buffer));
        self.is_own_buffer = false;
    }
}

#[cfg(test)]
mod tests;
