//! The socket of a connection, with its received bytes and its unsent responses. It knows nothing about requests.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::BytesMut;
use ottla_client::wait_report::WaitCause;
use ottla_env::Stream;
use ottla_tls::TlsSession;
use tokio::io::{AsyncReadExt, ReadBuf};

use super::budget::Budget;
use super::intake::{FrameError, Intake, RequestFrame};
use super::low_watermark::LowWatermark;
use super::outgoing::{NextWrite, Outgoing};
use super::pool::BufferPool;
use super::tls::{self, WithoutWaiting};
use crate::memory_account::MemoryCharge;
use crate::meters::ConnectionMeter;

/// Receives requests and sends responses.
pub(crate) struct Socket<S: Stream> {
    stream: S,
    /// `None` on a listener without TLS.
    session: Option<Box<TlsSession>>,
    pub(super) intake: Intake,
    pub(super) low_watermark: LowWatermark,
    pub(crate) meter: ConnectionMeter,
    pub(crate) outgoing: Outgoing<S::File>,
    /// The memory of `outgoing` after the last attempt to send.
    unsent_memory: MemoryCharge,
    /// During the last exchange, bytes had arrived for which the budget had no memory.
    pub(super) has_lacked_memory: bool,
    /// The client closed its side of the connection.
    pub(crate) ended: bool,
}

/// Number of bytes that one exchange received and sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Moved {
    pub(crate) received: usize,
    pub(crate) sent: usize,
}

/// The connection cannot continue.
#[derive(Debug)]
pub(crate) enum SocketError {
    Io(io::Error),
    Frame(FrameError),
}

impl From<io::Error> for SocketError {
    fn from(error: io::Error) -> Self {
        SocketError::Io(error)
    }
}

impl From<FrameError> for SocketError {
    fn from(error: FrameError) -> Self {
        SocketError::Frame(error)
    }
}

impl<S: Stream> Socket<S> {
    pub(crate) fn new(
        stream: S,
        session: Option<Box<TlsSession>>,
        meter: ConnectionMeter,
        pool: Arc<BufferPool>,
        budget: Arc<Budget>,
        unsent_memory: MemoryCharge,
    ) -> Socket<S> {
        let intake = Intake::new(pool, budget);
        Socket {
            stream,
            session,
            intake,
            low_watermark: LowWatermark::default(),
            meter,
            outgoing: Outgoing::default(),
            unsent_memory,
            has_lacked_memory: false,
            ended: false,
        }
    }

    /// The next request, if it has arrived completely.
    pub(crate) fn next_frame(&mut self, limit: usize) -> Result<Option<RequestFrame>, FrameError> {
        let frame = self.intake.next_frame(limit);
        if let Err(FrameError::Foreign(hello)) = &frame {
            // Nothing was sent on this connection before, so the short response fits into the socket's buffer.
            let answer = [io::IoSlice::new(hello.answer())];
            let _gone = match &mut self.session {
                Some(session) => session.send(&answer, &mut WithoutWaiting(&self.stream)),
                None => self.stream.try_write_vectored(&answer),
            };
        }
        frame
    }

    /// Call before a long time without reads. Returns the read buffer to the pool, if little is in it.
    pub(crate) fn release_memory(&mut self) {
        self.intake.leave_queue();
        self.intake.release_memory();
    }

    pub(crate) fn set_anonymous(&mut self, is_anonymous: bool) {
        self.intake.is_anonymous = is_anonymous;
    }

    /// Whether a request has arrived in part.
    pub(crate) fn is_mid_frame(&self) -> bool {
        self.intake.is_partial()
    }

    /// Sends queued responses. Waits until it can send or receive more. Cancel-safe.
    pub(crate) async fn exchange(
        &mut self,
        may_receive: bool,
        frame_max: usize,
    ) -> Result<Moved, SocketError> {
        self.has_lacked_memory = false;
        let sent = self.send()?;
        if sent > 0 && self.outgoing.is_empty() {
            return Ok(Moved { received: 0, sent });
        }
        self.intake.release_memory();
        // The TLS session may have buffered bytes, for which the socket will not become readable again.
        if self.session.as_ref().is_some_and(|session| session.has_received())
            && may_receive
            && !self.ended
        {
            return Ok(Moved { received: self.receive(frame_max).await?, sent });
        }
        if may_receive {
            self.update_low_watermark()?;
        } else {
            self.intake.leave_queue();
        }
        tokio::select! {
            biased;
            ready = self.stream.writable(), if !self.outgoing.is_empty() => {
                ready?;
                Ok(Moved { received: 0, sent: sent + self.send()? })
            }
            ready = self.stream.readable(), if may_receive && !self.ended => {
                ready?;
                Ok(Moved { received: self.receive(frame_max).await?, sent })
            }
        }
    }

    /// See [`Stream::send_queue_bytes`].
    pub(super) fn send_queue_bytes(&self) -> usize {
        self.stream.send_queue_bytes().unwrap_or(0)
    }

