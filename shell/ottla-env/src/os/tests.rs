//! Tests of the parts that only the real environment has: threads, signals, limits and panics.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use super::*;
use crate::task::Stopped;
use crate::{Disk, Env, File, Panicked, contained};

#[test]
fn blocking_work_runs_on_a_limited_number_of_threads() {
    run(Some(2), |env| async move {
        let running = Arc::new(AtomicUsize::new(0));
        let mut waits = Vec::new();
        for _ in 0..64 {
            let running = running.clone();
            waits.push(env.run_blocking(move || {
                let now = running.fetch_add(1, Ordering::SeqCst) + 1;
                std::thread::yield_now();
                running.fetch_sub(1, Ordering::SeqCst);
                now
            }));
        }
        for wait in waits {
            assert!(wait.await.unwrap() <= plane::data_pool_threads());
        }
    })
    .unwrap();
}

/// Goal: long reads that hang delay neither short reads, nor the reads of another directory, nor other blocking work.
#[test]
fn long_reads_delay_no_other_work() {
    run(Some(2), |env| async move {
        let replays = crate::ReadQueue { directory: 0, is_long: true };
        let disk = Arc::new(tokio::sync::Mutex::new(()));
        let busy = disk.lock().await;
        let hanging = Vec::from_iter((0..64).map(|_| {
            let disk = Arc::clone(&disk);
            env.run_disk_read(replays, move || drop(disk.blocking_lock()))
        }));
        assert_eq!(env.run_blocking(|| 1).await, Ok(1));
        for (directory, is_long) in [(0, false), (1, true)] {
            let queue = crate::ReadQueue { directory, is_long };
            assert_eq!(env.run_disk_read(queue, || 1).await, Ok(1));
        }
        drop(busy);
        for read in hanging {
            read.await.unwrap();
        }
    })
    .unwrap();
}

#[test]
fn each_item_is_computed_once() {
    let items: Vec<u32> = (0..100).collect();
    let mut doubled = on_all_processors(&items, |item| 2 * item);
    doubled.sort_unstable();
    assert_eq!(doubled, items.iter().map(|item| 2 * item).collect::<Vec<_>>());
}

#[test]
fn a_panic_in_blocking_work_fails_the_node_and_its_thread_continues() {
    run(Some(1), |env| async move {
        for _ in 0..8 {
            let outcome: Result<(), Stopped> = env.run_blocking(|| panic!("on purpose")).await;
            assert_eq!(outcome, Err(Stopped));
        }
        assert_eq!(env.run_blocking(|| 5).await, Ok(5));
        assert_eq!(env.node_failed().await, "the task on the blocking pool panicked");
    })
    .unwrap();
}

#[test]
fn a_dedicated_thread_is_stopped_while_parked() {
    run(Some(1), |env| async move {
        let task = env.spawn_dedicated("test-parked", std::future::pending());
        task.abort();
        let end = env.timeout(Duration::from_secs(10), task).await.unwrap();
        assert_eq!(end, Err(Stopped));
    })
    .unwrap();
}

#[test]
fn a_dedicated_thread_has_its_name_and_can_sleep() {
    run(Some(1), |env| async move {
        let inner = env.clone();
        let task = env.spawn_dedicated("test-dedicated", async move {
            inner.sleep(Duration::from_millis(1)).await;
            assert_eq!(std::thread::current().name(), Some("test-dedicated"));
        });
        assert_eq!(env.timeout(Duration::from_secs(10), task).await, Ok(Ok(())));
    })
    .unwrap();
}

#[test]
fn the_file_limit_is_raised_to_the_hard_limit() {
    let first = raise_file_limit();
    assert_eq!(first, raise_file_limit());
    assert!(first.is_none_or(|limit| limit > 0));
}

#[test]
fn waiting_for_a_signal_can_time_out() {
    run(Some(1), |env| async move {
        let mut signals = shutdown_signal().unwrap();
        assert!(env.timeout(Duration::from_millis(1), signals.next()).await.is_err());
    })
    .unwrap();
}

