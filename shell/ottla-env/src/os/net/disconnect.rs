//! Lets another thread shut a socket down or limit its queue, without a second file descriptor for each connection.

#![allow(unsafe_code)]

use std::os::fd::{AsRawFd, BorrowedFd, RawFd};
use std::sync::{Arc, Mutex, PoisonError};

use crate::net::Disconnector;

/// The descriptor number of an open socket, shared with other threads. The socket's owner must drop this before it closes the
/// socket.
pub(super) struct SharedDescriptor(Arc<Mutex<Option<RawFd>>>);

impl SharedDescriptor {
    pub(super) fn new(socket: &impl AsRawFd) -> SharedDescriptor {
        SharedDescriptor(Arc::new(Mutex::new(Some(socket.as_raw_fd()))))
    }

    pub(super) fn disconnector(&self) -> Disconnector {
        let shared = Arc::clone(&self.0);
        Box::new(move || {
            let descriptor = shared.lock().unwrap_or_else(PoisonError::into_inner);
            let Some(number) = *descriptor else { return };
            // SAFETY: the socket is open while its number is here, and the lock keeps the number here.
            let socket = unsafe { BorrowedFd::borrow_raw(number) };
            let _already_closed = rustix::net::shutdown(socket, rustix::net::Shutdown::Both);
        })
    }

    pub(super) fn unsent_limiter(&self) -> UnsentLimiter {
        UnsentLimiter(Arc::clone(&self.0))
    }
}

/// Limits the bytes that a socket keeps before it sends them (`TCP_NOTSENT_LOWAT`). Bytes in flight do not count, so a fast link stays
/// fast.
pub struct UnsentLimiter(Arc<Mutex<Option<RawFd>>>);

impl UnsentLimiter {
    /// Does nothing if the socket is closed, or if the system lacks the option.
    pub fn set(&self, bytes: u32) {
        let descriptor = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(number) = *descriptor else { return };
        // SAFETY: the socket is open while its number is here, and the lock keeps the number here.
        let socket = unsafe { BorrowedFd::borrow_raw(number) };
        #[cfg(target_os = "linux")]
        let _only_the_queue_is_longer =
            socket2::SockRef::from(&socket).set_tcp_notsent_lowat(bytes);
        #[cfg(not(target_os = "linux"))]
        let _unused = (socket, bytes);
    }
}

impl Drop for SharedDescriptor {
    fn drop(&mut self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }
}
