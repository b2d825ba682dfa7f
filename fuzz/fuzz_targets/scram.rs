//! The libFuzzer entry point of the target `scram`, which is defined in `ottla_fuzz::target::logins`.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_fuzz::target::logins::SCRAM;

fuzz_target!(init: SCRAM.begin(), |data: &[u8]| SCRAM.execute(data));
