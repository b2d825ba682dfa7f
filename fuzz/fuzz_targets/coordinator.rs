//! The libFuzzer entry point of the target `coordinator`, which is defined in `ottla_fuzz::target::logs`.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_fuzz::target::logs::COORDINATOR;

fuzz_target!(init: COORDINATOR.begin(), |data: &[u8]| COORDINATOR.execute(data));
