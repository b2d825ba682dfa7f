//! Tasks of this repository, each a command of `cargo xtask`.

mod all_features;
mod bench;
mod chaos;
mod cluster;
mod codegen;
mod compatible;
mod conformance;
mod differential;
mod dist;
mod faults;
mod files;
mod fuzz;
mod instructions;
mod migration;
mod oracle;
mod released;
mod routine;
mod sim;
mod source;
mod suites;
mod tidy;
mod torture;
mod verify;

use std::process::ExitCode;

use clap::{Args, Parser};

/// Tasks of this repository.
#[derive(Parser)]
#[command(bin_name = "cargo xtask", args_override_self = true)]
enum RepositoryTask {
    /// Check floors, module order, sizes, purity, paths in docs, and generated files
    Tidy,
    /// Write the generated protocol code
    Codegen {
        /// Write nothing, and fail if the code is stale
        #[arg(long)]
        check: bool,
    },
    /// Compare our messages with those of Apache Kafka's own serializers
    Oracle(oracle::OracleOptions),
    /// Check that programs written for the releases still compile
    Compatible(ForwardedArguments),
    /// Build the binary of a release, and print its path
    Released {
        /// A version from the file RELEASES
        version: String,
    },
    /// Run fmt, clippy, deny, tidy and the tests; changes no file
    Verify(verify::VerifyOptions),
    /// Format, apply clippy's suggestions, regenerate code
    Fix,
    /// Make all files of a release, then install and use them
    Dist(dist::DistOptions),
    /// Run real clients against the real binary, or another broker
    Conformance(conformance::ConformanceOptions),
    /// Measure Ottla and Apache Kafka side by side; see docs/benchmarks
    Bench(ForwardedArguments),
    /// Kill the real binary under load; no acknowledged record may be lost
    Torture(torture::TortureOptions),
    /// Kill, pause and disconnect nodes of a real cluster under load, then check all records
    Chaos(chaos::ChaosOptions),
    /// The same for clusters of Ottla and Apache Kafka
    #[command(mut_arg("layouts", |layouts| layouts.default_values(chaos::MIXED_LAYOUTS)))]
    #[command(mut_arg("acts", |acts| acts.default_values(chaos::MIXED_ACTS)))]
    Mixed(chaos::ChaosOptions),
    /// Run a real cluster with all features, one fault at a time; compare it with its restores and its mirror
    AllFeatures(ForwardedArguments),
    /// Run an operator's routines on a real cluster under load; compare this build with releases and Apache Kafka
    Routine(ForwardedArguments),
    /// Overload one resource of a real cluster at a time; check that it stays correct, and fair to a modest client
    Overload(ForwardedArguments),
    /// Compare the processor time of produce and fetch with that of a release
    Paired(ForwardedArguments),
    /// Measure ordinary loads on a given volume, beside a release and Apache Kafka
    Volume(ForwardedArguments),
    /// Replace nodes of Apache Kafka by Ottla on their own data, and back
    Migration(migration::MigrationOptions),
    /// Make each system call of the real binary on its data fail in turn, then check all records
    Faults(faults::FaultOptions),
    /// Run campaigns of the simulator, and print a table
    Sim(sim::SimOptions),
    /// Run the fuzz targets, each for a number of executions
    Fuzz(fuzz::FuzzOptions),
    /// Count the instructions of the hot paths, and compare them with the recorded figures
    Instructions(ForwardedArguments),
    /// Run test suites of other projects; conformance/suites/NAME.allow lists accepted failures
    Suites(suites::SuiteOptions),
    /// Send raw requests, and compare each response with Apache Kafka's
    Differential(ForwardedArguments),
}

/// Arguments that the task or its program parses, `--help` among them.
#[derive(Args)]
#[command(disable_help_flag = true)]
struct ForwardedArguments {
    #[arg(allow_hyphen_values = true)]
    args: Vec<String>,
}

fn main() -> ExitCode {
    let outcome = match RepositoryTask::parse() {
        RepositoryTask::Tidy => tidy::run(),
        RepositoryTask::Codegen { check } => codegen::run(check),
        RepositoryTask::Oracle(options) => oracle::run(&options),
        RepositoryTask::Compatible(passed) => compatible::run(&passed.args),
        RepositoryTask::Released { version } => released::print_binary(&version),
        RepositoryTask::Verify(options) => verify::verify(options),
        RepositoryTask::Fix => verify::fix(),
        RepositoryTask::Dist(options) => dist::run(&options),
        RepositoryTask::Conformance(options) => conformance::run(options),
        RepositoryTask::Bench(passed) => bench::run(&passed.args),
        RepositoryTask::Torture(options) => torture::run(&options),
        RepositoryTask::Chaos(options) => chaos::run("chaos", options),
        RepositoryTask::Mixed(options) => chaos::run("mixed", options),
        RepositoryTask::AllFeatures(passed) => all_features::run(&passed.args),
        RepositoryTask::Routine(passed) => routine::run("bench/routine", &passed.args),
        RepositoryTask::Overload(passed) => routine::run("bench/overload", &passed.args),
        RepositoryTask::Paired(passed) => routine::run("bench/paired", &passed.args),
        RepositoryTask::Volume(passed) => routine::run("bench/volume", &passed.args),
        RepositoryTask::Migration(options) => migration::run(options),
        RepositoryTask::Faults(options) => faults::run(&options),
        RepositoryTask::Sim(options) => sim::run(&options),
        RepositoryTask::Fuzz(options) => fuzz::run(options),
        RepositoryTask::Instructions(passed) => instructions::run(&passed.args),
        RepositoryTask::Suites(options) => suites::run(&options),
        RepositoryTask::Differential(passed) => differential::run(&passed.args),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("{message}");
            ExitCode::FAILURE
        }
    }
}

/// The names that the command line gives, or all if it gives none.
fn choose(kind: &str, given: &[String], all: Vec<String>) -> Result<Vec<String>, String> {
    match given.iter().find(|name| !all.contains(name)) {
        Some(name) => Err(format!("unknown {kind} {name}; there are {}", all.join(", "))),
        None => Ok(if given.is_empty() { all } else { given.to_vec() }),
    }
}
