//! The libFuzzer entry point of the target `payload`, which is defined in `ottla_fuzz::target::schemas`.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_fuzz::target::schemas::PAYLOAD;

fuzz_target!(init: PAYLOAD.begin(), |data: &[u8]| PAYLOAD.execute(data));
