//! Behaviour that every environment must have: the same tests run against the real and the
//! simulated one.

mod disk;
mod net;
mod tasks;
mod timers;

use std::future::Future;
use std::path::PathBuf;
use std::time::Duration;

use ottla_env::os::{self, OsEnv};
use ottla_env::sim::{Sim, SimEnv};
use ottla_env::{Disk, Env};

/// Time limit of each test, even on a busy machine.
const LIMIT: Duration = Duration::from_secs(60);
/// Number of simulated worlds each test runs in.
const SEEDS: u64 = 8;

/// Runs a test in the real environment, with an empty folder of its own.
fn on_the_os<F, Fut>(name: &str, promise: F)
where
    F: FnOnce(OsEnv, PathBuf) -> Fut,
    Fut: Future<Output = ()>,
{
    let root = std::env::temp_dir().join(format!("ottla-env-{}-{name}", std::process::id()));
    let _ = std::fs::remove_dir_all(&root);
    std::fs::create_dir_all(&root).unwrap();
    let inner = root.clone();
    os::run(Some(2), |env| async move {
        let kept = tokio::time::timeout(LIMIT, promise(env, inner)).await;
        kept.expect("the test ends in time");
    })
    .unwrap();
    std::fs::remove_dir_all(&root).unwrap();
}

/// Runs a test in several simulated worlds.
fn in_simulation<F, Fut>(promise: F)
where
    F: Fn(SimEnv, PathBuf) -> Fut,
    Fut: Future<Output = ()>,
{
    for seed in 0..SEEDS {
        let sim = Sim::new(seed);
        let env = sim.node("a");
        sim.block_on(promise(env, PathBuf::from("/test")));
    }
}

macro_rules! promises {
    ($($module:ident :: $name:ident),* $(,)?) => {
        mod sim_env {
            $(#[test] fn $name() {
                super::in_simulation(super::$module::$name);
            })*
        }
        mod os_env {
            $(#[test] fn $name() {
                super::on_the_os(stringify!($name), super::$module::$name);
            })*
        }
    };
}

promises! {
    disk::a_file_reads_back_what_was_written,
    disk::opening_a_file_gives_posix_errors,
    disk::names_can_be_moved_and_removed,
    disk::lengths_grow_with_zeroes_and_shrink,
    disk::an_allocated_file_is_zeroes,
    disk::vectored_writes_are_contiguous,
    disk::direct_files_take_aligned_buffers,
    disk::a_lock_has_one_holder,
    disk::a_file_is_replaced_as_a_whole,
    disk::an_open_file_outlives_its_name,
    net::bytes_arrive_in_order_both_ways,
    net::a_closed_port_refuses_connections,
    net::a_port_cannot_be_bound_twice,
    net::a_slow_reader_blocks_the_writer,
    net::one_direction_can_be_closed_alone,
    net::a_dropped_peer_ends_the_stream,
    net::non_blocking_calls_match_readiness,
    net::files_are_sent,
    net::names_resolve,
    tasks::a_task_reports_its_end,
    tasks::an_aborted_task_reads_as_stopped,
    tasks::a_dedicated_task_waits_and_is_woken,
    tasks::blocking_work_answers,
    tasks::channels_and_select_work,
    timers::no_sleep_ends_early_or_waits_for_a_longer_one,
    timers::a_timeout_ends_only_slow_futures,
    timers::a_nap_ends_in_every_kind_of_task,
    timers::time_does_not_go_back,
    timers::random_bytes_differ,
}

/// `OTTLA_PORTABLE` applies to a whole process, so the tests of the real environment run again in a child process.
#[test]
fn the_portable_way_keeps_the_promises() {
    let mut tests = std::process::Command::new(std::env::current_exe().unwrap());
    let ran = tests.arg("::os_env::").env("OTTLA_PORTABLE", "1").output().unwrap();
    let report = String::from_utf8_lossy(&ran.stdout);
    assert!(ran.status.success() && !report.contains(" 0 passed"), "{report}");
}

/// Creates a folder for a test that uses files.
fn folder<E: Env>(env: &E, root: PathBuf) -> PathBuf {
    let folder = root.join("folder");
    env.disk().create_dir_all(&folder).unwrap();
    folder
}
