//! The libFuzzer entry point of the target `bearer`, which is defined in `ottla_fuzz::target::logins`.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_fuzz::target::logins::BEARER;

fuzz_target!(init: BEARER.begin(), |data: &[u8]| BEARER.execute(data));