#[test]
fn block_on_survives_wakes_from_other_threads() {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    std::thread::scope(|scope| {
        scope.spawn(move || sender.send(7).unwrap());
        assert_eq!(block_on(receiver), Ok(7));
    });
}

#[test]
fn a_panic_in_a_task_fails_the_node_and_the_first_reason_stays() {
    let reason = run(Some(1), |env| async move {
        assert!(!env.is_node_failed());
        let ended = env.spawn("unlucky", async { panic!("on purpose") }).await;
        assert_eq!(ended, Err(Stopped));
        env.fail_node("a later reason");
        assert!(env.is_node_failed());
        env.node_failed().await
    });
    assert_eq!(reason.unwrap(), "the task unlucky panicked");
}

#[test]
fn a_new_node_inherits_no_failure_but_reports_its_own() {
    run(Some(1), |env| async move {
        let first = env.for_new_node();
        first.fail_node("the first");
        assert_eq!(env.node_failed().await, "the first");
        assert!(!env.for_new_node().is_node_failed());
    })
    .unwrap();
}

#[test]
fn a_contained_panic_does_not_fail_the_node() {
    run(Some(1), |env| async move {
        let reading = env.clone();
        let read = async move {
            assert_eq!(contained(|| -> u8 { panic!("on purpose") }), Err(Panicked));
            assert_eq!(contained(|| 5), Ok(5));
            assert!(!reading.is_node_failed());
        };
        assert_eq!(env.spawn("reader", read).await, Ok(()));
        assert!(!env.is_node_failed());
    })
    .unwrap();
}

/// Goal: a panic ends the process at once, but a contained panic does not. Method: the test runs
/// itself as a child process, because the process must end.
#[test]
#[allow(clippy::disallowed_methods)]
fn a_panic_ends_the_process_and_a_contained_one_does_not() {
    const NAME: &str = "os::tests::a_panic_ends_the_process_and_a_contained_one_does_not";
    const IS_CHILD: &str = "OTTLA_ENV_TEST_CHILD";
    static ERRORS: LogOutput = LogOutput::error();
    if std::env::var_os(IS_CHILD).is_some() {
        end_process_on_panic(97, |text| ERRORS.write(text));
        assert_eq!(contained(|| -> u8 { panic!("over bytes") }), Err(Panicked));
        let _ended = std::thread::spawn(|| panic!("in a change")).join();
        unreachable!("the panic ends the process");
    }
    let mut child = std::process::Command::new(std::env::current_exe().unwrap());
    let ended = child.args(["--exact", NAME]).env(IS_CHILD, "1").output().unwrap();
    let errors = String::from_utf8(ended.stderr).unwrap();
    assert_eq!(ended.status.code(), Some(97), "{errors}");
    let errors: Vec<&str> = errors.lines().filter(|line| !line.is_empty()).collect();
    let ends = |line: &&str| line.starts_with("this process ends: this is a bug in Ottla");
    assert!(errors.contains(&"over bytes") && errors.contains(&"in a change"), "{errors:?}");
    assert_eq!(errors.iter().copied().filter(ends).count(), 1, "{errors:?}");
}

/// Goal: if the disk refuses a direct write, it goes through the page cache and is just as durable.
/// So do all later writes.
#[test]
fn a_refused_direct_write_goes_through_the_page_cache() {
    let path = std::env::temp_dir().join(format!("ottla-direct-{}", std::process::id()));
    let options =
        crate::OpenOptions { direct: true, dsync: true, ..crate::OpenOptions::read_write_create() };
    let file = OsDisk.open(&path, &options).unwrap();
    let bytes: Vec<u8> = (0..9001u32).map(|at| at as u8).collect();
    // The buffer, position and length are all unaligned, so no disk accepts this as a direct write.
    file.write_all_at(&bytes[1..], 3).unwrap();
    file.write_all_at(&bytes[..1], 2).unwrap();
    assert!(!file.is_direct());
    let found = OsDisk.read_file(&path, 1 << 20).unwrap();
    std::fs::remove_file(&path).unwrap();
    assert_eq!(found, [&[0, 0], &bytes[..]].concat());
}

