//! `cargo xtask oracle`: compares our messages with those of Apache Kafka's own serializers. It only starts the
//! protocol crate's `oracle` test, which does the comparing.

use std::process::Command;

use crate::codegen::protocol_dir;

const NEEDS: &str = "Needs a command in KAFKA_WIRE_ORACLE. It must answer `list`, `encode NAME VERSION JSON` and \
`decode NAME VERSION HEX`, a line each.";

#[derive(clap::Args)]
#[command(after_help = NEEDS)]
pub(crate) struct OracleOptions {
    /// Number of random values to compare
    #[arg(long, value_name = "N")]
    values: Option<String>,
    /// Chooses the values
    #[arg(long, value_name = "N")]
    seed: Option<String>,
    /// Write Kafka's bytes to the vectors of the protocol's tests
    #[arg(long)]
    write_vectors: bool,
}

pub(crate) fn run(options: &OracleOptions) -> Result<(), String> {
    std::env::var_os("KAFKA_WIRE_ORACLE").ok_or(NEEDS)?;
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["test", "--quiet", "--package", "ottla-protocol", "--test", "oracle"]);
    cargo.envs(options.values.iter().map(|values| ("ORACLE_VALUES", values)));
    cargo.envs(options.seed.iter().map(|seed| ("ORACLE_SEED", seed)));
    if options.write_vectors {
        cargo.env("ORACLE_VECTORS", protocol_dir().join("tests/vectors/kafka-4.4.0.txt"));
    }
    harness::run(&mut cargo)
        .map_err(|error| format!("{error}\noracle: some messages differ from Kafka's"))
}
