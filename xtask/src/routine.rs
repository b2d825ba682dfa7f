//! `cargo xtask routine`, `overload`, `paired` and `volume`: each runs its folder of `bench` with librdkafka, this build and the
//! binaries of the named releases.

use std::process::Command;

use crate::differential::take;
use crate::{conformance, released, source};

pub(crate) fn run(folder: &str, args: &[String]) -> Result<(), String> {
    let mut args = args.to_vec();
    let given = take(&mut args, "--binary");
    conformance::client_named("confluent-kafka")?.install()?;
    let mut python = Command::new(source::root().join("conformance/python/.venv/bin/python"));
    python.arg(source::root().join(folder).join("run.py"));
    if args.iter().all(|word| word != "--help") {
        python.arg("--binary").arg(harness::ottla_binary(given)?);
        while let Some(release) = take(&mut args, "--release") {
            let binary = released::binary(&release)?;
            python.arg(format!("--release={release}={}", binary.display()));
        }
    }
    harness::run(python.args(&args))
}
