//! The libFuzzer entry point of the target `plain`, which is defined in `ottla_fuzz::target::logins`.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_fuzz::target::logins::PLAIN;

fuzz_target!(init: PLAIN.begin(), |data: &[u8]| PLAIN.execute(data));
