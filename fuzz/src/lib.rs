//! Fuzz targets for all code that reads bytes from outside.
//!
//! A target is a function over bytes that panics if a property is violated, with a limit for the memory it may hold.
//! `fuzz_targets/` runs each target with libFuzzer; `tests/` runs them on a stable compiler.

pub mod bound;
pub mod target;

/// One target.
pub struct FuzzTarget {
    pub name: &'static str,
    /// Bytes that an execution may hold beyond four times its input: decoded structures are larger than their encoding,
    /// and some code fills a buffer of fixed size.
    pub constant: usize,
    pub run: fn(&[u8]),
    /// Inputs to start from.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

/// Every target.
pub const TARGETS: &[FuzzTarget] = &[
    target::wire::REQUEST,
    target::wire::RESPONSE,
    target::wire::RECORD,
    target::batches::BATCH,
    target::batches::LEGACY,
    target::batches::VALIDATE,
    target::codecs::GZIP,
    target::codecs::SNAPPY,
    target::codecs::LZ4,
    target::codecs::ZSTD,
    target::logs::METADATA_FRAME,
    target::logs::COORDINATOR,
    target::disk::CHECKPOINT,
    target::disk::WRITE_AHEAD,
    target::disk::RECOVERY,
    target::disk::SEGMENT,
    target::disk::INDEX,
    target::disk::KAFKA_FILES,
    target::logins::PLAIN,
    target::logins::SCRAM,
    target::logins::BEARER,
    target::logins::KERBEROS,
    target::logins::WEB_TOKEN,
    target::logins::TOKEN_CLAIMS,
    target::schemas::SCHEMA,
    target::schemas::PAYLOAD,
    target::schemas::PATTERN,
    target::config::CONFIG,
    target::connection::CONNECTION,
    target::telemetry::TELEMETRY,
    target::tls::HANDSHAKE,
    target::tls::CERTIFICATE_NAME,
];

impl FuzzTarget {
    /// Writes the seeds to the directory `FUZZ_SEEDS`, before libFuzzer reads its corpus.
    pub fn begin(&self) {
        let Some(folder) = std::env::var_os("FUZZ_SEEDS").map(std::path::PathBuf::from) else {
            return;
        };
        for (number, seed) in (self.seeds)().iter().enumerate() {
            let path = folder.join(format!("seed-{number:04}"));
            std::fs::write(&path, seed).expect("the corpus can be written");
        }
    }

    /// Runs the target once, within its memory limit.
    pub fn execute(&self, data: &[u8]) {
        bound::within(data.len(), self.constant, || (self.run)(data));
    }
}

/// For targets that need no seeds.
fn no_seeds() -> Vec<Vec<u8>> {
    Vec::new()
}