    /// Whether the next wait may miss bytes of a large request, because they stay below the low watermark.
    pub(super) fn may_hide_progress(&self) -> bool {
        self.low_watermark.is_wanted(self.missing_bytes())
    }

    /// A lower bound for the bytes of a large request that have yet to arrive on the socket.
    fn missing_bytes(&self) -> usize {
        let in_session =
            if self.session.is_some() { TlsSession::PARTIAL_RECORD_BYTES_MAX } else { 0 };
        self.intake.missing_bytes().saturating_sub(in_session)
    }

    fn update_low_watermark(&mut self) -> io::Result<()> {
        match self.low_watermark.update(self.missing_bytes()) {
            Some(bytes) => self.stream.set_receive_low_watermark(bytes),
            None => Ok(()),
        }
    }

    /// Runs `work` to its end. Meanwhile sends responses, and receives a few later requests. With `abandon`, the work is
    /// cancelled if the client leaves.
    pub(crate) async fn drive<F: Future>(
        &mut self,
        mut work: Pin<&mut F>,
        frame_max: usize,
        abandon: bool,
    ) -> Result<F::Output, SocketError> {
        loop {
            let may_receive = self.intake.may_read_ahead(frame_max) && !self.ended;
            let idle = !may_receive && self.outgoing.is_empty();
            tokio::select! {
                biased;
                output = work.as_mut() => return Ok(output),
                moved = self.exchange(may_receive, frame_max), if !idle => match moved {
                    Ok(_) if self.ended && abandon => {
                        return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
                    }
                    Ok(_) => {}
                    Err(error) if abandon => return Err(error),
                    Err(error) => {
                        // A request that may change something is completed, even if the client gets no response.
                        work.await;
                        return Err(error);
                    }
                },
            }
        }
    }

    /// Sends as much as the socket accepts without waiting.
    pub(crate) fn send(&mut self) -> io::Result<usize> {
        if self.outgoing.is_empty() {
            return Ok(0);
        }
        self.meter.sending(self.outgoing.bytes());
        let sent = self.write()?;
        self.unsent_memory.set(self.outgoing.memory_bytes());
        self.meter.sent(sent, self.outgoing.is_empty());
        Ok(sent)
    }

    fn write(&mut self) -> io::Result<usize> {
        let Socket { stream, outgoing, session, .. } = self;
        if let Some(session) = session {
            return outgoing.flush(|next| tls::send(session, stream, next));
        }
        outgoing.flush(|next| match next {
            NextWrite::Slices(slices, false) => stream.try_write_vectored(slices),
            NextWrite::Slices(slices, true) => stream.try_write_vectored_more(slices),
            NextWrite::File(range) => {
                stream.try_send_file(range.file(), range.position(), range.len())
            }
        })
    }

    /// Ends TLS in good order. Without that, clients report a truncated stream.
    pub(crate) fn close(&mut self) {
        if let Some(session) = &mut self.session {
            session.close(&mut WithoutWaiting(&self.stream));
        }
    }

    /// Reads the bytes that have arrived. Waits if the node's budget has no memory for them.
    async fn receive(&mut self, frame_max: usize) -> Result<usize, SocketError> {
        let room = {
            let mut buffer = pin!(self.intake.buffer(frame_max));
            let mut wait = None;
            let timed = poll_fn(|cx| {
                let polled = buffer.as_mut().poll(cx);
                self.has_lacked_memory |= polled.is_pending();
                if polled.is_pending() && wait.is_none() {
                    wait = self.meter.begin_wait(WaitCause::Memory);
                }
                polled
            });
            timed.await?
        };
        let received = poll_fn(|cx| {
            let read = match &mut self.session {
                None => pin!(self.stream.read_buf(room)).poll(cx),
                Some(session) => decrypt(session, &mut self.stream, room, cx),
            };
            Poll::Ready(match read {
                Poll::Ready(received) => received.map(Some),
                Poll::Pending => Ok(None),
            })
        });
        match received.await {
            Ok(Some(0)) => {
                self.ended = true;
                Ok(0)
            }
            Ok(Some(received)) => {
                self.intake.previous_read = received;
                Ok(received)
            }
            Ok(None) => Ok(0),
            Err(error) if error.kind() == io::ErrorKind::ConnectionReset => {
                self.ended = true;
                Ok(0)
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// Decrypts the bytes that have arrived into the free space of `room`. `Pending` only means that there are none yet: the
/// caller has to wait for the socket itself.
fn decrypt<S: Stream>(
    session: &mut TlsSession,
    stream: &mut S,
    room: &mut BytesMut,
    cx: &mut Context<'_>,
) -> Poll<io::Result<usize>> {
    let read = |bytes: &mut [u8]| {
        let mut bytes = ReadBuf::new(bytes);
        match Pin::new(stream).poll_read(cx, &mut bytes) {
            Poll::Ready(read) => read.map(|()| bytes.filled().len()),
            Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
        }
    };
    let free = (room.capacity() - room.len()).max(1);
    match session.receive(free, read, |bytes| room.extend_from_slice(bytes)) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Poll::Pending,
        received => Poll::Ready(received),
    }
}
