//! The libFuzzer entry point of the target `pattern`, which is defined in `ottla_fuzz::target::schemas`.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_fuzz::target::schemas::PATTERN;

fuzz_target!(init: PATTERN.begin(), |data: &[u8]| PATTERN.execute(data));
