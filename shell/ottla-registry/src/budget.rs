//! Divides the registry's memory between its cache and the schemas that are being parsed.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use ottla_schema::limits::MAX_CACHED_SCHEMA_BYTES;
use ottla_schema::registry::{ParseDemand, ParseGate, Registry, RegistryCode, RegistryError};
use parking_lot::{Condvar, Mutex};

/// Parsing that needs less memory than this never waits for memory. The number of worker slots bounds the total of such parsing.
const SMALL_BYTES: usize = 2 << 20;
const CACHE_BYTES_MIN: usize = 16 << 20;
/// Time limit for the wait for memory.
const MEMORY_TIME_LIMIT: Duration = Duration::from_secs(10);

pub(crate) struct ParseBudget {
    pub(crate) cache_bytes: usize,
    parse_bytes: usize,
    /// A new schema that needs more memory than this to parse is rejected.
    new_bytes_max: usize,
    /// The memory reservations, oldest first. The oldest never waits, so there is no deadlock, and a schema that needs more than
    /// `parse_bytes` is parsed alone.
    holders: Mutex<Vec<Arc<HeldBytes>>>,
    freed: Condvar,
}

/// The memory for the largest new schema of one piece of work, and for its largest stored schema. Comparing them needs both at
/// once.
type HeldBytes = Mutex<[usize; 2]>;

/// The memory reservation of one piece of work. It is released on drop.
struct WorkGate {
    budget: Arc<ParseBudget>,
    held: Arc<HeldBytes>,
    time_limit: Duration,
    has_waited_in_vain: AtomicBool,
}

impl ParseBudget {
    pub(crate) fn new(memory_bytes: usize) -> Arc<ParseBudget> {
        let cache_bytes = (memory_bytes / 2).clamp(CACHE_BYTES_MIN, MAX_CACHED_SCHEMA_BYTES);
        Arc::new(ParseBudget {
            cache_bytes,
            parse_bytes: memory_bytes.saturating_sub(cache_bytes),
            new_bytes_max: memory_bytes.saturating_mul(2).max(CACHE_BYTES_MIN),
            holders: Mutex::default(),
            freed: Condvar::new(),
        })
    }

    /// Runs `work`, which may block. Returns `None` if memory was not available in time, because the result would then wrongly
    /// report an invalid schema.
    pub(crate) fn run<T>(
        self: &Arc<Self>,
        registry: Registry,
        work: impl FnOnce(&Registry) -> T,
    ) -> Option<T> {
        let gate = Arc::new(self.gate(MEMORY_TIME_LIMIT));
        let result = work(&registry.with_gate(gate.clone()));
        (!gate.has_waited_in_vain.load(Relaxed)).then_some(result)
    }

    fn gate(self: &Arc<Self>, time_limit: Duration) -> WorkGate {
        let (held, has_waited_in_vain) = Default::default();
        WorkGate { budget: Arc::clone(self), held, time_limit, has_waited_in_vain }
    }
}

impl ParseGate for WorkGate {
    fn enter(&self, ParseDemand { bytes, is_stored }: ParseDemand) -> Result<(), RegistryError> {
        let budget = &self.budget;
        let kind = usize::from(is_stored);
        if !is_stored && bytes > budget.new_bytes_max {
            return Err(RegistryCode::TooLarge.because(format!(
                "The schema needs about {} MiB to parse, and the limit is {}. Split it, or raise ottla.memory.budget",
                bytes >> 20,
                budget.new_bytes_max >> 20,
            )));
        }
        let more = bytes.saturating_sub(self.held.lock()[kind]);
        if bytes <= SMALL_BYTES || more == 0 {
            return Ok(());
        }
        let is_own = |one: &Arc<HeldBytes>| Arc::ptr_eq(one, &self.held);
        let is_full = |holders: &mut Vec<Arc<HeldBytes>>| {
            let used: usize = holders.iter().map(|one| one.lock().iter().sum::<usize>()).sum();
            !holders.first().is_none_or(is_own) && used + more > budget.parse_bytes
        };
        let mut holders = budget.holders.lock();
        if !self.has_waited_in_vain.load(Relaxed) {
            budget.freed.wait_while_for(&mut holders, is_full, self.time_limit);
        }
        if is_full(&mut holders) {
            self.has_waited_in_vain.store(true, Relaxed);
            return Err(RegistryCode::Store.because("the memory to parse schemas is in use"));
        }
        if !holders.iter().any(is_own) {
            holders.push(Arc::clone(&self.held));
        }
        self.held.lock()[kind] = bytes;
        Ok(())
    }
}

impl Drop for WorkGate {
    fn drop(&mut self) {
        if *self.held.lock() != [0; 2] {
            self.budget.holders.lock().retain(|one| !Arc::ptr_eq(one, &self.held));
            self.budget.freed.notify_all();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_schemas_take_turns_and_a_stored_one_is_never_too_large() {
        let budget = ParseBudget::new(64 << 20);
        let enter = |gate: &WorkGate, mib: usize, is_stored| {
            gate.enter(ParseDemand { bytes: mib << 20, is_stored }).map_err(|error| error.code)
        };
        let [first, second, third] = [(); 3].map(|()| budget.gate(Duration::ZERO));
        assert_eq!(enter(&first, 129, false), Err(RegistryCode::TooLarge));
        assert_eq!([enter(&first, 20, false), enter(&second, 12, true)], [Ok(()); 2]);
        assert_eq!(
            [enter(&third, 3, true), enter(&third, 2, true)],
            [Err(RegistryCode::Store), Ok(())]
        );
        assert_eq!(
            [enter(&second, 13, true), enter(&first, 500, true)],
            [Err(RegistryCode::Store), Ok(())]
        );
        drop((first, second));
        assert_eq!(enter(&third, 128, false), Ok(()));
    }
}
