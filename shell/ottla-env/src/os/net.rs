//! TCP over tokio, without Nagle's delay.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::fs;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::task::Poll;

use parking_lot::Mutex;
use rustix::io::Errno;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::io::Interest;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};

use super::file::OsFile;
use crate::net::{Disconnector, Listener, Stream};

mod disconnect;

pub use disconnect::UnsentLimiter;

/// Connections the kernel queues until they are accepted.
pub const LISTEN_BACKLOG: i32 = 4096;

/// The reading half of a connection.
pub type OsReader = OwnedReadHalf;
/// The writing half of a connection. Dropping it ends the stream for the peer.
pub type OsWriter = OwnedWriteHalf;

/// This machine's host name, with its domain if /etc/hosts has it: in Kubernetes other pods can
/// resolve only the full name.
pub(super) fn host_name() -> Option<String> {
    let name = rustix::system::uname().nodename().to_str().ok()?.to_owned();
    let hosts = std::fs::read_to_string("/etc/hosts").unwrap_or_default();
    (!name.is_empty()).then(|| full_name(&hosts, &name).unwrap_or(&name).to_owned())
}

/// The first name of the line in `hosts` that contains `name`, if it is `name` plus a domain.
fn full_name<'a>(hosts: &'a str, name: &str) -> Option<&'a str> {
    hosts.lines().find_map(|line| {
        let mut names = line.split('#').next()?.split_whitespace().skip(1);
        let first = names.next()?;
        let has_domain = first.strip_prefix(name).is_some_and(|rest| rest.starts_with('.'));
        (has_domain && names.any(|other| other == name)).then_some(first)
    })
}

/// Address families that a socket on an unspecified address accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Families {
    /// `[::]` also accepts IPv4.
    All,
    /// Only the family of the address.
    Single,
}

/// Reports a missing IPv6 as `AddrNotAvailable` in both cases: a kernel without IPv6 refuses the
/// socket, a kernel with IPv6 turned off refuses the address.
fn absent(error: io::Error) -> io::Error {
    if error.raw_os_error() == Some(Errno::AFNOSUPPORT.raw_os_error()) {
        return io::Error::new(io::ErrorKind::AddrNotAvailable, error);
    }
    error
}

/// A TCP listener.
pub struct OsListener {
    socket: TcpListener,
    /// A spare file descriptor. When the process has run out of descriptors, this one is closed so that a waiting connection can be
    /// accepted and closed at once. Otherwise that peer would wait without any response.
    spare: Mutex<Option<fs::File>>,
}

/// The spare descriptor is either there or not, so a panic leaves no inconsistent state.
impl std::panic::RefUnwindSafe for OsListener {}

impl OsListener {
    /// Must be called within a tokio runtime's context.
    pub(super) fn bind(address: SocketAddr, families: Families) -> io::Result<OsListener> {
        let domain = Domain::for_address(address);
        let socket = Socket::new(domain, Type::STREAM, Some(Protocol::TCP)).map_err(absent)?;
        socket.set_reuse_address(true)?;
        match families {
            Families::All if address.is_ipv6() && address.ip().is_unspecified() => {
                // As in Kafka, `[::]` serves both families. If the kernel refuses, it serves IPv6
                // only.
                let _ = socket.set_only_v6(false);
            }
            Families::Single if address.is_ipv6() => socket.set_only_v6(true)?,
            _ => {}
        }
        socket.set_nonblocking(true)?;
        socket.bind(&address.into())?;
        socket.listen(LISTEN_BACKLOG)?;
        let spare = Mutex::new(spare_descriptor());
        Ok(OsListener { socket: TcpListener::from_std(socket.into())?, spare })
    }

    /// Accepts a waiting connection, if there is one, and closes it.
    async fn turn_away(&self) {
        drop(self.spare.lock().take());
        let waiting = poll_fn(|context| Poll::Ready(self.socket.poll_accept(context))).await;
        drop(waiting);
        *self.spare.lock() = spare_descriptor();
    }
}

fn spare_descriptor() -> Option<fs::File> {
    fs::File::open("/dev/null").ok()
}

impl Listener for OsListener {
    type Stream = OsStream;

