//! The libFuzzer entry point of the target `certificate_name`, which is defined in `ottla_fuzz::target::tls`.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_fuzz::target::tls::CERTIFICATE_NAME;

fuzz_target!(init: CERTIFICATE_NAME.begin(), |data: &[u8]| CERTIFICATE_NAME.execute(data));
