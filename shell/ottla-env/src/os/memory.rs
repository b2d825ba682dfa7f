//! How much memory this process may use: that of the machine, or less if a cgroup (such as a container's) limits it.

#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

use std::path::{Path, PathBuf};

/// Reads the limits from files below `root`, which is `/` except in tests. `None` if there are
/// none.
pub(super) fn memory_bytes(root: &Path) -> Option<u64> {
    let read = |path: &Path| {
        let path = path.strip_prefix("/").unwrap_or(path);
        std::fs::read_to_string(root.join(path)).ok()
    };
    let text = |path: &str| read(Path::new(path)).unwrap_or_default();
    let machine = machine_bytes(&text("/proc/meminfo"));
    let folders = cgroups(&text("/proc/self/cgroup"), &text("/proc/self/mountinfo"));
    let limit = |folder: &PathBuf| {
        // The third file belongs to cgroups version 1. `max`, and version 1's largest number, mean
        // that there is no limit.
        let files = ["memory.max", "memory.high", "memory.limit_in_bytes"];
        let value = |file: &&str| -> Option<u64> { read(&folder.join(file))?.trim().parse().ok() };
        files.iter().filter_map(value).min()
    };
    folders.iter().filter_map(limit).chain(machine).min()
}

/// Reads `MemTotal` from /proc/meminfo, which is in KiB.
fn machine_bytes(meminfo: &str) -> Option<u64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kib.checked_mul(1024)
}

/// The folders of all visible cgroups that may limit this process's memory: its own and those above
/// it. `memberships` is /proc/self/cgroup, `mounts` is /proc/self/mountinfo.
fn cgroups(memberships: &str, mounts: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for mount in mounts.lines() {
        let Some((place, system)) = mount.split_once(" - ") else { continue };
        let place: Vec<&str> = place.split(' ').collect();
        let system: Vec<&str> = system.split(' ').collect();
        let ([_, _, _, top, point, ..], [kind, _, options, ..]) = (&place[..], &system[..]) else {
            continue;
        };
        let has_memory = |list: &str| list.split(',').any(|word| word == "memory");
        let controllers: &dyn Fn(&str) -> bool = match *kind {
            "cgroup2" => &str::is_empty,
            "cgroup" if has_memory(options) => &has_memory,
            _ => continue,
        };
        let own = memberships.lines().find_map(|line| {
            let (_, rest) = line.split_once(':')?;
            rest.split_once(':').filter(|(named, _)| controllers(named)).map(|(_, path)| path)
        });
        // A container sees its own cgroup as the root, but its membership may show the path outside
        // the container.
        let below =
            own.and_then(|own| Path::new(own).strip_prefix(top).ok()).unwrap_or(Path::new(""));
        let folder = Path::new(point).join(below);
        let above = folder.ancestors().take_while(|folder| folder.starts_with(point));
        found.extend(above.map(Path::to_path_buf));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::memory_bytes;
    use std::path::{Path, PathBuf};

    /// Returns the memory found on a machine with 16 GiB and these files.
    fn memory_with(name: &str, files: &[(&str, &str)]) -> Option<u64> {
        let folder = format!("ottla-memory-{name}-{}", std::process::id());
        let root: PathBuf = std::env::temp_dir().join(folder);
        let machine = ("proc/meminfo", "MemFree:  7 kB\nMemTotal:       16777216 kB\n");
        for (path, text) in [&[machine], files].concat() {
            let path = root.join(path);
            std::fs::create_dir_all(path.parent().unwrap_or(Path::new("/"))).expect("a folder");
            std::fs::write(path, text).expect("a file");
        }
        let found = memory_bytes(&root);
        std::fs::remove_dir_all(&root).expect("it was made here");
        found
    }

    const V2: &str =
        "30 23 0:26 / /sys/fs/cgroup rw,nosuid shared:9 - cgroup2 cgroup2 rw,nsdelegate\n";
    const V1: &str = "31 23 0:27 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu,cpuacct\n\
        33 23 0:29 /docker/c7 /sys/fs/cgroup/memory ro,nosuid master:13 - cgroup cgroup rw,memory\n";

    #[test]
    fn the_lowest_limit_counts() {
        assert_eq!(memory_with("bare", &[]), Some(16 << 30));
        let nested = [
            ("proc/self/mountinfo", V2),
            ("proc/self/cgroup", "0::/kubepods/pod1/c1\n"),
            ("sys/fs/cgroup/kubepods/pod1/c1/memory.max", "max\n"),
            ("sys/fs/cgroup/kubepods/pod1/memory.max", "134217728\n"),
            ("sys/fs/cgroup/kubepods/memory.max", "8589934592\n"),
        ];
        assert_eq!(memory_with("nested", &nested), Some(128 << 20));
        let own_top = [
            ("proc/self/mountinfo", V2),
            ("proc/self/cgroup", "0::/\n"),
            ("sys/fs/cgroup/memory.max", "268435456\n"),
            ("sys/fs/cgroup/memory.high", "201326592\n"),
        ];
        assert_eq!(memory_with("own-top", &own_top), Some(192 << 20));
        let first_version = [
            ("proc/self/mountinfo", V1),
            ("proc/self/cgroup", "5:cpu,cpuacct:/docker/c7\n4:memory:/docker/c7/inner\n0::/\n"),
            ("sys/fs/cgroup/memory/inner/memory.limit_in_bytes", "9223372036854771712\n"),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "536870912\n"),
            ("sys/fs/cgroup/cpu/memory.limit_in_bytes", "1\n"),
        ];
        assert_eq!(memory_with("first-version", &first_version), Some(512 << 20));
    }
}