    async fn accept(&self) -> io::Result<(OsStream, SocketAddr)> {
        let accepted = self.socket.accept().await;
        if let Err(error) = &accepted {
            let errno = Errno::from_io_error(error);
            if matches!(errno, Some(Errno::MFILE | Errno::NFILE)) {
                self.turn_away().await;
            }
        }
        let (stream, peer) = accepted?;
        stream.set_nodelay(true)?;
        Ok((OsStream::new(stream), peer))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }
}

/// A TCP connection.
pub struct OsStream {
    /// This field must be dropped before the socket closes, so it is declared first.
    shared: Option<disconnect::SharedDescriptor>,
    socket: TcpStream,
}

impl OsStream {
    fn new(socket: TcpStream) -> OsStream {
        OsStream { shared: None, socket }
    }

    pub(super) async fn connect(address: SocketAddr) -> io::Result<OsStream> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(OsStream::new(stream))
    }

    /// Moves the socket to the runtime in whose context this is called.
    pub(super) fn register_again(self) -> io::Result<OsStream> {
        drop(self.shared);
        TcpStream::from_std(self.socket.into_std()?).map(OsStream::new)
    }

    /// Waits for bytes, and copies them without removing them from the socket. Returns 0 at the end of the stream.
    ///
    /// # Errors
    /// Those of recv(2).
    pub async fn peek(&self, into: &mut [u8]) -> io::Result<usize> {
        self.socket.peek(into).await
    }

    /// A handle with which another owner can shorten the socket's send queue later.
    pub fn unsent_limiter(&mut self) -> UnsentLimiter {
        let new = || disconnect::SharedDescriptor::new(&self.socket);
        self.shared.get_or_insert_with(new).unsent_limiter()
    }

    /// The two ends of a connection that no other process can reach. They have no addresses.
    ///
    /// # Errors
    /// Those of socketpair(2).
    pub fn pair() -> io::Result<(OsStream, OsStream)> {
        // Reads, writes and sendfile are the same calls for a Unix socket, so one type serves both.
        let end = |socket: std::os::unix::net::UnixStream| {
            socket.set_nonblocking(true)?;
            TcpStream::from_std(std::os::fd::OwnedFd::from(socket).into()).map(OsStream::new)
        };
        let (one, other) = std::os::unix::net::UnixStream::pair()?;
        Ok((end(one)?, end(other)?))
    }
}

impl Stream for OsStream {
    type Reader = OsReader;
    type Writer = OsWriter;
    type File = OsFile;

