//! Warns about data that would be lost with the container: a volume that is meant for the records gets none, or a backup is written
//! to no volume. It never moves data, and never changes the choice of a directory.

use std::path::{Path, PathBuf};

use ottla_config::BrokerConfig;
use ottla_env::os::{self, Mount};

use super::container::{self, DATA_DIRS};

/// The line for the log, if this node runs in the image and has such a volume. Call it once the data directories exist.
pub(crate) fn warning(config: &BrokerConfig) -> Option<String> {
    if !container::is_image() {
        return None;
    }
    let named = std::iter::once(&config.data_dir).chain(&config.more_data_dirs);
    // A directory that cannot be resolved is offline, which the node has reported.
    let dirs: Vec<_> = named.filter_map(|dir| Path::new(dir).canonicalize().ok()).collect();
    let mounts = match os::mounts() {
        Ok(mounts) => mounts,
        Err(error) => return Some(format!("cannot check that the data is on a volume: {error}")),
    };
    let (volume, dir) = unused_volume(&mounts, &dirs)?;
    let volume = volume.display();
    let dir = dir.display();
    Some(format!(
        "the volume at {volume} gets no data: this node writes to {dir}, which a new container does not have, for example \
         after `docker compose down`. To keep the data, mount a volume at exactly {dir}; existing records are not moved"
    ))
}

/// Warns if this process runs in the image, and a store's URL names a folder that is on no lasting volume. Behind `docker exec`, a
/// path such as `./backups` looks like one of the host.
pub(crate) fn warn_of_store(url: &str) {
    let folder = url.strip_prefix("file://").unwrap_or(url);
    if !container::is_image() || folder.contains("://") {
        return;
    }
    let Ok(folder) = std::path::absolute(folder) else { return };
    // The store creates the folder with its first object.
    let existing = folder.ancestors().find_map(|above| above.canonicalize().ok());
    match os::mounts() {
        Ok(mounts)
            if existing.is_some_and(|dir| mount_of(&mounts, &dir).is_some_and(is_lasting)) => {}
        Ok(_) => tracing::warn!(
            "{} is a folder inside the container and on no volume, so a new container does not have it, for example after \
             `docker compose down`. Use a volume at /backups, /lake or /tier, or a bucket",
            folder.display()
        ),
        Err(error) => {
            tracing::warn!("cannot check that {} is on a volume: {error}", folder.display())
        }
    }
}

/// Returns the mount point of a volume for Kafka's data that has none of `dirs`, and a directory that is on no lasting volume.
fn unused_volume<'a>(mounts: &'a [Mount], dirs: &'a [PathBuf]) -> Option<(&'a Path, &'a Path)> {
    let lost = dirs.iter().find(|dir| !mount_of(mounts, dir).is_some_and(is_lasting))?;
    let is_for_data = |mount: &Mount| {
        DATA_DIRS.iter().chain(&OTHER_MOUNT_POINTS).any(|usual| mount.point == Path::new(usual))
    };
    let has_data = |mount: &Mount| {
        dirs.iter().filter_map(|dir| mount_of(mounts, dir)).any(|used| used.point == mount.point)
    };
    let unused = mounts.iter().find(|mount| {
        is_for_data(mount) && is_lasting(mount) && !mount.is_read_only && !has_data(mount)
    })?;
    Some((&unused.point, lost))
}

fn mount_of<'a>(mounts: &'a [Mount], dir: &Path) -> Option<&'a Mount> {
    let above = mounts.iter().filter(|mount| dir.starts_with(&mount.point));
    above.max_by_key(|mount| mount.point.components().count())
}

/// Whether the next container gets the files of this mount again.
fn is_lasting(mount: &Mount) -> bool {
    let is_in_memory = mount.file_system == "tmpfs" && mount.root == Path::new("/");
    mount.point != Path::new("/") && !is_in_memory && !is_anonymous(&mount.root)
}

