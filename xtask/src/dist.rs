//! `cargo xtask dist`: makes all files of a release by `packaging/build`, and tries them by `packaging/check`.

use std::path::PathBuf;
use std::process::Command;

use crate::source;

#[derive(clap::Args)]
pub(crate) struct DistOptions {
    /// Pack this binary instead of building static ones; repeat the flag for the other processor
    #[arg(long, value_name = "PATH")]
    binary: Vec<PathBuf>,
    /// The folder for the files; by default target/dist
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Do not compress
    #[arg(long)]
    fast: bool,
    /// Do not install and use the files afterwards
    #[arg(long)]
    no_check: bool,
}

pub(crate) fn run(options: &DistOptions) -> Result<(), String> {
    let out = options.out.clone().unwrap_or_else(|| harness::target().join("dist"));
    let python = |script: &str| {
        let mut command = Command::new("python3");
        command.arg(source::root().join(script));
        command
    };
    let mut build = python("packaging/build");
    build.args(["dist", "--out"]).arg(&out).args(options.fast.then_some("--fast"));
    for binary in &options.binary {
        build.arg("--binary").arg(binary);
    }
    harness::run(&mut build)?;
    if options.no_check {
        return Ok(());
    }
    harness::run(python("packaging/check").arg("release").arg(&out))
}
