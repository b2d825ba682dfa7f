//! Metrics of the process, its memory and its disks.

use std::sync::atomic::{AtomicU64, Ordering};

use ottla_client::NodeBuild;
use ottla_env::Env;
use ottla_env::ProcessUsage;
use ottla_log::{DataDir, RepairCounts};

use super::Monitor;
use super::catalogue as m;
use super::page::MetricsPage;
use crate::meters::micros;

pub(super) fn write<E: Env>(monitor: &Monitor<E>, page: &mut MetricsPage<'_>) {
    let node = &monitor.node;
    let usage = monitor.node.env.usage();
    let id = &node.identity;
    let is_ready = monitor.check_ready().is_ok();
    page.family(m::BUILD, |page| {
        let NodeBuild { version, commit, .. } = NodeBuild::own();
        let commit = commit.unwrap_or_default();
        page.row(&[&version.as_str(), &id.node_id, &&*id.cluster_id, &commit.as_str()], 1)
    });
    page.single(m::READY, is_ready);
    page.family(m::CERTIFICATE_END, |page| {
        for (listener, end_ms) in node.config.keyring().renewal.certificates() {
            page.row(&[&listener], end_ms / 1000);
        }
    });
    if monitor.is_broker() {
        let unready = if node.env.is_node_stopping() { 6 } else { 2 };
        page.single(m::BROKER_STATE, if is_ready { 3 } else { unready });
    }
    page.single(m::STARTED, monitor.started_ms as f64 / 1e3);
    for (metric, value) in [
        (m::DISK_READ, usage.disk_read_bytes),
        (m::DISK_WRITTEN, usage.disk_written_bytes),
        (m::RESIDENT, usage.resident_bytes),
        (m::VIRTUAL, usage.virtual_bytes),
        (m::OPEN_FILES, usage.open_files),
        (m::OPEN_FILES_MAX, node.env.open_files_max()),
        (m::JVM_THREADS, usage.threads),
    ] {
        if let Some(value) = value {
            page.single(metric, value);
        }
    }
    if let Some(time) = usage.processor_time {
        page.single(m::PROCESSOR_TIME, time.as_secs_f64());
    }
    if let Some(busy) = usage.worker_busy_time {
        let busy = monitor.recent.rate(node.env.now(), m::NETWORK_IDLE, "", micros(busy)) / 1e6;
        for metric in [m::NETWORK_IDLE, m::HANDLER_IDLE] {
            page.single(metric, (1.0 - busy).max(0.0));
        }
    }
    write_memory(monitor, page, &usage);
    write_disks(monitor, page);
    let backups = node.backups.ages(node.env.now());
    page.family(m::BACKUP_AGE, |page| {
        backups.iter().for_each(|(url, age)| page.row(&[&url.as_str()], age.as_secs()));
    });
    write_tier(monitor, page);
}

/// All figures are 0 on a node without tiered storage.
fn write_tier<E: Env>(monitor: &Monitor<E>, page: &mut MetricsPage<'_>) {
    let driver = monitor.node.tier.get();
    let counts = driver.map_or([0; 4], |driver| driver.tier.counts());
    let counters = [m::TIER_UPLOADED, m::TIER_DOWNLOADED, m::TIER_REQUESTS, m::TIER_FAILURES];
    counters.into_iter().zip(counts).for_each(|(metric, count)| page.single(metric, count));
    let waiting = driver.and_then(|driver| driver.oldest_waiting());
    page.single(m::TIER_WAITING, waiting.map_or(0, |(age, _)| age.as_secs()));
    let sizes = driver.map(|driver| driver.topic_bytes()).unwrap_or_default();
    page.family(m::TIER_SIZE, |page| {
        sizes.iter().for_each(|(topic, bytes)| page.row(&[&topic.as_str()], *bytes));
    });
    page.single(m::TIER_CACHE, driver.map_or(0, |driver| driver.tier.cache_bytes() as u64));
}

fn write_memory<E: Env>(monitor: &Monitor<E>, page: &mut MetricsPage<'_>, usage: &ProcessUsage) {
    let node = &monitor.node;
    let (clients, telemetry_bytes) = node.telemetry.size(node.env.now());
    page.single(m::TELEMETRY_CLIENTS, clients);
    page.single(m::TELEMETRY_DROPPED, node.telemetry.dropped.get());
    let purposes = [
        ("requests", monitor.budget.used()),
        ("waiting_requests", node.waiting_memory.used()),
        ("responses", node.response_memory.used()),
        ("write_buffers", node.data_dirs.iter().map(|dir| dir.buffer_bytes()).sum()),
        ("client_metrics", telemetry_bytes),
    ];
    page.family(m::MEMORY, |page| {
        purposes.iter().for_each(|(purpose, bytes)| page.row(&[purpose], bytes));
        if let Some(heap) = usage.heap_bytes {
            let named = purposes.iter().map(|(_, bytes)| *bytes as u64).sum();
            page.row(&[&"other"], heap.saturating_sub(named));
        }
    });
    let (limit, waiting) = monitor.budget.pressure();
    page.single(m::REQUEST_MEMORY_MAX, limit);
    page.single(m::REQUEST_QUEUE, waiting);
    if let Some((heap, resident)) = usage.heap_bytes.zip(usage.resident_bytes) {
        for metric in [m::JVM_MEMORY, m::JVM_COMMITTED] {
            page.family(metric, |page| {
                page.row(&[&"heap"], heap);
                page.row(&[&"nonheap"], resident.saturating_sub(heap));
            });
        }
    }
    if let Some(bytes) = node.env.memory_bytes() {
        page.family(m::JVM_MEMORY_MAX, |page| {
            ["heap", "nonheap"].iter().for_each(|area| page.row(&[area], bytes))
        });
    }
    page.family(m::JVM_COLLECTIONS, |page| {
        page.part("_sum", &[&"none"], None, &0);
        page.part("_count", &[&"none"], None, &0);
    });
}

