//! Encrypts and decrypts a server-side connection after its handshake. It never waits, because the caller owns the socket.

use std::cell::RefCell;
use std::io::{self, BufRead as _, ErrorKind, IoSlice, Write};

use rustls::ServerConnection;

/// The maximum number of bytes that one call encrypts or decrypts. A client that does not read holds this much memory.
const STEP_BYTES: usize = 128 << 10;
/// The offset at which the scratch buffer is used for sending. rustls copies plain text to five bytes after the start of a page. On
/// AMD processors, such a copy is several times slower if its source begins at the start of a page.
const SKEW_BYTES: usize = 2 << 10;

thread_local! {
    /// The scratch buffer for bytes on their way into rustls. All connections of a thread share it, so that an idle connection
    /// needs no such buffer.
    static SCRATCH: RefCell<Vec<u8>> = RefCell::new(vec![0; SKEW_BYTES + STEP_BYTES]);
}

/// Encrypts and decrypts the bytes of one connection.
pub struct TlsSession {
    connection: ServerConnection,
    /// The number of the caller's bytes that have been encrypted, but not yet reported as sent.
    encrypted: usize,
}

impl TlsSession {
    /// The maximum size of an incomplete TLS record that a session may have read from its socket (RFC 5246, section 6.2.3).
    pub const PARTIAL_RECORD_BYTES_MAX: usize = 5 + (16 << 10) + 2048;

    pub(crate) fn new(mut connection: ServerConnection) -> TlsSession {
        connection.set_buffer_limit(Some(STEP_BYTES));
        TlsSession { connection, encrypted: 0 }
    }

    /// Whether [`TlsSession::receive`] has a result even if the socket is not readable.
    pub fn has_received(&self) -> bool {
        !self.connection.wants_read()
    }

    /// Passes up to `room` decrypted bytes to `take`, and calls `read` at most once for more. Returns their number, or 0
    /// at the end of the stream.
    ///
    /// # Errors
    /// Those of `read`; `WouldBlock` if no record is complete; `InvalidData` for bytes that are not from the peer.
    pub fn receive(
        &mut self,
        room: usize,
        read: impl FnOnce(&mut [u8]) -> io::Result<usize>,
        mut take: impl FnMut(&[u8]),
    ) -> io::Result<usize> {
        if self.has_received() {
            return Ok(self.deliver(room, &mut take));
        }
        SCRATCH.with_borrow_mut(|scratch| {
            // Read at most `room` bytes. Then less than one TLS record remains undelivered, and rustls can buffer that much.
            let length = read(&mut scratch[..room.min(STEP_BYTES)])?;
            let mut rest = &scratch[..length];
            let mut taken = 0;
            while !rest.is_empty() && self.connection.read_tls(&mut rest)? > 0 {
                let processed = self.connection.process_new_packets();
                processed.map_err(|error| io::Error::new(ErrorKind::InvalidData, error))?;
                taken += self.deliver(room - taken, &mut take);
            }
            if taken == 0 && length > 0 { Err(ErrorKind::WouldBlock.into()) } else { Ok(taken) }
        })
    }

    /// Sends the first bytes of `slices`. They count as sent only when the socket has taken all of their TLS records, so nothing
    /// remains buffered here once the caller's queue is empty.
    ///
    /// # Errors
    /// Those of `socket`. After `WouldBlock`, the next call must begin with the same bytes.
    pub fn send(&mut self, slices: &[IoSlice<'_>], socket: &mut dyn Write) -> io::Result<usize> {
        if self.encrypted == 0 {
            self.encrypted = self.connection.writer().write_vectored(slices)?;
        }
        self.flush(socket)
    }

    /// Like [`TlsSession::send`], for `length` bytes that are not in memory yet. `fill` must fill its buffer with the first of
    /// those bytes.
    ///
    /// # Errors
    /// Those of `fill` and `socket`.
    pub fn send_from(
        &mut self,
        length: usize,
        fill: impl FnOnce(&mut [u8]) -> io::Result<()>,
        socket: &mut dyn Write,
    ) -> io::Result<usize> {
        if self.encrypted == 0 {
            self.encrypted = SCRATCH.with_borrow_mut(|scratch| {
                let bytes = &mut scratch[SKEW_BYTES..][..length.min(STEP_BYTES)];
                fill(bytes)?;
                self.connection.writer().write(bytes)
            })?;
        }
        self.flush(socket)
    }

    /// Tells the peer that the stream ends, if the socket accepts that without waiting.
    pub fn close(&mut self, socket: &mut dyn Write) {
        self.connection.send_close_notify();
        let _gone = self.flush(socket);
    }

    fn flush(&mut self, socket: &mut dyn Write) -> io::Result<usize> {
        while self.connection.wants_write() {
            if self.connection.write_tls(socket)? == 0 {
                return Err(ErrorKind::WriteZero.into());
            }
        }
        Ok(std::mem::take(&mut self.encrypted))
    }

    fn deliver(&mut self, room: usize, take: &mut impl FnMut(&[u8])) -> usize {
        let mut reader = self.connection.reader();
        let mut taken = 0;
        while taken < room
            && let Ok(bytes @ [_, ..]) = reader.fill_buf()
        {
            let length = bytes.len().min(room - taken);
            take(&bytes[..length]);
            reader.consume(length);
            taken += length;
        }
        taken
    }
}
