//! The active bug. It belongs to a thread, because a simulation runs in one thread.
//!
//! Each thread begins with the bug that the variable `OTTLA_PLANT` names, so any test can run with a bug.

use std::cell::Cell;

use crate::Plant;

thread_local! {
    static ACTIVE: Cell<Option<Plant>> = Cell::new(named_by_variable());
}

/// Activates a bug in this thread and deactivates the previous one. `None` deactivates all.
pub fn activate(plant: Option<Plant>) {
    ACTIVE.with(|active| active.set(plant));
}

/// Whether the bug is active in this thread.
#[must_use]
pub fn planted(plant: Plant) -> bool {
    ACTIVE.get() == Some(plant)
}

/// Panics at an unknown name, because a run without the bug would prove nothing.
fn named_by_variable() -> Option<Plant> {
    let name = std::env::var_os("OTTLA_PLANT")?;
    let plant = Plant::ALL.iter().copied().find(|plant| name == plant.name());
    assert!(plant.is_some(), "OTTLA_PLANT: {} is not a planted bug", name.display());
    plant
}
