//! `cargo xtask oracle`: compares our messages with those of Apache Kafka's own serializers. It only starts the
//! protocol crate's `oracle` test, which does the comparing.

use std::process::Command;

use crate::codegen::protocol_dir;
use crate::source;

const KAFKA: &str = "4.4.0";

#[derive(clap::Args)]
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
    // Run cargo through rustup, which keeps our toolchain even for a dependency that names another one in its own folder.
    let mut cargo = Command::new("cargo");
    // The paths travel as variables, so that the shell does not split them.
    cargo.env("KAFKA_WIRE_ORACLE", r#"java -cp "$ORACLE_JARS/*" "$ORACLE_PROGRAM""#);
    cargo.env("ORACLE_JARS", harness::kafka::jars(KAFKA)?);
    cargo.env("ORACLE_PROGRAM", source::root().join("conformance/java/KafkaWire.java"));
    cargo.args(["test", "--quiet", "--package", "ottla-protocol", "--test", "oracle"]);
    cargo.envs(options.values.iter().map(|values| ("ORACLE_VALUES", values)));
    cargo.envs(options.seed.iter().map(|seed| ("ORACLE_SEED", seed)));
    if options.write_vectors {
        cargo
            .env("ORACLE_VECTORS", protocol_dir().join(format!("tests/vectors/kafka-{KAFKA}.txt")));
    }
    harness::run(&mut cargo)
        .map_err(|error| format!("{error}\noracle: some messages differ from Kafka's"))
}