/// Whether the engine has created this volume for the image's `VOLUME`. It then hides a part of any volume that is mounted above
/// it. Docker and Podman keep such a volume in `ID/_data`, and containerd in `volumes/ID`.
fn is_anonymous(root: &Path) -> bool {
    let is_id = |name: &str| name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    let root = root.to_string_lossy();
    let mut names = root.rsplit('/');
    match (names.next(), names.next()) {
        (Some("_data"), Some(name)) | (Some(name), Some("volumes")) => is_id(name),
        _ => false,
    }
}

/// Where compose files mount the volume for Kafka's data, besides [`DATA_DIRS`].
const OTHER_MOUNT_POINTS: [&str; 12] = [
    "/data",
    "/mnt/data",
    "/var/lib/kafka",
    "/var/lib/kafka-logs",
    "/var/lib/ottla",
    "/kafka",
    "/kafka/data",
    "/kafka/kafka-logs",
    "/bitnami",
    "/bitnami/kafka",
    "/opt/bitnami/kafka/data",
    "/opt/kafka/data",
];

#[cfg(test)]
mod tests {
    use super::*;

    const OURS: &str = "/var/lib/kafka/data";

    /// Parses `KIND:POINT`.
    fn mount(text: &str) -> Mount {
        let (kind, point) = text.split_once(':').unwrap();
        let id = "5e".repeat(32);
        let root = match kind {
            "anonymous" => format!("/var/lib/docker/volumes/{id}/_data"),
            "containerd" => format!("/var/lib/containerd/containers/{id}/volumes/{id}"),
            "named" | "read-only" => "/var/lib/docker/volumes/shop_records/_data".to_owned(),
            _ => "/".to_owned(),
        };
        Mount {
            point: point.into(),
            root: root.into(),
            file_system: if kind == "tmpfs" { "tmpfs" } else { "ext4" }.to_owned(),
            is_read_only: kind == "read-only",
        }
    }

    #[test]
    fn only_an_unused_volume_beside_data_that_would_be_lost_is_named() {
        let elsewhere = "/tmp/kraft-combined-logs";
        // Each case has the kind of the mount at `OURS`, further mounts, the data directories, and the volume and directory to name.
        for (ours, others, dirs, expected) in [
            ("anonymous", "named:/var/lib/kafka", &[OURS][..], Some(("/var/lib/kafka", OURS))),
            ("containerd", "disk:/var/lib/kafka", &[OURS], Some(("/var/lib/kafka", OURS))),
            ("anonymous", "named:/kafka", &[OURS], Some(("/kafka", OURS))),
            ("anonymous", "named:/bitnami", &["/opt/logs"], Some(("/bitnami", "/opt/logs"))),
            ("named", "", &[elsewhere], Some((OURS, elsewhere))),
            ("named", "tmpfs:/tmp", &[elsewhere], Some((OURS, elsewhere))),
            ("named", "named:/kafka", &[OURS, "/more"], Some(("/kafka", "/more"))),
            ("anonymous", "", &[OURS], None),
            ("anonymous", "", &[elsewhere], None),
            ("named", "named:/var/lib/kafka named:/kafka", &[OURS], None),
            ("anonymous", "named:/kafka", &["/kafka/logs"], None),
            ("anonymous", "named:/var/lib/kafka", &["/var/lib/kafka/logs"], None),
            ("anonymous", "named:/bitnami", &["/bitnami/kafka/data"], None),
            ("anonymous", "disk:/data named:/kafka", &["/data/logs"], None),
            ("anonymous", "read-only:/kafka tmpfs:/var/lib/kafka", &[OURS], None),
            ("anonymous", "named:/bitnami/kafka/config named:/etc/kafka/secrets", &[OURS], None),
        ] {
            let all = format!("disk:/ {others} {ours}:{OURS}");
            let mounts: Vec<_> = all.split_whitespace().map(mount).collect();
            let dirs: Vec<_> = dirs.iter().map(PathBuf::from).collect();
            let expected = expected.map(|(volume, dir)| (Path::new(volume), Path::new(dir)));
            assert_eq!(unused_volume(&mounts, &dirs), expected, "{all} {dirs:?}");
        }
    }
}
