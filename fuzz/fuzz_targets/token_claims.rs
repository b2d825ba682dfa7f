//! The libFuzzer entry point of the target `token_claims`, which is defined in `ottla_fuzz::target::logins`.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_fuzz::target::logins::TOKEN_CLAIMS;

fuzz_target!(init: TOKEN_CLAIMS.begin(), |data: &[u8]| TOKEN_CLAIMS.execute(data));
