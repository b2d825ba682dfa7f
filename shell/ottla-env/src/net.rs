//! TCP sockets.

use std::future::Future;
use std::io;
use std::net::SocketAddr;

use tokio::io::{AsyncRead, AsyncWrite};

use crate::disk::File;

/// A listening socket.
pub trait Listener: Send + Sync + 'static {
    /// The type of the accepted connections.
    type Stream: Stream;
    /// Waits for the next connection. Returns it with its peer's address.
    ///
    /// # Errors
    /// Those of accept(2). The listener can still be used afterwards.
    fn accept(&self) -> impl Future<Output = io::Result<(Self::Stream, SocketAddr)>> + Send;
    /// The bound address, with the actual port.
    ///
    /// # Errors
    /// If the socket has no address.
    fn local_addr(&self) -> io::Result<SocketAddr>;
}

/// Ends a connection. See [`Stream::disconnector`].
pub type Disconnector = Box<dyn FnOnce() + Send>;

/// A TCP connection. Nagle's algorithm is off.
pub trait Stream: AsyncRead + AsyncWrite + Send + Sync + Unpin + 'static {
    /// The half that reads.
    type Reader: AsyncRead + Send + Sync + Unpin + 'static;
    /// The half that writes. Dropping it closes the sending direction.
    type Writer: AsyncWrite + Send + Sync + Unpin + 'static;
    /// The file type of the same environment, for [`Stream::try_send_file`].
    type File: File;
    /// Splits the connection into its two directions. Two tasks can use them without a lock.
    fn split(self) -> (Self::Reader, Self::Writer);
    /// The local address of the connection.
    ///
    /// # Errors
    /// If the socket is closed.
    fn local_addr(&self) -> io::Result<SocketAddr>;
    /// The peer's address.
    ///
    /// # Errors
    /// If the socket is closed.
    fn peer_addr(&self) -> io::Result<SocketAddr>;
    /// Reads available bytes into `buf` without waiting; `WouldBlock` if there are none.
    ///
    /// # Errors
    /// Those of recv(2).
    fn try_read(&self, buf: &mut [u8]) -> io::Result<usize>;
    /// Writes as many bytes as possible without waiting; `WouldBlock` if the socket takes none.
    ///
    /// # Errors
    /// Those of writev(2).
    fn try_write_vectored(&self, bufs: &[io::IoSlice<'_>]) -> io::Result<usize>;
    /// Like [`Stream::try_write_vectored`], when more bytes follow immediately: the kernel may wait
    /// for them before it sends a short packet (MSG_MORE).
    ///
    /// # Errors
    /// Those of sendmsg(2).
    fn try_write_vectored_more(&self, bufs: &[io::IoSlice<'_>]) -> io::Result<usize>;
    /// Sends up to `len` bytes of a file, beginning at `position`, without copying them through
    /// this process. Never waits for the peer: `WouldBlock` if the socket takes nothing. Returns 0
    /// at the end of the file. It does wait for the disk if the bytes are not in memory: check
    /// [`File::is_cached`] first.
    ///
    /// # Errors
    /// Those of sendfile(2).
    fn try_send_file(&self, file: &Self::File, position: u64, len: usize) -> io::Result<usize>;
    /// Lets [`Stream::readable`] wait until `bytes` have arrived, or the stream has ended (SO_RCVLOWAT). It may still end
    /// earlier, and reads return whatever is there. A new stream has the value 1.
    ///
    /// # Errors
    /// Those of setsockopt(2).
    fn set_receive_low_watermark(&self, _bytes: usize) -> io::Result<()> {
        Ok(())
    }
    /// The written bytes that the peer's machine has not received yet (SIOCOUTQ). `None` if the stream cannot tell.
    fn send_queue_bytes(&self) -> Option<usize> {
        None
    }
    /// A handle with which another task can end this connection, also while the stream's own task is stuck in a system call.
    /// It does nothing after the stream was split or dropped. `None` if the stream cannot offer that.
    fn disconnector(&mut self) -> Option<Disconnector> {
        None
    }
    /// Waits until reading may succeed. Only the task that reads may call it.
    ///
    /// # Errors
    /// If the socket is closed.
    fn readable(&self) -> impl Future<Output = io::Result<()>> + Send;
    /// Waits until writing may succeed.
    ///
    /// # Errors
    /// If the socket is closed.
    fn writable(&self) -> impl Future<Output = io::Result<()>> + Send;
}
