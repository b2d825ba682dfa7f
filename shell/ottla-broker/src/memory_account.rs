//! Counts memory against a limit for which nobody waits. Its users take less when it is short (ADR 69).

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The memory of one purpose. `used` may exceed `limit`.
pub(crate) struct MemoryAccount {
    limit: usize,
    used: AtomicUsize,
}

/// Bytes that count against an account until this is dropped.
pub(crate) struct MemoryCharge {
    account: Arc<MemoryAccount>,
    bytes: usize,
}

impl MemoryAccount {
    pub(crate) fn new(limit: usize) -> Arc<MemoryAccount> {
        Arc::new(MemoryAccount { limit, used: AtomicUsize::new(0) })
    }

    /// A charge of no bytes yet.
    pub(crate) fn charge(self: &Arc<Self>) -> MemoryCharge {
        MemoryCharge { account: Arc::clone(self), bytes: 0 }
    }

    /// A charge of `bytes`, unless that exceeds the limit while there are other charges.
    pub(crate) fn try_charge(self: &Arc<Self>, bytes: usize) -> Option<MemoryCharge> {
        let mut charge = self.charge();
        charge.set(bytes);
        (self.used() <= self.limit.max(bytes)).then_some(charge)
    }

    /// A charge for memory that only saves work. It gets none of the second half of the limit.
    pub(crate) fn try_charge_optional(self: &Arc<Self>, bytes: usize) -> Option<MemoryCharge> {
        if self.used() + bytes > self.limit / 2 { None } else { self.try_charge(bytes) }
    }

    pub(crate) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    pub(crate) fn is_exceeded(&self) -> bool {
        self.used() > self.limit
    }

    /// The bytes that a user may add to the `own_bytes` that it has been charged.
    ///
    /// The first half of the limit goes to those who come first. Beyond it, each user gets a small part of the rest. So clients that
    /// never give their memory back get less and less, and some is always left for the others.
    pub(crate) fn room(&self, own_bytes: usize) -> usize {
        let others = self.used().saturating_sub(own_bytes);
        let share = (self.limit.saturating_sub(others) / SHARES).max(SHARE_BYTES_MIN);
        (self.limit / 2).saturating_sub(others).max(share).saturating_sub(own_bytes)
    }
}

impl MemoryCharge {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn set(&mut self, bytes: usize) {
        if bytes != self.bytes {
            self.account.used.fetch_add(bytes.wrapping_sub(self.bytes), Ordering::Relaxed);
            self.bytes = bytes;
        }
    }
}

impl Drop for MemoryCharge {
    fn drop(&mut self) {
        self.set(0);
    }
}

const SHARES: usize = 32;
/// A socket's own buffer takes this much at once.
const SHARE_BYTES_MIN: usize = 16 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hundred_users_that_keep_their_memory_stay_within_the_limit_and_leave_some() {
        let account = MemoryAccount::new(64 << 20);
        let charges = Vec::from_iter((0..100).map(|_| {
            let mut charge = account.charge();
            charge.set(account.room(0).min(15 << 20));
            charge
        }));
        let first = Vec::from_iter(charges[..4].iter().map(|charge| charge.bytes() >> 20));
        assert_eq!(first, [15, 15, 2, 1]);
        assert!(!account.is_exceeded() && account.room(0) > SHARE_BYTES_MIN);
        assert!(account.try_charge(10 << 20).is_none());
        drop(charges);
        assert_eq!(account.used(), 0);
        assert!(account.try_charge(100 << 20).is_some());
    }
}
