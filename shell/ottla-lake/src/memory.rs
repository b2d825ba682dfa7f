//! The memory for records that are read, but not committed. All tables share it.
//!
//! No table reads while it is used up. The tables that hold at least an equal share then commit, and there always is one.

use std::cell::Cell;

#[derive(Default)]
pub(crate) struct MemoryBudget {
    used_bytes: Cell<usize>,
    holders: Cell<usize>,
}

/// One table's part of the budget.
pub(crate) struct MemoryGuard<'a> {
    budget: &'a MemoryBudget,
    bytes: usize,
}

impl MemoryBudget {
    pub(crate) fn guard(&self) -> MemoryGuard<'_> {
        MemoryGuard { budget: self, bytes: 0 }
    }

    pub(crate) fn free_bytes(&self) -> usize {
        BUDGET_BYTES.saturating_sub(self.used_bytes.get())
    }
}

impl MemoryGuard<'_> {
    pub(crate) fn set(&mut self, bytes: usize) {
        self.budget.used_bytes.update(|used| used + bytes - self.bytes);
        self.budget
            .holders
            .update(|holders| holders + usize::from(bytes > 0) - usize::from(self.bytes > 0));
        self.bytes = bytes;
    }

    pub(crate) fn must_release(&self) -> bool {
        self.budget.free_bytes() == 0 && self.bytes * self.budget.holders.get() >= BUDGET_BYTES
    }
}

impl Drop for MemoryGuard<'_> {
    fn drop(&mut self) {
        self.set(0);
    }
}

const BUDGET_BYTES: usize = 64 << 20;
