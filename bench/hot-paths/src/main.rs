//! Runs one hot path a given number of times, so that callgrind can count its instructions: `cargo xtask instructions`.
//!
//! The real broker runs on one thread of a simulated machine with a fixed seed, so the same code always takes the same
//! number of instructions. The figures include the simulated network and disk.

mod codec;
mod served;

use std::process::ExitCode;

/// Name of a path, and the function that runs it `count` times.
type Path = (&'static str, fn(u32));

const PATHS: [Path; 12] = [
    ("decode_produce", codec::decode_produce),
    ("decode_fetch", codec::decode_fetch),
    ("encode_fetch", codec::encode_fetch),
    ("produce_1k", served::produce_1k),
    ("produce_1k_timed", served::produce_1k_timed),
    ("produce_1k_checked", served::produce_1k_checked),
    ("produce_100x1k", served::produce_100x1k),
    ("produce_64k", served::produce_64k),
    ("fetch_64k", served::fetch_64k),
    ("metadata_1000", served::metadata_1000),
    ("commit_10", served::commit_10),
    ("recover_10", served::recover_10),
];

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    if args.first().is_some_and(|word| word == "list") {
        PATHS.iter().for_each(|(name, _)| println!("{name}"));
        return ExitCode::SUCCESS;
    }
    let path = args.first().and_then(|name| PATHS.iter().find(|path| path.0 == name));
    let count = args.get(1).and_then(|word| word.parse().ok());
    if let (Some((_, run)), Some(count)) = (path, count) {
        run(count);
        return ExitCode::SUCCESS;
    }
    eprintln!("usage: hot-paths list | PATH COUNT");
    ExitCode::FAILURE
}
