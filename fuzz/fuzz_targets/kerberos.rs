//! The libFuzzer entry point of the target `kerberos`, which is defined in `ottla_fuzz::target::logins`.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_fuzz::target::logins::KERBEROS;

fuzz_target!(init: KERBEROS.begin(), |data: &[u8]| KERBEROS.execute(data));
