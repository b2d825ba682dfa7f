//! Finds the data directory that has the metadata log, so that the order of `log.dirs` does not matter.

use std::path::Path;

use ottla_config::{Layers, Setting, SettingOrigin, metadata_dir_choices};
use ottla_env::Disk;
use ottla_log::data_dirs::metadata_home;
use ottla_log::kafka_dir::MANIFEST;

/// Sets `metadata.log.dir` if the user has not, and the metadata log is in another directory than the first.
pub fn find_metadata(disk: &impl Disk, layers: Layers) -> Layers {
    let choices = metadata_dir_choices(&layers);
    let paths: Vec<&Path> = choices.iter().map(Path::new).collect();
    let home = if paths.len() > 1 { metadata_home(disk, &paths) } else { None };
    let Some(home) = home.filter(|home| *home > 0) else { return layers };
    let path = paths[home].join(MANIFEST).display().to_string();
    layers.with_setting(Setting {
        key: "metadata.log.dir".to_owned(),
        value: choices[home].clone(),
        origin: SettingOrigin::File { path, line: 1 },
    })
}
