//! The seeds of random schedules.

/// The seeds of a test: a few, or as many as the long CI run asks for.
pub(crate) fn seeds(few: u64) -> std::ops::Range<u64> {
    let number = |name, usual| std::env::var(name).map_or(usual, |text| text.parse().unwrap());
    let first = number("OTTLA_FIRST_SEED", 0);
    first..first + number("OTTLA_SCHEDULE_SEEDS", few)
}