    fn split(self) -> (OsReader, OsWriter) {
        drop(self.shared);
        self.socket.into_split()
    }
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }
    fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.socket.peer_addr()
    }
    fn try_read(&self, buf: &mut [u8]) -> io::Result<usize> {
        self.socket.try_read(buf)
    }
    #[inline]
    fn try_write_vectored(&self, bufs: &[io::IoSlice<'_>]) -> io::Result<usize> {
        match bufs {
            // send(2) costs less than writev(2), which passes through the kernel's layer for files.
            [one] => self.socket.try_write(one),
            _ => self.socket.try_write_vectored(bufs),
        }
    }
    fn try_write_vectored_more(&self, bufs: &[io::IoSlice<'_>]) -> io::Result<usize> {
        #[cfg(target_os = "linux")]
        if !super::portable::is_on() {
            use rustix::net::{SendAncillaryBuffer, SendFlags, sendmsg};
            let flags = SendFlags::MORE | SendFlags::NOSIGNAL | SendFlags::DONTWAIT;
            return self.socket.try_io(Interest::WRITABLE, || {
                let mut control = SendAncillaryBuffer::default();
                Ok(sendmsg(&self.socket, bufs, &mut control, flags)?)
            });
        }
        self.socket.try_write_vectored(bufs)
    }
    fn try_send_file(&self, file: &OsFile, position: u64, len: usize) -> io::Result<usize> {
        self.socket.try_io(Interest::WRITABLE, || file.send_to(&self.socket, position, len))
    }
    #[cfg(target_os = "linux")]
    fn set_receive_low_watermark(&self, bytes: usize) -> io::Result<()> {
        low_watermark::set(&self.socket, bytes).or_else(|error| {
            match Errno::from_io_error(&error) {
                // A system without SO_RCVLOWAT keeps the watermark at one byte, which only causes more wake-ups.
                Some(Errno::NOPROTOOPT | Errno::OPNOTSUPP) => Ok(()),
                _ => Err(error),
            }
        })
    }
    #[cfg(target_os = "linux")]
    fn send_queue_bytes(&self) -> Option<usize> {
        send_queue::bytes(&self.socket)
    }
    fn disconnector(&mut self) -> Option<Disconnector> {
        let new = || disconnect::SharedDescriptor::new(&self.socket);
        Some(self.shared.get_or_insert_with(new).disconnector())
    }
    async fn readable(&self) -> io::Result<()> {
        // tokio's `readable` keeps a list of waiting tasks, which costs each request three more locks.
        poll_fn(|context| self.socket.poll_read_ready(context)).await
    }
    async fn writable(&self) -> io::Result<()> {
        self.socket.writable().await
    }
}

#[cfg(target_os = "linux")]
mod low_watermark {
    //! Binding of SO_RCVLOWAT: no crate we use has one.

    #![allow(unsafe_code)]

    use std::ffi::c_int;
    use std::io;
    use std::os::fd::AsRawFd;

    pub(super) fn set(socket: &impl AsRawFd, bytes: usize) -> io::Result<()> {
        let value = c_int::try_from(bytes).unwrap_or(c_int::MAX);
        let length = size_of::<c_int>() as libc::socklen_t;
        // SAFETY: the descriptor is open while `socket` is borrowed, and the call reads `length` bytes of `value`.
        let answer = unsafe {
            let pointer = (&raw const value).cast();
            libc::setsockopt(
                socket.as_raw_fd(),
                libc::SOL_SOCKET,
                libc::SO_RCVLOWAT,
                pointer,
                length,
            )
        };
        if answer == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
    }
}

#[cfg(target_os = "linux")]
mod send_queue {
    //! Binding of SIOCOUTQ, which has the number of TIOCOUTQ: no crate we use has one.

    #![allow(unsafe_code)]

    use std::ffi::c_int;
    use std::os::fd::AsRawFd;

    pub(super) fn bytes(socket: &impl AsRawFd) -> Option<usize> {
        let mut bytes: c_int = 0;
        // SAFETY: the descriptor is open while `socket` is borrowed, and the call writes one `c_int`.
        let answer = unsafe { libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) };
        if answer == 0 { usize::try_from(bytes).ok() } else { None }
    }
}

mod poll {
    //! The implementations of tokio's two traits; they forward to
    //! [`TcpStream`](tokio::net::TcpStream).

    use std::io;
    use std::pin::Pin;
    use std::task::{Context, Poll};

    use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

    use super::OsStream;

    impl AsyncRead for OsStream {
        #[inline]
        fn poll_read(
            mut self: Pin<&mut Self>,
            cx: &mut Context<'_>,
            buf: &mut ReadBuf<'_>,
        ) -> Poll<io::Result<()>> {
            Pin::new(&mut self.socket).poll_read(cx, buf)
        }
    }

    impl AsyncWrite for OsStream {
        fn poll_write(
            mut self: Pin<&mut Self>,
            cx: &mut Context<'_>,
            bytes: &[u8],
        ) -> Poll<io::Result<usize>> {
            Pin::new(&mut self.socket).poll_write(cx, bytes)
        }
        fn poll_write_vectored(
            mut self: Pin<&mut Self>,
            cx: &mut Context<'_>,
            slices: &[io::IoSlice<'_>],
        ) -> Poll<io::Result<usize>> {
            Pin::new(&mut self.socket).poll_write_vectored(cx, slices)
        }
        fn is_write_vectored(&self) -> bool {
            true
        }
        fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
            Pin::new(&mut self.socket).poll_flush(cx)
        }
        fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
            Pin::new(&mut self.socket).poll_shutdown(cx)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::full_name;

    #[test]
    fn the_hosts_file_gives_the_full_name_of_a_pod() {
        let hosts = "127.0.0.1 localhost\n10.1.2.3\tkafka-0.kafka.default.svc kafka-0 # managed\n";
        assert_eq!(full_name(hosts, "kafka-0"), Some("kafka-0.kafka.default.svc"));
        assert_eq!(full_name(hosts, "kafka"), None);
        assert_eq!(full_name("172.18.0.3 3f2a91c0d7e1", "3f2a91c0d7e1"), None);
    }
}
