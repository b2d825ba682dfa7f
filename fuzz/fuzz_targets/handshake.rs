//! The libFuzzer entry point of the target `handshake`, which is defined in `ottla_fuzz::target::tls`.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_fuzz::target::tls::HANDSHAKE;

fuzz_target!(init: HANDSHAKE.begin(), |data: &[u8]| HANDSHAKE.execute(data));
