//! `cargo xtask all-features`: runs `conformance/all_features`, whose applications use librdkafka and kafkajs.

use std::process::Command;

use crate::differential::take;
use crate::{conformance, source};

pub(crate) fn run(args: &[String]) -> Result<(), String> {
    let mut args = args.to_vec();
    let given = take(&mut args, "--binary");
    for client in ["confluent-kafka", "kafkajs"] {
        conformance::client_named(client)?.install()?;
    }
    let folder = source::root().join("conformance");
    let mut python = Command::new(folder.join("python/.venv/bin/python"));
    python.arg(folder.join("all_features/run.py")).args(&args);
    if args.iter().all(|word| word != "--help") {
        python.arg("--binary").arg(harness::ottla_binary(given)?);
    }
    harness::run(&mut python)
}
