//! The styles, scripts and the icon. They are served as they are written.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::LazyLock;

macro_rules! asset {
    ($name:literal) => {
        ($name, include_str!(concat!("../assets/", $name)))
    };
}

const ASSETS: &[(&str, &str)] = &[
    asset!("actions.js"),
    asset!("sections.css"),
    asset!("console.css"),
    asset!("console.js"),
    asset!("dom.js"),
    asset!("files.js"),
    asset!("flow.js"),
    asset!("icon.svg"),
    asset!("lines.js"),
    asset!("live.js"),
    asset!("plots.js"),
    asset!("records.css"),
    asset!("records.js"),
    asset!("theme.js"),
    asset!("times.js"),
];

/// The media type and the text of a file.
pub fn find(name: &str) -> Option<(&'static str, &'static str)> {
    let (_, text) = ASSETS.iter().find(|(own, _)| *own == name)?;
    let media_type = match name.rsplit('.').next() {
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        _ => "image/svg+xml",
    };
    Some((media_type, text))
}

/// A hash of all files. It is a part of their paths, so a browser may keep them for ever.
pub fn version() -> &'static str {
    static VERSION: LazyLock<String> = LazyLock::new(|| {
        let mut hasher = DefaultHasher::new();
        ASSETS.hash(&mut hasher);
        format!("{:08x}", hasher.finish() >> 32)
    });
    &VERSION
}

/// The path of a file.
pub fn path(name: &str) -> String {
    format!("/console/assets/{}/{name}", version())
}
