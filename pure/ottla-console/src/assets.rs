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

/// Returns the media type and the content of the asset file with this name.
pub fn find(name: &str) -> Option<(&'static str, &'static str)> {
    let (_, text) = ASSETS.iter().find(|(own, _)| *own == name)?;
    let media_type = match name.rsplit('.').next() {
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        _ => "image/svg+xml",
    };
    Some((media_type, text))
}

/// Returns a hash of all asset files. The hash is part of their URLs, so a browser may cache them for ever.
pub fn version() -> &'static str {
    static VERSION: LazyLock<String> = LazyLock::new(|| {
        let mut hasher = DefaultHasher::new();
        ASSETS.hash(&mut hasher);
        format!("{:08x}", hasher.finish() >> 32)
    });
    &VERSION
}

/// Returns the URL path of an asset file.
pub fn path(name: &str) -> String {
    format!("/console/assets/{}/{name}", version())
}
