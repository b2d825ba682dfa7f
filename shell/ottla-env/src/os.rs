//! The real environment: tokio and the operating system. No other module uses either.

#[cfg(not(any(target_os = "linux", target_os = "macos")))]
compile_error!("Ottla runs on Linux and macOS. On Windows, use WSL 2 or the container image.");

mod advice;
mod allocator;
mod background;
mod calls;
mod clock;
mod dedicated;
mod disk;
mod env;
mod file;
#[expect(clippy::disallowed_types, reason = "this module is the way to the files")]
mod folder_store;
mod input;
mod job;
mod limits;
#[cfg(target_os = "linux")]
mod linux_file;
mod log_output;
mod memory;
mod net;
mod output;
mod panic;
mod plane;
mod pool;
mod portable;
mod process;
mod processors;
mod signals;
#[cfg(target_os = "linux")]
mod stable;
mod surroundings;
mod systemd;
mod turns;
mod usage;
mod watchdog;

#[cfg(test)]
mod tests;

pub use allocator::OsAllocator;
pub use background::run_in_background;
pub use calls::longest_disk_call;
pub use clock::OsSleep;
pub use dedicated::block_on;
pub use disk::{OsDisk, OsLock};
pub use env::{OsEnv, run};
pub use file::OsFile;
pub use folder_store::FolderStore;
pub use input::{is_pipe, open_input, read_input};
#[allow(deprecated)] // Programs of 0.3.0 name it.
pub use job::run_job;
pub use job::{JobRunner, JobTimeLimit};
pub use limits::{give_back_memory, raise_file_limit, use_small_pages};
pub use log_output::LogOutput;
pub use net::{LISTEN_BACKLOG, OsListener, OsReader, OsStream, OsWriter, UnsentLimiter};
pub use output::output_closed;
pub use panic::end_process_on_panic;
pub use process::{OsProcess, end_with_parent, user_id};
pub use processors::{on_all_processors, processors};
pub use signals::{ShutdownSignals, Signal, shutdown_signal};
pub use surroundings::{Mount, Sibling, default_gateways, mount_points, mounts};
pub use systemd::{notify_systemd, systemd_watchdog};
pub use turns::aside;
