//! Tasks of this repository, each a command of `cargo xtask`.

mod bench;
mod chaos;
mod cluster;
mod codegen;
mod compatible;
mod conformance;
mod differential;
mod faults;
mod fuzz;
mod instructions;
mod migration;
mod oracle;
mod released;
mod sim;
mod source;
mod suites;
mod tidy;
mod torture;
mod verify;

use std::process::ExitCode;

const USAGE: &str = "usage: cargo xtask COMMAND

  tidy                    check floors, module order, sizes, purity, paths in docs, and generated files
  codegen [--check]       write (or check) the generated protocol code
  oracle [--values N] [--seed N] [--write-vectors]
                          compare our messages with those of Apache Kafka's own serializers
  compatible [--short] [--release COMMIT]
                          check that programs written for the releases still compile
  released COMMIT         build the binary of a release, and print its path
  verify [--quick]        run fmt, clippy, deny, tidy, tests; changes no file
  fix                     format, apply clippy's suggestions, regenerate code
  conformance [CLIENT...] [--against HOST:PORT] [--binary PATH]
                          run real clients against the real binary (or another broker)
  bench [--quick] [--cells A,B] [--minutes M] [--help]
                          measure Ottla and Apache Kafka side by side; see docs/benchmarks
  torture [--rounds N] [--seed X] [--control] [--help]
                          kill the real binary under load; no acknowledged record may be lost
  chaos [--rounds N] [--seed X] [--measure leader|controller] [--control] [--help]
                          kill, pause and disconnect nodes of a real cluster under load, then check all records
  mixed [--layout A,B,C] [--kafka VERSION] [--help]
                          the same for clusters of Ottla and Apache Kafka
  migration [--nodes 3] [--steps N] [--kafka VERSION] [--help]
                          replace nodes of Apache Kafka by Ottla on their own data, and back
  faults [--every K] [--only CALL:PART] [--at N] [--error E] [--help]
                          make each system call of the real binary on its data fail in turn, then check all records
  sim [--seconds S] [--only NAME] [--start X] [--short]
                          run campaigns of the simulator, and print a table
  fuzz [--execs N] [--target T] [--asan]
                          run the fuzz targets, each for a number of executions
  instructions [--write]  count the instructions of the hot paths, and compare them with the recorded figures
  suites [NAME...] [--only WORD] [--short] [--against HOST:PORT] [--binary PATH] [--source DIR] [-o json]
                          run test suites of other projects; conformance/suites/NAME.allow lists accepted failures
  differential [NAME...] [--nodes 3] [--kafka HOST:PORT] [--record] [--binary PATH] [-o json]
                          send raw requests, and compare each response with Apache Kafka's; see --help";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let rest = args.get(1..).unwrap_or_default();
    let outcome = match args.first().map(String::as_str) {
        Some("bench") => bench::run(rest),
        Some("tidy") => tidy::run(),
        Some("codegen") => codegen::run(rest.iter().any(|a| a == "--check")),
        Some("compatible") => compatible::run(rest),
        Some("oracle") => oracle::run(rest),
        Some("released") => released::run(rest),
        Some("verify") => verify::verify(rest.iter().any(|a| a == "--quick")),
        Some("fix") => verify::fix(),
        Some("conformance") => conformance::run(rest),
        Some("faults") => faults::run(rest),
        Some("fuzz") => fuzz::run(rest),
        Some("instructions") => instructions::run(rest),
        Some("chaos") => chaos::run(rest),
        Some("mixed") => chaos::run_mixed(rest),
        Some("migration") => migration::run(rest),
        Some("sim") => sim::run(rest),
        Some("torture") => torture::run(rest),
        Some("suites") => suites::run(rest),
        Some("differential") => differential::run(rest),
        _ => Err(USAGE.to_string()),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("{message}");
            ExitCode::FAILURE
        }
    }
}
