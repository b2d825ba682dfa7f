//! Building blocks for work on the disk that know nothing about partitions: small files, pending syncs, gradual deletion,
//! transient errors, and the throttle for background work.

pub(crate) mod small_file;
pub(crate) mod second_copy;
pub(crate) mod unsynced;
pub(crate) mod flood_window;
mod rate_probe;
pub(crate) mod proven_rate;
pub(crate) mod freeing;
pub(crate) mod trouble;
pub(crate) mod pacer;
pub(crate) mod io_scheduler;
mod window;