#[test]
fn the_end_of_a_lasting_task_fails_the_node_unless_it_is_stopping() {
    run(Some(1), |env| async move {
        let stopping = env.for_new_node();
        let running = env.for_new_node();
        stopping.stop_node();
        stopping.spawn_lasting("last", async {}).await.unwrap();
        assert!(!stopping.is_node_failed());
        running.spawn_lasting("first", async {}).await.unwrap();
        assert_eq!(running.node_failed().await, "the task first ended unexpectedly");
    })
    .unwrap();
}

/// Goal: a folder is removed with all that is in it, and links are not followed.
#[test]
fn removing_a_folder_keeps_the_files_behind_links() {
    let root = std::env::temp_dir().join(format!("ottla-remove-{}", std::process::id()));
    let folder = root.join("folder");
    let kept = root.join("kept");
    let link = root.join("link");
    OsDisk.create_dir_all(&folder.join("inner")).unwrap();
    OsDisk.create_dir_all(&kept).unwrap();
    for path in [folder.join("a"), folder.join("inner/b"), kept.join("c")] {
        std::fs::write(path, "x").unwrap();
    }
    std::os::unix::fs::symlink(&kept, folder.join("link")).unwrap();
    std::os::unix::fs::symlink(&kept, &link).unwrap();
    OsDisk.remove_dir_all(&folder).unwrap();
    OsDisk.remove_dir_all(&link).unwrap();
    let missing = OsDisk.remove_dir_all(&folder).unwrap_err();
    assert_eq!(missing.kind(), std::io::ErrorKind::NotFound);
    let left = OsDisk.read_dir(&root).unwrap();
    assert_eq!(left.iter().map(|entry| &*entry.name).collect::<Vec<_>>(), ["kept"]);
    assert_eq!(OsDisk.read_dir(&kept).unwrap().len(), 1);
    std::fs::remove_dir_all(&root).unwrap();
}

#[cfg(target_os = "linux")]
#[test]
fn a_file_system_without_a_size_is_not_full() {
    let unknown = OsDisk.space(std::path::Path::new("/proc")).unwrap_err();
    assert_eq!(unknown.kind(), std::io::ErrorKind::Unsupported);
    assert!(OsDisk.space(&std::env::temp_dir()).unwrap().1 > 0);
}

#[cfg(target_os = "linux")]
#[test]
fn the_portable_way_finds_at_least_the_memory_that_this_process_may_use() {
    let limit = memory::memory_bytes(std::path::Path::new("/"));
    assert!(portable::machine_bytes().unwrap() >= limit.unwrap());
}

#[test]
fn the_tests_of_files_pass_the_portable_way() {
    let mut tests = std::process::Command::new(std::env::current_exe().unwrap());
    let ran = tests.arg("os::file::").env("OTTLA_PORTABLE", "1").output().unwrap();
    let report = String::from_utf8_lossy(&ran.stdout);
    assert!(ran.status.success() && !report.contains(" 0 passed"), "{report}");
}

#[test]
fn a_dedicated_thread_can_sleep_after_the_run_has_ended() {
    let (go, told) = tokio::sync::oneshot::channel();
    let (slept, has_slept) = std::sync::mpsc::channel();
    run(Some(1), |env| async move {
        drop(env.clone().spawn_dedicated("sleeper", async move {
            told.await.unwrap();
            env.sleep(Duration::from_millis(1)).await;
            slept.send(()).unwrap();
        }));
    })
    .unwrap();
    go.send(()).unwrap();
    assert_eq!(has_slept.recv(), Ok(()));
}