fn write_disks<E: Env>(monitor: &Monitor<E>, page: &mut MetricsPage<'_>) {
    let node = &monitor.node;
    let online = node.data_dirs.iter().filter(|dir| dir.failed().is_none());
    let dirs: Vec<_> = online.map(|dir| (dir.path().display().to_string(), dir)).collect();
    let configured = 1 + node.config.get().more_data_dirs.len();
    page.single(m::OFFLINE_DIRS, configured.saturating_sub(dirs.len()));
    page.single(m::DISK_CALL, node.env.longest_disk_call().as_secs_f64());
    page.family(m::COMMIT_TIME, |page| {
        dirs.iter()
            .for_each(|(path, dir)| page.histogram(&[path], &dir.write_histograms().0, 5..24, 1e6));
    });
    page.family(m::COMMIT_BYTES, |page| {
        dirs.iter()
            .for_each(|(path, dir)| page.histogram(&[path], &dir.write_histograms().1, 9..25, 1.0));
    });
    page.family(m::BACKGROUND_PAUSES, |page| {
        dirs.iter()
            .for_each(|(path, dir)| page.row(&[path], dir.background_pauses().as_secs_f64()));
    });
    page.family(m::DIRECT_BYTES, |page| {
        dirs.iter().for_each(|(path, _)| page.row(&[path], 0_u64));
    });
    page.family(m::REMOVALS, |page| {
        for ((path, dir), why) in
            dirs.iter().flat_map(|dir| ottla_log::RemovalReason::ALL.map(|why| (dir, why)))
        {
            page.row(&[path, &why.name()], dir.removals(why));
        }
    });
    page.family(m::ASIDE_LOGS, |page| {
        dirs.iter().for_each(|(path, dir)| page.row(&[path], dir.aside().len()));
    });
    page.family(m::ASIDE_BYTES, |page| {
        for (path, dir) in &dirs {
            page.row(&[path], dir.aside().iter().map(|log| log.bytes).sum::<u64>());
        }
    });
    page.family(m::LOSSES, |page| {
        dirs.iter().for_each(|(path, dir)| page.row(&[path], dir.losses().len()));
    });
    write_repairs(&dirs, node.env.wall_ms(), page);
    page.family(m::DISK_REFUSES, |page| {
        dirs.iter().for_each(|(path, dir)| page.row(&[path], dir.takes_no_records()));
    });
    let spaces: Vec<_> =
        dirs.iter().filter_map(|(path, dir)| Some((path, dir.space().ok()?))).collect();
    page.family(m::DISK_SIZE, |page| {
        spaces.iter().for_each(|(path, (_, size))| page.row(&[path], size))
    });
    page.family(m::DISK_FREE, |page| {
        spaces.iter().for_each(|(path, (free, _))| page.row(&[path], free))
    });
}

type CounterOf = fn(&RepairCounts) -> &AtomicU64;

fn write_repairs<E: Env>(dirs: &[(String, &DataDir<E>)], now_ms: i64, page: &mut MetricsPage<'_>) {
    page.family(m::DAMAGED, |page| {
        dirs.iter().for_each(|(path, dir)| page.row(&[path], dir.damage().len()));
    });
    let counters: [(_, CounterOf); 3] = [
        (m::REPAIRS, |counts| &counts.repairs),
        (m::REPAIR_BYTES, |counts| &counts.fetched_bytes),
        (m::SCRUBBED_BYTES, |counts| &counts.scrubbed_bytes),
    ];
    for (metric, counter) in counters {
        page.family(metric, |page| {
            for (path, dir) in dirs {
                page.row(&[path], counter(dir.repair_counts()).load(Ordering::Relaxed));
            }
        });
    }
    page.family(m::SCRUB_AGE, |page| {
        for (path, dir) in dirs {
            let place = dir.scrub_place();
            let since_ms = place.finished_ms.or(place.began_ms).unwrap_or(now_ms);
            page.row(&[path], now_ms.saturating_sub(since_ms).max(0) / 1000);
        }
    });
}
