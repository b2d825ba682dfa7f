//! The object store of a run, and the faults that are injected into it.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use ottla_env::MonoTime;
use ottla_env::sim::{Random, Sim, SimStore, StoreTrouble};

use super::options::TierWork;

const MACHINE: &str = "store";
/// A node gives up a call after 30 s.
const HANG: Duration = Duration::from_secs(31);

/// The object store and the state of its faults. Clones share the same store.
#[derive(Clone)]
pub(in super::super) struct FaultyStore<'a> {
    pub(in super::super) store: SimStore,
    sim: &'a Sim,
    work: TierWork,
    random: Rc<RefCell<Random>>,
    /// The end of the last phase in which calls hung.
    hung_until: Rc<Cell<Option<MonoTime>>>,
}

impl<'a> FaultyStore<'a> {
    pub(in super::super) fn new(sim: &'a Sim, work: TierWork, random: &mut Random) -> Self {
        let random = Rc::new(RefCell::new(Random::new(random.next_u64())));
        let store = SimStore::new(sim.node(MACHINE));
        FaultyStore { store, sim, work, random, hung_until: Rc::default() }
    }

    /// Injects faults into the object store, if there is one, until `work` is done.
    pub(in super::super) async fn during<T>(
        store: Option<&Self>,
        work: impl Future<Output = T>,
    ) -> T {
        let Some(store) = store else { return work.await };
        let done = tokio::select! {
            biased;
            done = work => done,
            never = store.inject_fault() => match never {},
        };
        store.end_fault();
        done
    }

    /// Waits until the callers of all hanging calls have timed out. Until then the faults are not over.
    pub(in super::super) async fn until_no_call_hangs(&self) {
        if let Some(until) = self.hung_until.get() {
            self.sim.sleep(HANG.saturating_sub(self.sim.now().since(until))).await;
        }
    }

    async fn inject_fault(&self) -> Infallible {
        loop {
            let calm_ms = self.random.borrow_mut().below(self.work.calm_ms);
            self.sim.sleep(Duration::from_millis(calm_ms)).await;
            let lasts = Duration::from_millis(self.random.borrow_mut().below(self.work.lasts_ms));
            self.begin_phase(lasts);
            self.sim.sleep(lasts).await;
            self.end_fault();
        }
    }

    fn begin_phase(&self, lasts: Duration) {
        let mut random = self.random.borrow_mut();
        let percent = [20, 50, 100][random.index(3)];
        let none = StoreTrouble::default();
        let trouble = match random.below(4 + u64::from(self.work.has_hangs)) {
            0 => StoreTrouble { fails: percent, ..none },
            1 => StoreTrouble { loses_answer: percent, ..none },
            2 => StoreTrouble { fails: 100, ..none },
            3 => {
                // Pause the store. Its calls then take effect late, perhaps after their callers have lost the leadership or
                // died.
                tracing::info!(?lasts, "the store stands still");
                return self.sim.pause(MACHINE);
            }
            _ => {
                self.hung_until.set(Some(self.sim.now() + lasts));
                StoreTrouble { hangs: percent, ..none }
            }
        };
        tracing::info!(?trouble, ?lasts, "the store has trouble");
        self.store.set_trouble(trouble);
    }

    fn end_fault(&self) {
        self.store.set_trouble(StoreTrouble::default());
        self.sim.resume(MACHINE);
    }
}
