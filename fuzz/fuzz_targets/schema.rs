//! The libFuzzer entry point of the target `schema`, which is defined in `ottla_fuzz::target::schemas`.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_fuzz::target::schemas::SCHEMA;

fuzz_target!(init: SCHEMA.begin(), |data: &[u8]| SCHEMA.execute(data));
